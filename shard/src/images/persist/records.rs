//! Reads records from the state's table, and writes them.

use bytes::Bytes;
use omma_proto::internal::v1::{StoredCollection, StoredRecord};

use super::keys::{self, RecordKey};
use crate::format::{message_with_checksum, open, open_message, open_u64, with_checksum};
use crate::group::state_machine::StateError;
use crate::images::apply::digest;
use crate::store::{Batch, TableView};

/// Adds a record to `batch`, without its embeddings.
pub(in crate::images) fn write_record(
    batch: &mut Batch,
    uid: u64,
    key: RecordKey,
    record: &StoredRecord,
    thumbnail: &[u8],
) {
    batch.insert(keys::id(uid, &record.id), with_checksum(&key.to_be_bytes()));
    batch.insert(keys::record(uid, key), message_with_checksum(record));
    if !thumbnail.is_empty() {
        batch.insert(keys::thumbnail(uid, key), with_checksum(thumbnail));
    }
}

/// Updates the totals of a collection to which a record is added (`images`: 1), or from which it is removed (-1).
pub(in crate::images) fn count_record(collection: &mut StoredCollection, record: &StoredRecord, images: i64) {
    let own = digest::from_bytes(&record.record_digest);
    digest::add(&mut collection.digest, if images > 0 { own } else { -own });
    collection.image_count = collection.image_count.saturating_add_signed(images);
    let thumbnail_bytes = images * i64::from(record.thumbnail_bytes);
    collection.thumbnail_bytes = collection.thumbnail_bytes.saturating_add_signed(thumbnail_bytes);
}

/// The key of the record of an image id.
pub(in crate::images) fn key_of(table: &TableView, uid: u64, id: &str) -> Result<Option<RecordKey>, StateError> {
    table.get(keys::id(uid, id))?.map(|v| open_u64("id entry", &v)).transpose()
}

/// The record under a key.
pub(in crate::images) fn record(
    table: &TableView,
    uid: u64,
    key: RecordKey,
) -> Result<Option<StoredRecord>, StateError> {
    table.get(keys::record(uid, key))?.map(|v| open_message("record", &v)).transpose()
}

/// The payload of the value at a table key. Errors name it as `what`.
pub(in crate::images) fn payload(table: &TableView, key: &[u8], what: &str) -> Result<Option<Bytes>, StateError> {
    table.get(key)?.map(|v| open(what, &v).map(Bytes::copy_from_slice)).transpose()
}

/// The thumbnail under a key; empty if there is none.
pub(in crate::images) fn thumbnail(table: &TableView, uid: u64, key: RecordKey) -> Result<Bytes, StateError> {
    Ok(payload(table, &keys::thumbnail(uid, key), "thumbnail")?.unwrap_or_default())
}

/// Keys and records of a collection from key `first` on, in key order.
pub(in crate::images) fn records_from(
    table: &TableView,
    uid: u64,
    first: RecordKey,
) -> impl Iterator<Item = Result<(RecordKey, StoredRecord), StateError>> + Send + use<> {
    let entries = table.range(keys::record(uid, first)..=keys::record(uid, RecordKey::MAX));
    entries.map(|entry| {
        let (key, value) = entry?;
        Ok((keys::trailing_key(&key)?, open_message("record", &value)?))
    })
}
