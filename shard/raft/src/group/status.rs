//! The status of a Raft group as one replica sees it, derived from openraft's metrics.

use omma_common::ids::{GroupId, NodeId};
/// The role of a replica in its group. A replica that is not a member yet counts as a learner.
pub use omma_proto::v1::ReplicaRole as Role;
use openraft::async_runtime::watch::WatchReceiver;
use openraft::{Instant, LogIdOptionExt, RaftMetrics, ServerState};

use super::replica::Replica;
use super::types::TypeConfig;
use crate::LogIndex;

/// An upper bound on how far the leader's log can extend beyond the last index that a connected replica has heard of.
/// It is far more entries than a group can write between two heartbeats.
const MAX_UNKNOWN_LAG: u64 = 1_000_000;

/// One replica's view of its group. On a follower or a deposed leader, it can be out of date.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct RaftStatus {
    /// The ID of the group.
    pub group: GroupId,
    /// The role of this replica.
    pub role: Role,
    /// The current Raft term.
    pub term: u64,
    /// The current leader, if this replica knows one.
    pub leader: Option<NodeId>,
    /// Index of the last entry in this replica's log, or 0 if the log is empty.
    pub last_log_index: LogIndex,
    /// Index of the last entry that is known to be committed.
    pub commit_index: LogIndex,
    /// Index of the last entry that this replica has applied.
    pub applied_index: LogIndex,
    /// IDs of the voters, in ascending order.
    pub voters: Vec<NodeId>,
    /// IDs of the learners, in ascending order.
    pub learners: Vec<NodeId>,
    /// Log index of the latest membership that this replica knows.
    pub membership_log_index: LogIndex,
    /// Whether the latest membership is committed.
    pub is_membership_committed: bool,
    /// Whether the group is in joint consensus, which means that a change of voters is in progress or was interrupted.
    pub is_joint_consensus: bool,
}

impl RaftStatus {
    pub(super) fn from_metrics(group: GroupId, metrics: &RaftMetrics<TypeConfig>) -> Self {
        let role = match metrics.state {
            ServerState::Leader => Role::Leader,
            ServerState::Follower => Role::Follower,
            ServerState::Candidate => Role::Candidate,
            ServerState::Learner | ServerState::Shutdown => Role::Learner,
        };
        let commit_index = metrics
            .cluster_committed
            .index()
            .max(metrics.local_committed.index())
            .unwrap_or(0);
        let membership = metrics.membership_config.membership();
        let membership_log_index = metrics.membership_config.log_id().index().unwrap_or(0);

        Self {
            group,
            role,
            term: metrics.current_term,
            leader: metrics.current_leader,
            last_log_index: LogIndex(metrics.last_log_index.unwrap_or(0)),
            commit_index: LogIndex(commit_index),
            applied_index: LogIndex(metrics.last_applied.index().unwrap_or(0)),
            voters: membership.voter_ids().collect(),
            learners: membership.non_write_voter_ids().collect(),
            membership_log_index: LogIndex(membership_log_index),
            is_membership_committed: membership_log_index <= commit_index,
            is_joint_consensus: membership.get_joint_config().len() > 1,
        }
    }

    /// Returns the highest log index that this replica knows to exist.
    pub(super) fn last_known_index(&self) -> LogIndex {
        self.last_log_index.max(self.commit_index)
    }

    /// Returns whether `index` is so far beyond [`Self::last_known_index`] that the group cannot have written it.
    ///
    /// Always returns `false` if the replica has no leader or has not received anything yet, because such a replica can
    /// be arbitrarily far behind.
    pub(super) fn is_implausible_index(&self, index: LogIndex) -> bool {
        let is_connected = self.leader.is_some() && self.commit_index > LogIndex::ZERO;
        is_connected && index.entries_after(self.last_known_index()) > MAX_UNKNOWN_LAG
    }
}

impl Replica {
    /// Returns whether this replica considers itself the leader.
    pub fn is_leader(&self) -> bool {
        self.inner.raft.metrics().borrow_watched().state.is_leader()
    }

    /// Returns whether this replica is the leader, and has heard from a quorum within the last two election timeouts.
    pub fn is_active_leader(&self) -> bool {
        let metrics = self.metrics();
        let is_only_voter = metrics.membership_config.voter_ids().count() == 1;
        let has_recent_quorum = metrics
            .last_quorum_acked
            .as_ref()
            .is_some_and(|acked_at| acked_at.elapsed() <= self.inner.max_election_time);

        metrics.state.is_leader() && (is_only_voter || has_recent_quorum)
    }

    /// Returns each other member with its match index, the last log index that it is known to have. The list is empty
    /// unless this replica is the leader.
    pub fn follower_match_indexes(&self) -> Vec<(NodeId, LogIndex)> {
        let metrics = self.metrics();
        metrics
            .replication
            .iter()
            .flatten()
            .filter(|(id, _)| **id != metrics.id)
            .map(|(id, matched_log_id)| (*id, LogIndex(matched_log_id.index().unwrap_or(0))))
            .collect()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn follower_state(leader: Option<NodeId>, last_log_index: u64, commit_index: u64) -> RaftStatus {
        RaftStatus {
            group: 2,
            role: Role::Follower,
            term: 1,
            leader,
            last_log_index: LogIndex(last_log_index),
            commit_index: LogIndex(commit_index),
            applied_index: LogIndex::ZERO,
            voters: vec![1],
            learners: vec![],
            membership_log_index: LogIndex::ZERO,
            is_membership_committed: true,
            is_joint_consensus: false,
        }
    }

    #[test]
    fn only_indexes_far_beyond_the_log_are_implausible() {
        let behind_commit_index = follower_state(Some(1), 40, 50);
        assert_eq!(behind_commit_index.last_known_index(), LogIndex(50));
        assert!(!behind_commit_index.is_implausible_index(LogIndex(1_000_050)));
        assert!(behind_commit_index.is_implausible_index(LogIndex(1_000_051)));

        let ahead_of_commit_index = follower_state(Some(1), 60, 50);
        assert_eq!(ahead_of_commit_index.last_known_index(), LogIndex(60));
        assert!(ahead_of_commit_index.is_implausible_index(LogIndex(1 << 63)));

        assert!(!follower_state(Some(1), u64::MAX, 50).is_implausible_index(LogIndex::MAX));

        // A replica without a leader, or a new one, may be far behind.
        assert!(!follower_state(None, 40, 50).is_implausible_index(LogIndex(1 << 63)));
        assert!(!follower_state(Some(1), 0, 0).is_implausible_index(LogIndex(5_000_000)));
    }
}
