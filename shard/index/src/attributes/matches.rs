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
    let Some(condition) = &filter.condition else {
        return true;
    };
    let has_matching_value = |name: &str| {
        attributes
            .get(name)
            .is_some_and(|value| value_matches(condition, value))
    };
    match condition {
        // `Text` is an unparsed filter expression. It does not occur here, because the coordinator parses it into
        // other conditions before it sends the filter to a shard.
        Condition::Text(_) => false,
        Condition::Equals(equals) => has_matching_value(&equals.attribute),
        Condition::In(list) => has_matching_value(&list.attribute),
        Condition::Range(range) => has_matching_value(&range.attribute),
        Condition::Ids(list) => list.ids.iter().any(|filter_value| filter_value == id),
        Condition::Exists(exists) => attributes.contains_key(&exists.attribute),
        Condition::Within(circle) => super::geo::matches(circle, attributes),
        Condition::HasWords(words) if words.attribute == ID_ATTRIBUTE => contains_all_words(&[id], &words.text),
        Condition::HasWords(words) => attributes
            .get(&words.attribute)
            .is_some_and(|value| contains_all_words(string_values(value), &words.text)),
        Condition::BeginsWith(prefix) if prefix.attribute == ID_ATTRIBUTE => id.starts_with(&prefix.text),
        Condition::BeginsWith(prefix) => has_matching_value(&prefix.attribute),
        Condition::AllOf(list) => list.filters.iter().all(|clause| matches(clause, id, attributes)),
        Condition::AnyOf(list) => list.filters.iter().any(|clause| matches(clause, id, attributes)),
        Condition::Not(clause) => !matches(clause, id, attributes),
    }
}

/// Whether an attribute's `value` satisfies an equality, a list of values, a range or a prefix.
pub(super) fn value_matches(condition: &Condition, value: &AttributeValue) -> bool {
    match condition {
        Condition::Equals(equals) => equals.value.iter().any(|wanted| values_equal(value, wanted)),
        Condition::In(list) => list.values.iter().any(|wanted| values_equal(value, wanted)),
        Condition::Range(range) => Bounds::from_condition(range).is_some_and(|bounds| is_in_bounds(value, &bounds)),
        Condition::BeginsWith(prefix) => string_values(value).iter().any(|text| text.starts_with(&prefix.text)),
        _ => false,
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
