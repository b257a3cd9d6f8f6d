//! Decides the next step of a slot move from the states of its source and target groups.
//!
//! This module does no I/O. The leader that drives the move calls [`next_action`] and executes the result.
//!
//! Image IDs hash to *slots*, and a *slot move* transfers some slots, with their images, to another shard group:
//!
//! 1. `Leave` and `Arrive` start the move on the source and the target. The target then copies the images.
//! 2. `Freeze` blocks writes on the source, so that the target can copy the last changes.
//! 3. `Accept` lets the target serve reads. The cluster map (the routing table) is then *switched* to the target.
//! 4. `Release` stops reads on the source, whose slots are now `Gone`. `Open` lets the target serve writes.
//! 5. The source deletes the moved images, and `Forget` removes its record of the move.
//!
//! [`crate::images::slots`] lists the state that results from each action.

use omma_proto_internal::v1::{AdvanceSlotMoveResponse, SlotAction, SlotCursor, SlotMove, SlotState};

/// One of the two groups in a slot move.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum MoveSide {
    /// The group that gives the slots away.
    Source,
    /// The group that receives the slots.
    Target,
}

/// The next thing to do in a slot move.
#[derive(Debug, Clone, Copy, PartialEq)]
pub enum MoveAction {
    /// Propose a step to one of the groups.
    Step(MoveSide, SlotAction),
    /// Copy the next batch of changes, starting at this cursor.
    Copy(SlotCursor),
    /// Assign the slots to the target in the cluster map. Holds the log index at which the target accepted them.
    UpdateClusterMap(u64),
    /// Delete the moved images from the source.
    Purge,
    /// Both groups have finished the move.
    End,
    /// Do nothing for now.
    Wait,
}

/// A group's state in the move `id`: `None` if it has not started the move, and `final_state` if it has completed it.
///
/// A group that has completed a move no longer reports it, but still reports its ID as `last_move_id`.
fn state_in_move(id: u64, report: &AdvanceSlotMoveResponse, final_state: SlotState) -> Option<SlotState> {
    match &report.r#move {
        Some(current) if current.move_id == id => Some(current.state()),
        _ if report.last_move_id >= id => Some(final_state),
        _ => None,
    }
}

/// Decides the next action from the states that both groups report.
///
/// - `is_paused`: resharding is paused. From `Freeze` until `Open`, the move continues anyway, because pausing there
///   would leave writes to the slots blocked.
/// - `is_caught_up`: the target has copied nearly everything.
/// - `is_purged`: the source has deleted the moved images.
///
/// Reads are available throughout, because both groups serve them while the cluster map changes.
pub fn next_action(
    slot_move: &SlotMove,
    is_paused: bool,
    is_caught_up: bool,
    is_purged: bool,
    source: &AdvanceSlotMoveResponse,
    target: &AdvanceSlotMoveResponse,
) -> MoveAction {
    use SlotState::{Accepted, Arriving, Frozen, Gone, Leaving, Owned};
    let source_finished = source
        .r#move
        .as_ref()
        .is_none_or(|current| current.move_id != slot_move.move_id);
    let cursor = target
        .r#move
        .as_ref()
        .and_then(|current| current.cursor)
        .unwrap_or_default();
    // The log index at which a group entered its current state.
    let step_index = |report: &AdvanceSlotMoveResponse| report.r#move.as_ref().map_or(0, |current| current.step_index);

    let source_state = state_in_move(slot_move.move_id, source, Gone);
    let target_state = state_in_move(slot_move.move_id, target, Owned);
    match (source_state, target_state) {
        (None, _) if is_paused => MoveAction::Wait,
        (None, _) => MoveAction::Step(MoveSide::Source, SlotAction::Leave),
        (Some(Leaving), _) if is_paused => MoveAction::Wait,
        (Some(_), None) => MoveAction::Step(MoveSide::Target, SlotAction::Arrive),
        (Some(Leaving), Some(Arriving)) if is_caught_up => MoveAction::Step(MoveSide::Source, SlotAction::Freeze),
        (Some(Leaving), Some(Arriving)) => MoveAction::Copy(cursor),
        // The target copies changes in passes, and `pass_end_index` is 0 between two passes. Accept once a finished
        // pass includes every write before the freeze.
        (Some(Frozen), Some(Arriving)) if cursor.pass_end_index == 0 && cursor.imported_index >= step_index(source) => {
            MoveAction::Step(MoveSide::Target, SlotAction::Accept)
        }
        (Some(Frozen), Some(Arriving)) => MoveAction::Copy(cursor),
        (Some(Frozen), Some(Accepted)) if !slot_move.switched => MoveAction::UpdateClusterMap(step_index(target)),
        (Some(Frozen), Some(Accepted)) => MoveAction::Step(MoveSide::Source, SlotAction::Release),
        (Some(Gone), Some(Accepted)) => MoveAction::Step(MoveSide::Target, SlotAction::Open),
        (Some(Gone), Some(Owned)) if source_finished => MoveAction::End,
        (Some(Gone), Some(Owned)) if is_paused => MoveAction::Wait,
        (Some(Gone), Some(Owned)) if is_purged => MoveAction::Step(MoveSide::Source, SlotAction::Forget),
        (Some(Gone), Some(Owned)) => MoveAction::Purge,
        // No sequence of steps leads to another combination, but the two reports may be from different times.
        _ => MoveAction::Wait,
    }
}

#[cfg(test)]
mod tests {
    use omma_proto_internal::v1::StoredSlotMove;

    use super::*;

    /// The report of a group that entered `state` at `step_index`, and has imported up to the source's log `index`.
    fn report(state: SlotState, step_index: u64, index: u64) -> AdvanceSlotMoveResponse {
        let cursor = Some(SlotCursor {
            imported_index: index,
            ..SlotCursor::default()
        });
        let current = StoredSlotMove {
            move_id: 7,
            state: state.into(),
            step_index,
            cursor,
            ..StoredSlotMove::default()
        };
        AdvanceSlotMoveResponse {
            r#move: Some(current),
            last_move_id: 7,
        }
    }

    /// The report of a group that has completed the move.
    fn done() -> AdvanceSlotMoveResponse {
        AdvanceSlotMoveResponse {
            r#move: None,
            last_move_id: 7,
        }
    }

    #[test]
    fn every_state_has_its_next_step() {
        use SlotState::{Accepted, Arriving, Frozen, Gone, Leaving};
        let not_started = AdvanceSlotMoveResponse {
            r#move: None,
            last_move_id: 6,
        };
        let slot_move = |switched| SlotMove {
            move_id: 7,
            switched,
            ..SlotMove::default()
        };
        let next =
            |switched, source: &_, target: &_| next_action(&slot_move(switched), false, false, false, source, target);
        let source = MoveSide::Source;
        let target = MoveSide::Target;

        assert_eq!(
            next(false, &not_started, &not_started),
            MoveAction::Step(source, SlotAction::Leave)
        );
        assert_eq!(
            next(false, &report(Leaving, 9, 0), &not_started),
            MoveAction::Step(target, SlotAction::Arrive)
        );
        let copy = |index| {
            MoveAction::Copy(SlotCursor {
                imported_index: index,
                ..SlotCursor::default()
            })
        };
        assert_eq!(next(false, &report(Leaving, 9, 0), &report(Arriving, 3, 8)), copy(8));
        let caught_up = next_action(
            &slot_move(false),
            false,
            true,
            false,
            &report(Leaving, 9, 0),
            &report(Arriving, 3, 8),
        );
        assert_eq!(caught_up, MoveAction::Step(source, SlotAction::Freeze));
        assert_eq!(next(false, &report(Frozen, 12, 0), &report(Arriving, 3, 11)), copy(11));
        assert_eq!(
            next(false, &report(Frozen, 12, 0), &report(Arriving, 3, 12)),
            MoveAction::Step(target, SlotAction::Accept)
        );
        assert_eq!(
            next(false, &report(Frozen, 12, 0), &report(Accepted, 5, 12)),
            MoveAction::UpdateClusterMap(5)
        );
        assert_eq!(
            next(true, &report(Frozen, 12, 0), &report(Accepted, 5, 12)),
            MoveAction::Step(source, SlotAction::Release)
        );
        assert_eq!(
            next(true, &report(Gone, 14, 0), &report(Accepted, 5, 12)),
            MoveAction::Step(target, SlotAction::Open)
        );
        assert_eq!(next(true, &report(Gone, 14, 0), &done()), MoveAction::Purge);
        let purged = next_action(&slot_move(true), false, false, true, &report(Gone, 14, 0), &done());
        assert_eq!(purged, MoveAction::Step(source, SlotAction::Forget));
        assert_eq!(next(true, &done(), &done()), MoveAction::End);
    }

    #[test]
    fn a_pause_is_ignored_while_writes_are_blocked() {
        use SlotState::{Accepted, Arriving, Frozen, Gone, Leaving};
        let slot_move = SlotMove {
            move_id: 7,
            switched: true,
            ..SlotMove::default()
        };
        let paused = |source: &_, target: &_| next_action(&slot_move, true, true, false, source, target);
        assert_eq!(
            paused(&report(Leaving, 9, 0), &report(Arriving, 3, 8)),
            MoveAction::Wait
        );
        for (source, target) in [(Frozen, Arriving), (Frozen, Accepted), (Gone, Accepted)] {
            assert_ne!(
                paused(&report(source, 12, 0), &report(target, 5, 0)),
                MoveAction::Wait,
                "{source:?} {target:?}"
            );
        }
        assert_eq!(paused(&report(Gone, 14, 0), &done()), MoveAction::Wait);
    }
}
