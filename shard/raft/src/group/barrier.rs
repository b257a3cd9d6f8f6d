//! Read barriers, which make a read wait until the replica's state is fresh enough for the requested consistency.
//!
//! A *session token* carries the log index of a client's earlier write, and the client sends it with later reads. The
//! leader's *lease* is the period after a quorum's acknowledgment during which no other leader can be elected.

use std::time::Duration;

use futures::future::BoxFuture;
use omma_common::deadline::Deadline;
use omma_common::error::ApiError;
use omma_common::retry::Backoff;
use openraft::async_runtime::watch::WatchReceiver;
use openraft::errors::{LinearizableReadError, RaftError};
use openraft::{Instant as _, LinearizerOption, LogIdOptionExt, RaftMetrics};

use super::error::GroupError;
use super::replica::Replica;
use super::status::{RaftStatus, Role};
use super::types::{Instant, LeaderId, TypeConfig};
use crate::LogIndex;
use crate::broken;

/// The writes that a read must observe.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Barrier {
    /// Every write that was acknowledged before the read started. Only the leader can serve such a read.
    Linearizable,
    /// The same writes as [`Self::Linearizable`], on any replica that can catch up with the leader promptly.
    UpToDate,
    /// Every write up to this log index, which comes from a session token (read-your-writes). Any replica can serve
    /// such a read.
    AtLeast(LogIndex),
    /// No requirement: the read may be stale.
    Any,
}

impl Replica {
    /// Waits until this replica's state satisfies `barrier`, and returns the applied index.
    ///
    /// # Errors
    /// - `NOT_LEADER` for a linearizable read on a follower, and for [`Barrier::UpToDate`] on one that lags.
    /// - `INVALID_ARGUMENT` if the group cannot have written the index in [`Barrier::AtLeast`].
    /// - `GROUP_UNAVAILABLE` if the leader cannot reach a quorum, or a follower does not learn of the index in time.
    /// - `DEADLINE_EXCEEDED` if `deadline` passes first.
    pub fn read_barrier(&self, barrier: Barrier, deadline: Deadline) -> BoxFuture<'_, Result<LogIndex, GroupError>> {
        Box::pin(async move {
            match barrier {
                // `broken` injects deliberate faults for tests. In normal builds, this guard is always true.
                Barrier::Linearizable | Barrier::UpToDate if !broken::serves_stale_reads() => {
                    if barrier == Barrier::UpToDate && !self.is_leader() {
                        return Box::pin(self.catch_up_for_read(deadline)).await;
                    }
                    self.wait_as_leader(deadline).await
                }
                Barrier::AtLeast(index) if self.status().applied_index < index => {
                    self.wait_until_applied(index, deadline).await
                }
                _ => Ok(self.status().applied_index),
            }
        })
    }

    /// Confirms that this replica is the leader, and waits until it has applied all that any replica may have.
    ///
    /// A follower can apply an entry before its leader does. Once a read has seen it there, later reads must see it too.
    async fn wait_as_leader(&self, deadline: Deadline) -> Result<LogIndex, GroupError> {
        let announced_index = LogIndex(self.inner.lease.announced_index());
        let applied_index = self.confirm_leadership(deadline).await?;
        if applied_index >= announced_index {
            return Ok(applied_index);
        }
        self.wait_for_applied_index(announced_index, deadline).await
    }

    /// Waits until the entry at `index` is applied, and returns the applied index.
    ///
    /// The index comes from a client's session token, and may be forged. To avoid waiting for an entry that will never
    /// exist, this first establishes that the entry has been written.
    async fn wait_until_applied(&self, index: LogIndex, deadline: Deadline) -> Result<LogIndex, GroupError> {
        let state = self.status();
        if state.is_implausible_index(index) {
            return Err(self.invalid_token_error(index, state.last_known_index()));
        }

        if state.last_known_index() < index {
            if state.role == Role::Leader {
                // Once its leadership is confirmed, the leader knows of every entry that has been committed.
                self.confirm_leadership_with_raft(deadline).await?;
                let last_known_index = self.status().last_known_index();
                if last_known_index < index {
                    return Err(self.invalid_token_error(index, last_known_index));
                }
            } else {
                self.wait_until_index_is_known(index, deadline).await?;
            }
        }
        self.wait_for_applied_index(index, deadline).await
    }

    /// Waits until the entry at `index`, which is known to exist, is applied. Returns the applied index.
    pub(super) async fn wait_for_applied_index(
        &self,
        index: LogIndex,
        deadline: Deadline,
    ) -> Result<LogIndex, GroupError> {
        let is_applied = move |metrics: &RaftMetrics<TypeConfig>| metrics.last_applied.index() >= Some(index.0);
        if self.wait_for(deadline.remaining(), is_applied).await? {
            Ok(self.status().applied_index)
        } else {
            Err(GroupError::deadline_exceeded(self.group()))
        }
    }

    /// Waits until this follower learns that the entry at `index` exists. Gives up after two election timeouts, so that
    /// the caller still has time to try the leader.
    async fn wait_until_index_is_known(&self, index: LogIndex, deadline: Deadline) -> Result<(), GroupError> {
        let group = self.group();
        let timeout = deadline.capped_at(self.inner.max_election_time).remaining();
        let is_known = move |metrics: &RaftMetrics<TypeConfig>| {
            RaftStatus::from_metrics(group, metrics).last_known_index() >= index
        };

        if self.wait_for(timeout, is_known).await? {
            Ok(())
        } else if deadline.has_passed() {
            Err(GroupError::deadline_exceeded(group))
        } else {
            Err(self.unavailable_error("this replica has not received the write that the session token refers to"))
        }
    }

    /// Returns the error for a session token whose `index` the group has never written.
    fn invalid_token_error(&self, index: LogIndex, last_known_index: LogIndex) -> GroupError {
        let problem = format!(
            "refers to index {index} of group {}, whose latest index is {last_known_index}: send session tokens exactly as \
             this cluster returned them, or omit them",
            self.group()
        );
        ApiError::invalid_field("session_tokens", problem).into()
    }

    /// Confirms that this replica is the leader, and returns an applied index that covers every write acknowledged so
    /// far. Uses the lease if it is valid.
    pub(super) async fn confirm_leadership(&self, deadline: Deadline) -> Result<LogIndex, GroupError> {
        let now = Instant::now();
        let lease = &self.inner.lease;
        let read_index = lease.read_index(&self.inner.raft.metrics().borrow_watched(), now);

        match read_index {
            Some(index) => Ok(LogIndex(index)),
            None => self.confirm_leadership_with_raft(deadline).await,
        }
    }

    /// The slow path of [`Self::confirm_leadership`]. It goes through the Raft task, which renews an expired lease with
    /// a round of heartbeats (Raft's ReadIndex protocol).
    async fn confirm_leadership_with_raft(&self, deadline: Deadline) -> Result<LogIndex, GroupError> {
        let lease = &self.inner.lease;
        let started_at = Instant::now();
        let mut backoff = Backoff::for_internal_rpcs();

        // A leader revokes its lease when it hands over leadership, because the successor does not wait for the lease
        // to expire. Earlier acknowledgments then no longer rule out another leader, so require new heartbeats.
        let is_revoked = lease.is_revoked(self.status().term);
        let mut max_ack_age = if is_revoked { Duration::ZERO } else { lease.duration };
        loop {
            let read_index = self.request_read_index(max_ack_age, deadline).await?;

            // openraft only infers which request a follower has acknowledged, whereas `lease` records the exact send
            // time of each acknowledged request. Use those times to check that the quorum's contact is recent enough.
            let now = Instant::now();
            let max_contact_age = if is_revoked { now - started_at } else { lease.duration };
            if lease.has_quorum_contact(&self.inner.raft.metrics().borrow_watched(), now, max_contact_age) {
                return Ok(read_index);
            }

            // openraft matched a follower's response to the wrong, later request, and so overestimated the lease. Force
            // a new round of heartbeats.
            max_ack_age = Duration::ZERO;
            if !backoff.sleep(deadline).await {
                return Err(GroupError::deadline_exceeded(self.group()));
            }
        }
    }

    /// Requests a read index from the Raft task, and waits until it is applied. The task sends a round of heartbeats
    /// unless a quorum has acknowledged this leader within `max_ack_age`.
    async fn request_read_index(&self, max_ack_age: Duration, deadline: Deadline) -> Result<LogIndex, GroupError> {
        let heartbeat_if_stale = true;
        let options =
            LinearizerOption::new(Some(max_ack_age), heartbeat_if_stale).with_wait_timeout(deadline.remaining());
        let result = tokio::time::timeout_at(deadline.instant(), self.inner.raft.ensure_linearizable(options))
            .await
            .map_err(|_| GroupError::deadline_exceeded(self.group()))?;

        match result {
            Ok(read_log_id) => Ok(self.status().applied_index.max(LogIndex(read_log_id.index()))),
            Err(RaftError::APIError(LinearizableReadError::ForwardToLeader(error))) => {
                Err(self.convert_forward_error(&error))
            }
            Err(RaftError::APIError(LinearizableReadError::QuorumNotEnough(_))) => {
                Err(self.unavailable_error("its leader cannot reach a quorum"))
            }
            Err(RaftError::Fatal(error)) => Err(self.fatal_error(&error)),
        }
    }

    /// Waits until the metrics show that this replica has stepped down after voting for `candidate`.
    ///
    /// Lease reads rely on the metrics, so the vote must not be sent before then. Otherwise this replica could still
    /// serve reads as the leader after the candidate has been elected.
    pub(super) async fn wait_until_stepped_down(&self, candidate: LeaderId) -> Result<(), GroupError> {
        let has_stepped_down =
            move |metrics: &RaftMetrics<TypeConfig>| !metrics.state.is_leader() || metrics.vote.leader_id >= candidate;

        if self.wait_for(self.inner.max_election_time, has_stepped_down).await? {
            Ok(())
        } else {
            Err(self.unavailable_error("its previous leader has not stepped down yet"))
        }
    }
}
