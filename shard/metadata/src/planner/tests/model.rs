//! Models of a Raft group and of a node, reduced to what the planner's steps affect.

use std::collections::{BTreeMap, BTreeSet};

use omma_common::ids::{GroupId, NodeId};
use omma_proto_internal::v1::DiskSpaceLevel;

/// A simulated Raft group.
#[derive(Debug, Default)]
pub(super) struct GroupModel {
    pub(super) membership_log_index: u64,
    /// The previous voters, while the group is in joint consensus.
    pub(super) old_voters: Option<BTreeSet<NodeId>>,
    pub(super) voters: BTreeSet<NodeId>,
    pub(super) learners: BTreeSet<NodeId>,
    pub(super) leader: Option<NodeId>,
    /// Ticks since the last change of leader.
    pub(super) leader_ticks: u32,
    /// How far each node has replicated the group's data, from 0 to [`GroupModel::CAUGHT_UP`].
    pub(super) progress: BTreeMap<NodeId, u32>,
}

impl GroupModel {
    /// The progress of a complete replica. A member advances by one in each tick.
    pub(super) const CAUGHT_UP: u32 = 5;

    /// Creates a group without a leader, in which all members have caught up.
    pub(super) fn new(voters: BTreeSet<NodeId>, learners: BTreeSet<NodeId>) -> Self {
        let progress = voters.union(&learners).map(|id| (*id, Self::CAUGHT_UP)).collect();
        Self {
            voters,
            learners,
            progress,
            ..Self::default()
        }
    }

    pub(super) fn set_leader(&mut self, leader: Option<NodeId>) {
        self.leader = leader;
        self.leader_ticks = 0;
    }

    pub(super) fn is_member(&self, node: NodeId) -> bool {
        let is_old_voter = self.old_voters.as_ref().is_some_and(|voters| voters.contains(&node));
        self.voters.contains(&node) || self.learners.contains(&node) || is_old_voter
    }

    pub(super) fn has_caught_up(&self, node: NodeId) -> bool {
        self.progress.get(&node) == Some(&Self::CAUGHT_UP)
    }

    /// Whether the node is among those that are `up`, and has caught up.
    pub(super) fn is_ready(&self, node: NodeId, up: &BTreeSet<NodeId>) -> bool {
        up.contains(&node) && self.has_caught_up(node)
    }

    /// Whether the group can commit. In joint consensus, this takes a majority of both sets of voters.
    pub(super) fn has_quorum(&self, up: &BTreeSet<NodeId>) -> bool {
        self.is_majority_ready(&self.voters, up)
            && self
                .old_voters
                .as_ref()
                .is_none_or(|voters| self.is_majority_ready(voters, up))
    }

    pub(super) fn is_majority_ready(&self, voters: &BTreeSet<NodeId>, up: &BTreeSet<NodeId>) -> bool {
        let ready_count = voters.iter().filter(|voter| self.is_ready(**voter, up)).count();
        ready_count * 2 > voters.len()
    }
}

/// A simulated node.
#[derive(Debug, Default)]
pub(super) struct SimNode {
    pub(super) up: bool,
    pub(super) is_read_replica: bool,
    pub(super) disk_space: DiskSpaceLevel,
    /// Whether the node has failed permanently.
    pub(super) dead: bool,
    /// For how many ticks the metadata leader has been unable to reach the node.
    pub(super) unreachable_ticks: u32,
    pub(super) groups_on_disk: BTreeSet<GroupId>,
}

impl SimNode {
    pub(super) fn running() -> Self {
        Self {
            up: true,
            ..Self::default()
        }
    }
}
