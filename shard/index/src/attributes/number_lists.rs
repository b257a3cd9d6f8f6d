//! The inverted index of one attribute's lists of numbers.
//!
//! The range index for single numbers relies on each row having one value, so list members are kept in a dictionary
//! instead. A *row* is the dense number that identifies a record within the attribute index.

use std::cmp::Ordering;

use omma_cluster::attribute_order::{Direction, from_sortable_bits, to_sortable_bits};
use roaring::RoaringBitmap;

use super::bounds::Float;
use super::cost::Estimate;
use super::dictionary::{Dictionary, Rows, union};
use super::leading_members::LeadingMembers;

/// Maps each number to the rows whose lists contain it.
#[derive(Clone, Default)]
pub(super) struct NumberLists {
    /// The keys are 8 bytes that compare like their numbers.
    pub(super) members: Dictionary,
    leading: LeadingMembers,
}

impl NumberLists {
    pub(super) fn insert(&mut self, row: u32, numbers: &[f64]) {
        let keys: Vec<_> = numbers.iter().copied().map(number_to_key).collect();
        for key in &keys {
            self.members.insert(key, row);
        }
        self.leading.insert(row, &keys);
    }

    pub(super) fn remove(&mut self, row: u32, numbers: &[f64]) {
        let keys: Vec<_> = numbers.iter().copied().map(number_to_key).collect();
        for key in &keys {
            self.members.remove(key, row);
        }
        self.leading.remove(row, &keys);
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

    /// Estimates [`Self::in_range`].
    pub(super) fn estimate_range(&self, compare: impl Fn(Float) -> Ordering) -> Estimate {
        let extent = self.members.extent(|key| compare(Float(number_from_key(key))));
        extent.estimate()
    }

    /// Returns the rows whose lists contain `number`.
    pub(super) fn posting(&self, number: f64) -> Option<Rows<'_>> {
        self.members.get(&number_to_key(number))
    }

    /// Returns the members by which the rows are sorted. See [`LeadingMembers::get`].
    pub(super) fn leading_members(&self, direction: Direction) -> &Dictionary {
        self.leading.get(&self.members, direction)
    }

    /// Replaces each row with `new_row(row)`, or drops it if that is `None`. The mapping must preserve the row order.
    pub(super) fn map_rows(&mut self, new_row: impl Fn(u32) -> Option<u32>) {
        self.members.map_rows(new_row);
        self.leading = LeadingMembers::default();
    }

    pub(super) fn memory_bytes(&self) -> usize {
        self.members.memory_bytes() + self.leading.memory_bytes()
    }
}

fn number_to_key(number: f64) -> [u8; 8] {
    to_sortable_bits(number).to_be_bytes()
}

/// Decodes a key of [`NumberLists::members`].
pub(super) fn number_from_key(key: &[u8]) -> f64 {
    from_sortable_bits(u64::from_be_bytes(key.try_into().unwrap_or_default()))
}
