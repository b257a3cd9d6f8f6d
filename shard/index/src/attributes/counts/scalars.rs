//! Counts the booleans, numbers and timestamps of a facet.

use std::collections::HashMap;

use omma_proto::attributes::{boolean, exact_integer, float, integer, timestamp};
use omma_proto::v1::attribute_value::Kind;
use omma_proto::v1::{AttributeValue, Period};
use prost_types::Timestamp;
use roaring::RoaringBitmap;

use crate::attributes::bounds::Time;
use crate::attributes::column::Column;

const SECONDS_PER_DAY: i64 = 24 * 60 * 60;

/// The number of records for each value. Whole members of lists count as integers, and so do whole floats if the same
/// integer occurs.
#[derive(Default)]
pub(super) struct ScalarCounts {
    period: Period,
    booleans: [u64; 2],
    integers: HashMap<i64, u64>,
    /// Floats are not hashable, so they are grouped by their bits.
    floats: HashMap<u64, u64>,
    /// Calendar conversions are slow, so timestamps are only grouped by day at first, whatever the period.
    times: HashMap<Time, u64>,
}

impl ScalarCounts {
    /// Timestamps will be rounded down to the start of their `period`.
    pub(super) fn new(period: Period) -> Self {
        Self {
            period,
            ..Self::default()
        }
    }

    /// Counts the value of one record. A list must have no duplicates, and strings are ignored.
    pub(super) fn add_value(&mut self, value: &AttributeValue) {
        match &value.kind {
            Some(Kind::BoolValue(flag)) => self.booleans[usize::from(*flag)] += 1,
            Some(Kind::IntegerValue(n)) => self.add_integer(*n, 1),
            Some(Kind::FloatValue(x)) => self.add_float(*x, 1),
            Some(Kind::NumberListValue(list)) => list.values.iter().for_each(|x| self.add_member(*x, 1)),
            Some(Kind::TimestampValue(time)) => self.add_time((time.seconds, time.nanos)),
            Some(Kind::StringValue(_) | Kind::StringListValue(_)) | None => {}
        }
    }

    /// Counts the values of the `selected` rows by walking a whole column.
    pub(super) fn add_column(&mut self, column: &Column, selected: &RoaringBitmap) {
        for (count, rows) in self.booleans.iter_mut().zip([&column.false_rows, &column.true_rows]) {
            *count += rows.intersection_len(selected);
        }
        for (n, _) in column.integers.iter().filter(|(_, row)| selected.contains(*row)) {
            self.add_integer(n, 1);
        }
        for (x, _) in column.floats.iter().filter(|(_, row)| selected.contains(*row)) {
            self.add_float(x.0, 1);
        }
        for (time, _) in column.times.iter().filter(|(_, row)| selected.contains(*row)) {
            self.add_time(time);
        }
        for (member, rows) in column.number_lists.iter() {
            let count = rows.intersection_len(selected);
            if count > 0 {
                self.add_member(member, count);
            }
        }
    }

    fn add_integer(&mut self, n: i64, count: u64) {
        *self.integers.entry(n).or_default() += count;
    }

    fn add_float(&mut self, x: f64, count: u64) {
        // Adding 0.0 puts -0.0 in the same group as 0.0.
        *self.floats.entry((x + 0.0).to_bits()).or_default() += count;
    }

    fn add_member(&mut self, x: f64, count: u64) {
        match exact_integer(x) {
            Some(n) => self.add_integer(n, count),
            None => self.add_float(x, count),
        }
    }

    fn add_time(&mut self, (seconds, nanos): Time) {
        let group = match self.period {
            Period::Unspecified => (seconds, nanos),
            _ => (seconds.saturating_sub(seconds.rem_euclid(SECONDS_PER_DAY)), 0),
        };
        *self.times.entry(group).or_default() += 1;
    }

    /// Iterates over the distinct values, with their counts.
    pub(super) fn finish(mut self) -> impl Iterator<Item = (AttributeValue, u64)> {
        self.floats.retain(|bits, count| {
            let Some(total) = exact_integer(f64::from_bits(*bits)).and_then(|n| self.integers.get_mut(&n)) else {
                return true;
            };
            *total += *count;
            false
        });
        if self.period != Period::Unspecified {
            for ((day, _), count) in std::mem::take(&mut self.times) {
                *self.times.entry((period_start(day, self.period), 0)).or_default() += count;
            }
        }

        let booleans = [false, true].map(boolean).into_iter().zip(self.booleans);
        let integers = self.integers.into_iter().map(|(n, count)| (integer(n), count));
        let floats = self.floats.into_iter();
        let times = self.times.into_iter();
        booleans
            .filter(|(_, count)| *count > 0)
            .chain(integers)
            .chain(floats.map(|(bits, count)| (float(f64::from_bits(bits)), count)))
            .chain(times.map(|((seconds, nanos), count)| (timestamp(Timestamp { seconds, nanos }), count)))
    }
}

/// Returns the start of the period that contains the day which starts at `seconds` since 1970.
fn period_start(seconds: i64, period: Period) -> i64 {
    let rfc3339 = Timestamp { seconds, nanos: 0 }.to_string();
    // Keep the `YYYY-MM` or `YYYY` prefix of the date.
    let first_day = match period {
        Period::Month => format!("{rfc3339:.7}-01"),
        Period::Year => format!("{rfc3339:.4}-01-01"),
        _ => rfc3339,
    };
    first_day.parse().map_or(seconds, |start: Timestamp| start.seconds)
}
