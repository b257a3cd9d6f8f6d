//! The digest of a set of records: independent of their order, and cheap to update.
//!
//! Each record and each embedding hashes to 128 bits (BLAKE3, truncated). The digest of a set is their sum modulo 2^128, so adding or removing
//! a record is one addition (the additive multiset hash "MSet-Add-Hash" of Clarke, Devadas, van Dijk, Gassend and Suh,
//! 2003). It detects damage and divergence, but not forgery.

use std::num::Wrapping;

use bytes::Bytes;
use omma_proto::internal::v1::{KeyedEmbedding, PutRecord, StoredEvent};
use prost::Message;

use crate::images::persist::embeddings::EmbeddingPlace;
use crate::images::persist::keys::RecordKey;

/// The hash of one record or of a set of records.
pub(in crate::images) type Digest = Wrapping<u128>;

/// The digest of one record, over all of its fields. Its embeddings are taken out before: each has a digest of its own.
pub(in crate::images) fn of(uid: u64, key: RecordKey, record: &PutRecord) -> Digest {
    let mut hasher = blake3::Hasher::new();
    hasher.update(&uid.to_le_bytes()).update(&key.to_le_bytes());
    // Attributes are in an ordered map, so that a record has only one encoding.
    hasher.update(&record.encode_to_vec());
    from_bytes(&hasher.finalize().as_bytes()[..16])
}

/// The digest of one embedding and of its place.
pub(in crate::images) fn of_embedding(place: EmbeddingPlace, embedding: &KeyedEmbedding) -> Digest {
    let mut hasher = blake3::Hasher::new();
    for number in [place.uid, place.vector.into(), place.record, embedding.key] {
        hasher.update(&number.to_le_bytes());
    }
    from_bytes(&hasher.update(&embedding.values).finalize().as_bytes()[..16])
}

/// The digest of one event, or of the head of a log.
pub(in crate::images) fn of_event(uid: u64, event: &StoredEvent) -> Digest {
    let mut hasher = blake3::Hasher::new();
    from_bytes(&hasher.update(&uid.to_le_bytes()).update(&event.encode_to_vec()).finalize().as_bytes()[..16])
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
    use super::*;
    use proptest::prelude::*;

    fn record(n: u64) -> PutRecord {
        PutRecord { id: n.to_string(), ..PutRecord::default() }
    }

    proptest! {
        #[test]
        fn order_does_not_matter_and_removal_undoes(mut keys in prop::collection::vec(any::<u64>(), 1..20)) {
            let sum = |keys: &[u64]| keys.iter().map(|&k| of(1, k, &record(k))).sum::<Digest>();
            let all = sum(&keys);
            keys.reverse();
            prop_assert_eq!(sum(&keys), all);
            let last = keys.pop().unwrap();
            prop_assert_eq!(all - of(1, last, &record(last)), sum(&keys));
            prop_assert_eq!(from_bytes(&to_bytes(all)), all);
        }
    }

    #[test]
    fn every_field_counts() {
        let base = of(1, 2, &record(3));
        assert_ne!(base, of(2, 2, &record(3)));
        assert_ne!(base, of(1, 3, &record(3)));
        assert_ne!(base, of(1, 2, &record(4)));
        let of_embedding = |[uid, vector, record, key, value]: [u8; 5]| {
            let place = EmbeddingPlace { uid: uid.into(), vector: vector.into(), record: record.into() };
            of_embedding(place, &KeyedEmbedding { key: key.into(), values: vec![value].into() })
        };
        (0..5).for_each(|one| {
            assert_ne!(of_embedding([0; 5]), of_embedding(std::array::from_fn(|i| u8::from(i == one))))
        });
        assert_ne!(base, of(1, 2, &PutRecord { content_digest: vec![1].into(), ..record(3) }));
    }
}
