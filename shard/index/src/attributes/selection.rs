//! The result of a filter.
//!
//! The index identifies a record externally by its *key*, and internally by its *row*, a dense number assigned in key
//! order.

use std::ops::{Range, RangeInclusive};

use roaring::RoaringBitmap;

use super::keys::Keys;
use super::row_sets;
use crate::AllowList;

/// A snapshot of the records that matched a filter. It holds no lock, and later changes of the index do not affect it.
#[derive(Clone)]
pub struct Selection {
    pub(super) rows: RoaringBitmap,
    /// The keys of all rows in the index, selected or not, at the time of the selection.
    pub(super) keys: Keys,
    /// Identifies the numbering of `rows`. The index increments its generation whenever it renumbers its rows.
    pub(super) generation: u64,
}

impl Selection {
    /// Returns the number of selected records.
    pub fn len(&self) -> usize {
        self.rows.len() as usize
    }

    /// Whether no record is selected.
    pub fn is_empty(&self) -> bool {
        self.rows.is_empty()
    }

    /// Returns the fraction of the index's rows that are selected, from 0 to 1. Removed records count toward the total
    /// until a compaction drops their rows.
    pub fn selectivity(&self) -> f64 {
        self.len() as f64 / self.keys.len().max(1) as f64
    }

    /// Converts a range of keys to the corresponding range of rows.
    fn row_range(&self, keys: RangeInclusive<u64>) -> Range<u32> {
        // Rows are in key order, so the first row of the range equals the number of keys that precede the range.
        let start = keys
            .start()
            .checked_sub(1)
            .map_or(0, |previous| self.keys.count_at_most(previous));
        let end = self.keys.count_at_most(*keys.end());
        start..end
    }

    /// Iterates over the selected keys in ascending order.
    pub fn keys(&self) -> impl Iterator<Item = u64> {
        self.rows.iter().map(|row| self.keys.key(row))
    }

    /// Iterates in ascending order over the selected keys that are greater than `key`.
    pub fn keys_after(&self, key: u64) -> impl Iterator<Item = u64> {
        self.rows
            .range(self.keys.count_at_most(key)..)
            .map(|row| self.keys.key(row))
    }

    /// Deselects the records with these keys.
    pub fn remove_keys(&mut self, keys: impl Iterator<Item = u64>) {
        for key in keys {
            if let Some(row) = self.keys.row_of(key) {
                self.rows.remove(row);
            }
        }
    }

    /// Deselects the records in `other`, which must come from the same index, but may have been made at a different
    /// time.
    pub fn remove_all(&mut self, other: &Self) {
        if self.generation == other.generation {
            self.rows -= &other.rows
        } else {
            self.remove_keys(other.keys())
        }
    }

    /// Also selects the records in `other`. The index must not have changed between the two selections.
    pub fn insert_all(&mut self, other: &Self) {
        self.rows |= &other.rows;
    }

    /// Returns the records that are also in `other`. The index must not have changed between the two selections.
    pub fn intersection(&self, other: &Self) -> Self {
        Self {
            rows: row_sets::intersection(&self.rows, &other.rows),
            keys: self.keys.clone(),
            generation: self.generation,
        }
    }
}

/// Lets a vector search use the selection as its filter.
impl AllowList for Selection {
    fn contains(&self, key: u64) -> bool {
        self.keys.row_of(key).is_some_and(|row| self.rows.contains(row))
    }

    fn count(&self, key_range: RangeInclusive<u64>, _: usize) -> usize {
        self.rows.range_cardinality(self.row_range(key_range)) as usize
    }

    fn for_each(&self, key_range: RangeInclusive<u64>, visit: &mut dyn FnMut(usize, u64)) {
        self.rows
            .range(self.row_range(key_range))
            .for_each(|row| visit(row as usize, self.keys.key(row)));
    }
}
