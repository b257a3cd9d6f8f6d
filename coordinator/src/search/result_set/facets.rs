//! Counts hits by the values of an attribute, or by numeric ranges.

use std::cmp::Reverse;
use std::collections::{BinaryHeap, HashMap};

use omma_cluster::attribute_order::{Direction, sort_value};
use omma_proto::attributes::{boolean, float, integer, number, string, timestamp};
use omma_proto::v1::attribute_value::Kind;
use omma_proto::v1::{AttributeValue, Facet, FacetCounts, FacetRange, FacetValue};
use prost_types::Timestamp;

use crate::reads::pages::truncate_to_fit;

/// The maximum size of the facet values in one response. Each facet gets an equal share.
pub(super) const MAX_FACET_BYTES: usize = 1 << 20;

/// Computes a validated facet. `values` has the attribute of each image, which has no kind if it is absent.
///
/// `count_hits` returns the count of a value or range, given the ascending positions of the images that have it. The
/// least frequent values are omitted if they do not fit into `max_bytes`.
pub(super) fn count(
    facet: &Facet,
    values: &[AttributeValue],
    max_bytes: usize,
    count_hits: impl Fn(&[usize]) -> usize,
) -> FacetCounts {
    let (min, max) = number_bounds(values);
    let mut result = FacetCounts {
        attribute: facet.attribute.clone(),
        min,
        max,
        ..FacetCounts::default()
    };

    if facet.boundaries.is_empty() {
        let counts: Vec<_> = positions_by_value(values)
            .into_iter()
            .map(|(scalar, positions)| (scalar, count_hits(&positions) as u32))
            .filter(|(_, count)| *count > 0)
            .collect();
        result.values = most_frequent(&counts, facet.max_values as usize);
        result.truncated = truncate_to_fit(&mut result.values, max_bytes) || result.values.len() < counts.len();
    } else {
        let ranges = positions_by_range(values, &facet.boundaries).into_iter().enumerate();
        let to_range = |(range, positions): (usize, Vec<usize>)| FacetRange {
            at_least: facet.boundaries[..range].last().copied(),
            less_than: facet.boundaries.get(range).copied(),
            count: count_hits(&positions) as u32,
        };
        result.ranges = ranges.map(to_range).collect();
    }
    result
}

/// Returns the lists of positions that [`count`] passes to its `count_hits`.
pub(super) fn buckets(facet: &Facet, values: &[AttributeValue]) -> Vec<Vec<usize>> {
    if facet.boundaries.is_empty() {
        positions_by_value(values).into_values().collect()
    } else {
        positions_by_range(values, &facet.boundaries)
    }
}

/// Returns the lowest and the highest number among `values`.
pub(super) fn number_bounds(values: &[AttributeValue]) -> (Option<f64>, Option<f64>) {
    let numbers = || values.iter().flat_map(scalars).filter_map(Scalar::to_number);
    (numbers().reduce(f64::min), numbers().reduce(f64::max))
}

fn positions_by_value(values: &[AttributeValue]) -> HashMap<Scalar<'_>, Vec<usize>> {
    let mut positions: HashMap<Scalar<'_>, Vec<usize>> = HashMap::new();
    for (position, value) in values.iter().enumerate() {
        for scalar in scalars(value) {
            push_once(positions.entry(scalar).or_default(), position);
        }
    }
    positions
}

fn positions_by_range(values: &[AttributeValue], boundaries: &[f64]) -> Vec<Vec<usize>> {
    let mut positions = vec![Vec::new(); boundaries.len() + 1];
    for (position, value) in values.iter().enumerate() {
        for range in scalars(value).filter_map(|scalar| scalar.range(boundaries)) {
            push_once(&mut positions[range], position);
        }
    }
    positions
}

/// Appends a position to an ascending list, unless an earlier member of the same image's list has already added it.
fn push_once(positions: &mut Vec<usize>, position: usize) {
    if positions.last() != Some(&position) {
        positions.push(position);
    }
}

/// Returns the top `limit` values, by descending count and then by value.
fn most_frequent(counts: &[(Scalar<'_>, u32)], limit: usize) -> Vec<FacetValue> {
    let mut top_values = BinaryHeap::new();
    for (scalar, count) in counts {
        // Most values are too rare, and need no sort key.
        let is_too_rare = |(Reverse(last_count), ..): &(Reverse<u32>, _, _)| count < last_count;
        if top_values.len() == limit && top_values.peek().is_some_and(is_too_rare) {
            continue;
        }

        let sort_key = sort_value(&scalar.to_value(), Direction::Ascending);
        let entry = (Reverse(*count), sort_key, *scalar);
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

    /// Returns the position of the range that contains this number. Like a filter, it does not round large integers.
    fn range(self, boundaries: &[f64]) -> Option<usize> {
        let number = self.to_number()?;
        let is_reached = |boundary: &f64| match self {
            Self::Integer(exact) if *boundary == number => *boundary as i128 <= i128::from(exact),
            _ => *boundary <= number,
        };
        Some(boundaries.partition_point(is_reached))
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
        count(&facet, &values, max_bytes, <[usize]>::len)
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
    fn a_large_integer_is_not_rounded_into_the_next_range() {
        let boundary = (1_i64 << 53) + 4;
        let values = [integer(boundary - 1), integer(boundary)];
        assert_eq!(positions_by_range(&values, &[boundary as f64]), [[0], [1]]);
    }

    #[test]
    fn omitted_values_are_reported() {
        let all_values = count_sizes(4, &[], usize::MAX).values;
        for counts in [count_sizes(2, &[], usize::MAX), count_sizes(4, &[], 1)] {
            assert!(counts.truncated && counts.values.len() < 4 && all_values.starts_with(&counts.values));
        }
    }
}
