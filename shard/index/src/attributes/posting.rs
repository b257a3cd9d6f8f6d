//! A posting list: the set of rows that have a certain value. A list with a single row is common, and needs no
//! allocation.
//!
//! A *row* is the dense number that identifies a record within the attribute index.

use std::borrow::Cow;

use roaring::RoaringBitmap;

use super::{ALLOCATION_OVERHEAD_BYTES, row_sets};

/// A set of rows.
#[derive(Debug, Clone, PartialEq)]
pub(super) enum PostingList {
    /// One row.
    One(u32),
    /// Any number of rows.
    Many(RoaringBitmap),
}

impl Default for PostingList {
    fn default() -> Self {
        Self::Many(RoaringBitmap::new())
    }
}

impl PostingList {
    pub(super) fn insert(&mut self, row: u32) {
        match self {
            Self::Many(rows) if rows.is_empty() => *self = Self::One(row),
            Self::Many(rows) => {
                rows.insert(row);
            }
            Self::One(single_row) if *single_row == row => {}
            Self::One(single_row) => *self = Self::Many([*single_row, row].into_iter().collect()),
        }
    }

    pub(super) fn remove(&mut self, row: u32) {
        match self {
            Self::One(single_row) if *single_row == row => *self = Self::default(),
            Self::One(_) => {}
            // When the last row is removed, replace the bitmap, because an emptied bitmap would keep its allocation.
            Self::Many(rows) if rows.len() == 1 && rows.contains(row) => *self = Self::default(),
            Self::Many(rows) => {
                rows.remove(row);
            }
        }
    }

    /// Removes all rows in `removed`.
    pub(super) fn remove_all(&mut self, removed: &RoaringBitmap) {
        match self {
            Self::One(single_row) if removed.contains(*single_row) => *self = Self::default(),
            Self::One(_) => {}
            Self::Many(rows) => *rows -= removed,
        }
    }

    pub(super) fn len(&self) -> u64 {
        match self {
            Self::One(_) => 1,
            Self::Many(rows) => rows.len(),
        }
    }

    /// Whether any row is also in `other`.
    pub(super) fn intersects(&self, other: &RoaringBitmap) -> bool {
        match self {
            Self::One(row) => other.contains(*row),
            Self::Many(rows) => !rows.is_disjoint(other),
        }
    }

    pub(super) fn is_empty(&self) -> bool {
        matches!(self, Self::Many(rows) if rows.is_empty())
    }

    pub(super) fn as_bitmap(&self) -> Cow<'_, RoaringBitmap> {
        match self {
            Self::One(row) => Cow::Owned(RoaringBitmap::from_iter([*row])),
            Self::Many(rows) => Cow::Borrowed(rows),
        }
    }

    /// Counts the rows that are also in `other`.
    pub(super) fn intersection_len(&self, other: &RoaringBitmap) -> u64 {
        match self {
            Self::One(row) => u64::from(other.contains(*row)),
            Self::Many(rows) => row_sets::intersection_len(rows, other),
        }
    }

    /// Applies [`renumber_rows`] in place.
    pub(super) fn renumber(&mut self, row_map: &[Option<u32>]) {
        let rows = renumber_rows(&self.as_bitmap(), row_map);
        *self = match (rows.len(), rows.min()) {
            (1, Some(row)) => Self::One(row),
            _ => Self::Many(rows),
        };
    }

    /// Estimates the allocated memory.
    pub(super) fn memory_bytes(&self) -> usize {
        match self {
            Self::One(_) => 0,
            Self::Many(rows) if rows.is_empty() => 0,
            Self::Many(rows) => bitmap_bytes(rows),
        }
    }
}

/// Estimates the memory that a non-empty bitmap has allocated.
pub(super) fn bitmap_bytes(rows: &RoaringBitmap) -> usize {
    // A Roaring bitmap is a `Vec` of containers, each of which has its own heap allocation for its rows.
    const CONTAINER_STRUCT_BYTES: usize = 40;
    const MIN_VEC_CAPACITY: usize = 4;

    let container_count = rows.statistics().n_containers as usize;
    let vec_bytes = container_count.next_power_of_two().max(MIN_VEC_CAPACITY) * CONTAINER_STRUCT_BYTES;
    vec_bytes + container_count * ALLOCATION_OVERHEAD_BYTES + rows.serialized_size()
}

/// Replaces each row with `row_map[row]`, and drops the rows that map to `None` or are beyond the end of the map.
pub(super) fn renumber_rows(rows: &RoaringBitmap, row_map: &[Option<u32>]) -> RoaringBitmap {
    rows.iter()
        .filter_map(|row| row_map.get(row as usize).copied().flatten())
        .collect()
}

/// Returns the rows from 0 to `row_count - 1`.
pub(super) fn all_rows(row_count: usize) -> RoaringBitmap {
    let mut rows = RoaringBitmap::new();
    rows.insert_range(0..row_count as u32);
    // Intersecting a run container with scattered rows is many times slower than intersecting a bitset.
    rows.remove_run_compression();
    rows
}
