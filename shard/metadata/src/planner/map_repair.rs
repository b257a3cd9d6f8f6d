//! Repairs the cluster map if a Raft group has completed a replica move that the map records as canceled. The
//! cluster map is the metadata group's record of which nodes hold the replicas of each group.
//!
//! A race can cause this mismatch. The planner cancels a move, but the cancel command is delayed. Meanwhile the move
//! becomes necessary again, and the group completes its membership change. The delayed command then removes the move
//! from the map, which still lists the old replica. Likewise, a delayed membership change can remove a voter after its
//! move was canceled.

use omma_common::ids::NodeId;
use omma_proto::v1::MoveReason;
use omma_proto_internal::v1::Group;

use super::{ClusterView, MAX_CONCURRENT_MOVES, Step};
use crate::moves::NO_NODE;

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

    let mut former_voters = group.replicas.iter().filter(|id| !group_view.voters.contains(id));
    let new_voter = group_view.voters.iter().find(|id| !group.replicas.contains(id));
    let (from, to) = match new_voter {
        Some(to) => (
            former_voters.next().copied().unwrap_or(NO_NODE),
            view.node(*to)?.node_id,
        ),
        None => {
            // After a recovery from quorum loss, the map lists replaced nodes that do not vote, to have them evicted.
            let is_replaced = |id: NodeId| view.eviction_reason(id) == Some(MoveReason::Replaced);
            (*former_voters.find(|id| !is_replaced(**id))?, NO_NODE)
        }
    };

    let reason = if from != NO_NODE && to != NO_NODE {
        // The move's original reason is lost, so infer it from the state of the source node, such as draining.
        view.eviction_reason(from).unwrap_or(MoveReason::Rebalance)
    } else if view.metadata.target_replication != 0 {
        MoveReason::Replication
    } else {
        // The number of voters has never changed, and nodes of the first release would reject such a move.
        return None;
    };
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
            ready_learners: BTreeSet::new(),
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
