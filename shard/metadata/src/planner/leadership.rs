//! Plans leadership transfers: away from nodes that reject writes, and back to each group's preferred leader.

use omma_common::ids::{METADATA_GROUP, NodeId};
use omma_proto_internal::v1::change_members_request::Change;
use omma_proto_internal::v1::{DiskSpaceLevel, Group};

use super::{ClusterView, GroupView, Step};

/// Transfers the leadership of one group back to its preferred leader, which is its first replica.
pub(super) fn transfer_to_preferred_leader(view: &ClusterView) -> Option<Step> {
    if !view.may_transfer_leadership {
        return None;
    }

    view.metadata.groups.iter().find_map(|group| {
        let group_view = view.groups.get(&group.group_id)?;
        let preferred_leader = *group.replicas.first()?;
        if group_view.leader == preferred_leader
            || !group_view.has_stable_leader
            || !may_lead(view, group, group_view, preferred_leader)
        {
            return None;
        }
        Some(group_view.change_step(group.group_id, Change::TransferTo(preferred_leader)))
    })
}

/// Transfers the leadership of one group away from a node that rejects writes, because its disk is nearly full or its
/// embedding model differs from the cluster's. The new leader is the eligible replica whose node leads the fewest
/// groups.
pub(super) fn transfer_from_unwritable_node(view: &ClusterView) -> Option<Step> {
    if !view.may_transfer_leadership {
        return None;
    }

    view.metadata.groups.iter().find_map(|group| {
        let group_view = view.groups.get(&group.group_id)?;
        let is_disk_full = view.disk_space(group_view.leader) == DiskSpaceLevel::Exhausted;
        if !is_disk_full && !has_wrong_model(view, group_view.leader) {
            return None;
        }

        let next_leader = group
            .replicas
            .iter()
            .copied()
            .filter(|node| may_lead(view, group, group_view, *node))
            .min_by_key(|node| led_group_count(view, *node))?;
        Some(group_view.change_step(group.group_id, Change::TransferTo(next_leader)))
    })
}

fn led_group_count(view: &ClusterView, node: NodeId) -> usize {
    view.groups
        .iter()
        .filter(|(id, group_view)| **id != METADATA_GROUP && group_view.leader == node)
        .count()
}

/// Whether a node's embedding model differs from the cluster's.
///
/// The view does not state this directly, so it is inferred. A caught-up replica is missing from `eligible_leaders` for
/// one of two reasons: its node has the wrong model, or its vector indexing lags. The metadata group has no vector
/// index, so in that group the reason can only be the model.
///
/// The distinction matters because indexing lag should not cause a transfer: under the same write load, the next leader
/// would soon lag too.
fn has_wrong_model(view: &ClusterView, node: NodeId) -> bool {
    let metadata_group = view.groups.get(&METADATA_GROUP);
    metadata_group.is_some_and(|group_view| {
        group_view.caught_up_members.contains(&node) && !group_view.eligible_leaders.contains(&node)
    })
}

/// Whether the leadership of `group` may be transferred to `node` now.
fn may_lead(view: &ClusterView, group: &Group, group_view: &GroupView, node: NodeId) -> bool {
    let is_membership_stable =
        group.r#move.is_none() && group_view.is_membership_committed && !group_view.is_joint_consensus;
    let is_eligible =
        view.is_usable(node) && group_view.eligible_leaders.contains(&node) && group_view.voters.contains(&node);
    is_membership_stable && is_eligible && view.disk_space(node) == DiskSpaceLevel::Ample
}
