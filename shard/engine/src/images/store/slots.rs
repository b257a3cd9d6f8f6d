//! Tracks which hash slots a group serves. This module does no I/O.
//!
//! Every image ID hashes to a *slot*. Resharding *moves* slots, with their images, from a source to a target shard
//! group. The *cluster map* is the routing table from slots to groups.
//!
//! Only the group's own Raft log decides ownership, so neither a stale cluster map nor clock skew can make two groups
//! accept writes for the same slot.
//!
//! A slot that has never moved is served whenever the cluster map routes requests for it to this group. A slot that
//! moves passes through these [`SlotState`]s, one replicated [`SlotAction`] at a time:
//!
//! | group | action | resulting state | serves |
//! |---|---|---|---|
//! | source | `Leave` | `Leaving` | reads and writes, while the images are copied |
//! | target | `Arrive` | `Arriving` | nothing, while it imports the images |
//! | source | `Freeze` | `Frozen` | reads |
//! | target | `Accept` | `Accepted` | reads |
//! | source | `Release` | `Gone` | nothing |
//! | target | `Open` | `Owned`, and its move ends | reads and writes |
//! | source | `Forget` | `Gone`, and its move ends | nothing |
//!
//! Steps that are repeated or out of order are rejected.

use omma_cluster::slot::slot_set;
use omma_cluster::slot::{SLOT_COUNT, SlotSet};
use omma_proto_internal::v1::{
    AdvanceSlotMove, ResetSlots, SlotAction, SlotCursor, SlotOwnership, SlotRange, SlotState, StoredSlotMove,
    StoredSlots,
};
use omma_raft::LogIndex;

/// The states of a group's slots, and the slot move in which it takes part.
#[derive(Debug, Clone, Default, PartialEq)]
pub(in crate::images) struct Slots {
    /// The state of each slot; `None` until a slot moves for the first time.
    states: Option<Box<[SlotState]>>,
    /// The move in progress, if any.
    pub(in crate::images) current_move: Option<StoredSlotMove>,
    /// ID of the most recent move that this group started. Move IDs must increase.
    pub(in crate::images) last_move_id: u64,
    /// The slots that have taken part in a move, and for which this group may have records.
    moved_slots_with_records: SlotSet,
}

impl Slots {
    pub(in crate::images) fn from_stored(stored: StoredSlots) -> Self {
        let mut slots = Self {
            current_move: stored.r#move,
            last_move_id: stored.last_move_id,
            ..Self::default()
        };
        for run in &stored.ownerships {
            slots.set(&slot_set(run.slots.as_slice()), run.state());
        }
        slots
    }

    /// Encodes the states as runs of consecutive slots. Slots that have never moved are omitted.
    pub(in crate::images) fn to_stored(&self) -> StoredSlots {
        let mut runs: Vec<SlotOwnership> = Vec::new();
        for (slot, state) in (0u32..).zip(self.states.iter().flat_map(|states| states.iter().copied())) {
            let state = state as i32;
            match runs.last_mut() {
                Some(SlotOwnership {
                    slots: Some(range),
                    state: last_state,
                }) if *last_state == state => range.last = slot,
                _ => runs.push(SlotOwnership {
                    slots: Some(SlotRange {
                        first: slot,
                        last: slot,
                    }),
                    state,
                }),
            }
        }
        runs.retain(|run| run.state() != SlotState::Unspecified);
        StoredSlots {
            ownerships: runs,
            r#move: self.current_move.clone(),
            last_move_id: self.last_move_id,
        }
    }

    /// The state of `slot`, which is `Unspecified` if the slot has never moved.
    pub(in crate::images) fn state(&self, slot: u16) -> SlotState {
        self.states
            .as_ref()
            .and_then(|states| states.get(usize::from(slot)).copied())
            .unwrap_or(SlotState::Unspecified)
    }

    /// Whether images of the slot may be written.
    pub(in crate::images) fn is_writable(&self, slot: u16) -> bool {
        matches!(
            self.state(slot),
            SlotState::Unspecified | SlotState::Owned | SlotState::Leaving
        )
    }

    /// Whether images of the slot may be read.
    pub(in crate::images) fn is_readable(&self, slot: u16) -> bool {
        self.is_writable(slot) || matches!(self.state(slot), SlotState::Accepted | SlotState::Frozen)
    }

    /// Whether all `requested` slots may be read.
    pub(in crate::images) fn are_readable(&self, requested: &SlotSet) -> bool {
        self.states.is_none() || requested.iter().all(|slot| self.is_readable(slot))
    }

    /// All slots that may be read.
    pub(in crate::images) fn readable_slots(&self) -> SlotSet {
        (0..SLOT_COUNT).filter(|slot| self.is_readable(*slot)).collect()
    }

    /// Whether the group may hold records of slots outside `requested`.
    pub(in crate::images) fn holds_records_outside(&self, requested: &SlotSet) -> bool {
        !self.moved_slots_with_records.is_subset(requested)
    }

    /// Whether a retry may contain an image in `slot` that this group did not see in the request's earlier attempts.
    ///
    /// Such an image normally means that the client has reused the request ID for a different request, which is an
    /// error. The image is allowed in two cases:
    ///
    /// - The slot has moved here, so the earlier attempt may have sent the image to the slot's previous owner.
    /// - The slot is not writable here. A later check then rejects the write.
    pub(in crate::images) fn allows_new_image_in_retry(&self, slot: u16) -> bool {
        self.state(slot) == SlotState::Owned || !self.is_writable(slot)
    }

    /// Applies the step at log `index`. Returns `None`, and changes nothing, if the step is out of order.
    pub(in crate::images) fn apply_step(&mut self, index: LogIndex, step: &AdvanceSlotMove) -> Option<()> {
        let (required_state, next_state) = match step.action() {
            SlotAction::Leave | SlotAction::Arrive => return self.begin_move(index, step),
            SlotAction::Freeze => (SlotState::Leaving, SlotState::Frozen),
            SlotAction::Release => (SlotState::Frozen, SlotState::Gone),
            SlotAction::Accept => (SlotState::Arriving, SlotState::Accepted),
            SlotAction::Open => (SlotState::Accepted, SlotState::Owned),
            SlotAction::Forget => (SlotState::Gone, SlotState::Gone),
            SlotAction::Unspecified => return None,
        };

        let current_move = self.current_move.as_mut()?;
        if current_move.move_id != step.move_id || current_move.state() != required_state {
            return None;
        }
        if step.action() == SlotAction::Accept {
            let cursor = current_move.cursor.unwrap_or_default();
            // The target copies the source's changes in passes. `pass_end_index` is the index in the source's log at
            // which the current pass ends, or 0 if no pass is running. The import is complete if no pass is running,
            // and all changes up to the source's log index `step.imported_index` have been copied.
            let is_import_complete = cursor.pass_end_index == 0 && cursor.imported_index >= step.imported_index;
            if !is_import_complete {
                return None;
            }
        }

        current_move.set_state(next_state);
        current_move.step_index = index.0;
        let slots = slot_set(&current_move.slots);
        if matches!(step.action(), SlotAction::Open | SlotAction::Forget) {
            self.current_move = None;
        }
        self.set(&slots, next_state);
        Some(())
    }

    /// Applies the ownership that a recovery from quorum loss has decided on. Released slots enter the last phase of a
    /// move, in which their records are purged. Returns `None`, and changes nothing, if the command is outdated.
    pub(in crate::images) fn reset(&mut self, index: LogIndex, reset: &ResetSlots) -> Option<()> {
        if reset.last_move_id <= self.last_move_id {
            return None;
        }

        let released_slots = slot_set(&reset.released_slots);
        self.last_move_id = reset.last_move_id;
        self.current_move = (!released_slots.is_empty()).then(|| StoredSlotMove {
            move_id: reset.move_id,
            slots: reset.released_slots.clone(),
            state: SlotState::Gone.into(),
            step_index: index.0,
            ..StoredSlotMove::default()
        });
        self.set(&released_slots, SlotState::Gone);
        self.set(&slot_set(&reset.owned_slots), SlotState::Owned);
        Some(())
    }

    /// Starts a move as its source (`Leave`) or target (`Arrive`). Returns `None` if the move cannot start.
    fn begin_move(&mut self, index: LogIndex, step: &AdvanceSlotMove) -> Option<()> {
        let slots = slot_set(&step.slots);
        let is_source = step.action() == SlotAction::Leave;
        let state = if is_source {
            SlotState::Leaving
        } else {
            SlotState::Arriving
        };

        // The source must own the slots, and the target must not.
        let can_move = |slot| match self.state(slot) {
            SlotState::Unspecified => true,
            SlotState::Owned => is_source,
            SlotState::Gone => !is_source,
            _ => false,
        };
        let is_next_move = self.current_move.is_none() && step.move_id > self.last_move_id;
        if !is_next_move || slots.is_empty() || !slots.iter().all(can_move) {
            return None;
        }

        self.last_move_id = step.move_id;
        self.current_move = Some(StoredSlotMove {
            move_id: step.move_id,
            slots: step.slots.clone(),
            state: state.into(),
            step_index: index.0,
            cursor: (!is_source).then(SlotCursor::default),
            copied_count: 0,
        });
        self.set(&slots, state);
        Some(())
    }

    /// Advances the import cursor from `from` to `to` for a batch of `record_count` records, and returns the arriving
    /// slots.
    ///
    /// Returns `None`, and changes nothing, unless this is the next batch of the current move.
    pub(in crate::images) fn advance_import(
        &mut self,
        move_id: u64,
        from: SlotCursor,
        to: SlotCursor,
        record_count: usize,
    ) -> Option<SlotSet> {
        let current_move = self.current_move.as_mut()?;
        let is_next_batch = current_move.move_id == move_id
            && current_move.state() == SlotState::Arriving
            && current_move.cursor.unwrap_or_default() == from;
        if !is_next_batch {
            return None;
        }

        current_move.cursor = Some(to);
        current_move.copied_count += record_count as u64;
        Some(slot_set(&current_move.slots))
    }

    /// Sets the state of `slots`, and recomputes `moved_slots_with_records`.
    fn set(&mut self, slots: &SlotSet, state: SlotState) {
        let states = self
            .states
            .get_or_insert_with(|| vec![SlotState::Unspecified; SLOT_COUNT.into()].into());
        for slot in slots.iter() {
            states[usize::from(slot)] = state;
        }

        // The source deletes the records of released slots in the last phase of a move, so they may exist until the
        // move ends.
        let moving_slots = self
            .current_move
            .as_ref()
            .map(|current_move| slot_set(&current_move.slots))
            .unwrap_or_default();
        let may_have_records = |slot: &u16| match self.state(*slot) {
            SlotState::Unspecified => false,
            SlotState::Gone => moving_slots.contains(*slot),
            _ => true,
        };
        self.moved_slots_with_records = (0..SLOT_COUNT).filter(may_have_records).collect();
    }
}

#[cfg(test)]
mod tests {
    use SlotAction::*;

    use super::*;

    /// Applies a step to slots 10 to 19, and returns whether it was accepted.
    fn try_step(slots: &mut Slots, move_id: u64, action: SlotAction) -> bool {
        let ranges = vec![SlotRange { first: 10, last: 19 }];
        slots
            .apply_step(
                LogIndex(7),
                &AdvanceSlotMove {
                    move_id,
                    action: action.into(),
                    slots: ranges,
                    imported_index: 5,
                },
            )
            .is_some()
    }

    fn cursor(imported_index: u64, pass_end_index: u64) -> SlotCursor {
        SlotCursor {
            imported_index,
            pass_end_index,
            ..SlotCursor::default()
        }
    }

    #[test]
    fn the_source_stops_writes_before_it_stops_reads() {
        let mut slots = Slots::default();
        assert!(!try_step(&mut slots, 1, Freeze) && try_step(&mut slots, 1, Leave) && !try_step(&mut slots, 1, Leave));
        assert!(
            slots.is_readable(10) && slots.is_writable(19) && slots.is_writable(20) && !try_step(&mut slots, 2, Arrive)
        );
        assert!(!try_step(&mut slots, 1, Release) && !try_step(&mut slots, 2, Freeze));
        assert!(try_step(&mut slots, 1, Freeze));
        assert!(slots.is_readable(10) && !slots.is_writable(10) && slots.is_writable(20));
        assert!(try_step(&mut slots, 1, Release));
        assert!(!slots.is_readable(10) && slots.holds_records_outside(&SlotSet::default()));
        assert!(try_step(&mut slots, 1, Forget));
        assert!(!slots.is_readable(10) && !slots.holds_records_outside(&SlotSet::default()));
        assert!(!try_step(&mut slots, 1, Leave), "a finished move cannot restart");
        assert!(
            !try_step(&mut slots, 2, Leave),
            "a group cannot export slots that it does not own"
        );
        assert_eq!(Slots::from_stored(slots.to_stored()), slots);
    }

    #[test]
    fn the_target_serves_once_the_import_is_complete() {
        let mut slots = Slots::default();
        assert!(try_step(&mut slots, 3, Arrive) && !slots.is_readable(10) && !slots.is_writable(10));
        assert!(!try_step(&mut slots, 3, Accept), "nothing was imported");
        assert!(slots.advance_import(3, cursor(0, 0), cursor(0, 5), 2).is_some() && !try_step(&mut slots, 3, Accept));
        assert_eq!(
            slots.advance_import(3, cursor(0, 0), cursor(0, 5), 2),
            None,
            "a repeated batch is rejected"
        );
        assert!(
            slots.advance_import(3, cursor(0, 5), cursor(5, 0), 2).is_some()
                && !try_step(&mut slots, 3, Open)
                && try_step(&mut slots, 3, Accept)
        );
        assert!(
            slots.is_readable(10)
                && !slots.is_writable(10)
                && slots.advance_import(3, cursor(5, 0), cursor(6, 0), 1).is_none()
        );
        assert_eq!(Slots::from_stored(slots.to_stored()), slots);
        assert!(
            try_step(&mut slots, 3, Open)
                && slots.is_writable(10)
                && slots.allows_new_image_in_retry(10)
                && !slots.allows_new_image_in_retry(9)
        );

        // Move the slots away, and then start to move them back.
        assert!(
            try_step(&mut slots, 4, Leave)
                && try_step(&mut slots, 4, Freeze)
                && try_step(&mut slots, 4, Release)
                && try_step(&mut slots, 4, Forget)
        );
        assert!(try_step(&mut slots, 5, Arrive) && slots.current_move.as_ref().unwrap().copied_count == 0);
    }

    #[test]
    fn requested_slots_must_be_readable() {
        let mut slots = Slots::default();
        let all_slots: SlotSet = (0..SLOT_COUNT).collect();
        assert!(
            slots.are_readable(&all_slots)
                && slots.readable_slots() == all_slots
                && !slots.holds_records_outside(&SlotSet::default())
        );
        try_step(&mut slots, 1, Arrive);
        assert!(!slots.are_readable(&all_slots) && slots.are_readable(&(20..30).collect()));
        assert!(slots.holds_records_outside(&(20..30).collect()) && !slots.holds_records_outside(&(5..30).collect()));
        assert_eq!(slots.readable_slots().len(), usize::from(SLOT_COUNT) - 10);
    }
}
