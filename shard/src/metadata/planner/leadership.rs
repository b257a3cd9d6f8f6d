//! Moves leadership to each group's first replica, and away from nodes that refuse images.

use omma_common::ids::{METADATA_GROUP, NodeId};
use omma_proto::internal::v1::change_members_request::Change;
use omma_proto::internal::v1::{DiskSpaceLevel, Group};

use super::{ClusterView, GroupView, Step};

/// Returns leadership to a group's first replica, one group at a time.
pub(super) fn return_to_preferred(view: &ClusterView) -> Option<Step> {
    let return_to_preferred = |group: &Group| {
        let members = view.groups.get(&group.group_id)?;
        let to = *group.replicas.first()?;
        let needed = members.leader != to && members.stable_leader;
        (needed && may_lead(view, group, members, to)).then(|| members.change(group.group_id, Change::TransferTo(to)))
    };
    view.metadata
        .groups
        .iter()
        .filter(|_| view.may_transfer)
        .find_map(return_to_preferred)
}

/// Moves leadership away from a node that refuses images, because its disk is nearly full or its model is not the cluster's.
/// Of the members that are fit to lead, the one that leads the fewest groups takes over. One group at a time.
pub(super) fn leave_refusing_node(view: &ClusterView) -> Option<Step> {
    let led = |node: NodeId| {
        view.groups
            .iter()
            .filter(|(id, members)| **id != METADATA_GROUP && members.leader == node)
            .count()
    };
    let move_away = |group: &Group| {
        let members = view.groups.get(&group.group_id)?;
        if view.disk_space(members.leader) != DiskSpaceLevel::None && !has_other_model(view, members.leader) {
            return None;
        }
        let fit_to_lead = group
            .replicas
            .iter()
            .copied()
            .filter(|to| may_lead(view, group, members, *to));
        fit_to_lead
            .min_by_key(|to| led(*to))
            .map(|to| members.change(group.group_id, Change::TransferTo(to)))
    };
    view.metadata
        .groups
        .iter()
        .filter(|_| view.may_transfer)
        .find_map(move_away)
}

/// A leader that is unfit only because its graphs lag keeps its group: under load the next one would soon lag, too.
fn has_other_model(view: &ClusterView, node: NodeId) -> bool {
    let metadata = view.groups.get(&METADATA_GROUP);
    metadata.is_some_and(|members| members.ready.contains(&node) && !members.fit_to_lead.contains(&node))
}

fn may_lead(view: &ClusterView, group: &Group, members: &GroupView, to: NodeId) -> bool {
    let steady = group.r#move.is_none() && members.committed && !members.joint;
    let fit_to_lead = view.usable(to) && members.fit_to_lead.contains(&to) && members.voters.contains(&to);
    steady && fit_to_lead && view.disk_space(to) == DiskSpaceLevel::Ample
}
