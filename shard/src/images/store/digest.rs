//! The digest of a set of records: independent of their order, and cheap to update.
//!
//! Each record and each value hashes to 128 bits (BLAKE3, truncated). The digest of a set is their sum modulo 2^128, so adding or removing
//! a record is one addition (the additive multiset hash "MSet-Add-Hash" of Clarke, Devadas, van Dijk, Gassend and Suh,
//! 2003). It detects damage and divergence, but not forgery.

use std::num::Wrapping;

use bytes::Bytes;
use omma_common::ids::FieldId;
use omma_proto::internal::v1::{StoredEvent, StoredRecord, StoredValue};
use prost::Message;

use super::keys::DocId;

/// The hash of one record or of a set of records.
pub(in crate::images) type Digest = Wrapping<u128>;

/// The digest of one record and of its place.
pub(in crate::images) fn of_record(uid: u64, doc: DocId, record: &StoredRecord) -> Digest {
    of(&[uid, doc], &record.encode_to_vec())
}

/// The digest of one value and of its place.
pub(in crate::images) fn of_value(uid: u64, field: FieldId, doc: DocId, value: &StoredValue) -> Digest {
    of(&[uid, doc, field.into(), value.version], &value.bytes)
}

/// The digest of one event, or of the head of a log.
pub(in crate::images) fn of_event(uid: u64, event: &StoredEvent) -> Digest {
    of(&[uid], &event.encode_to_vec())
}

fn of(place: &[u64], bytes: &[u8]) -> Digest {
    let mut hasher = blake3::Hasher::new();
    place.iter().for_each(|number| _ = hasher.update(&number.to_le_bytes()));
    from_bytes(&hasher.update(bytes).finalize().as_bytes()[..16])
}

/// Adds to a digest that is stored as bytes.
pub(in crate::images) fn add(sum: &mut Bytes, change: Digest) {
    *sum = to_bytes(from_bytes(sum) + change);
}

/// The inverse of [`to_bytes`]; zero for bytes of another length.
pub(in crate::images) fn from_bytes(bytes: &[u8]) -> Digest {
    Wrapping(bytes.try_into().map_or(0, u128::from_le_bytes))
}

pub(in crate::images) fn to_bytes(digest: Digest) -> Bytes {
    Bytes::copy_from_slice(&digest.0.to_le_bytes())
}

#[cfg(test)]
mod tests {
    use std::collections::HashSet;

    use super::*;

    #[test]
    fn each_part_of_a_value_and_of_its_place_counts() {
        let value = |version, bytes| StoredValue {
            version,
            bytes: Bytes::from_static(bytes),
        };
        let record = |id: &str, create_micros| StoredRecord {
            id: id.into(),
            create_micros,
            ..Default::default()
        };
        let all = [
            of_value(1, 1, 1, &value(1, b"a")),
            of_value(2, 1, 1, &value(1, b"a")),
            of_value(1, 2, 1, &value(1, b"a")),
            of_value(1, 1, 2, &value(1, b"a")),
            of_value(1, 1, 1, &value(2, b"a")),
            of_value(1, 1, 1, &value(1, b"b")),
            of_record(1, 1, &record("a", 1)),
            of_record(2, 1, &record("a", 1)),
            of_record(1, 2, &record("a", 1)),
            of_record(1, 1, &record("b", 1)),
            of_record(1, 1, &record("a", 2)),
        ];
        assert_eq!(HashSet::from(all).len(), all.len());
    }

    #[test]
    fn a_sum_forgets_what_was_taken_out() {
        let (mut sum, [a, b]) = (Bytes::new(), [u128::MAX, 7].map(Wrapping));
        [a, b, -a].into_iter().for_each(|change| add(&mut sum, change));
        assert_eq!(from_bytes(&sum), b);
    }
}
