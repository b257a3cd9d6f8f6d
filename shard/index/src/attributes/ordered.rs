//! Sorted values with their rows. A range of values is one slice.

use std::cmp::Ordering;
use std::ops::ControlFlow;
use std::sync::atomic::{AtomicUsize, Ordering as MemoryOrdering};

use roaring::RoaringBitmap;

/// New values are in a short list of their own, so that an insert moves few of them. It is merged into the long list once it has this
/// many values…
const MERGE_MIN_VALUES: usize = 2048;
/// …and this fraction of the long list.
const MERGE_DIVISOR: usize = 512;
/// Up to this fraction of all rows it is faster to sort the found ones than to fill a bitmap.
const SPARSE_DIVISOR: usize = 512;

/// Values of one type, each with its row. A row has at most one.
#[derive(Debug)]
pub(super) struct Ordered<T> {
    old: Vec<(T, u32)>,
    recent: Vec<(T, u32)>,
    /// Rows whose entries in `old` no longer count. Taking one out would move the whole list.
    stale: RoaringBitmap,
    /// Number of rows at the start of `old` that are known to be removed.
    dead: AtomicUsize,
}

impl<T> Default for Ordered<T> {
    fn default() -> Self {
        Self { old: Vec::new(), recent: Vec::new(), stale: RoaringBitmap::new(), dead: AtomicUsize::new(0) }
    }
}

impl<T: Copy> Clone for Ordered<T> {
    fn clone(&self) -> Self {
        let dead = AtomicUsize::new(self.dead.load(MemoryOrdering::Relaxed));
        Self { old: self.old.clone(), recent: self.recent.clone(), stale: self.stale.clone(), dead }
    }
}

impl<T: Ord + Copy> Ordered<T> {
    pub(super) fn insert(&mut self, value: T, row: u32) {
        let at = self.recent.partition_point(|entry| *entry <= (value, row));
        self.recent.insert(at, (value, row));
        if self.recent.len() >= MERGE_MIN_VALUES.max(self.old.len() / MERGE_DIVISOR) {
            self.merge();
        }
    }

    /// Removes the `value` of a row, if it has that.
    pub(super) fn remove(&mut self, value: T, row: u32) {
        match self.recent.binary_search(&(value, row)) {
            Ok(at) => drop(self.recent.remove(at)),
            Err(_) => drop(self.stale.insert(row)),
        }
    }

    /// Removes the values of `rows`, whatever they are.
    pub(super) fn remove_all(&mut self, rows: &RoaringBitmap) {
        self.stale |= rows;
        self.recent.retain(|(_, row)| !rows.contains(*row));
        self.drop_stale();
    }

    fn drop_stale(&mut self) {
        let stale = std::mem::take(&mut self.stale);
        if !stale.is_empty() {
            self.old.retain(|(_, row)| !stale.contains(*row));
            *self.dead.get_mut() = 0;
        }
    }

    /// Adds values in any order. [`Ordered::merge`] must follow.
    pub(super) fn append(&mut self, entries: impl Iterator<Item = (T, u32)>) {
        self.old.extend(entries);
    }

    /// Sorts all values into the long list.
    pub(super) fn merge(&mut self) {
        self.drop_stale();
        self.old.append(&mut self.recent);
        // The standard sort detects two sorted runs and merges them.
        self.old.sort();
        *self.dead.get_mut() = 0;
    }

    /// Whether a row that `lives` has a value up to `limit`.
    pub(super) fn any_until(&self, limit: T, lives: impl Fn(u32) -> bool) -> bool {
        let from = self.dead.load(MemoryOrdering::Relaxed);
        let rest = &self.old[from..];
        let dead = rest
            .iter()
            .take_while(|(value, row)| *value <= limit && (!lives(*row) || self.stale.contains(*row)))
            .count();
        // Removed rows never return, so the next call can start here.
        self.dead.fetch_max(from + dead, MemoryOrdering::Relaxed);
        rest.get(dead).is_some_and(|(value, _)| *value <= limit)
            || self.recent.iter().take_while(|(value, _)| *value <= limit).any(|(_, row)| lives(*row))
    }

    /// The rows whose values are in a range: `compare` returns `Less` below it, `Equal` inside and `Greater` above.
    /// `rows`: greater than any row.
    pub(super) fn within(&self, rows: usize, compare: impl Fn(T) -> Ordering) -> RoaringBitmap {
        let [old, recent] = [&self.old, &self.recent].map(|entries| {
            let inside = &entries[entries.partition_point(|(value, _)| compare(*value) == Ordering::Less)..];
            &inside[..inside.partition_point(|(value, _)| compare(*value) == Ordering::Equal)]
        });
        if self.stale.is_empty() {
            return bitmap(rows, old.len() + recent.len(), old.iter().chain(recent));
        }
        (bitmap(rows, old.len(), old.iter()) - &self.stale) | bitmap(rows, recent.len(), recent.iter())
    }

    /// All values with their rows, unordered.
    pub(super) fn all(&self) -> impl Iterator<Item = (T, u32)> + '_ {
        self.old.iter().filter(|(_, row)| !self.stale.contains(*row)).chain(&self.recent).copied()
    }

    /// Calls `each` with the values and rows of the long list, then with those of the short one. Each list is visited in order, from its
    /// first value that is not `skipped` until `each` breaks.
    pub(super) fn visit(
        &self,
        descending: bool,
        skipped: impl Fn(T) -> bool,
        mut each: impl FnMut(T, u32) -> ControlFlow<()>,
    ) {
        for (entries, is_old) in [(&self.old, true), (&self.recent, false)] {
            let each = |(value, row): &(T, u32)| match is_old && self.stale.contains(*row) {
                true => ControlFlow::Continue(()),
                false => each(*value, *row),
            };
            let _ = match descending {
                true => entries[..entries.partition_point(|entry| !skipped(entry.0))].iter().rev().try_for_each(each),
                false => entries[entries.partition_point(|entry| skipped(entry.0))..].iter().try_for_each(each),
            };
        }
    }

    /// As [`super::posting::renumbered`].
    pub(super) fn renumber(&mut self, new_rows: &[Option<u32>]) {
        self.drop_stale();
        for entries in [&mut self.old, &mut self.recent] {
            entries.retain_mut(|(_, row)| match new_rows.get(*row as usize).copied().flatten() {
                Some(new) => {
                    *row = new;
                    true
                }
                None => false,
            });
        }
        self.old.shrink_to_fit();
        *self.dead.get_mut() = 0;
    }

    pub(super) fn memory_bytes(&self) -> usize {
        let allocations = [&self.old, &self.recent].iter().filter(|list| list.capacity() > 0).count();
        (self.old.len() + self.recent.capacity()) * size_of::<(T, u32)>() + allocations * super::ALLOCATION_BYTES
    }
}

/// The rows of `count` entries. `rows`: greater than any row.
fn bitmap<'a, T: 'a>(rows: usize, count: usize, entries: impl Iterator<Item = &'a (T, u32)>) -> RoaringBitmap {
    let found = entries.map(|(_, row)| *row);
    if count * SPARSE_DIVISOR <= rows {
        let mut few: Vec<u32> = found.collect();
        few.sort_unstable();
        return few.into_iter().collect();
    }
    let mut bits = vec![0u8; rows.div_ceil(8)];
    found.for_each(|row| bits[row as usize / 8] |= 1 << (row % 8));
    RoaringBitmap::from_lsb0_bytes(0, &bits)
}
