//! Applies changes to subscription events: stores new events, removes old events, and imports the events of a shard
//! group that resharding has emptied.
//!
//! A *subscription* is a saved query, and an *event* records that a written image matched it. A subscription has one
//! *event log* for each group that produced events for it, ordered by an increasing integer *key*. The log's *head* is
//! a special entry, at key 0, that records the key of the last event that was removed.

use omma_cluster::uid::{CollectionUid, HasUid};
use omma_proto_internal::v1::{
    DeleteEvents, EventPosition, ImageOutcome, ImageRejection, ImportEvents, StoredEvent, SubscriptionKey,
};

use super::changes::PendingChanges;
use super::command::MAX_RECORDS_PER_COMMAND;
use super::upsert::is_malformed;
use super::writer::CollectionWriter;
use crate::error::StateError;
use crate::images::apply::command::rejection_outcome;
use crate::images::store::events::{HEAD_KEY, event_position, read_event, remove_event, write_event};

impl CollectionWriter<'_, '_> {
    /// Stores an event or a log head. Its position must be unused.
    pub(super) fn add_event(&mut self, new_event: &StoredEvent) {
        self.subscriptions.insert(SubscriptionKey {
            collection_uid: self.collection.uid,
            subscription_id: event_position(new_event).subscription_id,
        });
        write_event(&mut self.staged.batch, self.collection, new_event);
    }

    /// Removes and returns the event or log head at `position`.
    fn take_event(&mut self, position: EventPosition) -> Result<Option<StoredEvent>, StateError> {
        let removed_event = read_event(self.staged, self.collection.uid(), position)?;
        if let Some(removed_event) = &removed_event {
            remove_event(&mut self.staged.batch, self.collection, removed_event);
        }
        Ok(removed_event)
    }

    /// Records in the log head that the event at `position` and all earlier events have been removed.
    fn advance_log_head(&mut self, position: EventPosition) -> Result<(), StateError> {
        let head = EventPosition {
            key: HEAD_KEY,
            ..position
        };
        let last_removed_key = self
            .take_event(head)?
            .map_or(0, |head| head.last_removed_key)
            .max(position.key);
        self.add_event(&StoredEvent {
            position: Some(head),
            last_removed_key,
            ..StoredEvent::default()
        });
        Ok(())
    }
}

impl PendingChanges<'_> {
    /// Removes expired events, and the events of deleted subscriptions.
    pub(super) fn delete_events(
        &mut self,
        uid: CollectionUid,
        command: DeleteEvents,
    ) -> Result<ImageOutcome, StateError> {
        // Each replica removes the events of a dropped collection at its own pace, so reading them here could give a
        // different result on each replica.
        // `is_dropped` returns `None` for a collection that this group has never seen.
        let collection_exists = self.is_dropped(uid) == Some(false);
        if !collection_exists {
            return Ok(rejection_outcome(ImageRejection::CollectionDropped));
        }
        if command.expired.len() + command.orphaned.len() > MAX_RECORDS_PER_COMMAND {
            return Ok(rejection_outcome(ImageRejection::Invalid));
        }

        let mut writer = self.writer(uid);
        for position in command.expired.into_iter().filter(|position| position.key != HEAD_KEY) {
            if writer.take_event(position)?.is_some() {
                writer.advance_log_head(position)?;
            }
        }
        // Orphaned events belong to deleted subscriptions, so their removal need not be recorded in a log head.
        for position in command.orphaned {
            writer.take_event(position)?;
        }
        Ok(ImageOutcome::default())
    }

    /// Stores the events and log heads of a group that resharding has emptied. Events that already exist are skipped.
    pub(super) fn import_events(
        &mut self,
        uid: CollectionUid,
        command: ImportEvents,
    ) -> Result<ImageOutcome, StateError> {
        let schema = command.schema.unwrap_or_default();
        let is_schema_missing = schema.last_field_id == 0;
        let no_records = &[];
        if is_schema_missing || is_malformed(&schema, no_records) || command.events.len() > MAX_RECORDS_PER_COMMAND {
            return Ok(rejection_outcome(ImageRejection::Invalid));
        }
        match self.merge_schema(uid, &schema) {
            // The events of a dropped collection are not needed.
            Err(ImageRejection::CollectionDropped) => return Ok(ImageOutcome::default()),
            Err(reason) => return Ok(rejection_outcome(reason)),
            Ok(()) => {}
        }

        let mut writer = self.writer(uid);
        for new_event in command.events {
            let position = event_position(&new_event);
            if position.key == HEAD_KEY {
                writer.advance_log_head(EventPosition {
                    key: new_event.last_removed_key,
                    ..position
                })?;
            } else if read_event(writer.staged, uid, position)?.is_none() {
                writer.add_event(&new_event);
            }
        }
        Ok(ImageOutcome::default())
    }
}
