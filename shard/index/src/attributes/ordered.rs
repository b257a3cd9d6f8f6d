//! Sorted values with their rows. A range of values is one slice.

use std::cmp::Ordering;
use std::ops::{ControlFlow, Range};
use std::sync::OnceLock;
use std::sync::atomic::{AtomicUsize, Ordering as MemoryOrdering};

use roaring::RoaringBitmap;

/// New values are in a short list of their own, so that an insert moves few of them. It is merged into the long list once it has this
/// many values…
const MERGE_MIN_VALUES: usize = 2048;
/// …and this fraction of the long list.
const MERGE_DIVISOR: usize = 512;
/// Up to this fraction of all rows it is faster to sort the found ones than to fill a bitmap.
const SPARSE_DIVISOR: usize = 512;
/// Wide ranges are put together from so many parts of the long list, each of which takes a bit for each row.
const PARTS: usize = 16;

/// Values of one type, each with its row. A row has at most one.
#[derive(Debug)]
pub(super) struct Ordered<T> {
    old: Vec<(T, u32)>,
    recent: Vec<(T, u32)>,
    /// Rows whose entries in `old` no longer count. Taking one out would move the whole list.
    stale: RoaringBitmap,
    /// Number of rows at the start of `old` that are known to be removed.
    dead: AtomicUsize,
    /// For each of its [`PARTS`], the bits of the rows up to its end. The first wide range after a change of `old` makes them.
    prefixes: OnceLock<Vec<Vec<u8>>>,
}

impl<T> Default for Ordered<T> {
    fn default() -> Self {
        let (old, recent, stale, dead, prefixes) = Default::default();
        Self {
            old,
            recent,
            stale,
            dead,
            prefixes,
        }
    }
}

impl<T: Copy> Clone for Ordered<T> {
    fn clone(&self) -> Self {
        Self {
            old: self.old.clone(),
            recent: self.recent.clone(),
            stale: self.stale.clone(),
            ..Self::default()
        }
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
            (self.dead, self.prefixes) = Default::default();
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
        (self.dead, self.prefixes) = Default::default();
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
            || self
                .recent
                .iter()
                .take_while(|(value, _)| *value <= limit)
                .any(|(_, row)| lives(*row))
    }

    /// The rows whose values are in a range: `compare` returns `Less` below it, `Equal` inside and `Greater` above.
    /// `rows`: greater than any row.
    pub(super) fn within(&self, rows: usize, compare: impl Fn(T) -> Ordering) -> RoaringBitmap {
        let [old, recent] = [&self.old, &self.recent].map(|entries| {
            let first = entries.partition_point(|(value, _)| compare(*value) == Ordering::Less);
            first..first + entries[first..].partition_point(|(value, _)| compare(*value) == Ordering::Equal)
        });
        let old = if old.len() * PARTS > rows {
            self.wide(rows, old)
        } else {
            bitmap(rows, &self.old[old])
        };
        (old - &self.stale) | bitmap(rows, &self.recent[recent])
    }

    /// The rows of a range of `old`: those before its end, less those before its start. A row is there once at most.
    fn wide(&self, rows: usize, range: Range<usize>) -> RoaringBitmap {
        let (part, mut bits) = (self.old.len().div_ceil(PARTS), vec![0; rows.div_ceil(8)]);
        let all = || {
            self.old
                .chunks(part)
                .scan(bits.clone(), |bits, more| Some(flip(bits, more).to_vec()))
                .collect()
        };
        let prefixes = self.prefixes.get_or_init(all);
        for end in [range.start, range.end] {
            let prefix = prefixes[..end / part].last().map_or(&[][..], Vec::as_slice);
            flip(&mut bits, &self.old[end - end % part..end])
                .iter_mut()
                .zip(prefix)
                .for_each(|(own, bit)| *own ^= bit);
        }
        RoaringBitmap::from_lsb0_bytes(0, &bits)
    }

    /// All values with their rows, unordered.
    pub(super) fn all(&self) -> impl Iterator<Item = (T, u32)> + '_ {
        self.old
            .iter()
            .filter(|(_, row)| !self.stale.contains(*row))
            .chain(&self.recent)
            .copied()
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
                true => entries[..entries.partition_point(|entry| !skipped(entry.0))]
                    .iter()
                    .rev()
                    .try_for_each(each),
                false => entries[entries.partition_point(|entry| skipped(entry.0))..]
                    .iter()
                    .try_for_each(each),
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
        (self.dead, self.prefixes) = Default::default();
    }

    pub(super) fn memory_bytes(&self) -> usize {
        let allocations = [&self.old, &self.recent]
            .iter()
            .filter(|list| list.capacity() > 0)
            .count();
        let bits: usize = self.prefixes.get().into_iter().flatten().map(Vec::len).sum();
        (self.old.len() + self.recent.capacity()) * size_of::<(T, u32)>() + allocations * super::ALLOCATION_BYTES + bits
    }
}

/// The rows of some entries. `rows`: greater than any row.
fn bitmap<T>(rows: usize, entries: &[(T, u32)]) -> RoaringBitmap {
    if entries.len() * SPARSE_DIVISOR > rows {
        return RoaringBitmap::from_lsb0_bytes(0, flip(&mut vec![0; rows.div_ceil(8)], entries));
    }
    let mut few = Vec::from_iter(entries.iter().map(|(_, row)| *row));
    few.sort_unstable();
    few.into_iter().collect()
}

fn flip<'a, T>(bits: &'a mut [u8], entries: &[(T, u32)]) -> &'a mut [u8] {
    entries
        .iter()
        .for_each(|(_, row)| bits[*row as usize / 8] ^= 1 << (row % 8));
    bits
}

#[cfg(test)]
proptest::proptest! {
    #![proptest_config(proptest::test_runner::Config::with_cases(32))]
    /// Prefixes must not outlive any change of the long list.
    #[test]
    fn ranges_have_their_rows_after_each_change(steps: Vec<(u8, u8, Vec<u8>)>) {
        let (mut ordered, mut rows) = (Ordered::default(), 0);
        for (what, some, values) in steps {
            values.iter().zip(rows..).for_each(|(value, row)| ordered.insert(*value, row));
            rows += values.len() as u32;
            match what % 3 {
                0 => ordered.merge(),
                1 => ordered.remove_all(&(0..rows).step_by(usize::from(some) + 2).collect()),
                _ => ordered.renumber(&Vec::from_iter((0..rows).map(|row| row.checked_sub(1)))),
            }
            let compare = |value: u8| (value / 64).cmp(&(some / 64));
            let want = ordered.all().filter_map(|(value, row)| compare(value).is_eq().then_some(row));
            assert_eq!(ordered.within(rows as usize, compare), want.collect());
        }
    }
}
