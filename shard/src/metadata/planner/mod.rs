//! Decides which nodes get replicas. Pure: it computes the next steps from a view of the cluster.
//!
//! The metadata leader repeatedly observes the cluster, calls [`plan`] and runs its steps. All progress is in replicated
//! data: the cluster map with its moves, and each group's members. So a new leader can continue, and lost, late or repeated
//! steps do no harm.
//!
//! A replica moves in four steps. The map gets the move (`StartMove`). The receiving node becomes a learner of the group and
//! catches up (`AddLearner`). It replaces the old replica among the voters (`SetVoters`, after `TransferTo` if the old one
//! leads). The map gets the new replica (`FinishMove`). No group ever has fewer voters than replicas.
//!
//! The map also contains slot moves, which `node/slots.rs` carries out.

mod first;
mod groups;
mod leadership;
mod map_repair;
mod members;
mod move_step;
mod spread;
mod upgrade;

#[cfg(test)]
mod tests;

use std::collections::{BTreeMap, BTreeSet};

use omma_common::ids::{GroupId, METADATA_GROUP, NodeId};
use omma_proto::internal::v1::change_members_request::Change;
use omma_proto::internal::v1::metadata_command::Command;
use omma_proto::internal::v1::{
    AddGroup, BeginMove, BeginSlotMove, ChangeMembersRequest, DiskSpaceLevel, EndMove, Metadata, Node, PreferLeader,
    RaiseFeatureLevel, RemoveNode, ReplicaMove, RetireGroup, SetNodeState, SlotRange,
};
use omma_proto::v1::{MoveReason, NodeState};

pub(crate) use first::{first_placement, metadata_members};

use super::nodes::{is_active, is_placed_on};

/// Most replica moves at a time, in the whole cluster. Each node receives one replica at a time.
const MAX_MOVES: usize = 4;

/// Whether a node answers. A greater value is worse.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum Health {
    /// The node answers.
    Up,
    /// The node has been silent for a short time. Nothing moves because of it.
    Away,
    /// The node has been silent for so long that its replicas are rebuilt elsewhere.
    Lost,
}

/// What the metadata leader knows of a node.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) struct NodeView {
    /// Whether it answers.
    pub(crate) health: Health,
    /// Shard groups with data on its disk, as it last reported.
    pub(crate) groups_on_disk: BTreeSet<GroupId>,
    /// Its free disk space, as it last reported.
    pub(crate) disk_space: DiskSpaceLevel,
    /// The highest feature level that it knows, as it last reported; 0 if it never did.
    pub(crate) feature_level: u32,
}

/// A group, as its leader sees it.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) struct GroupView {
    /// Its leader.
    pub(crate) leader: NodeId,
    /// Whether it has led for a while.
    pub(crate) stable_leader: bool,
    /// Log index of the newest members.
    pub(crate) members_index: u64,
    /// Whether these members are committed.
    pub(crate) committed: bool,
    /// Whether there are two sets of voters: a change is in progress, or was interrupted.
    pub(crate) joint: bool,
    /// Members that vote.
    pub(crate) voters: BTreeSet<NodeId>,
    /// Members that only replicate.
    pub(crate) learners: BTreeSet<NodeId>,
    /// Members that answer and have caught up.
    pub(crate) ready: BTreeSet<NodeId>,
    /// Ready members that would accept images as the leader: they have the cluster's model, and their graphs are not far
    /// behind. In the metadata group only the model counts.
    pub(crate) fit_to_lead: BTreeSet<NodeId>,
    /// Number of images.
    pub(crate) images: u64,
}

impl GroupView {
    /// A change that is planned for the current members of this `group`.
    fn change(&self, group: GroupId, change: Change) -> Step {
        let members_index = self.members_index;
        Step::ChangeMembers(ChangeMembersRequest {
            group_id: group,
            members_index,
            change: Some(change),
        })
    }
}

/// Everything that decisions depend on.
#[derive(Debug, Clone)]
pub(crate) struct ClusterView<'a> {
    /// The replicated metadata.
    pub(crate) metadata: &'a Metadata,
    /// All nodes of the metadata.
    pub(crate) nodes: &'a BTreeMap<NodeId, NodeView>,
    /// Groups whose leader answers, including the metadata group.
    pub(crate) groups: &'a BTreeMap<GroupId, GroupView>,
    /// Whether leadership may move now. There is a shortest time between two transfers.
    pub(crate) may_transfer: bool,
}

/// What to do next. Late and repeated steps have no effect: changes of members name the members that they were planned for,
/// changes of the map its epoch.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) enum Step {
    /// Adds a move to the map.
    StartMove {
        group: GroupId,
        from: NodeId,
        to: NodeId,
        reason: MoveReason,
    },
    /// Ends the move to that node: it is done, or cancelled.
    FinishMove { group: GroupId, to: NodeId, done: bool },
    /// Changes a group's members, or moves its leadership.
    ChangeMembers(ChangeMembersRequest),
    /// Makes the node's replica the preferred leader: it becomes the first in the map.
    Prefer { group: GroupId, node: NodeId },
    /// Marks a node without replicas as drained.
    Drained { node: NodeId },
    /// Removes the node from the metadata.
    Remove { node: NodeId },
    /// Adds a group without slots.
    AddGroup { replicas: Vec<NodeId> },
    /// Begins to move slots.
    MoveSlots {
        from: GroupId,
        to: GroupId,
        slots: Vec<SlotRange>,
    },
    /// Removes a group without slots.
    Retire { group: GroupId },
    /// Raises the cluster's feature level.
    RaiseFeatureLevel { feature_level: u32 },
}

/// The next steps. Each group and each node is part of one step at most, so all steps can run at once.
pub(crate) fn plan(view: &ClusterView) -> Vec<Step> {
    let mut steps: Vec<Step> = Vec::new();
    for group in &view.metadata.groups {
        steps.extend(
            view.groups
                .get(&group.group_id)
                .and_then(|members| move_step::next(view, group, members)),
        );
    }
    steps.extend(
        view.groups
            .get(&METADATA_GROUP)
            .and_then(|members| members::next(view, members)),
    );
    steps.extend(
        view.metadata
            .nodes
            .iter()
            .filter_map(|node| next_for_leaving_node(view, node)),
    );
    // This also happens while moves are paused: it copies nothing, and writes wait for it.
    steps.extend(leadership::leave_refusing_node(view));
    match map_repair::begin(view) {
        Some(step) => steps.push(step),
        None if view.metadata.moves_paused => {}
        None => steps.extend(spread::begin(view)),
    }
    if !steps
        .iter()
        .any(|s| matches!(s, Step::StartMove { .. } | Step::FinishMove { .. }))
    {
        steps.extend(groups::next(view));
    }
    if steps.is_empty() && !view.metadata.moves_paused {
        steps.extend(spread::prefer(view).or_else(|| leadership::return_to_preferred(view)));
    }
    // This comes last, because it does not change the map's epoch.
    steps.extend(upgrade::next(view));
    steps
}

/// The next step for a draining or replaced node that has no replicas left.
fn next_for_leaving_node(view: &ClusterView, node: &Node) -> Option<Step> {
    let node_id = node.node_id;
    let votes = view.groups.get(&METADATA_GROUP).is_none_or(|m| !m.committed)
        || view.groups.values().any(|m| m.voters.contains(&node_id));
    if votes || view.metadata.groups.iter().any(|g| is_placed_on(g, node_id)) {
        return None;
    }
    let known = view.nodes.get(&node_id)?;
    match node.state() {
        // A silent node cannot report what is on its disk. Nothing there is needed any more.
        NodeState::Draining if known.groups_on_disk.is_empty() || known.health != Health::Up => {
            Some(Step::Drained { node: node_id })
        }
        NodeState::Replaced => Some(Step::Remove { node: node_id }),
        _ => None,
    }
}

impl ClusterView<'_> {
    fn node(&self, node_id: NodeId) -> Option<&Node> {
        self.metadata.nodes.iter().find(|n| n.node_id == node_id)
    }

    fn health(&self, node_id: NodeId) -> Health {
        self.nodes.get(&node_id).map_or(Health::Away, |n| n.health)
    }

    /// The node's free disk space; `Ample` if it never reported any.
    fn disk_space(&self, node_id: NodeId) -> DiskSpaceLevel {
        match self.nodes.get(&node_id).map(|n| n.disk_space) {
            None | Some(DiskSpaceLevel::Unspecified) => DiskSpaceLevel::Ample,
            Some(disk_space) => disk_space,
        }
    }

    /// Whether the node may get or keep a replica.
    fn usable(&self, node_id: NodeId) -> bool {
        self.node(node_id).is_some_and(is_active) && self.health(node_id) == Health::Up
    }

    /// Why replicas must leave the node, if they must.
    fn must_leave(&self, node_id: NodeId) -> Option<MoveReason> {
        match self.node(node_id).map(Node::state) {
            None | Some(NodeState::Replaced) => Some(MoveReason::Replaced),
            Some(NodeState::Draining | NodeState::Drained) => Some(MoveReason::Drain),
            _ if self.health(node_id) == Health::Lost => Some(MoveReason::Away),
            _ => None,
        }
    }
}

impl Step {
    /// The metadata command of a step that changes the map; `None` if it changes a group's members. `epoch` is the epoch of
    /// the map for which the step was planned.
    pub(crate) fn command(&self, epoch: u64, now: Option<prost_types::Timestamp>) -> Option<Command> {
        Some(match *self {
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
            Self::Retire { group } => Command::RetireGroup(RetireGroup { group_id: group, epoch }),
            Self::StartMove {
                group,
                from,
                to,
                reason,
            } => {
                let new = ReplicaMove {
                    from_node_id: from,
                    to_node_id: to,
                    reason: reason.into(),
                    begin_time: now,
                };
                Command::BeginMove(BeginMove {
                    group_id: group,
                    r#move: Some(new),
                    epoch,
                })
            }
            Self::FinishMove { group, to, done } => Command::EndMove(EndMove {
                group_id: group,
                to_node_id: to,
                done,
                epoch,
            }),
            Self::Prefer { group, node } => Command::PreferLeader(PreferLeader {
                group_id: group,
                node_id: node,
                epoch,
            }),
            Self::Drained { node } => Command::SetNodeState(SetNodeState {
                node_id: node,
                state: NodeState::Drained.into(),
            }),
            Self::RaiseFeatureLevel { feature_level } => {
                Command::RaiseFeatureLevel(RaiseFeatureLevel { feature_level })
            }
            Self::Remove { node } => Command::RemoveNode(RemoveNode { node_id: node }),
            _ => return None,
        })
    }
}
