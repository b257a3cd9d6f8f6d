//! Reads subscription events: to deliver them, to expire them, and to hand them over to another group.

use omma_proto::internal::v1::{
    AdoptEvents, EventCursor, EventPosition, ForgetEvents, ListGroupEventsResponse, PollEventsResponse, StoredEvent,
};

use crate::group::state_machine::StateError;
use crate::images::apply::command::RECORDS_PER_COMMAND;
use crate::images::state::ImageState;
use crate::images::store::events::{END, events_between, place_of};
use crate::images::store::keys;
use crate::store::TableView;

/// Calls `visit` with the head of each event log from `first` to `last`, until it returns `false`.
///
/// A log without a stored head is given an empty one.
fn for_each_log(
    table: &TableView,
    uid: u64,
    mut first: EventPosition,
    last: EventPosition,
    mut visit: impl FnMut(StoredEvent) -> Result<bool, StateError>,
) -> Result<(), StateError> {
    while let Some(entry) = events_between(table, uid, first, last).next().transpose()? {
        let place = EventPosition {
            key: 0,
            ..place_of(&entry)
        };
        let head = StoredEvent {
            position: Some(place),
            last_removed_key: entry.last_removed_key,
            ..StoredEvent::default()
        };
        // Skip to the next log. No event has the maximum key.
        first = EventPosition { key: u64::MAX, ..place };
        if !visit(head)? {
            break;
        }
    }
    Ok(())
}

/// The events in the log of `head` whose keys are greater than `after`.
fn events_after(
    table: &TableView,
    uid: u64,
    head: &StoredEvent,
    after: u64,
) -> impl Iterator<Item = Result<StoredEvent, StateError>> + use<> {
    let place_at = |key| EventPosition { key, ..place_of(head) };
    events_between(table, uid, place_at(after.saturating_add(1)), place_at(u64::MAX))
}

impl ImageState {
    /// Reads the events of a subscription. For each of its logs, returns the head and up to `count` events after the
    /// cursor.
    ///
    /// # Errors
    /// Fails if the table cannot be read.
    pub fn events(&self, after: &EventCursor, count: usize) -> Result<ListGroupEventsResponse, StateError> {
        let data = self.data();
        let uid = after.collection_uid;
        let subscription_id = after.subscription_id;
        // Read the applied index before taking the view, so that the view has every event up to `last_key`.
        let last_key = keys::version(data.applied(), RECORDS_PER_COMMAND - 1);
        let table = data.table.view();

        let first = EventPosition {
            subscription_id,
            origin: 0,
            key: 0,
        };
        let last = EventPosition { subscription_id, ..END };
        let mut events = Vec::new();
        for_each_log(&table, uid, first, last, |head| {
            let last_seen = after.keys.get(&place_of(&head).origin).copied().unwrap_or(0);
            let new_events = events_after(&table, uid, &head, last_seen.max(head.last_removed_key))
                .take(count)
                .collect::<Result<Vec<_>, _>>()?;
            events.push(head);
            events.extend(new_events);
            Ok(true)
        })?;
        Ok(ListGroupEventsResponse { events, last_key })
    }

    /// Lists the subscriptions that may have received events after log `index`. Does not read the table.
    pub fn poll_events(&self, index: u64) -> PollEventsResponse {
        let data = self.data();
        let applied = data.applied();
        data.recent_events.lock().after(index, applied)
    }

    /// Finds a batch of events to remove from a collection.
    ///
    /// `kept_from` maps a subscription ID to the time, in microseconds since the Unix epoch, from which its events are
    /// kept. It returns `None` for a deleted subscription, whose events and log heads are all removed.
    ///
    /// # Errors
    /// Fails if the table cannot be read.
    pub fn old_events(&self, uid: u64, kept_from: impl Fn(u64) -> Option<i64>) -> Result<ForgetEvents, StateError> {
        /// Leaves room in the command for one log head.
        const MAX_EVENTS: usize = RECORDS_PER_COMMAND - 1;

        let table = self.data().table.view();
        let mut old = ForgetEvents::default();
        for_each_log(&table, uid, EventPosition::default(), END, |head| {
            let place = place_of(&head);
            let room = MAX_EVENTS - old.expired.len() - old.orphaned.len();
            let kept_from = kept_from(place.subscription_id);

            // Start at the beginning of the log: a head imported by one move may be ahead of events imported by an
            // earlier one.
            for event in events_after(&table, uid, &head, 0).take(room) {
                let event = event?;
                match kept_from {
                    Some(from) if event.write_micros >= from && place_of(&event).key > head.last_removed_key => break,
                    Some(_) => old.expired.push(place_of(&event)),
                    None => old.orphaned.push(place_of(&event)),
                }
            }
            if kept_from.is_none() {
                old.orphaned.push(place);
            }
            Ok(old.expired.len() + old.orphaned.len() < MAX_EVENTS)
        })?;
        Ok(old)
    }

    /// Reads the next batch of events to hand over to another group.
    ///
    /// `after` is the collection UID and position of the last exported event. Returns the UID of one collection with a
    /// batch of its events, or `None` if no events are left.
    ///
    /// # Errors
    /// Fails if the table cannot be read.
    pub fn export_events(&self, after: (u64, EventPosition)) -> Result<Option<(u64, AdoptEvents)>, StateError> {
        let (after_uid, after_place) = after;
        let data = self.data();
        let mut collections = self.data().collections.all_stored();
        collections.retain(|collection| !collection.dropped && collection.uid >= after_uid);
        collections.sort_by_key(|collection| collection.uid);

        for collection in collections {
            let first = if collection.uid == after_uid {
                EventPosition {
                    key: after_place.key.saturating_add(1),
                    ..after_place
                }
            } else {
                EventPosition::default()
            };
            let events = events_between(&data.table.view(), collection.uid, first, END).take(RECORDS_PER_COMMAND);
            let events = events.collect::<Result<Vec<_>, _>>()?;
            if !events.is_empty() {
                let batch = AdoptEvents {
                    schema: collection.schema,
                    events,
                };
                return Ok(Some((collection.uid, batch)));
            }
        }
        Ok(None)
    }
}
