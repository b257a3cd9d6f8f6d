//! Writes records and values, and keeps the counts and digests of their collection.

use omma_common::ids::FieldId;
use omma_common::schema::stored;
use omma_proto::internal::v1::{StoredCollection, StoredRecord, StoredValue};
use prost::encoding::encode_varint;

use super::digest;
use super::documents::schema_of;
use super::keys::{self, DocId};
use crate::format::{message_with_checksum, with_checksum};
use crate::store::Batch;

/// Adds a record to `batch`.
pub(in crate::images) fn write_record(
    batch: &mut Batch,
    collection: &mut StoredCollection,
    doc: DocId,
    record: &StoredRecord,
) {
    batch.insert(keys::id(collection.uid, &record.id), with_checksum(&doc.to_be_bytes()));
    batch.insert(keys::record(collection.uid, doc), message_with_checksum(record));
    collection.image_count += 1;
    digest::add(&mut collection.digest, digest::of_record(collection.uid, doc, record));
}

/// The inverse of [`write_record`].
pub(in crate::images) fn remove_record(
    batch: &mut Batch,
    collection: &mut StoredCollection,
    doc: DocId,
    record: &StoredRecord,
) {
    batch.remove(keys::id(collection.uid, &record.id));
    batch.remove(keys::record(collection.uid, doc));
    collection.image_count = collection.image_count.saturating_sub(1);
    digest::add(&mut collection.digest, -digest::of_record(collection.uid, doc, record));
}

/// Adds a value to `batch`. Its document must have none of this field.
pub(in crate::images) fn write_value(
    batch: &mut Batch,
    collection: &mut StoredCollection,
    field: FieldId,
    doc: DocId,
    value: &StoredValue,
) {
    let (uid, mut stored) = (collection.uid, Vec::with_capacity(value.bytes.len() + 10));
    encode_varint(value.version.saturating_sub(doc), &mut stored);
    stored.extend_from_slice(&value.bytes);
    batch.insert(keys::value(uid, field, doc), with_checksum(&stored));
    // A vector index takes its rows in the order of their versions, also after a restart.
    if value.version != doc && has_vector_index(collection, field) {
        batch.insert(
            keys::later_version(uid, field, value.version),
            with_checksum(&doc.to_be_bytes()),
        );
    }
    if schema_of(collection)
        .fields
        .get(&field)
        .is_some_and(stored::is_filterable)
    {
        collection.largest_attribute_bytes = collection
            .largest_attribute_bytes
            .max(stored::cost(&value.bytes) as u64);
    }
    count(collection, field, doc, value, 1);
}

/// The inverse of [`write_value`].
pub(in crate::images) fn remove_value(
    batch: &mut Batch,
    collection: &mut StoredCollection,
    field: FieldId,
    doc: DocId,
    value: &StoredValue,
) {
    batch.remove(keys::value(collection.uid, field, doc));
    if has_vector_index(collection, field) {
        batch.insert(keys::tombstone(collection.uid, field, value.version), []);
        if value.version != doc {
            batch.remove(keys::later_version(collection.uid, field, value.version));
        }
    }
    count(collection, field, doc, value, -1);
}

pub(in crate::images) fn has_vector_index(collection: &StoredCollection, field: FieldId) -> bool {
    schema_of(collection)
        .fields
        .get(&field)
        .is_some_and(stored::has_embeddings)
}

fn count(collection: &mut StoredCollection, field: FieldId, doc: DocId, value: &StoredValue, images: i64) {
    let own = digest::of_value(collection.uid, field, doc, value);
    let (change, totals) = (
        if images > 0 { own } else { -own },
        collection.totals.entry(field).or_default(),
    );
    totals.image_count = totals.image_count.saturating_add_signed(images);
    totals.bytes = totals.bytes.saturating_add_signed(images * value.bytes.len() as i64);
    digest::add(&mut totals.digest, change);
    digest::add(&mut collection.digest, change);
    if totals.image_count == 0 {
        collection.totals.remove(&field);
    }
}

/// Size of a collection's values.
pub(in crate::images) fn data_bytes(collection: &StoredCollection) -> u64 {
    collection.totals.values().map(|totals| totals.bytes).sum()
}

/// What is stored of a dropped collection.
pub(in crate::images) fn dropped(uid: u64) -> StoredCollection {
    StoredCollection {
        uid,
        dropped: true,
        ..StoredCollection::default()
    }
}
