//! Counts the records with each value of an attribute (facets).

use std::cmp::Reverse;
use std::collections::HashMap;
use std::hash::Hash;

use omma_common::attribute_keys::{StringDigest, TieBreak, string_digest, tie_break};
use omma_proto::v1::attribute_value::Kind;
use omma_proto::v1::{AttributeValue, Period};
use prost_types::Timestamp;

use super::bounds::Time;
use super::column::Column;
use super::ordered::Ordered;
use super::{AttributeIndex, Selection};

/// A value of an attribute.
#[derive(Debug, Clone, PartialEq)]
pub enum CountedValue {
    /// This one.
    Known(AttributeValue),
    /// A string, which the index may not store whole: the record of this key has it. See [`CountedValue::text_in`].
    StringOf(u64, StringDigest),
}

impl CountedValue {
    /// The string, from the attribute's value in that record.
    pub fn text_in<'a>(&self, value: &'a AttributeValue) -> Option<&'a str> {
        let Self::StringOf(_, wanted) = self else { return None };
        omma_common::words::strings(value)
            .iter()
            .find(|text| string_digest(text) == *wanted)
            .map(String::as_str)
    }

    fn tie_break(&self) -> TieBreak {
        match self {
            Self::Known(value) => tie_break(value),
            Self::StringOf(_, digest) => TieBreak::String(*digest),
        }
    }
}

impl AttributeIndex {
    /// The `most` most frequent values of an attribute among the selected records, with their counts, and whether there are more values.
    /// A time counts as the beginning of its `period`. The selection must be current.
    pub fn counts(
        &self,
        attribute: &str,
        selection: &Selection,
        period: Period,
        most: usize,
    ) -> (Vec<(CountedValue, u64)>, bool) {
        let Some(column) = self.columns.get(attribute) else {
            return (Vec::new(), false);
        };
        let keep_best = |counts: &mut Vec<(CountedValue, u64)>| {
            if counts.len() > most {
                counts.select_nth_unstable_by_key(most, |(value, count)| (Reverse(*count), value.tie_break()));
                counts.truncate(most);
            }
        };
        let (mut counts, mut values) = (Vec::new(), 0);
        for counted in column_counts(column, selection, period, &self.keys) {
            counts.push(counted);
            values += 1;
            if counts.len() / 8 > most {
                keep_best(&mut counts);
            }
        }
        keep_best(&mut counts);
        counts.sort_by_key(|(_, count)| Reverse(*count));
        (counts, values > most)
    }
}

fn column_counts(
    column: &Column,
    selection: &Selection,
    period: Period,
    keys: &super::keys::Keys,
) -> impl Iterator<Item = (CountedValue, u64)> {
    let rows = &selection.rows;
    let strings = column.texts.strings.from(&[]).filter_map(|(key, own)| {
        let (count, first) = own.among(rows);
        first.map(|row| (CountedValue::StringOf(keys.key(row), super::texts::digest(key)), count))
    });
    let count = |row: u32| rows.contains(row);
    let booleans = [(false, &column.falses), (true, &column.trues)]
        .map(|(value, posting)| (Kind::BoolValue(value), posting.among(rows).0));
    let integers = scalars(&column.integers, count, |n| n)
        .into_iter()
        .map(|(n, c)| (Kind::IntegerValue(n), c));
    let floats = scalars(&column.floats, count, |x| (x.0 + 0.0).to_bits()).into_iter();
    let floats = floats.map(|(bits, c)| (Kind::FloatValue(f64::from_bits(bits)), c));
    let times = by_period(&column.times, count, period).into_iter();
    let times = times.map(|((seconds, nanos), c)| (Kind::TimestampValue(Timestamp { seconds, nanos }), c));
    let known = booleans
        .into_iter()
        .filter(|(_, count)| *count > 0)
        .chain(integers)
        .chain(floats)
        .chain(times);
    known
        .map(|(kind, count)| (CountedValue::Known(AttributeValue { kind: Some(kind) }), count))
        .chain(strings)
}

fn by_period(times: &Ordered<Time>, is_selected: impl Fn(u32) -> bool, period: Period) -> HashMap<Time, u64> {
    const DAY: i64 = 24 * 60 * 60;
    if period == Period::Unspecified {
        return scalars(times, is_selected, |time| time);
    }
    let mut counts = HashMap::new();
    // By days first, since the calendar is slow.
    for (seconds, count) in scalars(times, is_selected, |(seconds, _)| {
        seconds.saturating_sub(seconds.rem_euclid(DAY))
    }) {
        let text = Timestamp { seconds, nanos: 0 }.to_string();
        let first_day = match period {
            Period::Month => format!("{text:.7}-01"),
            Period::Year => format!("{text:.4}-01-01"),
            _ => text,
        };
        *counts
            .entry((first_day.parse().map_or(seconds, |first: Timestamp| first.seconds), 0))
            .or_default() += count;
    }
    counts
}

fn scalars<T: Ord + Copy, K: Hash + Eq>(
    values: &Ordered<T>,
    is_selected: impl Fn(u32) -> bool,
    name: impl Fn(T) -> K,
) -> HashMap<K, u64> {
    let mut counts = HashMap::new();
    for (value, row) in values.all() {
        if is_selected(row) {
            *counts.entry(name(value)).or_default() += 1;
        }
    }
    counts
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeMap;

    use omma_proto::attributes::{boolean, float, integer, string, strings, timestamp};
    use omma_proto::v1::Filter;

    use super::*;

    #[test]
    fn times_are_counted_by_their_periods() {
        let (mut index, time) = (AttributeIndex::default(), |text: &str| timestamp(text.parse().unwrap()));
        for (key, text) in (1..).zip([
            "1969-12-31T23:59:59.5Z",
            "1969-12-31T00:00:00Z",
            "1969-12-01T10:00:00Z",
            "1969-02-28",
        ]) {
            index.insert(key, &BTreeMap::from([("a".to_owned(), time(text))]));
        }
        for (period, first, count) in [
            (Period::Day, "1969-12-31", 2),
            (Period::Month, "1969-12-01", 3),
            (Period::Year, "1969-01-01", 4),
        ] {
            let (counts, _) = index.counts("a", &index.select(&Filter::default()), period, 1);
            assert_eq!(counts, [(CountedValue::Known(time(first)), count)]);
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
        (1..)
            .zip(values)
            .for_each(|(key, value)| index.insert(key, &BTreeMap::from([("a".to_owned(), value)])));
        index.remove(7);
        let selection = index.select(&Filter::default());
        let (counts, truncated) = index.counts("a", &selection, Period::Unspecified, 9);
        assert!(!truncated);
        assert_eq!(
            counts.iter().map(|(_, count)| count).collect::<Vec<_>>(),
            [&2, &2, &1, &1, &1]
        );
        let texts: Vec<_> = counts.iter().filter_map(|(value, _)| value.text_in(&list)).collect();
        assert!(
            texts.contains(&"red") && texts.contains(&"blue") && texts.len() == 2,
            "{counts:?}"
        );
        let (one, truncated) = index.counts("a", &selection, Period::Unspecified, 1);
        assert_eq!((one.len(), one[0].1, truncated), (1, 2, true));
        assert!(index.counts("other", &selection, Period::Unspecified, 1).0.is_empty());
    }
}
