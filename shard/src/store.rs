//! The store of records: sorted tables, atomic batches, snapshots, and a flush that is a real fsync. Only this module names
//! fjall, an LSM tree.
//!
//! Applied batches survive the end of the process, flushed ones a crash of the machine. Batches of all tables reach the disk
//! in the order in which they were applied. So after a crash the store is in a state that it had at some moment since the
//! last flush.

mod batch;
mod integrity;
mod recovery;
mod view;

use std::io::ErrorKind;
use std::ops::{Bound, Deref};
use std::path::{Path, PathBuf};
use std::sync::{Arc, OnceLock};

/// A stored key or value; dereferences to bytes.
pub use fjall::Slice as Value;
use fjall::config::PartitioningPolicy;
use fjall::{Database, KeyspaceCreateOptions};
use parking_lot::Mutex;

pub use self::batch::Batch;
pub(crate) use self::batch::{Lookup, Staged};
use self::view::Loans;
pub use self::view::TableView;

/// Size of a table's memtable: changes in memory that no sorted file has yet.
pub(crate) const MEMTABLE_BYTES: u64 = 16 << 20;
/// Size limit of the journal: changes of all tables that no sorted file has yet. A start reads all of it.
const JOURNAL_BYTES: u64 = 128 << 20;
/// fjall's threads. The first one passes compactions on, in a busy loop while all others compact: two threads would waste a core.
const WORKERS: usize = 4;

/// An error of the store. Flushed data are safe, unless the store is damaged.
#[derive(Debug, Clone, thiserror::Error)]
pub enum StoreError {
    /// The folder cannot be opened as a store.
    #[error("cannot open the store {path}: {source}. If another process has it open, stop that process")]
    Open {
        /// The folder.
        path: PathBuf,
        /// Why.
        source: Arc<std::io::Error>,
    },
    /// The files are not as they were written. None of the store's data can be trusted.
    #[error("the store {path} is damaged: {reason}")]
    Damaged {
        /// The folder.
        path: PathBuf,
        /// What is wrong.
        reason: String,
    },
    /// The disk is full. The store accepts nothing more until it is opened again.
    #[error("the disk of the store {path} is full: make room on it")]
    Full {
        /// The folder.
        path: PathBuf,
    },
    /// Reading or writing failed.
    #[error("the store {path} failed: {source}")]
    Io {
        /// The folder.
        path: PathBuf,
        /// Why.
        source: Arc<std::io::Error>,
    },
}

impl StoreError {
    /// Converts an I/O error of the store in `path`.
    pub(crate) fn of(path: &Path, source: std::io::Error) -> Self {
        let path = path.to_owned();
        match source.kind() {
            // If one of its files is missing, fjall begins to create a store or a table, and finds that others exist.
            ErrorKind::InvalidData | ErrorKind::UnexpectedEof | ErrorKind::AlreadyExists => Self::Damaged {
                path,
                reason: source.to_string(),
            },
            ErrorKind::StorageFull | ErrorKind::QuotaExceeded => Self::Full { path },
            _ => Self::Io {
                path,
                source: Arc::new(source),
            },
        }
    }

    fn of_engine(path: &Path, error: fjall::Error) -> Self {
        use fjall::Error as E;
        let failed = |reason: &str| Self::Io {
            path: path.to_owned(),
            source: Arc::new(std::io::Error::other(reason)),
        };
        match error {
            E::Io(source) => Self::of(path, source),
            E::Storage(ref failed) if let Some(source) = io_error_in(failed) => Self::of(path, source),
            E::Locked => failed("it is locked"),
            E::Poisoned => failed("it accepts nothing more, because an earlier write failed"),
            E::KeyspaceDeleted => failed("the table was dropped"),
            damage => Self::Damaged {
                path: path.to_owned(),
                reason: damage.to_string(),
            },
        }
    }
}

/// The I/O error that caused `error`, if there is one.
fn io_error_in(error: &(dyn std::error::Error + 'static)) -> Option<std::io::Error> {
    let source = error.source()?.downcast_ref::<std::io::Error>()?;
    let kind = match source.kind() {
        // A sorted file is too short, or names a position that no file can have.
        ErrorKind::InvalidInput => ErrorKind::InvalidData,
        kind => kind,
    };
    Some(std::io::Error::new(kind, source.to_string()))
}

/// A folder of tables. Clones share the store, which closes with the last clone and the last table.
#[derive(Clone)]
pub struct Store(Arc<StoreInner>);

struct StoreInner {
    database: Database,
    path: PathBuf,
    fatal_error: OnceLock<StoreError>,
    loans: Mutex<Loans>,
}

impl StoreInner {
    /// Converts an error of fjall. Damage, a full disk and a failed write end the use of the store: fjall accepts nothing
    /// more after them.
    fn error(&self, error: fjall::Error) -> StoreError {
        let is_closed = matches!(error, fjall::Error::Poisoned);
        match StoreError::of_engine(&self.path, error) {
            error @ StoreError::Io { .. } if !is_closed => error,
            error => self.fatal_error.get_or_init(|| error).clone(),
        }
    }
}

impl Store {
    /// Opens or creates the store in the folder `path`, with a read cache of about `cache_bytes`. Only one process may have
    /// it open.
    pub fn open(path: &Path, cache_bytes: usize) -> Result<Self, StoreError> {
        let open = |path: &Path| {
            let builder = Database::builder(path).worker_threads(WORKERS);
            builder
                .cache_size(cache_bytes as u64)
                .max_journaling_size(JOURNAL_BYTES)
                .open()
        };
        let opened = recovery::create_if_missing(path, open).and_then(|()| recovery::recover(path, open));
        let database = opened.map_err(|error| match StoreError::of_engine(path, error) {
            // fjall creates all files and folders that it needs, so a missing one is damage.
            StoreError::Io { path, source } if source.kind() == ErrorKind::NotFound => StoreError::Damaged {
                path,
                reason: "one of its files is missing".to_owned(),
            },
            StoreError::Io { path, source } => StoreError::Open { path, source },
            known => known,
        })?;
        let (fatal_error, loans) = Default::default();
        let store = Self(Arc::new(StoreInner {
            database,
            path: path.to_owned(),
            fatal_error,
            loans,
        }));
        let written = recovery::skip_used_sequence_numbers(path, &store.0.database);
        if matches!(written, Err(fjall::Error::Poisoned)) {
            // A compaction that was due may have met damage already.
            store.check()?;
        }
        written.map_err(|error| StoreError::of_engine(path, error))?;
        Ok(store)
    }

    /// The folder.
    pub fn path(&self) -> &Path {
        &self.0.path
    }

    /// The error that ended the use of this store, if any: damage, a full disk, or a failed write.
    pub fn fatal_error(&self) -> Option<StoreError> {
        self.0.fatal_error.get().cloned()
    }

    /// Opens or creates a table.
    pub fn table(&self, name: &str) -> Result<Table, StoreError> {
        let options = || {
            // Otherwise a read loads the whole index or filter of a large file, half a megabyte, once these outgrow the cache.
            let but_new_files = || PartitioningPolicy::new([false, true]);
            KeyspaceCreateOptions::default()
                .max_memtable_size(MEMTABLE_BYTES)
                .expect_point_read_hits(true)
                .index_block_partitioning_policy(but_new_files())
                .filter_block_partitioning_policy(but_new_files())
        };
        let keyspace = self.0.database.keyspace(name, options).map_err(|e| self.0.error(e))?;
        Ok(Table(TableView {
            moment: None,
            keyspace,
            inner: self.0.clone(),
        }))
    }

    /// Removes a table with all its entries, if it exists. Running reads of the table can continue.
    pub fn drop_table(&self, name: &str) -> Result<(), StoreError> {
        if !self.0.database.keyspace_exists(name) {
            return Ok(());
        }
        let keyspace = self.table(name)?.0.keyspace;
        self.0.database.delete_keyspace(keyspace).map_err(|e| self.0.error(e))
    }

    /// Reads everything, even if the store accepts nothing more, and fails at the first damage. fjall's own threads do not
    /// say what they met before they closed the store.
    pub(crate) fn check(&self) -> Result<(), StoreError> {
        for name in self.0.database.list_keyspace_names() {
            for entry in self.table(&name)?.0.keyspace.iter() {
                entry.into_inner().map_err(|e| StoreError::of_engine(&self.0.path, e))?;
            }
        }
        Ok(())
    }

    /// Returns when all changes so far, in all tables, are on disk (fsync). A failed flush cannot be repeated.
    pub fn flush(&self) -> Result<(), StoreError> {
        recovery::flush(&self.0.path, &self.0.database).map_err(|e| self.0.error(e))
    }
}

/// A sorted map from bytes to bytes. The methods of [`TableView`] read its current state.
#[derive(Clone)]
pub struct Table(TableView);

impl Deref for Table {
    type Target = TableView;

    fn deref(&self) -> &TableView {
        &self.0
    }
}

impl Table {
    /// A snapshot of the table. While it exists, or an iterator does, the memtables and the files of its moment are kept, and at most
    /// about one memtable of later writes.
    pub fn view(&self) -> TableView {
        self.0.of_this_moment()
    }

    /// Size of the table's sorted files in bytes, without the journal.
    pub fn disk_bytes(&self) -> u64 {
        self.0.keyspace.disk_space()
    }

    /// Rewrites the whole table without removed entries. Reads can go on meanwhile, and so can writes until they
    /// fill 30 memtables.
    pub fn compact(&self) -> Result<(), StoreError> {
        let TableView { keyspace, inner, .. } = &self.0;
        keyspace
            .rotate_memtable_and_wait()
            .and_then(|()| keyspace.major_compact())
            .map_err(|e| inner.error(e))?;
        self.release_old_versions()
    }

    /// Frees the memory and the files that were only kept for snapshots that have ended. Otherwise that waits for further writes.
    pub fn release_old_versions(&self) -> Result<(), StoreError> {
        // The engine does it when it replaces a memtable that has entries, such as the removal of a key that no table has.
        self.remove([0])?;
        self.0
            .keyspace
            .rotate_memtable_and_wait()
            .map_err(|e| self.0.inner.error(e))
    }

    /// Makes all changes of `batch`, atomically even if the process crashes.
    pub fn apply(&self, batch: Batch) -> Result<(), StoreError> {
        let TableView { keyspace, inner, .. } = &self.0;
        let (mut changes, bytes) = (inner.database.batch(), batch.memory_bytes());
        let _ended = inner.loans.lock().count(bytes);
        for (key, value) in batch.0 {
            match value {
                Some(value) => changes.insert(keyspace, key, value),
                None => changes.remove(keyspace, key),
            }
        }
        changes.commit().map_err(|e| inner.error(e))
    }

    /// Sets `key`.
    pub fn insert(&self, key: impl AsRef<[u8]>, value: impl AsRef<[u8]>) -> Result<(), StoreError> {
        self.apply(Batch([(key.as_ref().into(), Some(value.as_ref().into()))].into()))
    }

    /// Removes `key`, if it is there.
    pub fn remove(&self, key: impl AsRef<[u8]>) -> Result<(), StoreError> {
        self.apply(Batch([(key.as_ref().into(), None)].into()))
    }

    /// Removes all entries whose keys begin with `prefix`; returns their number. Works in batches, so it is not atomic, and calls
    /// `between` them.
    pub fn remove_prefix(&self, prefix: &[u8], mut between: impl FnMut()) -> Result<usize, StoreError> {
        const PER_BATCH: usize = 1024;
        let ((mut from, end), mut removed) = (fjall::util::prefix_to_range(prefix), 0);
        loop {
            let mut batch = Batch::default();
            for entry in self.range((from.clone(), end.clone())).take(PER_BATCH) {
                let key = entry?.0;
                batch.remove(&key);
                // Otherwise each batch would pass the tombstones of all earlier ones.
                from = Bound::Excluded(key);
            }
            if batch.is_empty() {
                return Ok(removed);
            }
            removed += batch.len();
            self.apply(batch)?;
            between();
        }
    }
}

#[cfg(test)]
pub(crate) mod tests;
