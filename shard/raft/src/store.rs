//! An embedded key-value store with sorted tables, atomic batches and snapshots.
//!
//! It wraps fjall, an LSM tree in the style of RocksDB; no other module depends on fjall directly. A [`Table`] is a
//! fjall *keyspace* (a column family), and fjall's *journal* is the write-ahead log that all tables share.
//!
//! # Durability
//! A batch survives a crash of the process once [`Table::apply`] returns, and a power failure once [`Store::flush`] has
//! fsynced the journal. The batches of all tables reach the disk in the order in which they were applied. After any
//! crash, the store therefore recovers to a state that it had at some point since the last flush.

mod batch;
mod erasure;
mod integrity;
mod loader;
mod recovery;
mod view;

use std::io::ErrorKind;
use std::ops::{Bound, Deref};
use std::path::{Path, PathBuf};
use std::sync::{Arc, OnceLock};

/// A stored key or value. It dereferences to `[u8]`.
pub use fjall::Slice as Value;
use fjall::compaction::Leveled;
use fjall::config::PartitioningPolicy;
use fjall::{Database, KeyspaceCreateOptions};
use parking_lot::Mutex;

pub use self::batch::Batch;
pub use self::batch::{Lookup, StagedTable};
pub use self::erasure::{JOURNAL_BYTES, ReplacedFiles};
pub use self::loader::TableLoader;
use self::view::SnapshotTracker;
pub use self::view::TableView;

/// Size at which a table's memtable is written to an SSTable.
pub const MEMTABLE_BYTES: u64 = 16 << 20;
/// Number of SSTables in L0 at which they are compacted into L1.
const L0_COMPACTION_THRESHOLD: u8 = 8;
/// Size limit of the journal, which holds the changes of all tables that are not in SSTables yet. Recovery replays all
/// of it.
const MAX_JOURNAL_BYTES: u64 = 128 << 20;
/// Number of fjall's background threads. Its first thread only hands compactions to the others, and spins while they
/// are all busy, so with only two threads it would waste a core.
const WORKER_THREADS: usize = 4;
/// Number of keys that [`Table::remove_prefix`] removes in one batch.
const REMOVALS_PER_BATCH: usize = 1024;
/// A key that no table uses.
const UNUSED_KEY: [u8; 1] = [0];

/// An error of the store or of the Raft log. Flushed data is safe, except after [`StoreError::Damaged`].
#[derive(Debug, Clone, thiserror::Error)]
pub enum StoreError {
    /// The directory cannot be opened as a store.
    #[error("cannot open the store {path}: {source}. If another process has it open, stop that process")]
    Open {
        /// The store's directory, or the affected file.
        path: PathBuf,
        /// The underlying error.
        source: Arc<std::io::Error>,
    },
    /// The files are corrupt or incomplete. None of the store's data can be trusted.
    #[error("the store {path} is damaged: {reason}")]
    Damaged {
        /// The store's directory, or the affected file.
        path: PathBuf,
        /// A description of the damage.
        reason: String,
    },
    /// The disk is full. The store rejects all writes until it is reopened.
    #[error("the disk of the store {path} is full: free up disk space")]
    Full {
        /// The store's directory, or the affected file.
        path: PathBuf,
    },
    /// Any other failure to read or write.
    #[error("the store {path} failed: {source}")]
    Io {
        /// The store's directory, or the affected file.
        path: PathBuf,
        /// The underlying error.
        source: Arc<std::io::Error>,
    },
}

impl StoreError {
    /// Classifies an I/O error that occurred at `path`.
    pub fn from_io(path: &Path, source: std::io::Error) -> Self {
        let path = path.to_owned();
        match source.kind() {
            // `AlreadyExists` means that a file is missing: fjall then takes the store or table for a new one, and runs
            // into the remaining files when it tries to create it.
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

    /// Classifies an error of fjall. Any error that is not listed explicitly counts as damage.
    fn from_fjall(path: &Path, error: fjall::Error) -> Self {
        let io_error = |reason: &str| Self::Io {
            path: path.to_owned(),
            source: Arc::new(std::io::Error::other(reason)),
        };

        match error {
            fjall::Error::Io(source) => Self::from_io(path, source),
            fjall::Error::Storage(ref cause) if let Some(source) = io_source(cause) => Self::from_io(path, source),
            fjall::Error::Locked => io_error("its directory is locked"),
            fjall::Error::Poisoned => io_error("it rejects all writes because an earlier write failed"),
            fjall::Error::KeyspaceDeleted => io_error("the table was dropped"),
            other => Self::Damaged {
                path: path.to_owned(),
                reason: other.to_string(),
            },
        }
    }
}

/// Returns a copy of the I/O error that caused `error`, if there is one.
fn io_source(error: &(dyn std::error::Error + 'static)) -> Option<std::io::Error> {
    let source = error.source()?.downcast_ref::<std::io::Error>()?;
    let kind = match source.kind() {
        // A seek to an invalid position means damage: the SSTable is truncated, or contains an impossible offset.
        ErrorKind::InvalidInput => ErrorKind::InvalidData,
        kind => kind,
    };
    Some(std::io::Error::new(kind, source.to_string()))
}

/// A directory of tables. Clones refer to the same store, which is closed once all clones, tables and views are
/// dropped.
#[derive(Clone)]
pub struct Store(Arc<StoreInner>);

struct StoreInner {
    database: Database,
    path: PathBuf,
    /// See [`Store::fatal_error`].
    fatal_error: OnceLock<StoreError>,
    snapshot_tracker: Mutex<SnapshotTracker>,
}

impl StoreInner {
    /// Converts an error of fjall, and records it if it is fatal.
    ///
    /// Damage, a full disk and a failed write are fatal, because fjall rejects all writes after them. For these, the
    /// first fatal error is returned, since it is the root cause.
    fn record_error(&self, error: fjall::Error) -> StoreError {
        let is_poisoned = matches!(error, fjall::Error::Poisoned);
        let error = StoreError::from_fjall(&self.path, error);

        let is_fatal = is_poisoned || !matches!(error, StoreError::Io { .. });
        if is_fatal {
            self.fatal_error.get_or_init(|| error).clone()
        } else {
            error
        }
    }
}

impl Store {
    /// Opens or creates the store in the directory `path`, with a block cache of about `cache_bytes`.
    ///
    /// # Errors
    /// Returns [`StoreError::Open`] if another process has the store open or the directory is inaccessible, and
    /// [`StoreError::Damaged`] if a file is corrupt or missing. Opening also writes to the store, which fails on a full
    /// disk.
    pub fn open(path: &Path, cache_bytes: usize) -> Result<Self, StoreError> {
        let open_database = |path: &Path| {
            Database::builder(path)
                .worker_threads(WORKER_THREADS)
                .cache_size(cache_bytes as u64)
                .max_journaling_size(MAX_JOURNAL_BYTES)
                .open()
        };
        let open_error = |error| match StoreError::from_fjall(path, error) {
            // fjall creates every file and directory that it needs, so a missing one is damage.
            StoreError::Io { path, source } if source.kind() == ErrorKind::NotFound => StoreError::Damaged {
                path,
                reason: "one of its files is missing".to_owned(),
            },
            StoreError::Io { path, source } => StoreError::Open { path, source },
            other => other,
        };

        recovery::create_if_missing(path, open_database).map_err(open_error)?;
        let database = recovery::recover(path, open_database).map_err(open_error)?;
        let store = Self(Arc::new(StoreInner {
            database,
            path: path.to_owned(),
            fatal_error: OnceLock::new(),
            snapshot_tracker: Mutex::default(),
        }));

        // This call also makes the first write to the opened store, to persist the new sequence number.
        let first_write = recovery::skip_used_sequence_numbers(path, &store.0.database);
        if matches!(first_write, Err(fjall::Error::Poisoned)) {
            // fjall poisons the store if a background compaction fails, which may be due to damage. Look for damage, to
            // report that root cause instead of the failed write.
            store.verify()?;
        }
        first_write.map_err(|error| StoreError::from_fjall(path, error))?;

        Ok(store)
    }

    /// Returns the store's directory.
    pub fn path(&self) -> &Path {
        &self.0.path
    }

    /// Returns the error that made the store unusable, if there was one: damage, a full disk, or a failed write.
    pub fn fatal_error(&self) -> Option<StoreError> {
        self.0.fatal_error.get().cloned()
    }

    /// Opens the table `name`, creating it if necessary.
    ///
    /// # Errors
    /// Fails if the table does not exist and cannot be created.
    pub fn table(&self, name: &str) -> Result<Table, StoreError> {
        let options = || {
            // Partition the index and filter blocks on all levels but L0. Otherwise, once they outgrow the cache, a
            // single read would load the whole index or filter of a large SSTable, which is about half a megabyte.
            let partition_below_l0 = || PartitioningPolicy::new([false, true]);
            // Every compaction of L0 rewrites all of L1, whose size is the SSTable size times the L0 threshold. With
            // SSTables of the size of a memtable, L1 is no larger than L0, which keeps write amplification low.
            let compaction = Leveled::default()
                .with_table_target_size(MEMTABLE_BYTES)
                .with_l0_threshold(L0_COMPACTION_THRESHOLD);
            KeyspaceCreateOptions::default()
                .compaction_strategy(Arc::new(compaction))
                .max_memtable_size(MEMTABLE_BYTES)
                .expect_point_read_hits(true)
                .index_block_partitioning_policy(partition_below_l0())
                .filter_block_partitioning_policy(partition_below_l0())
        };

        let keyspace = self.0.database.keyspace(name, options);
        Ok(Table(TableView {
            frozen: None,
            keyspace: keyspace.map_err(|error| self.0.record_error(error))?,
            store: self.0.clone(),
        }))
    }

    /// Deletes the table `name` and all its entries, if it exists. Reads that are in progress can continue.
    ///
    /// # Errors
    /// Fails if the deletion cannot be written.
    pub fn drop_table(&self, name: &str) -> Result<(), StoreError> {
        if !self.0.database.keyspace_exists(name) {
            return Ok(());
        }

        let keyspace = self.table(name)?.0.keyspace;
        self.0
            .database
            .delete_keyspace(keyspace)
            .map_err(|error| self.0.record_error(error))
    }

    /// Reads every entry of every table to look for damage. This works even after a fatal error.
    ///
    /// When one of fjall's background threads fails, it poisons the store without saying why. This finds out whether
    /// the cause was damage.
    ///
    /// # Errors
    /// Fails at the first entry that cannot be read.
    pub fn verify(&self) -> Result<(), StoreError> {
        for name in self.0.database.list_keyspace_names() {
            for entry in self.table(&name)?.0.keyspace.iter() {
                entry
                    .into_inner()
                    .map_err(|error| StoreError::from_fjall(&self.0.path, error))?;
            }
        }
        Ok(())
    }

    /// Fsyncs the journal, which makes all earlier changes to all tables durable.
    ///
    /// # Errors
    /// Fails if the fsync fails. A failed flush cannot be retried.
    pub fn flush(&self) -> Result<(), StoreError> {
        recovery::flush(&self.0.path, &self.0.database).map_err(|error| self.0.record_error(error))
    }
}

/// A sorted map from byte strings to byte strings. It dereferences to a [`TableView`] that always reads the latest
/// state.
#[derive(Clone)]
pub struct Table(TableView);

impl Deref for Table {
    type Target = TableView;

    fn deref(&self) -> &TableView {
        &self.0
    }
}

impl Table {
    /// Returns a snapshot of the table.
    ///
    /// As long as the view or one of its iterators exists, it keeps the table's current memtables and SSTables alive,
    /// plus at most about one memtable of later writes.
    pub fn snapshot_view(&self) -> TableView {
        self.0.snapshot()
    }

    /// Returns the total size of the table's SSTables in bytes. The journal is not included.
    pub fn disk_bytes(&self) -> u64 {
        self.0.keyspace.disk_space()
    }

    /// Runs a major compaction, which rewrites the whole table without its removed entries.
    ///
    /// Reads continue meanwhile. So do writes, until they have filled 30 memtables; then they stall.
    ///
    /// # Errors
    /// Fails on damage, a full disk or another I/O error.
    pub fn compact(&self) -> Result<(), StoreError> {
        let TableView { keyspace, store, .. } = &self.0;
        keyspace
            .rotate_memtable_and_wait()
            .and_then(|()| keyspace.major_compact())
            .map_err(|error| store.record_error(error))?;

        self.release_old_versions()
    }

    /// Frees the memtables and SSTables that were kept only for views that have since been dropped. Without this call,
    /// they are freed only after further writes.
    ///
    /// # Errors
    /// Fails if the store cannot be written.
    pub fn release_old_versions(&self) -> Result<(), StoreError> {
        // fjall frees old versions when it rotates a memtable, but only a non-empty one. So write a tombstone for a key
        // that no table uses.
        self.remove(UNUSED_KEY)?;

        let TableView { keyspace, store, .. } = &self.0;
        keyspace
            .rotate_memtable_and_wait()
            .map_err(|error| store.record_error(error))
    }

    /// Applies `batch`. It is atomic even if the process crashes, but not durable until [`Store::flush`].
    ///
    /// # Errors
    /// Fails if the journal cannot be written, or if an earlier write has failed.
    pub fn apply(&self, batch: Batch) -> Result<(), StoreError> {
        let TableView { keyspace, store, .. } = &self.0;
        let mut write_batch = store.database.batch();

        // A fjall snapshot keeps all later writes in memory. The tracker therefore counts the bytes written, and
        // releases the fjall snapshots of old views. Such a view stays readable, because it also holds the memtables
        // and SSTables from when it was created.
        //
        // `record_write` returns these views. Dropping a view may free its memtables and SSTables, so keep the views in
        // a variable until the tracker has been unlocked.
        let batch_bytes = batch.memtable_bytes();
        let _released_views = store.snapshot_tracker.lock().record_write(batch_bytes);

        for (key, value) in batch.0 {
            match value {
                Some(value) => write_batch.insert(keyspace, key, value),
                None => write_batch.remove(keyspace, key),
            }
        }
        write_batch.commit().map_err(|error| store.record_error(error))
    }

    /// Sets `key` to `value`.
    ///
    /// # Errors
    /// Fails like [`Table::apply`].
    pub fn insert(&self, key: impl AsRef<[u8]>, value: impl AsRef<[u8]>) -> Result<(), StoreError> {
        let mut batch = Batch::default();
        batch.insert(key, value);
        self.apply(batch)
    }

    /// Removes `key` if it exists.
    ///
    /// # Errors
    /// Fails like [`Table::apply`].
    pub fn remove(&self, key: impl AsRef<[u8]>) -> Result<(), StoreError> {
        let mut batch = Batch::default();
        batch.remove(key);
        self.apply(batch)
    }

    /// Removes all entries whose keys start with `prefix`, and returns how many there were.
    ///
    /// This is not atomic: it removes the entries in batches, and calls `after_batch` after each one.
    ///
    /// # Errors
    /// Fails if the table cannot be read or written. Earlier batches remain applied.
    pub fn remove_prefix(&self, prefix: &[u8], mut after_batch: impl FnMut()) -> Result<usize, StoreError> {
        let (mut start, end) = fjall::util::prefix_to_range(prefix);
        let mut removed_count = 0;
        loop {
            let mut batch = Batch::default();
            for entry in self.range((start.clone(), end.clone())).take(REMOVALS_PER_BATCH) {
                let key = entry?.0;
                batch.remove(&key);
                // Resume after this key, so that the next scan does not have to skip the tombstones of all earlier
                // batches.
                start = Bound::Excluded(key);
            }
            if batch.is_empty() {
                return Ok(removed_count);
            }

            removed_count += batch.len();
            self.apply(batch)?;
            after_batch();
        }
    }
}

#[cfg(test)]
mod tests;
