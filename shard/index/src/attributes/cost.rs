//! The cost model that chooses between two ways to answer a read.
//!
//! A read can start from a column, which is cheap for each value but covers the whole collection, or from the selected
//! rows, which is expensive for each row. Both ways give the same result, so the estimates only need to be rough.

/// An estimate of CPU time, in nanoseconds.
pub(super) type Cost = f64;

/// Testing or setting one row in a bitmap.
pub(super) const PROBE: Cost = 10.0;
/// Reading and comparing one image ID.
pub(super) const ID: Cost = 25.0;
/// Visiting one key of a dictionary.
pub(super) const DICTIONARY_KEY: Cost = 30.0;
/// Finding one row's value in memory.
pub(super) const DOC_VALUE: Cost = 100.0;
/// One lookup in the [`RecordStore`](super::RecordStore).
pub(super) const STORED_RECORD: Cost = if cfg!(test) { 300.0 } else { 10_000.0 };
/// A smaller saving does not justify the memory of a structure that is built on first use.
pub(super) const MIN_SAVING: Cost = if cfg!(test) { 200.0 } else { 20_000.0 };

/// The size of a set of rows, and the cost of finding it among all rows.
#[derive(Debug, Clone, Copy, Default)]
pub(super) struct Estimate {
    pub(super) rows: f64,
    pub(super) cost: Cost,
}

impl Estimate {
    /// Estimates `len` out of `row_count` rows that are consecutive in a sorted list.
    pub(super) fn of_slice(len: usize, row_count: usize) -> Self {
        // Long slices are collected in a dense bitset, which is much cheaper for each row.
        const DENSE_DIVISOR: usize = 64;
        Self {
            rows: len as f64,
            cost: len.min(row_count.div_ceil(DENSE_DIVISOR)) as f64 * PROBE,
        }
    }
}

impl std::iter::Sum for Estimate {
    fn sum<I: Iterator<Item = Self>>(parts: I) -> Self {
        parts.fold(Self::default(), |total, part| Self {
            rows: total.rows + part.rows,
            cost: total.cost + part.cost,
        })
    }
}

#[cfg(test)]
thread_local! {
    /// The number of keys, rows, values and IDs that this thread has visited.
    pub(super) static VISITS: std::cell::Cell<usize> = const { std::cell::Cell::new(0) };
}

/// Records that `count` items were visited, so that tests can compare the work of reads. Does nothing outside tests.
#[inline(always)]
pub(super) fn count_visits(#[cfg_attr(not(test), expect(unused_variables))] count: usize) {
    #[cfg(test)]
    VISITS.set(VISITS.get() + count);
}
