//! Reads and writes subscription events in the replica's key-value table.
//!
//! A *subscription* is a stored query, which produces an event when a written image matches it. The events that one
//! shard group (the *origin*) produced for one subscription form an *event log*. An [`EventPosition`] identifies such a
//! log, and its `key` orders the events within the log.
//!
//! Key 0 is reserved for the log's *head*, a header entry that records the last event that was removed from the log.
//! The head exists only after events have been removed.

use omma_cluster::uid::{CollectionUid, HasUid};
use omma_proto_internal::v1::{EventPosition, StoredCollection, StoredEvent};
use omma_raft::format::{message_with_checksum, read_message};
use omma_raft::store::{Batch, Lookup, TableView};
use prost::Message;

use super::{digest, keys};
use crate::error::StateError;

/// The key of the head of an event log. It sorts before all events.
pub(in crate::images) const HEAD_KEY: u64 = 0;

/// The greatest possible event position, for use as an upper bound.
pub(in crate::images) const MAX_EVENT_POSITION: EventPosition = EventPosition {
    subscription_id: u64::MAX,
    origin_group_id: u32::MAX,
    key: u64::MAX,
};

/// The position of an event in its log.
pub(in crate::images) fn event_position(event: &StoredEvent) -> EventPosition {
    event.position.unwrap_or_default()
}

/// Approximate size in bytes of a stored event, including its key.
fn stored_size(event: &StoredEvent) -> u64 {
    // The table key consists of the collection UID and the event's position.
    (size_of::<(u64, EventPosition)>() + event.encoded_len()) as u64
}

/// Adds an event or a log head to `batch`, and updates the size and digest of `collection`. The position must be
/// unused.
pub(in crate::images) fn write_event(batch: &mut Batch, collection: &mut StoredCollection, event: &StoredEvent) {
    let uid = collection.uid();
    batch.insert(keys::event(uid, event_position(event)), message_with_checksum(event));
    collection.event_bytes += stored_size(event);
    digest::add(&mut collection.events_digest, digest::hash_event(uid, event));
}

/// Removes an event or a log head in `batch`, and updates the size and digest of `collection`.
pub(in crate::images) fn remove_event(batch: &mut Batch, collection: &mut StoredCollection, event: &StoredEvent) {
    let uid = collection.uid();
    batch.remove(keys::event(uid, event_position(event)));
    collection.event_bytes = collection.event_bytes.saturating_sub(stored_size(event));
    digest::add(&mut collection.events_digest, -digest::hash_event(uid, event));
}

/// Reads the event or log head at `position`.
pub(in crate::images) fn read_event(
    table: &impl Lookup,
    collection_uid: CollectionUid,
    position: EventPosition,
) -> Result<Option<StoredEvent>, StateError> {
    table
        .look_up(&keys::event(collection_uid, position))?
        .map(|value| Ok(read_message("event", &value)?))
        .transpose()
}

/// Iterates over the events and log heads from `first` to `last` inclusive, in key order.
pub(in crate::images) fn events_between(
    table: &TableView,
    collection_uid: CollectionUid,
    first: EventPosition,
    last: EventPosition,
) -> impl Iterator<Item = Result<StoredEvent, StateError>> + Send + use<> {
    table
        .range(keys::event(collection_uid, first)..=keys::event(collection_uid, last))
        .map(|entry| Ok(read_message("event", &entry?.1)?))
}
