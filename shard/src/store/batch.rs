//! Changes of a table, and reads that see them before they are made.

use std::collections::BTreeMap;

use super::{StoreError, TableView, Value};

/// Changes of one table that take effect together or not at all. The last change of a key counts.
#[derive(Default)]
pub struct Batch(pub(super) BTreeMap<Value, Option<Value>>);

impl Batch {
    /// Sets `key`.
    pub fn insert(&mut self, key: impl AsRef<[u8]>, value: impl AsRef<[u8]>) {
        self.0.insert(key.as_ref().into(), Some(value.as_ref().into()));
    }

    /// Removes `key`, if it is there.
    pub fn remove(&mut self, key: impl AsRef<[u8]>) {
        self.0.insert(key.as_ref().into(), None);
    }

    /// Number of changes.
    pub fn len(&self) -> usize {
        self.0.len()
    }

    /// About what its changes take in a memtable.
    pub(super) fn memory_bytes(&self) -> usize {
        const OF_ENTRY: usize = 100;
        self.0
            .iter()
            .map(|(key, value)| OF_ENTRY + key.len() + value.as_ref().map_or(0, |value| value.len()))
            .sum()
    }

    /// Whether nothing would change.
    pub fn is_empty(&self) -> bool {
        self.0.is_empty()
    }
}

/// Where keys can be looked up.
pub(crate) trait Lookup {
    /// The value at `key`.
    fn look_up(&self, key: &[u8]) -> Result<Option<Value>, StoreError>;
}

impl Lookup for TableView {
    fn look_up(&self, key: &[u8]) -> Result<Option<Value>, StoreError> {
        self.get(key)
    }
}

/// A table as it will be after a batch.
pub(crate) struct Staged<'a> {
    pub(crate) table: &'a TableView,
    pub(crate) batch: Batch,
}

impl<'a> Staged<'a> {
    pub(crate) fn new(table: &'a TableView) -> Self {
        Self {
            table,
            batch: Batch::default(),
        }
    }
}

impl Lookup for Staged<'_> {
    fn look_up(&self, key: &[u8]) -> Result<Option<Value>, StoreError> {
        self.batch.0.get(key).cloned().map_or_else(|| self.table.get(key), Ok)
    }
}
