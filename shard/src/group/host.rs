//! All replicas of this process, and what they share: the log store and the connections.

use std::collections::{BTreeMap, HashMap};
use std::path::{Path, PathBuf};
use std::sync::Arc;

use futures::future::join_all;
use omma_common::error::Reason;
use omma_common::ids::{GroupId, NodeId};
use omma_common::tls::Dialer;
use openraft::LogIdOptionExt;
use parking_lot::Mutex;
use tokio::time::Instant;

use super::error::GroupError;
use super::failover::{LeaderContact, watch_leader};
use super::lease::Lease;
use super::network::Network;
use super::peers::{AddressBook, Peers};
use super::proposals::Proposals;
use super::replica::{Inner, Replica};
use super::state_machine::StateMachine;
use super::state_machine_adapter::StateMachineAdapter;
use super::storage::log_db::LogDb;
use super::storage::log_store::LogStore;
use super::storage::purging::{SnapshotTransfers, purge_log};
use super::ticks::tick_unless_alone;
use super::timings::RaftTimings;
use super::types::Raft;
use super::vote_blackout;
use crate::disk_space::DiskSpace;
use crate::log::damage::Damage;
use crate::runtime::blocking;
use crate::store::StoreError;

/// Runs all replicas of a process.
pub struct GroupHost {
    pub(super) node: NodeId,
    /// Received snapshots are files without a name in this folder.
    pub(super) data_dir: PathBuf,
    /// Limits what other replicas may send.
    pub(super) disk_space: DiskSpace,
    timings: RaftTimings,
    peers: Arc<Peers>,
    log: Arc<LogDb>,
    running: Mutex<HashMap<GroupId, Replica>>,
    /// Each log is opened once, even if its replica stops and starts again. The lock is held while a replica starts or
    /// stops; `None` after the shutdown.
    logs: tokio::sync::Mutex<Option<HashMap<GroupId, LogStore>>>,
}

impl GroupHost {
    /// Opens or creates `data_dir/raft`. Blocks.
    pub fn open(
        data_dir: &Path,
        node_id: NodeId,
        timings: RaftTimings,
        addresses: AddressBook,
        dialer: Dialer,
        disk_space: DiskSpace,
    ) -> Result<Arc<Self>, GroupError> {
        Ok(Arc::new(Self {
            node: node_id,
            data_dir: data_dir.to_owned(),
            log: LogDb::open(&data_dir.join("raft"), disk_space.clone())?,
            disk_space,
            timings,
            peers: Arc::new(Peers::new(addresses, dialer)),
            running: Mutex::default(),
            logs: tokio::sync::Mutex::new(Some(HashMap::new())),
        }))
    }

    /// Opens this node's replica of `group`, or creates one. A new replica waits to be initialised, or to be added by a
    /// leader. `state` must be the replica's earlier state; openraft takes its snapshot twice, but does not read it. Returns
    /// the running replica if there is one.
    pub async fn start(&self, group: GroupId, state: Arc<dyn StateMachine>) -> Result<Replica, GroupError> {
        let mut logs = self.logs.lock().await;
        let logs = logs.as_mut().ok_or_else(|| GroupError::stopped(group))?;
        if let Some(running) = self.get(group) {
            return Ok(running);
        }
        let log = self
            .log_of(logs, group)
            .await
            .inspect_err(|error| self.log.note_damage(group, error))?;
        let replica = self.start_new(group, state, log).await?;
        self.running.lock().insert(group, replica.clone());
        Ok(replica)
    }

    async fn start_new(
        &self,
        group: GroupId,
        state: Arc<dyn StateMachine>,
        log: LogStore,
    ) -> Result<Replica, GroupError> {
        let (may_have_voted, purged) = {
            let log = log.log.lock();
            (log.vote.is_some(), log.purged.index().unwrap_or(0))
        };
        let lease = Arc::new(Lease::new(&self.timings));
        let machine = StateMachineAdapter::new(group, state.clone(), self.log.damage.clone(), lease.clone()).await;
        let machine = machine.map_err(|e| GroupError::fatal(group, e))?;
        let applied = machine.applied.last_log_id.index().unwrap_or(0);
        if applied < purged {
            // This node has lost data that another replica has.
            let reason = format!("damaged state: it ends at index {applied}, and the log before {purged} is gone");
            self.note_damage(group, reason.clone());
            return Err(GroupError::new(Reason::DataLoss, reason));
        }
        let (peers, sending) = (self.peers.clone(), SnapshotTransfers::default());
        let network = Network {
            group,
            me: self.node,
            peers,
            sending: sending.clone(),
            lease: lease.clone(),
        };
        let config = openraft::Config {
            enable_elect: !may_have_voted,
            ..self.timings.config(group)
        };
        let raft = Raft::new(self.node, Arc::new(config), network, log.clone(), machine).await;
        let raft = raft.map_err(|e| GroupError::fatal(group, e))?;
        let mut votes_from = Instant::now();
        if may_have_voted {
            let blackout = vote_blackout::begin(&raft, &log, self.node, &self.timings).await;
            votes_from = blackout.map_err(|e| GroupError::fatal(group, e))?;
        }
        let (timings, disk_space) = (self.timings.clone(), self.disk_space.clone());
        tokio::spawn(purge_log(
            group,
            raft.clone(),
            state.clone(),
            self.log.log.clone(),
            sending,
            timings,
            disk_space,
        ));
        tokio::spawn(tick_unless_alone(raft.clone()));
        let leader_contact = LeaderContact::now();
        tokio::spawn(watch_leader(
            raft.clone(),
            log.clone(),
            leader_contact.clone(),
            self.timings.clone(),
        ));
        Ok(Replica(Arc::new(Inner {
            group,
            proposals: Proposals::start(raft.clone(), self.timings.heartbeat * 2),
            raft,
            log,
            state,
            peers: self.peers.clone(),
            lease,
            leader_contact,
            snapshot_lock: Default::default(),
            votes_from,
            caught_up: Default::default(),
            max_election_time: self.timings.election_max * 2,
        })))
    }

    async fn log_of(&self, logs: &mut HashMap<GroupId, LogStore>, group: GroupId) -> Result<LogStore, GroupError> {
        if let Some(log) = logs.get(&group) {
            return Ok(log.clone());
        }
        let db = self.log.clone();
        let log = blocking(move || LogStore::open(&db, group)).await?;
        Ok(logs.entry(group).or_insert(log).clone())
    }

    /// This node's replica of `group`.
    pub fn get(&self, group: GroupId) -> Option<Replica> {
        self.running.lock().get(&group).cloned()
    }

    /// Operations that wait for the log writer, and their limit.
    pub fn log_queue(&self) -> (usize, usize) {
        let limit = self.log.jobs.max_capacity();
        (limit - self.log.jobs.capacity(), limit)
    }

    /// Stops one replica, if it runs, and flushes its state. Its log and vote stay, so that it can start again.
    pub async fn stop(&self, group: GroupId) {
        let _lock = self.logs.lock().await;
        let replica = self.running.lock().remove(&group);
        if let Some(replica) = replica {
            replica.stop().await;
        }
    }

    /// Erases the log of `group`, whose replica must be stopped and no longer a member. The vote stays, and the id of the last
    /// entry: a replica that joins again votes only if it or the candidate has that entry.
    pub async fn erase(&self, group: GroupId) -> Result<(), GroupError> {
        let mut logs = self.logs.lock().await;
        let logs = logs.as_mut().ok_or_else(|| GroupError::stopped(group))?;
        if self.get(group).is_some() {
            return Err(GroupError::unavailable(group, "its replica still runs"));
        }
        let log = match self.log_of(logs, group).await {
            Err(GroupError::Damaged(_)) => LogStore::damaged_log(&self.log, group)?,
            log => log?,
        };
        let failed = |error| {
            GroupError::new(
                Reason::Internal,
                format!("cannot erase the log of group {group}: {error}"),
            )
        };
        log.erase().await.map_err(failed)
    }

    /// Damage in logs and states that is not repaired yet, by group.
    pub fn damaged(&self) -> BTreeMap<GroupId, Damage> {
        self.log.damage.0.lock().clone()
    }

    /// Whether this node's copy of a group is damaged.
    pub fn is_damaged(&self, group: GroupId) -> bool {
        self.log.damage.0.lock().contains_key(&group)
    }

    /// Notes damage that another part of the node found.
    pub fn note_damage(&self, group: GroupId, reason: String) {
        self.log.damage.record(
            group,
            Damage {
                reason,
                vote_lost: false,
            },
        );
    }

    /// Call this once a damaged copy is no longer in use.
    pub fn forget_damage(&self, group: GroupId) {
        self.log.damage.0.lock().remove(&group);
    }

    /// The error that ended the use of the log store, if any.
    pub fn log_fatal_error(&self) -> Option<StoreError> {
        self.log.log.fatal_error()
    }

    /// Stops all replicas, flushes their states and the logs, and closes the store. Does not hand over leaderships: see
    /// [`Replica::hand_over`].
    pub async fn shutdown(&self) {
        *self.logs.lock().await = None;
        let replicas: Vec<Replica> = self.running.lock().drain().map(|(_, replica)| replica).collect();
        join_all(replicas.iter().map(Replica::stop)).await;
        self.log.close().await;
    }
}
