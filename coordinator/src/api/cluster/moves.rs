//! Describes moving replicas and slots, from the cluster map and the status of the nodes (pure).

use std::time::SystemTime;

use omma_common::ids::{GroupId, NodeId};
use omma_proto::internal::v1::{Group, ReplicaMove, SlotMove, SlotState, StoredSlotMove};
use omma_proto::v1 as pb;
use prost_types::Timestamp;

use super::status::NodeAnswers;
use crate::cluster_map::ClusterMap;
use crate::cluster_map::map::slot_count;

/// A replica that is at most this many entries behind has caught up, by the nodes' own rule.
const CAUGHT_UP: u64 = 1_000;

/// The moving replicas, by group.
pub(crate) fn moves(map: &ClusterMap, responses: &NodeAnswers, now: SystemTime) -> Vec<pb::Move> {
    map.groups
        .values()
        .filter_map(|group| Some(replica_move(responses, group, group.r#move.as_ref()?, now)))
        .collect()
}

fn replica_move(responses: &NodeAnswers, group: &Group, current: &ReplicaMove, now: SystemTime) -> pb::Move {
    let status = |node: &NodeId| {
        let state = responses
            .get(node)?
            .replicas
            .iter()
            .find(|r| r.group_id == group.group_id)?;
        state.status.as_ref()
    };
    let copy = status(&current.to_node_id);
    let others = || group.replicas.iter().filter_map(status);
    let total = others().map(|s| s.image_count).max().unwrap_or(0);
    let committed = others().map(|s| s.committed_index).max().unwrap_or(0);
    let done = copy.map_or(0, |s| s.image_count.max(s.received_count)).min(total);
    let phase = match copy {
        None => pb::MovePhase::Waiting,
        // Only a complete state has a digest.
        Some(s) if s.digest.is_empty() || s.applied_index + CAUGHT_UP < committed || done < total => {
            pb::MovePhase::Copying
        }
        Some(_) => pb::MovePhase::Switching,
    };
    let [elapsed, remaining] = times(current.begin_time, now, done, total);
    pb::Move {
        group_id: group.group_id,
        from_node_id: current.from_node_id,
        to_node_id: current.to_node_id,
        reason: current.reason,
        phase: phase.into(),
        done,
        total,
        elapsed,
        remaining,
    }
}

/// The moving slots, by move.
pub(crate) fn slot_moves(map: &ClusterMap, responses: &NodeAnswers, now: SystemTime) -> Vec<pb::SlotMove> {
    map.slot_moves
        .iter()
        .map(|moving| slot_move(map, responses, moving, now))
        .collect()
}

fn slot_move(map: &ClusterMap, responses: &NodeAnswers, moving: &SlotMove, now: SystemTime) -> pb::SlotMove {
    let states = |group: GroupId| {
        let replicas = map.replicas(group).iter().filter_map(move |id| responses.get(id));
        replicas.flat_map(|a| &a.replicas).filter(move |r| r.group_id == group)
    };
    let seen = |group| {
        let moves = states(group)
            .filter_map(|r| r.slot_move.as_ref())
            .filter(|m| m.move_id == moving.move_id);
        moves.max_by_key(|m| m.step_index.max(m.copied))
    };
    let source = seen(moving.from_group_id);
    let target = seen(moving.to_group_id);
    // Images are spread evenly over slots. Once the source has released the slots, the target has all their images.
    let images = states(moving.from_group_id)
        .filter_map(|r| r.status.as_ref())
        .map(|s| s.image_count)
        .max();
    let owned = map
        .groups
        .get(&moving.from_group_id)
        .map_or(0, |g| slot_count(&g.slots));
    let slots = slot_count(&moving.slots);
    let copied = target.map_or(0, |m| m.copied);
    let expected = images.unwrap_or(0) * u64::from(slots) / u64::from(owned.max(slots).max(1));
    let phase = match (moving.switched, source.map(StoredSlotMove::state)) {
        (_, Some(SlotState::Frozen)) => pb::SlotMovePhase::Switching,
        (true, _) => pb::SlotMovePhase::Clearing,
        (false, Some(_)) => pb::SlotMovePhase::Copying,
        (false, None) => pb::SlotMovePhase::Waiting,
    };
    let whole = matches!(phase, pb::SlotMovePhase::Clearing | pb::SlotMovePhase::Switching);
    let total = if whole { copied } else { expected.max(copied) };
    let [elapsed, remaining] = times(moving.begin_time, now, copied, total);
    pb::SlotMove {
        move_id: moving.move_id,
        from_group_id: moving.from_group_id,
        to_group_id: moving.to_group_id,
        slot_count: slots,
        phase: phase.into(),
        done: copied,
        total,
        elapsed,
        remaining,
    }
}

/// The time since the beginning, and the remaining time at the current rate; `None` before anything is copied.
fn times(begun: Option<Timestamp>, now: SystemTime, done: u64, total: u64) -> [Option<prost_types::Duration>; 2] {
    let elapsed = begun.and_then(|begun| now.duration_since(begun.try_into().ok()?).ok());
    let left = total.saturating_sub(done) as f64;
    let remaining = elapsed
        .filter(|_| done > 0)
        .map(|elapsed| elapsed.mul_f64(left / done as f64));
    [elapsed, remaining].map(|time| time?.try_into().ok())
}

#[cfg(test)]
mod tests {
    use std::time::Duration;

    use omma_proto::internal::v1 as node;

    use super::*;

    fn map() -> ClusterMap {
        let begin_time = Some(SystemTime::UNIX_EPOCH.into());
        let moving = ReplicaMove {
            from_node_id: 1,
            to_node_id: 3,
            begin_time,
            ..Default::default()
        };
        let group = |group_id: u32, first, last, moving| node::Group {
            group_id,
            slots: vec![node::SlotRange { first, last }],
            replicas: vec![1, 2],
            r#move: moving,
            ..Default::default()
        };
        ClusterMap::from_metadata(node::Metadata {
            cluster_id: "c".into(),
            nodes: (1..=3)
                .map(|node_id| node::Node {
                    node_id,
                    ..Default::default()
                })
                .collect(),
            groups: vec![group(1, 0, 99, None), group(2, 100, 4095, Some(moving))],
            ..Default::default()
        })
        .unwrap()
    }

    fn response(image_count: u64, received_count: u64, applied_index: u64, exact: bool) -> node::GetNodeStatusResponse {
        let digest = if exact { vec![1] } else { vec![] };
        let committed_index = applied_index;
        let status = pb::ReplicaStatus {
            image_count,
            received_count,
            applied_index,
            committed_index,
            digest,
            ..Default::default()
        };
        let state = node::ReplicaState {
            group_id: 2,
            status: Some(status),
            ..Default::default()
        };
        node::GetNodeStatusResponse {
            replicas: vec![state],
            ..Default::default()
        }
    }

    fn seen(copy: Option<node::GetNodeStatusResponse>) -> pb::Move {
        let mut responses = NodeAnswers::from([(1, response(400, 0, 5000, true)), (2, response(400, 0, 4999, true))]);
        responses.extend(copy.map(|c| (3, c)));
        let mut all = moves(&map(), &responses, SystemTime::UNIX_EPOCH + Duration::from_secs(30));
        assert_eq!(all.len(), 1);
        all.remove(0)
    }

    #[test]
    fn phases_follow_the_copy() {
        let m = seen(None);
        assert_eq!(
            (m.group_id, m.from_node_id, m.to_node_id, m.phase()),
            (2, 1, 3, pb::MovePhase::Waiting)
        );
        assert_eq!((m.total, m.remaining), (400, None));
        let m = seen(Some(response(0, 100, 0, false)));
        assert_eq!((m.phase(), m.done), (pb::MovePhase::Copying, 100));
        assert_eq!((m.elapsed.unwrap().seconds, m.remaining.unwrap().seconds), (30, 90));
        assert_eq!(
            seen(Some(response(400, 0, 100, true))).phase(),
            pb::MovePhase::Copying,
            "it lacks entries"
        );
        assert_eq!(
            seen(Some(response(400, 0, 4990, true))).phase(),
            pb::MovePhase::Switching
        );
    }

    #[test]
    fn slots_move_from_group_to_group() {
        let mut map = map();
        let slots = vec![node::SlotRange { first: 100, last: 1098 }];
        let begin_time = Some(SystemTime::UNIX_EPOCH.into());
        let moving = |switched| SlotMove {
            move_id: 4,
            from_group_id: 2,
            to_group_id: 1,
            slots: slots.clone(),
            switched,
            begin_time,
        };
        let at = |group_id, state: SlotState, copied| {
            let mut said = response(400, 0, 9, true);
            let current = StoredSlotMove {
                move_id: 4,
                state: state.into(),
                copied,
                ..Default::default()
            };
            (said.replicas[0].group_id, said.replicas[0].slot_move) = (group_id, Some(current));
            said
        };
        let seen = |map: &ClusterMap, responses| {
            slot_moves(map, &responses, SystemTime::UNIX_EPOCH + Duration::from_secs(30)).remove(0)
        };
        map.slot_moves = vec![moving(false)];
        assert_eq!(seen(&map, NodeAnswers::new()).phase(), pb::SlotMovePhase::Waiting);
        let responses =
            |state, copied| NodeAnswers::from([(1, at(2, state, 0)), (2, at(1, SlotState::Arriving, copied))]);
        let m = seen(&map, responses(SlotState::Leaving, 25));
        assert_eq!(
            (m.phase(), m.slot_count, m.done, m.total),
            (pb::SlotMovePhase::Copying, 999, 25, 100)
        );
        assert_eq!(m.remaining.unwrap().seconds, 90);
        assert_eq!(
            seen(&map, responses(SlotState::Frozen, 99)).phase(),
            pb::SlotMovePhase::Switching
        );
        map.slot_moves = vec![moving(true)];
        assert_eq!(
            seen(&map, responses(SlotState::Gone, 99)).phase(),
            pb::SlotMovePhase::Clearing
        );
    }

    #[test]
    fn a_move_that_begins_in_the_future_has_no_duration() {
        let responses = NodeAnswers::new();
        let m = &moves(&map(), &responses, SystemTime::UNIX_EPOCH - Duration::from_secs(5))[0];
        assert_eq!((m.elapsed, m.remaining, m.total), (None, None, 0));
    }
}
