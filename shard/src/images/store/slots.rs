//! Which slots a group serves (pure). Only the group's own log decides this, so that neither an old cluster map nor a
//! clock can let two groups write the same slot.
//!
//! A slot that has never moved is served whenever the cluster map sends requests for it. A slot that moves goes through
//! the states of [`SlotState`]. Each replicated step enters the next one; steps that are late, repeated or too early
//! are refused.

use omma_common::slot::{SLOTS, SlotSet};
use omma_proto::internal::v1::{
    SlotAction, SlotCursor, SlotHold, SlotRange, SlotState, StepSlots, StoredSlotMove, StoredSlots,
};

/// The states of a group's slots, and the slot move in which it takes part.
#[derive(Debug, Clone, Default, PartialEq)]
pub(in crate::images) struct Slots {
    /// The state of each slot; `None` until a slot moves for the first time.
    states: Option<Box<[SlotState]>>,
    pub(in crate::images) current_move: Option<StoredSlotMove>,
    pub(in crate::images) last_move_id: u64,
    /// Slots that have moved and may still have records here.
    held_slots: SlotSet,
}

/// The slots of `ranges`.
pub fn slot_set(ranges: &[SlotRange]) -> SlotSet {
    let mut set = SlotSet::default();
    let within = |slot: u32| u16::try_from(slot).unwrap_or(u16::MAX);
    ranges
        .iter()
        .for_each(|range| set.insert_all(within(range.first)..=within(range.last)));
    set
}

/// The slots as the fewest possible ranges.
pub(crate) fn slot_ranges(set: &SlotSet) -> Vec<SlotRange> {
    set.ranges()
        .into_iter()
        .map(|(first, last)| SlotRange {
            first: first.into(),
            last: last.into(),
        })
        .collect()
}

impl Slots {
    pub(in crate::images) fn from_stored(stored: StoredSlots) -> Self {
        let mut slots = Self {
            current_move: stored.r#move,
            last_move_id: stored.last_move_id,
            ..Self::default()
        };
        for hold in &stored.holds {
            slots.set(&slot_set(hold.slots.as_slice()), hold.state());
        }
        slots
    }

    pub(in crate::images) fn to_stored(&self) -> StoredSlots {
        let mut holds: Vec<SlotHold> = Vec::new();
        for (slot, state) in (0u32..).zip(self.states.iter().flat_map(|s| s.iter().copied())) {
            let state = state as i32;
            match holds.last_mut() {
                Some(SlotHold {
                    slots: Some(range),
                    state: last,
                }) if *last == state => range.last = slot,
                _ => holds.push(SlotHold {
                    slots: Some(SlotRange {
                        first: slot,
                        last: slot,
                    }),
                    state,
                }),
            }
        }
        holds.retain(|hold| hold.state() != SlotState::Unspecified);
        StoredSlots {
            holds,
            r#move: self.current_move.clone(),
            last_move_id: self.last_move_id,
        }
    }

    pub(in crate::images) fn state(&self, slot: u16) -> SlotState {
        let states = self.states.as_ref();
        states
            .and_then(|s| s.get(usize::from(slot)).copied())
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

    /// Whether all slots of `asked` may be read.
    pub(in crate::images) fn are_readable(&self, asked: &SlotSet) -> bool {
        self.states.is_none() || asked.iter().all(|slot| self.is_readable(slot))
    }

    /// All slots that may be read.
    pub(in crate::images) fn readable_slots(&self) -> SlotSet {
        (0..SLOTS).filter(|slot| self.is_readable(*slot)).collect()
    }

    /// Whether the group may hold records of slots outside `asked`.
    pub(in crate::images) fn holds_records_outside(&self, asked: &SlotSet) -> bool {
        !self.held_slots.is_subset(asked)
    }

    /// Whether an image can be new although other images of its request are known. Either its slot came from another
    /// group, which may have got that part of the request first; or the slot is not writable here, and the write is
    /// refused later.
    pub(in crate::images) fn may_be_new(&self, slot: u16) -> bool {
        self.state(slot) == SlotState::Owned || !self.is_writable(slot)
    }

    /// Applies a step from log `index`. `None`: it is not the next one, and has no effect.
    pub(in crate::images) fn step(&mut self, index: u64, step: &StepSlots) -> Option<()> {
        let (next, before) = match step.action() {
            SlotAction::Leave | SlotAction::Arrive => return self.begin_move(index, step),
            SlotAction::Freeze => (SlotState::Frozen, SlotState::Leaving),
            SlotAction::Release => (SlotState::Gone, SlotState::Frozen),
            SlotAction::Accept => (SlotState::Accepted, SlotState::Arriving),
            SlotAction::Open => (SlotState::Owned, SlotState::Accepted),
            SlotAction::Forget => (SlotState::Gone, SlotState::Gone),
            SlotAction::Unspecified => return None,
        };
        let current_move = self
            .current_move
            .as_mut()
            .filter(|m| m.move_id == step.move_id && m.state() == before)?;
        if step.action() == SlotAction::Accept {
            let cursor = current_move.cursor.unwrap_or_default();
            if cursor.until != 0 || cursor.index < step.imported_index {
                return None;
            }
        }
        current_move.set_state(next);
        current_move.step_index = index;
        let slots = slot_set(&current_move.slots);
        if matches!(step.action(), SlotAction::Open | SlotAction::Forget) {
            self.current_move = None;
        }
        self.set(&slots, next);
        Some(())
    }

    fn begin_move(&mut self, index: u64, step: &StepSlots) -> Option<()> {
        let slots = slot_set(&step.slots);
        let (leaves, state) = match step.action() {
            SlotAction::Leave => (true, SlotState::Leaving),
            _ => (false, SlotState::Arriving),
        };
        // The source must own the slots, and the target must not.
        let fits = |slot| match self.state(slot) {
            SlotState::Unspecified => true,
            SlotState::Owned => leaves,
            SlotState::Gone => !leaves,
            _ => false,
        };
        let next = self.current_move.is_none() && step.move_id > self.last_move_id;
        if !next || slots.is_empty() || !slots.iter().all(fits) {
            return None;
        }
        self.last_move_id = step.move_id;
        self.current_move = Some(StoredSlotMove {
            move_id: step.move_id,
            slots: step.slots.clone(),
            state: state.into(),
            step_index: index,
            cursor: (!leaves).then(SlotCursor::default),
            copied: 0,
        });
        self.set(&slots, state);
        Some(())
    }

    /// Accepts a batch of `records` that covers `from` to `to`, if it is the next one. Returns the arriving slots.
    pub(in crate::images) fn import(
        &mut self,
        move_id: u64,
        from: SlotCursor,
        to: SlotCursor,
        records: usize,
    ) -> Option<SlotSet> {
        let is_it = |m: &&mut StoredSlotMove| {
            m.move_id == move_id && m.state() == SlotState::Arriving && m.cursor.unwrap_or_default() == from
        };
        let current_move = self.current_move.as_mut().filter(is_it)?;
        current_move.cursor = Some(to);
        current_move.copied += records as u64;
        Some(slot_set(&current_move.slots))
    }

    fn set(&mut self, slots: &SlotSet, state: SlotState) {
        let states = self
            .states
            .get_or_insert_with(|| vec![SlotState::Unspecified; SLOTS.into()].into());
        for slot in slots.iter() {
            states[usize::from(slot)] = state;
        }
        // Released slots count until their records are purged.
        let leaving = self
            .current_move
            .as_ref()
            .map(|m| slot_set(&m.slots))
            .unwrap_or_default();
        let holds = |slot: &u16| match self.state(*slot) {
            SlotState::Unspecified => false,
            SlotState::Gone => leaving.contains(*slot),
            _ => true,
        };
        self.held_slots = (0..SLOTS).filter(holds).collect();
    }
}

#[cfg(test)]
mod tests {
    use SlotAction::*;

    use super::*;

    fn step(slots: &mut Slots, move_id: u64, action: SlotAction) -> bool {
        let ranges = vec![SlotRange { first: 10, last: 19 }];
        slots
            .step(
                7,
                &StepSlots {
                    move_id,
                    action: action.into(),
                    slots: ranges,
                    imported_index: 5,
                },
            )
            .is_some()
    }

    fn at(index: u64, until: u64) -> SlotCursor {
        SlotCursor {
            index,
            until,
            ..SlotCursor::default()
        }
    }

    #[test]
    fn the_source_gives_up_writes_before_reads() {
        let mut s = Slots::default();
        assert!(!step(&mut s, 1, Freeze) && step(&mut s, 1, Leave) && !step(&mut s, 1, Leave));
        assert!(s.is_readable(10) && s.is_writable(19) && s.is_writable(20) && !step(&mut s, 2, Arrive));
        assert!(!step(&mut s, 1, Release) && !step(&mut s, 2, Freeze) && step(&mut s, 1, Freeze));
        assert!(s.is_readable(10) && !s.is_writable(10) && s.is_writable(20));
        assert!(step(&mut s, 1, Release) && !s.is_readable(10) && s.holds_records_outside(&SlotSet::default()));
        assert!(step(&mut s, 1, Forget) && !s.is_readable(10) && !s.holds_records_outside(&SlotSet::default()));
        assert!(!step(&mut s, 1, Leave), "a move is not begun again");
        assert!(!step(&mut s, 2, Leave), "what is not here cannot leave");
        assert_eq!(Slots::from_stored(s.to_stored()), s);
    }

    #[test]
    fn the_target_serves_once_the_import_is_complete() {
        let mut s = Slots::default();
        assert!(step(&mut s, 3, Arrive) && !s.is_readable(10) && !s.is_writable(10));
        assert!(!step(&mut s, 3, Accept), "nothing was imported");
        assert!(s.import(3, at(0, 0), at(0, 5), 2).is_some() && !step(&mut s, 3, Accept));
        assert_eq!(s.import(3, at(0, 0), at(0, 5), 2), None, "twice");
        assert!(s.import(3, at(0, 5), at(5, 0), 2).is_some() && !step(&mut s, 3, Open) && step(&mut s, 3, Accept));
        assert!(s.is_readable(10) && !s.is_writable(10) && s.import(3, at(5, 0), at(6, 0), 1).is_none());
        assert_eq!(Slots::from_stored(s.to_stored()), s);
        assert!(step(&mut s, 3, Open) && s.is_writable(10) && s.may_be_new(10) && !s.may_be_new(9));
        // And back again.
        assert!(
            step(&mut s, 4, Leave) && step(&mut s, 4, Freeze) && step(&mut s, 4, Release) && step(&mut s, 4, Forget)
        );
        assert!(step(&mut s, 5, Arrive) && s.current_move.as_ref().unwrap().copied == 0);
    }

    #[test]
    fn requested_slots_must_be_readable() {
        let mut s = Slots::default();
        let all: SlotSet = (0..SLOTS).collect();
        assert!(s.are_readable(&all) && s.readable_slots() == all && !s.holds_records_outside(&SlotSet::default()));
        step(&mut s, 1, Arrive);
        assert!(!s.are_readable(&all) && s.are_readable(&(20..30).collect()));
        assert!(s.holds_records_outside(&(20..30).collect()) && !s.holds_records_outside(&(5..30).collect()));
        assert_eq!(s.readable_slots().len(), usize::from(SLOTS) - 10);
    }
}
