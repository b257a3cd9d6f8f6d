//! Stores long embeddings with 16 bits for each number.
//!
//! A leader rounds the numbers of new embeddings to multiples of 1/32,767, which changes a score by 0.00001 (standard deviation). The store
//! then packs whatever it gets without any loss. So logs, digests, snapshots and backups only know floats, and agree with each other.

use bytes::Bytes;
use omma_common::{regions, vector};
use omma_proto::internal::v1::PutRecord;
use omma_proto::v1::NamedVector;

/// Shorter embeddings stay as they are: the rest of their records is not much smaller.
pub(in crate::images) const MIN_ROUNDED_DIMENSION: usize = 256;
const STEPS: f32 = i16::MAX as f32;
/// Among packed numbers, this precedes one that is no multiple of a step, as an f32. Boxes have such numbers.
const ESCAPE: [u8; 2] = i16::MIN.to_le_bytes();

fn steps(number: f32) -> i16 {
    (number * STEPS + 0.5f32.copysign(number)).clamp(-STEPS, STEPS) as i16
}

fn number(steps: i16) -> f32 {
    f32::from(steps) / STEPS
}

/// Rounds the long embeddings of a record, but not their boxes. `vectors` are those of its collection.
pub(crate) fn round(record: &mut PutRecord, vectors: &[NamedVector]) {
    for named in vectors {
        let dimension = named.vector_space.as_ref().map_or(0, |space| space.dimension as usize);
        if let Some(bytes) = record.embeddings.get_mut(&named.id).filter(|_| dimension >= MIN_ROUNDED_DIMENSION) {
            *bytes = rounded(bytes, dimension).unwrap_or_else(|| bytes.clone());
        }
    }
}

/// `None` if these are no embeddings of that `dimension`.
fn rounded(bytes: &[u8], dimension: usize) -> Option<Bytes> {
    let mut numbers = vector::from_bytes(bytes).ok()?;
    regions::layout(numbers.len(), dimension)?;
    regions::embeddings_mut(&mut numbers, dimension).flatten().for_each(|own| *own = number(steps(*own)));
    Some(vector::to_bytes(&numbers))
}

/// Packs little-endian floats; `None` if that would not make them shorter.
pub(crate) fn pack(floats: &[u8]) -> Option<Vec<u8>> {
    let (floats, []) = floats.as_chunks::<4>() else { return None };
    let mut packed = Vec::with_capacity(2 * floats.len());
    for float in floats {
        match steps(f32::from_le_bytes(*float)) {
            steps if number(steps).to_le_bytes() == *float => packed.extend(steps.to_le_bytes()),
            _ => packed.extend(ESCAPE.iter().chain(float)),
        }
    }
    (packed.len() < size_of_val(floats)).then_some(packed)
}

/// The inverse of [`pack`]; `None` if `packed` is truncated.
pub(crate) fn unpack(packed: &[u8]) -> Option<Vec<f32>> {
    let (mut pairs, []) = packed.as_chunks::<2>() else { return None };
    let mut numbers = Vec::with_capacity(pairs.len());
    loop {
        // Most have no escape, which this tells much sooner than a search that stops at the first one.
        let has_escape = pairs.iter().fold(false, |found, pair| found | (*pair == ESCAPE));
        let plain = if has_escape { pairs.iter().position(|pair| *pair == ESCAPE)? } else { pairs.len() };
        numbers.extend(pairs[..plain].iter().map(|pair| number(i16::from_le_bytes(*pair))));
        match pairs[plain..] {
            [] => return Some(numbers),
            [_, [a, b], [c, d], ..] => numbers.push(f32::from_le_bytes([a, b, c, d])),
            _ => return None,
        }
        pairs = &pairs[plain + 3..];
    }
}

#[cfg(test)]
mod tests {
    use omma_index::dot;
    use omma_proto::v1::BoundingBox;
    use proptest::prelude::*;

    use super::*;

    fn unit() -> impl Strategy<Value = Vec<f32>> {
        prop::collection::vec(-1f32..1.0, 300)
            .prop_map(|mut numbers| vector::normalise(&mut numbers, 300).map(|()| numbers).unwrap())
    }

    proptest! {
        #[test]
        fn packing_loses_no_bit(bits in prop::collection::vec(prop_oneof![1 => any::<u32>(), 4 => any::<i16>().prop_map(|n| number(n).to_bits())], 0..40)) {
            let floats: Vec<u8> = bits.iter().flat_map(|bits| bits.to_le_bytes()).collect();
            if let Some(packed) = pack(&floats) {
                prop_assert_eq!(vector::to_bytes(&unpack(&packed).unwrap()), floats);
                (0..packed.len()).for_each(|end| drop(unpack(&packed[..end])));
            }
        }

        #[test]
        fn rounding_halves_the_size_and_keeps_scores_and_boxes(whole in unit(), region in unit(), query in unit()) {
            let (mut numbers, place) = (whole.clone(), BoundingBox { left: 0.1, top: 0.2, ..omma_common::boxes::WHOLE });
            regions::push(&mut numbers, place, &region);
            let bytes = rounded(&vector::to_bytes(&numbers), 300).unwrap();
            prop_assert_eq!(&rounded(&bytes, 300).unwrap(), &bytes);
            let packed = pack(&bytes).unwrap();
            prop_assert!(packed.len() <= 2 * 600 + 6 * 4);
            let read = unpack(&packed).unwrap();
            for ((own, read), (wanted, sent)) in regions::embeddings(&read, 300).zip([(None, whole), (Some(place), region)]) {
                prop_assert!(own == wanted && (dot(read, &query) - dot(&sent, &query)).abs() < 6e-5);
            }
        }
    }
}
