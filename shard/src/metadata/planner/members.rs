//! Plans the membership of the metadata group: a few nodes vote, and all other nodes are learners.

use std::collections::BTreeSet;

use omma_common::ids::{METADATA_GROUP, NodeId};
use omma_proto::internal::v1::change_members_request::Change;
use omma_proto::internal::v1::{Node, NodeSet, RaftNode};
use omma_proto::v1::{MoveReason, NodeState};

use super::initial::{metadata_voter_count, spread_over_zones};
use super::{ClusterView, GroupView, Health, Step};
use crate::metadata::nodes::is_active;

/// The next change of the metadata group's members, or `None` if nothing needs to be done now.
pub(super) fn plan_membership_change(view: &ClusterView, members: &GroupView) -> Option<Step> {
    let change = |change| Some(members.change_step(METADATA_GROUP, change));
    if !members.is_membership_committed {
        return None;
    }
    if members.is_joint_consensus {
        return change(Change::LeaveJoint(true));
    }

    let is_member = |id: &NodeId| members.voters.contains(id) || members.learners.contains(id);
    let missing = view
        .metadata
        .nodes
        .iter()
        .find(|node| node.state() != NodeState::Replaced && !is_member(&node.node_id));
    if let Some(node) = missing {
        return change(Change::AddLearner(RaftNode {
            node_id: node.node_id,
            address: node.address.clone(),
        }));
    }
    if let Some(removed_node) = members.learners.iter().find(|id| view.node(**id).is_none()) {
        return change(Change::RemoveLearner(*removed_node));
    }

    let voters = target_voters(view, members);
    // A majority of the new voters must respond. Otherwise the change would never be committed, nor anything after it.
    let has_quorum = voters.intersection(&members.caught_up_members).count() * 2 > voters.len();
    if voters == members.voters || !has_quorum {
        return None;
    }

    if !voters.contains(&members.leader)
        && let Some(next_leader) = voters
            .iter()
            .find(|id| members.voters.contains(id) && members.caught_up_members.contains(id))
    {
        return change(Change::TransferTo(*next_leader));
    }
    change(Change::SetVoters(NodeSet {
        node_ids: voters.into_iter().collect(),
    }))
}

/// The nodes that should vote, spread over zones as evenly as possible. Among equally good choices, the current voters
/// stay. A voter that should leave keeps its place until another node can take it.
fn target_voters(view: &ClusterView, members: &GroupView) -> BTreeSet<NodeId> {
    let active: Vec<&Node> = view.metadata.nodes.iter().filter(|node| is_active(node)).collect();
    let mut candidates = active.clone();
    candidates.retain(|node| view.health(node.node_id) != Health::Lost);
    let size = metadata_voter_count(active.len(), candidates.iter().map(|node| node.zone.as_str()));

    // A voter that is briefly offline remains a candidate. A learner must have caught up before it can vote.
    let is_voter = |id: NodeId| members.voters.contains(&id);
    let is_ready = |id: NodeId| view.is_usable(id) && members.caught_up_members.contains(&id);
    candidates.retain(|node| is_voter(node.node_id) || is_ready(node.node_id));
    // Prefer the leader, to avoid a leadership transfer.
    candidates.sort_by_key(|node| {
        let id = node.node_id;
        (id != members.leader, !is_voter(id), view.health(id), id)
    });
    let mut voters: BTreeSet<NodeId> = spread_over_zones(candidates, size)
        .iter()
        .map(|node| node.node_id)
        .collect();

    // Voters that should leave fill the remaining places: first those that respond, then unreachable ones, then
    // replaced ones.
    let mut leaving: Vec<NodeId> = members.voters.difference(&voters).copied().collect();
    let is_replaced = |id| view.eviction_reason(id) == Some(MoveReason::Replaced);
    leaving.sort_by_key(|id| (is_replaced(*id), view.health(*id), *id));
    leaving.truncate(size - voters.len());
    voters.extend(leaving);
    voters
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeMap;

    use super::*;
    use crate::metadata::planner::NodeView;
    use omma_proto::internal::v1::{ChangeMembersRequest, DiskSpaceLevel, Metadata};

    /// Returns the next step for three voters, of which two are being drained and the third has `third_node_health`.
    fn next_step(third_node_health: Health) -> Option<Step> {
        let state = |id| if id < 3 { NodeState::Draining } else { NodeState::Active };
        let nodes = (1..=3).map(|id| Node {
            node_id: id,
            state: state(id).into(),
            ..Node::default()
        });
        let metadata = Metadata {
            nodes: nodes.collect(),
            ..Metadata::default()
        };
        let health = |id| if id < 3 { Health::Up } else { third_node_health };
        let node_view = |id| NodeView {
            health: health(id),
            groups_on_disk: BTreeSet::new(),
            disk_space: DiskSpaceLevel::Ample,
            feature_level: 0,
        };
        let node_views: BTreeMap<_, _> = (1..=3).map(|id| (id, node_view(id))).collect();
        let members = GroupView {
            leader: 2,
            has_stable_leader: true,
            membership_log_index: 7,
            is_membership_committed: true,
            is_joint_consensus: false,
            voters: (1..=3).collect(),
            learners: BTreeSet::new(),
            caught_up_members: (1..=3).filter(|id| health(*id) == Health::Up).collect(),
            eligible_leaders: BTreeSet::new(),
            image_count: 0,
        };
        let view = ClusterView {
            metadata: &metadata,
            nodes: &node_views,
            groups: &BTreeMap::new(),
            may_transfer: true,
        };
        plan_membership_change(&view, &members)
    }

    #[test]
    fn an_unreachable_node_never_becomes_the_only_voter() {
        let transfer = |to| {
            let change = Some(Change::TransferTo(to));
            Some(Step::ChangeMembers(ChangeMembersRequest {
                group_id: METADATA_GROUP,
                membership_log_index: 7,
                change,
            }))
        };
        assert_eq!(next_step(Health::Up), transfer(3));
        assert_eq!(next_step(Health::Offline), None, "it may come back");
        assert_eq!(next_step(Health::Lost), transfer(1), "a majority must respond");
    }
}
