//! One shard node: its parts, and how it finds and follows its cluster.

mod admission;
mod bootstrap;
mod cleanup;
mod collection_metrics;
mod compare;
mod describe;
pub(crate) mod encode;
mod encoders;
mod expiry;
mod identity;
mod job_metrics;
mod local_replicas;
mod observe;
pub(crate) mod peers;
mod placement;
mod probes;
pub(crate) mod propose;
pub(crate) mod put;
mod recall;
mod reconcile;
mod rejoin;
pub(crate) mod remote;
mod repair;
mod replica_safety;
mod retry_window;
mod schemas;
mod slots;
pub(crate) mod split;
mod stores;
mod subscriptions;
mod tenants;

use std::collections::{BTreeMap, HashMap};
use std::path::PathBuf;
use std::sync::Arc;
use std::time::Instant;

use compare::Comparisons;
use encoders::Encoders;
use futures::future::join_all;
use identity::Identity;
use local_replicas::LocalReplicas;
use omma_common::error::ApiError;
use omma_common::fair::{ClientSemaphores, FairQuota, FairSemaphore};
use omma_common::ids::{GroupId, NodeId};
use omma_common::tls::{Dialer, SecurityError};
use omma_encoder::{Comparer, Encoder};
use parking_lot::{Mutex, RwLock};
use recall::RecallSampler;
use stores::Stores;
use tower::BoxError;

use crate::accounts::Accounts;
use crate::config::ShardConfig;
use crate::group::state_machine::StateError;
use crate::group::{AddressBook, GroupError, GroupHost, Replica};
use crate::images::{ImageState, Preloads};
use crate::metadata::MetadataStateMachine;
use crate::models::{Loader, ModelFiles, Models};
use crate::offload::helper::Helper;
use crate::offload::link::EncoderNodes;
pub(crate) use crate::runtime::blocking;
use crate::runtime::cores;
use crate::store::{Store, StoreError};

/// Why a node cannot start, or has stopped.
#[derive(Debug, thiserror::Error)]
pub enum NodeError {
    /// The data folder cannot be used.
    #[error("{0}")]
    DataFolder(String),
    /// The store failed.
    #[error(transparent)]
    Store(#[from] StoreError),
    /// The state cannot be opened.
    #[error(transparent)]
    State(#[from] StateError),
    /// A replica cannot start.
    #[error("cannot start a replica: {0}")]
    Group(#[from] GroupError),
    /// The encoder cannot start.
    #[error("cannot start the encoder: {0}")]
    Encoder(#[source] ApiError),
    /// The port or the connections would be open to everybody, or the certificates cannot be used.
    #[error(transparent)]
    Security(#[from] SecurityError),
    /// The server failed.
    #[error("the gRPC server failed: {0}")]
    Serve(BoxError),
    /// Stored data are damaged. The next start decides what to do.
    #[error(
        "the data in {folder} are damaged ({reason}): start the node again; it joins as a new one if its peers have a copy of everything"
    )]
    Damaged {
        /// The data folder.
        folder: PathBuf,
        /// What is damaged, and where.
        reason: String,
    },
    /// Stored data are damaged, and may be the only copy.
    #[error(
        "the data in {folder} are damaged ({reason}), and the cluster may not have everything without them ({why}). Bring \
         the other nodes up and start this one again. If there are no others, restore a backup into a new cluster \
         (omma restore). To give up what only this node has, move the folder away (mv {folder} {folder}.damaged) and start \
         the node: it joins as a new one. If {folder}/damaged.json exists, you can remove it to go on with what can be read"
    )]
    OnlyCopy {
        /// The data folder.
        folder: PathBuf,
        /// What is damaged, and where.
        reason: String,
        /// Why the cluster may need the data.
        why: String,
    },
    /// A replica's log or state can no longer be written or read. Acknowledged writes are on disk.
    #[error("a replica has failed ({0}): check the disk, then start the node again")]
    Failed(GroupError),
}

impl NodeError {
    /// The damage behind this error, if there is any.
    fn damage(&self) -> Option<String> {
        let damaged = matches!(
            self,
            Self::Store(StoreError::Damaged { .. })
                | Self::State(StateError::Damaged { .. } | StateError::Store(StoreError::Damaged { .. }))
                | Self::Group(GroupError::Damaged(_) | GroupError::Store(StoreError::Damaged { .. }))
        );
        damaged.then(|| self.to_string())
    }
}

/// Most reads that may wait while others run. More are refused.
const MAX_WAITING_READS: usize = 1024;
/// The same of changes of the metadata.
const MAX_WAITING_CHANGES: usize = 1024;

/// A replica of a shard group: consensus and state.
#[derive(Clone)]
pub(crate) struct LocalReplica {
    pub(crate) replica: Replica,
    pub(crate) state: ImageState,
    accounts: Arc<Accounts>,
    /// What the commands of each tenant that are under way may cost.
    write_budgets: Arc<ClientSemaphores>,
    /// Limits the threads on which a tenant's writes are sized up.
    measurements: Arc<ClientSemaphores>,
}

/// The parts of a node; `api` serves them.
pub(crate) struct Node {
    pub(crate) config: ShardConfig,
    pub(crate) node_id: NodeId,
    pub(crate) started: Instant,
    pub(crate) encoder: Encoder,
    pub(crate) models: Models,
    pub(crate) host: Arc<GroupHost>,
    pub(crate) metadata: MetadataStateMachine,
    pub(crate) metadata_replica: Replica,
    pub(crate) addresses: AddressBook,
    /// Connects to other nodes.
    pub(crate) dialer: Dialer,
    /// Limits the reads that run at once. More would only take turns on the cores.
    pub(crate) reads: FairSemaphore,
    /// Memory for responses to reads until they are sent, in bytes.
    pub(crate) response_memory: Arc<FairQuota>,
    pub(crate) accounts: Arc<Accounts>,
    /// See [`Node::compute`].
    computations: ClientSemaphores,
    /// The same for counting what a collection has. A coordinator waits only briefly for that.
    pub(crate) descriptions: ClientSemaphores,
    /// Lets clients change the metadata in turn.
    metadata_changes: FairSemaphore,
    pub(crate) recall: RecallSampler,
    /// Why the last attempt to form or join a cluster failed.
    join_obstacle: Mutex<Option<String>>,
    encoders: Encoders,
    pub(crate) encoder_nodes: EncoderNodes,
    /// Compare thumbnails: for requests, and for jobs.
    pub(crate) comparer: Comparer,
    pub(crate) job_comparer: Comparer,
    comparisons: Mutex<Comparisons>,
    /// Whether each node last reported a nearly full disk.
    disk_nearly_full: Mutex<BTreeMap<NodeId, bool>>,
    /// The other nodes whose last report was of nearly full memory, and its time.
    memory_nearly_full: Mutex<BTreeMap<NodeId, Instant>>,
    watchlists: subscriptions::Watchlists,
    store: Store,
    preloads: Preloads,
    local_replicas: Arc<LocalReplicas>,
    shards: RwLock<HashMap<GroupId, LocalReplica>>,
    _identity: Identity,
}

impl Node {
    /// Opens everything on disk, and the metadata replica. Replicas of shard groups open later, as the cluster map says.
    pub(crate) async fn open(config: ShardConfig, dialer: Dialer) -> Result<Arc<Self>, NodeError> {
        let addresses = AddressBook::default();
        let data_dir = config.flags.data_dir.clone();
        let model = config.encoder.clone();
        config.probes.step("taking the data folder");
        let identity = blocking(move || Identity::open(&data_dir)).await?;
        // Loading the model and opening the stores each keep a core busy, so they run at the same time.
        let encoder = async {
            blocking(move || Encoder::start(model))
                .await
                .map_err(NodeError::Encoder)
        };
        let opened = stores::open(&config, &addresses, &dialer, identity);
        let ((identity, stores, metadata_replica, preloads), encoder) = tokio::try_join!(opened, encoder)?;
        let Stores {
            host,
            store,
            local_replicas,
            metadata,
        } = stores;
        let folder = config.flags.data_dir.join("models");
        let disk_space = config.disk_space.clone();
        let models = Models::new(Loader {
            encoder: encoder.clone(),
            files: Arc::new(blocking(move || ModelFiles::open(&folder, disk_space)).await),
            metadata: metadata.watch(),
            dialer: dialer.clone(),
            node_id: identity.node_id,
            address: config.advertise.clone(),
            memory_limit_mib: config.flags.memory_limit_mib,
            node_memory: config.images.memory.clone(),
            memory: Mutex::default(),
        });
        Ok(Arc::new(Self {
            node_id: identity.node_id,
            started: Instant::now(),
            models,
            encoder,
            host,
            accounts: Arc::new(Accounts::new(metadata.clone())),
            computations: ClientSemaphores::new(cores() as u32),
            descriptions: ClientSemaphores::new(1),
            metadata_changes: FairSemaphore::new(1, MAX_WAITING_CHANGES),
            metadata,
            metadata_replica,
            addresses,
            dialer,
            reads: FairSemaphore::new(cores() * 2, MAX_WAITING_READS),
            response_memory: FairQuota::new(config.answer_bytes),
            recall: RecallSampler::new(config.flags.recall_sample),
            join_obstacle: Mutex::default(),
            encoders: Encoders::default(),
            encoder_nodes: EncoderNodes::default(),
            comparer: Comparer::start(false).map_err(NodeError::Encoder)?,
            job_comparer: Comparer::start(true).map_err(NodeError::Encoder)?,
            comparisons: Mutex::default(),
            disk_nearly_full: Mutex::default(),
            memory_nearly_full: Mutex::default(),
            watchlists: Mutex::default(),
            store,
            preloads,
            local_replicas,
            shards: RwLock::default(),
            _identity: identity,
            config,
        }))
    }

    /// This node's replica of a shard group.
    pub(crate) fn local_replica(&self, group: GroupId) -> Option<LocalReplica> {
        self.shards.read().get(&group).cloned()
    }

    /// All of this node's replicas of shard groups.
    pub(crate) fn local_replicas(&self) -> Vec<LocalReplica> {
        let mut all: Vec<LocalReplica> = self.shards.read().values().cloned().collect();
        all.sort_by_key(|s| s.replica.group());
        all
    }

    /// The replica of the metadata group, then those of shard groups.
    fn replicas(&self) -> Vec<Replica> {
        let shards = self.local_replicas().into_iter().map(|shard| shard.replica);
        std::iter::once(self.metadata_replica.clone()).chain(shards).collect()
    }

    /// Finds or forms the cluster.
    pub(crate) async fn find_cluster(&self) {
        bootstrap::find_cluster(self).await;
    }

    /// Does the node's background work, but for jobs. Never returns.
    pub(crate) async fn follow_cluster(&self) {
        let Self {
            encoder,
            models,
            dialer,
            ..
        } = self;
        let helper = Helper {
            node_id: self.node_id,
            name: None,
            encoder,
            models,
            dialer,
        };
        tokio::join!(
            helper.help_all(),
            bootstrap::keep_registered(self),
            reconcile::follow(self),
            self.models.follow(),
            self.models.projections.follow(),
            cleanup::finish_deletions(self),
            expiry::delete_expired(self),
            retry_window::forget_old_outcomes(self),
            compare::compare_replicas(self),
            placement::drive(self),
            slots::drive(self),
            schemas::remove_dropped(self),
            tenants::measure(self),
            subscriptions::forget_old_events(self),
        );
    }

    /// Hands each leadership to another replica, if there is one.
    pub(crate) async fn hand_over(&self) {
        join_all(self.replicas().iter().map(Replica::hand_over_leadership)).await;
    }

    /// Stops all replicas and closes the stores.
    pub(crate) async fn close(&self) {
        self.host.shutdown().await;
        // This comes second, because a measurement that rests does not notice it at once.
        self.recall.stop().await;
        let shards = std::mem::take(&mut *self.shards.write());
        let store = self.store.clone();
        let closed = blocking(move || {
            // Joins the maintenance threads.
            drop(shards);
            store.flush()
        });
        if let Err(error) = closed.await {
            tracing::error!(%error, "the last flush failed; the log holds what it would have written");
        }
    }
}
