//! The inverted index of one attribute's lists of numbers.
//!
//! The range index for single numbers relies on each row having one value, so list members are kept in a dictionary
//! instead. A *row* is the dense number that identifies a record within the attribute index.

use std::cmp::Ordering;

use omma_cluster::attribute_order::{from_sortable_bits, to_sortable_bits};
use roaring::RoaringBitmap;

use super::bounds::Float;
use super::dictionary::{Dictionary, Rows, union};

/// Maps each number to the rows whose lists contain it.
#[derive(Clone, Default)]
pub(super) struct NumberLists {
    /// The keys are 8 bytes that compare like their numbers.
    pub(super) members: Dictionary,
}

impl NumberLists {
    pub(super) fn insert(&mut self, row: u32, numbers: &[f64]) {
        for number in numbers {
            self.members.insert(&to_sortable_bits(*number).to_be_bytes(), row);
        }
    }

    pub(super) fn remove(&mut self, row: u32, numbers: &[f64]) {
        for number in numbers {
            self.members.remove(&to_sortable_bits(*number).to_be_bytes(), row);
        }
    }

    /// Iterates in ascending order over the distinct numbers, with their rows.
    pub(super) fn iter(&self) -> impl Iterator<Item = (f64, Rows<'_>)> {
        self.members.iter().map(|(key, rows)| (number_from_key(key), rows))
    }

    /// Returns all rows whose list has at least one member.
    pub(super) fn all_rows(&self) -> RoaringBitmap {
        union(self.members.iter().map(|(_, rows)| rows))
    }

    /// Returns the rows with a member in a range. `compare` returns `Less` for a number below the range, `Equal` inside
    /// it, and `Greater` above it.
    pub(super) fn in_range(&self, compare: impl Fn(Float) -> Ordering) -> RoaringBitmap {
        let compare_key = |key: &[u8]| compare(Float(number_from_key(key)));
        let entries = self
            .members
            .iter_after(|key| compare_key(key).is_lt())
            .take_while(|(key, _)| compare_key(key).is_eq());
        union(entries.map(|(_, rows)| rows))
    }
}

/// Decodes a key of [`NumberLists::members`].
pub(super) fn number_from_key(key: &[u8]) -> f64 {
    from_sortable_bits(u64::from_be_bytes(key.try_into().unwrap_or_default()))
}
