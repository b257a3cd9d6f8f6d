//! Removes the bytes of removed and overwritten entries from the store's files.
//!
//! They remain in three places: the journal, the SSTables, and the folders of dropped tables. fjall cleans up all three
//! only as a side effect of further writes. The functions here force that, and check the result on the disk.

use std::collections::HashSet;
use std::path::{Path, PathBuf};
use std::sync::{Arc, PoisonError};
use std::time::{Duration, Instant};

use fjall::Keyspace;
use lsm_tree::AbstractTree;

use super::{Store, StoreError, Table, TableView, UNUSED_KEY, integrity};

/// fjall starts a new journal at the first flush after the current one has passed this size, and at no other time.
pub const JOURNAL_BYTES: u64 = 64_000_000;
/// An internal table without entries, whose writes drive fjall's cleanups.
const PADDING_TABLE: &str = "padding";
const PADDING_VALUE_BYTES: usize = 256 << 10;
/// The padding is flushed after this many values, which bounds its memory.
const PADDING_VALUES_PER_FLUSH: usize = 16;
/// How long a step waits for fjall's background threads, or for running reads.
const TIMEOUT: Duration = Duration::from_secs(600);
const RETRY_INTERVAL: Duration = Duration::from_millis(200);

impl Store {
    /// Replaces the journal with one that holds none of the changes so far. Writes up to [`JOURNAL_BYTES`].
    ///
    /// # Errors
    /// Fails if the store cannot be written.
    pub fn replace_journal(&self) -> Result<(), StoreError> {
        let list_journals = || integrity::list_journals(self.path()).map_err(|e| StoreError::from_io(self.path(), e));
        let old_journals = list_journals()?;
        let last_old_number = old_journals.keys().max().copied();

        let padding = self.table(PADDING_TABLE)?;
        let value = vec![0; PADDING_VALUE_BYTES];
        self.repeat_until("fjall did not start a new journal", Duration::ZERO, || {
            for _ in 0..PADDING_VALUES_PER_FLUSH {
                padding.insert(UNUSED_KEY, &value)?;
            }
            // This removes the key again, so the values do not reach an SSTable.
            padding.release_old_versions()?;
            Ok(list_journals()?.keys().max().copied() > last_old_number)
        })?;

        // A journal is deleted once every table has an SSTable that is newer than all of its changes in that journal.
        self.repeat_until("fjall did not delete the old journal", RETRY_INTERVAL, || {
            for keyspace in self.keyspaces() {
                let table = Table(TableView {
                    keyspace,
                    ..padding.0.clone()
                });
                table.release_old_versions()?;
            }
            Ok(old_journals.values().all(|path| !path.exists()))
        })
    }

    /// Returns whether a dropped table still has files. They are deleted when its last reader has finished.
    ///
    /// # Errors
    /// Fails if the store's directory cannot be read.
    pub fn has_files_of_dropped_tables(&self) -> Result<bool, StoreError> {
        // List the folders first, so that a table that is being created is not mistaken for a dropped one.
        let folders = list_folder(&self.path().join("keyspaces"))?;
        let keyspaces = self.keyspaces();
        // Folder 0 holds fjall's own list of tables.
        let is_in_use = |folder: &PathBuf| {
            folder.ends_with("0")
                || keyspaces
                    .iter()
                    .any(|keyspace| keyspace.path().file_name() == folder.file_name())
        };
        Ok(!folders.iter().all(is_in_use))
    }

    /// Returns all tables. Unlike [`Store::table`], this never creates a table again that has just been dropped.
    fn keyspaces(&self) -> Vec<Keyspace> {
        let keyspaces = self.0.database.supervisor.keyspaces.read();
        keyspaces
            .unwrap_or_else(PoisonError::into_inner)
            .values()
            .cloned()
            .collect()
    }

    /// Makes fjall notice which reads have finished, in all tables.
    fn release_old_versions(&self) -> Result<(), StoreError> {
        self.table(PADDING_TABLE)?.release_old_versions()
    }

    /// Calls `attempt` until it returns `true`. Fails with `problem` after [`TIMEOUT`].
    fn repeat_until(
        &self,
        problem: &str,
        pause: Duration,
        mut attempt: impl FnMut() -> Result<bool, StoreError>,
    ) -> Result<(), StoreError> {
        let started = Instant::now();
        while !attempt()? {
            if started.elapsed() > TIMEOUT {
                return Err(StoreError::Io {
                    path: self.path().to_owned(),
                    source: Arc::new(std::io::Error::other(problem)),
                });
            }
            std::thread::sleep(pause);
        }
        Ok(())
    }
}

impl Table {
    /// Rewrites the table like [`Table::compact`], and makes sure that the new SSTables hold nothing that was removed
    /// or overwritten before this call.
    ///
    /// # Errors
    /// Fails on damage, a full disk or another I/O error.
    pub fn rewrite(&self) -> Result<ReplacedFiles, StoreError> {
        let keyspace = &self.0.keyspace;
        let store = Store(self.0.store.clone());
        let database = &store.0.database;

        // A compaction sees only what has been flushed, and keeps every value that a running read may see.
        let start = database.seqno();
        store.repeat_until("a read has kept old values for too long", RETRY_INTERVAL, || {
            self.release_old_versions()?;
            store.release_old_versions()?;
            let is_flushed = keyspace.tree.sealed_memtable_count() == 0;
            Ok(is_flushed && database.supervisor.snapshot_tracker.get_seqno_safe_to_gc() >= start)
        })?;

        // This also lists the SSTables that earlier compactions have replaced, and that a reader still holds.
        let paths = list_folder(&keyspace.path().join("tables"))?;
        keyspace.major_compact().map_err(|error| store.0.record_error(error))?;
        Ok(ReplacedFiles {
            table: self.clone(),
            paths,
        })
    }
}

/// The SSTables that [`Table::rewrite`] has replaced. Each stays on the disk while a view of the table needs it.
#[derive(Clone)]
pub struct ReplacedFiles {
    table: Table,
    paths: Vec<PathBuf>,
}

impl ReplacedFiles {
    /// Deletes the files that no view needs. Returns whether all are gone.
    ///
    /// # Errors
    /// Fails if the store cannot be written.
    pub fn try_delete(&self) -> Result<bool, StoreError> {
        Store(self.table.0.store.clone()).release_old_versions()?;

        // A file that was being flushed during the compaction is newer than the call of `rewrite`, and may stay.
        let current_sstables = self.table.current_sstables();
        let current_names: HashSet<String> = current_sstables.iter().map(|(id, _)| id.to_string()).collect();
        let is_current = |path: &Path| {
            let name = path.file_name().unwrap_or_default();
            current_names.contains(&*name.to_string_lossy())
        };
        Ok(self.paths.iter().all(|path| !path.exists() || is_current(path)))
    }
}

fn list_folder(folder: &Path) -> Result<Vec<PathBuf>, StoreError> {
    let list = || {
        std::fs::read_dir(folder)?
            .map(|entry| Ok(entry?.path()))
            .collect::<std::io::Result<_>>()
    };
    list().map_err(|error| StoreError::from_io(folder, error))
}

#[cfg(test)]
mod tests {
    use omma_test_support::{files_containing, until};

    use super::*;

    const SECRETS: [&str; 5] = [
        "flushed-key",
        "flushed-value",
        "journaled-key",
        "overwritten",
        "dropped-value",
    ];

    #[test]
    fn no_file_keeps_what_was_removed_once_the_last_reader_is_gone() {
        let dir = tempfile::tempdir().unwrap();
        let store = Store::open(dir.path(), 1 << 20).unwrap();
        let table = store.table("t").unwrap();
        let dropped = store.table("dropped").unwrap();
        table.insert("flushed-key", "flushed-value").unwrap();
        dropped.insert("a", "dropped-value").unwrap();
        table.compact().unwrap();
        dropped.compact().unwrap();
        table.insert("journaled-key", "").unwrap();
        table.insert("kept", "overwritten").unwrap();
        let backup = table.snapshot_view().into_pinned();

        table.insert("kept", "current").unwrap();
        table.remove("flushed-key").unwrap();
        table.remove("journaled-key").unwrap();
        store.drop_table("dropped").unwrap();
        store.flush().unwrap();
        for secret in SECRETS {
            assert!(!files_containing(dir.path(), &[secret]).is_empty(), "{secret}");
        }

        store.replace_journal().unwrap();
        let replaced = table.rewrite().unwrap();
        assert!(!replaced.try_delete().unwrap());
        assert!(store.has_files_of_dropped_tables().unwrap());
        assert_eq!(&*backup.get("flushed-key").unwrap().unwrap(), b"flushed-value");

        drop((backup, dropped));
        until("the old files are deleted", || {
            replaced.try_delete().unwrap() && !store.has_files_of_dropped_tables().unwrap()
        });
        assert_eq!(files_containing(dir.path(), &SECRETS), Vec::<PathBuf>::new());

        drop((replaced, table, store));
        let table = Store::open(dir.path(), 1 << 20).unwrap().table("t").unwrap();
        let entries: Vec<_> = table.scan_prefix(b"").map(Result::unwrap).collect();
        assert_eq!(entries, [("kept".into(), "current".into())]);
    }
}
