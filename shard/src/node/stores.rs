//! Opens what a node has on disk: its identity, its stores, and the metadata replica.

use std::sync::Arc;
use std::time::Duration;

use omma_common::admin::HealthSource;
use omma_common::ids::METADATA_GROUP;
use omma_common::tls::Dialer;

use super::identity::Identity;
use super::local_replicas::LocalReplicas;
use super::reconcile::concurrent_starts;
use super::{NodeError, blocking, rejoin, repair};
use crate::config::ShardConfig;
use crate::group::{AddressBook, GroupHost, Replica};
use crate::images::Preloads;
use crate::metadata::MetadataStateMachine;
use crate::store::Store;

/// How often a node that waits for disk space checks it.
const DISK_CHECK_INTERVAL: Duration = Duration::from_secs(2);

pub(super) struct Stores {
    pub(super) host: Arc<GroupHost>,
    pub(super) store: Store,
    pub(super) local_replicas: Arc<LocalReplicas>,
    pub(super) metadata: MetadataStateMachine,
}

/// Opens the stores and the metadata replica. If data are damaged and the cluster can do without them, the node joins again
/// under a new id.
pub(super) async fn open(
    config: &ShardConfig,
    addresses: &AddressBook,
    dialer: &Dialer,
    mut identity: Identity,
) -> Result<(Identity, Stores, Replica, Preloads), NodeError> {
    // On a full disk, the stores cannot be opened.
    while let Err(why) = config.disk_space.check_for_log() {
        let waits: Arc<dyn HealthSource> = Arc::new(config.disk_space.clone());
        config.probes.watch(&waits);
        tracing::error!(%why, "the node starts when there is room on the disk");
        tokio::time::sleep(DISK_CHECK_INTERVAL).await;
    }
    if let Some(reason) = rejoin::noted(&config.flags.data_dir) {
        identity = rejoin::begin(config, dialer, identity, reason).await?;
    }
    let preloads = Preloads::begin(
        &config.flags.data_dir.join("state"),
        &config.images,
        concurrent_starts(),
    );
    let open = |id| {
        let config = config.clone();
        let addresses = addresses.clone();
        let dialer = dialer.clone();
        blocking(move || -> Result<Stores, NodeError> {
            let data_dir = &config.flags.data_dir;
            config.probes.step("opening the store of the state");
            let store = Store::open(&data_dir.join("state"), config.cache_bytes)?;
            let metadata = MetadataStateMachine::open(store.clone())?;
            let local_replicas = Arc::new(LocalReplicas::open(&store)?);
            config.probes.step("opening the Raft log");
            let host = GroupHost::open(
                data_dir,
                id,
                config.raft.clone(),
                addresses,
                dialer,
                config.disk_space.clone(),
            )?;
            config.probes.step("loading the encoder's model");
            Ok(Stores {
                host,
                store,
                local_replicas,
                metadata,
            })
        })
    };
    let stores = match open(identity.node_id).await {
        Err(error) => match error.damage() {
            Some(reason) => {
                preloads.discard().await;
                identity = rejoin::begin(config, dialer, identity, reason).await?;
                open(identity.node_id).await?
            }
            None => return Err(error),
        },
        Ok(stores) => stores,
    };
    addresses.set(identity.node_id, config.advertise.clone());
    // This reads the log for the first time, and may find damage that opening the store did not.
    match stores
        .host
        .start(METADATA_GROUP, Arc::new(stores.metadata.clone()))
        .await
    {
        Ok(metadata_replica) => Ok((identity, stores, metadata_replica, preloads)),
        Err(error) => Err(repair::startup_error(&config.flags.data_dir, &stores, error).await),
    }
}
