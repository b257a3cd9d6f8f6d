//! Reads a table: its current state, or that of one moment.
//!
//! While one of fjall's snapshots exists, the store keeps all later writes of all tables in memory. So a view only borrows one, for
//! its fast lookups, and the writers take it away before it keeps much. The view then reads the memtables and files of its moment.

use std::collections::HashMap;
use std::ops::{Bound, RangeBounds};
use std::sync::{Arc, Weak};

use fjall::util::prefix_to_range;
use fjall::{Keyspace, Readable, Snapshot};
use lsm_tree::{AbstractTree, TableId, Tree};
use parking_lot::{Mutex, RwLock};

use super::{MEMTABLE_BYTES, StoreError, StoreInner, Value};

type Entries = Box<dyn Iterator<Item = fjall::Result<(Value, Value)>> + Send>;
/// Reads between two keys, backwards if asked. A closure, because the tree does not export the type of its versions.
type ReadRange = dyn Fn(Bound<Value>, Bound<Value>, bool) -> Entries + Send + Sync;

/// A table at one moment. It keeps the memtables and the files of that moment.
pub(super) struct Moment {
    read: Box<ReadRange>,
    /// Lookups through it use the Bloom filters.
    snapshot: RwLock<Option<Snapshot>>,
    /// Their ids and sizes, if the view is pinned.
    files: Mutex<Vec<(TableId, u64)>>,
}

/// The views of a store that still have their snapshots.
#[derive(Default)]
pub(super) struct Loans {
    written_bytes: u64,
    /// Each with the bytes that were written before it.
    open: Vec<(u64, Weak<Moment>)>,
}

impl Loans {
    fn add(&mut self, moment: &Arc<Moment>) {
        self.open.retain(|(_, moment)| moment.strong_count() > 0);
        self.open.push((self.written_bytes, Arc::downgrade(moment)));
    }

    /// Counts a write, and ends the snapshots that keep more than a memtable. Returns their views, to be dropped without this lock.
    pub(super) fn count(&mut self, bytes: usize) -> Vec<Arc<Moment>> {
        self.written_bytes += bytes as u64;
        let old = self
            .open
            .partition_point(|(before, _)| self.written_bytes - before > MEMTABLE_BYTES);
        let ended = Vec::from_iter(self.open.drain(..old).filter_map(|(_, moment)| moment.upgrade()));
        ended.iter().for_each(|moment| *moment.snapshot.write() = None);
        ended
    }
}

/// A snapshot of a table, or its current state.
#[derive(Clone)]
pub struct TableView {
    /// `None` for the current state.
    pub(super) moment: Option<Arc<Moment>>,
    pub(super) keyspace: Keyspace,
    /// Dropped last: this closes the store.
    pub(super) inner: Arc<StoreInner>,
}

impl TableView {
    fn now(&self) -> Arc<Moment> {
        let snapshot = self.inner.database.snapshot();
        let seqno = snapshot.seqno();
        // The tree has this version as long as the snapshot exists.
        let version = self
            .keyspace
            .tree
            .get_version_history_lock()
            .get_version_for_snapshot(seqno);
        let read = move |first: Bound<Value>, last: Bound<Value>, backwards: bool| -> Entries {
            let entries = Tree::create_internal_range(version.clone(), &(first, last), seqno, None);
            let entries = entries.map(|entry| Ok(entry.map(|entry| (entry.key.user_key, entry.value))?));
            if backwards {
                Box::new(entries.rev())
            } else {
                Box::new(entries)
            }
        };
        Arc::new(Moment {
            read: Box::new(read),
            snapshot: RwLock::new(Some(snapshot)),
            files: Mutex::default(),
        })
    }

    pub(super) fn of_this_moment(&self) -> Self {
        let moment = self.now();
        self.inner.loans.lock().add(&moment);
        Self {
            moment: Some(moment),
            ..self.clone()
        }
    }

    /// The same moment, for a reader that takes minutes. It keeps no later writes at all, and knows its [`TableView::replaced_bytes`].
    pub fn pinned(mut self) -> Self {
        let moment = self.moment.take().unwrap_or_else(|| self.now());
        (*moment.files.lock(), *moment.snapshot.write()) = (self.files(), None);
        Self {
            moment: Some(moment),
            ..self
        }
    }

    /// Approximate size of the files that the table has replaced since this view was pinned. They stay on the disk as long as the view.
    pub fn replaced_bytes(&self) -> u64 {
        let Some(moment) = &self.moment else { return 0 };
        let current = HashMap::<_, _>::from_iter(self.files());
        moment
            .files
            .lock()
            .iter()
            .filter(|(id, _)| !current.contains_key(id))
            .map(|(_, bytes)| bytes)
            .sum()
    }

    fn files(&self) -> Vec<(TableId, u64)> {
        self.keyspace
            .tree
            .current_version()
            .iter_tables()
            .map(|file| (file.id(), file.metadata.file_size))
            .collect()
    }

    /// The value at `key`.
    pub fn get(&self, key: impl AsRef<[u8]>) -> Result<Option<Value>, StoreError> {
        let key = key.as_ref();
        let found = match self.moment.as_ref().map(|moment| moment.snapshot.read()).as_deref() {
            None => self.keyspace.get(key),
            Some(Some(snapshot)) => snapshot.get(&self.keyspace, key),
            Some(None) => return self.range(key..=key).next().map(|entry| Ok(entry?.1)).transpose(),
        };
        found.map_err(|e| self.inner.error(e))
    }

    /// Entries with keys in `range`, in order. It ends after the first error.
    pub fn range<K: AsRef<[u8]>, R: RangeBounds<K>>(
        &self,
        range: R,
    ) -> impl Iterator<Item = Result<(Value, Value), StoreError>> + Send + use<K, R> {
        self.range_in_order(range, false)
    }

    /// The same, from the last key to the first one if `backwards` is set.
    pub fn range_in_order<K: AsRef<[u8]>, R: RangeBounds<K>>(
        &self,
        range: R,
        backwards: bool,
    ) -> impl Iterator<Item = Result<(Value, Value), StoreError>> + Send + use<K, R> {
        let owned = |bound: Bound<&K>| bound.map(|key| Value::from(key.as_ref()));
        let moment = self.moment.clone().unwrap_or_else(|| self.now());
        let entries = (moment.read)(owned(range.start_bound()), owned(range.end_bound()), backwards);
        let inner = self.inner.clone();
        let mut failed = false;
        entries
            .map(move |entry| entry.map_err(|e| inner.error(e)))
            .take_while(move |entry| {
                let before = std::mem::replace(&mut failed, entry.is_err());
                !before
            })
    }

    /// Entries whose keys begin with `prefix`, in order, as with [`TableView::range`].
    pub fn prefix(&self, prefix: &[u8]) -> impl Iterator<Item = Result<(Value, Value), StoreError>> + Send + use<> {
        self.range(prefix_to_range(prefix))
    }
}
