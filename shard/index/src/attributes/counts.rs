//! Computes facets: the number of selected records for each value of an attribute.
//!
//! The index identifies a record externally by its *key*, and internally by its *row*, a dense number.

use std::cmp::Reverse;
use std::collections::{BTreeMap, HashMap};

use omma_common::attribute_keys::{CountKey, StringDigest, string_digest};
use omma_common::limits::MAX_PREFIX_BYTES;
use omma_proto::attributes::string;
use omma_proto::v1::attribute_value::Kind;
use omma_proto::v1::{AttributeValue, Period};

use self::scalars::ScalarCounts;
use super::column::Column;
use super::cost::{self, Cost};
use super::dictionary::Rows;
use super::row_values::RowValues;
use super::texts::digest_from_key;
use super::{AttributeIndex, RecordStore, Selection};

mod scalars;

/// While values are counted, the list of counts is cut back to the `limit` most frequent values whenever it grows
/// beyond about `PRUNE_FACTOR * limit` entries.
const PRUNE_FACTOR: usize = 2;
/// The cost of counting one member of a row's value in a hash table.
const COUNTED_MEMBER: Cost = 100.0;

/// The value of a facet.
#[derive(Debug, Clone, PartialEq)]
pub enum FacetValue {
    /// The value itself.
    Inline(AttributeValue),
    /// A reference to a long string. The index truncates it, so the caller must load the record and call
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

/// What a facet counts.
#[derive(Clone, Copy)]
pub struct FacetOptions<'a> {
    /// The attribute whose values are counted.
    pub attribute: &'a str,
    /// The records to count. The index must not have changed since the selection was computed.
    pub selection: &'a Selection,
    /// Timestamps are rounded down to the start of this period.
    pub period: Period,
    /// Lets the long strings of a small selection be counted without walking their column.
    pub records: Option<&'a dyn RecordStore>,
}

impl<'a> FacetOptions<'a> {
    /// Returns the options to count the exact values of `attribute`.
    pub fn new(attribute: &'a str, selection: &'a Selection) -> Self {
        Self {
            attribute,
            selection,
            period: Period::Unspecified,
            records: None,
        }
    }
}

/// A distinct value of the selected records.
struct Count<'a> {
    key: CountKey,
    records: u64,
    value: Counted<'a>,
}

enum Counted<'a> {
    Value(AttributeValue),
    /// An entry of the dictionary of strings. It is only copied if it is returned.
    String(&'a [u8], Rows<'a>),
}

impl Count<'_> {
    fn from_value(value: AttributeValue, records: u64) -> Self {
        Self {
            key: CountKey::new(&value),
            records,
            value: Counted::Value(value),
        }
    }

    fn rank(&self) -> (Reverse<u64>, CountKey) {
        (Reverse(self.records), self.key)
    }

    fn into_facet(self, selection: &Selection) -> Option<(FacetValue, u64)> {
        let value = match self.value {
            Counted::Value(value) => FacetValue::Inline(value),
            Counted::String(key, _) if key.len() <= MAX_PREFIX_BYTES => {
                FacetValue::Inline(string(String::from_utf8_lossy(key)))
            }
            Counted::String(key, rows) => FacetValue::StringRef {
                record_key: selection.keys.key(rows.first_in(&selection.rows)?),
                digest: digest_from_key(key),
            },
        };
        Some((value, self.records))
    }
}

impl AttributeIndex {
    /// Returns the `limit` most frequent values with their counts, and whether more values exist.
    pub fn facet_counts(&self, options: FacetOptions<'_>, limit: usize) -> (Vec<(FacetValue, u64)>, bool) {
        let Some(column) = self.columns.get(options.attribute) else {
            return (Vec::new(), false);
        };
        let keep_most_frequent = |counts: &mut Vec<Count<'_>>| {
            if counts.len() > limit {
                counts.select_nth_unstable_by_key(limit, Count::rank);
                counts.truncate(limit);
            }
        };

        let mut counts = Vec::new();
        let mut distinct_count = 0;
        self.for_each_count(&column, options, |count| {
            counts.push(count);
            distinct_count += 1;
            // Pruning from time to time bounds the memory for attributes with many distinct strings.
            if counts.len() / PRUNE_FACTOR > limit {
                keep_most_frequent(&mut counts);
            }
        });

        keep_most_frequent(&mut counts);
        counts.sort_unstable_by_key(Count::rank);
        let facets = counts
            .into_iter()
            .filter_map(|count| count.into_facet(options.selection));
        (facets.collect(), distinct_count > limit)
    }

    /// Like [`AttributeIndex::facet_counts`], but returns the values with these `keys`, in the same order. Values that
    /// no selected record has are left out.
    pub fn facet_counts_of(
        &self,
        options: FacetOptions<'_>,
        keys: impl Iterator<Item = CountKey>,
    ) -> Vec<(FacetValue, u64)> {
        let Some(column) = self.columns.get(options.attribute) else {
            return Vec::new();
        };
        let positions: HashMap<CountKey, usize> = keys.zip(0..).collect();
        let mut by_position = BTreeMap::new();
        self.for_each_count(&column, options, |count| {
            if let Some(position) = positions.get(&count.key) {
                by_position.insert(*position, count);
            }
        });
        let counts = by_position.into_values();
        counts.filter_map(|count| count.into_facet(options.selection)).collect()
    }

    /// Returns the distinct integer values of `attribute` among the selected records, in ascending order. The index
    /// must not have changed since `selection` was computed.
    pub fn distinct_integers(&self, attribute: &str, selection: &Selection) -> Vec<i64> {
        let Some(column) = self.columns.get(attribute).filter(|_| !selection.is_empty()) else {
            return Vec::new();
        };
        let row_values = self.selected_values(&column, FacetOptions::new(attribute, selection), 0.0);
        let mut values = Vec::new();
        if row_values.is_cheaper_than(column.integers.max_len() as f64 * cost::PROBE) {
            row_values.for_each(|_, value| {
                if let Some(Kind::IntegerValue(n)) = value.kind {
                    values.push(n);
                }
            });
        } else {
            let selected = column.integers.iter().filter(|(_, row)| selection.rows.contains(*row));
            values.extend(selected.map(|(value, _)| value));
        }

        // A column yields two sorted runs: its main list and its buffer of recent inserts. The stable sort detects the
        // runs, and merges them in linear time.
        values.sort();
        values.dedup();
        values
    }

    fn selected_values<'a>(
        &'a self,
        column: &'a Column,
        options: FacetOptions<'a>,
        cost_per_value: Cost,
    ) -> RowValues<'a> {
        RowValues {
            index: self,
            records: options.records,
            attribute: options.attribute,
            column,
            rows: &options.selection.rows,
            cost_per_value,
        }
    }

    /// Calls `visit` with each distinct value of the selected records.
    fn for_each_count<'a>(&self, column: &'a Column, options: FacetOptions<'_>, mut visit: impl FnMut(Count<'a>)) {
        let selected = &options.selection.rows;
        if selected.is_empty() {
            return;
        }

        let mut scalars = ScalarCounts::new(options.period);
        let row_values = self.selected_values(column, options, COUNTED_MEMBER * column.mean_member_count());
        if row_values.is_cheaper_than(column_cost(column, options.selection)) {
            let mut strings: HashMap<String, u64> = HashMap::new();
            let mut count_string = |text| *strings.entry(text).or_default() += 1;
            row_values.for_each(|_, value| match value.kind {
                Some(Kind::StringValue(text)) => count_string(text),
                Some(Kind::StringListValue(list)) => list.values.into_iter().for_each(&mut count_string),
                _ => scalars.add_value(&value),
            });
            for (text, records) in strings {
                visit(Count::from_value(string(text), records));
            }
        } else {
            scalars.add_column(column, selected);
            for (key, rows) in column.texts.strings.iter() {
                let records = rows.intersection_len(selected);
                if records > 0 {
                    visit(Count {
                        key: CountKey::from_digest(digest_from_key(key)),
                        records,
                        value: Counted::String(key, rows),
                    });
                }
            }
        }

        for (value, records) in scalars.finish() {
            visit(Count::from_value(value, records));
        }
    }
}

/// Estimates the cost of counting the values of `selection` by walking the whole column.
fn column_cost(column: &Column, selection: &Selection) -> Cost {
    let probe_cost = selection.len() as f64 * cost::PROBE;
    let dictionaries = column
        .dictionary_extents()
        .map(|extent| extent.keys * cost::DICTIONARY_KEY + extent.postings.cost.min(extent.keys * probe_cost));
    let sorted_len = column.integers.max_len() + column.floats.max_len() + column.times.max_len();
    sorted_len as f64 * cost::PROBE + dictionaries.iter().sum::<Cost>()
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
            let all = index.select(&Filter::default());
            let (counts, _) = index.facet_counts(
                FacetOptions {
                    period,
                    ..FacetOptions::new("a", &all)
                },
                1,
            );
            assert_eq!(counts, [(FacetValue::Inline(time(period_start)), count)]);
        }
    }

    #[test]
    fn values_of_removed_records_are_not_counted() {
        let mut index = AttributeIndex::default();
        // Only long strings are returned as references.
        let [red, blue] = ["red", "blue"].map(|color| color.repeat(MAX_PREFIX_BYTES));
        let list = strings([&red, &blue]);
        let values = [
            string(&red),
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
        let (counts, truncated) = index.facet_counts(FacetOptions::new("a", &selection), 9);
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
            texts.contains(&red.as_str()) && texts.contains(&blue.as_str()) && texts.len() == 2,
            "{counts:?}"
        );
        let (top_counts, truncated) = index.facet_counts(FacetOptions::new("a", &selection), 1);
        assert_eq!((top_counts.len(), top_counts[0].1, truncated), (1, 2, true));
        assert!(
            index
                .facet_counts(FacetOptions::new("other", &selection), 1)
                .0
                .is_empty()
        );
    }
}
