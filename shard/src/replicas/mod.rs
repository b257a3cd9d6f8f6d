//! The replicas on this node: starts, stops and removes them, and proposes commands to their groups.
//!
//! To remove a replica, the node first erases its log, except for the vote and the ID of the last entry, and then its
//! state. If the process crashes in between, the removal is completed after the restart.

pub(crate) mod inventory;
pub(crate) mod propose;
pub(crate) mod split;

use std::any::Any;
use std::collections::{BTreeMap, HashMap};
use std::sync::{Arc, Weak};
use std::time::Duration;

use futures::future::join_all;
use omma_common::ids::{GroupId, METADATA_GROUP};
use omma_engine::images::{CheckpointPreloader, ImageState, IndexingConfig};
use omma_proto_internal::v1::ForceQuorumRequest;
use omma_raft::group::{GroupError, RaftHost, Replica, Role};
use omma_raft::store::Store;
use omma_server::threads::blocking;
use parking_lot::{Mutex, RwLock};
use tokio::time::Instant;

use self::inventory::{DiskState, Inventory};
use crate::accounts::{TenantAccounts, write_cost};
use crate::error::NodeError;
use crate::limiters::WriteLimiters;

/// How long to wait for running searches to release a stopped replica. After that, the caller retries later.
const RELEASE_TIMEOUT: Duration = Duration::from_secs(2);
/// How often to check whether a stopped replica has been released.
const RELEASE_POLL_INTERVAL: Duration = Duration::from_millis(10);

/// This node's replica of a shard group: its Raft instance and its state machine.
#[derive(Clone)]
pub(crate) struct LocalReplica {
    pub(crate) raft: Replica,
    pub(crate) state: ImageState,
    /// The resource usage of each tenant, against which writes are checked.
    accounts: Arc<TenantAccounts>,
    limiters: Arc<WriteLimiters>,
}

/// The storage that all replicas on a node share.
pub(crate) struct Storage {
    /// Owns the write-ahead log, and runs the Raft instances.
    pub(crate) raft_groups: Arc<RaftHost>,
    pub(crate) store: Store,
    /// The durable list of the shard groups that have data on this node.
    pub(crate) inventory: Arc<Inventory>,
}

/// All replicas on this node.
pub(crate) struct Replicas {
    /// The replica of the metadata group.
    metadata: RwLock<Replica>,
    /// Must be held while calling [`Self::start`], so that two tasks never open the same replica.
    pub(crate) start_lock: tokio::sync::Mutex<()>,
    pub(crate) storage: Storage,
    /// Index checkpoints that are being loaded ahead of the start of their replicas.
    checkpoint_preloader: CheckpointPreloader,
    config: IndexingConfig,
    accounts: Arc<TenantAccounts>,
    /// The running replicas of shard groups.
    shard_replicas: RwLock<HashMap<GroupId, LocalReplica>>,
    /// The state machines of stopped replicas, which searches or maintenance threads may still be using.
    stopped_states: Mutex<BTreeMap<GroupId, Weak<dyn Any + Send + Sync>>>,
}

impl Replicas {
    pub(crate) fn new(
        storage: Storage,
        metadata: Replica,
        checkpoint_preloader: CheckpointPreloader,
        config: IndexingConfig,
        accounts: Arc<TenantAccounts>,
    ) -> Self {
        Self {
            metadata: RwLock::new(metadata),
            start_lock: tokio::sync::Mutex::default(),
            storage,
            checkpoint_preloader,
            config,
            accounts,
            shard_replicas: RwLock::default(),
            stopped_states: Mutex::default(),
        }
    }

    /// Returns the replica of the metadata group. Do not keep it, because [`Self::force_quorum`] replaces it.
    pub(crate) fn metadata(&self) -> Replica {
        self.metadata.read().clone()
    }

    /// Returns the replica of a shard group, if it is running on this node.
    pub(crate) fn get(&self, group: GroupId) -> Option<LocalReplica> {
        self.shard_replicas.read().get(&group).cloned()
    }

    /// Returns the running replicas of all shard groups, ordered by group ID.
    pub(crate) fn shard_replicas(&self) -> Vec<LocalReplica> {
        let mut shard_replicas: Vec<LocalReplica> = self.shard_replicas.read().values().cloned().collect();
        shard_replicas.sort_by_key(|replica| replica.raft.group());
        shard_replicas
    }

    /// Returns the replicas of the shard groups that this node leads.
    pub(crate) fn leader_replicas(&self) -> impl Iterator<Item = LocalReplica> + Send {
        self.shard_replicas()
            .into_iter()
            .filter(|replica| replica.raft.status().role == Role::Leader)
    }

    /// Returns the Raft instances of all groups, starting with the metadata group.
    pub(crate) fn raft_replicas(&self) -> Vec<Replica> {
        let shard_replicas = self.shard_replicas().into_iter().map(|replica| replica.raft);
        std::iter::once(self.metadata()).chain(shard_replicas).collect()
    }

    /// Transfers the leadership of each group that this node leads to another replica, if there is one.
    pub(crate) async fn transfer_leadership(&self) {
        join_all(self.raft_replicas().iter().map(Replica::hand_over_leadership)).await;
    }

    /// Starts the replica of a shard group, unless it is running. First completes a pending removal of its old data.
    pub(crate) async fn start(&self, group: GroupId) -> Result<LocalReplica, NodeError> {
        if let Some(replica) = self.get(group) {
            return Ok(replica);
        }

        let is_released = if self.storage.inventory.is_being_removed(group) {
            self.remove(group).await?
        } else {
            self.wait_until_released(group).await
        };
        if !is_released {
            return Err(GroupError::unavailable(group, "the previous replica is still in use").into());
        }
        self.update_inventory(group, Some(DiskState::InUse)).await?;

        let store = self.storage.store.clone();
        let config = self.config.clone();
        let preload = self.checkpoint_preloader.take(group).await;
        let state = blocking(move || ImageState::open_preloaded(store, group, &config, preload)).await?;
        let raft = self.storage.raft_groups.start(group, Arc::new(state.clone())).await?;

        let replica = LocalReplica {
            raft,
            state,
            accounts: self.accounts.clone(),
            limiters: Arc::new(WriteLimiters::new(write_cost::BUDGET)),
        };
        self.shard_replicas.write().insert(group, replica.clone());
        Ok(replica)
    }

    /// Restarts a replica with a membership that its group has not agreed on. Creates the replica if this node has
    /// none. The future must not be canceled, or the replica may remain stopped.
    pub(crate) async fn force_quorum(&self, request: &ForceQuorumRequest) -> Result<(), NodeError> {
        let _guard = self.start_lock.lock().await;
        let group = request.group_id;
        if group != METADATA_GROUP {
            self.start(group).await?;
        }

        let raft = self.storage.raft_groups.force_quorum(request).await?;
        if group == METADATA_GROUP {
            *self.metadata.write() = raft;
        } else if let Some(replica) = self.shard_replicas.write().get_mut(&group) {
            replica.raft = raft;
        }
        Ok(())
    }

    /// Stops a replica and marks its data for removal, so that its next start begins with an empty state.
    pub(crate) async fn discard(&self, group: GroupId) -> Result<(), NodeError> {
        self.update_inventory(group, Some(DiskState::Removing)).await?;
        self.stop(group).await;
        Ok(())
    }

    /// Stops a replica, and keeps its data.
    pub(crate) async fn stop(&self, group: GroupId) {
        let replica = self.shard_replicas.write().remove(&group);
        self.storage.raft_groups.stop(group).await;
        if let Some(replica) = replica {
            self.stopped_states.lock().insert(group, replica.state.downgrade());
            // Dropping the state joins its maintenance thread, which may be busy building a vector index.
            tokio::task::spawn_blocking(move || drop(replica));
        }
    }

    /// Removes the data of a stopped replica. Returns `false` if its state is still in use, and cannot be removed yet.
    pub(crate) async fn remove(&self, group: GroupId) -> Result<bool, NodeError> {
        self.update_inventory(group, Some(DiskState::Removing)).await?;
        self.storage.raft_groups.erase_log(group).await?;
        if !self.wait_until_released(group).await {
            return Ok(false);
        }

        drop(self.checkpoint_preloader.take(group).await);
        let store = self.storage.store.clone();
        blocking(move || ImageState::remove(&store, group)).await?;
        self.update_inventory(group, None).await?;
        Ok(true)
    }

    /// Closes the states of all shard groups, and flushes the store. The Raft instances must have been shut down.
    pub(crate) async fn close(&self) {
        let shard_replicas = std::mem::take(&mut *self.shard_replicas.write());
        let store = self.storage.store.clone();
        let flush = blocking(move || {
            // Flush first as well, because the process may be killed while it writes its final checkpoints.
            store.flush()?;
            ImageState::close_all(shard_replicas.into_values().map(|replica| replica.state).collect());
            store.flush()
        });
        if let Err(error) = flush.await {
            tracing::error!(%error, "the final flush failed; the next start recovers the changes from the log");
        }
    }

    /// Waits until nothing uses the state of a stopped replica. Returns `false` after [`RELEASE_TIMEOUT`].
    async fn wait_until_released(&self, group: GroupId) -> bool {
        let is_in_use = || {
            self.stopped_states
                .lock()
                .get(&group)
                .is_some_and(|state| state.strong_count() > 0)
        };
        let deadline = Instant::now() + RELEASE_TIMEOUT;
        while is_in_use() {
            if Instant::now() > deadline {
                return false;
            }
            tokio::time::sleep(RELEASE_POLL_INTERVAL).await;
        }

        self.stopped_states.lock().remove(&group);
        true
    }

    /// Durably records the state of a group's data on this node. `None` means that the node has no data of the group.
    async fn update_inventory(&self, group: GroupId, state: Option<DiskState>) -> Result<(), NodeError> {
        let inventory = self.storage.inventory.clone();
        Ok(blocking(move || inventory.write(group, state)).await?)
    }
}
