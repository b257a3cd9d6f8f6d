//! The index of one named vector. It knows embeddings by their own keys, which are not always those of their records: see
//! [`super::persist::embeddings`].

use std::collections::HashMap;

use omma_common::regions;
use omma_index::attributes::Selection;
use omma_index::{AllowList, Candidate, IndexError, LiveIndex, SearchOptions};
use parking_lot::RwLock;

use super::persist::keys::RecordKey;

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
        let translated =
            selected.filter(|_| !self.late.read().records.is_empty()).map(|records| Allowed(self, records));
        let allowed = translated.as_ref().map(|keys| keys as &dyn AllowList).or(selected.map(|s| s as &dyn AllowList));
        self.index.search_with(query, &SearchOptions { allowed, ..options })
    }

    /// Approximate memory, in bytes.
    pub(super) fn memory_bytes(&self) -> usize {
        self.index.memory_bytes() + 2 * self.late.read().records.capacity() * size_of::<[RecordKey; 2]>()
    }
}

/// The keys of the embeddings of some records.
struct Allowed<'a>(&'a VectorIndex, &'a Selection);

impl AllowList for Allowed<'_> {
    fn contains(&self, key: u64) -> bool {
        self.1.contains(self.0.record_of(key))
    }

    fn len(&self) -> usize {
        self.1.len()
    }

    fn for_each(&self, each: &mut dyn FnMut(usize, u64)) {
        let mut keys: Vec<_> = self.1.keys().map(|record| self.0.key_of(record)).collect();
        keys.sort_unstable();
        keys.into_iter().enumerate().for_each(|(position, key)| each(position, key));
    }
}
