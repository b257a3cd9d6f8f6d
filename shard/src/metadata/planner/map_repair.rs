//! Corrects the map if it cancelled a move that the group has made. This happens when the step that cancels an unwanted move
//! arrives late, after the move was wanted again and has continued.

use omma_proto::internal::v1::Group;
use omma_proto::v1::MoveReason;

use super::{ClusterView, MAX_MOVES, Step};

/// Begins a move that the group has already made, so that the next step can end it.
pub(super) fn begin(view: &ClusterView) -> Option<Step> {
    let (moving, others): (Vec<&Group>, Vec<&Group>) = view.metadata.groups.iter().partition(|g| g.r#move.is_some());
    let missing_move = |group: &Group| {
        let members = view.groups.get(&group.group_id).filter(|m| m.committed && !m.joint)?;
        let from = *group.replicas.iter().find(|id| !members.voters.contains(id))?;
        let to = *members
            .voters
            .iter()
            .find(|id| !group.replicas.contains(id) && view.node(**id).is_some())?;
        let reason = view.must_leave(from).unwrap_or(MoveReason::Spread);
        Some(Step::StartMove {
            group: group.group_id,
            from,
            to,
            reason,
        })
    };
    others
        .into_iter()
        .filter(|_| moving.len() < MAX_MOVES)
        .find_map(missing_move)
}

#[cfg(test)]
mod tests {
    use std::collections::{BTreeMap, BTreeSet};

    use super::*;
    use crate::metadata::planner::{GroupView, move_step};
    use omma_common::ids::NodeId;
    use omma_proto::internal::v1::{Metadata, Node, ReplicaMove};

    /// The next steps for a group with these voters, if its map lists nodes 1, 2 and 3 of five.
    fn next(voters: &[NodeId], current: Option<ReplicaMove>) -> (Option<Step>, Option<Step>) {
        let group = Group {
            group_id: 1,
            replicas: vec![1, 2, 3],
            r#move: current,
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
        let members = GroupView {
            leader: 1,
            stable_leader: true,
            members_index: 7,
            committed: true,
            joint: false,
            voters: voters.iter().copied().collect(),
            learners: BTreeSet::new(),
            ready: voters.iter().copied().collect(),
            fit_to_lead: voters.iter().copied().collect(),
            images: 0,
        };
        let groups = BTreeMap::from([(1, members.clone())]);
        let view = ClusterView {
            metadata: &metadata,
            nodes: &BTreeMap::new(),
            groups: &groups,
            may_transfer: true,
        };
        (begin(&view), move_step::next(&view, &group, &members))
    }

    #[test]
    fn a_move_that_the_group_has_made_is_added_to_the_map() {
        assert_eq!(next(&[1, 2, 3], None), (None, None));
        let reason = MoveReason::Spread;
        assert_eq!(
            next(&[1, 2, 5], None),
            (
                Some(Step::StartMove {
                    group: 1,
                    from: 3,
                    to: 5,
                    reason
                }),
                None
            )
        );
        let current = ReplicaMove {
            from_node_id: 3,
            to_node_id: 5,
            ..ReplicaMove::default()
        };
        assert_eq!(
            next(&[1, 2, 5], Some(current)),
            (
                None,
                Some(Step::FinishMove {
                    group: 1,
                    to: 5,
                    done: true
                })
            )
        );
        assert_eq!(
            next(&[1, 2, 9], None),
            (None, None),
            "a node that the map does not know"
        );
    }
}
