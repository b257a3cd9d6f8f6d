//! One replica, as the rest of the node sees it.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use futures::FutureExt;
use omma_common::error::{ApiError, Reason};
use omma_common::ids::{GroupId, NodeId};
use openraft::async_runtime::watch::WatchReceiver;
use openraft::errors::{ClientWriteError, Fatal, ForwardReason, ForwardToLeader, InitializeError, RaftError};
use openraft::metrics::WaitError;
use openraft::{BasicNode, RaftMetrics};
use tokio::sync::Mutex;
use tokio::time::Instant;

use super::error::GroupError;
use super::failover::LeaderContact;
use super::lease::Lease;
use super::peers::Peers;
use super::proposals::Proposals;
use super::state_machine::StateMachine;
use super::status::{GroupState, Role, group_state};
use super::storage::log_store::LogStore;
use super::types::{Config, Raft};
use crate::runtime::blocking;

/// A replica that lacks at most this many entries has caught up: it gets and applies them within moments.
pub const CAUGHT_UP_LAG: u64 = 1_000;

/// This node's replica of one group. Clones share it.
#[derive(Clone)]
pub struct Replica(pub(super) Arc<Inner>);

pub(super) struct Inner {
    pub(super) group: GroupId,
    pub(super) raft: Raft,
    pub(super) log: LogStore,
    pub(super) state: Arc<dyn StateMachine>,
    pub(super) peers: Arc<Peers>,
    pub(super) proposals: Proposals,
    pub(super) lease: Arc<Lease>,
    pub(super) leader_contact: LeaderContact,
    /// Held while a snapshot is received.
    pub(super) snapshot_lock: Mutex<()>,
    /// From when on it may vote.
    pub(super) votes_from: Instant,
    /// Whether it ever had nearly all entries of its leader.
    pub(super) caught_up: AtomicBool,
    /// Time in which a working group elects a leader.
    pub(super) max_election_time: Duration,
}

impl Replica {
    /// Committed entries that this replica has yet to apply, while it catches up after its start. `None` if they are few, if
    /// it has caught up before, or without a leader.
    pub fn catching_up(&self) -> Option<u64> {
        let state = self.status();
        // Without a leader, the committed index is unknown.
        let lag = state.leader.map(|_| state.committed.saturating_sub(state.applied))?;
        let caught_up = self.0.caught_up.fetch_or(lag <= CAUGHT_UP_LAG, Ordering::Relaxed);
        (!caught_up && lag > CAUGHT_UP_LAG).then_some(lag)
    }

    /// Why this replica ended without being stopped: its log or its state failed. It cannot start again in this process.
    pub fn failure(&self) -> Option<GroupError> {
        let mut metrics = self.0.raft.metrics();
        let running = metrics.borrow_and_update().running_state.clone();
        match running {
            Err(Fatal::Stopped) => None,
            Err(error) => Some(self.fatal(&error)),
            // Its task ended without reporting an error.
            Ok(()) if matches!(metrics.changed().now_or_never(), Some(Err(_))) => {
                Some(GroupError::fatal(self.0.group, "it panicked"))
            }
            Ok(()) => None,
        }
    }

    /// The group.
    pub fn group(&self) -> GroupId {
        self.0.group
    }

    /// Whether this replica knows any members of its group.
    pub async fn is_initialised(&self) -> Result<bool, GroupError> {
        self.0.raft.is_initialized().await.map_err(|e| self.fatal(&e))
    }

    /// Makes `members` the group's first voters. Call this on one of them, or on all with the same members. Does nothing if
    /// this replica has members already.
    pub async fn initialise(&self, members: &[(NodeId, String)]) -> Result<(), GroupError> {
        let nodes: BTreeMap<NodeId, BasicNode> = members.iter().map(|(id, at)| (*id, BasicNode::new(at))).collect();
        match self.0.raft.initialize(nodes).await {
            Ok(()) | Err(RaftError::APIError(InitializeError::NotAllowed(_))) => Ok(()),
            Err(RaftError::APIError(InitializeError::NotInMembers(_))) => {
                Err(self.refused("this node is not one of the first members"))
            }
            Err(RaftError::APIError(InitializeError::InvalidMembership(e))) => Err(self.refused(e)),
            Err(RaftError::Fatal(e)) => Err(self.fatal(&e)),
        }
    }

    /// This replica's current view of its group.
    pub fn status(&self) -> GroupState {
        group_state(self.0.group, &self.0.raft.metrics().borrow_watched())
    }

    /// As [`Replica::status`], but fails unless this replica believes that it leads.
    pub fn check_leader(&self) -> Result<GroupState, GroupError> {
        let state = self.status();
        if state.role == Role::Leader {
            Ok(state)
        } else {
            Err(self.not_leader(state.leader))
        }
    }

    /// What openraft reports about this replica.
    pub(super) fn metrics(&self) -> RaftMetrics<Config> {
        self.0.raft.metrics().borrow_watched().clone()
    }

    /// Waits until openraft reports what `is_met` asks for. Returns false after `timeout`.
    pub(super) async fn wait_for(
        &self,
        timeout: Duration,
        is_met: impl Fn(&RaftMetrics<Config>) -> bool + Send,
    ) -> Result<bool, GroupError> {
        match self.0.raft.wait(Some(timeout)).metrics(is_met, "").await {
            Ok(_) => Ok(true),
            Err(WaitError::Timeout(..)) => Ok(false),
            Err(WaitError::ShuttingDown) => Err(GroupError::stopped(self.0.group)),
        }
    }

    /// Hands the leadership to the voter `to`, and waits until another replica leads. Only on the leader.
    pub async fn transfer_leader(&self, to: NodeId) -> Result<(), GroupError> {
        let GroupState { leader: me, voters, .. } = self.check_leader()?;
        if me == Some(to) {
            return Ok(());
        }
        if !voters.contains(&to) {
            return Err(self.refused("the new leader must be a voter"));
        }
        self.0
            .raft
            .trigger()
            .transfer_leader(to)
            .await
            .map_err(|e| self.fatal(&e))?;
        let has_moved = move |now: &RaftMetrics<Config>| now.current_leader.is_some() && now.current_leader != me;
        match self.wait_for(self.0.max_election_time, has_moved).await? {
            true => Ok(()),
            false => Err(self.unavailable("the leadership did not move")),
        }
    }

    /// Call this before a shutdown. If this replica leads, the voter with the longest log takes over; among equals, the one
    /// heard from last. Only the metadata leader knows whether its graph is ready, and any leader is better than none. This
    /// takes at most about two election timeouts. If it fails, the others elect a leader once this replica is gone.
    pub async fn hand_over(&self) {
        let best = {
            let metrics = self.metrics();
            let voters: BTreeSet<NodeId> = metrics.membership_config.voter_ids().collect();
            let others = metrics
                .replication
                .iter()
                .flatten()
                .filter(|(id, _)| **id != metrics.id && voters.contains(id));
            let heard = |id| {
                metrics
                    .heartbeat
                    .as_ref()
                    .and_then(|all| all.get(id).copied().flatten())
            };
            others
                .max_by_key(|(id, matching)| (**matching, heard(id).map(|at| at.into_inner())))
                .map(|(id, _)| *id)
        };
        let Some(to) = best else { return };
        if let Err(error) = self.transfer_leader(to).await {
            tracing::warn!(group = self.0.group, %error, "the leadership was not handed over");
        }
    }

    /// Stops the replica and flushes its state.
    pub(super) async fn stop(&self) {
        // An error means that it has already ended.
        let _ = self.0.raft.shutdown().await;
        let state = self.0.state.clone();
        if let Err(error) = blocking(move || state.flush()).await {
            tracing::error!(group = self.0.group, %error, "the state was not flushed");
        }
    }

    pub(super) fn fatal(&self, error: &Fatal<Config>) -> GroupError {
        match error {
            Fatal::Stopped => GroupError::stopped(self.0.group),
            other => GroupError::fatal(self.0.group, other),
        }
    }

    pub(super) fn unavailable(&self, why: &str) -> GroupError {
        GroupError::unavailable(self.0.group, why)
    }

    /// The members cannot be changed in this way.
    pub(super) fn refused(&self, reason: impl std::fmt::Display) -> GroupError {
        let message = format!("the members of group {} cannot be changed: {reason}", self.0.group);
        GroupError::new(Reason::MembersChanged, message)
    }

    /// Names the leader and its address, as far as this replica knows. Nothing was proposed.
    fn not_leader(&self, leader: Option<NodeId>) -> GroupError {
        let error = ApiError::new(
            Reason::NotLeader,
            format!("this replica does not lead group {}", self.0.group),
        );
        let members = self.metrics().membership_config;
        let known = leader.and_then(|id| Some((id, self.0.peers.address(id, &members.get_node(&id)?.addr))));
        match known {
            Some((id, address)) => error.with("leader_node_id", id).with("leader_address", address).into(),
            None => error.into(),
        }
    }

    pub(super) fn forward(&self, to: &ForwardToLeader<Config>) -> GroupError {
        match to.reason {
            ForwardReason::NotLeader => self.not_leader(to.leader_id),
            ForwardReason::LeadershipTransfer => self.unavailable("its leadership is moving"),
            ForwardReason::LeaseExpired => self.unavailable("its leader has not heard from a majority lately"),
        }
    }

    pub(super) fn write_error(&self, error: &ClientWriteError<Config>) -> GroupError {
        match error {
            ClientWriteError::ForwardToLeader(to) => self.forward(to),
            ClientWriteError::LogEntryDiscarded(_) => GroupError::outcome_unknown(self.0.group),
            ClientWriteError::ChangeMembershipError(e) => self.refused(e),
            ClientWriteError::PreconditionFailed(e) => self.refused(e),
        }
    }
}
