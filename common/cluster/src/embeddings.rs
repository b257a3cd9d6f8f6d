//! The embeddings of one image in one field (a named vector of a collection), and their stored form.

use bytes::Bytes;
use omma_common::limits::MAX_REGIONS;
use omma_common::vector::{self, InvalidVector};
use omma_proto::v1::{BoundingBox, EmbeddingsValue, PartEmbedding};
use prost::Message;

/// Embeddings with fewer dimensions are stored as floats, because quantizing them would barely shrink a record.
const MIN_QUANTIZED_DIMENSION: usize = 256;
/// Maps the components of a normalized embedding, which range from -1 to 1, to 16-bit integers.
const QUANTIZATION_SCALE: f32 = i16::MAX as f32;

/// The embeddings of one image. All are normalized, and have the same dimension.
#[derive(Debug, Clone, Default, PartialEq)]
pub struct Embeddings {
    /// The embedding of the whole image, or empty if there are only parts.
    pub whole_image: Vec<f32>,
    /// The embeddings of parts of the image: either regions that can be searched separately, such as objects, or crops
    /// that together cover a very wide or tall image.
    pub parts: Vec<(BoundingBox, Vec<f32>)>,
}

impl From<Vec<f32>> for Embeddings {
    fn from(whole: Vec<f32>) -> Self {
        Self {
            whole_image: whole,
            parts: Vec::new(),
        }
    }
}

impl Embeddings {
    /// Iterates over the embeddings and their boxes. The whole image comes first, and has no box.
    pub fn iter(&self) -> impl Iterator<Item = (Option<BoundingBox>, &[f32])> {
        let whole = (!self.whole_image.is_empty()).then_some((None, &self.whole_image[..]));
        whole
            .into_iter()
            .chain(self.parts.iter().map(|(bounds, values)| (Some(*bounds), &values[..])))
    }

    /// Returns the size of all vectors in memory, in bytes.
    pub fn memory_bytes(&self) -> usize {
        self.iter().map(|(_, values)| size_of_val(values)).sum()
    }

    /// Encodes the embeddings as a field value. High-dimensional embeddings are quantized to 16 bits. The resulting
    /// error in similarity scores has a standard deviation of 0.00001.
    pub fn to_value(&self) -> Bytes {
        let is_quantized = self.iter().any(|(_, values)| values.len() >= MIN_QUANTIZED_DIMENSION);
        self.to_message(is_quantized).encode_to_vec().into()
    }

    /// Converts the embeddings to a message, with 16-bit integers if `is_quantized` is set.
    pub fn to_message(&self, is_quantized: bool) -> EmbeddingsValue {
        let quantize = |value: &f32| {
            // The cast truncates, so adding 0.5 away from zero rounds to the nearest integer.
            let scaled = value * QUANTIZATION_SCALE + 0.5f32.copysign(*value);
            let quantized = scaled.clamp(-QUANTIZATION_SCALE, QUANTIZATION_SCALE) as i16;
            quantized.to_le_bytes()
        };
        let pack = |values: &[f32]| {
            if is_quantized {
                values.iter().map(quantize).collect::<Vec<_>>().into_flattened().into()
            } else {
                vector::to_bytes(values)
            }
        };
        let encode_part = |(bounds, values): &(_, Vec<_>)| PartEmbedding {
            r#box: Some(*bounds),
            values: pack(values),
        };
        EmbeddingsValue {
            whole: pack(&self.whole_image),
            parts: self.parts.iter().map(encode_part).collect(),
            is_quantized,
        }
    }

    /// The inverse of [`Embeddings::to_value`].
    ///
    /// # Errors
    /// Fails if `value` is not a valid `EmbeddingsValue`.
    pub fn from_value(value: &Bytes) -> Result<Self, InvalidVector> {
        Self::from_message(&decode_message(value)?)
    }

    /// The inverse of [`Embeddings::to_message`].
    ///
    /// # Errors
    /// Fails if the byte length of an embedding is not a multiple of its element size.
    pub fn from_message(value: &EmbeddingsValue) -> Result<Self, InvalidVector> {
        let unpack = |bytes: &[u8]| {
            if !value.is_quantized {
                return vector::from_bytes(bytes);
            }
            let (components, remainder) = bytes.as_chunks::<2>();
            if !remainder.is_empty() {
                return Err(InvalidVector("has an odd number of bytes".to_owned()));
            }
            let dequantize = |component: &[u8; 2]| f32::from(i16::from_le_bytes(*component)) / QUANTIZATION_SCALE;
            Ok(components.iter().map(dequantize).collect())
        };
        let decode_part = |part: &PartEmbedding| Ok((part.r#box.unwrap_or_default(), unpack(&part.values)?));
        Ok(Self {
            whole_image: unpack(&value.whole)?,
            parts: value.parts.iter().map(decode_part).collect::<Result<_, _>>()?,
        })
    }

    /// Whether `value` holds at least one embedding, at most [`MAX_REGIONS`] parts, and only embeddings of `dimension`.
    /// The vectors themselves are not decoded.
    pub fn has_dimension(value: &Bytes, dimension: usize) -> bool {
        let Ok(EmbeddingsValue {
            whole,
            parts,
            is_quantized,
        }) = decode_message(value)
        else {
            return false;
        };

        let component_bytes = if is_quantized {
            size_of::<i16>()
        } else {
            size_of::<f32>()
        };
        let embedding_bytes = dimension * component_bytes;
        let is_whole_valid = whole.len() == embedding_bytes || (whole.is_empty() && !parts.is_empty());
        is_whole_valid && parts.len() <= MAX_REGIONS && parts.iter().all(|part| part.values.len() == embedding_bytes)
    }
}

fn decode_message(value: &Bytes) -> Result<EmbeddingsValue, InvalidVector> {
    EmbeddingsValue::decode(value.clone()).map_err(|error| InvalidVector(format!("cannot be read: {error}")))
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;
    use omma_common::boxes;

    fn embeddings(dimension: usize) -> impl Strategy<Value = Embeddings> {
        let vector = move || prop::collection::vec(-1.0f32..=1.0, dimension);
        let part = (prop::array::uniform4(0.0f32..1.0).prop_map(boxes::from_array), vector());
        let original = (prop::option::of(vector()), prop::collection::vec(part, 0..4));
        original
            .prop_map(|(whole, parts)| Embeddings {
                whole_image: whole.unwrap_or_default(),
                parts,
            })
            .prop_filter("no embedding", |original| original.iter().next().is_some())
    }

    proptest! {
        #[test]
        fn short_embeddings_are_stored_exactly(original in embeddings(5)) {
            let value = original.to_value();
            prop_assert_eq!([4, 5, 6, 10].map(|dimension| Embeddings::has_dimension(&value, dimension)), [false, true, false, false]);
            prop_assert_eq!(Embeddings::from_value(&value)?, original);
        }

        #[test]
        fn quantization_is_idempotent_and_keeps_the_boxes(original in embeddings(MIN_QUANTIZED_DIMENSION)) {
            let value = original.to_value();
            let decoded = Embeddings::from_value(&value)?;
            prop_assert!(value.len() < original.memory_bytes() * 6 / 10 && Embeddings::has_dimension(&value, MIN_QUANTIZED_DIMENSION));
            for ((bounds, values), (decoded_bounds, decoded)) in original.iter().zip(decoded.iter()) {
                prop_assert_eq!(bounds, decoded_bounds);
                prop_assert!(values.iter().zip(decoded).all(|(a, b)| (a - b).abs() <= 0.51 / QUANTIZATION_SCALE));
            }
            prop_assert_eq!(decoded.to_value(), value);
        }
    }
}
