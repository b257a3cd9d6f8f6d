//! Assembles a shard node from its components, starts and stops it, and reports its health.
//!
//! *Slots* are hash slots: the partitions of the image IDs that are assigned to shard groups.

mod collection_metrics;
mod erasure;
mod failure;
mod identity;
mod job_metrics;
mod probes;
mod rejoin;
mod status;
mod stores;
mod tenant_metrics;

use std::sync::Arc;
use std::time::{Duration, Instant};

use omma_raft::group::AddressBook;
use omma_server::rpc::PeerDialer;
use omma_server::threads::{blocking, blocking_with_permit};
use parking_lot::Mutex;

use self::erasure::Eraser;
use self::identity::NodeIdentity;
use crate::accounts::TenantAccounts;
use crate::admission::Admission;
use crate::background::digest_comparison::Divergence;
use crate::background::recall_sampler::RecallSampler;
use crate::cluster::Cluster;
use crate::cluster::fence::FenceStore;
use crate::cluster::peers::Connections;
use crate::config::ShardConfig;
use crate::error::NodeError;
use crate::inference::{Inference, start_encoder};
use crate::models::{Loader, ModelFiles, Models};
use crate::offload::worker::EncoderWorker;
use crate::replicas::Replicas;
use crate::upsert::Upserter;
use crate::{background, cluster};

/// The components of a running shard node. Request handlers and jobs use the whole node, whereas each component holds
/// only the components that it depends on.
pub(crate) struct Node {
    pub(crate) config: Arc<ShardConfig>,
    pub(crate) inference: Inference,
    pub(crate) models: Arc<Models>,
    pub(crate) upserter: Upserter,
    pub(crate) admission: Arc<Admission>,
    pub(crate) cluster: Arc<Cluster>,
    pub(crate) replicas: Arc<Replicas>,
    pub(crate) recall_sampler: RecallSampler,
    /// The followers whose data differed from the leader's in the last digest comparison, for each shard group that
    /// this node leads.
    divergence: Divergence,
    eraser: Eraser,
    started_at: Instant,
    /// Declared last, so that the data folder stays locked until the stores are closed.
    _identity: NodeIdentity,
}

impl Node {
    /// Opens the stores and starts the metadata replica. Replicas of shard groups start later, once the cluster map
    /// assigns them to this node.
    pub(crate) async fn open(config: ShardConfig, dialer: PeerDialer) -> Result<Arc<Self>, NodeError> {
        let config = Arc::new(config);
        let addresses = AddressBook::default();
        let data_dir = config.flags.data_dir.clone();
        let encoder_config = config.encoder.clone();
        config.probes.set_startup_step("locking the data folder");
        let identity = blocking(move || NodeIdentity::open(&data_dir)).await?;
        let data_dir = config.flags.data_dir.clone();
        let generation = dialer.generation().clone();
        let fence = Arc::new(blocking(move || FenceStore::open(data_dir, generation)).await?);

        // Loading the model and opening the stores each keep a core busy, so they run at the same time.
        let encoder = async {
            blocking(move || start_encoder(encoder_config))
                .await
                .map_err(NodeError::Encoder)
        };
        let open_stores = stores::open(&config, &addresses, &dialer, identity);
        let ((identity, stores, metadata_replica, checkpoint_preloader), encoder) =
            tokio::try_join!(open_stores, encoder)?;
        fence.restore_from(&stores.metadata.current()).await?;

        let folder = config.flags.data_dir.join("models");
        let disk_space = config.disk_space.clone();
        let models = Models::new(Loader {
            encoder: encoder.clone(),
            files: Arc::new(blocking(move || ModelFiles::open(&folder, disk_space)).await),
            metadata: stores.metadata.watch(),
            dialer: dialer.clone(),
            node_id: stores.node_id,
            address: config.advertise.clone(),
            memory_limit_mib: config.flags.memory_limit_mib,
            node_memory: config.images.memory.clone(),
            memory_reservations: Mutex::default(),
        });
        let models = Arc::new(models);

        let store = stores.storage.store.clone();
        let eraser = blocking(move || Eraser::open(&store)).await?;

        let accounts = Arc::new(TenantAccounts::new(stores.metadata.clone()));
        let replicas = Arc::new(Replicas::new(
            stores.storage,
            metadata_replica,
            checkpoint_preloader,
            config.images.clone(),
            accounts.clone(),
        ));
        let cluster = Arc::new(Cluster {
            config: config.clone(),
            node_id: stores.node_id,
            metadata: stores.metadata,
            replicas: replicas.clone(),
            encoder: encoder.clone(),
            addresses,
            dialer,
            connections: Connections::default(),
            fence,
            join_error: Mutex::default(),
        });
        let admission = Arc::new(Admission::new(cluster.clone(), accounts));
        let max_events = config.flags.tenants.max_upsert_events;

        Ok(Arc::new(Self {
            inference: Inference::start(encoder, models.clone(), cluster.clone()).map_err(NodeError::Encoder)?,
            upserter: Upserter::new(admission.clone(), cluster.metadata.clone(), max_events),
            recall_sampler: RecallSampler::new(config.flags.recall_sample),
            divergence: Divergence::default(),
            eraser,
            started_at: Instant::now(),
            config,
            models,
            admission,
            cluster,
            replicas,
            _identity: identity,
        }))
    }

    /// Runs a short CPU-bound part of a request on a blocking thread. Each client can use only a few of these threads,
    /// because the Raft groups need them too.
    pub(crate) async fn run_blocking_for_client<T: Send + 'static>(
        &self,
        client: u64,
        work: impl FnOnce() -> T + Send + 'static,
    ) -> T {
        let permit = self.admission.limiters.computations.acquire(client, 1).await;
        blocking_with_permit(permit, work).await
    }

    /// Returns once this node belongs to a cluster.
    pub(crate) async fn join_or_form(&self) {
        let prepare = |addresses| self.eraser.prepare_to_join(&self.cluster, addresses);
        cluster::bootstrap::join_or_form(&self.cluster, prepare).await;
    }

    /// Runs all background tasks except the jobs on collections, and expiry, which waits for them. Never returns.
    pub(crate) async fn run_background_tasks(&self) {
        let metadata = &self.cluster.metadata;
        let accounts = &self.admission.accounts;
        let retry_window = Duration::from_secs(self.config.flags.retry_window);
        let worker = EncoderWorker {
            node_id: self.cluster.node_id,
            name: None,
            encoder: &self.inference.encoder,
            models: &self.models,
            dialer: &self.cluster.dialer,
        };

        tokio::join!(
            async {
                // A read replica embeds no images for other nodes, because their writes would then wait for it.
                if !self.cluster.is_read_replica() {
                    worker.run().await;
                }
            },
            cluster::bootstrap::keep_registered(&self.cluster),
            cluster::reconcile::run(&self.cluster),
            cluster::placement::run(&self.cluster),
            cluster::slot_moves::run(&self.cluster),
            self.models.run_reconciler(),
            self.models.weights.run_reconciler(),
            self.eraser.run(&self.cluster),
            background::collection_deletion::run(&self.cluster),
            background::digest_comparison::run(&self.cluster, &self.admission, &self.divergence),
            background::dropped_fields::run(metadata, &self.replicas),
            background::event_retention::run(metadata, &self.replicas, &self.upserter.subscriptions),
            background::query_samples::run(&self.config, &self.models),
            background::outcome_retention::expire_request_outcomes(&self.replicas, retry_window),
            background::tenant_usage::run(&self.cluster, accounts),
            background::tombstone_retention::run(metadata, &self.replicas),
        );
    }

    /// Stops all replicas and closes the stores.
    pub(crate) async fn close(&self) {
        self.replicas.storage.raft_groups.shutdown().await;
        // The recall sampler, which repeats some queries as exact searches, may be asleep and take a while to stop. It
        // is stopped after Raft, so that it does not delay Raft's shutdown.
        self.recall_sampler.stop().await;
        self.replicas.close().await;
    }

    /// Deletes the data of a closed read replica, which no erasure reaches once it has left the cluster.
    pub(crate) async fn discard_data(&self) -> Result<(), NodeError> {
        let data_dir = self.config.flags.data_dir.clone();
        let node_id = self.cluster.node_id;
        blocking(move || rejoin::discard_data(&data_dir, node_id)).await
    }
}
