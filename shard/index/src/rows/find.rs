//! Finds the rows of keys.

use std::ops::{Range, RangeInclusive};

use super::Rows;

impl Rows {
    /// From the first key to the last one; `None` if there are no rows.
    pub(crate) fn keys(&self) -> Option<RangeInclusive<u64>> {
        self.len().checked_sub(1).map(|last| self.key(0)..=self.key(last))
    }

    /// The rows of a key.
    pub(crate) fn find(&self, key: u64) -> Range<usize> {
        self.find_from(&mut 0, key)
    }

    /// Finds the rows of many keys, which should ascend.
    pub(crate) fn finder(&self) -> Finder<'_> {
        Finder {
            rows: self,
            row: 0,
            number: 0,
        }
    }

    /// The rows of a key, by galloping search: fast if they are not far after `from`. Sets `from` to where they begin, or would.
    pub(super) fn find_from(&self, from: &mut usize, key: u64) -> Range<usize> {
        let len = self.len();
        let is_behind = |row: usize| row < len && self.key(row) < key;
        let mut first = if is_behind(*from) { *from } else { 0 };
        let mut step = 1;
        while is_behind(first + step) {
            first += step;
            step *= 2;
        }
        *from = partition(first, (first + step).min(len), is_behind);
        *from..*from + (*from..len).take_while(|row| self.key(*row) == key).count()
    }
}

/// [`slice::partition_point`] for the numbers `from..to`.
fn partition(from: usize, to: usize, is_before: impl Fn(usize) -> bool) -> usize {
    let mut from = from;
    let mut to = to;
    while from < to {
        let middle = from + (to - from) / 2;
        if is_before(middle) {
            from = middle + 1;
        } else {
            to = middle;
        }
    }
    from
}

/// See [`Rows::finder`].
pub(crate) struct Finder<'a> {
    rows: &'a Rows,
    /// Row and position of the last key.
    row: usize,
    number: usize,
}

impl Finder<'_> {
    /// The rows of a key. Tries first the row that is as far from the last one as their positions (`number`) are apart.
    pub(crate) fn find(&mut self, number: usize, key: u64) -> Range<usize> {
        let before = std::mem::replace(&mut self.number, number);
        let likely = self.row.wrapping_add(number).wrapping_sub(before);
        if !self.rows.has_shared_keys() && likely < self.rows.len() && self.rows.key(likely) == key {
            self.row = likely;
            return likely..likely + 1;
        }
        self.rows.find_from(&mut self.row, key)
    }
}
