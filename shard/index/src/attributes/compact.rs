//! Drops removed records from the index while searches and writes continue.
//!
//! A compaction builds a renumbered copy of the index, one column at a time. Meanwhile, the index logs its changes. At
//! the end, the log is replayed on the copy, which then replaces the index.
//!
//! The index identifies a record externally by its *key*, and internally by its *row*, a dense number assigned in key
//! order.

use std::collections::BTreeMap;

use omma_proto::v1::AttributeValue;
use parking_lot::RwLock;
use roaring::RoaringBitmap;

use super::{AttributeIndex, InsertionPosition, dense_row_map};

/// The minimum number of removed records that triggers a compaction.
const MIN_REMOVED_RECORDS: usize = 4096;

/// A change that was made during a compaction. Removals are not logged; they are found by comparing `live_rows` before
/// and after.
pub(super) enum Change {
    Added {
        key: u64,
        id: String,
        /// The record's position when images are sorted by insertion time.
        insertion: Option<InsertionPosition>,
        attributes: BTreeMap<String, AttributeValue>,
    },
    Updated {
        key: u64,
        old: BTreeMap<String, AttributeValue>,
        new: BTreeMap<String, AttributeValue>,
    },
    /// The attribute with this name was removed from all records.
    AttributeDropped(String),
}

/// Drops the rows of removed records and renumbers the others, if at least half of all rows are removed.
///
/// Call this on a background thread: it takes about half a second for a million records with five attributes. Searches
/// and writes are blocked for at most the time it takes to copy one column.
pub fn compact(index: &RwLock<AttributeIndex>) {
    if !index.read().is_mostly_removed() {
        return;
    }

    let mut guard = index.write();
    guard.compaction_log = Some(Vec::new());
    let live_rows = guard.live_rows.clone();
    let keys = guard.keys.clone();
    let generation = guard.generation;
    let names: Vec<String> = guard.columns.keys().cloned().collect();
    drop(guard);

    // Maps each old row to its new number, or to `None` if its record was removed.
    let row_map = dense_row_map(&live_rows, keys.len());
    // `Ids::renumbered` can also insert a new row, and takes that row's image ID as its last argument. A compaction
    // inserts no row, so the argument is ignored.
    let added_row_id = b"";
    let mut compacted = AttributeIndex {
        keys: live_rows.iter().map(|row| keys.key(row)).collect(),
        ids: index
            .read()
            .ids
            .renumbered(&row_map, live_rows.len() as usize, added_row_id),
        live_rows: (0..live_rows.len() as u32).collect(),
        generation: generation + 1,
        ..AttributeIndex::default()
    };
    for name in names {
        let copy = index.read().columns.get(&name).cloned();
        // Rows that were inserted in the meantime are not in the map, and are dropped here. The replay adds them again.
        if let Some(mut column) = copy
            && column.renumber(&row_map)
        {
            compacted.columns.insert(name, column);
        }
    }

    let mut guard = index.write();
    let changes = guard.compaction_log.take().unwrap_or_default();
    // `generation` changes whenever the rows are renumbered, for example by an insert out of key order. If that has
    // happened in the meantime, `row_map` was out of date, and the copy is discarded.
    if guard.generation == generation {
        compacted.catch_up(&guard, &live_rows, changes);
        std::mem::swap(&mut *guard, &mut compacted);
    }
    // Release the lock before the old index, which is now in `compacted`, is freed.
    drop(guard);
}

impl AttributeIndex {
    fn is_mostly_removed(&self) -> bool {
        let live_count = self.len();
        let removed_count = self.keys.len() - live_count;
        removed_count >= MIN_REMOVED_RECORDS.max(live_count)
    }

    /// Brings this compacted copy up to date with `source`. `initial_rows` are the rows that were live in `source` when
    /// the compaction began, and `changes` is its log since then.
    fn catch_up(&mut self, source: &Self, initial_rows: &RoaringBitmap, changes: Vec<Change>) {
        let removed_rows = initial_rows - &source.live_rows;
        for row in &removed_rows {
            self.remove(source.keys.key(row));
        }

        let is_live = |key| {
            source
                .keys
                .row_of(key)
                .is_some_and(|row| source.live_rows.contains(row))
        };
        for change in changes {
            match change {
                Change::Added {
                    key,
                    id,
                    insertion,
                    attributes,
                } if is_live(key) => self.add(key, &id, insertion, &attributes),
                Change::Added { .. } => {}
                Change::Updated { key, old, new } => self.replay_update(key, old, new),
                Change::AttributeDropped(name) => self.remove_attribute(&name),
            }
        }
    }
}
