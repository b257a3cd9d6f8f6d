//! Keys of the state's table. Numbers are big endian, so the order of the bytes is the order of the numbers.
//!
//! | prefix | key | value |
//! |---|---|---|
//! | `m` | name | Raft's state, the applied index, the slots, and more: see the constants |
//! | `c` | uid | collection |
//! | `e` | uid | nothing: the collection is dropped, and its records are removed |
//! | `i` | uid, image id | document id |
//! | `r` | uid, document id | record |
//! | `v` | uid, field id, document id | version and value |
//! | `l` | uid, field id, version | document id of embeddings that were set later than their document |
//! | `t` | uid, field id, version | tombstone: removed embeddings that a graph may still hold |
//! | `x` | uid, field id | nothing: the field is dropped, and its values are not all removed yet |
//! | `n` | uid, log index | documents whose attributes the newest checkpoint may not have as they are now |
//! | `s` | uid, subscription id, origin, version | event, or the head of a log of events |
//! | `q` | log index, and a position if it came with a move of slots | outcome of a request that had a request id |
//! | `u` | uid, request id | log indexes and positions of the request's outcomes |
//! | `d` | move id, uid, version | id of an image that was changed or removed while its slot moved away |

use omma_common::ids::FieldId;
use omma_proto::internal::v1::EventPlace;

use crate::format::{damaged, open_u64};
use crate::group::state_machine::StateError;

/// The place of a write in the log: log index × 4096 + position in the command. So "all since log index n" is one range, and
/// applying a command twice gives the same versions.
pub(crate) type Version = u64;
/// The version of the write that has created a document. An image keeps it while its picture stays, and its slot.
pub(crate) type DocId = Version;

/// Most records of one command.
pub const RECORDS_PER_COMMAND: usize = 1 << POSITION_BITS;
const POSITION_BITS: u32 = 12;

/// The version of the record at `position` of the command at log `index`.
pub(in crate::images) fn version(index: u64, position: usize) -> Version {
    assert!(position < RECORDS_PER_COMMAND);
    (index << POSITION_BITS) | position as u64
}

/// The log index of the command that wrote a version.
pub(in crate::images) fn index_of(version: Version) -> u64 {
    version >> POSITION_BITS
}

/// Key of the Raft layer's state.
pub(in crate::images) const RAFT: &[u8] = b"mraft";
/// Key of the newest applied log index.
pub(in crate::images) const APPLIED: &[u8] = b"mapplied";
/// Key of the slots' states, stored once a slot has moved.
pub(in crate::images) const SLOTS: &[u8] = b"mslots";
/// Key of the approximate number of bytes that were removed since the last compaction.
pub(in crate::images) const REMOVED: &[u8] = b"mremoved";
/// Key of the log index up to which outcomes are forgotten.
pub(in crate::images) const FORGOTTEN: &[u8] = b"mforgotten";
/// Prefix of all recorded changes in moving slots.
pub(in crate::images) const MOVING_CHANGES: &[u8] = b"d";
/// Prefix of all collections.
pub(in crate::images) const COLLECTIONS: &[u8] = b"c";
/// Prefix of all entries under [`cleared`].
pub(in crate::images) const CLEARED: &[u8] = b"e";
/// Prefix of all entries under [`dropped_field`].
pub(in crate::images) const DROPPED_FIELDS: &[u8] = b"x";

fn join(prefix: u8, uid: u64, rest: &[u8]) -> Vec<u8> {
    let mut key = Vec::with_capacity(9 + rest.len());
    key.push(prefix);
    key.extend(uid.to_be_bytes());
    key.extend(rest);
    key
}

pub(in crate::images) fn collection(uid: u64) -> Vec<u8> {
    join(b'c', uid, &[])
}
pub(in crate::images) fn cleared(uid: u64) -> Vec<u8> {
    join(b'e', uid, &[])
}
/// `id` may end within a character.
pub(in crate::images) fn id(uid: u64, id: impl AsRef<[u8]>) -> Vec<u8> {
    join(b'i', uid, id.as_ref())
}
/// Decodes an entry under [`id`]: the image's id and its document id.
pub(in crate::images) fn open_id(table_key: &[u8], value: &[u8]) -> Result<(String, DocId), StateError> {
    let id = table_key.get(9..).and_then(|id| std::str::from_utf8(id).ok());
    Ok((
        id.ok_or_else(|| damaged("id entry", "its key is not an id"))?
            .to_owned(),
        open_u64("id entry", value)?,
    ))
}
pub(in crate::images) fn record(uid: u64, doc: DocId) -> Vec<u8> {
    join(b'r', uid, &doc.to_be_bytes())
}
fn of_field(prefix: u8, uid: u64, field: FieldId, key: &[u8]) -> Vec<u8> {
    [&[prefix][..], &uid.to_be_bytes(), &field.to_be_bytes(), key].concat()
}
pub(in crate::images) fn value(uid: u64, field: FieldId, doc: DocId) -> Vec<u8> {
    of_field(b'v', uid, field, &doc.to_be_bytes())
}

pub(in crate::images) fn later_version(uid: u64, field: FieldId, version: Version) -> Vec<u8> {
    of_field(b'l', uid, field, &version.to_be_bytes())
}

pub(in crate::images) fn tombstone(uid: u64, field: FieldId, version: Version) -> Vec<u8> {
    of_field(b't', uid, field, &version.to_be_bytes())
}

pub(in crate::images) fn changed_documents(uid: u64, index: u64) -> Vec<u8> {
    join(b'n', uid, &index.to_be_bytes())
}
pub(in crate::images) fn dropped_field(uid: u64, field: FieldId) -> Vec<u8> {
    of_field(b'x', uid, field, &[])
}
/// The inverse of [`dropped_field`].
pub(in crate::images) fn open_dropped_field(table_key: &[u8]) -> Result<(u64, FieldId), StateError> {
    let (rest, field) = table_key
        .split_last_chunk()
        .ok_or_else(|| damaged("table", "a key is truncated"))?;
    Ok((trailing_key(rest)?, FieldId::from_be_bytes(*field)))
}
pub(in crate::images) fn outcome(index: u64, position: u32) -> Vec<u8> {
    if position == 0 {
        join(b'q', index, &[])
    } else {
        join(b'q', index, &position.to_be_bytes())
    }
}
pub(in crate::images) fn request(uid: u64, request_id: &str) -> Vec<u8> {
    join(b'u', uid, request_id.as_bytes())
}
pub(in crate::images) fn moving_change(move_id: u64, uid: u64, key: Version) -> Vec<u8> {
    join(b'd', move_id, &[uid.to_be_bytes(), key.to_be_bytes()].concat())
}

pub(in crate::images) fn event(uid: u64, place: EventPlace) -> Vec<u8> {
    let EventPlace {
        subscription_id,
        origin,
        key,
    } = place;
    join(
        b's',
        uid,
        &[
            &subscription_id.to_be_bytes()[..],
            &origin.to_be_bytes(),
            &key.to_be_bytes(),
        ]
        .concat(),
    )
}

/// Prefix of all changes during one slot move.
pub(in crate::images) fn moving_changes(move_id: u64) -> Vec<u8> {
    join(b'd', move_id, &[])
}

/// Prefixes of everything that belongs to a collection, except its own entry.
pub(in crate::images) fn contents(uid: u64) -> [Vec<u8>; 7] {
    [b'i', b'r', b'v', b'l', b't', b'n', b's'].map(|prefix| join(prefix, uid, &[]))
}
/// Prefixes of everything that belongs to a field.
pub(in crate::images) fn field_contents(uid: u64, field: FieldId) -> [Vec<u8>; 3] {
    [b'v', b'l', b't'].map(|prefix| of_field(prefix, uid, field, &[]))
}

/// The document id, version or log index at the end of a table key.
pub(in crate::images) fn trailing_key(table_key: &[u8]) -> Result<DocId, StateError> {
    let key = table_key
        .last_chunk()
        .ok_or_else(|| damaged("table", "a key is truncated"))?;
    Ok(DocId::from_be_bytes(*key))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn ids_are_read_as_they_were_written() {
        assert_eq!(
            open_id(&id(7, "ä/b"), &crate::format::with_checksum(&3u64.to_be_bytes())).unwrap(),
            ("ä/b".to_owned(), 3)
        );
        assert!(open_id(&id(7, [0xff_u8]), &crate::format::with_checksum(&3u64.to_be_bytes())).is_err());
    }

    #[test]
    fn versions_grow_with_the_log() {
        assert!(version(7, 4095) < version(8, 0));
        assert_eq!(index_of(version(8, 4095)), 8);
        assert!(record(1, version(1, 0)) < record(1, version(256, 0)));
        assert_eq!(trailing_key(&record(3, 77)).unwrap(), 77);
    }
}
