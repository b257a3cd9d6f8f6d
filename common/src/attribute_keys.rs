//! The keys under which attributes are indexed and compared, and a tie-breaking order for facet counts.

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

/// The sort key that breaks ties between facet values with equal counts. If a response cannot hold all of them, the
/// values with the smallest keys are kept. Each shard truncates its own counts before the coordinator merges them, so
/// all of them must use the same order to keep the same values.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub enum TieBreak {
    /// A bool.
    Bool(bool),
    /// An integer, or a float that equals one.
    Integer(i64),
    /// The bits of a float that is not an integer.
    Float(u64),
    /// Seconds and nanoseconds since 1970.
    Time(i64, i32),
    /// A string's digest. A shard's in-memory index identifies strings by their digests, so comparing the strings
    /// themselves would require reading them from disk.
    String(StringDigest),
    /// An absent value, or a list. A list is never a facet value, because each of its members is counted separately.
    Other,
}

/// Returns the sort key of a value among equally frequent values.
pub fn tie_break(value: &AttributeValue) -> TieBreak {
    match &value.kind {
        Some(Kind::BoolValue(value)) => TieBreak::Bool(*value),
        Some(Kind::IntegerValue(n)) => TieBreak::Integer(*n),
        Some(Kind::FloatValue(x)) => exact_integer(*x).map_or(TieBreak::Float(x.to_bits()), TieBreak::Integer),
        Some(Kind::TimestampValue(time)) => TieBreak::Time(time.seconds, time.nanos),
        Some(Kind::StringValue(text)) => TieBreak::String(string_digest(text)),
        Some(Kind::StringListValue(_) | Kind::NumberListValue(_)) | None => TieBreak::Other,
    }
}
