//! Plans leadership transfers: away from nodes that reject writes, and back to each group's preferred leader.

use omma_common::ids::{METADATA_GROUP, NodeId};
use omma_proto::internal::v1::change_members_request::Change;
use omma_proto::internal::v1::{DiskSpaceLevel, Group};

use super::{ClusterView, GroupView, Step};

/// Transfers the leadership of one group back to its preferred leader, which is its first replica.
pub(super) fn return_to_preferred(view: &ClusterView) -> Option<Step> {
    if !view.may_transfer {
        return None;
    }

    view.metadata.groups.iter().find_map(|group| {
        let members = view.groups.get(&group.group_id)?;
        let preferred = *group.replicas.first()?;
        if members.leader == preferred || !members.has_stable_leader || !may_lead(view, group, members, preferred) {
            return None;
        }
        Some(members.change_step(group.group_id, Change::TransferTo(preferred)))
    })
}

/// Transfers the leadership of one group away from a node that rejects writes, because its disk is nearly full or its
/// model is not the cluster's. The new leader is the eligible replica that leads the fewest groups.
pub(super) fn transfer_from_unwritable_node(view: &ClusterView) -> Option<Step> {
    if !view.may_transfer {
        return None;
    }

    view.metadata.groups.iter().find_map(|group| {
        let members = view.groups.get(&group.group_id)?;
        let is_disk_full = view.disk_space(members.leader) == DiskSpaceLevel::Exhausted;
        if !is_disk_full && !has_wrong_model(view, members.leader) {
            return None;
        }

        let next_leader = group
            .replicas
            .iter()
            .copied()
            .filter(|node| may_lead(view, group, members, *node))
            .min_by_key(|node| shard_groups_led(view, *node))?;
        Some(members.change_step(group.group_id, Change::TransferTo(next_leader)))
    })
}

fn shard_groups_led(view: &ClusterView, node: NodeId) -> usize {
    view.groups
        .iter()
        .filter(|(id, members)| **id != METADATA_GROUP && members.leader == node)
        .count()
}

/// Whether a node's model differs from the cluster's.
///
/// A replica is ineligible as a leader if its node has the wrong model, or if its indexing lags. The metadata group has
/// no index, so being ineligible there implies the wrong model. Indexing lag is deliberately no reason for a transfer:
/// under the same load, the next leader would soon lag too.
fn has_wrong_model(view: &ClusterView, node: NodeId) -> bool {
    let metadata_group = view.groups.get(&METADATA_GROUP);
    metadata_group
        .is_some_and(|members| members.caught_up_members.contains(&node) && !members.eligible_leaders.contains(&node))
}

/// Whether the leadership of `group` may be transferred to `node` now.
fn may_lead(view: &ClusterView, group: &Group, members: &GroupView, node: NodeId) -> bool {
    let is_membership_stable = group.r#move.is_none() && members.is_membership_committed && !members.is_joint_consensus;
    let is_eligible =
        view.is_usable(node) && members.eligible_leaders.contains(&node) && members.voters.contains(&node);
    is_membership_stable && is_eligible && view.disk_space(node) == DiskSpaceLevel::Ample
}
