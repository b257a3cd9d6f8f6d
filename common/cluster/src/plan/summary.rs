//! The encoding of a summary's attribute values in `GroupHit.attributes`.
//!
//! Each value is a length-delimited `AttributeValue` message. A shard group copies these messages from memory without
//! decoding them, and the coordinator decodes only those of the hits that remain after the merge.

use bytes::BufMut;
use omma_common::error::{ApiError, Reason};
use omma_proto::v1::AttributeValue;
use omma_proto_internal::v1::GroupHit;
use prost::Message;
use prost::encoding::{decode_varint, encode_varint};

/// Appends one encoded `AttributeValue` to the values of a summary.
pub fn append_value(buffer: &mut impl BufMut, encoded_value: &[u8]) {
    encode_varint(encoded_value.len() as u64, buffer);
    buffer.put_slice(encoded_value);
}

/// Encodes all values of a summary.
pub fn encode_values<'a>(values: impl IntoIterator<Item = &'a AttributeValue>) -> Vec<u8> {
    let encoded_values = values.into_iter().map(Message::encode_length_delimited_to_vec);
    encoded_values.flatten().collect()
}

/// Decodes a summary's value for the attribute at position `column` of `Summaries.attributes`. The value has no kind if
/// the image lacks the attribute, or if the hit is not a summary.
///
/// # Errors
/// Fails with [`Reason::Internal`] if the summary is malformed.
pub fn value(hit: &GroupHit, column: usize) -> Result<AttributeValue, ApiError> {
    if hit.attributes.is_empty() {
        return Ok(AttributeValue::default());
    }
    decode_column(&hit.attributes, column)
        .ok_or_else(|| ApiError::new(Reason::Internal, "a shard group returned malformed attribute values"))
}

fn decode_column(mut encoded_values: &[u8], column: usize) -> Option<AttributeValue> {
    for _ in 0..column {
        let length = usize::try_from(decode_varint(&mut encoded_values).ok()?).ok()?;
        encoded_values = encoded_values.get(length..)?;
    }
    AttributeValue::decode_length_delimited(encoded_values).ok()
}

#[cfg(test)]
mod tests {
    use omma_proto::attributes::{integer, string, strings};

    use super::*;

    #[test]
    fn values_are_decoded_by_position() {
        let absent = AttributeValue::default();
        let values = [string("x".repeat(300)), absent.clone(), integer(0), strings(["a", "b"])];
        let mut appended = Vec::new();
        for value in &values {
            append_value(&mut appended, &value.encode_to_vec());
        }
        assert_eq!(appended, encode_values(&values));

        let hit = GroupHit {
            attributes: appended.into(),
            ..GroupHit::default()
        };
        for (column, expected) in values.iter().enumerate() {
            assert_eq!(&value(&hit, column).unwrap(), expected);
        }
        assert_eq!(value(&GroupHit::default(), 0).unwrap(), absent);
    }

    #[test]
    fn a_truncated_summary_is_an_error() {
        let encoded = encode_values(&[string("red"), string("blue")]);
        for length in 1..encoded.len() {
            let hit = GroupHit {
                attributes: encoded[..length].to_vec().into(),
                ..GroupHit::default()
            };
            assert!(value(&hit, 1).is_err(), "{length} bytes");
        }
    }
}
