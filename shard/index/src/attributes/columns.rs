//! The columns of an index, by attribute name.
//!
//! A [`Column`] takes more than a kilobyte even for one value, and clients may put data into names, such as
//! `liked_by_123`. Once an index has [`UNPACKED_NAMES`] columns, further small columns are therefore *packed*: they are
//! kept in their serialized form, and unpacked for each use. A rare name then costs little more than a rare value.
//!
//! A *row* is the dense number that identifies a record within the attribute index.

use std::borrow::Cow;
use std::collections::{BTreeMap, HashMap};
use std::sync::Arc;

use roaring::RoaringBitmap;

use super::column::Column;
use super::stored::PackedColumn;
use super::{ALLOCATION_OVERHEAD_BYTES, hash_table_bytes};

/// This many columns are never packed, so that a collection with a fixed set of attributes has no packed columns.
pub(super) const UNPACKED_NAMES: usize = 128;

/// Maps attribute names to their non-empty columns.
#[derive(Default)]
pub(super) struct Columns {
    unpacked: HashMap<Arc<str>, Box<Column>>,
    /// Unlike a hash table, a tree grows and shrinks in small steps.
    packed: BTreeMap<Arc<str>, PackedColumn>,
    /// The memory of `packed`, so that measuring it does not visit every name.
    packed_bytes: usize,
}

impl Columns {
    /// Returns the number of names.
    pub(super) fn len(&self) -> usize {
        self.unpacked.len() + self.packed.len()
    }

    /// Returns all names, beginning with those of the unpacked columns.
    pub(super) fn names(&self) -> Vec<Arc<str>> {
        self.unpacked.keys().chain(self.packed.keys()).cloned().collect()
    }

    /// Iterates over the names in the order of [`Columns::names`], without copying them.
    pub(super) fn iter_names(&self) -> impl Iterator<Item = &str> {
        self.unpacked.keys().chain(self.packed.keys()).map(|name| &**name)
    }

    pub(super) fn get(&self, name: &str) -> Option<Cow<'_, Column>> {
        match self.unpacked.get(name) {
            Some(column) => Some(Cow::Borrowed(column.as_ref())),
            None => Some(Cow::Owned(self.packed.get(name)?.unpack())),
        }
    }

    /// Whether any of `rows` has the attribute.
    pub(super) fn is_used_by(&self, name: &str, rows: &RoaringBitmap) -> bool {
        self.get(name).is_some_and(|column| column.present.intersects(rows))
    }

    /// Adds or replaces a column. An empty column only removes the old one.
    pub(super) fn insert(&mut self, name: Arc<str>, column: Column) {
        self.remove(&name);
        if column.present.is_empty() {
            return;
        }

        if self.unpacked.len() >= UNPACKED_NAMES
            && let Some(packed) = PackedColumn::new(&column)
        {
            self.packed_bytes += packed_entry_bytes(&name, &packed);
            self.packed.insert(name, packed);
        } else {
            self.unpacked.insert(name, Box::new(column));
        }
    }

    pub(super) fn remove(&mut self, name: &str) {
        if let Some(packed) = self.packed.remove(name) {
            self.packed_bytes -= packed_entry_bytes(name, &packed);
        } else if self.unpacked.remove(name).is_some() && 4 * self.unpacked.len() < self.unpacked.capacity() {
            self.unpacked.shrink_to_fit();
        }
    }

    /// Applies `change` to a column, which is created if necessary. A column that ends up empty is dropped.
    pub(super) fn modify(&mut self, name: &str, change: impl FnOnce(&mut Column)) {
        let has_many_names = self.unpacked.len() > UNPACKED_NAMES;
        let Some(column) = self.unpacked.get_mut(name) else {
            let mut column = self.packed.get(name).map(PackedColumn::unpack).unwrap_or_default();
            change(&mut column);
            self.insert(name.into(), column);
            return;
        };

        change(column);
        if column.present.is_empty() {
            self.remove(name);
        } else if has_many_names && column.has_turned_over() {
            // Otherwise, each name would keep the memory that it needed when it had the most values.
            let column = column.shrunk();
            self.insert(name.into(), column);
        }
    }

    /// Calls [`Columns::modify`] for every name.
    pub(super) fn modify_all(&mut self, change: impl Fn(&str, &mut Column)) {
        for name in self.names() {
            self.modify(&name, |column| change(&name, column));
        }
    }

    /// Estimates the allocated memory.
    pub(super) fn memory_bytes(&self) -> usize {
        let mut bytes = self.packed_bytes + hash_table_bytes(&self.unpacked);
        for (name, column) in &self.unpacked {
            bytes += name_bytes(name) + size_of::<Column>() + ALLOCATION_OVERHEAD_BYTES + column.memory_bytes();
        }
        bytes
    }
}

fn name_bytes(name: &str) -> usize {
    const REFERENCE_COUNT_BYTES: usize = 2 * size_of::<usize>();
    REFERENCE_COUNT_BYTES + name.len() + ALLOCATION_OVERHEAD_BYTES
}

fn packed_entry_bytes(name: &str, packed: &PackedColumn) -> usize {
    // The nodes of a tree are about two thirds full.
    let tree_bytes = size_of::<(Arc<str>, PackedColumn)>() * 3 / 2;
    tree_bytes + name_bytes(name) + packed.memory_bytes()
}

#[cfg(test)]
mod tests;
