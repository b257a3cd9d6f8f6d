//! The keys under which attributes are indexed and compared, and a tie-breaking order for facet counts.

use bytes::Bytes;
use omma_proto::attributes::{exact_integer, number, string};
use omma_proto::v1::AttributeValue;
use omma_proto::v1::attribute_value::Kind;
use prost::Message;

/// The pseudo attribute name that refers to the image ID.
pub const ID_ATTRIBUTE: &str = "";

/// Returns the strings of a string or list value, and none for other types.
pub fn string_values(value: &AttributeValue) -> &[String] {
    match &value.kind {
        Some(Kind::StringValue(text)) => std::slice::from_ref(text),
        Some(Kind::StringListValue(list)) => &list.values,
        _ => &[],
    }
}

/// Returns a key that is identical for equal values. The integer 5 equals the float 5.0.
pub fn value_key(value: &AttributeValue) -> Vec<u8> {
    match value.kind {
        Some(Kind::FloatValue(x)) => number(x).encode_to_vec(),
        _ => value.encode_to_vec(),
    }
}

/// Splits a list into its distinct members, in an unspecified order. Any other value is its own only member.
pub fn members(value: &AttributeValue) -> Vec<AttributeValue> {
    let mut members: Vec<AttributeValue> = match &value.kind {
        None => Vec::new(),
        Some(Kind::StringListValue(list)) => list.values.iter().map(string).collect(),
        Some(Kind::NumberListValue(list)) => list.values.iter().copied().map(number).collect(),
        Some(_) => vec![value.clone()],
    };
    members.sort_by_cached_key(value_key);
    members.dedup();
    members
}

/// A digest that replaces a string where only equality matters.
pub type StringDigest = [u8; 16];

/// Returns the first 16 bytes of the BLAKE3 digest of `text`.
pub fn string_digest(text: &str) -> StringDigest {
    let mut digest = [0; 16];
    digest.copy_from_slice(&blake3::hash(text.as_bytes()).as_bytes()[..16]);
    digest
}

/// Identifies a counted value in 17 bytes, and breaks ties between values with equal counts: if a response cannot hold
/// all of them, those with the smallest keys are kept. Each shard truncates its own counts before the coordinator
/// merges them, so all of them must use the same order.
///
/// The first byte is the type. An integer and a float that equals it have the same key.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct CountKey([u8; 17]);

impl CountKey {
    /// Returns the key of a single value. A list is never counted as a whole, so all lists have the same key.
    pub fn new(value: &AttributeValue) -> Self {
        let ordered = |n: i64| u128::from(n.abs_diff(i64::MIN));
        match &value.kind {
            Some(Kind::BoolValue(flag)) => Self::from_parts(0, u128::from(*flag)),
            Some(Kind::IntegerValue(n)) => Self::from_parts(1, ordered(*n)),
            Some(Kind::FloatValue(x)) => match exact_integer(*x) {
                Some(n) => Self::from_parts(1, ordered(n)),
                None => Self::from_parts(2, x.to_bits().into()),
            },
            Some(Kind::TimestampValue(time)) => {
                Self::from_parts(3, ordered(time.seconds) << u64::BITS | ordered(time.nanos.into()))
            }
            Some(Kind::StringValue(text)) => Self::from_digest(string_digest(text)),
            Some(Kind::StringListValue(_) | Kind::NumberListValue(_)) | None => Self::from_parts(5, 0),
        }
    }

    /// Returns the key of the string with this digest. A shard's in-memory index identifies strings by their digests,
    /// so comparing the strings themselves would require reading them from disk.
    pub fn from_digest(digest: StringDigest) -> Self {
        Self::from_parts(4, u128::from_be_bytes(digest))
    }

    fn from_parts(type_tag: u8, value: u128) -> Self {
        let mut bytes = [type_tag; 17];
        bytes[1..].copy_from_slice(&value.to_be_bytes());
        Self(bytes)
    }

    /// Concatenates keys for a message.
    pub fn concat(keys: impl IntoIterator<Item = Self>) -> Bytes {
        keys.into_iter().flat_map(|key| key.0).collect()
    }

    /// Inverts [`CountKey::concat`].
    pub fn split(bytes: &[u8]) -> impl Iterator<Item = Self> {
        bytes.as_chunks().0.iter().copied().map(Self)
    }
}
