//! The next step of a group's replica move.

use omma_common::ids::NodeId;
use omma_proto::internal::v1::change_members_request::Change;
use omma_proto::internal::v1::{Group, NodeSet, RaftNode, ReplicaMove};
use omma_proto::v1::MoveReason;

use super::{ClusterView, GroupView, Health, Step};
use crate::metadata::nodes::is_active;

/// `None` if nothing is to be done now.
pub(super) fn next(view: &ClusterView, group: &Group, members: &GroupView) -> Option<Step> {
    let id = group.group_id;
    if !members.committed {
        return None;
    }
    if members.joint {
        return Some(members.change(id, Change::LeaveJoint(true)));
    }
    let coming = group.r#move.as_ref().map(|m| m.to_node_id);
    // This learner belongs to a move that was cancelled just when it began.
    if let Some(stray) = members.learners.iter().find(|l| Some(**l) != coming) {
        return Some(members.change(id, Change::RemoveLearner(*stray)));
    }
    let current = group.r#move.as_ref()?;
    let (from, to) = (current.from_node_id, current.to_node_id);
    let (is_learner, is_voter) = (members.learners.contains(&to), members.voters.contains(&to));
    if is_voter && !members.voters.contains(&from) {
        return Some(Step::FinishMove {
            group: id,
            to,
            done: true,
        });
    }
    if !is_voter && !is_wanted(view, current) {
        // The learner leaves the group first, so that no late step can make it a voter.
        return Some(match is_learner {
            true => members.change(id, Change::RemoveLearner(to)),
            false => Step::FinishMove {
                group: id,
                to,
                done: false,
            },
        });
    }
    if view.metadata.moves_paused {
        return None;
    }
    if !is_learner {
        let address = view.node(to)?.address.clone();
        return Some(members.change(id, Change::AddLearner(RaftNode { node_id: to, address })));
    }
    let mut voters = members.voters.clone();
    voters.remove(&from);
    // The next leader should accept images, too. If the present one does not either, waiting may never end: all are under the same
    // load.
    let leader_is_fit = members.fit_to_lead.contains(&from);
    // A group's only replica leads at once.
    let needed = if voters.is_empty() && leader_is_fit {
        &members.fit_to_lead
    } else {
        &members.ready
    };
    if !needed.contains(&to) {
        return None;
    }
    if members.leader == from && !voters.is_empty() {
        let can_lead =
            |id: &&NodeId| voters.contains(*id) && members.ready.contains(*id) && view.health(**id) == Health::Up;
        let mut candidates = group.replicas.iter().filter(can_lead);
        let fit = candidates.clone().find(|id| members.fit_to_lead.contains(*id));
        let next_leader = fit.or_else(|| candidates.next().filter(|_| !leader_is_fit))?;
        return Some(members.change(id, Change::TransferTo(*next_leader)));
    }
    voters.insert(to);
    let voters = NodeSet {
        node_ids: voters.into_iter().collect(),
    };
    Some(members.change(id, Change::SetVoters(voters)))
}

/// Whether an unfinished move should continue.
fn is_wanted(view: &ClusterView, current: &ReplicaMove) -> bool {
    let receives =
        view.node(current.to_node_id).is_some_and(is_active) && view.health(current.to_node_id) != Health::Lost;
    let from = current.from_node_id;
    receives
        && match current.reason() {
            // The old node may have returned, or may stay after all.
            MoveReason::Away | MoveReason::Drain => {
                view.must_leave(from).is_some() || view.health(from) == Health::Away
            }
            _ => true,
        }
}

#[cfg(test)]
mod tests {
    use std::collections::{BTreeMap, BTreeSet};

    use super::*;
    use crate::metadata::planner::NodeView;
    use omma_proto::internal::v1::{DiskSpaceLevel, Metadata, Node};

    /// The next step while the replica of the leader, node 1, moves to node 4. All members are ready.
    fn next_step(replicas: &[NodeId], fit_to_lead: &[NodeId]) -> Option<Step> {
        let current = ReplicaMove {
            from_node_id: 1,
            to_node_id: 4,
            ..ReplicaMove::default()
        };
        let group = Group {
            group_id: 1,
            replicas: replicas.to_vec(),
            r#move: Some(current),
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
        let members = GroupView {
            leader: 1,
            stable_leader: true,
            members_index: 7,
            committed: true,
            joint: false,
            voters: replicas.iter().copied().collect(),
            learners: BTreeSet::from([4]),
            ready: replicas.iter().copied().chain([4]).collect(),
            fit_to_lead: fit_to_lead.iter().copied().collect(),
            images: 0,
        };
        let up = |id| {
            let (groups_on_disk, disk_space) = (BTreeSet::new(), DiskSpaceLevel::Ample);
            (
                id,
                NodeView {
                    health: Health::Up,
                    groups_on_disk,
                    disk_space,
                    feature_level: 0,
                },
            )
        };
        let nodes: BTreeMap<NodeId, NodeView> = (1..=4).map(up).collect();
        let groups = BTreeMap::from([(1, members.clone())]);
        next(
            &ClusterView {
                metadata: &metadata,
                nodes: &nodes,
                groups: &groups,
                may_transfer: true,
            },
            &group,
            &members,
        )
    }

    #[test]
    fn only_a_replica_that_is_fit_to_lead_takes_over() {
        let changes_to = |step: Option<Step>| match step? {
            Step::ChangeMembers(request) => request.change,
            other => panic!("{other:?}"),
        };
        assert_eq!(
            changes_to(next_step(&[1, 2, 3], &[1, 3, 4])),
            Some(Change::TransferTo(3))
        );
        assert_eq!(next_step(&[1, 2, 3], &[1, 4]), None, "the others are only ready");
        assert_eq!(
            changes_to(next_step(&[1, 2, 3], &[])),
            Some(Change::TransferTo(2)),
            "the leader is no better"
        );
        assert_eq!(next_step(&[1], &[1]), None, "it would lead at once");
        let voters = NodeSet { node_ids: vec![4] };
        assert_eq!(changes_to(next_step(&[1], &[1, 4])), Some(Change::SetVoters(voters)));
    }
}
