//! Drops removed records from the index while searches and writes continue.
//!
//! A compaction builds a renumbered copy of the index, one column at a time. Meanwhile, the index logs its changes. At
//! the end, the log is replayed on the copy, which then replaces the index.
//!
//! The index identifies a record externally by its *key*, and internally by its *row*, a dense number assigned in key
//! order.

use std::borrow::Cow;
use std::collections::BTreeMap;
use std::sync::atomic::Ordering;

use omma_common::limits::MAX_ATTRIBUTES;
use omma_proto::v1::AttributeValue;
use parking_lot::RwLock;
use roaring::RoaringBitmap;

use super::{AttributeIndex, InsertionPosition, dense_row_map};

/// The minimum number of removed records that triggers a compaction.
const MIN_REMOVED_RECORDS: usize = 4096;
/// Unused attribute names are dropped once a record was removed for every this many names. That bounds the work for
/// each removal, and keeps the unused names below a quarter of all names.
const NAMES_PER_REMOVAL: usize = 4 * MAX_ATTRIBUTES;
/// The maximum number of names that are dropped while searches and writes are blocked.
const SWEEP_BATCH_NAMES: usize = 1024;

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

/// Drops the rows of removed records and renumbers the others, if at least half of all rows are removed. Otherwise,
/// drops only the attribute names that no live record has.
///
/// Call this on a background thread: it takes about half a second for a million records with five attributes. Searches
/// and writes are blocked for at most the time it takes to copy one column.
pub fn compact(index: &RwLock<AttributeIndex>) {
    if !index.read().is_mostly_removed() {
        drop_unused_names(index);
        return;
    }

    let mut guard = index.write();
    guard.compaction_log = Some(Vec::new());
    let live_rows = guard.live_rows.clone();
    let keys = guard.keys.clone();
    let generation = guard.generation;
    let names = guard.columns.names();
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
        let copy = index.read().columns.get(&name).map(Cow::into_owned);
        // Rows that were inserted in the meantime are not in the map, and are dropped here. The replay adds them again.
        if let Some(mut column) = copy {
            column.renumber(&row_map);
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

/// Drops the columns that have only removed rows, if enough records were removed since the last time.
fn drop_unused_names(index: &RwLock<AttributeIndex>) {
    let guard = index.read();
    let removal_count = guard.removals_since_sweep.load(Ordering::Relaxed);
    if removal_count == 0 || removal_count * NAMES_PER_REMOVAL < guard.columns.len() {
        return;
    }
    let names = guard.columns.names();
    drop(guard);

    for batch in names.chunks(SWEEP_BATCH_NAMES) {
        // The write lock has to wait for slow searches, so it is only taken if there is something to drop.
        let unused_names: Vec<_> = batch.iter().filter(|name| !index.read().uses_name(name)).collect();
        if unused_names.is_empty() {
            continue;
        }
        let mut guard = index.write();
        for name in unused_names {
            // A write may have used the name in the meantime.
            if !guard.uses_name(name) {
                guard.columns.remove(name);
            }
        }
    }
    index
        .read()
        .removals_since_sweep
        .fetch_sub(removal_count, Ordering::Relaxed);
}

impl AttributeIndex {
    /// Whether any live record has the attribute.
    fn uses_name(&self, name: &str) -> bool {
        self.columns.is_used_by(name, &self.live_rows)
    }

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
