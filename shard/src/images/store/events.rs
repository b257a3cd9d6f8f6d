//! Reads the events of subscriptions from the state's table, and writes them.
//!
//! The events of one subscription from one origin form a *log*. Its *head* has the key 0, and is there once events were removed.

use omma_proto::internal::v1::{EventPlace, StoredCollection, StoredEvent};
use prost::Message;

use super::{digest, keys};
use crate::format::{message_with_checksum, open_message};
use crate::group::state_machine::StateError;
use crate::store::{Batch, Lookup, TableView};

/// The last of all places.
pub(in crate::images) const END: EventPlace = EventPlace {
    subscription_id: u64::MAX,
    origin: u32::MAX,
    key: u64::MAX,
};

pub(in crate::images) fn place_of(event: &StoredEvent) -> EventPlace {
    event.place.unwrap_or_default()
}

fn bytes_of(event: &StoredEvent) -> u64 {
    (size_of::<(u64, EventPlace)>() + event.encoded_len()) as u64
}

/// Adds an event or a head to `batch`, and to the digest of its `collection`. Its place must be free.
pub(in crate::images) fn write_event(batch: &mut Batch, collection: &mut StoredCollection, event: &StoredEvent) {
    batch.insert(
        keys::event(collection.uid, place_of(event)),
        message_with_checksum(event),
    );
    collection.event_bytes += bytes_of(event);
    digest::add(&mut collection.events_digest, digest::of_event(collection.uid, event));
}

/// The inverse of [`write_event`].
pub(in crate::images) fn remove_event(batch: &mut Batch, collection: &mut StoredCollection, event: &StoredEvent) {
    batch.remove(keys::event(collection.uid, place_of(event)));
    collection.event_bytes = collection.event_bytes.saturating_sub(bytes_of(event));
    digest::add(&mut collection.events_digest, -digest::of_event(collection.uid, event));
}

pub(in crate::images) fn event(
    table: &impl Lookup,
    uid: u64,
    place: EventPlace,
) -> Result<Option<StoredEvent>, StateError> {
    table
        .look_up(&keys::event(uid, place))?
        .map(|value| open_message("event", &value))
        .transpose()
}

/// The events and heads from place `first` to place `last`, in order.
pub(in crate::images) fn events_between(
    table: &TableView,
    uid: u64,
    first: EventPlace,
    last: EventPlace,
) -> impl Iterator<Item = Result<StoredEvent, StateError>> + Send + use<> {
    table
        .range(keys::event(uid, first)..=keys::event(uid, last))
        .map(|entry| open_message("event", &entry?.1))
}
