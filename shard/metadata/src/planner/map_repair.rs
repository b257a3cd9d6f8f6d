//! Repairs the cluster map if a Raft group has completed a replica move that the map records as canceled. The
//! cluster map is the metadata group's record of which nodes hold the replicas of each group.
//!
//! A race can cause this mismatch. The planner cancels a move, but the cancel command is delayed. Meanwhile the move
//! becomes necessary again, and the group completes its membership change. The delayed command then removes the move
//! from the map, which still lists the old replica.

use omma_proto::v1::MoveReason;
use omma_proto_internal::v1::Group;

use super::{ClusterView, MAX_CONCURRENT_MOVES, Step};

/// Returns a step that adds the completed move to the map again. The planner's next run then sees that the move is
/// complete, and records the new replica in the map.
pub(super) fn plan_repair(view: &ClusterView) -> Option<Step> {
    let groups = &view.metadata.groups;
    let active_move_count = groups.iter().filter(|group| group.r#move.is_some()).count();
    if active_move_count >= MAX_CONCURRENT_MOVES {
        return None;
    }

    groups
        .iter()
        .filter(|group| group.r#move.is_none())
        .find_map(|group| unrecorded_move(view, group))
}

/// Returns the move that explains a difference between a group's replicas in the map and its committed voters.
fn unrecorded_move(view: &ClusterView, group: &Group) -> Option<Step> {
    let group_view = view.groups.get(&group.group_id)?;
    if !group_view.is_membership_committed || group_view.is_joint_consensus {
        return None;
    }

    let from = *group.replicas.iter().find(|id| !group_view.voters.contains(id))?;
    let to = *group_view
        .voters
        .iter()
        .find(|id| !group.replicas.contains(id) && view.node(**id).is_some())?;
    // The move's original reason is lost, so infer it from the state of the source node, such as draining or offline.
    let reason = view.eviction_reason(from).unwrap_or(MoveReason::Rebalance);
    Some(Step::StartMove {
        group: group.group_id,
        from,
        to,
        reason,
    })
}

#[cfg(test)]
mod tests {
    use std::collections::{BTreeMap, BTreeSet};

    use omma_common::ids::NodeId;
    use omma_proto_internal::v1::{Metadata, Node, ReplicaMove};
    use omma_raft::LogIndex;

    use super::*;
    use crate::planner::{GroupView, move_step};

    /// Returns the results of `plan_repair` and `plan_move_step` for a group with these voters. The cluster has five
    /// nodes, and the map places the group on nodes 1, 2 and 3.
    fn next_steps(voters: &[NodeId], replica_move: Option<ReplicaMove>) -> (Option<Step>, Option<Step>) {
        let group = Group {
            group_id: 1,
            replicas: vec![1, 2, 3],
            r#move: replica_move,
            ..Group::default()
        };
        let nodes = (1..=5)
            .map(|node_id| Node {
                node_id,
                ..Node::default()
            })
            .collect();
        let metadata = Metadata {
            nodes,
            groups: vec![group.clone()],
            ..Metadata::default()
        };
        let group_view = GroupView {
            leader: 1,
            has_stable_leader: true,
            membership_log_index: LogIndex(7),
            is_membership_committed: true,
            is_joint_consensus: false,
            voters: voters.iter().copied().collect(),
            learners: BTreeSet::new(),
            caught_up_members: voters.iter().copied().collect(),
            eligible_leaders: voters.iter().copied().collect(),
            image_count: 0,
        };
        let groups = BTreeMap::from([(1, group_view.clone())]);
        let view = ClusterView {
            metadata: &metadata,
            nodes: &BTreeMap::new(),
            groups: &groups,
            may_transfer_leadership: true,
        };
        (
            plan_repair(&view),
            move_step::plan_move_step(&view, &group, &group_view),
        )
    }

    #[test]
    fn a_move_that_the_group_has_made_is_added_to_the_map() {
        assert_eq!(next_steps(&[1, 2, 3], None), (None, None));

        let start = Step::StartMove {
            group: 1,
            from: 3,
            to: 5,
            reason: MoveReason::Rebalance,
        };
        assert_eq!(next_steps(&[1, 2, 5], None), (Some(start), None));

        let replica_move = ReplicaMove {
            from_node_id: 3,
            to_node_id: 5,
            ..ReplicaMove::default()
        };
        let finish = Step::FinishMove {
            group: 1,
            to: 5,
            done: true,
        };
        assert_eq!(next_steps(&[1, 2, 5], Some(replica_move)), (None, Some(finish)));

        assert_eq!(
            next_steps(&[1, 2, 9], None),
            (None, None),
            "a node that the map does not know"
        );
    }
}
