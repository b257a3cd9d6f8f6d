//! Converts attribute values to the types that their collection declares.
//!
//! A conversion never rounds or guesses: 9.5 is not an integer, and a number is not a timestamp, because its unit is
//! unknown. Converting a value a second time does not change it.

use omma_proto::attributes::{
    boolean, exact_float, exact_integer, float, integer, numbers, parse_timestamp, string, strings, timestamp,
};
use omma_proto::v1::attribute_value::Kind;
use omma_proto::v1::{AttributeDeclaration, AttributeType, AttributeValue};
use prost_types::Timestamp;

/// A value that cannot be converted to its declared type. The message follows the name of the attribute.
#[derive(Debug, Clone, Copy, PartialEq, Eq, thiserror::Error)]
#[error("is declared in the collection's attribute_types, and must be {expected}")]
pub struct ConversionError {
    expected: &'static str,
}

/// Returns the type that `declarations` give to `attribute`.
pub fn declared_type(declarations: &[AttributeDeclaration], attribute: &str) -> Option<AttributeType> {
    declarations
        .iter()
        .find(|declaration| declaration.attribute == attribute)
        .map(AttributeDeclaration::r#type)
}

/// Converts a value, or each member of a list, to the type `declared`.
///
/// # Errors
/// Fails if the type cannot represent the value. There are no lists of booleans or timestamps.
pub fn convert(value: &AttributeValue, declared: AttributeType) -> Result<AttributeValue, ConversionError> {
    let Some(kind) = &value.kind else {
        return Ok(value.clone());
    };

    let (converted, expected) = match declared {
        AttributeType::Unspecified => return Ok(value.clone()),
        AttributeType::String => (to_strings(kind), "a string, or a list of strings"),
        AttributeType::Integer => {
            let to_list = || to_number_list(kind, |member| exact_float(to_integer(member)?));
            let expected = "an integer such as 9, or a list of integers up to 2^53";
            (to_integer(kind).map(integer).or_else(to_list), expected)
        }
        AttributeType::Float => {
            let to_list = || to_number_list(kind, to_float);
            let expected = "a 64-bit float such as 9.5, or a list of floats";
            (to_float(kind).map(float).or_else(to_list), expected)
        }
        AttributeType::Boolean => (to_bool(kind).map(boolean), "true or false"),
        AttributeType::Timestamp => {
            let expected = "a time such as 2026-03-01 or 2026-03-01T12:00:00Z";
            (to_timestamp(kind).map(timestamp), expected)
        }
    };
    converted.ok_or(ConversionError { expected })
}

fn to_strings(kind: &Kind) -> Option<AttributeValue> {
    match kind {
        Kind::StringValue(text) => Some(string(text)),
        Kind::IntegerValue(n) => Some(string(n.to_string())),
        Kind::FloatValue(x) => Some(string(x.to_string())),
        Kind::BoolValue(flag) => Some(string(flag.to_string())),
        Kind::StringListValue(list) => Some(strings(&list.values)),
        Kind::NumberListValue(list) => Some(strings(list.values.iter().map(f64::to_string))),
        Kind::TimestampValue(_) => None,
    }
}

fn to_number_list(kind: &Kind, convert_member: impl Fn(&Kind) -> Option<f64>) -> Option<AttributeValue> {
    let members: Vec<Kind> = match kind {
        Kind::StringListValue(list) => list.values.iter().cloned().map(Kind::StringValue).collect(),
        Kind::NumberListValue(list) => list.values.iter().copied().map(Kind::FloatValue).collect(),
        _ => return None,
    };
    let converted: Option<Vec<f64>> = members.iter().map(convert_member).collect();
    converted.map(numbers)
}

fn to_integer(kind: &Kind) -> Option<i64> {
    match kind {
        Kind::IntegerValue(n) => Some(*n),
        Kind::FloatValue(x) => exact_integer(*x),
        Kind::StringValue(text) => match text.trim().split_once('.') {
            Some((whole, fraction)) if fraction.bytes().all(|digit| digit == b'0') => whole.parse().ok(),
            _ => text.trim().parse().ok(),
        },
        _ => None,
    }
}

fn to_float(kind: &Kind) -> Option<f64> {
    match (kind, to_integer(kind)) {
        (Kind::FloatValue(x), _) => Some(*x),
        (_, Some(n)) => exact_float(n),
        (Kind::StringValue(text), None) => text.trim().parse().ok().filter(|x: &f64| x.is_finite()),
        _ => None,
    }
}

fn to_bool(kind: &Kind) -> Option<bool> {
    match (kind, to_integer(kind)) {
        (Kind::BoolValue(flag), _) => Some(*flag),
        (_, Some(0)) => Some(false),
        (_, Some(1)) => Some(true),
        (Kind::StringValue(text), _) => text.trim().to_ascii_lowercase().parse().ok(),
        _ => None,
    }
}

fn to_timestamp(kind: &Kind) -> Option<Timestamp> {
    match kind {
        Kind::TimestampValue(time) => Some(*time),
        Kind::StringValue(text) => parse_iso_8601(text.trim()),
        _ => None,
    }
}

/// Parses a date or a time. Unlike RFC 3339, it may omit the seconds and the UTC offset, which then are zero.
fn parse_iso_8601(text: &str) -> Option<Timestamp> {
    let with_seconds = match text.split_at_checked("2026-03-01T12:00".len()) {
        Some((start, offset)) if !offset.starts_with(':') => format!("{start}:00{offset}"),
        _ => text.to_owned(),
    };
    parse_timestamp(&with_seconds).or_else(|| parse_timestamp(&format!("{with_seconds}Z")))
}

#[cfg(test)]
mod tests {
    use AttributeType as Type;
    use serde_json::{Value, json};

    use super::*;

    fn attribute(json: &Value) -> AttributeValue {
        serde_json::from_value(json.clone()).unwrap()
    }

    #[test]
    fn values_are_converted_idempotently() {
        let noon = || json!({ "time": "2026-03-01T12:00:00Z" });
        for (declared, input, expected) in [
            (Type::Float, json!(9), json!(9.0)),
            (Type::Float, json!(" 9.50 "), json!(9.5)),
            (Type::Float, json!(["38", "38.5"]), json!([38, 38.5])),
            (Type::Integer, json!(9.0), json!(9)),
            (Type::Integer, json!("9007199254740993.0"), json!((1i64 << 53) + 1)),
            (Type::String, json!(417), json!("417")),
            (Type::String, json!([38, 38.5]), json!(["38", "38.5"])),
            (Type::Boolean, json!("True"), json!(true)),
            (Type::Boolean, json!(0), json!(false)),
            (Type::Timestamp, json!("2026-03-01"), json!({ "time": "2026-03-01" })),
            (Type::Timestamp, json!("2026-03-01 12:00:00.000"), noon()),
            (Type::Timestamp, json!("2026-03-01T12:00"), noon()),
            (Type::Timestamp, json!("2026-03-01T14:00+02:00"), noon()),
        ] {
            for value in [&input, &expected] {
                assert_eq!(
                    convert(&attribute(value), declared),
                    Ok(attribute(&expected)),
                    "{value}"
                );
            }
        }
    }

    #[test]
    fn lossy_and_ambiguous_conversions_are_rejected() {
        for (declared, inputs) in [
            (Type::Integer, json!([9.5, "9.5", "", 1e19, [1, 1.5], true])),
            (Type::Float, json!(["NaN", "1e999", "9,5", i64::MAX, ["1", "x"]])),
            (Type::Boolean, json!([2, "yes", []])),
            (
                Type::Timestamp,
                json!([1_700_000_000, "03/01/2026", "2026-02-30", ["2026-03-01"]]),
            ),
        ] {
            for input in inputs.as_array().unwrap() {
                assert!(convert(&attribute(input), declared).is_err(), "{input}");
            }
        }
    }
}
