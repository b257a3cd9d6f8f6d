//! The order of attribute values in sorted lists and search results.
//!
//! Numbers come first, followed by timestamps, strings and booleans. Integers and floats are compared by their exact
//! values, and strings by their code points.
//!
//! A value is encoded as a *sort value*: bytes that compare in the requested order. No sort value is a prefix of
//! another, so a tie-breaker such as an ID can be appended.

use omma_proto::v1::AttributeValue;
use omma_proto::v1::attribute_value::Kind;

/// A sort value that comes after all others, in both directions.
pub const LAST_SORT_VALUE: [u8; 1] = [u8::MAX];

const NUMBER_TAG: u8 = 1;
const TIMESTAMP_TAG: u8 = 2;
const STRING_TAG: u8 = 3;
const BOOL_TAG: u8 = 4;
/// The sign bit of an `i64` or an `f64`.
const SIGN_BIT: u64 = 1 << 63;

/// The direction of a sort.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Direction {
    /// The smallest value comes first.
    Ascending,
    /// The greatest value comes first.
    Descending,
}

impl Direction {
    /// Converts the `descending` flag of a request.
    pub fn from_descending(descending: bool) -> Self {
        if descending { Self::Descending } else { Self::Ascending }
    }
}

/// A single value, or one member of a list.
#[derive(Debug, Clone, Copy)]
pub enum Sortable<'a> {
    /// An integer.
    Integer(i64),
    /// A finite float.
    Float(f64),
    /// Seconds and nanoseconds since 1970.
    Timestamp(i64, i32),
    /// The UTF-8 bytes of a string.
    String(&'a [u8]),
    /// A boolean. `false` is less than `true`.
    Bool(bool),
}

impl Sortable<'_> {
    /// Returns the sort value.
    pub fn encode(self, direction: Direction) -> Vec<u8> {
        let mut bytes = match self {
            Self::Integer(n) => {
                let (floor, remainder) = split_integer(n);
                encode_pair(NUMBER_TAG, to_sortable_bits(floor), remainder)
            }
            Self::Float(x) => encode_pair(NUMBER_TAG, to_sortable_bits(x), 0),
            Self::Timestamp(seconds, nanos) => encode_pair(TIMESTAMP_TAG, (seconds as u64) ^ SIGN_BIT, nanos as u32),
            Self::String(text) => {
                // UTF-8 never contains 0xFF, so adding 1 keeps the order, and frees 0 for the terminator.
                let shifted = text.iter().map(|byte| byte.saturating_add(1));
                [STRING_TAG].into_iter().chain(shifted).chain([0]).collect()
            }
            Self::Bool(flag) => vec![BOOL_TAG, u8::from(flag)],
        };

        if direction == Direction::Descending {
            for byte in &mut bytes {
                *byte = !*byte;
            }
        }
        bytes
    }
}

/// Returns the bytes with which the sort value of every string that begins with `prefix` begins.
pub fn string_prefix_sort_value(prefix: &[u8], direction: Direction) -> Vec<u8> {
    let mut bytes = Sortable::String(prefix).encode(direction);
    // Remove the terminator.
    bytes.pop();
    bytes
}

/// Returns the sort value of an attribute. A list is sorted by the member that comes first in `direction`. Returns
/// `None` for an empty list, and for a value without a kind.
pub fn sort_value(value: &AttributeValue, direction: Direction) -> Option<Vec<u8>> {
    let encode_float = |x: &f64| Sortable::Float(*x).encode(direction);
    let encode_string = |text: &String| Sortable::String(text.as_bytes()).encode(direction);
    match value.kind.as_ref()? {
        Kind::IntegerValue(n) => Some(Sortable::Integer(*n).encode(direction)),
        Kind::FloatValue(x) => Some(encode_float(x)),
        Kind::TimestampValue(time) => Some(Sortable::Timestamp(time.seconds, time.nanos).encode(direction)),
        Kind::StringValue(text) => Some(encode_string(text)),
        Kind::BoolValue(flag) => Some(Sortable::Bool(*flag).encode(direction)),
        Kind::NumberListValue(list) => list.values.iter().map(encode_float).min(),
        Kind::StringListValue(list) => list.values.iter().map(encode_string).min(),
    }
}

/// Maps a float to an integer with the same order. -0.0 and 0.0 map to the same integer.
pub fn to_sortable_bits(x: f64) -> u64 {
    let bits = (x + 0.0).to_bits();
    // Setting the sign bit puts positive floats last. Inverting negative floats puts the largest magnitude first.
    if bits & SIGN_BIT == 0 { bits | SIGN_BIT } else { !bits }
}

/// Inverts [`to_sortable_bits`].
pub fn from_sortable_bits(bits: u64) -> f64 {
    f64::from_bits(if bits & SIGN_BIT == 0 { !bits } else { bits ^ SIGN_BIT })
}

/// Splits an integer into the greatest float that does not exceed it, and the remainder. It can then be sorted among
/// floats without losing precision.
fn split_integer(n: i64) -> (f64, u32) {
    let mut floor = n as f64;
    if floor as i128 > i128::from(n) {
        floor = floor.next_down();
    }
    (floor, (i128::from(n) - floor as i128) as u32)
}

fn encode_pair(tag: u8, major: u64, minor: u32) -> Vec<u8> {
    [&[tag][..], &major.to_be_bytes(), &minor.to_be_bytes()].concat()
}

#[cfg(test)]
mod tests {
    use omma_proto::attributes::{boolean, float, integer, numbers, string, strings, timestamp};

    use super::Direction::{Ascending, Descending};
    use super::*;

    #[test]
    fn an_appended_id_does_not_change_the_order_of_values() {
        let mut values = vec![float(-1e300), integer(i64::MIN), integer(3), float(3.5)];
        values.extend([float(2f64.powi(53)), integer((1 << 53) + 1), integer(i64::MAX)]);
        values.extend(["1969-12-31", "2026-01-01"].map(|date| timestamp(date.parse().unwrap())));
        values.extend(["", "\0", "Z", "a", "a\0", "a b", "ab", "é"].map(string));
        values.extend(["", "a", "b"].map(|end| string("é".repeat(1000) + end)));
        values.extend([false, true].map(boolean));

        for direction in [Ascending, Descending] {
            let sort_key = |value: &AttributeValue, id: u8| [sort_value(value, direction).unwrap(), vec![id]].concat();
            for pair in values.windows(2) {
                assert!(sort_key(&pair[0], u8::MAX) < sort_key(&pair[1], 0), "{pair:?}");
            }
            values.reverse();
        }
    }

    #[test]
    fn equivalent_values_tie() {
        for (a, b, direction) in [
            (integer(0), float(-0.0), Ascending),
            (numbers([40.0, 38.0]), integer(38), Ascending),
            (numbers([38.0, 40.0]), integer(40), Descending),
            (strings(["a", "b"]), string("b"), Descending),
            (numbers([]), AttributeValue::default(), Ascending),
        ] {
            assert_eq!(sort_value(&a, direction), sort_value(&b, direction), "{a:?}");
        }
    }
}
