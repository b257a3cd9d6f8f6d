//! Fills an empty table in bulk.
//!
//! An ordinary write goes to the journal and to a memtable, and compactions then copy it several times. The loader
//! instead writes each entry once, directly into the last level. That requires ascending keys, so it sorts the entries
//! with an external merge sort, except for those under the prefixes that are known to arrive in order.

use std::cmp::Reverse;
use std::collections::{BTreeMap, BinaryHeap};
use std::fs::File;
use std::io::{self, BufRead, BufReader, BufWriter, Read, Seek, Write};
use std::ops::Range;
use std::os::unix::fs::FileExt;

use super::{Batch, StoreError, Table, Value};

/// The memory for sorting. The entries that fit into it form one sorted *run*. Tests use a small size to get many runs.
const RUN_BYTES: usize = if cfg!(test) { 4 << 10 } else { 32 << 20 };
/// The read buffers of all runs share [`RUN_BYTES`], within these limits for each.
const MIN_BUFFER_BYTES: usize = 4 << 10;
const MAX_BUFFER_BYTES: usize = 256 << 10;

type Entry = (Value, Value);
/// Writes entries with ascending keys to new SSTables, and adds these to the table when it is given `None`. This is a
/// closure because fjall does not export the type of its writer.
type Ingestion<'a> = Box<dyn FnMut(Option<Entry>) -> Result<(), StoreError> + 'a>;

/// Collects the entries of an empty table in any order. They become visible with [`TableLoader::finish`].
pub struct TableLoader<'a> {
    table: &'a Table,
    /// The prefixes whose keys arrive in order, each with the writer of its SSTables.
    ordered: BTreeMap<Vec<u8>, Ingestion<'a>>,
    /// The entries that are not in a run yet, oldest first.
    unsorted: Vec<Entry>,
    unsorted_bytes: usize,
    /// An unnamed file with all runs. Each entry is a key and a value, both preceded by a little-endian `u32` length.
    file: BufWriter<File>,
    /// The position of each run in `file`, oldest first.
    runs: Vec<Range<u64>>,
}

impl Table {
    /// Starts to load the table, which must be empty. This temporarily needs disk space for a copy of the unordered
    /// entries. If the loading fails or is abandoned, the table must be dropped.
    ///
    /// # Errors
    /// Fails if the temporary file cannot be created.
    pub fn start_loading(&self) -> Result<TableLoader<'_>, StoreError> {
        let file = tempfile::tempfile_in(&self.0.store.path).map_err(|error| self.io_error(error))?;
        Ok(TableLoader {
            table: self,
            ordered: BTreeMap::new(),
            unsorted: Vec::new(),
            unsorted_bytes: 0,
            file: BufWriter::with_capacity(MAX_BUFFER_BYTES, file),
            runs: Vec::new(),
        })
    }

    fn io_error(&self, error: io::Error) -> StoreError {
        StoreError::from_io(&self.0.store.path, error)
    }

    fn start_ingestion(&self) -> Result<Ingestion<'_>, StoreError> {
        let store_error = move |error| self.0.store.record_error(error);
        let mut writer = Some(self.0.keyspace.start_ingestion().map_err(store_error)?);
        Ok(Box::new(move |entry| {
            let result = match entry {
                Some((key, value)) => writer.as_mut().map(|writer| writer.write(key, value)),
                None => writer.take().map(|writer| writer.finish()),
            };
            let Some(result) = result else {
                panic!("the ingestion has finished");
            };
            result.map_err(store_error)
        }))
    }
}

impl TableLoader<'_> {
    /// Promises that each key with `prefix` will be greater than those in earlier batches. These entries skip the sort,
    /// but get SSTables of their own, and keep a file open. No entry may have been added yet.
    ///
    /// # Errors
    /// Fails if an SSTable cannot be created.
    pub fn expect_in_order(&mut self, prefix: Vec<u8>) -> Result<(), StoreError> {
        assert!(self.unsorted.is_empty() && self.runs.is_empty(), "entries were added");
        let overlaps = |other: &Vec<u8>| other.starts_with(&prefix) || prefix.starts_with(other);
        assert!(!self.ordered.keys().any(overlaps), "the prefixes overlap");
        self.ordered.insert(prefix, self.table.start_ingestion()?);
        Ok(())
    }

    /// Adds the entries of `batch`, which must remove none. If a key is added more than once, the last value wins.
    ///
    /// # Errors
    /// Fails if a file cannot be written.
    pub fn add(&mut self, batch: Batch) -> Result<(), StoreError> {
        for (key, value) in batch.0 {
            let Some(value) = value else {
                panic!("a table that is being loaded has nothing to remove");
            };
            if let Some((_, ingestion)) = self.ordered.iter_mut().find(|(prefix, _)| key.starts_with(prefix)) {
                ingestion(Some((key, value)))?;
            } else {
                self.unsorted_bytes += size_of::<Entry>() + key.len() + value.len();
                self.unsorted.push((key, value));
            }
        }

        if self.unsorted_bytes >= RUN_BYTES {
            self.write_run().map_err(|error| self.table.io_error(error))?;
        }
        Ok(())
    }

    fn write_run(&mut self) -> io::Result<()> {
        // The sort is stable, so equal keys stay in the order in which they were added.
        self.unsorted.sort_by(|(a, _), (b, _)| a.cmp(b));
        for (key, value) in self.unsorted.drain(..) {
            for bytes in [key, value] {
                self.file.write_all(&(bytes.len() as u32).to_le_bytes())?;
                self.file.write_all(&bytes)?;
            }
        }
        self.unsorted_bytes = 0;

        self.file.flush()?;
        let start = self.runs.last().map_or(0, |run| run.end);
        self.runs.push(start..self.file.stream_position()?);
        Ok(())
    }

    /// Writes all entries to the table durably, but not atomically.
    ///
    /// # Errors
    /// Fails if the disk is full, or on another I/O error.
    pub fn finish(mut self) -> Result<(), StoreError> {
        let table = self.table;
        let io_error = |error| table.io_error(error);

        self.write_run().map_err(io_error)?;
        let mut entries = MergedRuns::new(self.file.get_ref(), &self.runs).map_err(io_error)?;
        let mut ingest_sorted_entries = |end: Option<&[u8]>| {
            let is_before_end = |key: &[u8]| end.is_none_or(|end| key < end);
            if !entries.next_key().is_some_and(is_before_end) {
                return Ok(());
            }
            let mut ingestion = table.start_ingestion()?;
            while entries.next_key().is_some_and(is_before_end) {
                ingestion(entries.next_entry().map_err(io_error)?)?;
            }
            ingestion(None)
        };

        // The LSM tree moves SSTables to the last level unchanged only if they lie outside of that level's key range.
        for (prefix, mut ingestion) in self.ordered {
            ingest_sorted_entries(Some(&prefix))?;
            ingestion(None)?;
        }
        ingest_sorted_entries(None)
    }
}

/// The entries of all runs, in ascending order of their keys.
struct MergedRuns<'a> {
    readers: Vec<BufReader<RunReader<'a>>>,
    /// The next key of each run that has not ended, with the number of the run. Its reader is at the key's value.
    next_keys: BinaryHeap<Reverse<(Value, usize)>>,
}

impl<'a> MergedRuns<'a> {
    fn new(file: &'a File, runs: &[Range<u64>]) -> io::Result<Self> {
        let buffer_bytes = (RUN_BYTES / runs.len()).clamp(MIN_BUFFER_BYTES, MAX_BUFFER_BYTES);
        let open = |run: &Range<u64>| {
            BufReader::with_capacity(
                buffer_bytes,
                RunReader {
                    file,
                    unread: run.clone(),
                },
            )
        };
        let mut merged = Self {
            readers: runs.iter().map(open).collect(),
            next_keys: BinaryHeap::new(),
        };
        for run in 0..runs.len() {
            merged.read_key(run)?;
        }
        Ok(merged)
    }

    fn next_key(&self) -> Option<&[u8]> {
        self.next_keys.peek().map(|Reverse((key, _))| &**key)
    }

    /// Returns the next key with its newest value.
    fn next_entry(&mut self) -> io::Result<Option<Entry>> {
        while let Some(Reverse((key, run))) = self.next_keys.pop() {
            let value = read_bytes(&mut self.readers[run])?;
            self.read_key(run)?;
            let has_newer_value = self.next_key() == Some(&*key);
            if !has_newer_value {
                return Ok(Some((key, value)));
            }
        }
        Ok(None)
    }

    fn read_key(&mut self, run: usize) -> io::Result<()> {
        let reader = &mut self.readers[run];
        if !reader.fill_buf()?.is_empty() {
            self.next_keys.push(Reverse((read_bytes(reader)?, run)));
        }
        Ok(())
    }
}

fn read_bytes(reader: &mut impl Read) -> io::Result<Value> {
    let mut length = [0; 4];
    reader.read_exact(&mut length)?;
    Value::from_reader(reader, u32::from_le_bytes(length) as usize)
}

/// Reads one run. All runs share a file descriptor.
struct RunReader<'a> {
    file: &'a File,
    unread: Range<u64>,
}

impl Read for RunReader<'_> {
    fn read(&mut self, buffer: &mut [u8]) -> io::Result<usize> {
        let max_count = (self.unread.end - self.unread.start).min(buffer.len() as u64) as usize;
        let count = self.file.read_at(&mut buffer[..max_count], self.unread.start)?;
        self.unread.start += count as u64;
        Ok(count)
    }
}

#[cfg(test)]
mod tests {
    use std::collections::{BTreeMap, BTreeSet};

    use lsm_tree::AbstractTree;
    use omma_test_support::until;
    use proptest::collection::{btree_set, vec};
    use proptest::prelude::*;

    use crate::store::{Batch, Store, Table};

    fn contents(table: &Table) -> BTreeMap<Vec<u8>, Vec<u8>> {
        let entries = table.scan_prefix(b"").map(Result::unwrap);
        entries.map(|(key, value)| (key.to_vec(), value.to_vec())).collect()
    }

    proptest! {
        #![proptest_config(ProptestConfig::with_cases(16))]
        #[test]
        fn a_loaded_table_behaves_like_a_written_one(
            batches in vec(vec((vec(1..6u8, 1..5), vec(any::<u8>(), 0..300)), 0..20), 0..40),
            ordered_prefixes in btree_set(1..6u8, 0..4),
        ) {
            let dir = tempfile::tempdir().unwrap();
            let store = Store::open(dir.path(), 1 << 20).unwrap();
            let table = store.table("t").unwrap();
            let mut expected = BTreeMap::new();
            let mut loader = table.start_loading().unwrap();
            for prefix in &ordered_prefixes {
                loader.expect_in_order(vec![*prefix]).unwrap();
            }
            for (number, entries) in (0..).zip(batches) {
                let mut batch = Batch::default();
                for (mut key, value) in entries {
                    if ordered_prefixes.contains(&key[0]) {
                        key.insert(1, number);
                    }
                    batch.insert(&key, &value);
                    expected.insert(key, value);
                }
                loader.add(batch).unwrap();
            }
            prop_assert!(contents(&table).is_empty());
            loader.finish().unwrap();
            prop_assert_eq!(&contents(&table), &expected);
            let written_sstables = BTreeSet::from_iter(table.current_sstables());
            until("no compaction is left to do", || table.keyspace.tree.l0_run_count() == 0);
            prop_assert_eq!(BTreeSet::from_iter(table.current_sstables()), written_sstables);
            prop_assert_eq!(table.keyspace.tree.level_table_count(6), Some(table.keyspace.tree.table_count()));

            // Later writes take precedence, also after a restart and a compaction.
            if let Some((key, _)) = expected.pop_first() {
                table.remove(key).unwrap();
            }
            if let Some(mut last) = expected.last_entry() {
                last.insert(b"later".to_vec());
                table.insert(last.key(), "later").unwrap();
            }
            drop((table, store));
            let table = Store::open(dir.path(), 1 << 20).unwrap().table("t").unwrap();
            prop_assert_eq!(&contents(&table), &expected);
            table.compact().unwrap();
            prop_assert_eq!(&contents(&table), &expected);
        }
    }
}
