//! Opens the two stores of a node: the Raft log, and the state store, which holds the applied data. Also starts the
//! node's replica of the metadata group, the Raft group that holds the cluster's configuration.

use std::sync::Arc;
use std::time::Duration;

use omma_common::ids::{METADATA_GROUP, NodeId};
use omma_engine::images::CheckpointPreloader;
use omma_metadata::MetadataStateMachine;
use omma_raft::group::{AddressBook, RaftHost, Replica};
use omma_raft::store::Store;
use omma_server::admin::HealthSource;
use omma_server::rpc::PeerDialer;
use omma_server::threads::blocking;

use super::identity::{NodeIdentity, StoredId, check_log_exists};
use super::probes::WaitingForDisk;
use super::{failure, rejoin};
use crate::cluster::reconcile::max_concurrent_starts;
use crate::config::ShardConfig;
use crate::error::NodeError;
use crate::replicas::Storage;
use crate::replicas::inventory::Inventory;

/// How often the free disk space is checked while the node waits for it.
const DISK_CHECK_INTERVAL: Duration = Duration::from_secs(2);

pub(super) struct Stores {
    pub(super) node_id: NodeId,
    pub(super) storage: Storage,
    pub(super) metadata: MetadataStateMachine,
}

/// Opens the stores and starts the metadata replica. If the data is damaged and the cluster has other copies of it, the
/// node starts over with a new ID.
///
/// Returns the node's identity, which may be new, the stores, the replica of the metadata group, and the preloader that
/// is reading the index checkpoints in the background.
pub(super) async fn open(
    config: &ShardConfig,
    addresses: &AddressBook,
    dialer: &PeerDialer,
    mut identity: NodeIdentity,
) -> Result<(NodeIdentity, Stores, Replica, CheckpointPreloader), NodeError> {
    // On a full disk, the stores cannot be opened.
    while let Err(error) = config.disk_space.check_room_for_log() {
        let health: Arc<dyn HealthSource> = Arc::new(WaitingForDisk(config.disk_space.clone()));
        config.probes.set_health_source(&health);
        tracing::error!(%error, "the node starts when there is room on the disk");
        tokio::time::sleep(DISK_CHECK_INTERVAL).await;
    }

    if let Some(reason) = rejoin::read_damage_marker(&config.flags.data_dir) {
        identity = rejoin::reset_node(config, dialer, identity, reason).await?;
    }

    // Start loading the index checkpoints while the stores are being opened.
    let checkpoint_preloader = CheckpointPreloader::start(
        &config.flags.data_dir.join("state"),
        &config.images,
        max_concurrent_starts(),
    );
    let open = |stored_id: StoredId| {
        let config = config.clone();
        let addresses = addresses.clone();
        let dialer = dialer.clone();
        blocking(move || -> Result<Stores, NodeError> {
            let data_dir = &config.flags.data_dir;
            check_log_exists(data_dir)?;
            config.probes.set_startup_step("opening the state store");
            let store = Store::open(&data_dir.join("state"), config.cache_bytes)?;
            let metadata = MetadataStateMachine::open(store.clone())?;
            let inventory = Arc::new(Inventory::open(&store)?);
            let is_alone = config.peers.iter().all(|peer| *peer == config.advertise);
            let node_id = stored_id.confirm(data_dir, &metadata.current(), is_alone)?;

            config.probes.set_startup_step("opening the Raft log");
            let raft_groups = RaftHost::open(
                data_dir,
                node_id,
                config.raft.clone(),
                addresses,
                dialer,
                config.disk_space.clone(),
            )?;

            // The caller loads the model concurrently. With the stores open, startup is now waiting for the model.
            config.probes.set_startup_step("loading the encoder's model");
            Ok(Stores {
                node_id,
                storage: Storage {
                    raft_groups,
                    store,
                    inventory,
                },
                metadata,
            })
        })
    };

    let stores = match open(identity.stored_id.clone()).await {
        Err(error) => match error.damage_reason() {
            Some(reason) => {
                checkpoint_preloader.discard().await;
                identity = rejoin::reset_node(config, dialer, identity, reason).await?;
                open(identity.stored_id.clone()).await?
            }
            None => return Err(error),
        },
        Ok(stores) => stores,
    };
    addresses.set(stores.node_id, config.advertise.clone());

    // Starting the replica reads its log for the first time, and may find damage that opening the store did not.
    match stores
        .storage
        .raft_groups
        .start(METADATA_GROUP, Arc::new(stores.metadata.clone()))
        .await
    {
        Ok(metadata_replica) => Ok((identity, stores, metadata_replica, checkpoint_preloader)),
        Err(error) => Err(failure::startup_error(&config.flags.data_dir, &stores.storage, error).await),
    }
}
