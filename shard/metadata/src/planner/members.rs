//! Plans the membership of the metadata group: a few nodes vote, and all other nodes are learners.

use std::collections::BTreeSet;

use omma_common::ids::{METADATA_GROUP, NodeId};
use omma_proto::v1::{MoveReason, NodeState};
use omma_proto_internal::v1::change_members_request::Change;
use omma_proto_internal::v1::{Metadata, Node, NodeSet, RaftNode};

use super::initial::{metadata_voter_count, spread_over_zones};
use super::{ClusterView, GroupView, Health, Step};
use crate::nodes::{active_count, is_active};
use crate::replication::replication_factor;

/// The next change of the metadata group's members, or `None` if nothing needs to be done now.
pub(super) fn plan_membership_change(view: &ClusterView, group_view: &GroupView) -> Option<Step> {
    let change = |change| Some(group_view.change_step(METADATA_GROUP, change));
    if !group_view.is_membership_committed {
        return None;
    }
    if group_view.is_joint_consensus {
        return change(Change::LeaveJoint(true));
    }

    let is_member = |id: &NodeId| group_view.voters.contains(id) || group_view.learners.contains(id);
    let non_member = view
        .metadata
        .nodes
        .iter()
        .find(|node| node.state() != NodeState::Replaced && !is_member(&node.node_id));
    if let Some(node) = non_member {
        return change(Change::AddLearner(RaftNode {
            node_id: node.node_id,
            address: node.address.clone(),
        }));
    }
    if let Some(removed_node) = view.other_learners(group_view).find(|id| view.node(*id).is_none()) {
        return change(Change::RemoveLearner(removed_node));
    }

    let mut voters = target_voters(view, group_view);
    // A majority of the new voters must respond. Otherwise neither the change nor any later entry could be committed.
    let has_quorum = voters.intersection(&group_view.caught_up_members).count() * 2 > voters.len();
    if voters == group_view.voters || !has_quorum {
        return None;
    }

    // A leader that became a learner would keep leading, so it stays a voter until a new one can take over.
    if !voters.contains(&group_view.leader) {
        let can_lead = |id: &&NodeId| group_view.voters.contains(id) && group_view.caught_up_members.contains(id);
        if let Some(next_leader) = voters.iter().find(can_lead) {
            return change(Change::TransferTo(*next_leader));
        }
        voters.insert(group_view.leader);
    }
    change(Change::SetVoters(NodeSet {
        node_ids: voters.into_iter().collect(),
    }))
}

/// Returns the number of voters, given the `zones` of the nodes that could vote. It is large enough to survive as many
/// failed nodes as the shard groups do.
pub(super) fn target_voter_count<'a>(metadata: &Metadata, zones: impl Iterator<Item = &'a str>) -> usize {
    let node_count = active_count(metadata);
    let replica_count = replication_factor(metadata).min(node_count);
    // An even number of replicas survives no more failures than the odd number below it.
    let odd_count = replica_count.saturating_sub(1 - replica_count % 2);
    metadata_voter_count(node_count, zones).max(odd_count)
}

/// The nodes that should vote, spread over zones as evenly as possible. Among equally good choices, the current voters
/// stay. A voter that should leave keeps its place until another node can take it.
fn target_voters(view: &ClusterView, group_view: &GroupView) -> BTreeSet<NodeId> {
    let mut candidates: Vec<&Node> = view.metadata.nodes.iter().filter(|node| is_active(node)).collect();
    candidates.retain(|node| view.health(node.node_id) != Health::Lost);
    let voter_count = target_voter_count(view.metadata, candidates.iter().map(|node| node.zone.as_str()));

    // A voter that is briefly offline remains a candidate. A learner must have caught up before it can vote.
    let is_voter = |id: NodeId| group_view.voters.contains(&id);
    let is_ready = |id: NodeId| view.is_usable(id) && group_view.caught_up_members.contains(&id);
    candidates.retain(|node| is_voter(node.node_id) || is_ready(node.node_id));
    // Prefer the leader, to avoid a leadership transfer, then current voters, then healthy nodes. `false` sorts first.
    candidates.sort_by_key(|node| {
        let id = node.node_id;
        (id != group_view.leader, !is_voter(id), view.health(id), id)
    });
    let mut voters: BTreeSet<NodeId> = spread_over_zones(candidates, voter_count)
        .iter()
        .map(|node| node.node_id)
        .collect();

    // If there are too few candidates, keep some of the voters that should leave. Prefer nodes that respond, then
    // unreachable nodes, and lastly replaced nodes, whose address a new node has taken over.
    let mut leaving_voters: Vec<NodeId> = group_view.voters.difference(&voters).copied().collect();
    let is_replaced = |id| view.eviction_reason(id) == Some(MoveReason::Replaced);
    leaving_voters.sort_by_key(|id| (is_replaced(*id), view.health(*id), *id));
    leaving_voters.truncate(voter_count - voters.len());
    voters.extend(leaving_voters);
    voters
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeMap;

    use omma_proto_internal::v1::{ChangeMembersRequest, DiskSpaceLevel};
    use omma_raft::LogIndex;

    use super::*;
    use crate::planner::NodeView;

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
        let group_view = GroupView {
            leader: 2,
            has_stable_leader: true,
            membership_log_index: LogIndex(7),
            is_membership_committed: true,
            is_joint_consensus: false,
            voters: (1..=3).collect(),
            learners: BTreeSet::new(),
            caught_up_members: (1..=3).filter(|id| health(*id) == Health::Up).collect(),
            eligible_leaders: BTreeSet::new(),
            ready_learners: BTreeSet::new(),
            image_count: 0,
        };
        let view = ClusterView {
            metadata: &metadata,
            nodes: &node_views,
            groups: &BTreeMap::new(),
            may_transfer_leadership: true,
        };
        plan_membership_change(&view, &group_view)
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
