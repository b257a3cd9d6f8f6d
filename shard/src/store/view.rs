//! Reads a table: its current state, or that of one moment.

use std::collections::HashMap;
use std::ops::{Bound, RangeBounds};
use std::sync::Arc;

use fjall::util::prefix_to_range;
use fjall::{Guard, Keyspace, Readable, Snapshot};
use lsm_tree::{AbstractTree, TableId, Tree};

use super::{StoreError, StoreInner, Value};

type Entries = Box<dyn Iterator<Item = fjall::Result<(Value, Value)>> + Send>;
/// Reads between two keys. A closure, because the tree does not export the type of its versions.
type ReadRange = dyn Fn(Bound<Value>, Bound<Value>) -> Entries + Send + Sync;

#[derive(Clone)]
pub(super) enum Source {
    Current,
    Snapshot(Snapshot),
    /// With the ids and sizes of its files.
    Pinned(Arc<ReadRange>, Arc<[(TableId, u64)]>),
}

/// A snapshot of a table, or its current state.
#[derive(Clone)]
pub struct TableView {
    pub(super) source: Source,
    pub(super) keyspace: Keyspace,
    /// Dropped last: this closes the store.
    pub(super) inner: Arc<StoreInner>,
}

impl TableView {
    /// The same moment, for a slow reader of ranges. It keeps the memtables and the files of that moment, and no later ones.
    pub fn pinned(self) -> Self {
        let snapshot = match &self.source {
            Source::Pinned(..) => return self,
            Source::Snapshot(snapshot) => snapshot.clone(),
            Source::Current => self.inner.database.snapshot(),
        };
        let seqno = snapshot.seqno();
        let files = self.files().into();
        // The tree has this version as long as the snapshot exists.
        let version = self.keyspace.tree.get_version_history_lock().get_version_for_snapshot(seqno);
        let read = move |first: Bound<Value>, last: Bound<Value>| -> Entries {
            let entries = Tree::create_internal_range(version.clone(), &(first, last), seqno, None);
            Box::new(entries.map(|entry| Ok(entry.map(|entry| (entry.key.user_key, entry.value))?)))
        };
        Self { source: Source::Pinned(Arc::new(read), files), ..self }
    }

    /// Approximate size of the files that the table has replaced since this view was pinned. They stay on the disk as long as the view.
    pub fn replaced_bytes(&self) -> u64 {
        let Source::Pinned(_, pinned) = &self.source else { return 0 };
        let current = HashMap::<_, _>::from_iter(self.files());
        pinned.iter().filter(|(id, _)| !current.contains_key(id)).map(|(_, bytes)| bytes).sum()
    }

    fn files(&self) -> Vec<(TableId, u64)> {
        self.keyspace.tree.current_version().iter_tables().map(|file| (file.id(), file.metadata.file_size)).collect()
    }

    /// The value at `key`.
    pub fn get(&self, key: impl AsRef<[u8]>) -> Result<Option<Value>, StoreError> {
        let key = key.as_ref();
        let found = match &self.source {
            Source::Current => self.keyspace.get(key),
            Source::Snapshot(snapshot) => snapshot.get(&self.keyspace, key),
            Source::Pinned(..) => return self.range(key..=key).next().map(|entry| Ok(entry?.1)).transpose(),
        };
        found.map_err(|e| self.inner.error(e))
    }

    /// Entries with keys in `range`, in order. It ends after the first error.
    pub fn range<K: AsRef<[u8]>, R: RangeBounds<K>>(
        &self,
        range: R,
    ) -> impl Iterator<Item = Result<(Value, Value), StoreError>> + Send + use<K, R> {
        let owned = |bound: Bound<&K>| bound.map(|key| Value::from(key.as_ref()));
        let entries: Entries = match &self.source {
            Source::Current => Box::new(self.keyspace.range(range).map(Guard::into_inner)),
            Source::Snapshot(snapshot) => Box::new(snapshot.range(&self.keyspace, range).map(Guard::into_inner)),
            Source::Pinned(read, _) => read(owned(range.start_bound()), owned(range.end_bound())),
        };
        let inner = self.inner.clone();
        let mut failed = false;
        entries.map(move |entry| entry.map_err(|e| inner.error(e))).take_while(move |entry| {
            let before = std::mem::replace(&mut failed, entry.is_err());
            !before
        })
    }

    /// Entries whose keys begin with `prefix`, in order, as with [`TableView::range`].
    pub fn prefix(&self, prefix: &[u8]) -> impl Iterator<Item = Result<(Value, Value), StoreError>> + Send + use<> {
        self.range(prefix_to_range(prefix))
    }
}
