//! Operations on sets of rows whose cost follows the smaller operand.
//!
//! Roaring merges two sorted arrays element by element, even if one of them has a single row. Probing is then faster.

use roaring::RoaringBitmap;

use super::cost::{self, Cost, Estimate, count_visits};

/// If at most `1 / SPARSE_DIVISOR` of all rows match, sorting them is faster than filling a dense bitset.
const SPARSE_DIVISOR: usize = 512;
/// A dense bitmap is processed at about this many rows per nanosecond, and a sparse one at one.
const DENSE_ROWS_PER_NANOSECOND: u64 = 32;

/// Estimates one pass over a bitmap.
pub(super) fn estimate(rows: &RoaringBitmap) -> Estimate {
    let len = rows.len();
    let span = rows.max().map_or(0, u64::from);
    Estimate {
        rows: len as f64,
        cost: len.min(span / DENSE_ROWS_PER_NANOSECOND + 1) as Cost,
    }
}

/// Returns the smaller and the larger set, if probing the larger one is faster than merging them.
fn order_for_probing<'a>(a: &'a RoaringBitmap, b: &'a RoaringBitmap) -> Option<[&'a RoaringBitmap; 2]> {
    let [small, large] = if a.len() <= b.len() { [a, b] } else { [b, a] };
    (2.0 * small.len() as f64 * cost::PROBE < estimate(large).cost).then_some([small, large])
}

pub(super) fn intersection(a: &RoaringBitmap, b: &RoaringBitmap) -> RoaringBitmap {
    match order_for_probing(a, b) {
        Some([small, large]) => filter(small, |row| large.contains(row)),
        None => a & b,
    }
}

pub(super) fn intersection_len(a: &RoaringBitmap, b: &RoaringBitmap) -> u64 {
    match order_for_probing(a, b) {
        Some([small, large]) => small.iter().filter(|row| large.contains(*row)).count() as u64,
        None => a.intersection_len(b),
    }
}

/// Like [`intersection`], but takes no time if `scope` has no gaps.
pub(super) fn restrict(rows: RoaringBitmap, scope: &RoaringBitmap) -> RoaringBitmap {
    let has_no_gaps = scope.max().is_some_and(|last| u64::from(last) + 1 == scope.len());
    if has_no_gaps && rows.max() <= scope.max() {
        rows
    } else if order_for_probing(&rows, scope).is_some() {
        intersection(&rows, scope)
    } else {
        rows & scope
    }
}

/// Returns the `rows` that satisfy `predicate`.
pub(super) fn filter(rows: &RoaringBitmap, predicate: impl Fn(u32) -> bool) -> RoaringBitmap {
    count_visits(rows.len() as usize);
    rows.iter().filter(|row| predicate(*row)).collect()
}

/// Collects about `len` distinct `rows`, which are in any order. `row_count` must be greater than every row.
pub(super) fn collect(row_count: usize, len: usize, rows: impl Iterator<Item = u32>) -> RoaringBitmap {
    if len * SPARSE_DIVISOR > row_count {
        let mut bits = vec![0; row_count.div_ceil(8)];
        toggle(&mut bits, rows);
        return RoaringBitmap::from_lsb0_bytes(0, &bits);
    }

    let mut rows: Vec<u32> = rows.collect();
    count_visits(rows.len());
    rows.sort_unstable();
    rows.into_iter().collect()
}

/// Flips the bit of each row in a dense bitset.
pub(super) fn toggle(bits: &mut [u8], rows: impl Iterator<Item = u32>) {
    rows.for_each(|row| {
        count_visits(1);
        bits[row as usize / 8] ^= 1 << (row % 8);
    });
}
