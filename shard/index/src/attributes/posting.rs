//! A set of rows that have the same value. Many values have a single row, so a set of one needs no allocation.

use roaring::RoaringBitmap;

use super::ALLOCATION_BYTES;

/// A set of rows.
#[derive(Debug, Clone, PartialEq)]
pub(super) enum Posting {
    /// One row.
    One(u32),
    /// Any number of rows.
    Many(RoaringBitmap),
}

impl Default for Posting {
    fn default() -> Self {
        Self::Many(RoaringBitmap::new())
    }
}

impl Posting {
    pub(super) fn insert(&mut self, row: u32) {
        match self {
            Self::Many(rows) if rows.is_empty() => *self = Self::One(row),
            Self::Many(rows) => drop(rows.insert(row)),
            Self::One(first) if *first == row => {}
            Self::One(first) => *self = Self::Many([*first, row].into_iter().collect()),
        }
    }

    /// Returns `false` if no row is left.
    pub(super) fn remove(&mut self, row: u32) -> bool {
        match self {
            Self::One(own) if *own == row => *self = Self::default(),
            Self::One(_) => {}
            // An empty bitmap would keep its allocation.
            Self::Many(rows) if rows.len() == 1 && rows.contains(row) => *self = Self::default(),
            Self::Many(rows) => drop(rows.remove(row)),
        }
        !self.is_empty()
    }

    /// Returns `false` if no row is left.
    pub(super) fn remove_all(&mut self, removed: &RoaringBitmap) -> bool {
        match self {
            Self::One(own) if removed.contains(*own) => *self = Self::default(),
            Self::One(_) => {}
            Self::Many(rows) => *rows -= removed,
        }
        !self.is_empty()
    }

    pub(super) fn is_empty(&self) -> bool {
        matches!(self, Self::Many(rows) if rows.is_empty())
    }

    pub(super) fn to_rows(&self) -> RoaringBitmap {
        match self {
            Self::One(row) => RoaringBitmap::from_iter([*row]),
            Self::Many(rows) => rows.clone(),
        }
    }

    /// Number of rows that are also in `others`, and the first of them.
    pub(super) fn among(&self, others: &RoaringBitmap) -> (u64, Option<u32>) {
        match self {
            Self::One(row) => match others.contains(*row) {
                true => (1, Some(*row)),
                false => (0, None),
            },
            Self::Many(rows) => match rows.intersection_len(others) {
                0 => (0, None),
                count => (count, rows.iter().find(|row| others.contains(*row))),
            },
        }
    }

    /// Applies [`renumbered`]; returns `false` if no row is left.
    pub(super) fn renumber(&mut self, new_rows: &[Option<u32>]) -> bool {
        let rows = renumbered(&self.to_rows(), new_rows);
        *self = match (rows.len(), rows.min()) {
            (1, Some(row)) => Self::One(row),
            _ => Self::Many(rows),
        };
        *self != Self::default()
    }

    /// Allocated bytes.
    pub(super) fn memory_bytes(&self) -> usize {
        match self {
            Self::One(_) => 0,
            Self::Many(rows) if rows.is_empty() => 0,
            Self::Many(rows) => bitmap_bytes(rows),
        }
    }
}

/// The bytes that a bitmap with some rows has allocated.
pub(super) fn bitmap_bytes(rows: &RoaringBitmap) -> usize {
    // A list has room for at least four containers of 40 bytes, and each is an allocation of its own.
    let containers = rows.statistics().n_containers as usize;
    containers.next_power_of_two().max(4) * 40 + containers * ALLOCATION_BYTES + rows.serialized_size()
}

/// Replaces rows by their new numbers, and drops rows without one. The order stays.
pub(super) fn renumbered(rows: &RoaringBitmap, new_rows: &[Option<u32>]) -> RoaringBitmap {
    rows.iter()
        .filter_map(|row| new_rows.get(row as usize).copied().flatten())
        .collect()
}
