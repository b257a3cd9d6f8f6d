//! The handle through which the rest of the node uses a Raft replica.
//!
//! This file covers the replica's lifecycle, leadership transfers, and the conversion of openraft's errors. Its other
//! methods are in `proposals`, `barrier`, `follower_reads`, `members` and `status`.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use futures::FutureExt;
use futures::future::BoxFuture;
use omma_common::error::{ApiError, Reason};
use omma_common::ids::{GroupId, NodeId};
use omma_server::threads::blocking;
use openraft::async_runtime::watch::WatchReceiver;
use openraft::errors::{ClientWriteError, Fatal, ForwardReason, ForwardToLeader, InitializeError, RaftError};
use openraft::metrics::WaitError;
use openraft::{BasicNode, RaftMetrics};
use tokio::sync::Mutex;
use tokio::time::Instant;

use super::error::{GroupError, group_name};
use super::failover::LeaderContact;
use super::follower_reads::FollowerReads;
use super::inbound::LastTransfer;
use super::lease::Lease;
use super::peers::Peers;
use super::proposals::ProposalQueue;
use super::status::{RaftStatus, Role};
use super::storage::log_store::LogStore;
use super::types::{Raft, TypeConfig};
use crate::state_machine::StateMachine;

/// A replica that lags by at most this many entries counts as caught up, because it can receive and apply them within
/// moments.
pub const MAX_CAUGHT_UP_LAG: u64 = 1_000;

/// This node's replica of one Raft group. Clones refer to the same replica.
#[derive(Clone)]
pub struct Replica {
    pub(super) inner: Arc<ReplicaInner>,
}

pub(super) struct ReplicaInner {
    pub(super) group: GroupId,
    pub(super) raft: Raft,
    pub(super) log: LogStore,
    pub(super) state_machine: Arc<dyn StateMachine>,
    pub(super) peers: Arc<Peers>,
    pub(super) proposals: ProposalQueue,
    pub(super) lease: Arc<Lease>,
    pub(super) leader_contact: LeaderContact,
    pub(super) follower_reads: FollowerReads,
    /// What remains of the last incoming snapshot. Locked while a snapshot is being received and installed.
    pub(super) last_snapshot: Arc<Mutex<Option<LastTransfer>>>,
    /// After a restart, the replica rejects vote requests until this time, when any leader lease that it granted before
    /// the restart has expired. See [`super::vote_blackout`].
    pub(super) vote_blackout_end: Instant,
    /// Whether the replica has been within [`MAX_CAUGHT_UP_LAG`] of the commit index at any time since it started.
    pub(super) has_caught_up: AtomicBool,
    /// How long a healthy group may take to elect a leader: two election timeouts.
    pub(super) max_election_time: Duration,
}

impl Replica {
    /// Returns the number of committed entries that the replica has yet to apply, while it is catching up after
    /// startup.
    ///
    /// Returns `None` once it has caught up, even if it falls behind again later. Also returns `None` while there is no
    /// leader, because the commit index is then unknown.
    pub fn startup_lag(&self) -> Option<u64> {
        let state = self.status();
        // Without a leader, the commit index is unknown.
        state.leader?;
        let lag = state.commit_index.entries_after(state.applied_index);

        let is_caught_up = lag <= MAX_CAUGHT_UP_LAG;
        let was_caught_up = self.inner.has_caught_up.fetch_or(is_caught_up, Ordering::Relaxed);
        (!was_caught_up && !is_caught_up).then_some(lag)
    }

    /// Returns the error that stopped the replica, if its log or state machine failed or it panicked. A failed replica
    /// cannot be restarted in this process.
    pub fn failure(&self) -> Option<GroupError> {
        let mut metrics = self.inner.raft.metrics();
        let running_state = metrics.borrow_and_update().running_state.clone();
        match running_state {
            Err(Fatal::Stopped) => None,
            Err(error) => Some(self.fatal_error(&error)),
            // The metrics channel is closed, so the Raft task has ended without reporting an error.
            Ok(()) if matches!(metrics.changed().now_or_never(), Some(Err(_))) => {
                Some(GroupError::fatal(self.group(), "the Raft task panicked"))
            }
            Ok(()) => None,
        }
    }

    /// Returns the ID of the replica's group.
    pub fn group(&self) -> GroupId {
        self.inner.group
    }

    /// Returns whether the replica has a membership, either from [`Replica::initialize`] or from a leader.
    ///
    /// # Errors
    /// Fails if the replica has stopped.
    pub fn is_initialized(&self) -> BoxFuture<'_, Result<bool, GroupError>> {
        Box::pin(async move {
            let result = self.inner.raft.is_initialized().await;
            result.map_err(|error| self.fatal_error(&error))
        })
    }

    /// Bootstraps the group with `members`, given as node ID and address, as its first voters. Does nothing if the
    /// replica is already initialized.
    ///
    /// Call this on one of the members, or on several with the same list.
    ///
    /// # Errors
    /// Fails if `members` is invalid or does not include this node, or if the replica has stopped.
    pub fn initialize<'a>(&'a self, members: &'a [(NodeId, String)]) -> BoxFuture<'a, Result<(), GroupError>> {
        Box::pin(async move {
            let nodes: BTreeMap<NodeId, BasicNode> = members
                .iter()
                .map(|(id, address)| (*id, BasicNode::new(address)))
                .collect();

            match self.inner.raft.initialize(nodes).await {
                Ok(()) | Err(RaftError::APIError(InitializeError::NotAllowed(_))) => Ok(()),
                Err(RaftError::APIError(InitializeError::NotInMembers(_))) => {
                    Err(self.membership_error("this node is not one of the initial members"))
                }
                Err(RaftError::APIError(InitializeError::InvalidMembership(error))) => {
                    Err(self.membership_error(error))
                }
                Err(RaftError::Fatal(error)) => Err(self.fatal_error(&error)),
            }
        })
    }

    /// Returns the replica's current view of its group.
    pub fn status(&self) -> RaftStatus {
        RaftStatus::from_metrics(self.group(), &self.inner.raft.metrics().borrow_watched())
    }

    /// Returns the replica's current view of its group, if it considers itself the leader. This is a local check that
    /// does not contact a quorum.
    ///
    /// # Errors
    /// Fails with [`Reason::NotLeader`] otherwise.
    pub fn check_leader(&self) -> Result<RaftStatus, GroupError> {
        let state = self.status();
        if state.role == Role::Leader {
            Ok(state)
        } else {
            Err(self.not_leader_error(state.leader))
        }
    }

    /// Returns a copy of openraft's latest metrics.
    pub(super) fn metrics(&self) -> RaftMetrics<TypeConfig> {
        self.inner.raft.metrics().borrow_watched().clone()
    }

    /// Waits until openraft's metrics satisfy `condition`. Returns `false` if `timeout` expires first.
    pub(super) async fn wait_for(
        &self,
        timeout: Duration,
        condition: impl Fn(&RaftMetrics<TypeConfig>) -> bool + Send,
    ) -> Result<bool, GroupError> {
        let log_description = "";
        match self
            .inner
            .raft
            .wait(Some(timeout))
            .metrics(condition, log_description)
            .await
        {
            Ok(_) => Ok(true),
            Err(WaitError::Timeout(..)) => Ok(false),
            Err(WaitError::ShuttingDown) => Err(GroupError::stopped(self.group())),
        }
    }

    /// Transfers leadership to the voter `target`, and waits until another replica is the leader.
    ///
    /// # Errors
    /// Fails if this replica is not the leader, if `target` is not a voter, or if the leader has not changed after two
    /// election timeouts.
    pub fn transfer_leader(&self, target: NodeId) -> BoxFuture<'_, Result<(), GroupError>> {
        Box::pin(async move {
            let state = self.check_leader()?;
            let old_leader = state.leader;
            if old_leader == Some(target) {
                return Ok(());
            }
            if !state.voters.contains(&target) {
                return Err(self.membership_error("the new leader must be a voter"));
            }

            let result = self.inner.raft.trigger().transfer_leader(target).await;
            result.map_err(|error| self.fatal_error(&error))?;

            let has_new_leader = move |metrics: &RaftMetrics<TypeConfig>| {
                metrics.current_leader.is_some() && metrics.current_leader != old_leader
            };
            if self.wait_for(self.inner.max_election_time, has_new_leader).await? {
                Ok(())
            } else {
                Err(self.unavailable_error("the leadership transfer timed out"))
            }
        })
    }

    /// Transfers leadership to the most up-to-date voter, if this replica is the leader. Call this before a shutdown.
    ///
    /// It takes at most about two election timeouts. A failure is only logged, because the other replicas elect a new
    /// leader anyway once this one is gone.
    pub fn hand_over_leadership(&self) -> BoxFuture<'_, ()> {
        Box::pin(async move {
            let Some(successor) = self.pick_successor() else { return };
            if let Err(error) = self.transfer_leader(successor).await {
                tracing::warn!(group = self.group(), %error, "cannot hand over the leadership");
            }
        })
    }

    /// Returns the other voter with the longest replicated log. Ties go to the one that responded most recently.
    ///
    /// The chosen voter may still be building its vector index. This replica cannot tell, because only the leader of
    /// the cluster's metadata group collects that information. Such a successor is still better than having no leader.
    fn pick_successor(&self) -> Option<NodeId> {
        let metrics = self.metrics();
        let voters: BTreeSet<NodeId> = metrics.membership_config.voter_ids().collect();
        let last_response_time = |id: NodeId| {
            let time = metrics.heartbeat.as_ref()?.get(&id).copied().flatten()?;
            Some(time.into_inner())
        };

        metrics
            .replication
            .iter()
            .flatten()
            .filter(|(id, _)| **id != metrics.id && voters.contains(id))
            .max_by_key(|(id, matched_log_id)| (**matched_log_id, last_response_time(**id)))
            .map(|(id, _)| *id)
    }

    /// Stops the replica and flushes its state machine.
    pub(super) async fn stop(&self) {
        // An error only means that Raft has already stopped.
        let _ = self.inner.raft.shutdown().await;

        let state_machine = self.inner.state_machine.clone();
        if let Err(error) = blocking(move || state_machine.flush()).await {
            tracing::error!(group = self.group(), %error, "cannot flush the state machine");
        }
    }

    /// Converts the error that openraft returns once the Raft task has stopped.
    pub(super) fn fatal_error(&self, error: &Fatal<TypeConfig>) -> GroupError {
        match error {
            Fatal::Stopped => GroupError::stopped(self.group()),
            other => GroupError::fatal(self.group(), other),
        }
    }

    /// Returns [`GroupError::unavailable`] for this group.
    pub(super) fn unavailable_error(&self, cause: &str) -> GroupError {
        GroupError::unavailable(self.group(), cause)
    }

    /// Returns the error for a rejected membership change.
    pub(super) fn membership_error(&self, cause: impl std::fmt::Display) -> GroupError {
        let message = format!("cannot change the membership of {}: {cause}", group_name(self.group()));
        GroupError::new(Reason::MembersChanged, message)
    }

    /// Returns a [`Reason::NotLeader`] error, with the leader's ID and address if they are known. Nothing was proposed.
    pub(super) fn not_leader_error(&self, leader: Option<NodeId>) -> GroupError {
        let message = format!("this replica is not the leader of {}", group_name(self.group()));
        let mut error = ApiError::new(Reason::NotLeader, message);

        let membership = self.metrics().membership_config;
        if let Some(id) = leader
            && let Some(node) = membership.get_node(&id)
        {
            let address = self.inner.peers.resolve_address(id, &node.addr);
            error = error
                .with_metadata("leader_node_id", id)
                .with_metadata("leader_address", address);
        }
        error.into()
    }

    /// Converts openraft's rejection of a request that only an active leader can serve.
    pub(super) fn convert_forward_error(&self, error: &ForwardToLeader<TypeConfig>) -> GroupError {
        match error.reason {
            ForwardReason::NotLeader => self.not_leader_error(error.leader_id),
            ForwardReason::LeadershipTransfer => self.unavailable_error("a leadership transfer is in progress"),
            ForwardReason::LeaseExpired => self.unavailable_error("its leader has not heard from a quorum recently"),
        }
    }

    /// Converts openraft's error for a proposal or a membership change.
    pub(super) fn convert_write_error(&self, error: &ClientWriteError<TypeConfig>) -> GroupError {
        match error {
            ClientWriteError::ForwardToLeader(error) => self.convert_forward_error(error),
            ClientWriteError::LogEntryDiscarded(_) => GroupError::outcome_unknown(self.group()),
            ClientWriteError::ChangeMembershipError(error) => self.membership_error(error),
            ClientWriteError::PreconditionFailed(error) => self.membership_error(error),
        }
    }
}
