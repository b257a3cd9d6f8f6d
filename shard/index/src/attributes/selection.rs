//! The result of a filter.

use std::ops::{Range, RangeInclusive};

use roaring::RoaringBitmap;

use super::keys::Keys;
use crate::AllowList;

/// The records that satisfied a filter at one moment. Holds no lock.
#[derive(Clone)]
pub struct Selection {
    pub(super) rows: RoaringBitmap,
    pub(super) keys: Keys,
    pub(super) numbering: u64,
}

impl Selection {
    /// Number of records.
    pub fn len(&self) -> usize {
        self.rows.len() as usize
    }

    /// Whether it has no record.
    pub fn is_empty(&self) -> bool {
        self.rows.is_empty()
    }

    /// Its share of all records, 0 to 1. Removed records may still count among these.
    pub fn share(&self) -> f64 {
        self.len() as f64 / self.keys.len().max(1) as f64
    }

    fn rows_of(&self, keys: RangeInclusive<u64>) -> Range<u32> {
        keys.start()
            .checked_sub(1)
            .map_or(0, |before| self.keys.rows_until(before))..self.keys.rows_until(*keys.end())
    }

    /// The records' keys, ascending.
    pub fn keys(&self) -> impl Iterator<Item = u64> {
        self.rows.iter().map(|row| self.keys.key(row))
    }

    /// Those that are greater than `key`.
    pub fn keys_after(&self, key: u64) -> impl Iterator<Item = u64> {
        self.rows
            .range(self.keys.rows_until(key)..)
            .map(|row| self.keys.key(row))
    }

    /// Leaves out the records with these keys.
    pub fn remove_keys(&mut self, keys: impl Iterator<Item = u64>) {
        keys.filter_map(|key| self.keys.row_of(key))
            .for_each(|row| _ = self.rows.remove(row));
    }

    /// Leaves out the records of another selection of the same index, which may be from another moment.
    pub fn remove_all(&mut self, other: &Self) {
        if self.numbering == other.numbering {
            self.rows -= &other.rows
        } else {
            self.remove_keys(other.keys())
        }
    }

    /// The records that are also in `other`, which is from the same moment.
    pub fn intersection(&self, other: &Self) -> Self {
        Self {
            rows: &self.rows & &other.rows,
            keys: self.keys.clone(),
            numbering: self.numbering,
        }
    }
}

impl AllowList for Selection {
    fn contains(&self, key: u64) -> bool {
        self.keys.row_of(key).is_some_and(|row| self.rows.contains(row))
    }

    fn count(&self, within: RangeInclusive<u64>, _: usize) -> usize {
        self.rows.range_cardinality(self.rows_of(within)) as usize
    }

    fn for_each(&self, within: RangeInclusive<u64>, each: &mut dyn FnMut(usize, u64)) {
        self.rows
            .range(self.rows_of(within))
            .for_each(|row| each(row as usize, self.keys.key(row)));
    }
}
