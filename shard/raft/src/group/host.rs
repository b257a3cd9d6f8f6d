//! Starts and stops the replicas of a node, and owns what they share: the write-ahead log and the connections to other
//! nodes.

use std::collections::{BTreeMap, HashMap};
use std::path::{Path, PathBuf};
use std::sync::Arc;

use futures::future::{BoxFuture, join_all};
use omma_common::error::Reason;
use omma_common::ids::{GroupId, NodeId};
use omma_server::rpc::PeerDialer;
use omma_server::threads::blocking;
use openraft::LogIdOptionExt;
use parking_lot::Mutex;
use tokio::time::Instant;

use super::error::GroupError;
use super::failover::{LeaderContact, watch_leader};
use super::follower_reads::FollowerReads;
use super::lease::Lease;
use super::network::Network;
use super::peers::{AddressBook, Peers};
use super::proposals::ProposalQueue;
use super::replica::{Replica, ReplicaInner};
use super::state_machine_adapter::StateMachineAdapter;
use super::storage::log_store::LogStore;
use super::storage::purging::{SnapshotTransfers, run_purge_loop};
use super::storage::shared_log::SharedLog;
use super::throttle::Throttle;
use super::ticks::pause_ticks_while_alone;
use super::timings::RaftTimings;
use super::types::Raft;
use super::vote_blackout;
use crate::disk_space::DiskSpace;
use crate::log::damage::Damage;
use crate::state_machine::StateMachine;
use crate::store::StoreError;

/// Runs all Raft replicas of a node.
pub struct RaftHost {
    pub(super) node_id: NodeId,
    /// The node's data directory. Incoming snapshots are spooled to unnamed temporary files in it.
    pub(super) data_dir: PathBuf,
    /// Used to reject incoming entries and snapshots when the disk is nearly full.
    pub(super) disk_space: DiskSpace,
    timings: RaftTimings,
    snapshot_throttle: Arc<Throttle>,
    pub(super) peers: Arc<Peers>,
    pub(super) shared_log: Arc<SharedLog>,
    running_replicas: Mutex<HashMap<GroupId, Replica>>,
    /// The log of each group that has been opened, or `None` after shutdown. A log stays here when its replica stops,
    /// because it must be opened only once. The lock also serializes starting and stopping replicas.
    log_stores: tokio::sync::Mutex<Option<HashMap<GroupId, LogStore>>>,
}

impl RaftHost {
    /// Opens or creates the write-ahead log in `data_dir/raft`. Starts no replica yet. Performs blocking I/O.
    ///
    /// # Errors
    /// Fails if the log is damaged, is in use by another process, or cannot be read.
    pub fn open(
        data_dir: &Path,
        node_id: NodeId,
        timings: RaftTimings,
        addresses: AddressBook,
        dialer: PeerDialer,
        disk_space: DiskSpace,
    ) -> Result<Arc<Self>, GroupError> {
        let shared_log = SharedLog::open(&data_dir.join("raft"), disk_space.clone())?;
        Ok(Arc::new(Self {
            node_id,
            data_dir: data_dir.to_owned(),
            disk_space,
            snapshot_throttle: Arc::new(Throttle::new(timings.snapshot_bytes_per_second)),
            timings,
            peers: Arc::new(Peers::new(addresses, dialer)),
            shared_log,
            running_replicas: Mutex::default(),
            log_stores: tokio::sync::Mutex::new(Some(HashMap::new())),
        }))
    }

    /// Starts this node's replica of `group`, or returns it if it is already running.
    ///
    /// A new replica does nothing until it is initialized with [`Replica::initialize`], or a leader adds it to the
    /// group. For an existing replica, `state_machine` must hold its earlier state. During startup, openraft calls
    /// [`StateMachine::snapshot`] twice without reading the chunks.
    ///
    /// # Errors
    /// Fails if the host has been shut down, if the group's log is damaged, or if the state machine is unreadable or is
    /// missing entries that have been purged from the log.
    pub fn start(
        &self,
        group: GroupId,
        state_machine: Arc<dyn StateMachine>,
    ) -> BoxFuture<'_, Result<Replica, GroupError>> {
        Box::pin(async move {
            let mut guard = self.log_stores.lock().await;
            let log_stores = guard.as_mut().ok_or_else(|| GroupError::stopped(group))?;
            if let Some(replica) = self.get(group) {
                return Ok(replica);
            }

            let log = self
                .get_or_open_log(log_stores, group)
                .await
                .inspect_err(|error| self.shared_log.record_if_damage(group, error))?;
            let replica = self.start_replica(group, state_machine, log).await?;
            self.running_replicas.lock().insert(group, replica.clone());
            Ok(replica)
        })
    }

    /// Creates the Raft instance of a replica and spawns its background tasks.
    async fn start_replica(
        &self,
        group: GroupId,
        state_machine: Arc<dyn StateMachine>,
        log: LogStore,
    ) -> Result<Replica, GroupError> {
        let may_have_voted = log.state.lock().vote.is_some();
        let purged_index = log.state.lock().purged_log_id.index().unwrap_or(0);

        let lease = Arc::new(Lease::new(&self.timings));
        let damage = self.shared_log.damage.clone();
        let adapter = StateMachineAdapter::new(group, state_machine.clone(), damage, lease.clone())
            .await
            .map_err(|error| GroupError::fatal(group, error))?;

        let applied_index = adapter.applied_meta.last_log_id.index().unwrap_or(0);
        if applied_index < purged_index {
            // The entries in between are lost on this node, so the replica has to be rebuilt from another one.
            let reason = format!(
                "damaged state machine: it ends at index {applied_index}, but the log is purged up to index {purged_index}"
            );
            self.record_damage(group, reason.clone());
            return Err(GroupError::new(Reason::DataLoss, reason));
        }

        let snapshot_transfers = SnapshotTransfers::default();
        let network = Network {
            group,
            peers: self.peers.clone(),
            snapshot_transfers: snapshot_transfers.clone(),
            snapshot_throttle: self.snapshot_throttle.clone(),
            lease: lease.clone(),
            heartbeat_timeout: self.timings.election_max,
        };
        let config = openraft::Config {
            // A restarted replica must not vote or campaign until any leader lease that it granted has expired.
            // This period is the vote blackout. `vote_blackout::start` below enables elections when it ends.
            enable_elect: !may_have_voted,
            ..self.timings.raft_config(group)
        };
        let raft = Raft::new(self.node_id, Arc::new(config), network, log.clone(), adapter)
            .await
            .map_err(|error| GroupError::fatal(group, error))?;

        let vote_blackout_end = if may_have_voted {
            vote_blackout::start(&raft, &log, self.node_id, &self.timings)
                .await
                .map_err(|error| GroupError::fatal(group, error))?
        } else {
            Instant::now()
        };

        // These tasks end when the Raft instance stops.
        tokio::spawn(run_purge_loop(
            group,
            raft.clone(),
            state_machine.clone(),
            self.shared_log.reader.clone(),
            snapshot_transfers,
            self.timings.clone(),
            self.disk_space.clone(),
        ));
        // A leader that is its group's only member needs no timer for heartbeats and elections.
        tokio::spawn(pause_ticks_while_alone(raft.clone()));
        // `watch_leader` starts an election when this replica has not heard from its leader for too long.
        let leader_contact = LeaderContact::now();
        tokio::spawn(watch_leader(
            raft.clone(),
            log.clone(),
            leader_contact.clone(),
            self.timings.clone(),
        ));

        let max_proposal_wait = self.timings.heartbeat * 2;
        let inner = ReplicaInner {
            group,
            proposals: ProposalQueue::start(raft.clone(), max_proposal_wait),
            raft,
            log,
            state_machine,
            peers: self.peers.clone(),
            lease,
            leader_contact,
            follower_reads: FollowerReads::default(),
            last_snapshot: Default::default(),
            vote_blackout_end,
            has_caught_up: Default::default(),
            max_election_time: self.timings.election_max * 2,
        };
        Ok(Replica { inner: Arc::new(inner) })
    }

    async fn get_or_open_log(
        &self,
        log_stores: &mut HashMap<GroupId, LogStore>,
        group: GroupId,
    ) -> Result<LogStore, GroupError> {
        if let Some(log) = log_stores.get(&group) {
            return Ok(log.clone());
        }

        let shared_log = self.shared_log.clone();
        let log = blocking(move || LogStore::open(&shared_log, group)).await?;
        log_stores.insert(group, log.clone());
        Ok(log)
    }

    /// Returns this node's replica of `group`, if it is running.
    pub fn get(&self, group: GroupId) -> Option<Replica> {
        self.running_replicas.lock().get(&group).cloned()
    }

    /// Returns the length and the capacity of the write-ahead log's queue, in operations.
    pub fn log_queue_usage(&self) -> (usize, usize) {
        let queue = &self.shared_log.writer_queue;
        let free_capacity = queue.capacity();
        (queue.max_capacity() - free_capacity, queue.max_capacity())
    }

    /// Stops the replica of `group`, if it is running, and flushes its state machine. Its log and vote are kept, so it
    /// can be started again.
    pub fn stop(&self, group: GroupId) -> BoxFuture<'_, ()> {
        Box::pin(async move {
            let _guard = self.log_stores.lock().await;
            let replica = self.running_replicas.lock().remove(&group);
            if let Some(replica) = replica {
                replica.stop().await;
            }
        })
    }

    /// Erases the log of `group`, even if it is damaged. The replica must be stopped, and must no longer be a member.
    ///
    /// The vote and the last log ID are kept. If the replica later rejoins the group, it votes only if its own log or
    /// the candidate's has reached that log ID. Otherwise it could help to elect a leader that lacks committed entries.
    ///
    /// # Errors
    /// Fails if the replica is still running, if its vote is damaged, if the host has been shut down, or if the write
    /// fails.
    pub fn erase_log(&self, group: GroupId) -> BoxFuture<'_, Result<(), GroupError>> {
        Box::pin(async move {
            let mut guard = self.log_stores.lock().await;
            let log_stores = guard.as_mut().ok_or_else(|| GroupError::stopped(group))?;
            if self.get(group).is_some() {
                return Err(GroupError::unavailable(group, "its replica is still running"));
            }

            let log = match self.get_or_open_log(log_stores, group).await {
                Ok(log) => log,
                Err(GroupError::Damaged(_)) => LogStore::open_damaged(&self.shared_log, group)?,
                Err(error) => return Err(error),
            };
            log.erase().await.map_err(|error| {
                let message = format!("cannot erase the log of group {group}: {error}");
                GroupError::new(Reason::Internal, message)
            })
        })
    }

    /// Returns the groups whose replica on this node has corrupt data and has not been rebuilt yet, with the details.
    pub fn damaged_groups(&self) -> BTreeMap<GroupId, Damage> {
        self.shared_log.damage.0.lock().clone()
    }

    /// Returns whether this node's replica of `group` is known to be damaged.
    pub fn is_damaged(&self, group: GroupId) -> bool {
        self.shared_log.damage.0.lock().contains_key(&group)
    }

    /// Marks the replica of `group` as damaged, so that the node rebuilds it.
    pub fn record_damage(&self, group: GroupId, reason: String) {
        let damage = Damage {
            reason,
            vote_lost: false,
        };
        self.shared_log.damage.record(group, damage);
    }

    /// Removes the mark that [`Self::record_damage`] has set. Call this once the damaged replica is no longer in use.
    pub fn clear_damage(&self, group: GroupId) {
        self.shared_log.damage.0.lock().remove(&group);
    }

    /// Returns the error that made the write-ahead log unusable, if there was one.
    pub fn log_fatal_error(&self) -> Option<StoreError> {
        self.shared_log.reader.fatal_error()
    }

    /// Stops all replicas, flushes their state machines, and then flushes and closes the write-ahead log.
    ///
    /// This does not transfer leadership; call [`Replica::hand_over_leadership`] first.
    pub fn shutdown(&self) -> BoxFuture<'_, ()> {
        Box::pin(async move {
            *self.log_stores.lock().await = None;

            let replicas: Vec<Replica> = self
                .running_replicas
                .lock()
                .drain()
                .map(|(_, replica)| replica)
                .collect();
            join_all(replicas.iter().map(Replica::stop)).await;
            self.shared_log.close().await;
        })
    }
}
