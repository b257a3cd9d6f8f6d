//! The embeddings of one image in one field, and their stored form.

use bytes::Bytes;
use omma_proto::v1::{BoundingBox, EmbeddingsValue, PartEmbedding};
use prost::Message;

use crate::limits::MAX_REGIONS;
use crate::vector::{self, InvalidVector};

/// Shorter embeddings are stored as floats: the rest of their images is not much smaller.
const MIN_ROUNDED_DIMENSION: usize = 256;
const STEPS: f32 = i16::MAX as f32;

/// Embeddings of unit length and of one dimension.
#[derive(Debug, Clone, Default, PartialEq)]
pub struct Embeddings {
    /// That of the whole image; empty if there are only parts.
    pub whole: Vec<f32>,
    /// Those of regions, or of the views of a long picture.
    pub parts: Vec<(BoundingBox, Vec<f32>)>,
}

impl From<Vec<f32>> for Embeddings {
    fn from(whole: Vec<f32>) -> Self {
        Self {
            whole,
            parts: Vec::new(),
        }
    }
}

impl Embeddings {
    /// Each embedding with its box; that of the whole image comes first, and has none.
    pub fn iter(&self) -> impl Iterator<Item = (Option<BoundingBox>, &[f32])> {
        let whole = Some((None, &self.whole[..])).filter(|_| !self.whole.is_empty());
        whole
            .into_iter()
            .chain(self.parts.iter().map(|(place, numbers)| (Some(*place), &numbers[..])))
    }

    /// Size of all numbers in memory, in bytes.
    pub fn memory_bytes(&self) -> usize {
        self.iter().map(|(_, numbers)| size_of_val(numbers)).sum()
    }

    /// The value of a field. Long embeddings are rounded to 16 bits, which changes a score by 0.00001 (standard deviation).
    pub fn to_value(&self) -> Bytes {
        let is_long = self.iter().any(|(_, numbers)| numbers.len() >= MIN_ROUNDED_DIMENSION);
        self.to_message(is_long).encode_to_vec().into()
    }

    /// The same as a message, and rounded only on request.
    pub fn to_message(&self, is_rounded: bool) -> EmbeddingsValue {
        let step =
            |number: &f32| ((number * STEPS + 0.5f32.copysign(*number)).clamp(-STEPS, STEPS) as i16).to_le_bytes();
        let pack = |numbers: &[f32]| match is_rounded {
            true => numbers.iter().map(step).collect::<Vec<_>>().into_flattened().into(),
            false => vector::to_bytes(numbers),
        };
        let part = |(place, numbers): &(_, Vec<_>)| PartEmbedding {
            r#box: Some(*place),
            values: pack(numbers),
        };
        EmbeddingsValue {
            whole: pack(&self.whole),
            parts: self.parts.iter().map(part).collect(),
            is_quantized: is_rounded,
        }
    }

    /// The inverse of [`Embeddings::to_value`].
    ///
    /// # Errors
    /// If `value` is no such message.
    pub fn from_value(value: &Bytes) -> Result<Self, InvalidVector> {
        Self::from_message(&message(value)?)
    }

    /// The inverse of [`Embeddings::to_message`].
    ///
    /// # Errors
    /// If an embedding ends within a number.
    pub fn from_message(value: &EmbeddingsValue) -> Result<Self, InvalidVector> {
        let unpack = |bytes: &[u8]| match bytes.as_chunks() {
            _ if !value.is_quantized => vector::from_bytes(bytes),
            (steps, []) => Ok(steps
                .iter()
                .map(|step| f32::from(i16::from_le_bytes(*step)) / STEPS)
                .collect()),
            _ => Err(InvalidVector("ends within a number".to_owned())),
        };
        let part = |part: &PartEmbedding| Ok((part.r#box.unwrap_or_default(), unpack(&part.values)?));
        Ok(Self {
            whole: unpack(&value.whole)?,
            parts: value.parts.iter().map(part).collect::<Result<_, _>>()?,
        })
    }

    /// Whether `value` has 1 to [`MAX_REGIONS`] + 1 embeddings of this `dimension`. It does not read their numbers.
    pub fn has_dimension(value: &Bytes, dimension: usize) -> bool {
        message(value).is_ok_and(
            |EmbeddingsValue {
                 whole,
                 parts,
                 is_quantized: is_rounded,
             }| {
                let bytes = dimension * if is_rounded { size_of::<i16>() } else { size_of::<f32>() };
                let has_whole = whole.len() == bytes;
                (has_whole || (whole.is_empty() && !parts.is_empty()))
                    && parts.len() <= MAX_REGIONS
                    && parts.iter().all(|part| part.values.len() == bytes)
            },
        )
    }
}

fn message(value: &Bytes) -> Result<EmbeddingsValue, InvalidVector> {
    EmbeddingsValue::decode(value.clone()).map_err(|error| InvalidVector(format!("cannot be read: {error}")))
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;
    use crate::boxes;

    fn embeddings(dimension: usize) -> impl Strategy<Value = Embeddings> {
        let one = move || prop::collection::vec(-1.0f32..=1.0, dimension);
        let part = (prop::array::uniform4(0.0f32..1.0).prop_map(boxes::from_array), one());
        let all = (prop::option::of(one()), prop::collection::vec(part, 0..4));
        all.prop_map(|(whole, parts)| Embeddings {
            whole: whole.unwrap_or_default(),
            parts,
        })
        .prop_filter("no embedding", |all| all.iter().next().is_some())
    }

    proptest! {
        #[test]
        fn short_embeddings_are_stored_exactly(all in embeddings(5)) {
            let value = all.to_value();
            prop_assert_eq!([4, 5, 6, 10].map(|dimension| Embeddings::has_dimension(&value, dimension)), [false, true, false, false]);
            prop_assert_eq!(Embeddings::from_value(&value)?, all);
        }

        #[test]
        fn long_ones_are_rounded_once_and_keep_their_boxes(all in embeddings(MIN_ROUNDED_DIMENSION)) {
            let value = all.to_value();
            let read = Embeddings::from_value(&value)?;
            prop_assert!(value.len() < all.memory_bytes() * 6 / 10 && Embeddings::has_dimension(&value, MIN_ROUNDED_DIMENSION));
            for ((place, numbers), (read_place, read)) in all.iter().zip(read.iter()) {
                prop_assert_eq!(place, read_place);
                prop_assert!(numbers.iter().zip(read).all(|(a, b)| (a - b).abs() <= 0.51 / STEPS));
            }
            prop_assert_eq!(read.to_value(), value);
        }
    }
}
