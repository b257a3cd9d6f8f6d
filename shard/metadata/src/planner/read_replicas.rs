//! Plans the steps for read replicas: makes each a learner of every group, offers it to the coordinators once it has
//! caught up, and removes it once it has vanished.
//!
//! No other step waits for a read replica. A pause of moves does not apply to these steps.

use std::collections::BTreeSet;

use omma_common::ids::{GroupId, METADATA_GROUP, NodeId};
use omma_proto_internal::v1::change_members_request::Change;
use omma_proto_internal::v1::{Group, Node, RaftNode};

use super::{ClusterView, GroupView, Health, Step};

/// Returns the next steps. They leave the membership of a group alone if one of `other_steps` changes it.
pub(super) fn plan_steps(view: &ClusterView, other_steps: &[Step]) -> Vec<Step> {
    let mut busy_groups: BTreeSet<GroupId> = BTreeSet::new();
    for step in other_steps {
        if let Step::ChangeMembers(request) = step {
            busy_groups.insert(request.group_id);
        }
    }

    let mut steps = Vec::new();
    for node in &view.metadata.read_replicas {
        match view.health(node.node_id) {
            Health::Up => steps.extend(join_next_group(view, node, &mut busy_groups)),
            Health::Offline => {}
            Health::Lost => {
                steps.push(Step::RemoveReadReplica { node: node.node_id });
                continue;
            }
        }
        steps.extend(update_offer(view, node.node_id));
    }
    steps
}

/// Adds a read replica to one more group, unless it is still copying another. Marks that group as busy.
fn join_next_group(view: &ClusterView, node: &Node, busy_groups: &mut BTreeSet<GroupId>) -> Option<Step> {
    let node_id = node.node_id;
    let shard_group_ids = view.metadata.groups.iter().map(|group| group.group_id);
    let (joined, missing): (Vec<(GroupId, &GroupView)>, Vec<_>) = std::iter::once(METADATA_GROUP)
        .chain(shard_group_ids)
        .filter_map(|id| Some((id, view.groups.get(&id)?)))
        .partition(|(_, group_view)| group_view.learners.contains(&node_id));
    if joined
        .iter()
        .any(|(_, group)| !group.caught_up_members.contains(&node_id))
    {
        return None;
    }

    // The node learns from the metadata which shard groups there are.
    let has_metadata = joined.first().is_some_and(|(id, _)| *id == METADATA_GROUP);
    let (group_id, group_view) = missing.into_iter().find(|(id, group_view)| {
        let can_change = group_view.is_membership_committed && !group_view.is_joint_consensus;
        (has_metadata || *id == METADATA_GROUP) && can_change && !busy_groups.contains(id)
    })?;
    busy_groups.insert(group_id);

    let address = node.address.clone();
    Some(group_view.change_step(group_id, Change::AddLearner(RaftNode { node_id, address })))
}

/// Returns a step if the groups that a read replica can serve differ from those for which the map offers it.
fn update_offer(view: &ClusterView, node: NodeId) -> Option<Step> {
    let groups = &view.metadata.groups;
    let is_current = |group: &Group| group.read_replicas.contains(&node) == can_serve(view, group, node);
    if groups.iter().all(is_current) {
        return None;
    }

    let served_groups = groups.iter().filter(|group| can_serve(view, group, node));
    let groups = served_groups.map(|group| group.group_id).collect();
    Some(Step::OfferReadReplica { node, groups })
}

/// Whether a read replica should get the searches of `group`. It takes more to begin than to continue, so that a
/// replica under load is not offered and withdrawn in turns.
fn can_serve(view: &ClusterView, group: &Group, node: NodeId) -> bool {
    if view.health(node) != Health::Up {
        return false;
    }

    let is_offered = group.read_replicas.contains(&node);
    match view.groups.get(&group.group_id) {
        // Without a leader, nothing is written, so the replica falls no further behind.
        None => is_offered,
        Some(group_view) if is_offered => group_view.caught_up_members.contains(&node),
        Some(group_view) => group_view.ready_learners.contains(&node),
    }
}
