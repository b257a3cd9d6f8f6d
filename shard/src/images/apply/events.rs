//! Applies changes to subscription events: stores new events, removes old ones, and takes over the events of a group
//! that has given up its last slots.

use omma_proto::internal::v1::{
    AdoptEvents, EventPosition, ForgetEvents, ImageOutcome, ImageRejection, StoredEvent, SubscriptionKey,
};

use super::changes::PendingChanges;
use super::command::RECORDS_PER_COMMAND;
use super::upsert::is_malformed;
use super::writer::Writer;
use crate::group::state_machine::StateError;
use crate::images::apply::command::rejected;
use crate::images::store::events::{event, place_of, remove_event, write_event};

impl Writer<'_, '_> {
    /// Stores an event or a log head. Its position must be unused.
    pub(super) fn add_event(&mut self, new: &StoredEvent) {
        self.subscriptions.insert(SubscriptionKey {
            collection_uid: self.collection.uid,
            subscription_id: place_of(new).subscription_id,
        });
        write_event(&mut self.staged.batch, self.collection, new);
    }

    /// Removes and returns the event or log head at `place`.
    fn take_event(&mut self, place: EventPosition) -> Result<Option<StoredEvent>, StateError> {
        let old = event(self.staged, self.collection.uid, place)?;
        if let Some(old) = &old {
            remove_event(&mut self.staged.batch, self.collection, old);
        }
        Ok(old)
    }

    /// Records in the log head that the event at `place` and all earlier events have been removed.
    fn advance_log_head(&mut self, place: EventPosition) -> Result<(), StateError> {
        let head = EventPosition { key: 0, ..place };
        let forgotten_key = self
            .take_event(head)?
            .map_or(0, |head| head.last_removed_key)
            .max(place.key);
        self.add_event(&StoredEvent {
            position: Some(head),
            last_removed_key: forgotten_key,
            ..StoredEvent::default()
        });
        Ok(())
    }
}

impl PendingChanges<'_> {
    /// Removes expired events, and the events of deleted subscriptions.
    pub(super) fn forget_events(&mut self, uid: u64, forget: ForgetEvents) -> Result<ImageOutcome, StateError> {
        // Each replica removes the events of a dropped collection at its own pace, so they must not be read here.
        if self.is_dropped(uid) != Some(false) {
            return Ok(rejected(ImageRejection::CollectionDropped));
        }
        if forget.expired.len() + forget.orphaned.len() > RECORDS_PER_COMMAND {
            return Ok(rejected(ImageRejection::Invalid));
        }

        let mut writer = self.writer(uid);
        for place in forget.expired.into_iter().filter(|place| place.key != 0) {
            if writer.take_event(place)?.is_some() {
                writer.advance_log_head(place)?;
            }
        }
        for place in forget.orphaned {
            writer.take_event(place)?;
        }
        Ok(ImageOutcome::default())
    }

    /// Stores the events and log heads of a group that has given up its last slots. Events that already exist are
    /// skipped.
    pub(super) fn adopt_events(&mut self, uid: u64, adopt: AdoptEvents) -> Result<ImageOutcome, StateError> {
        let schema = adopt.schema.unwrap_or_default();
        if schema.last_id == 0 || is_malformed(&schema, &[]) || adopt.events.len() > RECORDS_PER_COMMAND {
            return Ok(rejected(ImageRejection::Invalid));
        }
        match self.set_schema(uid, &schema) {
            // The events of a dropped collection are not needed.
            Err(ImageRejection::CollectionDropped) => return Ok(ImageOutcome::default()),
            Err(reason) => return Ok(rejected(reason)),
            Ok(()) => {}
        }

        let mut writer = self.writer(uid);
        for new in adopt.events {
            let place = place_of(&new);
            if place.key == 0 {
                writer.advance_log_head(EventPosition {
                    key: new.last_removed_key,
                    ..place
                })?;
            } else if event(writer.staged, uid, place)?.is_none() {
                writer.add_event(&new);
            }
        }
        Ok(ImageOutcome::default())
    }
}
