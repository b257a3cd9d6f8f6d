//! Evaluates a filter for one record. This is the reference for the semantics of filters.

use std::cmp::Ordering;
use std::collections::BTreeMap;

use omma_common::words::{self, ID_ATTRIBUTE};
use omma_proto::v1::attribute_value::Kind;
use omma_proto::v1::filter::Condition;
use omma_proto::v1::{AttributeValue, Filter};

use super::bounds::{Bounds, Scalar};

/// Whether an image with this `id` and these `attributes` satisfies `filter`. A filter without a condition is always satisfied.
pub fn matches(filter: &Filter, id: &str, attributes: &BTreeMap<String, AttributeValue>) -> bool {
    match &filter.condition {
        None => true,
        // The coordinator parses a text filter into other conditions before it reaches a shard.
        Some(Condition::Text(_)) => false,
        Some(Condition::Equals(condition)) => attributes
            .get(&condition.attribute)
            .zip(condition.value.as_ref())
            .is_some_and(|(stored, wanted)| values_equal(stored, wanted)),
        Some(Condition::In(condition)) => attributes
            .get(&condition.attribute)
            .is_some_and(|stored| condition.values.iter().any(|wanted| values_equal(stored, wanted))),
        Some(Condition::Range(condition)) => {
            let value = attributes.get(&condition.attribute).and_then(Scalar::from_value);
            value
                .zip(Bounds::from_condition(condition))
                .is_some_and(|(value, bounds)| bounds.compare(value) == Some(Ordering::Equal))
        }
        Some(Condition::Ids(condition)) => condition.ids.iter().any(|wanted| wanted == id),
        Some(Condition::Exists(condition)) => attributes.contains_key(&condition.attribute),
        Some(Condition::Within(circle)) => super::geo::matches(circle, attributes),
        Some(Condition::HasWords(condition)) if condition.attribute == ID_ATTRIBUTE => {
            words::contains_all_words([id].into_iter(), &condition.text)
        }
        Some(Condition::HasWords(condition)) => attributes.get(&condition.attribute).is_some_and(|value| {
            words::contains_all_words(words::string_values(value).iter().map(String::as_str), &condition.text)
        }),
        Some(Condition::BeginsWith(condition)) if condition.attribute == ID_ATTRIBUTE => {
            id.starts_with(&condition.text)
        }
        Some(Condition::BeginsWith(condition)) => attributes
            .get(&condition.attribute)
            .into_iter()
            .flat_map(words::string_values)
            .any(|text| text.starts_with(&condition.text)),
        Some(Condition::AllOf(list)) => list.filters.iter().all(|clause| matches(clause, id, attributes)),
        Some(Condition::AnyOf(list)) => list.filters.iter().any(|clause| matches(clause, id, attributes)),
        Some(Condition::Not(clause)) => !matches(clause, id, attributes),
    }
}

fn values_equal(stored: &AttributeValue, wanted: &AttributeValue) -> bool {
    match (&stored.kind, &wanted.kind) {
        (Some(Kind::StringValue(a)), Some(Kind::StringValue(b))) => a == b,
        (Some(Kind::StringListValue(list)), Some(Kind::StringValue(b))) => list.values.contains(b),
        (Some(Kind::BoolValue(a)), Some(Kind::BoolValue(b))) => a == b,
        _ => Scalar::from_value(stored)
            .zip(Scalar::from_value(wanted))
            .is_some_and(|(a, b)| a.compare(b) == Some(Ordering::Equal)),
    }
}
