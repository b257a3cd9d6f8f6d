//! Filters that reveal a value of the wrong type, such as a number in quotes. Values of different types are never
//! equal, so such a condition holds for no image, and its negation for all. Pure.

use std::collections::BTreeSet;

use omma_common::filter::{all_of, any_of, at_least, exists, is_in, not};
use omma_proto::attributes::{boolean, float, integer, string, timestamp};
use omma_proto::v1::attribute_value::Kind;
use omma_proto::v1::filter::Condition;
use omma_proto::v1::range_condition::{Lower, Upper};
use omma_proto::v1::{AttributeValue, Filter};

use super::filter::leaves;

/// Values of one type compare with each other.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
enum Type {
    Number,
    Time,
    Bool,
    Text,
}

impl Type {
    fn of(value: &AttributeValue) -> Self {
        match value.kind {
            Some(Kind::IntegerValue(_) | Kind::FloatValue(_)) => Self::Number,
            Some(Kind::TimestampValue(_)) => Self::Time,
            Some(Kind::BoolValue(_)) => Self::Bool,
            _ => Self::Text,
        }
    }

    /// The images whose attribute has this type.
    fn filter(self, name: &str) -> Filter {
        match self {
            Self::Number => at_least(name, float(f64::MIN)),
            Self::Time => at_least(
                name,
                timestamp(prost_types::Timestamp {
                    seconds: i64::MIN,
                    nanos: 0,
                }),
            ),
            Self::Bool => is_in(name, [false, true].map(boolean)),
            Self::Text => all_of([
                exists(name),
                not(any_of(
                    [Self::Number, Self::Time, Self::Bool].map(|own| own.filter(name)),
                )),
            ]),
        }
    }
}

/// For the attributes that a filter compares under a negation: the images that may satisfy it only because of their
/// value's type.
pub(crate) fn under_negations(filter: &Filter) -> Vec<(String, Filter)> {
    let mut found = Vec::new();
    let text = string("");
    for (leaf, _) in leaves(filter).into_iter().filter(|(_, is_negated)| *is_negated) {
        let (name, values) = match leaf {
            Condition::Equals(one) => (&one.attribute, &one.value.collect::<Vec<_>>()),
            Condition::In(list) => (&list.attribute, &list.values.collect::<Vec<_>>()),
            Condition::Range(range) => {
                let lower = range
                    .lower
                    .iter()
                    .map(|(Lower::GreaterThan(value) | Lower::AtLeast(value))| value);
                let upper = range
                    .upper
                    .iter()
                    .map(|(Upper::LessThan(value) | Upper::AtMost(value))| value);
                (&range.attribute, lower.chain(upper).collect())
            }
            Condition::HasWords(own) | Condition::BeginsWith(own) if !own.attribute.is_empty() => {
                (&own.attribute, vec![&text])
            }
            _ => continue,
        };
        let compared = BTreeSet::from_iter(values.into_iter().map(Type::of))
            .into_iter()
            .map(|own| own.filter(name));
        found.push((name.clone(), all_of([exists(name), not(any_of(compared))])));
        found.extend(with_other_type(leaf));
    }
    found
}

/// The attribute of a comparison, and the same comparison with numbers or bools for its strings, or the other way
/// round.
pub(crate) fn with_other_type(condition: &Condition) -> Option<(String, Filter)> {
    let (name, values) = match condition {
        Condition::Equals(one) => (&one.attribute, one.value.as_slice()),
        Condition::In(list) => (&list.attribute, &list.values[..]),
        _ => return None,
    };
    let other = |kind: &Kind| match kind {
        Kind::StringValue(text) => {
            let fraction = text.parse().ok().filter(|number: &f64| number.is_finite()).map(float);
            text.parse()
                .ok()
                .map(integer)
                .or(fraction)
                .or(text.parse().ok().map(boolean))
        }
        Kind::IntegerValue(number) => Some(string(number.to_string())),
        Kind::FloatValue(number) => Some(string(number.to_string())),
        Kind::BoolValue(truth) => Some(string(truth.to_string())),
        _ => None,
    };
    let others: Vec<_> = values.iter().flat_map(|value| &value.kind).filter_map(other).collect();
    (!others.is_empty()).then(|| (name.clone(), is_in(name, others)))
}
