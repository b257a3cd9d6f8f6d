//! Updates the attributes of records in place, without changing their rows.
//!
//! The index identifies a record externally by its *key*, and internally by its *row*, a dense number assigned in key
//! order. A *column* is the index of one attribute.
//!
//! A compaction builds a copy of the index without the removed records, while writes continue. Changes during that time
//! are added to `compaction_log`, and replayed on the copy at the end.

use std::collections::BTreeMap;

use omma_common::attribute_keys::ID_ATTRIBUTE;
use omma_proto::v1::AttributeValue;
use roaring::RoaringBitmap;

use super::compact::Change;
use super::{AttributeIndex, INSERTION_TIME_ATTRIBUTE};

type Attributes = BTreeMap<String, AttributeValue>;

impl AttributeIndex {
    /// Replaces the attributes `old` of a record with `new`. Only the columns whose values differ are touched, and an
    /// unknown key is ignored.
    pub fn update(&mut self, key: u64, old: &Attributes, new: &Attributes) {
        let Some(row) = self.keys.row_of(key) else { return };
        if let Some(changes) = &mut self.compaction_log {
            changes.push(Change::Updated {
                key,
                old: old.clone(),
                new: new.clone(),
            });
        }

        for (name, value) in old.iter().filter(|(name, value)| new.get(*name) != Some(value)) {
            self.columns.modify(name, |column| column.remove(row, value));
        }

        for (name, value) in new.iter().filter(|(name, value)| old.get(*name) != Some(value)) {
            self.columns.modify(name, |column| column.insert(row, value));
        }
    }

    /// Removes all attributes from the records with these `keys`, without needing their values.
    ///
    /// This scans the whole index. It must not be called during a compaction, because the change is not added to the
    /// compaction log and would be lost.
    pub fn clear_attributes(&mut self, keys: impl Iterator<Item = u64>) {
        let rows: RoaringBitmap = keys.filter_map(|key| self.keys.row_of(key)).collect();
        if !rows.is_empty() {
            self.columns.modify_all(|name, column| {
                // The records keep their insertion times and image IDs, which are indexed as reserved attributes.
                if name != INSERTION_TIME_ATTRIBUTE && name != ID_ATTRIBUTE {
                    column.remove_all(&rows);
                }
            });
        }
    }

    /// Removes an attribute from all records.
    pub fn remove_attribute(&mut self, name: &str) {
        if let Some(changes) = &mut self.compaction_log {
            changes.push(Change::AttributeDropped(name.to_owned()));
        }
        self.columns.remove(name);
    }

    /// Replays an update on the copy of the index that a compaction has built.
    ///
    /// The compaction copied the columns one at a time. Depending on when a column was copied, it may already reflect
    /// this update, or even later updates of the same record.
    pub(super) fn replay_update(&mut self, key: u64, mut old: Attributes, mut new: Attributes) {
        let unchanged_names: Vec<String> = old
            .iter()
            .filter(|(name, value)| new.get(*name) == Some(value))
            .map(|(name, _)| name.clone())
            .collect();
        for name in &unchanged_names {
            old.remove(name);
            new.remove(name);
        }

        // Each column may hold the old or the new value, so both are removed before the new one is inserted.
        let empty = Attributes::new();
        self.update(key, &old, &empty);
        self.update(key, &new, &empty);
        self.update(key, &empty, &new);
    }
}
