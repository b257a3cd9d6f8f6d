//! Reads records from the state's table, and writes them.

use bytes::Bytes;
use omma_proto::internal::v1::{PutRecord, StoredCollection, StoredRecord};
use omma_proto::v1::{Embedding, Image};

use super::keys::{self, RecordKey};
use crate::format::{message_with_checksum, open, open_embedding, open_message, open_u64, with_checksum};
use crate::group::state_machine::StateError;
use crate::images::apply::create_time::create_time;
use crate::images::apply::{digest, etag};
use crate::images::colours::without_colours;
use crate::store::{Batch, TableView};

/// Adds a record to `batch`.
pub(in crate::images) fn write_record(
    batch: &mut Batch,
    uid: u64,
    key: RecordKey,
    record: &StoredRecord,
    embedding: &[u8],
    thumbnail: &[u8],
) {
    batch.insert(keys::id(uid, &record.id), with_checksum(&key.to_be_bytes()));
    batch.insert(keys::record(uid, key), message_with_checksum(record));
    batch.insert(keys::embedding(uid, key), with_checksum(embedding));
    if !thumbnail.is_empty() {
        batch.insert(keys::thumbnail(uid, key), with_checksum(thumbnail));
    }
}

/// Updates the totals of a collection to which a record is added (`images`: 1), or from which it is removed (-1).
pub(in crate::images) fn count_record(collection: &mut StoredCollection, record: &StoredRecord, images: i64) {
    let (sum, digest) = (digest::from_bytes(&collection.digest), digest::from_bytes(&record.record_digest));
    collection.digest = digest::to_bytes(if images > 0 { sum + digest } else { sum - digest });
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

/// The embedding under a key.
pub(in crate::images) fn embedding(
    table: &TableView,
    uid: u64,
    key: RecordKey,
) -> Result<Option<Vec<f32>>, StateError> {
    table.get(keys::embedding(uid, key))?.map(|v| open_embedding(&v)).transpose()
}

/// The payload of the value at a table key. Errors name it as `what`.
pub(in crate::images) fn payload(table: &TableView, key: &[u8], what: &str) -> Result<Option<Bytes>, StateError> {
    table.get(key)?.map(|v| open(what, &v).map(Bytes::copy_from_slice)).transpose()
}

/// The bytes of the embedding under a key.
pub(in crate::images) fn embedding_bytes(
    table: &TableView,
    uid: u64,
    key: RecordKey,
) -> Result<Option<Bytes>, StateError> {
    payload(table, &keys::embedding(uid, key), "embedding")
}

/// The thumbnail under a key; empty if there is none.
pub(in crate::images) fn thumbnail(table: &TableView, uid: u64, key: RecordKey) -> Result<Bytes, StateError> {
    Ok(payload(table, &keys::thumbnail(uid, key), "thumbnail")?.unwrap_or_default())
}

/// The record under a key as it was put; `None` if its embedding is gone.
pub(in crate::images) fn put_record(
    table: &TableView,
    uid: u64,
    key: RecordKey,
    stored: StoredRecord,
) -> Result<Option<PutRecord>, StateError> {
    let Some(embedding) = embedding_bytes(table, uid, key)? else { return Ok(None) };
    let thumbnail = thumbnail(table, uid, key)?;
    let StoredRecord { id, attributes, content_digest, create_micros, .. } = stored;
    Ok(Some(PutRecord { id, embedding, attributes, content_digest, thumbnail, create_micros, ..Default::default() }))
}

/// What to read of an image besides its attributes.
#[derive(Debug, Clone, Copy, Default)]
pub struct ImageFields {
    /// Its embedding.
    pub embedding: bool,
    /// Its thumbnail.
    pub thumbnail: bool,
}

/// The image under a key; `None` if there is none.
pub(in crate::images) fn image(
    table: &TableView,
    uid: u64,
    key: RecordKey,
    parts: ImageFields,
) -> Result<Option<Image>, StateError> {
    let stored = record(table, uid, key)?;
    let values = if parts.embedding { embedding(table, uid, key)? } else { Some(Vec::new()) };
    let (Some(stored), Some(values)) = (stored, values) else { return Ok(None) };
    Ok(Some(Image {
        etag: etag::of(&stored, || embedding_bytes(table, uid, key))?,
        id: stored.id,
        attributes: without_colours(stored.attributes),
        content_digest: stored.content_digest.to_vec(),
        embedding: parts.embedding.then_some(Embedding { values }),
        thumbnail: if parts.thumbnail { thumbnail(table, uid, key)?.to_vec() } else { Vec::new() },
        create_time: create_time(stored.create_micros),
    }))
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

/// Keys and embeddings of a collection's records from key `first` on, in key order.
pub(in crate::images) fn embeddings_from(
    table: &TableView,
    uid: u64,
    first: RecordKey,
) -> impl Iterator<Item = Result<(RecordKey, Vec<f32>), StateError>> + Send + use<> {
    let entries = table.range(keys::embedding(uid, first)..=keys::embedding(uid, RecordKey::MAX));
    entries.map(|entry| {
        let (key, value) = entry?;
        Ok((keys::trailing_key(&key)?, open_embedding(&value)?))
    })
}
