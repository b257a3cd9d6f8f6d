//! Keys of the state's table. Numbers are big endian, so the order of the bytes is the order of the numbers.
//!
//! | prefix | key | value |
//! |---|---|---|
//! | `m` | name | Raft's state, the applied index, the slots, and more: see the constants |
//! | `c` | uid | collection |
//! | `e` | uid | nothing: the collection is dropped, and its records are removed |
//! | `i` | uid, image id | record key |
//! | `r` | uid, record key | record |
//! | `v` | uid, vector id, embedding's key | embedding |
//! | `l` | uid, vector id, record key | key of an embedding that was added later than its record; others have their record's |
//! | `x` | uid, vector id | nothing: the vector is dropped, and its embeddings are not all removed yet |
//! | `p` | uid, record key | thumbnail |
//! | `t` | uid, key | tombstone: a removed record or embedding that a graph may still hold |
//! | `s` | uid, subscription id, origin, record key | event, or the head of a log of events |
//! | `q` | log index, and a position if it came with a move of slots | outcome of a request that had a request id |
//! | `u` | uid, request id | log indexes and positions of the request's outcomes |
//! | `d` | move id, uid, log index × 4096 + position | id of an image that was removed while its slot moved away |

use omma_common::ids::VectorId;
use omma_proto::internal::v1::EventPlace;

use crate::format::{damaged, open_u64};
use crate::group::state_machine::StateError;

/// The permanent key of a record: log index × 4096 + position in the command. Keys grow with the log, so that "all
/// records since log index n" is one range. Applying a command twice gives its records the same keys.
pub(in crate::images) type RecordKey = u64;

/// Most records of one command.
pub const RECORDS_PER_COMMAND: usize = 1 << POSITION_BITS;
const POSITION_BITS: u32 = 12;

/// The key of the record at `position` of the command at log `index`.
pub(in crate::images) fn record_key(index: u64, position: usize) -> RecordKey {
    assert!(position < RECORDS_PER_COMMAND);
    (index << POSITION_BITS) | position as u64
}

/// The log index of the command that wrote a record.
pub(in crate::images) fn index_of(key: RecordKey) -> u64 {
    key >> POSITION_BITS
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
/// Prefix of all recorded removals from moving slots.
pub(super) const REMOVALS: &[u8] = b"d";
/// Prefix of all collections.
pub(in crate::images) const COLLECTIONS: &[u8] = b"c";
/// Prefix of all entries under [`cleared`].
pub(in crate::images) const CLEARED: &[u8] = b"e";
/// Prefix of all entries under [`dropped_vector`].
pub(super) const DROPPED_VECTORS: &[u8] = b"x";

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
/// Decodes an entry under [`id`]: the image's id and the key of its record.
pub(in crate::images) fn open_id(table_key: &[u8], value: &[u8]) -> Result<(String, RecordKey), StateError> {
    let id = table_key.get(9..).and_then(|id| std::str::from_utf8(id).ok());
    Ok((id.ok_or_else(|| damaged("id entry", "its key is not an id"))?.to_owned(), open_u64("id entry", value)?))
}
pub(in crate::images) fn record(uid: u64, key: RecordKey) -> Vec<u8> {
    join(b'r', uid, &key.to_be_bytes())
}
fn of_vector(prefix: u8, uid: u64, vector: VectorId, key: &[u8]) -> Vec<u8> {
    [&[prefix][..], &uid.to_be_bytes(), &vector.to_be_bytes(), key].concat()
}
pub(in crate::images) fn embedding(uid: u64, vector: VectorId, key: RecordKey) -> Vec<u8> {
    of_vector(b'v', uid, vector, &key.to_be_bytes())
}
pub(in crate::images) fn late_key(uid: u64, vector: VectorId, record: RecordKey) -> Vec<u8> {
    of_vector(b'l', uid, vector, &record.to_be_bytes())
}
pub(in crate::images) fn dropped_vector(uid: u64, vector: VectorId) -> Vec<u8> {
    of_vector(b'x', uid, vector, &[])
}
/// The inverse of [`dropped_vector`].
pub(super) fn open_dropped_vector(table_key: &[u8]) -> Result<(u64, VectorId), StateError> {
    let (rest, vector) = table_key.split_last_chunk().ok_or_else(|| damaged("table", "a key is truncated"))?;
    Ok((trailing_key(rest)?, VectorId::from_be_bytes(*vector)))
}
pub(in crate::images) fn thumbnail(uid: u64, key: RecordKey) -> Vec<u8> {
    join(b'p', uid, &key.to_be_bytes())
}
pub(in crate::images) fn tombstone(uid: u64, key: RecordKey) -> Vec<u8> {
    join(b't', uid, &key.to_be_bytes())
}
pub(in crate::images) fn outcome(index: u64, position: u32) -> Vec<u8> {
    if position == 0 { join(b'q', index, &[]) } else { join(b'q', index, &position.to_be_bytes()) }
}
pub(in crate::images) fn request(uid: u64, request_id: &str) -> Vec<u8> {
    join(b'u', uid, request_id.as_bytes())
}
pub(in crate::images) fn removal(move_id: u64, uid: u64, key: RecordKey) -> Vec<u8> {
    join(b'd', move_id, &[uid.to_be_bytes(), key.to_be_bytes()].concat())
}

pub(in crate::images) fn event(uid: u64, place: EventPlace) -> Vec<u8> {
    let EventPlace { subscription_id, origin, key } = place;
    join(b's', uid, &[&subscription_id.to_be_bytes()[..], &origin.to_be_bytes(), &key.to_be_bytes()].concat())
}

/// Prefix of all removals during one slot move.
pub(in crate::images) fn removals(move_id: u64) -> Vec<u8> {
    join(b'd', move_id, &[])
}

/// Prefix of a collection's tombstones.
pub(in crate::images) fn tombstones(uid: u64) -> Vec<u8> {
    join(b't', uid, &[])
}
/// Prefixes of everything that belongs to a collection, except its own entry.
pub(in crate::images) fn contents(uid: u64) -> [Vec<u8>; 7] {
    [b'i', b'r', b'v', b'l', b'p', b't', b's'].map(|prefix| join(prefix, uid, &[]))
}
/// Prefixes of a named vector's embeddings, and of their late keys.
pub(in crate::images) fn vector_contents(uid: u64, vector: VectorId) -> [Vec<u8>; 2] {
    [b'v', b'l'].map(|prefix| of_vector(prefix, uid, vector, &[]))
}

/// The record key at the end of a table key.
pub(in crate::images) fn trailing_key(table_key: &[u8]) -> Result<RecordKey, StateError> {
    let key = table_key.last_chunk().ok_or_else(|| damaged("table", "a key is truncated"))?;
    Ok(RecordKey::from_be_bytes(*key))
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
    fn record_keys_grow_with_the_log() {
        assert!(record_key(7, 4095) < record_key(8, 0));
        assert_eq!(index_of(record_key(8, 4095)), 8);
        assert!(record(1, record_key(1, 0)) < record(1, record_key(256, 0)));
        assert_eq!(trailing_key(&record(3, 77)).unwrap(), 77);
    }
}
