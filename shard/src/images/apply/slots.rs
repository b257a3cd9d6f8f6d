//! Applies the commands that move slots between groups.

use std::sync::Arc;

use omma_common::slot::slot_of;
use omma_proto::internal::v1::{
    ImageOutcome, ImageRefusal, ImportRecords, PurgeRecords, SlotState, StepSlots, StoredOutcome,
};

use super::changes::PendingChanges;
use super::put::is_malformed;
use crate::format::message_with_checksum;
use crate::group::state_machine::StateError;
use crate::images::Expiry;
use crate::images::apply::command::refused;
use crate::images::store::slots::Slots;
use crate::images::store::{keys, outcomes};

impl PendingChanges<'_> {
    /// Changes the slots, unless `change` refuses.
    fn change_slots<T>(&mut self, change: impl FnOnce(&mut Slots) -> Option<T>) -> Option<T> {
        let mut slots = (*self.slots).clone();
        let changed = change(&mut slots)?;
        self.staged
            .batch
            .insert(keys::SLOTS, message_with_checksum(&slots.to_stored()));
        self.slots = Arc::new(slots);
        Some(changed)
    }

    pub(super) fn step_slots(&mut self, index: u64, step: &StepSlots) -> ImageOutcome {
        match self.change_slots(|slots| slots.step(index, step)) {
            Some(()) => ImageOutcome::default(),
            None => refused(ImageRefusal::OutOfStep),
        }
    }

    /// Imports a batch of changes, if it is the next one.
    pub(super) fn import(&mut self, uid: u64, index: u64, import: ImportRecords) -> Result<ImageOutcome, StateError> {
        let ImportRecords {
            move_id,
            from,
            to,
            dropped_uids,
            removed_ids,
            schema,
            records,
            outcomes,
        } = import;
        let schema = schema.unwrap_or_default();
        let (Some(from), Some(to), false) = (from, to, is_malformed(&schema, &records)) else {
            return Ok(refused(ImageRefusal::Invalid));
        };
        let Some(arriving) = self.change_slots(|slots| slots.import(move_id, from, to, records.len())) else {
            return Ok(refused(ImageRefusal::OutOfStep));
        };
        for dropped in dropped_uids {
            if self.is_dropped(dropped) != Some(true) {
                self.drop_collection(dropped);
            }
        }
        for id in removed_ids.into_iter().filter(|id| arriving.contains(slot_of(id))) {
            self.delete_id(uid, &id)?;
        }
        if !records.is_empty() && self.set_schema(uid, &schema).is_ok() {
            let ours = |id: &str| arriving.contains(slot_of(id));
            for (position, record) in records.into_iter().enumerate().filter(|(_, record)| ours(&record.id)) {
                // A copy keeps nothing of an earlier one, which may have been deleted meanwhile.
                self.delete_id(uid, &record.id)?;
                self.writer(uid)
                    .put(keys::version(index, position), &record, 0, &Expiry::default())?;
            }
        }
        for (position, outcome) in (1..).zip(outcomes) {
            let known = self.outcomes_of(outcomes::scope_of(&outcome), &outcome.request_id)?;
            if known.iter().all(|known| known.fingerprint != outcome.fingerprint) {
                outcomes::add(
                    &mut self.staged.batch,
                    known,
                    StoredOutcome {
                        index,
                        position,
                        ..outcome
                    },
                );
            }
        }
        Ok(ImageOutcome::default())
    }

    /// Removes images of released slots.
    pub(super) fn purge(&mut self, uid: u64, purge: PurgeRecords) -> Result<ImageOutcome, StateError> {
        let mut deleted_count = 0;
        for id in purge.ids {
            if self.slots.state(slot_of(&id)) == SlotState::Gone {
                deleted_count += u32::from(self.delete_id(uid, &id)?);
            }
        }
        Ok(ImageOutcome {
            deleted_count,
            ..ImageOutcome::default()
        })
    }
}
