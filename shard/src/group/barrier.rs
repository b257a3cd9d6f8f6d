//! Read barriers: waiting until a replica's state is fresh enough for a read.

use std::time::Duration;

use omma_common::deadline::Deadline;
use omma_common::error::ApiError;
use omma_common::retry::Backoff;
use openraft::async_runtime::watch::WatchReceiver;
use openraft::errors::{LinearizableReadError, RaftError};
use openraft::{Instant as _, LinearizerOption, LogIdOptionExt, RaftMetrics};

use super::error::GroupError;
use super::replica::Replica;
use super::status::{Role, group_state};
use super::types::{Config, Instant, Leader};
use crate::broken;

/// What a read must see.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Barrier {
    /// Everything acknowledged before the read began. Only on the leader.
    Linearizable,
    /// Everything up to this index. On any replica.
    AtLeast(u64),
    /// The state as it is.
    Any,
}

impl Replica {
    /// Waits until this replica's state is as fresh as `barrier` asks; returns the applied index.
    pub async fn read_barrier(&self, barrier: Barrier, deadline: Deadline) -> Result<u64, GroupError> {
        match barrier {
            Barrier::Linearizable if !broken::serves_stale_reads() => self.confirm_leadership(deadline).await,
            Barrier::AtLeast(index) if self.status().applied < index => self.wait_until_applied(index, deadline).await,
            _ => Ok(self.status().applied),
        }
    }

    /// Waits for `index`, which a session token asks for. A client may have made up the index. A leader can tell: once
    /// it has confirmed that it leads, it knows everything that was committed before. Another replica refuses what is
    /// far beyond its log. If it does not hear of the index, it gives up soon, so that the caller asks the leader.
    async fn wait_until_applied(&self, index: u64, deadline: Deadline) -> Result<u64, GroupError> {
        let (group, state) = (self.group(), self.status());
        let mut beyond = state.newest_if_beyond(index);
        if beyond.is_none() && state.newest() < index {
            if state.role == Role::Leader {
                self.confirm_with_raft(deadline).await?;
                beyond = Some(self.status().newest()).filter(|newest| *newest < index);
            } else {
                let knows = move |now: &RaftMetrics<Config>| group_state(group, now).newest() >= index;
                if !self
                    .wait_for(deadline.within(self.0.max_election_time).left(), knows)
                    .await?
                {
                    let why = "this replica has not heard of the index that the session asks for";
                    return Err(if deadline.passed() {
                        GroupError::late(group)
                    } else {
                        self.unavailable(why)
                    });
                }
            }
        }
        if let Some(newest) = beyond {
            let problem = format!(
                "asks for index {index} of group {group}, whose newest index is {newest}: send tokens as writes to \
                 this cluster returned them, or none"
            );
            return Err(ApiError::field("session_tokens", problem).into());
        }
        match self
            .wait_for(deadline.left(), move |now| now.last_applied.index() >= Some(index))
            .await?
        {
            true => Ok(self.status().applied),
            false => Err(GroupError::late(group)),
        }
    }

    /// Confirms that this replica leads; returns the applied index, which covers everything acknowledged before.
    async fn confirm_leadership(&self, deadline: Deadline) -> Result<u64, GroupError> {
        let now = Instant::now();
        let proved = self.0.lease.read_index(&self.0.raft.metrics().borrow_watched(), now);
        match proved {
            Some(applied) => Ok(applied),
            None => self.confirm_with_raft(deadline).await,
        }
    }

    /// As [`Self::confirm_leadership`], but asks the Raft task, which renews an expired lease by a round of heartbeats.
    /// After a hand-over only a new round proves that no other replica leads.
    async fn confirm_with_raft(&self, deadline: Deadline) -> Result<u64, GroupError> {
        let (lease, begun, mut backoff) = (&self.0.lease, Instant::now(), Backoff::in_cluster());
        let handed_over = lease.is_revoked(self.status().term);
        let mut age = if handed_over { Duration::ZERO } else { lease.duration };
        loop {
            let applied = self.quorum_read_index(age, deadline).await?;
            let now = Instant::now();
            let within = if handed_over { now - begun } else { lease.duration };
            if lease.has_quorum_contact(&self.0.raft.metrics().borrow_watched(), now, within) {
                return Ok(applied);
            }
            // The Raft task counted an answer to an earlier message than it assumed.
            age = Duration::ZERO;
            if !backoff.sleep(deadline).await {
                return Err(GroupError::late(self.group()));
            }
        }
    }

    /// Asks the Raft task whether it leads, by what it heard from a majority at most `age` ago.
    async fn quorum_read_index(&self, age: Duration, deadline: Deadline) -> Result<u64, GroupError> {
        let how = LinearizerOption::new(Some(age), true).with_wait_timeout(deadline.left());
        let read = tokio::time::timeout_at(deadline.instant(), self.0.raft.ensure_linearizable(how)).await;
        match read.map_err(|_| GroupError::late(self.group()))? {
            Ok(at) => Ok(self.status().applied.max(at.index())),
            Err(RaftError::APIError(LinearizableReadError::ForwardToLeader(to))) => Err(self.forward(&to)),
            Err(RaftError::APIError(LinearizableReadError::QuorumNotEnough(_))) => {
                Err(self.unavailable("no majority answers its leader"))
            }
            Err(RaftError::Fatal(e)) => Err(self.fatal(&e)),
        }
    }

    /// Waits until this replica has noticed that it no longer leads, if it voted for `candidate`. The vote must not leave
    /// this node while the replica still answers reads as the leader.
    pub(super) async fn wait_until_stepped_down(&self, candidate: Leader) -> Result<(), GroupError> {
        let stepped_down = move |now: &RaftMetrics<Config>| !now.state.is_leader() || now.vote.leader_id >= candidate;
        match self.wait_for(self.0.max_election_time, stepped_down).await? {
            true => Ok(()),
            false => Err(self.unavailable("it has not noticed yet that it no longer leads")),
        }
    }
}
