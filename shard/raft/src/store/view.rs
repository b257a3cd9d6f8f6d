//! Reads a key-value table, either its latest state or a point-in-time snapshot.
//!
//! The storage engine, fjall, has its own snapshots, which make point lookups fast. While such a snapshot exists,
//! however, fjall keeps all later writes to all tables in memory, so a slow reader could exhaust the memory.
//!
//! A view therefore holds a fjall snapshot only at first. Once about a memtable of data has been written, the
//! [`SnapshotTracker`] releases the snapshot. From then on, the view reads directly from the memtables and SSTables
//! that the table had when the view was created.

use std::collections::HashMap;
use std::ops::{Bound, RangeBounds};
use std::sync::{Arc, Weak};

use fjall::util::prefix_to_range;
use fjall::{Keyspace, Readable, Snapshot};
use lsm_tree::{AbstractTree, TableId, Tree};
use parking_lot::{Mutex, RwLock};

use super::{MEMTABLE_BYTES, StoreError, StoreInner, Value};

type EntryIter = Box<dyn Iterator<Item = fjall::Result<(Value, Value)>> + Send>;
/// Scans a key range in one version of the LSM tree. This is a closure because lsm-tree does not export the version's
/// type.
type ScanFn = dyn Fn(Bound<Value>, Bound<Value>, KeyOrder) -> EntryIter + Send + Sync;

/// The order in which a scan returns keys.
#[derive(Clone, Copy)]
enum KeyOrder {
    Ascending,
    Descending,
}

/// The state of a table at one point in time. It keeps the memtables and SSTables of that time alive.
pub(super) struct FrozenTable {
    scan: Box<ScanFn>,
    /// fjall's snapshot, until it is released. Unlike a scan, a lookup through it uses the Bloom filters.
    snapshot: RwLock<Option<Snapshot>>,
    /// ID and size in bytes of each SSTable at the time of [`TableView::into_pinned`]. Empty until that call.
    pinned_sstables: Mutex<Vec<(TableId, u64)>>,
}

/// Tracks the views that still hold a fjall snapshot, and releases each snapshot before it retains too much memory.
#[derive(Default)]
pub(super) struct SnapshotTracker {
    /// Total bytes written to all tables since the store was opened.
    written_bytes: u64,
    /// The tracked views, oldest first, each with the value of `written_bytes` when it was created.
    views: Vec<(u64, Weak<FrozenTable>)>,
}

impl SnapshotTracker {
    fn track(&mut self, view: &Arc<FrozenTable>) {
        self.views.retain(|(_, tracked)| tracked.strong_count() > 0);
        self.views.push((self.written_bytes, Arc::downgrade(view)));
    }

    /// Accounts for a write of `bytes`, and releases the snapshots that now retain more than one memtable of later
    /// writes.
    ///
    /// Returns the affected views. The caller should unlock the tracker before it drops them, because dropping the last
    /// reference to a view also frees the memtables and SSTables that the view kept alive.
    pub(super) fn record_write(&mut self, bytes: usize) -> Vec<Arc<FrozenTable>> {
        self.written_bytes += bytes as u64;

        let expired_count = self
            .views
            .partition_point(|(written_before, _)| self.written_bytes - written_before > MEMTABLE_BYTES);
        let expired: Vec<Arc<FrozenTable>> = self
            .views
            .drain(..expired_count)
            .filter_map(|(_, view)| view.upgrade())
            .collect();

        for view in &expired {
            *view.snapshot.write() = None;
        }
        expired
    }
}

/// Read access to a table: either a snapshot from [`super::Table::snapshot_view`], or the table's latest state.
#[derive(Clone)]
pub struct TableView {
    /// The snapshot's state, or `None` if the view reads the latest state.
    pub(super) frozen: Option<Arc<FrozenTable>>,
    pub(super) keyspace: Keyspace,
    /// Declared last, because dropping it may close the store.
    pub(super) store: Arc<StoreInner>,
}

impl TableView {
    /// Captures the table's latest state.
    fn freeze(&self) -> Arc<FrozenTable> {
        let snapshot = self.store.database.snapshot();
        let seqno = snapshot.seqno();
        // The tree retains this version for as long as the snapshot exists, so the lookup cannot fail.
        let version = self
            .keyspace
            .tree
            .get_version_history_lock()
            .get_version_for_snapshot(seqno);

        let scan = move |start: Bound<Value>, end: Bound<Value>, order: KeyOrder| -> EntryIter {
            let entries = Tree::create_internal_range(version.clone(), &(start, end), seqno, None);
            let entries = entries.map(|entry| Ok(entry.map(|entry| (entry.key.user_key, entry.value))?));
            match order {
                KeyOrder::Ascending => Box::new(entries),
                KeyOrder::Descending => Box::new(entries.rev()),
            }
        };
        Arc::new(FrozenTable {
            scan: Box::new(scan),
            snapshot: RwLock::new(Some(snapshot)),
            pinned_sstables: Mutex::default(),
        })
    }

    /// Returns a snapshot of the table's latest state.
    pub(super) fn snapshot(&self) -> Self {
        let frozen = self.freeze();
        self.store.snapshot_tracker.lock().track(&frozen);
        Self {
            frozen: Some(frozen),
            ..self.clone()
        }
    }

    /// Prepares the view for a reader that runs for minutes, such as a backup. A view of the latest state becomes a
    /// snapshot.
    ///
    /// A pinned view releases its fjall snapshot at once, so it retains no later writes at all. It also supports
    /// [`TableView::retained_disk_bytes`].
    pub fn into_pinned(mut self) -> Self {
        let frozen = self.frozen.take().unwrap_or_else(|| self.freeze());
        let sstables = self.current_sstables();
        *frozen.pinned_sstables.lock() = sstables;
        *frozen.snapshot.write() = None;

        Self {
            frozen: Some(frozen),
            ..self
        }
    }

    /// Returns the approximate size of the SSTables that compaction has replaced since this view was pinned. They stay
    /// on disk until the view is dropped. Returns 0 if the view is not pinned.
    pub fn retained_disk_bytes(&self) -> u64 {
        let Some(frozen) = &self.frozen else { return 0 };

        let current: HashMap<TableId, u64> = self.current_sstables().into_iter().collect();
        frozen
            .pinned_sstables
            .lock()
            .iter()
            .filter(|(id, _)| !current.contains_key(id))
            .map(|(_, bytes)| bytes)
            .sum()
    }

    /// Returns the ID and size in bytes of each SSTable in the table's latest state.
    pub(super) fn current_sstables(&self) -> Vec<(TableId, u64)> {
        self.keyspace
            .tree
            .current_version()
            .iter_tables()
            .map(|sstable| (sstable.id(), sstable.metadata.file_size))
            .collect()
    }

    /// Returns the value of `key`, if it exists.
    ///
    /// # Errors
    /// Fails on damage or an I/O error.
    pub fn get(&self, key: impl AsRef<[u8]>) -> Result<Option<Value>, StoreError> {
        let key = key.as_ref();
        let result = match &self.frozen {
            None => self.keyspace.get(key),
            Some(frozen) => match &*frozen.snapshot.read() {
                Some(snapshot) => snapshot.get(&self.keyspace, key),
                None => return self.get_by_scan(key),
            },
        };
        result.map_err(|error| self.store.record_error(error))
    }

    /// Looks up `key` with a range scan, which is slower but needs no fjall snapshot.
    fn get_by_scan(&self, key: &[u8]) -> Result<Option<Value>, StoreError> {
        let entry = self.range(key..=key).next().transpose()?;
        Ok(entry.map(|(_, value)| value))
    }

    /// Iterates over the entries whose keys are in `range`, in ascending key order. The iterator ends after its first
    /// error.
    pub fn range<K: AsRef<[u8]>, R: RangeBounds<K>>(
        &self,
        range: R,
    ) -> impl Iterator<Item = Result<(Value, Value), StoreError>> + Send + use<K, R> {
        self.scan(range, KeyOrder::Ascending)
    }

    /// Iterates over the entries whose keys are in `range`, in descending key order. The iterator ends after its first
    /// error.
    pub fn range_descending<K: AsRef<[u8]>, R: RangeBounds<K>>(
        &self,
        range: R,
    ) -> impl Iterator<Item = Result<(Value, Value), StoreError>> + Send + use<K, R> {
        self.scan(range, KeyOrder::Descending)
    }

    /// Iterates over the entries whose keys start with `prefix`, in ascending key order. The iterator ends after its
    /// first error.
    pub fn scan_prefix(
        &self,
        prefix: &[u8],
    ) -> impl Iterator<Item = Result<(Value, Value), StoreError>> + Send + use<> {
        self.range(prefix_to_range(prefix))
    }

    fn scan<K: AsRef<[u8]>, R: RangeBounds<K>>(
        &self,
        range: R,
        order: KeyOrder,
    ) -> impl Iterator<Item = Result<(Value, Value), StoreError>> + Send + use<K, R> {
        let to_owned = |bound: Bound<&K>| bound.map(|key| Value::from(key.as_ref()));
        let frozen = self.frozen.clone().unwrap_or_else(|| self.freeze());
        let entries = (frozen.scan)(to_owned(range.start_bound()), to_owned(range.end_bound()), order);

        let store = self.store.clone();
        let mut has_failed = false;
        entries
            .map(move |entry| entry.map_err(|error| store.record_error(error)))
            .take_while(move |entry| {
                // Yield the first error, and stop after it.
                let previous_failed = std::mem::replace(&mut has_failed, entry.is_err());
                !previous_failed
            })
    }
}
