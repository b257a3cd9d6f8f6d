//! Counts hits by the values of an attribute, or by numeric ranges.

use std::cmp::Reverse;
use std::collections::{BinaryHeap, HashMap};

use omma_common::attribute_order::{Direction, sort_value};
use omma_proto::attributes::{boolean, float, integer, number, string, timestamp};
use omma_proto::v1::attribute_value::Kind;
use omma_proto::v1::{AttributeValue, Facet, FacetCounts, FacetRange, FacetValue};
use prost_types::Timestamp;

use crate::reads::pages::truncate_to_fit;

/// Computes a validated facet. `values` has one entry for each hit with the attribute. The least frequent values are
/// omitted if they do not fit into `max_bytes`.
pub(super) fn count(facet: &Facet, values: &[&AttributeValue], max_bytes: usize) -> FacetCounts {
    let numbers = || {
        values
            .iter()
            .flat_map(|value| scalars(value))
            .filter_map(Scalar::to_number)
    };
    let mut result = FacetCounts {
        attribute: facet.attribute.clone(),
        min: numbers().reduce(f64::min),
        max: numbers().reduce(f64::max),
        ..FacetCounts::default()
    };

    if facet.boundaries.is_empty() {
        let counters = count_values(values);
        result.values = most_frequent(&counters, facet.max_values as usize);
        result.truncated = truncate_to_fit(&mut result.values, max_bytes) || result.values.len() < counters.len();
    } else {
        result.ranges = count_ranges(values, &facet.boundaries);
    }
    result
}

fn count_values<'a>(values: &[&'a AttributeValue]) -> HashMap<Scalar<'a>, HitCounter> {
    let mut counters: HashMap<Scalar<'a>, HitCounter> = HashMap::new();
    for (hit, value) in values.iter().enumerate() {
        for scalar in scalars(value) {
            counters.entry(scalar).or_default().add(hit);
        }
    }
    counters
}

/// Returns the top `limit` values, by descending count and then by value.
fn most_frequent(counters: &HashMap<Scalar<'_>, HitCounter>, limit: usize) -> Vec<FacetValue> {
    let mut top_values = BinaryHeap::new();
    for (scalar, counter) in counters {
        // Most values are too rare, and need no sort key.
        let is_too_rare = |(Reverse(last_count), ..): &(Reverse<u32>, _, _)| counter.count < *last_count;
        if top_values.len() == limit && top_values.peek().is_some_and(is_too_rare) {
            continue;
        }

        // The sort key covers only the start of a long string, so the scalar itself breaks the remaining ties.
        let sort_key = sort_value(&scalar.to_value(), Direction::Ascending);
        let entry = (Reverse(counter.count), sort_key, *scalar);
        if top_values.len() < limit {
            top_values.push(entry);
        } else if let Some(mut last) = top_values.peek_mut()
            && entry < *last
        {
            *last = entry;
        }
    }

    top_values
        .into_sorted_vec()
        .into_iter()
        .map(|(Reverse(count), _, scalar)| FacetValue {
            value: Some(scalar.to_value()),
            count,
        })
        .collect()
}

fn count_ranges(values: &[&AttributeValue], boundaries: &[f64]) -> Vec<FacetRange> {
    let mut counters = vec![HitCounter::default(); boundaries.len() + 1];
    for (hit, value) in values.iter().enumerate() {
        for number in scalars(value).filter_map(Scalar::to_number) {
            let range = boundaries.partition_point(|boundary| *boundary <= number);
            counters[range].add(hit);
        }
    }

    counters
        .iter()
        .enumerate()
        .map(|(range, counter)| FacetRange {
            at_least: boundaries[..range].last().copied(),
            less_than: boundaries.get(range).copied(),
            count: counter.count,
        })
        .collect()
}

/// Counts distinct hits, which must be added in order.
#[derive(Clone, Copy, Default)]
struct HitCounter {
    count: u32,
    last_hit: Option<usize>,
}

impl HitCounter {
    fn add(&mut self, hit: usize) {
        if self.last_hit != Some(hit) {
            self.last_hit = Some(hit);
            self.count += 1;
        }
    }
}

/// A single value or a member of a list, as a hash key that needs no allocation.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash)]
enum Scalar<'a> {
    /// An integer, or a float that equals one.
    Integer(i64),
    /// The bits of any other float.
    Float(u64),
    /// Seconds and nanoseconds since 1970.
    Time(i64, i32),
    String(&'a str),
    Bool(bool),
}

impl Scalar<'_> {
    fn from_float(value: f64) -> Self {
        match number(value).kind {
            Some(Kind::IntegerValue(value)) => Self::Integer(value),
            _ => Self::Float(value.to_bits()),
        }
    }

    fn to_number(self) -> Option<f64> {
        match self {
            Self::Integer(value) => Some(value as f64),
            Self::Float(bits) => Some(f64::from_bits(bits)),
            Self::Time(..) | Self::String(_) | Self::Bool(_) => None,
        }
    }

    fn to_value(self) -> AttributeValue {
        match self {
            Self::Integer(value) => integer(value),
            Self::Float(bits) => float(f64::from_bits(bits)),
            Self::Time(seconds, nanos) => timestamp(Timestamp { seconds, nanos }),
            Self::String(text) => string(text),
            Self::Bool(value) => boolean(value),
        }
    }
}

/// Returns the members of a list, or else the value itself.
fn scalars(value: &AttributeValue) -> impl Iterator<Item = Scalar<'_>> {
    (0_usize..).map_while(move |index| match value.kind.as_ref()? {
        Kind::StringListValue(list) => Some(Scalar::String(list.values.get(index)?.as_str())),
        Kind::NumberListValue(list) => Some(Scalar::from_float(*list.values.get(index)?)),
        _ if index > 0 => None,
        Kind::IntegerValue(value) => Some(Scalar::Integer(*value)),
        Kind::FloatValue(value) => Some(Scalar::from_float(*value)),
        Kind::TimestampValue(time) => Some(Scalar::Time(time.seconds, time.nanos)),
        Kind::StringValue(text) => Some(Scalar::String(text)),
        Kind::BoolValue(value) => Some(Scalar::Bool(*value)),
    })
}

#[cfg(test)]
mod tests {
    use omma_proto::attributes::{numbers, strings};
    use serde_json::json;

    use super::*;

    fn count_sizes(max_values: u32, boundaries: &[f64], max_bytes: usize) -> FacetCounts {
        let facet = Facet {
            attribute: "size".into(),
            max_values,
            boundaries: boundaries.to_vec(),
        };
        let values = [
            integer(9),
            float(9.0),
            numbers([10.0, 9.0, 9.5, 9.0]),
            strings(["9", "9"]),
        ];
        count(&facet, &values.each_ref(), max_bytes)
    }

    #[test]
    fn a_hit_counts_once_for_each_distinct_value() {
        let counts = count_sizes(4, &[], usize::MAX);
        let expected = json!([
            { "value": 9, "count": 3 },
            { "value": 9.5, "count": 1 },
            { "value": 10, "count": 1 },
            { "value": "9", "count": 1 },
        ]);
        assert_eq!(json!(counts.values), expected);
        assert_eq!((counts.min, counts.max), (Some(9.0), Some(10.0)));
        assert!(!counts.truncated);
    }

    #[test]
    fn a_hit_counts_once_for_each_range() {
        let expected = json!([
            { "less_than": 9.0, "count": 0 },
            { "at_least": 9.0, "less_than": 10.0, "count": 3 },
            { "at_least": 10.0, "count": 1 },
        ]);
        assert_eq!(json!(count_sizes(1, &[9.0, 10.0], usize::MAX).ranges), expected);
    }

    #[test]
    fn omitted_values_are_reported() {
        let all_values = count_sizes(4, &[], usize::MAX).values;
        for counts in [count_sizes(2, &[], usize::MAX), count_sizes(4, &[], 1)] {
            assert!(counts.truncated && counts.values.len() < 4 && all_values.starts_with(&counts.values));
        }
    }
}
