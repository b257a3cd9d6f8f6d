//! Writes records and field values, and keeps the counts and digests of their collection up to date.
//!
//! A stored image, or *document*, has one *record* with its image ID, and a *value* for each field. The *version* of a
//! field value is the position in the Raft log of the write that stored it. A document's ID (`doc`) is the version of
//! the write that created the document, so `value.version != doc` means that the value was written later.
//!
//! A *digest* is a sum of hashes, which replicas compare to detect divergence. Removing an item subtracts its hash.

use omma_cluster::schema::stored;
use omma_cluster::uid::{CollectionUid, HasUid};
use omma_common::ids::FieldId;
use omma_proto_internal::v1::{StoredCollection, StoredRecord, StoredValue};
use omma_raft::format::{message_with_checksum, with_checksum};
use omma_raft::store::Batch;
use prost::encoding::encode_varint;

use super::digest;
use super::documents::schema_of;
use super::keys::{self, DocId};

/// Maximum length of a protobuf varint.
const MAX_VARINT_BYTES: usize = 10;

/// Adds a record to `batch`, with the entry that maps its image ID to `doc`.
pub(in crate::images) fn write_record(
    batch: &mut Batch,
    collection: &mut StoredCollection,
    doc: DocId,
    record: &StoredRecord,
) {
    let uid = collection.uid();
    batch.insert(keys::id(uid, &record.id), with_checksum(&doc.to_be_bytes()));
    batch.insert(keys::record(uid, doc), message_with_checksum(record));
    collection.image_count += 1;
    digest::add(&mut collection.digest, digest::hash_record(uid, doc, record));
}

/// Removes a record and its image ID entry in `batch`. The document's values must be removed separately.
pub(in crate::images) fn remove_record(
    batch: &mut Batch,
    collection: &mut StoredCollection,
    doc: DocId,
    record: &StoredRecord,
) {
    let uid = collection.uid();
    batch.remove(keys::id(uid, &record.id));
    batch.remove(keys::record(uid, doc));
    collection.image_count = collection.image_count.saturating_sub(1);
    digest::add(&mut collection.digest, -digest::hash_record(uid, doc, record));
}

/// Adds a field value to `batch`. The document must not already have a value for this field.
pub(in crate::images) fn write_value(
    batch: &mut Batch,
    collection: &mut StoredCollection,
    field: FieldId,
    doc: DocId,
    value: &StoredValue,
) {
    let uid = collection.uid();

    // The version is stored as an offset from the document ID. The offset is usually 0 and takes one byte.
    let mut encoded = Vec::with_capacity(value.bytes.len() + MAX_VARINT_BYTES);
    encode_varint(value.version.saturating_sub(doc), &mut encoded);
    encoded.extend_from_slice(&value.bytes);
    batch.insert(keys::value(uid, field, doc), with_checksum(&encoded));

    // After a restart, embeddings must be added to the vector index in version order, but values are keyed by document
    // ID. An embedding that is newer than its document therefore gets a second entry, which is keyed by its version.
    if value.version != doc && has_vector_index(collection, field) {
        batch.insert(
            keys::later_version(uid, field, value.version),
            with_checksum(&doc.to_be_bytes()),
        );
    }

    // Track the highest estimated cost of adding a single value to the attribute index.
    if schema_of(collection)
        .fields
        .get(&field)
        .is_some_and(stored::is_filterable)
    {
        collection.max_indexing_cost = collection
            .max_indexing_cost
            .max(stored::indexing_cost(&value.bytes) as u64);
    }

    update_totals(collection, field, doc, value, ValueChange::Added);
}

/// Removes a field value in `batch`. Removed embeddings leave a tombstone, because the copy of the vector index on
/// disk (the checkpoint) may still contain them.
pub(in crate::images) fn remove_value(
    batch: &mut Batch,
    collection: &mut StoredCollection,
    field: FieldId,
    doc: DocId,
    value: &StoredValue,
) {
    let uid = collection.uid();
    batch.remove(keys::value(uid, field, doc));
    if has_vector_index(collection, field) {
        batch.insert(keys::tombstone(uid, field, value.version), []);
        if value.version != doc {
            batch.remove(keys::later_version(uid, field, value.version));
        }
    }

    update_totals(collection, field, doc, value, ValueChange::Removed);
}

/// Whether `field` exists and holds embeddings.
pub(in crate::images) fn has_vector_index(collection: &StoredCollection, field: FieldId) -> bool {
    schema_of(collection)
        .fields
        .get(&field)
        .is_some_and(stored::has_embeddings)
}

/// Whether a value enters or leaves a collection.
#[derive(Clone, Copy)]
enum ValueChange {
    Added,
    Removed,
}

/// Updates the image count, size and digest of a field, and the digest of its collection.
fn update_totals(
    collection: &mut StoredCollection,
    field: FieldId,
    doc: DocId,
    value: &StoredValue,
    change: ValueChange,
) {
    let hash = digest::hash_value(collection.uid(), field, doc, value);
    let (sign, digest_change) = match change {
        ValueChange::Added => (1, hash),
        ValueChange::Removed => (-1, -hash),
    };

    let totals = collection.totals.entry(field).or_default();
    totals.image_count = totals.image_count.saturating_add_signed(sign);
    totals.bytes = totals.bytes.saturating_add_signed(sign * value.bytes.len() as i64);
    digest::add(&mut totals.digest, digest_change);
    digest::add(&mut collection.digest, digest_change);

    if totals.image_count == 0 {
        collection.totals.remove(&field);
    }
}

/// Total size in bytes of a collection's field values and the tombstones of its deleted images.
pub(in crate::images) fn data_bytes(collection: &StoredCollection) -> u64 {
    collection.totals.values().map(|totals| totals.bytes).sum::<u64>() + collection.tombstone_bytes
}

/// The entry that remains of a collection after it is dropped.
pub(in crate::images) fn dropped_collection_entry(uid: CollectionUid) -> StoredCollection {
    StoredCollection {
        uid: uid.0,
        dropped: true,
        ..StoredCollection::default()
    }
}
