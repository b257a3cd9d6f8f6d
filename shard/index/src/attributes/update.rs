//! Changes the attributes of records, which keep their rows.

use std::collections::BTreeMap;

use omma_common::words::ID;
use omma_proto::v1::AttributeValue;
use roaring::RoaringBitmap;

use super::compact::Change;
use super::{AttributeIndex, INSERTION};

type Attributes = BTreeMap<String, AttributeValue>;

impl AttributeIndex {
    /// Gives a record the attributes `new` in place of `old`, and touches only those that differ. Ignores an unknown key.
    pub fn update(&mut self, key: u64, old: &Attributes, new: &Attributes) {
        let Some(row) = self.keys.row_of(key) else { return };
        if let Some(changes) = &mut self.changes {
            changes.push(Change::Updated {
                key,
                old: old.clone(),
                new: new.clone(),
            });
        }
        for (name, value) in old.iter().filter(|(name, value)| new.get(*name) != Some(value)) {
            let Some(column) = self.columns.get_mut(name) else {
                continue;
            };
            column.remove(row, value);
            // Otherwise updates with ever new names would fill the memory.
            if column.present.is_empty() {
                self.columns.remove(name);
            }
        }
        for (name, value) in new.iter().filter(|(name, value)| old.get(*name) != Some(value)) {
            self.columns.entry(name.clone()).or_default().insert(row, value);
        }
    }

    /// Takes all attributes from some records, whatever they are. Visits all values of the index. Not during a compaction.
    pub fn clear(&mut self, keys: impl Iterator<Item = u64>) {
        let rows: RoaringBitmap = keys.filter_map(|key| self.keys.row_of(key)).collect();
        if !rows.is_empty() {
            self.columns
                .retain(|name, column| name == INSERTION || name == ID || column.remove_all(&rows));
        }
    }

    /// Takes an attribute from all records.
    pub fn remove_attribute(&mut self, name: &str) {
        if let Some(changes) = &mut self.changes {
            changes.push(Change::Dropped(name.to_owned()));
        }
        self.columns.remove(name);
    }

    /// Repeats an update that the index may have seen in part, or wholly together with later ones.
    pub(super) fn update_again(&mut self, key: u64, mut old: Attributes, mut new: Attributes) {
        let same: Vec<String> = old
            .iter()
            .filter(|(name, value)| new.get(*name) == Some(value))
            .map(|(name, _)| name.clone())
            .collect();
        same.iter().for_each(|name| drop((old.remove(name), new.remove(name))));
        let none = Attributes::new();
        self.update(key, &old, &none);
        self.update(key, &new, &none);
        self.update(key, &none, &new);
    }
}
