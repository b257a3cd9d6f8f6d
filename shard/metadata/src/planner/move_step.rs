//! Advances a replica move by one step. A move replaces a shard group's replica on the source node with a new replica
//! on the target node. If the replication factor changes, a move has only a target, or only a source.

use omma_common::ids::NodeId;
use omma_proto::v1::MoveReason;
use omma_proto_internal::v1::change_members_request::Change;
use omma_proto_internal::v1::{Group, NodeSet, RaftNode, ReplicaMove};

use super::{ClusterView, GroupView, Health, Step};
use crate::moves::NO_NODE;
use crate::nodes::is_active;
use crate::replication::replication_factor;

/// Returns the next step for a group, or `None` if there is nothing to do or the move has to wait.
pub(super) fn plan_move_step(view: &ClusterView, group: &Group, group_view: &GroupView) -> Option<Step> {
    let group_id = group.group_id;
    let change = |change| Some(group_view.change_step(group_id, change));
    if !group_view.is_membership_committed {
        return None;
    }
    if group_view.is_joint_consensus {
        return change(Change::LeaveJoint(true));
    }

    // Any learner but the target is left over from a move that was canceled just as it began, or from a read replica.
    let target = group.r#move.as_ref().map(|replica_move| replica_move.to_node_id);
    if let Some(leftover) = view.other_learners(group_view).find(|learner| Some(*learner) != target) {
        return change(Change::RemoveLearner(leftover));
    }

    let replica_move = group.r#move.as_ref()?;
    let from = replica_move.from_node_id;
    let to = replica_move.to_node_id;
    let target_is_learner = group_view.learners.contains(&to);
    let target_is_voter = group_view.voters.contains(&to);
    let finish = |done| {
        Some(Step::FinishMove {
            group: group_id,
            to,
            done,
        })
    };
    if (target_is_voter || to == NO_NODE) && !group_view.voters.contains(&from) {
        return finish(/* done */ true);
    }
    if !target_is_voter && !should_continue(view, group_view, replica_move) {
        // Cancel the move. Remove the learner first, so that a delayed `SetVoters` step cannot make it a voter.
        if target_is_learner {
            return change(Change::RemoveLearner(to));
        }
        return finish(/* done */ false);
    }

    if view.metadata.moves_paused {
        return None;
    }
    if to == NO_NODE {
        return change(remove_voter(view, group, group_view, from)?);
    }
    if !target_is_learner {
        let address = view.node(to)?.address.clone();
        return change(Change::AddLearner(RaftNode { node_id: to, address }));
    }
    change(promote_target(view, group, group_view, replica_move)?)
}

/// Returns the change that replaces the source of a move with its target among the voters, or the leadership transfer
/// that must precede it. Returns `None` while the target or the next leader is not ready.
fn promote_target(
    view: &ClusterView,
    group: &Group,
    group_view: &GroupView,
    replica_move: &ReplicaMove,
) -> Option<Change> {
    let from = replica_move.from_node_id;
    let to = replica_move.to_node_id;
    let mut voters = group_view.voters.clone();
    voters.remove(&from);

    // The move normally waits until the next leader is eligible, meaning that it could accept writes: it has the
    // cluster's embedding model and a small indexing backlog. If the source is not eligible itself, the move does not
    // wait, because all replicas are under the same write load, and none of them might ever become eligible.
    let needs_eligible_leader = group_view.eligible_leaders.contains(&from);
    // If the group has a single replica, the target becomes the leader at once.
    let acceptable_targets = if voters.is_empty() && needs_eligible_leader {
        &group_view.eligible_leaders
    } else {
        &group_view.caught_up_members
    };
    if !acceptable_targets.contains(&to) {
        return None;
    }

    if group_view.leader == from && !voters.is_empty() {
        return Some(Change::TransferTo(next_leader(view, group, group_view)?));
    }

    voters.insert(to);
    let node_ids = voters.into_iter().collect();
    Some(Change::SetVoters(NodeSet { node_ids }))
}

/// Returns the change that removes the voter `node`, or the leadership transfer that must precede it. Returns `None`
/// while the other voters would have no quorum, or the next leader is not ready.
fn remove_voter(view: &ClusterView, group: &Group, group_view: &GroupView, node: NodeId) -> Option<Change> {
    let node_ids: Vec<NodeId> = group_view.voters.iter().copied().filter(|id| *id != node).collect();
    let available_count = node_ids.iter().filter(|id| view.is_available(group_view, **id)).count();
    if available_count * 2 <= node_ids.len() {
        return None;
    }

    if group_view.leader == node {
        return Some(Change::TransferTo(next_leader(view, group, group_view)?));
    }
    Some(Change::SetVoters(NodeSet { node_ids }))
}

/// Chooses the voter that takes over from a leader whose replica is leaving. It must be eligible, unless the current
/// leader is not eligible either.
fn next_leader(view: &ClusterView, group: &Group, group_view: &GroupView) -> Option<NodeId> {
    let is_eligible = |id: &NodeId| group_view.eligible_leaders.contains(id);
    let can_lead =
        |id: &NodeId| *id != group_view.leader && group_view.voters.contains(id) && view.is_available(group_view, *id);
    let mut candidates = group.replicas.iter().copied().filter(can_lead);
    match candidates.clone().find(is_eligible) {
        None if !is_eligible(&group_view.leader) => candidates.next(),
        eligible_candidate => eligible_candidate,
    }
}

/// Whether an unfinished move is still possible and still necessary.
fn should_continue(view: &ClusterView, group_view: &GroupView, replica_move: &ReplicaMove) -> bool {
    let from = replica_move.from_node_id;
    let to = replica_move.to_node_id;
    let voters = &group_view.voters;
    if to == NO_NODE {
        // If another voter has failed in the meantime, that one should go instead.
        let is_available = |id: &NodeId| view.is_available(group_view, *id);
        let is_right_choice = !is_available(&from) || voters.iter().all(is_available);
        return is_right_choice && voters.len() > replication_factor(view.metadata);
    }
    if !view.node(to).is_some_and(is_active) || view.health(to) == Health::Lost {
        return false;
    }

    match replica_move.reason() {
        // The move is still necessary while the source node must give up its replicas, or is offline. That ends when
        // the node comes back online, or when its drain is canceled.
        MoveReason::Offline | MoveReason::Drain => {
            view.eviction_reason(from).is_some() || view.health(from) == Health::Offline
        }
        MoveReason::Replication => voters.len() < replication_factor(view.metadata),
        _ => true,
    }
}

#[cfg(test)]
mod tests {
    use std::collections::{BTreeMap, BTreeSet};

    use omma_proto_internal::v1::{DiskSpaceLevel, Metadata, Node};
    use omma_raft::LogIndex;

    use super::*;
    use crate::planner::NodeView;

    /// The next step while the replica of the leader, node 1, moves to node 4. All members are caught up.
    fn next_step(replicas: &[NodeId], eligible_leaders: &[NodeId]) -> Option<Step> {
        let replica_move = ReplicaMove {
            from_node_id: 1,
            to_node_id: 4,
            ..ReplicaMove::default()
        };
        let group = Group {
            group_id: 1,
            replicas: replicas.to_vec(),
            r#move: Some(replica_move),
            ..Group::default()
        };
        let nodes = (1..=4)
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
            voters: replicas.iter().copied().collect(),
            learners: BTreeSet::from([4]),
            caught_up_members: replicas.iter().copied().chain([4]).collect(),
            eligible_leaders: eligible_leaders.iter().copied().collect(),
            ready_learners: BTreeSet::new(),
            image_count: 0,
        };
        let healthy = NodeView {
            health: Health::Up,
            groups_on_disk: BTreeSet::new(),
            disk_space: DiskSpaceLevel::Ample,
            feature_level: 0,
        };
        let nodes: BTreeMap<NodeId, NodeView> = (1..=4).map(|id| (id, healthy.clone())).collect();
        let groups = BTreeMap::from([(1, group_view.clone())]);
        let view = ClusterView {
            metadata: &metadata,
            nodes: &nodes,
            groups: &groups,
            may_transfer_leadership: true,
        };
        plan_move_step(&view, &group, &group_view)
    }

    #[test]
    fn only_an_eligible_replica_becomes_the_leader() {
        let membership_change = |step: Option<Step>| match step? {
            Step::ChangeMembers(request) => request.change,
            other => panic!("{other:?}"),
        };
        assert_eq!(
            membership_change(next_step(&[1, 2, 3], &[1, 3, 4])),
            Some(Change::TransferTo(3))
        );
        assert_eq!(
            next_step(&[1, 2, 3], &[1, 4]),
            None,
            "the other voters are not eligible"
        );
        assert_eq!(
            membership_change(next_step(&[1, 2, 3], &[])),
            Some(Change::TransferTo(2)),
            "the current leader is not eligible either"
        );
        assert_eq!(
            next_step(&[1], &[1]),
            None,
            "the ineligible target would become the leader"
        );
        let voters = NodeSet { node_ids: vec![4] };
        assert_eq!(
            membership_change(next_step(&[1], &[1, 4])),
            Some(Change::SetVoters(voters))
        );
    }
}
