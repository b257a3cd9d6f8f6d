//! Constructors for attribute values. An attribute is a key-value pair on an image, which filters can test.

use crate::v1::attribute_value::Kind;
use crate::v1::{AttributeValue, NumberList, StringList};
use prost_types::Timestamp;

fn value(kind: Kind) -> AttributeValue {
    AttributeValue { kind: Some(kind) }
}

/// A string.
pub fn string(text: impl Into<String>) -> AttributeValue {
    value(Kind::StringValue(text.into()))
}

/// An integer.
pub fn integer(n: i64) -> AttributeValue {
    value(Kind::IntegerValue(n))
}

/// A float; it must be finite.
pub fn float(x: f64) -> AttributeValue {
    value(Kind::FloatValue(x))
}

/// A bool.
pub fn boolean(b: bool) -> AttributeValue {
    value(Kind::BoolValue(b))
}

/// A timestamp between the years 1 and 9999. Parse one with `"2024-05-01T12:00:00Z".parse()`.
pub fn timestamp(time: Timestamp) -> AttributeValue {
    value(Kind::TimestampValue(time))
}

/// A list of strings.
pub fn strings<S: Into<String>>(texts: impl IntoIterator<Item = S>) -> AttributeValue {
    value(Kind::StringListValue(StringList {
        values: texts.into_iter().map(Into::into).collect(),
    }))
}

/// A list of numbers; they must be finite.
pub fn numbers(values: impl IntoIterator<Item = f64>) -> AttributeValue {
    value(Kind::NumberListValue(NumberList {
        values: values.into_iter().collect(),
    }))
}

/// An integer if `x` is a whole number in the range of `i64`, and otherwise a float.
pub fn number(x: f64) -> AttributeValue {
    exact_integer(x).map_or_else(|| float(x), integer)
}

/// Returns the integer that equals `x`, if there is one.
pub fn exact_integer(x: f64) -> Option<i64> {
    const I64_LIMIT: f64 = (1u64 << 63) as f64;
    (x.fract() == 0.0 && (-I64_LIMIT..I64_LIMIT).contains(&x)).then_some(x as i64)
}

/// Returns the float that equals `n`, if there is one.
pub fn exact_float(n: i64) -> Option<f64> {
    let nearest = n as f64;
    (exact_integer(nearest) == Some(n)).then_some(nearest)
}

/// Parses an RFC 3339 timestamp with a UTC offset, or a plain date, which means midnight UTC.
pub fn parse_timestamp(text: &str) -> Option<Timestamp> {
    let date_time = if text.len() == "2024-05-01".len() {
        format!("{text}T00:00:00Z")
    } else {
        text.to_owned()
    };
    let after_seconds = date_time.get("2024-05-01T12:00:00".len()..).unwrap_or_default();
    let has_offset = date_time.ends_with(['Z', 'z']) || after_seconds.contains(['+', '-']);
    // Require the form `YYYY-MM-DD`, followed by the separator between the date and the time.
    let has_date = matches!(
        date_time.as_bytes(),
        [
            b'0'..=b'9',
            b'0'..=b'9',
            b'0'..=b'9',
            b'0'..=b'9',
            b'-',
            _,
            _,
            b'-',
            _,
            _,
            b'T' | b't' | b' ',
            ..
        ]
    );
    if !has_offset || !has_date {
        return None;
    }
    date_time.parse().ok()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn timestamps_are_dates_or_times_with_an_offset() {
        let seconds = |text| parse_timestamp(text).map(|t| (t.seconds, t.nanos));
        assert_eq!(seconds("1970-01-02"), Some((86_400, 0)));
        assert_eq!(seconds("1970-01-01T00:00:01Z"), Some((1, 0)));
        assert_eq!(seconds("1970-01-01T01:00:00.5+01:00"), Some((0, 500_000_000)));
        assert_eq!(seconds("1969-12-31T23:59:59Z"), Some((-1, 0)));
        for bad in [
            "",
            "1970",
            "1970-13-01",
            "1970-01-01T00:00:00",
            "01-01-1970",
            "tomorrow",
            "1970-01-01x00:00:00Z",
        ] {
            assert_eq!(seconds(bad), None, "{bad:?}");
        }
    }
}
