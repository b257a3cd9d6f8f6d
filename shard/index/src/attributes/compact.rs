//! Drops removed records from the index while searches and writes continue.

use std::collections::BTreeMap;

use omma_proto::v1::AttributeValue;
use parking_lot::RwLock;
use roaring::RoaringBitmap;

use super::{AttributeIndex, Inserted};

/// Fewer removed records never trigger a compaction.
const MIN_REMOVED: usize = 4096;

/// What has happened during a compaction.
pub(super) enum Change {
    Added {
        key: u64,
        id: String,
        inserted: Option<Inserted>,
        attributes: BTreeMap<String, AttributeValue>,
    },
    Updated {
        key: u64,
        old: BTreeMap<String, AttributeValue>,
        new: BTreeMap<String, AttributeValue>,
    },
    /// All records have lost this attribute.
    Dropped(String),
}

/// Renumbers the rows without the removed ones, once these are at least half of all. For a background thread: takes about half a second
/// for a million records with five attributes. Searches and writes wait at most for the copy of one attribute.
pub fn compact(index: &RwLock<AttributeIndex>) {
    if !index.read().is_mostly_removed() {
        return;
    }
    let (living, keys, numbering, names) = {
        let mut index = index.write();
        index.changes = Some(Vec::new());
        (
            index.living.clone(),
            index.keys.clone(),
            index.numbering,
            index.columns.keys().cloned().collect::<Vec<_>>(),
        )
    };
    let mut new_rows = vec![None; keys.len()];
    (0..)
        .zip(&living)
        .for_each(|(new, old)| new_rows[old as usize] = Some(new));
    let mut compacted = AttributeIndex {
        keys: living.iter().map(|row| keys.key(row)).collect(),
        ids: index.read().ids.renumbered(&new_rows, living.len() as usize, b""),
        living: (0..living.len() as u32).collect(),
        numbering: numbering + 1,
        ..AttributeIndex::default()
    };
    for name in names {
        let copy = index.read().columns.get(&name).cloned();
        // Records that were inserted meanwhile have no new number yet.
        if let Some(mut column) = copy
            && column.renumber(&new_rows)
        {
            compacted.columns.insert(name, column);
        }
    }
    let mut index = index.write();
    let changes = index.changes.take().unwrap_or_default();
    if index.numbering == numbering {
        compacted.catch_up(&index, &living, changes);
        std::mem::swap(&mut *index, &mut compacted);
    }
    // Drops the old index after the lock was released.
    drop(index);
}

impl AttributeIndex {
    fn is_mostly_removed(&self) -> bool {
        let (rows, living) = (self.keys.len(), self.living.len() as usize);
        rows - living >= MIN_REMOVED.max(living)
    }

    /// Repeats the `changes` of `index` since its rows `living` were read, and removes what was removed.
    fn catch_up(&mut self, index: &Self, living: &RoaringBitmap, changes: Vec<Change>) {
        let removed = living - &index.living;
        removed.iter().for_each(|row| self.remove(index.keys.key(row)));
        let lives = |key| index.keys.row_of(key).is_some_and(|row| index.living.contains(row));
        for change in changes {
            match change {
                Change::Added {
                    key,
                    id,
                    inserted,
                    attributes,
                } if lives(key) => self.add(key, &id, inserted, &attributes),
                Change::Added { .. } => {}
                Change::Updated { key, old, new } => self.update_again(key, old, new),
                Change::Dropped(name) => self.remove_attribute(&name),
            }
        }
    }
}
