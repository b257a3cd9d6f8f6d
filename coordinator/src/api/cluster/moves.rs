//! Computes the progress of moves from the cluster map and the status of the nodes. A replica move transfers a shard
//! group's replica to another node. A slot move transfers hash slots, with their images, to another shard group.

use std::time::SystemTime;

use omma_common::ids::{GroupId, NodeId};
use omma_nodes::cluster_map::ClusterMap;
use omma_nodes::cluster_map::map::slot_count;
use omma_proto::v1 as pb;
use omma_proto_internal::v1::{Group, ReplicaMove, SlotMove, SlotState, StoredSlotMove};
use prost_types::Timestamp;

use super::status::NodeStatuses;

/// A replica has caught up if it is at most this many log entries behind. Shard nodes use the same threshold.
const MAX_LAG_ENTRIES: u64 = 1_000;

/// Returns the progress of all replica moves, ordered by group.
pub(crate) fn replica_moves(map: &ClusterMap, responses: &NodeStatuses, now: SystemTime) -> Vec<pb::Move> {
    map.groups
        .values()
        .filter_map(|group| Some(replica_move_progress(responses, group, group.r#move.as_ref()?, now)))
        .collect()
}

fn replica_move_progress(
    responses: &NodeStatuses,
    group: &Group,
    active_move: &ReplicaMove,
    now: SystemTime,
) -> pb::Move {
    let status = |node: &NodeId| {
        let state = responses
            .get(node)?
            .replicas
            .iter()
            .find(|replica| replica.group_id == group.group_id)?;
        state.status.as_ref()
    };
    let new_replica = status(&active_move.to_node_id);
    let old_replicas = || group.replicas.iter().filter_map(status);
    let total = old_replicas().map(|status| status.image_count).max().unwrap_or(0);
    let committed_index = old_replicas().map(|status| status.committed_index).max().unwrap_or(0);
    // While the new replica is installing a snapshot, it reports its progress in `received_count`.
    let done = new_replica
        .map_or(0, |status| status.image_count.max(status.received_count))
        .min(total);

    let phase = match new_replica {
        // A move without a target only removes a replica.
        None if active_move.to_node_id == 0 => pb::MovePhase::Switching,
        None => pb::MovePhase::Waiting,
        // A replica only reports the digest of its data once it has received the whole snapshot. After that, it still
        // has to catch up with the log.
        Some(status)
            if status.digest.is_empty() || status.applied_index + MAX_LAG_ENTRIES < committed_index || done < total =>
        {
            pb::MovePhase::Copying
        }
        Some(_) => pb::MovePhase::Switching,
    };
    let [elapsed, remaining] = estimate_times(active_move.begin_time, now, done, total);
    pb::Move {
        group_id: group.group_id,
        from_node_id: active_move.from_node_id,
        to_node_id: active_move.to_node_id,
        reason: active_move.reason,
        phase: phase.into(),
        done,
        total,
        elapsed,
        remaining,
    }
}

/// Returns the progress of all slot moves.
pub(crate) fn slot_moves(map: &ClusterMap, responses: &NodeStatuses, now: SystemTime) -> Vec<pb::SlotMove> {
    map.slot_moves
        .iter()
        .map(|active_move| slot_move_progress(map, responses, active_move, now))
        .collect()
}

fn slot_move_progress(
    map: &ClusterMap,
    responses: &NodeStatuses,
    active_move: &SlotMove,
    now: SystemTime,
) -> pb::SlotMove {
    let replica_states = |group: GroupId| {
        let replicas = map.replicas(group).iter().filter_map(move |id| responses.get(id));
        replicas
            .flat_map(|response| &response.replicas)
            .filter(move |replica| replica.group_id == group)
    };
    // Returns the state of this move on the group's most advanced replica. Both the log index of the move's latest step
    // and the number of copied images grow as the move proceeds.
    let latest_move_state = |group| {
        let moves = replica_states(group)
            .filter_map(|replica| replica.slot_move.as_ref())
            .filter(|state| state.move_id == active_move.move_id);
        moves.max_by_key(|state| state.step_index.max(state.copied_count))
    };
    let source = latest_move_state(active_move.from_group_id);
    let target = latest_move_state(active_move.to_group_id);

    // Estimate the number of images to move from the share of the source's slots, because images are spread evenly over
    // slots. Once the copy is complete, the exact count replaces this estimate.
    let source_image_count = replica_states(active_move.from_group_id)
        .filter_map(|replica| replica.status.as_ref())
        .map(|status| status.image_count)
        .max();
    let source_slot_count = map
        .groups
        .get(&active_move.from_group_id)
        .map_or(0, |group| slot_count(&group.slots));
    let moving_slot_count = slot_count(&active_move.slots);
    let copied_images = target.map_or(0, |state| state.copied_count);
    let estimated_total = source_image_count.unwrap_or(0) * u64::from(moving_slot_count)
        / u64::from(source_slot_count.max(moving_slot_count).max(1));

    // After the copy, the source group freezes the slots, which blocks writes to them. The cluster map then assigns the
    // slots to the target group (`switched`), and finally the source group deletes its images (`Clearing`).
    let phase = match (active_move.switched, source.map(StoredSlotMove::state)) {
        (_, Some(SlotState::Frozen)) => pb::SlotMovePhase::Switching,
        (true, _) => pb::SlotMovePhase::Clearing,
        (false, Some(_)) => pb::SlotMovePhase::Copying,
        (false, None) => pb::SlotMovePhase::Waiting,
    };
    let is_copied = matches!(phase, pb::SlotMovePhase::Clearing | pb::SlotMovePhase::Switching);
    let total = if is_copied {
        copied_images
    } else {
        estimated_total.max(copied_images)
    };
    let [elapsed, remaining] = estimate_times(active_move.begin_time, now, copied_images, total);
    pb::SlotMove {
        move_id: active_move.move_id,
        from_group_id: active_move.from_group_id,
        to_group_id: active_move.to_group_id,
        slot_count: moving_slot_count,
        phase: phase.into(),
        done: copied_images,
        total,
        elapsed,
        remaining,
    }
}

/// Returns the elapsed time, and the remaining time at the rate so far. The latter is `None` until something is copied.
fn estimate_times(
    start_time: Option<Timestamp>,
    now: SystemTime,
    done: u64,
    total: u64,
) -> [Option<prost_types::Duration>; 2] {
    let elapsed = start_time.and_then(|start_time| now.duration_since(start_time.try_into().ok()?).ok());
    let remaining_images = total.saturating_sub(done) as f64;
    let remaining = if done > 0 {
        elapsed.map(|elapsed| elapsed.mul_f64(remaining_images / done as f64))
    } else {
        None
    };
    [elapsed, remaining].map(|time| time?.try_into().ok())
}

#[cfg(test)]
mod tests {
    use std::time::Duration;

    use omma_proto_internal::v1 as node;

    use super::*;

    fn map() -> ClusterMap {
        let begin_time = Some(SystemTime::UNIX_EPOCH.into());
        let active_move = ReplicaMove {
            from_node_id: 1,
            to_node_id: 3,
            begin_time,
            ..Default::default()
        };
        let group = |group_id: u32, first, last, active_move| node::Group {
            group_id,
            slots: vec![node::SlotRange { first, last }],
            replicas: vec![1, 2],
            r#move: active_move,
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
            groups: vec![group(1, 0, 99, None), group(2, 100, 4095, Some(active_move))],
            ..Default::default()
        })
        .unwrap()
    }

    fn response(
        image_count: u64,
        received_count: u64,
        applied_index: u64,
        is_complete: bool,
    ) -> node::GetNodeStatusResponse {
        let digest = if is_complete { vec![1] } else { vec![] };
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

    fn progress_with(new_replica: Option<node::GetNodeStatusResponse>) -> pb::Move {
        let mut responses = NodeStatuses::from([(1, response(400, 0, 5000, true)), (2, response(400, 0, 4999, true))]);
        if let Some(status) = new_replica {
            responses.insert(3, status);
        }
        let mut moves = replica_moves(&map(), &responses, SystemTime::UNIX_EPOCH + Duration::from_secs(30));
        assert_eq!(moves.len(), 1);
        moves.remove(0)
    }

    #[test]
    fn the_phase_depends_on_the_new_replica() {
        let progress = progress_with(None);
        assert_eq!(
            (
                progress.group_id,
                progress.from_node_id,
                progress.to_node_id,
                progress.phase()
            ),
            (2, 1, 3, pb::MovePhase::Waiting)
        );
        assert_eq!((progress.total, progress.remaining), (400, None));
        let progress = progress_with(Some(response(0, 100, 0, false)));
        assert_eq!((progress.phase(), progress.done), (pb::MovePhase::Copying, 100));
        assert_eq!(
            (progress.elapsed.unwrap().seconds, progress.remaining.unwrap().seconds),
            (30, 90)
        );
        assert_eq!(
            progress_with(Some(response(400, 0, 100, true))).phase(),
            pb::MovePhase::Copying,
            "the new replica has not caught up with the log"
        );
        assert_eq!(
            progress_with(Some(response(400, 0, 4990, true))).phase(),
            pb::MovePhase::Switching
        );
    }

    #[test]
    fn slots_move_from_group_to_group() {
        let mut map = map();
        let slots = vec![node::SlotRange { first: 100, last: 1098 }];
        let begin_time = Some(SystemTime::UNIX_EPOCH.into());
        let active_move = |switched| SlotMove {
            move_id: 4,
            from_group_id: 2,
            to_group_id: 1,
            slots: slots.clone(),
            switched,
            begin_time,
        };
        let status_with = |group_id, state: SlotState, copied_images| {
            let mut node_status = response(400, 0, 9, true);
            let stored_move = StoredSlotMove {
                move_id: 4,
                state: state.into(),
                copied_count: copied_images,
                ..Default::default()
            };
            node_status.replicas[0].group_id = group_id;
            node_status.replicas[0].slot_move = Some(stored_move);
            node_status
        };
        let progress_with = |map: &ClusterMap, responses| {
            slot_moves(map, &responses, SystemTime::UNIX_EPOCH + Duration::from_secs(30)).remove(0)
        };
        map.slot_moves = vec![active_move(false)];
        assert_eq!(
            progress_with(&map, NodeStatuses::new()).phase(),
            pb::SlotMovePhase::Waiting
        );
        let responses = |state, copied_images| {
            NodeStatuses::from([
                (1, status_with(2, state, 0)),
                (2, status_with(1, SlotState::Arriving, copied_images)),
            ])
        };
        let progress = progress_with(&map, responses(SlotState::Leaving, 25));
        assert_eq!(
            (progress.phase(), progress.slot_count, progress.done, progress.total),
            (pb::SlotMovePhase::Copying, 999, 25, 100)
        );
        assert_eq!(progress.remaining.unwrap().seconds, 90);
        assert_eq!(
            progress_with(&map, responses(SlotState::Frozen, 99)).phase(),
            pb::SlotMovePhase::Switching
        );
        map.slot_moves = vec![active_move(true)];
        assert_eq!(
            progress_with(&map, responses(SlotState::Gone, 99)).phase(),
            pb::SlotMovePhase::Clearing
        );
    }

    #[test]
    fn a_move_that_begins_in_the_future_has_no_duration() {
        let responses = NodeStatuses::new();
        let progress = &replica_moves(&map(), &responses, SystemTime::UNIX_EPOCH - Duration::from_secs(5))[0];
        assert_eq!((progress.elapsed, progress.remaining, progress.total), (None, None, 0));
    }
}
