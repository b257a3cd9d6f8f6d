//! Reads events: for their readers, for their removal, and for the group that takes them over.

use omma_proto::internal::v1::{
    AdoptEvents, EventCursor, EventPlace, ForgetEvents, ListGroupEventsResponse, PollEventsResponse, StoredEvent,
};

use crate::group::state_machine::StateError;
use crate::images::apply::command::RECORDS_PER_COMMAND;
use crate::images::state::ImageState;
use crate::images::store::events::{END, events_between, place_of};
use crate::images::store::keys;
use crate::store::TableView;

/// Calls `each` with the head of each log from `first` to `last`, until it returns `false`. A log without one gets an empty head.
fn each_log(
    table: &TableView,
    uid: u64,
    (mut first, last): (EventPlace, EventPlace),
    mut each: impl FnMut(StoredEvent) -> Result<bool, StateError>,
) -> Result<(), StateError> {
    while let Some(found) = events_between(table, uid, first, last).next().transpose()? {
        let place = EventPlace {
            key: 0,
            ..place_of(&found)
        };
        let head = StoredEvent {
            place: Some(place),
            forgotten_key: found.forgotten_key,
            ..StoredEvent::default()
        };
        // No write has this version.
        first = EventPlace { key: u64::MAX, ..place };
        if !each(head)? {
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
    let at = |key| EventPlace { key, ..place_of(head) };
    events_between(table, uid, at(after.saturating_add(1)), at(u64::MAX))
}

impl ImageState {
    /// The head of each log of a subscription, and up to `count` of its events after the cursor.
    pub fn events(&self, after: &EventCursor, count: usize) -> Result<ListGroupEventsResponse, StateError> {
        let (data, uid, subscription_id) = (self.data(), after.collection_uid, after.subscription_id);
        let (last_key, table) = (
            keys::version(data.applied(), RECORDS_PER_COMMAND - 1),
            data.table.view(),
        );
        let (logs, mut events) = (
            (
                EventPlace {
                    subscription_id,
                    origin: 0,
                    key: 0,
                },
                EventPlace { subscription_id, ..END },
            ),
            Vec::new(),
        );
        each_log(&table, uid, logs, |head| {
            let known = after
                .keys
                .get(&place_of(&head).origin)
                .map_or(0, |key| *key)
                .max(head.forgotten_key);
            let next = events_after(&table, uid, &head, known)
                .take(count)
                .collect::<Result<Vec<_>, _>>()?;
            events.extend(std::iter::once(head).chain(next));
            Ok(true)
        })?;
        Ok(ListGroupEventsResponse { events, last_key })
    }

    /// The subscriptions that may have got events after log `index`. Does not block.
    pub fn poll_events(&self, index: u64) -> PollEventsResponse {
        let data = self.data();
        let applied = data.applied();
        data.recent_events.lock().after(index, applied)
    }

    /// Some events to remove. `kept_from` is the time in microseconds from which those of a subscription are kept; `None` if it is gone.
    pub fn old_events(&self, uid: u64, kept_from: impl Fn(u64) -> Option<i64>) -> Result<ForgetEvents, StateError> {
        let (table, mut old) = (self.data().table.view(), ForgetEvents::default());
        each_log(&table, uid, (EventPlace::default(), END), |head| {
            let (place, room) = (
                place_of(&head),
                RECORDS_PER_COMMAND - 1 - old.expired.len() - old.orphaned.len(),
            );
            let kept_from = kept_from(place.subscription_id);
            // A head that came with a move may be ahead of events that an earlier move has brought.
            for event in events_after(&table, uid, &head, 0).take(room) {
                let event = event?;
                match kept_from {
                    Some(from) if event.put_micros >= from && place_of(&event).key > head.forgotten_key => break,
                    Some(_) => old.expired.push(place_of(&event)),
                    None => old.orphaned.push(place_of(&event)),
                }
            }
            old.orphaned.extend(kept_from.is_none().then_some(place));
            Ok(old.expired.len() + old.orphaned.len() < RECORDS_PER_COMMAND - 1)
        })?;
        Ok(old)
    }

    /// The next events of one collection after a place in the collection `after`, with its uid; `None` if there are no more.
    pub fn export_events(&self, after: (u64, EventPlace)) -> Result<Option<(u64, AdoptEvents)>, StateError> {
        let (data, mut collections) = (self.data(), self.data().collections.all_stored());
        collections.retain(|collection| !collection.dropped && collection.uid >= after.0);
        collections.sort_by_key(|collection| collection.uid);
        for collection in collections {
            let next = EventPlace {
                key: after.1.key.saturating_add(1),
                ..after.1
            };
            let first = if collection.uid == after.0 {
                next
            } else {
                EventPlace::default()
            };
            let events = events_between(&data.table.view(), collection.uid, first, END).take(RECORDS_PER_COMMAND);
            let events = events.collect::<Result<Vec<_>, _>>()?;
            if !events.is_empty() {
                return Ok(Some((
                    collection.uid,
                    AdoptEvents {
                        schema: collection.schema,
                        events,
                    },
                )));
            }
        }
        Ok(None)
    }
}
