//! Adds events to the changes: new ones, those of a group without slots, and the removal of old ones.

use omma_proto::internal::v1::{
    AdoptEvents, EventPlace, ForgetEvents, ImageOutcome, ImageRefusal, StoredEvent, SubscriptionKey,
};

use super::changes::PendingChanges;
use super::command::RECORDS_PER_COMMAND;
use super::put::is_malformed;
use super::writer::Writer;
use crate::group::state_machine::StateError;
use crate::images::apply::command::refused;
use crate::images::store::events::{event, place_of, remove_event, write_event};

impl Writer<'_, '_> {
    /// Stores an event or a head whose place is free.
    pub(super) fn add_event(&mut self, new: &StoredEvent) {
        let (collection_uid, subscription_id) = (self.collection.uid, place_of(new).subscription_id);
        self.subscriptions.insert(SubscriptionKey {
            collection_uid,
            subscription_id,
        });
        write_event(&mut self.staged.batch, self.collection, new);
    }

    /// Frees a place, and returns what was there.
    fn take_event(&mut self, place: EventPlace) -> Result<Option<StoredEvent>, StateError> {
        let old = event(self.staged, self.collection.uid, place)?;
        Ok(old.inspect(|old| remove_event(&mut self.staged.batch, self.collection, old)))
    }

    /// Notes in the head of its log that the event at `place` is gone, and so are all before it.
    fn note_forgotten(&mut self, place: EventPlace) -> Result<(), StateError> {
        let head = EventPlace { key: 0, ..place };
        let forgotten_key = self
            .take_event(head)?
            .map_or(0, |head| head.forgotten_key)
            .max(place.key);
        self.add_event(&StoredEvent {
            place: Some(head),
            forgotten_key,
            ..StoredEvent::default()
        });
        Ok(())
    }
}

impl PendingChanges<'_> {
    pub(super) fn forget_events(&mut self, uid: u64, forget: ForgetEvents) -> Result<ImageOutcome, StateError> {
        // What a dropped collection had vanishes at other times on each replica.
        let is_live = self.is_dropped(uid) == Some(false);
        if !is_live || forget.expired.len() + forget.orphaned.len() > RECORDS_PER_COMMAND {
            return Ok(refused(if is_live {
                ImageRefusal::Invalid
            } else {
                ImageRefusal::CollectionDropped
            }));
        }
        let mut writer = self.writer(uid);
        for place in forget.expired.into_iter().filter(|place| place.key != 0) {
            if writer.take_event(place)?.is_some() {
                writer.note_forgotten(place)?;
            }
        }
        for place in forget.orphaned {
            writer.take_event(place)?;
        }
        Ok(ImageOutcome::default())
    }

    pub(super) fn adopt_events(&mut self, uid: u64, adopt: AdoptEvents) -> Result<ImageOutcome, StateError> {
        let schema = adopt.schema.unwrap_or_default();
        if schema.last_id == 0 || is_malformed(&schema, &[]) || adopt.events.len() > RECORDS_PER_COMMAND {
            return Ok(refused(ImageRefusal::Invalid));
        }
        match self.set_schema(uid, &schema) {
            // Its events go with it.
            Err(ImageRefusal::CollectionDropped) => return Ok(ImageOutcome::default()),
            Err(why) => return Ok(refused(why)),
            Ok(()) => {}
        }
        let mut writer = self.writer(uid);
        for new in adopt.events {
            let place = place_of(&new);
            if place.key == 0 {
                writer.note_forgotten(EventPlace {
                    key: new.forgotten_key,
                    ..place
                })?;
            } else if event(writer.staged, uid, place)?.is_none() {
                writer.add_event(&new);
            }
        }
        Ok(ImageOutcome::default())
    }
}
