//! Converts the values in equality conditions to their attributes' declared types, so that an image is found by the
//! value with which it was written. Range conditions need no conversion, because the parser already reads a quoted
//! bound as a number or a time.

use omma_proto::v1::attribute_value::Kind;
use omma_proto::v1::filter::Condition;
use omma_proto::v1::{AttributeDeclaration, AttributeType, AttributeValue, Filter};

use super::parse::{Literal, day_literal, equals_any};
use crate::attribute_types::{convert, declared_type};

/// Returns an `equals` or `in` condition with its values converted, or `None` if there is nothing to convert. Values
/// that cannot be converted are kept.
pub fn convert_condition(condition: &Condition, declarations: &[AttributeDeclaration]) -> Option<Filter> {
    let (attribute, values) = match condition {
        Condition::Equals(equals) => (&equals.attribute, equals.value.as_slice()),
        Condition::In(list) => (&list.attribute, list.values.as_slice()),
        _ => return None,
    };
    let declared = declared_type(declarations, attribute)?;

    let literals: Vec<Literal> = values.iter().map(|value| to_literal(value, declared)).collect();
    let type_of = |value: &AttributeValue| value.kind.as_ref().map(std::mem::discriminant);
    let has_changed = values
        .iter()
        .zip(&literals)
        .any(|(value, (converted, _))| type_of(value) != type_of(converted));
    has_changed.then(|| equals_any(attribute.clone(), literals))
}

fn to_literal(value: &AttributeValue, declared: AttributeType) -> Literal {
    let converted = convert(value, declared).unwrap_or_else(|_| value.clone());
    match (&value.kind, &converted.kind) {
        // A date stands for the whole day, as it does without quotes.
        (Some(Kind::StringValue(text)), Some(Kind::TimestampValue(time))) if !text.contains(':') => day_literal(*time),
        _ => (converted, None),
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::filter::parse;

    #[test]
    fn only_convertible_values_of_declared_attributes_change() {
        for (declared, input, expected) in [
            (AttributeType::String, "a = 417", Some("a in ('417')")),
            (AttributeType::Float, "a in ('9.5', 'x')", Some("a in (9.5, 'x')")),
            (AttributeType::Timestamp, "a = '2026-01-01'", Some("a in (2026-01-01)")),
            (AttributeType::Integer, "a in (9, 9.5, 'x')", None),
            (AttributeType::Integer, "b = '9'", None),
        ] {
            let declaration = AttributeDeclaration {
                attribute: "a".into(),
                r#type: declared.into(),
            };
            let converted = convert_condition(&parse(input).unwrap().condition.unwrap(), &[declaration]);
            assert_eq!(converted, expected.map(|text| parse(text).unwrap()), "{input}");
        }
    }
}
