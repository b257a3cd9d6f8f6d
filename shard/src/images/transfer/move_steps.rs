//! The order of the steps that move slots from one group to another. Pure; `node/slots.rs` takes the steps.

use omma_proto::internal::v1::{SlotAction, SlotCursor, SlotMove, SlotState, StepSlotsResponse};

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum MoveSide {
    Source,
    Target,
}

/// What to do next in a move.
#[derive(Debug, Clone, Copy, PartialEq)]
pub(crate) enum MoveAction {
    Step(MoveSide, SlotAction),
    /// Copy changes from this cursor on.
    Copy(SlotCursor),
    /// Give the slots to the target in the map. The target accepted them at this index.
    Switch(u64),
    /// Let the source remove what is left.
    Purge,
    End,
    /// Do nothing for now.
    Wait,
}

/// The group's state in the move `id`; `None` if it has not begun, `finished` if it has finished. A finished group has no
/// move any more, but knows the last id.
fn stage(id: u64, report: &StepSlotsResponse, finished: SlotState) -> Option<SlotState> {
    match &report.r#move {
        Some(current) if current.move_id == id => Some(current.state()),
        _ if report.last_move_id >= id => Some(finished),
        _ => None,
    }
}

/// Decides what to do next from the reports of both groups. Once writes are held back, the move ignores a pause until they
/// are accepted again. Reads are served all the time: the target serves them before the map assigns the slots to it, and the
/// source until after that.
pub(crate) fn next_action(
    moving: &SlotMove,
    paused: bool,
    caught_up: bool,
    purged: bool,
    source: &StepSlotsResponse,
    target: &StepSlotsResponse,
) -> MoveAction {
    use SlotState::{Accepted, Arriving, Frozen, Gone, Leaving, Owned};
    let source_finished = source.r#move.as_ref().is_none_or(|m| m.move_id != moving.move_id);
    let cursor = target.r#move.as_ref().and_then(|m| m.cursor).unwrap_or_default();
    let index = |report: &StepSlotsResponse| report.r#move.as_ref().map_or(0, |m| m.step_index);
    match (
        stage(moving.move_id, source, Gone),
        stage(moving.move_id, target, Owned),
    ) {
        (None, _) if paused => MoveAction::Wait,
        (None, _) => MoveAction::Step(MoveSide::Source, SlotAction::Leave),
        (Some(Leaving), _) if paused => MoveAction::Wait,
        (Some(_), None) => MoveAction::Step(MoveSide::Target, SlotAction::Arrive),
        (Some(Leaving), Some(Arriving)) if caught_up => MoveAction::Step(MoveSide::Source, SlotAction::Freeze),
        (Some(Leaving), Some(Arriving)) => MoveAction::Copy(cursor),
        (Some(Frozen), Some(Arriving)) if cursor.until == 0 && cursor.index >= index(source) => {
            MoveAction::Step(MoveSide::Target, SlotAction::Accept)
        }
        (Some(Frozen), Some(Arriving)) => MoveAction::Copy(cursor),
        (Some(Frozen), Some(Accepted)) if !moving.switched => MoveAction::Switch(index(target)),
        (Some(Frozen), Some(Accepted)) => MoveAction::Step(MoveSide::Source, SlotAction::Release),
        (Some(Gone), Some(Accepted)) => MoveAction::Step(MoveSide::Target, SlotAction::Open),
        (Some(Gone), Some(Owned)) if source_finished => MoveAction::End,
        (Some(Gone), Some(Owned)) if paused => MoveAction::Wait,
        (Some(Gone), Some(Owned)) if purged => MoveAction::Step(MoveSide::Source, SlotAction::Forget),
        (Some(Gone), Some(Owned)) => MoveAction::Purge,
        // No sequence of steps leads here, but two reports from different times can look like it.
        _ => MoveAction::Wait,
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use omma_proto::internal::v1::StoredSlotMove;

    fn at(state: SlotState, step_index: u64, index: u64) -> StepSlotsResponse {
        let cursor = Some(SlotCursor {
            index,
            ..SlotCursor::default()
        });
        let current = StoredSlotMove {
            move_id: 7,
            state: state.into(),
            step_index,
            cursor,
            ..StoredSlotMove::default()
        };
        StepSlotsResponse {
            r#move: Some(current),
            last_move_id: 7,
        }
    }

    fn done() -> StepSlotsResponse {
        StepSlotsResponse {
            r#move: None,
            last_move_id: 7,
        }
    }

    #[test]
    fn every_state_has_its_next_step() {
        use SlotState::{Accepted, Arriving, Frozen, Gone, Leaving};
        let new = StepSlotsResponse {
            r#move: None,
            last_move_id: 6,
        };
        let moving = |switched| SlotMove {
            move_id: 7,
            switched,
            ..SlotMove::default()
        };
        let go = |switched, source: &_, target: &_| next_action(&moving(switched), false, false, false, source, target);
        let (source, target) = (MoveSide::Source, MoveSide::Target);
        assert_eq!(go(false, &new, &new), MoveAction::Step(source, SlotAction::Leave));
        assert_eq!(
            go(false, &at(Leaving, 9, 0), &new),
            MoveAction::Step(target, SlotAction::Arrive)
        );
        let copy = |index| {
            MoveAction::Copy(SlotCursor {
                index,
                ..SlotCursor::default()
            })
        };
        assert_eq!(go(false, &at(Leaving, 9, 0), &at(Arriving, 3, 8)), copy(8));
        let caught_up = next_action(
            &moving(false),
            false,
            true,
            false,
            &at(Leaving, 9, 0),
            &at(Arriving, 3, 8),
        );
        assert_eq!(caught_up, MoveAction::Step(source, SlotAction::Freeze));
        assert_eq!(go(false, &at(Frozen, 12, 0), &at(Arriving, 3, 11)), copy(11));
        assert_eq!(
            go(false, &at(Frozen, 12, 0), &at(Arriving, 3, 12)),
            MoveAction::Step(target, SlotAction::Accept)
        );
        assert_eq!(
            go(false, &at(Frozen, 12, 0), &at(Accepted, 5, 12)),
            MoveAction::Switch(5)
        );
        assert_eq!(
            go(true, &at(Frozen, 12, 0), &at(Accepted, 5, 12)),
            MoveAction::Step(source, SlotAction::Release)
        );
        assert_eq!(
            go(true, &at(Gone, 14, 0), &at(Accepted, 5, 12)),
            MoveAction::Step(target, SlotAction::Open)
        );
        assert_eq!(go(true, &at(Gone, 14, 0), &done()), MoveAction::Purge);
        let purged = next_action(&moving(true), false, false, true, &at(Gone, 14, 0), &done());
        assert_eq!(purged, MoveAction::Step(source, SlotAction::Forget));
        assert_eq!(go(true, &done(), &done()), MoveAction::End);
    }

    #[test]
    fn a_pause_never_holds_writes_back() {
        use SlotState::{Accepted, Arriving, Frozen, Gone, Leaving};
        let moving = SlotMove {
            move_id: 7,
            switched: true,
            ..SlotMove::default()
        };
        let paused = |source: &_, target: &_| next_action(&moving, true, true, false, source, target);
        assert_eq!(paused(&at(Leaving, 9, 0), &at(Arriving, 3, 8)), MoveAction::Wait);
        for (source, target) in [(Frozen, Arriving), (Frozen, Accepted), (Gone, Accepted)] {
            assert_ne!(
                paused(&at(source, 12, 0), &at(target, 5, 0)),
                MoveAction::Wait,
                "{source:?} {target:?}"
            );
        }
        assert_eq!(paused(&at(Gone, 14, 0), &done()), MoveAction::Wait);
    }
}
