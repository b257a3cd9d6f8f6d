//! Computes facets: the number of selected records for each value of an attribute.
//!
//! The index identifies a record externally by its *key*, and internally by its *row*, a dense number.

use std::cmp::Reverse;
use std::collections::{BTreeMap, HashMap};
use std::hash::Hash;

use omma_common::attribute_keys::{CountKey, StringDigest, string_digest};
use omma_proto::attributes::exact_integer;
use omma_proto::v1::attribute_value::Kind;
use omma_proto::v1::{AttributeValue, Period};
use prost_types::Timestamp;

use super::bounds::Time;
use super::column::Column;
use super::keys::Keys;
use super::sorted_values::SortedValues;
use super::{AttributeIndex, Selection};

/// While values are counted, the list of counts is cut back to the `limit` most frequent values whenever it grows
/// beyond about `PRUNE_FACTOR * limit` entries.
const PRUNE_FACTOR: usize = 2;

/// The value of a facet.
#[derive(Debug, Clone, PartialEq)]
pub enum FacetValue {
    /// A value that the index stores in full.
    Inline(AttributeValue),
    /// A reference to a string. The index truncates long strings, so the caller must load the record and call
    /// [`FacetValue::resolve_string`].
    StringRef {
        /// The key of a record that has the string.
        record_key: u64,
        /// The digest of the string, which tells it apart from the other strings in a list.
        digest: StringDigest,
    },
}

impl FacetValue {
    /// Finds the string of a [`FacetValue::StringRef`] in `value`, which is the attribute's value in the referenced
    /// record.
    pub fn resolve_string<'a>(&self, value: &'a AttributeValue) -> Option<&'a str> {
        let Self::StringRef { digest, .. } = self else {
            return None;
        };
        omma_common::attribute_keys::string_values(value)
            .iter()
            .find(|text| string_digest(text) == *digest)
            .map(String::as_str)
    }

    /// Returns the key that identifies the value, and orders values with equal counts.
    pub fn key(&self) -> CountKey {
        match self {
            Self::Inline(value) => CountKey::new(value),
            Self::StringRef { digest, .. } => CountKey::from_digest(*digest),
        }
    }
}

impl AttributeIndex {
    /// Returns the `limit` most frequent values of `attribute` with their counts, and whether more values exist.
    ///
    /// Timestamps are rounded down to the start of their `period`. The index must not have changed since `selection`
    /// was computed.
    pub fn facet_counts(
        &self,
        attribute: &str,
        selection: &Selection,
        period: Period,
        limit: usize,
    ) -> (Vec<(FacetValue, u64)>, bool) {
        let Some(column) = self.columns.get(attribute) else {
            return (Vec::new(), false);
        };
        let keep_most_frequent = |counts: &mut Vec<(FacetValue, u64)>| {
            if counts.len() > limit {
                counts.select_nth_unstable_by_key(limit, |(value, count)| (Reverse(*count), value.key()));
                counts.truncate(limit);
            }
        };

        let mut counts = Vec::new();
        let mut distinct_count = 0;
        for facet in column_counts(&column, selection, period, &self.keys) {
            counts.push(facet);
            distinct_count += 1;
            // Pruning from time to time bounds the memory for attributes with many distinct strings.
            if counts.len() / PRUNE_FACTOR > limit {
                keep_most_frequent(&mut counts);
            }
        }

        keep_most_frequent(&mut counts);
        counts.sort_by_cached_key(|(value, count)| (Reverse(*count), value.key()));
        (counts, distinct_count > limit)
    }

    /// Like [`AttributeIndex::facet_counts`], but returns the values with these `keys`, in the same order. Values that
    /// no selected record has are left out.
    pub fn facet_counts_of(
        &self,
        attribute: &str,
        selection: &Selection,
        period: Period,
        keys: impl Iterator<Item = CountKey>,
    ) -> Vec<(FacetValue, u64)> {
        let Some(column) = self.columns.get(attribute) else {
            return Vec::new();
        };
        let positions: HashMap<CountKey, usize> = keys.zip(0..).collect();
        let by_position: BTreeMap<_, _> = column_counts(&column, selection, period, &self.keys)
            .filter_map(|(value, count)| Some((*positions.get(&value.key())?, (value, count))))
            .collect();
        by_position.into_values().collect()
    }
}

/// Iterates over each distinct value of the selected records, with its count.
fn column_counts(
    column: &Column,
    selection: &Selection,
    period: Period,
    keys: &Keys,
) -> impl Iterator<Item = (FacetValue, u64)> {
    let selected_rows = &selection.rows;
    let is_selected = |row: u32| selected_rows.contains(row);

    let booleans = [(false, &column.false_rows), (true, &column.true_rows)]
        .map(|(value, posting)| (Kind::BoolValue(value), posting.intersection_len(selected_rows)))
        .into_iter()
        .filter(|(_, count)| *count > 0);
    let times = count_by_period(&column.times, is_selected, period)
        .into_iter()
        .map(|((seconds, nanos), count)| (Kind::TimestampValue(Timestamp { seconds, nanos }), count));

    let strings = column.texts.strings.iter().filter_map(|(dictionary_key, rows)| {
        let (count, first_row) = rows.intersection_len_and_first(selected_rows);
        let value = FacetValue::StringRef {
            record_key: keys.key(first_row?),
            digest: super::texts::digest_from_key(dictionary_key),
        };
        Some((value, count))
    });

    booleans
        .chain(number_counts(column, selection))
        .chain(times)
        .map(|(kind, count)| (FacetValue::Inline(AttributeValue { kind: Some(kind) }), count))
        .chain(strings)
}

/// Counts the selected records for each number, including the members of lists. Whole members count as integers, and
/// so do whole floats if the same integer occurs.
fn number_counts(column: &Column, selection: &Selection) -> impl Iterator<Item = (Kind, u64)> {
    let is_selected = |row: u32| selection.rows.contains(row);
    let mut integers = count_by(&column.integers, is_selected, |integer| integer);
    // Floats are not hashable, so they are grouped by their bits. Adding 0.0 puts -0.0 in the same group as 0.0.
    let mut floats = count_by(&column.floats, is_selected, |float| (float.0 + 0.0).to_bits());

    for (member, rows) in column.number_lists.iter() {
        let (count, _) = rows.intersection_len_and_first(&selection.rows);
        if count == 0 {
            continue;
        }
        match exact_integer(member) {
            Some(integer) => *integers.entry(integer).or_default() += count,
            None => *floats.entry(member.to_bits()).or_default() += count,
        }
    }

    floats.retain(|bits, count| {
        let Some(total) = exact_integer(f64::from_bits(*bits)).and_then(|integer| integers.get_mut(&integer)) else {
            return true;
        };
        *total += *count;
        false
    });

    let floats = floats
        .into_iter()
        .map(|(bits, count)| (Kind::FloatValue(f64::from_bits(bits)), count));
    integers
        .into_iter()
        .map(|(integer, count)| (Kind::IntegerValue(integer), count))
        .chain(floats)
}

fn count_by_period(
    times: &SortedValues<Time>,
    is_selected: impl Fn(u32) -> bool,
    period: Period,
) -> HashMap<Time, u64> {
    const SECONDS_PER_DAY: i64 = 24 * 60 * 60;
    if period == Period::Unspecified {
        return count_by(times, is_selected, |time| time);
    }

    // Calendar conversions are slow, so the timestamps are grouped by day first.
    let start_of_day = |(seconds, _): Time| seconds.saturating_sub(seconds.rem_euclid(SECONDS_PER_DAY));
    let counts_by_day = count_by(times, is_selected, start_of_day);

    let mut counts = HashMap::new();
    for (seconds, count) in counts_by_day {
        let rfc3339 = Timestamp { seconds, nanos: 0 }.to_string();
        // Keep the `YYYY-MM` or `YYYY` prefix of the date.
        let first_day = match period {
            Period::Month => format!("{rfc3339:.7}-01"),
            Period::Year => format!("{rfc3339:.4}-01-01"),
            _ => rfc3339,
        };
        let period_start = first_day.parse().map_or(seconds, |start: Timestamp| start.seconds);
        *counts.entry((period_start, 0)).or_default() += count;
    }
    counts
}

/// Groups the selected rows by `bucket_of(value)`, and counts the rows in each bucket.
fn count_by<T: Ord + Copy, K: Hash + Eq>(
    values: &SortedValues<T>,
    is_selected: impl Fn(u32) -> bool,
    bucket_of: impl Fn(T) -> K,
) -> HashMap<K, u64> {
    let mut counts = HashMap::new();
    for (value, row) in values.iter() {
        if is_selected(row) {
            *counts.entry(bucket_of(value)).or_default() += 1;
        }
    }
    counts
}

#[cfg(test)]
mod tests {
    use omma_proto::attributes::{boolean, float, integer, string, strings, timestamp};
    use omma_proto::v1::Filter;

    use super::*;

    #[test]
    fn times_are_counted_by_their_periods() {
        let mut index = AttributeIndex::default();
        let time = |text: &str| timestamp(text.parse().unwrap());
        for (key, text) in (1..).zip([
            "1969-12-31T23:59:59.5Z",
            "1969-12-31T00:00:00Z",
            "1969-12-01T10:00:00Z",
            "1969-02-28",
        ]) {
            index.insert(key, &BTreeMap::from([("a".to_owned(), time(text))]));
        }
        for (period, period_start, count) in [
            (Period::Day, "1969-12-31", 2),
            (Period::Month, "1969-12-01", 3),
            (Period::Year, "1969-01-01", 4),
        ] {
            let (counts, _) = index.facet_counts("a", &index.select(&Filter::default()), period, 1);
            assert_eq!(counts, [(FacetValue::Inline(time(period_start)), count)]);
        }
    }

    #[test]
    fn values_of_removed_records_are_not_counted() {
        let mut index = AttributeIndex::default();
        let list = strings(["red", "blue"]);
        let values = [
            string("red"),
            list.clone(),
            integer(5),
            float(-0.0),
            float(0.0),
            boolean(true),
            string("gone"),
        ];
        for (key, value) in (1..).zip(values) {
            index.insert(key, &BTreeMap::from([("a".to_owned(), value)]));
        }
        index.remove(7);
        let selection = index.select(&Filter::default());
        let (counts, truncated) = index.facet_counts("a", &selection, Period::Unspecified, 9);
        assert!(!truncated);
        assert_eq!(
            counts.iter().map(|(_, count)| count).collect::<Vec<_>>(),
            [&2, &2, &1, &1, &1]
        );
        let texts: Vec<_> = counts
            .iter()
            .filter_map(|(value, _)| value.resolve_string(&list))
            .collect();
        assert!(
            texts.contains(&"red") && texts.contains(&"blue") && texts.len() == 2,
            "{counts:?}"
        );
        let (top_counts, truncated) = index.facet_counts("a", &selection, Period::Unspecified, 1);
        assert_eq!((top_counts.len(), top_counts[0].1, truncated), (1, 2, true));
        assert!(
            index
                .facet_counts("other", &selection, Period::Unspecified, 1)
                .0
                .is_empty()
        );
    }
}
