//! Adds events to the changes: new ones, those of a group without slots, and the removal of old ones.

use omma_proto::internal::v1::{AdoptEvents, EventPlace, ForgetEvents, ImageOutcome, ImageRefusal, StoredEvent};

use super::PendingChanges;
use crate::group::state_machine::StateError;
use crate::images::apply::command::refused;
use crate::images::persist::events::{event, place_of, remove_event, write_event};
use crate::images::persist::keys::RECORDS_PER_COMMAND;

impl PendingChanges<'_> {
    /// Stores an event or a head whose place is free.
    pub(super) fn add_event(&mut self, uid: u64, new: StoredEvent) {
        let (batch, collection) = self.batch_and_collection(uid);
        write_event(batch, collection, &new);
        self.events.insert((uid, place_of(&new)), Some(new));
    }

    /// The event or head at a place after the changes so far.
    fn event(&self, uid: u64, place: EventPlace) -> Result<Option<StoredEvent>, StateError> {
        self.events.get(&(uid, place)).cloned().map_or_else(|| event(&self.data.table, uid, place), Ok)
    }

    /// Frees a place, and returns what was there.
    fn take_event(&mut self, uid: u64, place: EventPlace) -> Result<Option<StoredEvent>, StateError> {
        let Some(old) = self.event(uid, place)? else { return Ok(None) };
        let (batch, collection) = self.batch_and_collection(uid);
        remove_event(batch, collection, &old);
        self.events.insert((uid, place), None);
        Ok(Some(old))
    }

    /// Notes in the head of its log that the event at `place` is gone, and so are all before it.
    fn note_forgotten(&mut self, uid: u64, place: EventPlace) -> Result<(), StateError> {
        let head = EventPlace { key: 0, ..place };
        let forgotten_key = self.take_event(uid, head)?.map_or(0, |head| head.forgotten_key).max(place.key);
        self.add_event(uid, StoredEvent { place: Some(head), forgotten_key, ..StoredEvent::default() });
        Ok(())
    }

    pub(super) fn forget_events(&mut self, uid: u64, forget: ForgetEvents) -> Result<ImageOutcome, StateError> {
        // What a dropped collection had vanishes at other times on each replica.
        let is_live = self.known_collection(uid).is_some_and(|collection| !collection.dropped);
        if !is_live || forget.expired.len() + forget.orphaned.len() > RECORDS_PER_COMMAND {
            return Ok(refused(if is_live { ImageRefusal::Invalid } else { ImageRefusal::CollectionDropped }));
        }
        for place in forget.expired.into_iter().filter(|place| place.key != 0) {
            if self.take_event(uid, place)?.is_some() {
                self.note_forgotten(uid, place)?;
            }
        }
        for place in forget.orphaned {
            self.take_event(uid, place)?;
        }
        Ok(ImageOutcome::default())
    }

    pub(super) fn adopt_events(&mut self, uid: u64, adopt: AdoptEvents) -> Result<ImageOutcome, StateError> {
        let vectors = adopt.vectors.unwrap_or_default();
        if vectors.last_id == 0 || super::is_malformed(&vectors, &[]) || adopt.events.len() > RECORDS_PER_COMMAND {
            return Ok(refused(ImageRefusal::Invalid));
        }
        match self.set_vectors(uid, &vectors, adopt.quantization) {
            // Its events go with it.
            Err(ImageRefusal::CollectionDropped) => return Ok(ImageOutcome::default()),
            Err(why) => return Ok(refused(why)),
            Ok(()) => {}
        }
        for new in adopt.events {
            let place = place_of(&new);
            if place.key == 0 {
                self.note_forgotten(uid, EventPlace { key: new.forgotten_key, ..place })?;
            } else if self.event(uid, place)?.is_none() {
                self.add_event(uid, new);
            }
        }
        Ok(ImageOutcome::default())
    }
}
