//! A range index for numbers and timestamps: a sorted list of values with their rows.
//!
//! Inserting into one long sorted list would be slow, so new values go to a short sorted buffer, which is merged into
//! the main list from time to time. A range of values is one contiguous slice in each of the two lists.
//!
//! A *row* is the dense number that identifies a record within the attribute index.

use std::cmp::Ordering;
use std::ops::Range;
use std::sync::OnceLock;
use std::sync::atomic::{AtomicUsize, Ordering as MemoryOrdering};

use omma_cluster::attribute_order::Direction;
use roaring::RoaringBitmap;

use super::cost::{self, Estimate, count_visits};
use super::row_sets;

/// The buffer is merged once it has at least this many values, and at least `1 / MERGE_DIVISOR` as many as the main
/// list.
const MERGE_MIN_VALUES: usize = 2048;
const MERGE_DIVISOR: usize = 512;
/// To speed up queries for wide ranges, the main list is divided into this many segments of equal length, each with a
/// precomputed bitset in `prefix_bitsets`. Each bitset takes one bit per row.
const SEGMENT_COUNT: usize = 16;

/// Sorted values of one type, each with its row. A row has at most one value.
#[derive(Debug)]
pub(super) struct SortedValues<T> {
    main: Vec<(T, u32)>,
    buffer: Vec<(T, u32)>,
    /// The rows whose entries in `main` are deleted. Removing an entry immediately would shift the rest of the list.
    tombstones: RoaringBitmap,
    /// The number of entries at the start of `main` that are known to be deleted, or to belong to removed records.
    /// [`SortedValues::any_at_most`] caches this number, so that it does not scan these entries again.
    dead_prefix_len: AtomicUsize,
    /// For each segment of `main`, a bitset of all rows from the start of `main` to the end of that segment. The
    /// bitsets are built lazily, when a query first matches a wide range.
    prefix_bitsets: OnceLock<Vec<Vec<u8>>>,
}

/// The positions of a range of values in the main list and in the buffer.
pub(super) struct Span {
    main: Range<usize>,
    buffer: Range<usize>,
}

impl Span {
    /// Returns the number of entries, including deleted ones.
    pub(super) fn len(&self) -> usize {
        self.main.len() + self.buffer.len()
    }
}

/// The entries that have the same value.
pub(super) struct Run<'a, T> {
    pub(super) value: T,
    /// Both lists are in ascending order of row.
    main: &'a [(T, u32)],
    buffer: &'a [(T, u32)],
    tombstones: &'a RoaringBitmap,
}

impl<T> Run<'_, T> {
    /// Returns the number of entries, including deleted ones.
    pub(super) fn max_len(&self) -> usize {
        self.main.len() + self.buffer.len()
    }

    pub(super) fn contains(&self, row: u32) -> bool {
        let is_in = |entries: &[(T, u32)]| entries.binary_search_by_key(&row, |(_, row)| *row).is_ok();
        (is_in(self.main) && !self.tombstones.contains(row)) || is_in(self.buffer)
    }

    pub(super) fn rows(&self) -> impl Iterator<Item = u32> {
        count_visits(self.max_len());
        let main_rows = rows_of(self.main).filter(|row| !self.tombstones.contains(*row));
        main_rows.chain(rows_of(self.buffer))
    }
}

impl<T> Default for SortedValues<T> {
    fn default() -> Self {
        Self {
            main: Vec::new(),
            buffer: Vec::new(),
            tombstones: RoaringBitmap::new(),
            dead_prefix_len: AtomicUsize::new(0),
            prefix_bitsets: OnceLock::new(),
        }
    }
}

impl<T: Copy> Clone for SortedValues<T> {
    fn clone(&self) -> Self {
        Self {
            main: self.main.clone(),
            buffer: self.buffer.clone(),
            tombstones: self.tombstones.clone(),
            ..Self::default()
        }
    }
}

impl<T: Ord + Copy> SortedValues<T> {
    pub(super) fn insert(&mut self, value: T, row: u32) {
        let position = self.buffer.partition_point(|entry| *entry <= (value, row));
        self.buffer.insert(position, (value, row));
        if self.buffer.len() >= MERGE_MIN_VALUES.max(self.main.len() / MERGE_DIVISOR) {
            self.merge();
        }
    }

    /// Removes `value` from `row`. If the buffer does not have this entry, the row's entry in the main list is deleted.
    pub(super) fn remove(&mut self, value: T, row: u32) {
        if let Ok(position) = self.buffer.binary_search(&(value, row)) {
            self.buffer.remove(position);
        } else {
            self.tombstones.insert(row);
        }
    }

    /// Removes all values of `rows`.
    pub(super) fn remove_all(&mut self, rows: &RoaringBitmap) {
        self.tombstones |= rows;
        self.buffer.retain(|(_, row)| !rows.contains(*row));
        self.apply_tombstones();
    }

    /// Drops the deleted entries from the main list.
    pub(super) fn apply_tombstones(&mut self) {
        let tombstones = std::mem::take(&mut self.tombstones);
        if !tombstones.is_empty() {
            self.main.retain(|(_, row)| !tombstones.contains(*row));
            self.invalidate_caches();
        }
    }

    /// Resets everything that is derived from `main`. This must follow every change of that list.
    fn invalidate_caches(&mut self) {
        self.dead_prefix_len = AtomicUsize::new(0);
        self.prefix_bitsets = OnceLock::new();
    }

    /// Adds values in any order. The caller must call [`SortedValues::sort`] before any other method.
    pub(super) fn append(&mut self, entries: impl Iterator<Item = (T, u32)>) {
        self.main.extend(entries);
    }

    /// Sorts the values that were appended.
    pub(super) fn sort(&mut self) {
        self.main.sort();
        self.invalidate_caches();
    }

    /// Moves the buffer into the main list. This only touches the part of that list above the buffer's smallest value,
    /// so values that arrive in order, such as insertion times, cost nothing more as the list grows.
    fn merge(&mut self) {
        self.apply_tombstones();
        let mut unmoved_count = self.main.len();
        self.main.extend_from_slice(&self.buffer);
        for (smaller_count, entry) in self.buffer.drain(..).enumerate().rev() {
            let position = self.main[..unmoved_count].partition_point(|other| *other <= entry);
            self.main
                .copy_within(position..unmoved_count, position + smaller_count + 1);
            self.main[position + smaller_count] = entry;
            unmoved_count = position;
        }
        self.invalidate_caches();
    }

    /// Whether any live row has a value that is less than or equal to `limit`. `is_live` must return `false` for the
    /// rows of removed records.
    pub(super) fn any_at_most(&self, limit: T, is_live: impl Fn(u32) -> bool) -> bool {
        let start = self.dead_prefix_len.load(MemoryOrdering::Relaxed);
        let remaining = &self.main[start..];
        let dead_count = remaining
            .iter()
            .take_while(|(value, row)| *value <= limit && (!is_live(*row) || self.tombstones.contains(*row)))
            .count();
        // A removed row never becomes live again, so the next call can skip these entries.
        self.dead_prefix_len
            .fetch_max(start + dead_count, MemoryOrdering::Relaxed);

        if remaining.get(dead_count).is_some_and(|(value, _)| *value <= limit) {
            return true;
        }
        self.buffer
            .iter()
            .take_while(|(value, _)| *value <= limit)
            .any(|(_, row)| is_live(*row))
    }

    /// Returns all rows that have a value. `row_count` must be greater than every row.
    pub(super) fn all_rows(&self, row_count: usize) -> RoaringBitmap {
        let unbounded_range = |_: T| Ordering::Equal;
        self.in_range(row_count, unbounded_range)
    }

    /// Returns the rows whose values are in a range.
    ///
    /// `compare` returns `Less` for a value below the range, `Equal` inside it, and `Greater` above it. `row_count`
    /// must be greater than every row.
    pub(super) fn in_range(&self, row_count: usize, compare: impl Fn(T) -> Ordering) -> RoaringBitmap {
        self.rows_in(&self.locate(compare), row_count)
    }

    /// Finds a range of values, without visiting them. See [`SortedValues::in_range`] for `compare`.
    pub(super) fn locate(&self, compare: impl Fn(T) -> Ordering) -> Span {
        let [main, buffer] = [&self.main, &self.buffer].map(|entries| {
            let start = entries.partition_point(|(value, _)| compare(*value) == Ordering::Less);
            let length = entries[start..].partition_point(|(value, _)| compare(*value) == Ordering::Equal);
            start..start + length
        });
        Span { main, buffer }
    }

    /// Returns the rows in `span`. `row_count` must be greater than every row.
    pub(super) fn rows_in(&self, span: &Span, row_count: usize) -> RoaringBitmap {
        let collect = |entries: &[(T, u32)]| row_sets::collect(row_count, entries.len(), rows_of(entries));
        let is_wide_range = span.main.len() * SEGMENT_COUNT > row_count;
        let main_rows = if is_wide_range {
            self.wide_range_rows(row_count, span.main.clone())
        } else {
            collect(&self.main[span.main.clone()])
        };
        (main_rows - &self.tombstones) | collect(&self.buffer[span.buffer.clone()])
    }

    /// Returns the rows in `scope` that have `value`. `row_count` must be greater than every row.
    pub(super) fn rows_equal_to(&self, value: T, scope: &RoaringBitmap, row_count: usize) -> RoaringBitmap {
        let span = self.locate(|other| other.cmp(&value));
        if scope.len() as f64 * cost::DOC_VALUE > Estimate::of_slice(span.len(), row_count).cost {
            return row_sets::restrict(self.rows_in(&span, row_count), scope);
        }
        let run = Run {
            value,
            main: &self.main[span.main],
            buffer: &self.buffer[span.buffer],
            tombstones: &self.tombstones,
        };
        row_sets::filter(scope, |row| run.contains(row))
    }

    /// Returns the number of entries, including deleted ones.
    pub(super) fn max_len(&self) -> usize {
        self.main.len() + self.buffer.len()
    }

    /// Returns the rows of a long `range` of the main list, using the precomputed bitsets.
    ///
    /// The result is the rows of `main[..range.end]` minus the rows of `main[..range.start]`. A row occurs at most once
    /// in the list, so this difference is the XOR of the two prefixes' bitsets.
    fn wide_range_rows(&self, row_count: usize, range: Range<usize>) -> RoaringBitmap {
        let segment_len = self.main.len().div_ceil(SEGMENT_COUNT);
        let mut bits = vec![0u8; row_count.div_ceil(8)];
        let prefix_bitsets = self.prefix_bitsets.get_or_init(|| {
            let mut prefix = bits.clone();
            let mut bitsets = Vec::new();
            for segment in self.main.chunks(segment_len) {
                row_sets::toggle(&mut prefix, rows_of(segment));
                bitsets.push(prefix.clone());
            }
            bitsets
        });

        // Each prefix differs from the nearest precomputed one by at most half a segment.
        for end in [range.start, range.end] {
            let segment_count = (end + segment_len / 2) / segment_len;
            let boundary = self.main.len().min(segment_count * segment_len);
            row_sets::toggle(&mut bits, rows_of(&self.main[end.min(boundary)..end.max(boundary)]));

            if let Some(whole_segments) = prefix_bitsets[..segment_count].last() {
                for (byte, prefix_byte) in bits.iter_mut().zip(whole_segments) {
                    *byte ^= prefix_byte;
                }
            }
        }
        RoaringBitmap::from_lsb0_bytes(0, &bits)
    }

    /// Iterates over all values and their rows, as two sorted runs: the main list, and then the buffer.
    pub(super) fn iter(&self) -> impl Iterator<Item = (T, u32)> + '_ {
        count_visits(self.max_len());
        self.main
            .iter()
            .filter(|(_, row)| !self.tombstones.contains(*row))
            .chain(&self.buffer)
            .copied()
    }

    /// Iterates over the runs in `direction`, and skips the leading values that satisfy `is_before_start`.
    pub(super) fn runs(
        &self,
        direction: Direction,
        is_before_start: impl Fn(T) -> bool,
    ) -> impl Iterator<Item = Run<'_, T>> {
        let span = self.locate(|value| match direction {
            _ if !is_before_start(value) => Ordering::Equal,
            Direction::Ascending => Ordering::Less,
            Direction::Descending => Ordering::Greater,
        });
        let mut main = &self.main[span.main];
        let mut buffer = &self.buffer[span.buffer];
        std::iter::from_fn(move || {
            let lists = [main, buffer].into_iter();
            let (value, _) = *match direction {
                Direction::Ascending => lists.filter_map(<[_]>::first).min(),
                Direction::Descending => lists.filter_map(<[_]>::last).max(),
            }?;
            Some(Run {
                value,
                main: split_off_run(&mut main, value, direction),
                buffer: split_off_run(&mut buffer, value, direction),
                tombstones: &self.tombstones,
            })
        })
    }

    /// Replaces each row with `row_map[row]`, and drops the rows without a mapping.
    pub(super) fn renumber(&mut self, row_map: &[Option<u32>]) {
        self.apply_tombstones();
        for entries in [&mut self.main, &mut self.buffer] {
            entries.retain_mut(|(_, row)| match row_map.get(*row as usize).copied().flatten() {
                Some(new_row) => {
                    *row = new_row;
                    true
                }
                None => false,
            });
        }
        self.main.shrink_to_fit();
        self.invalidate_caches();
    }

    pub(super) fn memory_bytes(&self) -> usize {
        let entry_bytes = (self.main.len() + self.buffer.capacity()) * size_of::<(T, u32)>();
        let allocations = usize::from(self.main.capacity() > 0) + usize::from(self.buffer.capacity() > 0);
        let bitset_bytes: usize = self.prefix_bitsets.get().into_iter().flatten().map(Vec::len).sum();
        entry_bytes + allocations * super::ALLOCATION_OVERHEAD_BYTES + bitset_bytes
    }
}

fn rows_of<T>(entries: &[(T, u32)]) -> impl Iterator<Item = u32> {
    entries.iter().map(|(_, row)| *row)
}

/// Splits off the entries with `value` from that end of the sorted `entries` at which `direction` starts.
fn split_off_run<'a, T: Ord>(entries: &mut &'a [(T, u32)], value: T, direction: Direction) -> &'a [(T, u32)] {
    let all = *entries;
    let has_value = |rank: usize| match direction {
        Direction::Ascending => all[rank].0 == value,
        Direction::Descending => all[all.len() - 1 - rank].0 == value,
    };
    // Most runs are short, so an exponential search first bounds the length.
    let mut bound = 0;
    while bound < all.len() && has_value(bound) {
        bound = all.len().min(2 * bound + 1);
    }

    let run = match direction {
        Direction::Ascending => entries.split_off(..all[..bound].partition_point(|(other, _)| *other == value)),
        Direction::Descending => {
            let start = all.len() - bound;
            entries.split_off(start + all[start..].partition_point(|(other, _)| *other < value)..)
        }
    };
    run.unwrap_or_default()
}

#[cfg(test)]
proptest::proptest! {
    #![proptest_config(proptest::test_runner::Config::with_cases(32))]
    #[test]
    fn merging_gives_the_same_list_as_sorting(batches: Vec<Vec<u8>>) {
        let mut sorted = SortedValues::default();
        let mut expected = Vec::new();
        for batch in batches {
            for value in batch {
                let row = expected.len() as u32;
                sorted.insert(value, row);
                expected.push((value, row));
            }
            sorted.merge();
            expected.sort_unstable();
            assert_eq!(sorted.main, expected);
        }
    }

    /// Every change of the main list must invalidate the precomputed bitsets.
    #[test]
    fn range_queries_are_correct_after_each_change(steps: Vec<(u8, u8, Vec<u8>)>) {
        let mut sorted = SortedValues::default();
        let mut row_count = 0;
        for (operation, parameter, values) in steps {
            for (value, row) in values.iter().zip(row_count..) {
                sorted.insert(*value, row);
            }
            row_count += values.len() as u32;
            match operation % 3 {
                0 => sorted.merge(),
                1 => sorted.remove_all(&(0..row_count).step_by(usize::from(parameter) + 2).collect()),
                _ => sorted.renumber(&(0..row_count).map(|row| row.checked_sub(1)).collect::<Vec<_>>()),
            }

            // Query the quarter of all `u8` values that contains `parameter`.
            let compare = |value: u8| (value / 64).cmp(&(parameter / 64));
            let expected = sorted.iter().filter_map(|(value, row)| compare(value).is_eq().then_some(row));
            assert_eq!(sorted.in_range(row_count as usize, compare), expected.collect());
        }
    }
}
