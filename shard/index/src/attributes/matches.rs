//! Evaluates a filter for one record. This is the reference for the semantics of filters.

use std::cmp::Ordering;
use std::collections::BTreeMap;

use omma_common::attribute_keys::{ID_ATTRIBUTE, string_values};
use omma_proto::v1::attribute_value::Kind;
use omma_proto::v1::filter::Condition;
use omma_proto::v1::{AttributeValue, Filter};
use omma_text::contains_all_words;

use super::bounds::{Bounds, Float, Scalar};

/// Whether an image with this `id` and these `attributes` satisfies `filter`.
///
/// A filter without a condition is always satisfied. `ID_ATTRIBUTE` is a reserved attribute name, with which a
/// condition on words or on a prefix refers to the image ID.
pub fn matches(filter: &Filter, id: &str, attributes: &BTreeMap<String, AttributeValue>) -> bool {
    match &filter.condition {
        None => true,
        // `Text` is an unparsed filter expression. It does not occur here, because the coordinator parses it into
        // other conditions before it sends the filter to a shard.
        Some(Condition::Text(_)) => false,
        Some(Condition::Equals(condition)) => attributes
            .get(&condition.attribute)
            .zip(condition.value.as_ref())
            .is_some_and(|(record_value, filter_value)| values_equal(record_value, filter_value)),
        Some(Condition::In(condition)) => attributes
            .get(&condition.attribute)
            .is_some_and(|record_value| condition.values.iter().any(|value| values_equal(record_value, value))),
        Some(Condition::Range(condition)) => attributes
            .get(&condition.attribute)
            .zip(Bounds::from_condition(condition))
            .is_some_and(|(value, bounds)| is_in_bounds(value, &bounds)),
        Some(Condition::Ids(condition)) => condition.ids.iter().any(|filter_value| filter_value == id),
        Some(Condition::Exists(condition)) => attributes.contains_key(&condition.attribute),
        Some(Condition::Within(circle)) => super::geo::matches(circle, attributes),
        Some(Condition::HasWords(condition)) if condition.attribute == ID_ATTRIBUTE => {
            contains_all_words(&[id], &condition.text)
        }
        Some(Condition::HasWords(condition)) => attributes
            .get(&condition.attribute)
            .is_some_and(|value| contains_all_words(string_values(value), &condition.text)),
        Some(Condition::BeginsWith(condition)) if condition.attribute == ID_ATTRIBUTE => {
            id.starts_with(&condition.text)
        }
        Some(Condition::BeginsWith(condition)) => attributes
            .get(&condition.attribute)
            .into_iter()
            .flat_map(string_values)
            .any(|text| text.starts_with(&condition.text)),
        Some(Condition::AllOf(list)) => list.filters.iter().all(|clause| matches(clause, id, attributes)),
        Some(Condition::AnyOf(list)) => list.filters.iter().any(|clause| matches(clause, id, attributes)),
        Some(Condition::Not(clause)) => !matches(clause, id, attributes),
    }
}

fn values_equal(record_value: &AttributeValue, filter_value: &AttributeValue) -> bool {
    match (&record_value.kind, &filter_value.kind) {
        (Some(Kind::StringValue(a)), Some(Kind::StringValue(b))) => a == b,
        (Some(Kind::StringListValue(list)), Some(Kind::StringValue(b))) => list.values.contains(b),
        (Some(Kind::BoolValue(a)), Some(Kind::BoolValue(b))) => a == b,
        _ => Scalar::from_value(filter_value).is_some_and(|value| is_in_bounds(record_value, &Bounds::equal_to(value))),
    }
}

/// Whether a number, a timestamp or any member of a number list is within `bounds`.
fn is_in_bounds(value: &AttributeValue, bounds: &Bounds) -> bool {
    let contains = |scalar: Scalar| bounds.compare(scalar) == Some(Ordering::Equal);
    match &value.kind {
        Some(Kind::NumberListValue(list)) => list.values.iter().any(|x| contains(Scalar::Float(Float(*x)))),
        _ => Scalar::from_value(value).is_some_and(contains),
    }
}
