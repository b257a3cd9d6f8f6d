//! Evaluates a filter for one record. This defines what filters mean.

use std::cmp::Ordering;
use std::collections::BTreeMap;

use omma_common::words::{self, ID};
use omma_proto::v1::attribute_value::Kind;
use omma_proto::v1::filter::Condition;
use omma_proto::v1::{AttributeValue, Filter};

use super::bounds::{Bounds, Scalar};

/// Whether an image with this `id` and these `attributes` satisfies `filter`. A filter without a condition is always satisfied.
pub fn matches(filter: &Filter, id: &str, attributes: &BTreeMap<String, AttributeValue>) -> bool {
    match &filter.condition {
        None => true,
        // The coordinator parses texts.
        Some(Condition::Text(_)) => false,
        Some(Condition::Equals(c)) => attributes
            .get(&c.attribute)
            .zip(c.value.as_ref())
            .is_some_and(|(stored, wanted)| equal(stored, wanted)),
        Some(Condition::In(c)) => attributes
            .get(&c.attribute)
            .is_some_and(|stored| c.values.iter().any(|wanted| equal(stored, wanted))),
        Some(Condition::Range(c)) => {
            let value = attributes.get(&c.attribute).and_then(Scalar::of);
            value
                .zip(Bounds::of(c))
                .is_some_and(|(value, bounds)| bounds.compare(value) == Some(Ordering::Equal))
        }
        Some(Condition::Ids(c)) => c.ids.iter().any(|wanted| wanted == id),
        Some(Condition::Exists(c)) => attributes.contains_key(&c.attribute),
        Some(Condition::Within(circle)) => super::places::matches(circle, attributes),
        Some(Condition::HasWords(c)) if c.attribute == ID => words::has_all([id].into_iter(), &c.text),
        Some(Condition::HasWords(c)) => attributes
            .get(&c.attribute)
            .is_some_and(|value| words::has_all(words::strings(value).iter().map(String::as_str), &c.text)),
        Some(Condition::BeginsWith(c)) if c.attribute == ID => id.starts_with(&c.text),
        Some(Condition::BeginsWith(c)) => attributes
            .get(&c.attribute)
            .into_iter()
            .flat_map(words::strings)
            .any(|own| own.starts_with(&c.text)),
        Some(Condition::AllOf(list)) => list.filters.iter().all(|part| matches(part, id, attributes)),
        Some(Condition::AnyOf(list)) => list.filters.iter().any(|part| matches(part, id, attributes)),
        Some(Condition::Not(part)) => !matches(part, id, attributes),
    }
}

fn equal(stored: &AttributeValue, wanted: &AttributeValue) -> bool {
    match (&stored.kind, &wanted.kind) {
        (Some(Kind::StringValue(a)), Some(Kind::StringValue(b))) => a == b,
        (Some(Kind::StringListValue(list)), Some(Kind::StringValue(b))) => list.values.contains(b),
        (Some(Kind::BoolValue(a)), Some(Kind::BoolValue(b))) => a == b,
        _ => Scalar::of(stored)
            .zip(Scalar::of(wanted))
            .is_some_and(|(a, b)| a.compare(b) == Some(Ordering::Equal)),
    }
}
