//! A replica's view of its group.

use omma_common::ids::{GroupId, NodeId};
/// What a replica does in its group. One that does not belong to the group yet is a learner.
pub use omma_proto::v1::ReplicaRole as Role;
use openraft::{Instant, LogIdOptionExt, RaftMetrics, ServerState};

use super::replica::Replica;
use super::types::Config;

/// A replica's view of its group.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct GroupState {
    /// The group.
    pub group: GroupId,
    /// What this replica does.
    pub role: Role,
    /// Raft's term.
    pub term: u64,
    /// The leader, as far as this replica knows.
    pub leader: Option<NodeId>,
    /// Index of this replica's last log entry; 0 also if there is none.
    pub last_log: u64,
    /// Index of the last entry known to be committed.
    pub committed: u64,
    /// Index of the last entry applied here.
    pub applied: u64,
    /// Ids of the voters, ascending.
    pub voters: Vec<NodeId>,
    /// Ids of the learners, ascending.
    pub learners: Vec<NodeId>,
    /// Log index of the newest members that this replica knows.
    pub members_index: u64,
    /// Whether these members are committed.
    pub members_committed: bool,
    /// Whether there are two sets of voters: a change is in progress, or was interrupted.
    pub joint: bool,
}

/// How far the leader can be ahead of what a replica knows: far more than a group writes between two heartbeats. Every
/// replica refuses an index beyond that at once.
const MAX_UNKNOWN_LAG: u64 = 1_000_000;

impl GroupState {
    /// The newest index that this replica knows of.
    pub(super) fn newest(&self) -> u64 {
        self.last_log.max(self.committed)
    }

    /// The newest known index, if none of the group's writes can have `index`. A replica that has no leader, or has received
    /// nothing yet, cannot tell.
    pub(super) fn newest_if_beyond(&self, index: u64) -> Option<u64> {
        let newest = self.newest();
        let can_tell = self.leader.is_some() && self.committed > 0;
        (can_tell && index > newest.saturating_add(MAX_UNKNOWN_LAG)).then_some(newest)
    }
}

/// Converts openraft's metrics.
pub(super) fn group_state(group: GroupId, metrics: &RaftMetrics<Config>) -> GroupState {
    let membership = metrics.membership_config.membership();
    let members_index = metrics.membership_config.log_id().index().unwrap_or(0);
    let committed = metrics
        .cluster_committed
        .index()
        .max(metrics.local_committed.index())
        .unwrap_or(0);
    GroupState {
        group,
        role: match metrics.state {
            ServerState::Leader => Role::Leader,
            ServerState::Follower => Role::Follower,
            ServerState::Candidate => Role::Candidate,
            ServerState::Learner | ServerState::Shutdown => Role::Learner,
        },
        term: metrics.current_term,
        leader: metrics.current_leader,
        last_log: metrics.last_log_index.unwrap_or(0),
        committed,
        applied: metrics.last_applied.index().unwrap_or(0),
        voters: membership.voter_ids().collect(),
        learners: membership.non_write_voter_ids().collect(),
        members_index,
        members_committed: members_index <= committed,
        joint: membership.get_joint_config().len() > 1,
    }
}

impl Replica {
    /// Whether this replica leads and has heard from a majority within two election timeouts.
    pub fn leads(&self) -> bool {
        let metrics = self.metrics();
        let alone = metrics.membership_config.voter_ids().count() == 1;
        let heard = metrics
            .last_quorum_acked
            .as_ref()
            .is_some_and(|at| at.elapsed() <= self.0.max_election_time);
        metrics.state.is_leader() && (alone || heard)
    }

    /// On the leader: the last log index that each other member is known to have.
    pub fn followers(&self) -> Vec<(NodeId, u64)> {
        let metrics = self.metrics();
        let others = metrics
            .replication
            .iter()
            .flatten()
            .filter(|(id, _)| **id != metrics.id);
        others
            .map(|(id, matching)| (*id, matching.index().unwrap_or(0)))
            .collect()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_impossible_indexes_are_refused() {
        let state = |leader, last_log, committed| GroupState {
            group: 2,
            role: Role::Follower,
            term: 1,
            leader,
            last_log,
            committed,
            applied: 0,
            voters: vec![1],
            learners: vec![],
            members_index: 0,
            members_committed: true,
            joint: false,
        };
        for (leader, log, committed, index, refused) in [
            (Some(1), 40, 50, 1_000_050, None),
            (Some(1), 40, 50, 1_000_051, Some(50)),
            (Some(1), 60, 50, 1 << 63, Some(60)),
            (Some(1), u64::MAX, 50, u64::MAX, None),
            // A new replica, or one without a leader, may be far behind.
            (None, 40, 50, 1 << 63, None),
            (Some(1), 0, 0, 5_000_000, None),
        ] {
            assert_eq!(
                state(leader, log, committed).newest_if_beyond(index),
                refused,
                "{leader:?} {log} {committed} {index}"
            );
        }
    }
}
