//! Says which values of attributes are equal, and orders those that are equally frequent.

use omma_proto::v1::AttributeValue;
use omma_proto::v1::attribute_value::Kind;
use prost::Message;

/// The same bytes for equal values: 5 equals 5.0.
pub fn value_key(value: &AttributeValue) -> Vec<u8> {
    match value.kind {
        Some(Kind::FloatValue(x)) if is_integer(x) => AttributeValue {
            kind: Some(Kind::IntegerValue(x as i64)),
        }
        .encode_to_vec(),
        _ => value.encode_to_vec(),
    }
}

fn is_integer(x: f64) -> bool {
    // Limit of a 64-bit integer.
    const TOO_LARGE: f64 = (1u64 << 63) as f64;
    x.fract() == 0.0 && (-TOO_LARGE..TOO_LARGE).contains(&x)
}

/// Stands for a string where only equality matters.
pub type StringDigest = [u8; 16];

/// The digest of a string.
pub fn string_digest(text: &str) -> StringDigest {
    let mut short = [0; 16];
    short.copy_from_slice(&blake3::hash(text.as_bytes()).as_bytes()[..16]);
    short
}

/// Decides among equally frequent values if not all of them fit into an answer: the least stay. Shard groups and
/// coordinators must decide alike.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub enum TieBreak {
    /// A bool.
    Bool(bool),
    /// An integer, or a float that equals one.
    Integer(i64),
    /// The bits of another float.
    Float(u64),
    /// Seconds and nanoseconds since 1970.
    Time(i64, i32),
    /// A string. A shard group would have to read a record to compare more than its digest.
    String(StringDigest),
    /// A list, whose strings are counted one by one, or no value.
    Other,
}

/// The place of a value among equally frequent ones.
pub fn tie_break(value: &AttributeValue) -> TieBreak {
    match &value.kind {
        Some(Kind::BoolValue(value)) => TieBreak::Bool(*value),
        Some(Kind::IntegerValue(n)) => TieBreak::Integer(*n),
        Some(Kind::FloatValue(x)) if is_integer(*x) => TieBreak::Integer(*x as i64),
        Some(Kind::FloatValue(x)) => TieBreak::Float(x.to_bits()),
        Some(Kind::TimestampValue(time)) => TieBreak::Time(time.seconds, time.nanos),
        Some(Kind::StringValue(text)) => TieBreak::String(string_digest(text)),
        Some(Kind::StringListValue(_)) | None => TieBreak::Other,
    }
}
