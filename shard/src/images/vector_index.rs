//! The index of one named vector. It knows embeddings by their own keys, which are not always those of their records: see
//! [`super::persist::embeddings`].

use std::collections::HashMap;
use std::ops::RangeInclusive;
use std::sync::OnceLock;

use omma_common::regions;
use omma_index::attributes::Selection;
use omma_index::{AllowList, Candidate, IndexError, LiveIndex, SearchOptions};
use parking_lot::RwLock;

use super::persist::keys::RecordKey;
use crate::memory::Memory;

/// The late keys of living records, in both directions.
#[derive(Default)]
struct LateKeys {
    by_record: HashMap<RecordKey, RecordKey>,
    records: HashMap<RecordKey, RecordKey>,
}

pub(super) struct VectorIndex {
    pub(super) index: LiveIndex,
    late: RwLock<LateKeys>,
}

impl VectorIndex {
    pub(super) fn new(index: LiveIndex) -> Self {
        Self { index, late: RwLock::default() }
    }

    /// Notes that the embedding of `record` has the late `key`.
    pub(super) fn note_late_key(&self, record: RecordKey, key: RecordKey) {
        let mut late = self.late.write();
        late.by_record.insert(record, key);
        late.records.insert(key, record);
    }

    /// Inserts the embeddings of `record`, which are in `numbers`, under `key`. Keys must ascend.
    pub(super) fn insert(&self, record: RecordKey, key: RecordKey, numbers: &[f32]) {
        if key != record {
            self.note_late_key(record, key);
        }
        self.index.insert_all(key, regions::embeddings(numbers, self.index.config().dimension).map(|(_, one)| one));
    }

    /// Removes the embedding of `record`, if it has one.
    pub(super) fn remove(&self, record: RecordKey) {
        let key = self.key_of(record);
        self.index.remove(key);
        if key != record {
            let mut late = self.late.write();
            late.by_record.remove(&record);
            late.records.remove(&key);
        }
    }

    /// The key that the embedding of `record` has, if there is one.
    pub(super) fn key_of(&self, record: RecordKey) -> RecordKey {
        self.late.read().by_record.get(&record).copied().unwrap_or(record)
    }

    /// The record of the embedding with this key. After a removal, the result is the key of no record.
    pub(super) fn record_of(&self, key: RecordKey) -> RecordKey {
        self.late.read().records.get(&key).copied().unwrap_or(key)
    }

    /// Searches the embeddings of the `selected` records; `None`: of all.
    pub(super) fn search(
        &self,
        query: &[f32],
        options: SearchOptions,
        selected: Option<&Selection>,
    ) -> Result<Vec<Candidate>, IndexError> {
        let has_late_keys = !self.late.read().records.is_empty();
        let translated =
            selected.filter(|_| has_late_keys).map(|records| Allowed { of: self, records, keys: OnceLock::new() });
        let allowed = translated.as_ref().map(|keys| keys as &dyn AllowList).or(selected.map(|s| s as &dyn AllowList));
        self.index.search_with(query, &SearchOptions { allowed, ..options })
    }

    /// Changes over to codes if the index is large, or while there is still room for that in a node that is filling up. Returns
    /// whether it did.
    pub(super) fn shorten_if_due(&self, memory: &Memory) -> bool {
        if memory.is_half_full() { self.index.shorten_early() } else { self.index.shorten_if_large() }
    }

    /// Approximate memory, in bytes.
    pub(super) fn memory_bytes(&self) -> usize {
        self.index.memory_bytes() + 2 * self.late.read().records.capacity() * size_of::<[RecordKey; 2]>()
    }
}

/// The keys of the embeddings of some records.
struct Allowed<'a> {
    of: &'a VectorIndex,
    records: &'a Selection,
    /// Ascending.
    keys: OnceLock<Vec<u64>>,
}

impl Allowed<'_> {
    fn keys(&self, within: RangeInclusive<u64>) -> &[u64] {
        let keys = self.keys.get_or_init(|| {
            let mut keys: Vec<_> = self.records.keys().map(|record| self.of.key_of(record)).collect();
            keys.sort_unstable();
            keys
        });
        &keys[keys.partition_point(|key| key < within.start())..keys.partition_point(|key| key <= within.end())]
    }
}

impl AllowList for Allowed<'_> {
    fn contains(&self, key: u64) -> bool {
        self.records.contains(self.of.record_of(key))
    }

    fn count(&self, within: RangeInclusive<u64>, of_keys: usize) -> usize {
        /// Sorting more keys would take longer than most searches.
        const MOST_COUNTED: usize = 50_000;
        match self.records.len() {
            ..MOST_COUNTED => self.keys(within).len(),
            _ => (of_keys as f64 * self.records.share()).ceil() as usize,
        }
    }

    fn for_each(&self, within: RangeInclusive<u64>, each: &mut dyn FnMut(usize, u64)) {
        self.keys(within).iter().enumerate().for_each(|(position, key)| each(position, *key));
    }
}
