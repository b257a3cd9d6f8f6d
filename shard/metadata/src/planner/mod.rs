//! Decides which nodes get replicas. The planner is a pure function from a view of the cluster to the next steps.
//!
//! The metadata leader runs a reconciliation loop: it observes the cluster, calls [`plan`] and executes the steps. All
//! progress is recorded in replicated data, namely the cluster map and each group's Raft membership. A new leader can
//! therefore continue where the old one stopped, and lost, delayed or duplicated steps do no harm.
//!
//! The *cluster map* is the part of the metadata that assigns replicas to nodes, and slots (the hash buckets of image
//! IDs) to shard groups. Its *epoch* is a version number that every change increments.
//!
//! A replica moves in four steps, during which its group never has fewer voters than the replication factor:
//!
//! 1. `StartMove` records the move in the map.
//! 2. `AddLearner` makes the target node a learner of the group, which then catches up.
//! 3. `SetVoters` replaces the old replica with the new one. If the old one is the leader, `TransferTo` comes first.
//! 4. `FinishMove` records the new replica in the map.
//!
//! A change of the replication factor uses the same steps. A move without a source adds a voter. A move without a
//! target removes one, and needs no learner.
//!
//! The planner also starts the moves of hash slots for resharding, which `cluster/slot_moves.rs` carries out.

mod groups;
mod initial;
mod leadership;
mod map_repair;
mod members;
mod move_step;
mod read_replicas;
mod spread;
mod upgrade;

#[cfg(test)]
mod tests;

use std::collections::{BTreeMap, BTreeSet};

use omma_common::ids::{GroupId, METADATA_GROUP, NodeId};
use omma_proto::v1::{MoveReason, NodeState};
use omma_proto_internal::v1::change_members_request::Change;
use omma_proto_internal::v1::metadata_command::Command;
use omma_proto_internal::v1::{
    AddGroup, BeginMove, BeginSlotMove, ChangeMembersRequest, DiskSpaceLevel, EndMove, Metadata, Node,
    OfferReadReplica, PreferLeader, RaiseFeatureLevel, RemoveNode, RemoveReadReplica, ReplicaMove, RetireGroup,
    SetNodeState, SlotRange,
};
use omma_raft::LogIndex;

pub use initial::{initial_metadata_voters, initial_placement};

use crate::nodes::{is_active, is_placed_on};

/// Maximum number of concurrent replica moves in the cluster. Each node receives one replica at a time.
const MAX_CONCURRENT_MOVES: usize = 4;

/// Whether a node responds to the metadata leader, ordered from best to worst.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub enum Health {
    /// The node responds.
    Up,
    /// The node has been unreachable for a short time. Its replicas stay where they are.
    Offline,
    /// The node has been unreachable for so long that its replicas are rebuilt elsewhere. A read replica is removed.
    Lost,
}

/// What the metadata leader knows of a node.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct NodeView {
    /// Whether the node responds.
    pub health: Health,
    /// The shard groups that have data on the node's disk, as last reported.
    pub groups_on_disk: BTreeSet<GroupId>,
    /// The node's free disk space, as last reported.
    pub disk_space: DiskSpaceLevel,
    /// The highest feature level that the node supports, or 0 if it has never reported one. The feature level is a
    /// cluster-wide version number that enables new behavior after a rolling upgrade.
    pub feature_level: u32,
}

/// A group, as its leader sees it.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct GroupView {
    /// The node that leads the group.
    pub leader: NodeId,
    /// Whether the leader has been unchanged for a few seconds.
    pub has_stable_leader: bool,
    /// The log index of the latest membership.
    pub membership_log_index: LogIndex,
    /// Whether the latest membership is committed.
    pub is_membership_committed: bool,
    /// Whether the group is in joint consensus, because a membership change is in progress or was interrupted.
    pub is_joint_consensus: bool,
    /// Members that vote.
    pub voters: BTreeSet<NodeId>,
    /// Members that only replicate.
    pub learners: BTreeSet<NodeId>,
    /// Members that respond and have caught up.
    pub caught_up_members: BTreeSet<NodeId>,
    /// The caught-up members that could accept new images as the leader: they have the cluster's model, and their
    /// indexing backlog is small. In the metadata group, only the model matters.
    pub eligible_leaders: BTreeSet<NodeId>,
    /// The learners that could begin to serve searches: they meet the conditions for leaders, and have applied the
    /// latest membership, and with it everything that was written before they joined.
    pub ready_learners: BTreeSet<NodeId>,
    /// The number of images in the group.
    pub image_count: u64,
}

impl GroupView {
    /// Returns a step that applies `change` to `group`, provided that its membership is still the one in this view.
    fn change_step(&self, group: GroupId, change: Change) -> Step {
        Step::ChangeMembers(ChangeMembersRequest {
            group_id: group,
            membership_log_index: self.membership_log_index.0,
            change: Some(change),
        })
    }
}

/// The input of the planner.
#[derive(Debug, Clone)]
pub struct ClusterView<'a> {
    /// The replicated metadata.
    pub metadata: &'a Metadata,
    /// The observed state of every node and read replica in the metadata.
    pub nodes: &'a BTreeMap<NodeId, NodeView>,
    /// Groups whose leader responds, including the metadata group.
    pub groups: &'a BTreeMap<GroupId, GroupView>,
    /// Whether leadership may be transferred now. Transfers are rate-limited.
    pub may_transfer_leadership: bool,
}

/// An action for the metadata leader to execute.
///
/// Delayed and duplicated steps have no effect, because each carries the version that it was planned for: the log index
/// of the membership, or the epoch of the map.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Step {
    /// Adds a move to the map.
    StartMove {
        /// The group whose replica moves.
        group: GroupId,
        /// The node that loses the replica, or 0 if the group gains one.
        from: NodeId,
        /// The node that gets the replica, or 0 if the group loses one.
        to: NodeId,
        /// Why the replica moves.
        reason: MoveReason,
    },
    /// Ends a move.
    FinishMove {
        /// The group whose replica has been moving.
        group: GroupId,
        /// The target node of the move.
        to: NodeId,
        /// Whether the move has completed. Otherwise it is canceled.
        done: bool,
    },
    /// Changes a group's members, or moves its leadership.
    ChangeMembers(ChangeMembersRequest),
    /// Makes the node's replica the preferred leader, by listing it first among the group's replicas in the map.
    PreferLeader {
        /// The group to lead.
        group: GroupId,
        /// The node that should lead it.
        node: NodeId,
    },
    /// Marks a node without replicas as drained.
    MarkDrained {
        /// The drained node.
        node: NodeId,
    },
    /// Removes the node from the metadata.
    RemoveNode {
        /// The node to remove.
        node: NodeId,
    },
    /// Adds a group without slots.
    AddGroup {
        /// The nodes that get the group's replicas.
        replicas: Vec<NodeId>,
    },
    /// Begins to move slots.
    MoveSlots {
        /// The group that has the slots.
        from: GroupId,
        /// The group that gets the slots.
        to: GroupId,
        /// The slots to move.
        slots: Vec<SlotRange>,
    },
    /// Removes a group without slots.
    RetireGroup {
        /// The group to remove.
        group: GroupId,
    },
    /// Sets the groups whose searches a read replica serves.
    OfferReadReplica {
        /// The read replica.
        node: NodeId,
        /// The groups with which it has caught up.
        groups: Vec<GroupId>,
    },
    /// Removes a read replica that has vanished.
    RemoveReadReplica {
        /// The read replica.
        node: NodeId,
    },
    /// Raises the cluster's feature level.
    RaiseFeatureLevel {
        /// The new level.
        feature_level: u32,
    },
}

/// Returns the next steps. Each group and each node takes part in at most one of them, so they can run concurrently.
pub fn plan(view: &ClusterView) -> Vec<Step> {
    let mut steps: Vec<Step> = Vec::new();
    for group in &view.metadata.groups {
        if let Some(members) = view.groups.get(&group.group_id)
            && let Some(step) = move_step::plan_move_step(view, group, members)
        {
            steps.push(step);
        }
    }
    if let Some(members) = view.groups.get(&METADATA_GROUP)
        && let Some(step) = members::plan_membership_change(view, members)
    {
        steps.push(step);
    }
    for node in &view.metadata.nodes {
        if let Some(step) = plan_node_departure(view, node) {
            steps.push(step);
        }
    }

    // A leader that rejects writes blocks its whole group. Transferring its leadership copies no data, so the transfer
    // is planned even while moves are paused.
    if let Some(step) = leadership::transfer_from_unwritable_node(view) {
        steps.push(step);
    }

    if let Some(repair) = map_repair::plan_repair(view) {
        steps.push(repair);
    } else if !view.metadata.moves_paused {
        steps.extend(spread::start_moves(view));
    }

    let starts_or_ends_move = steps
        .iter()
        .any(|step| matches!(step, Step::StartMove { .. } | Step::FinishMove { .. }));
    if !starts_or_ends_move {
        steps.extend(groups::plan_resharding(view));
    }
    if steps.is_empty()
        && !view.metadata.moves_paused
        && let Some(step) =
            spread::balance_preferred_leaders(view).or_else(|| leadership::transfer_to_preferred_leader(view))
    {
        steps.push(step);
    }

    // These steps must come last. The caller assumes that each command increments the map's epoch, but theirs do not,
    // so a command after them would carry the wrong epoch.
    let read_replica_steps = read_replicas::plan_steps(view, &steps);
    steps.extend(read_replica_steps);
    if let Some(step) = upgrade::plan_upgrade(view) {
        steps.push(step);
    }
    steps
}

/// Returns the final step for a draining or replaced node, once it has no replicas and votes in no group.
/// A node is *replaced* if it has lost its data and rejoined under a new ID.
fn plan_node_departure(view: &ClusterView, node: &Node) -> Option<Step> {
    let node_id = node.node_id;
    let metadata_voters_are_known = view
        .groups
        .get(&METADATA_GROUP)
        .is_some_and(|members| members.is_membership_committed);
    let is_voter = view.groups.values().any(|members| members.voters.contains(&node_id));
    let has_replicas = view.metadata.groups.iter().any(|group| is_placed_on(group, node_id));
    if !metadata_voters_are_known || is_voter || has_replicas {
        return None;
    }

    let node_view = view.nodes.get(&node_id)?;
    match node.state() {
        // Wait until the node has deleted the data of its former replicas. An unreachable node cannot confirm the
        // deletion, but the cluster no longer needs its data, so it also counts as drained.
        NodeState::Draining if node_view.groups_on_disk.is_empty() || node_view.health != Health::Up => {
            Some(Step::MarkDrained { node: node_id })
        }
        NodeState::Replaced => Some(Step::RemoveNode { node: node_id }),
        _ => None,
    }
}

impl ClusterView<'_> {
    fn node(&self, node_id: NodeId) -> Option<&Node> {
        self.metadata.nodes.iter().find(|node| node.node_id == node_id)
    }

    fn health(&self, node_id: NodeId) -> Health {
        self.nodes.get(&node_id).map_or(Health::Offline, |node| node.health)
    }

    /// Returns the node's free disk space, or `Ample` if it has never reported any.
    fn disk_space(&self, node_id: NodeId) -> DiskSpaceLevel {
        match self.nodes.get(&node_id).map(|node| node.disk_space) {
            None | Some(DiskSpaceLevel::Unspecified) => DiskSpaceLevel::Ample,
            Some(disk_space) => disk_space,
        }
    }

    /// Whether the node may get or keep a replica.
    fn is_usable(&self, node_id: NodeId) -> bool {
        self.node(node_id).is_some_and(is_active) && self.health(node_id) == Health::Up
    }

    /// Whether a member of a group responds and has caught up, so that it counts toward a quorum right now.
    fn is_available(&self, group_view: &GroupView, node_id: NodeId) -> bool {
        self.health(node_id) == Health::Up && group_view.caught_up_members.contains(&node_id)
    }

    /// Returns the learners of a group, except for the read replicas.
    fn other_learners(&self, group_view: &GroupView) -> impl Iterator<Item = NodeId> {
        let learners = group_view.learners.iter().copied();
        learners.filter(|id| !crate::read_replicas::is_listed(self.metadata, *id))
    }

    /// Returns why replicas must be moved off the node, or `None` if they may stay.
    fn eviction_reason(&self, node_id: NodeId) -> Option<MoveReason> {
        match self.node(node_id).map(Node::state) {
            None | Some(NodeState::Replaced) => Some(MoveReason::Replaced),
            Some(NodeState::Draining | NodeState::Drained) => Some(MoveReason::Drain),
            _ if self.health(node_id) == Health::Lost => Some(MoveReason::Offline),
            _ => None,
        }
    }
}

impl Step {
    /// Returns the metadata command that executes this step, or `None` if the step changes a group's membership
    /// instead. `epoch` is the epoch of the map that the step was planned for.
    pub fn to_command(&self, epoch: u64, now: Option<prost_types::Timestamp>) -> Option<Command> {
        let command = match *self {
            Self::AddGroup { ref replicas } => Command::AddGroup(AddGroup {
                replicas: replicas.clone(),
                epoch,
            }),
            Self::MoveSlots { from, to, ref slots } => Command::BeginSlotMove(BeginSlotMove {
                from_group_id: from,
                to_group_id: to,
                slots: slots.clone(),
                begin_time: now,
                epoch,
            }),
            Self::RetireGroup { group } => Command::RetireGroup(RetireGroup { group_id: group, epoch }),
            Self::StartMove {
                group,
                from,
                to,
                reason,
            } => {
                let replica_move = ReplicaMove {
                    from_node_id: from,
                    to_node_id: to,
                    reason: reason.into(),
                    begin_time: now,
                };
                Command::BeginMove(BeginMove {
                    group_id: group,
                    r#move: Some(replica_move),
                    epoch,
                })
            }
            Self::FinishMove { group, to, done } => Command::EndMove(EndMove {
                group_id: group,
                to_node_id: to,
                done,
                epoch,
            }),
            Self::PreferLeader { group, node } => Command::PreferLeader(PreferLeader {
                group_id: group,
                node_id: node,
                epoch,
            }),
            Self::MarkDrained { node } => Command::SetNodeState(SetNodeState {
                node_id: node,
                state: NodeState::Drained.into(),
            }),
            Self::RaiseFeatureLevel { feature_level } => {
                Command::RaiseFeatureLevel(RaiseFeatureLevel { feature_level })
            }
            Self::RemoveNode { node } => Command::RemoveNode(RemoveNode { node_id: node }),
            Self::OfferReadReplica { node, ref groups } => Command::OfferReadReplica(OfferReadReplica {
                node_id: node,
                group_ids: groups.clone(),
            }),
            Self::RemoveReadReplica { node } => Command::RemoveReadReplica(RemoveReadReplica { node_id: node }),
            Self::ChangeMembers(_) => return None,
        };
        Some(command)
    }
}
