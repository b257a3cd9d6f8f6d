//! When images were first stored, and their order by that time.
//!
//! A leader puts its clock into the command, so that all replicas store the same time. An image keeps its time when it is
//! changed, when its slot moves to another group, and in backups.

use std::time::{SystemTime, UNIX_EPOCH};

use omma_proto::internal::v1::StoredRecord;
use prost_types::Timestamp;

use crate::images::persist::keys::RecordKey;
use omma_index::attributes::Inserted;

/// Microseconds from 1970 to September 2001. Lower values are not times: they only say in which order images were stored.
const MIN_TIME: i64 = 1_000_000_000_000_000;
const MICROS: i64 = 1_000_000;

/// The time by this machine's clock, in microseconds since 1970. Only leaders use it: applying a command must not depend on
/// a clock.
pub fn now_micros() -> i64 {
    let since = SystemTime::now().duration_since(UNIX_EPOCH).unwrap_or_default();
    i64::try_from(since.as_micros()).unwrap_or(i64::MAX)
}

/// The create time, or the key of a record without one: newer records have greater keys.
pub(super) fn time_or_key(create_micros: i64, key: RecordKey) -> i64 {
    if create_micros == 0 { i64::try_from(key).unwrap_or(i64::MAX) } else { create_micros }
}

/// The time for clients; `None` if it is not known.
pub(in crate::images) fn create_time(create_micros: i64) -> Option<Timestamp> {
    (create_micros >= MIN_TIME).then(|| timestamp(create_micros))
}

/// Converts microseconds since 1970.
pub(super) fn timestamp(micros: i64) -> Timestamp {
    Timestamp { seconds: micros.div_euclid(MICROS), nanos: (micros.rem_euclid(MICROS) * 1000) as i32 }
}

/// The position of an image in the order of insertion over all groups. It stays the same when the image gets another record
/// or moves to another group.
pub(in crate::images) fn inserted(record: &StoredRecord, key: RecordKey) -> Inserted {
    let hash = blake3::hash(record.id.as_bytes());
    let tie_break = hash.as_bytes().first_chunk().map_or(0, |bytes| u32::from_le_bytes(*bytes));
    Inserted { at: time_or_key(record.create_micros, key), tie_break: tie_break >> 1 }
}
