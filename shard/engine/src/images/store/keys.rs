//! The key space of a replica's key-value table. Integers are big-endian, so keys sort in numeric order.
//!
//! A *document* is a stored image, and a [`Version`] identifies a write. An *outcome* is the result of a request, kept
//! for retries. A *slot move* transfers a range of hash slots, with their images, to another shard group. A
//! *checkpoint* is a copy of the in-memory indexes on disk. A *subscription* is a saved query, which produces an
//! *event* when a newly written image matches it.
//!
//! | prefix | key | value |
//! |---|---|---|
//! | `m` | name | replica metadata, such as the Raft state and the applied index: see the constants |
//! | `c` | uid | collection |
//! | `e` | uid | empty; marks a dropped collection whose records have all been removed |
//! | `i` | uid, image ID | document ID |
//! | `r` | uid, document ID | record |
//! | `g` | uid, image ID | version of the write that stored the tombstone of a deleted image |
//! | `h` | uid, version | tombstone of a deleted image |
//! | `a` | uid, version | tombstone that holds an absent (missing or expired) image |
//! | `b` | uid, time, version | empty; lists the tombstones of missing images by their creation times |
//! | `v` | uid, field ID, document ID | version and value |
//! | `l` | uid, field ID, version | document ID, for embeddings that were written after their document was created |
//! | `t` | uid, field ID, version | empty; a tombstone for removed embeddings that a vector index may still hold |
//! | `x` | uid, field ID | empty; marks a dropped field whose values have not all been removed yet |
//! | `n` | uid, log index | documents whose attributes may be out of date in the latest checkpoint |
//! | `s` | uid, subscription ID, producing group, version | subscription event; version 0 is the event log's header |
//! | `q` | log index, plus a position if imported by a slot move | outcome of a request that had a request ID |
//! | `u` | request scope, request ID | log indexes and positions of the request's outcomes |
//! | `d` | move ID, uid, version | ID of an image that was changed or removed while its slot was being exported |

use omma_cluster::uid::CollectionUid;
use omma_common::ids::FieldId;
use omma_proto_internal::v1::EventPosition;
use omma_raft::LogIndex;
use omma_raft::format::{damaged, read_u64};

use crate::error::StateError;

/// The position of a write in the Raft log: log index × 4096 + position within the command.
///
/// All writes since a given log index therefore form one key range, and replaying a command yields the same versions.
pub type Version = u64;
/// Identifies a document by the version of the write that created it.
///
/// An image keeps its document ID until its content is replaced or its slot moves to another group.
pub type DocId = Version;

/// Maximum number of records in one command.
pub const MAX_RECORDS_PER_COMMAND: usize = 1 << POSITION_BITS;
/// Number of low bits of a [`Version`] that hold the position within the command.
const POSITION_BITS: u32 = 12;
/// Length in bytes of the one-byte prefix and the 64-bit number with which most keys start.
const HEADER_BYTES: usize = 1 + size_of::<u64>();

/// The version of the record at `position` of the command at log `index`.
pub(in crate::images) fn version(index: LogIndex, position: usize) -> Version {
    assert!(position < MAX_RECORDS_PER_COMMAND);
    (index.0 << POSITION_BITS) | position as u64
}

/// The log index of the command that wrote a version.
pub(in crate::images) fn log_index_of(version: Version) -> LogIndex {
    LogIndex(version >> POSITION_BITS)
}

/// Key of the Raft layer's state.
pub(in crate::images) const RAFT_STATE: &[u8] = b"mraft";
/// Key of the newest applied log index.
pub(in crate::images) const APPLIED_INDEX: &[u8] = b"mapplied";
/// Key of the record of which hash slots this group owns, and which are moving.
/// Absent until a slot moves for the first time.
pub(in crate::images) const SLOTS: &[u8] = b"mslots";
/// Key of the approximate number of bytes that were removed since the last compaction.
pub(in crate::images) const REMOVED_BYTES: &[u8] = b"mremoved";
/// Key of an empty marker: the replica's files hold nothing that was removed from it.
pub(in crate::images) const ERASED: &[u8] = b"merased";
/// Key of the log index up to which request outcomes have expired.
pub(in crate::images) const LAST_EXPIRED_LOG_INDEX: &[u8] = b"mforgotten";
/// Prefix of all [`move_log_entry`] keys.
pub(in crate::images) const MOVE_LOG_PREFIX: &[u8] = b"d";
/// Prefix of all collections.
pub(in crate::images) const COLLECTIONS: &[u8] = b"c";
/// Prefix of all [`cleared_collection`] keys.
pub(in crate::images) const CLEARED_COLLECTIONS: &[u8] = b"e";
/// Prefix of all [`dropped_field`] keys.
pub(in crate::images) const DROPPED_FIELDS: &[u8] = b"x";

/// Builds a key from a prefix, a number (usually a collection UID) and a suffix.
fn build_key(prefix: u8, number: u64, suffix: &[u8]) -> Vec<u8> {
    let mut key = Vec::with_capacity(HEADER_BYTES + suffix.len());
    key.push(prefix);
    key.extend(number.to_be_bytes());
    key.extend(suffix);
    key
}

/// Key of a collection's schema, counts and digests.
pub(in crate::images) fn collection(uid: CollectionUid) -> Vec<u8> {
    build_key(b'c', uid.0, &[])
}

/// Key that marks a dropped collection whose records have all been removed.
pub(in crate::images) fn cleared_collection(uid: CollectionUid) -> Vec<u8> {
    build_key(b'e', uid.0, &[])
}

/// Key that maps an image ID to its document ID. `id` is taken as bytes, because a range bound need not be valid UTF-8.
pub(in crate::images) fn id(uid: CollectionUid, id: impl AsRef<[u8]>) -> Vec<u8> {
    build_key(b'i', uid.0, id.as_ref())
}

/// Decodes an entry stored under an [`id`] key into the image ID and its document ID.
pub(in crate::images) fn decode_id_entry(table_key: &[u8], value: &[u8]) -> Result<(String, DocId), StateError> {
    let image_id = table_key
        .get(HEADER_BYTES..)
        .and_then(|bytes| std::str::from_utf8(bytes).ok())
        .ok_or_else(|| damaged("id entry", "its key is not an id"))?;
    let doc = read_u64("id entry", value)?;
    Ok((image_id.to_owned(), doc))
}

/// Key of a document's record: its image ID, content digest and creation time.
pub(in crate::images) fn record(uid: CollectionUid, doc: DocId) -> Vec<u8> {
    build_key(b'r', uid.0, &doc.to_be_bytes())
}

/// Key that maps the ID of a deleted image to the version in its [`image_tombstone`] key.
pub(in crate::images) fn deleted_id(uid: CollectionUid, id: &str) -> Vec<u8> {
    build_key(b'g', uid.0, id.as_bytes())
}

/// Key of the tombstone that the write at `version` left for a deleted image.
pub(in crate::images) fn image_tombstone(uid: CollectionUid, version: Version) -> Vec<u8> {
    build_key(b'h', uid.0, &version.to_be_bytes())
}

/// Like [`image_tombstone`], for a tombstone that holds an absent image.
pub(in crate::images) fn absent_image(uid: CollectionUid, version: Version) -> Vec<u8> {
    build_key(b'a', uid.0, &version.to_be_bytes())
}

/// Key that lists the tombstone at `version` under the time at which its image went missing, in Unix microseconds.
pub(in crate::images) fn missing_since(uid: CollectionUid, micros: i64, version: Version) -> Vec<u8> {
    build_key(
        b'b',
        uid.0,
        &[micros.max(0).to_be_bytes(), version.to_be_bytes()].concat(),
    )
}

/// Builds a key that belongs to one field of a collection.
fn field_key(prefix: u8, uid: CollectionUid, field: FieldId, suffix: &[u8]) -> Vec<u8> {
    [&[prefix][..], &uid.0.to_be_bytes(), &field.to_be_bytes(), suffix].concat()
}

/// Key of a document's value for one field.
pub(in crate::images) fn value(uid: CollectionUid, field: FieldId, doc: DocId) -> Vec<u8> {
    field_key(b'v', uid, field, &doc.to_be_bytes())
}

/// Key that maps the version of embeddings to their document, if they were written after the document was created.
pub(in crate::images) fn later_version(uid: CollectionUid, field: FieldId, version: Version) -> Vec<u8> {
    field_key(b'l', uid, field, &version.to_be_bytes())
}

/// Key of the tombstone for the removed embeddings with this version.
pub(in crate::images) fn tombstone(uid: CollectionUid, field: FieldId, version: Version) -> Vec<u8> {
    field_key(b't', uid, field, &version.to_be_bytes())
}

/// Key of the list of documents that were updated or removed by the batch that ends at log `index`.
pub(in crate::images) fn changed_documents(uid: CollectionUid, index: LogIndex) -> Vec<u8> {
    build_key(b'n', uid.0, &index.0.to_be_bytes())
}

/// Key that marks a dropped field whose values have not all been removed yet.
pub(in crate::images) fn dropped_field(uid: CollectionUid, field: FieldId) -> Vec<u8> {
    field_key(b'x', uid, field, &[])
}

/// Decodes a [`dropped_field`] key into the collection UID and the field ID.
pub(in crate::images) fn decode_dropped_field(table_key: &[u8]) -> Result<(CollectionUid, FieldId), StateError> {
    let (rest, field) = table_key
        .split_last_chunk()
        .ok_or_else(|| damaged("table", "a key is truncated"))?;
    Ok((CollectionUid(trailing_u64(rest)?), FieldId::from_be_bytes(*field)))
}

/// Key of the request outcome that the command at log `index` stored. A slot move imports many outcomes with one
/// command, and `position` tells them apart. It is 0 for all other outcomes.
pub(in crate::images) fn outcome(index: LogIndex, position: u32) -> Vec<u8> {
    if position == 0 {
        build_key(b'q', index.0, &[])
    } else {
        build_key(b'q', index.0, &position.to_be_bytes())
    }
}

/// Key that maps a request ID to the locations of its outcomes.
pub(in crate::images) fn request(scope: u64, request_id: &str) -> Vec<u8> {
    build_key(b'u', scope, request_id.as_bytes())
}

/// Key of an entry in the *move log*, which lists the images that changed while a slot move was copying their slots.
pub(in crate::images) fn move_log_entry(move_id: u64, uid: CollectionUid, version: Version) -> Vec<u8> {
    build_key(b'd', move_id, &[uid.0.to_be_bytes(), version.to_be_bytes()].concat())
}

/// Key of a subscription event, or of the header entry of a subscription's event log.
pub(in crate::images) fn event(uid: CollectionUid, position: EventPosition) -> Vec<u8> {
    let suffix = [
        &position.subscription_id.to_be_bytes()[..],
        &position.origin_group_id.to_be_bytes(),
        &position.key.to_be_bytes(),
    ];
    build_key(b's', uid.0, &suffix.concat())
}

/// Prefix of the [`move_log_entry`] keys of one slot move.
pub(in crate::images) fn move_log_prefix(move_id: u64) -> Vec<u8> {
    build_key(b'd', move_id, &[])
}

/// Prefix of the [`record`] keys of a collection.
pub(in crate::images) fn record_prefix(uid: CollectionUid) -> Vec<u8> {
    build_key(b'r', uid.0, &[])
}

/// Prefix of the [`value`] keys of a field.
pub(in crate::images) fn value_prefix(uid: CollectionUid, field: FieldId) -> Vec<u8> {
    field_key(b'v', uid, field, &[])
}

/// Prefixes of everything that belongs to a collection, except its [`collection`] key.
pub(in crate::images) fn collection_data_prefixes(uid: CollectionUid) -> [Vec<u8>; 11] {
    [b'i', b'r', b'g', b'h', b'a', b'b', b'v', b'l', b't', b'n', b's'].map(|prefix| build_key(prefix, uid.0, &[]))
}

/// Prefixes of everything that belongs to a field.
pub(in crate::images) fn field_data_prefixes(uid: CollectionUid, field: FieldId) -> [Vec<u8>; 3] {
    [b'v', b'l', b't'].map(|prefix| field_key(prefix, uid, field, &[]))
}

/// The document ID, version or log index at the end of a table key.
pub(in crate::images) fn trailing_u64(table_key: &[u8]) -> Result<DocId, StateError> {
    let key = table_key
        .last_chunk()
        .ok_or_else(|| damaged("table", "a key is truncated"))?;
    Ok(DocId::from_be_bytes(*key))
}

#[cfg(test)]
mod tests {
    use super::*;

    const UID: CollectionUid = CollectionUid(7);

    #[test]
    fn id_entries_round_trip_and_invalid_utf8_is_rejected() {
        assert_eq!(
            decode_id_entry(&id(UID, "ä/b"), &omma_raft::format::with_checksum(&3u64.to_be_bytes())).unwrap(),
            ("ä/b".to_owned(), 3)
        );
        assert!(
            decode_id_entry(
                &id(UID, [0xff_u8]),
                &omma_raft::format::with_checksum(&3u64.to_be_bytes())
            )
            .is_err()
        );
    }

    #[test]
    fn versions_and_record_keys_sort_in_log_order() {
        assert!(version(LogIndex(7), 4095) < version(LogIndex(8), 0));
        assert_eq!(log_index_of(version(LogIndex(8), 4095)), LogIndex(8));
        assert!(record(UID, version(LogIndex(1), 0)) < record(UID, version(LogIndex(256), 0)));
        assert_eq!(trailing_u64(&record(UID, 77)).unwrap(), 77);
    }
}
