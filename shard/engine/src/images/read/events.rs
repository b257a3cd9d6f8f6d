//! Reads subscription events: to deliver them, to expire them, and to hand them over to another group.
//!
//! A *subscription* is a saved query, and an *event* records that a written image matched it. A subscription has one
//! *event log* for each group that produced events for it. An event's *key* in that log is the position of its write in
//! the Raft log. The event log's *head* is a special entry, at key 0, that records the last event that was removed.
//!
//! The *table* is the keyspace of the node's key-value store in which a replica keeps its image records.

use omma_cluster::uid::{CollectionUid, HasUid};
use omma_proto_internal::v1::{
    DeleteEvents, EventCursor, EventPosition, ImportEvents, ListGroupEventsResponse, PollEventsResponse, StoredEvent,
};
use omma_raft::LogIndex;
use omma_raft::store::TableView;

use crate::error::StateError;
use crate::images::apply::command::MAX_RECORDS_PER_COMMAND;
use crate::images::state::ImageState;
use crate::images::store::events::{HEAD_KEY, MAX_EVENT_POSITION, event_position, events_between};
use crate::images::store::keys;

/// Calls `visit` with the head of each event log from `first_position` to `last_position`, until it returns `false`.
///
/// If a log has no stored head, `visit` receives a default head, which says that no event has been removed.
fn for_each_log(
    table: &TableView,
    uid: CollectionUid,
    mut first_position: EventPosition,
    last_position: EventPosition,
    mut visit: impl FnMut(StoredEvent) -> Result<bool, StateError>,
) -> Result<(), StateError> {
    while let Some(entry) = events_between(table, uid, first_position, last_position)
        .next()
        .transpose()?
    {
        let position = EventPosition {
            key: HEAD_KEY,
            ..event_position(&entry)
        };
        let head = StoredEvent {
            position: Some(position),
            last_removed_key: entry.last_removed_key,
            ..StoredEvent::default()
        };
        // Skip to the next log. No event has the maximum key.
        first_position = EventPosition {
            key: u64::MAX,
            ..position
        };
        if !visit(head)? {
            break;
        }
    }
    Ok(())
}

/// The events in the log of `head` whose keys are greater than `after`.
fn events_after(
    table: &TableView,
    uid: CollectionUid,
    head: &StoredEvent,
    after: u64,
) -> impl Iterator<Item = Result<StoredEvent, StateError>> + use<> {
    let position_at = |key| EventPosition {
        key,
        ..event_position(head)
    };
    events_between(table, uid, position_at(after.saturating_add(1)), position_at(u64::MAX))
}

impl ImageState {
    /// Reads the events of a subscription. For each of its logs, returns the head and up to `count` events after the
    /// cursor.
    ///
    /// # Errors
    /// Fails if the table cannot be read.
    pub fn read_events(&self, after: &EventCursor, count: usize) -> Result<ListGroupEventsResponse, StateError> {
        let data = self.data();
        let uid = after.uid();
        let subscription_id = after.subscription_id;
        // `last_key` is the highest key that an applied write can have, so all future events will have greater keys.
        // Read the applied index before taking the view, so that the view has every event up to `last_key`.
        let last_key = keys::version(data.applied_index(), MAX_RECORDS_PER_COMMAND - 1);
        let table = data.table.snapshot_view();

        let first_position = EventPosition {
            subscription_id,
            origin_group_id: 0,
            key: HEAD_KEY,
        };
        let last_position = EventPosition {
            subscription_id,
            ..MAX_EVENT_POSITION
        };
        let mut events = Vec::new();
        for_each_log(&table, uid, first_position, last_position, |head| {
            let last_seen_key = after
                .keys
                .get(&event_position(&head).origin_group_id)
                .copied()
                .unwrap_or(0);
            let new_events = events_after(&table, uid, &head, last_seen_key.max(head.last_removed_key))
                .take(count)
                .collect::<Result<Vec<_>, _>>()?;
            events.push(head);
            events.extend(new_events);
            Ok(true)
        })?;
        Ok(ListGroupEventsResponse { events, last_key })
    }

    /// Lists the subscriptions that may have received events after the Raft log entry `index`. Uses only memory.
    pub fn poll_events(&self, index: LogIndex) -> PollEventsResponse {
        let data = self.data();
        let applied_index = data.applied_index();
        data.recent_events.lock().poll_after(index, applied_index)
    }

    /// Finds a batch of events to remove from a collection.
    ///
    /// `retention_start` maps a subscription ID to the time, in microseconds since the Unix epoch, from which its
    /// events are kept. It returns `None` for a deleted subscription, whose events and log heads are all removed.
    ///
    /// # Errors
    /// Fails if the table cannot be read.
    pub fn find_events_to_remove(
        &self,
        uid: CollectionUid,
        retention_start: impl Fn(u64) -> Option<i64>,
    ) -> Result<DeleteEvents, StateError> {
        /// Leaves room in the command for one log head.
        const MAX_EVENTS: usize = MAX_RECORDS_PER_COMMAND - 1;

        let table = self.data().table.snapshot_view();
        let mut removals = DeleteEvents::default();
        for_each_log(&table, uid, EventPosition::default(), MAX_EVENT_POSITION, |head| {
            let position = event_position(&head);
            let remaining_capacity = MAX_EVENTS - removals.expired.len() - removals.orphaned.len();
            let retention_start = retention_start(position.subscription_id);

            // Scan the whole log, even before `last_removed_key`. If resharding imported this log twice, the second
            // import may have advanced the head past events that the first import stored.
            for event in events_after(&table, uid, &head, HEAD_KEY).take(remaining_capacity) {
                let event = event?;
                let is_after_head = event_position(&event).key > head.last_removed_key;
                match retention_start {
                    Some(start_micros) if event.write_micros >= start_micros && is_after_head => break,
                    Some(_) => removals.expired.push(event_position(&event)),
                    None => removals.orphaned.push(event_position(&event)),
                }
            }
            if retention_start.is_none() {
                removals.orphaned.push(position);
            }
            Ok(removals.expired.len() + removals.orphaned.len() < MAX_EVENTS)
        })?;
        Ok(removals)
    }

    /// Reads the next batch of events to hand over to another group, because resharding is removing this group.
    ///
    /// `after` is the collection UID and position of the last exported event. Returns the UID of one collection with a
    /// batch of its events, or `None` if no events are left.
    ///
    /// # Errors
    /// Fails if the table cannot be read.
    pub fn export_events(
        &self,
        after: (CollectionUid, EventPosition),
    ) -> Result<Option<(CollectionUid, ImportEvents)>, StateError> {
        let (after_uid, after_position) = after;
        let data = self.data();
        let mut collections = self.data().collections.all_collections();
        collections.retain(|collection| !collection.dropped && collection.uid() >= after_uid);
        collections.sort_by_key(|collection| collection.uid());

        for collection in collections {
            let uid = collection.uid();
            let first_position = if uid == after_uid {
                EventPosition {
                    key: after_position.key.saturating_add(1),
                    ..after_position
                }
            } else {
                EventPosition::default()
            };
            let events = events_between(&data.table.snapshot_view(), uid, first_position, MAX_EVENT_POSITION)
                .take(MAX_RECORDS_PER_COMMAND);
            let events = events.collect::<Result<Vec<_>, _>>()?;
            if !events.is_empty() {
                let batch = ImportEvents {
                    schema: collection.schema,
                    events,
                };
                return Ok(Some((uid, batch)));
            }
        }
        Ok(None)
    }
}
