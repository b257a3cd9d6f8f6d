//! The operations that HNSW segments and IVF segments have in common.

use std::ops::{Range, RangeInclusive};

use crate::AllowList;

/// The vectors of a contiguous range of keys.
///
/// Each vector has a *row* number. Rows start at 0 and are in key order, so the vectors of one key have consecutive
/// rows. Removing a vector only marks its row. Methods that take a row panic if it does not exist.
pub(crate) trait Segment {
    /// The number of rows, including removed ones.
    fn len(&self) -> usize;

    /// The number of distinct keys, including removed ones.
    fn key_count(&self) -> usize;

    fn key(&self, row: usize) -> u64;

    /// Reconstructs a vector from its quantized form.
    fn decode(&self, row: usize) -> Vec<f32>;

    fn is_removed(&self, row: usize) -> bool;

    /// Marks a row as removed, unless it already is.
    fn remove_row(&self, row: usize);

    /// The number of removed rows.
    fn removed_count(&self) -> usize;

    /// The rows that have been removed since [`Segment::removed_count`] returned `removed_count`.
    fn rows_removed_since(&self, removed_count: usize) -> Vec<u32>;

    /// The number of rows that are not removed.
    fn live_count(&self) -> usize {
        self.len().saturating_sub(self.removed_count())
    }

    /// The range from the first key to the last key, or `None` if the segment is empty.
    fn key_range(&self) -> Option<RangeInclusive<u64>> {
        let last_row = self.len().checked_sub(1)?;
        Some(self.key(0)..=self.key(last_row))
    }

    /// Marks all rows of `key` as removed.
    fn remove(&self, key: u64) {
        for row in self.find(key) {
            self.remove_row(row);
        }
    }

    /// Returns the rows of `key`. If it has none, the empty range starts at the first row with a greater key.
    fn find(&self, key: u64) -> Range<usize> {
        self.find_near(key, 0)
    }

    /// Like [`Segment::find`], but faster if the result is close to `guessed_row` (exponential search).
    fn find_near(&self, key: u64, guessed_row: usize) -> Range<usize> {
        let len = self.len();
        let mut low = guessed_row.min(len);
        let mut high = low;
        let mut step = 1;
        while low > 0 && self.key(low - 1) >= key {
            high = low - 1;
            low = low.saturating_sub(step);
            step *= 2;
        }
        while high < len && self.key(high) < key {
            low = high + 1;
            high = len.min(high + step);
            step *= 2;
        }

        while low < high {
            let middle = low.midpoint(high);
            if self.key(middle) < key {
                low = middle + 1;
            } else {
                high = middle;
            }
        }
        let row_count = (low..len).take_while(|row| self.key(*row) == key).count();
        low..low + row_count
    }

    /// Estimates the number of rows that pass a filter.
    fn count_allowed(&self, allowed: Option<&dyn AllowList>) -> usize {
        let (Some(allowed), Some(keys)) = (allowed, self.key_range()) else {
            return self.len();
        };
        let key_count = self.key_count().max(1);
        allowed.count(keys, key_count).min(key_count) * self.len() / key_count
    }

    /// Returns the rows that pass a filter, in ascending order. They may include removed rows.
    fn allowed_rows(&self, allowed: &dyn AllowList) -> Vec<u32> {
        let mut rows = Vec::new();
        let Some(keys) = self.key_range() else {
            return rows;
        };
        let mut previous_row: usize = 0;
        let mut previous_position = 0;
        allowed.for_each(keys, &mut |position, key| {
            let guessed_row = previous_row.saturating_add(position.saturating_sub(previous_position));
            let key_rows = self.find_near(key, guessed_row);
            previous_row = key_rows.start;
            previous_position = position;
            rows.extend(key_rows.map(|row| row as u32));
        });
        rows
    }
}
