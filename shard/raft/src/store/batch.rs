//! Write batches, and reads that see a batch's changes before it is applied.

use std::collections::BTreeMap;

use super::{StoreError, TableView, Value};

/// Estimated memory that a memtable needs for each entry, in addition to its key and value.
const ENTRY_OVERHEAD_BYTES: usize = 100;

/// Changes to one key-value table that are applied atomically. If a key is changed more than once, the last change
/// wins.
#[derive(Default)]
pub struct Batch(
    /// The new value of each key, or `None` to remove the key.
    pub(super) BTreeMap<Value, Option<Value>>,
);

impl Batch {
    /// Sets `key` to `value`.
    pub fn insert(&mut self, key: impl AsRef<[u8]>, value: impl AsRef<[u8]>) {
        self.0.insert(key.as_ref().into(), Some(value.as_ref().into()));
    }

    /// Removes `key` if it exists.
    pub fn remove(&mut self, key: impl AsRef<[u8]>) {
        self.0.insert(key.as_ref().into(), None);
    }

    /// Returns the number of keys that the batch sets or removes.
    pub fn len(&self) -> usize {
        self.0.len()
    }

    /// Returns whether the batch has no changes.
    pub fn is_empty(&self) -> bool {
        self.0.is_empty()
    }

    /// Returns whether the batch removes any key.
    pub fn has_removals(&self) -> bool {
        self.0.values().any(Option::is_none)
    }

    /// Estimates how much memory the changes take in a memtable.
    pub(super) fn memtable_bytes(&self) -> usize {
        self.0
            .iter()
            .map(|(key, value)| ENTRY_OVERHEAD_BYTES + key.len() + value.as_ref().map_or(0, |value| value.len()))
            .sum()
    }
}

/// Point lookups, for code that reads either a [`TableView`] or a [`StagedTable`].
pub trait Lookup {
    /// Returns the value of `key`, if it exists.
    ///
    /// # Errors
    /// Fails on corrupt data or an I/O error.
    fn look_up(&self, key: &[u8]) -> Result<Option<Value>, StoreError>;
}

impl Lookup for TableView {
    fn look_up(&self, key: &[u8]) -> Result<Option<Value>, StoreError> {
        self.get(key)
    }
}

/// A table overlaid with a batch that has not been applied yet. Lookups see the batch's changes (read-your-writes).
pub struct StagedTable<'a> {
    /// The table without the changes.
    pub table: &'a TableView,
    /// The changes that have not been applied yet.
    pub batch: Batch,
}

impl<'a> StagedTable<'a> {
    /// Starts an empty batch on top of `table`.
    pub fn new(table: &'a TableView) -> Self {
        Self {
            table,
            batch: Batch::default(),
        }
    }
}

impl Lookup for StagedTable<'_> {
    fn look_up(&self, key: &[u8]) -> Result<Option<Value>, StoreError> {
        match self.batch.0.get(key) {
            Some(staged_value) => Ok(staged_value.clone()),
            None => self.table.get(key),
        }
    }
}
