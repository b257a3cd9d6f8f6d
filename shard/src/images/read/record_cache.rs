//! Cache of decoded ids and embeddings, in bounded memory.
//!
//! A search ranks its candidates by their stored embeddings. Reading one from the store takes two look-ups of some
//! microseconds, most of them waits for memory in the tree of keys. For all candidates, that is more than the whole search
//! of the graph.
//!
//! A record never changes under its key, so a cached record is valid as long as the record exists. The caller must check
//! that it does: see [`super::ranking`].

use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};

use omma_common::ids::VectorId;
use quick_cache::Weighter;
use quick_cache::sync::Cache;

use crate::group::state_machine::StateError;
use crate::images::persist::embeddings::{EmbeddingPlace, embedding};
use crate::images::persist::keys::RecordKey;
use crate::images::persist::records::record;
use crate::store::Table;

/// Bytes that an entry takes besides the id and the embedding: its key and slot, an `Arc`, three allocations.
const ENTRY_OVERHEAD_BYTES: usize = 160;
/// Assumed size of an entry in bytes, for the initial capacity.
const TYPICAL_ENTRY_BYTES: usize = 1024;

/// The parts of a record that a search needs.
#[derive(Debug, PartialEq)]
pub(in crate::images) struct CachedRecord {
    pub(in crate::images) id: String,
    /// Of unit length; with those of its regions, if it has any.
    pub(in crate::images) embedding: Vec<f32>,
}

/// Id of the reader, uid of the collection, id of the vector, and key of the embedding.
type CacheKey = (u64, u64, VectorId, RecordKey);

#[derive(Debug, Clone)]
struct ByteWeighter;

impl Weighter<CacheKey, Arc<CachedRecord>> for ByteWeighter {
    fn weight(&self, _: &CacheKey, record: &Arc<CachedRecord>) -> u64 {
        (ENTRY_OVERHEAD_BYTES + record.id.capacity() + size_of_val(record.embedding.as_slice())) as u64
    }
}

/// The cache that all states of a process share. Clones share it, too.
#[derive(Debug, Clone)]
pub struct RecordCache(Arc<Cache<CacheKey, Arc<CachedRecord>, ByteWeighter>>);

impl RecordCache {
    /// A cache of about `bytes` bytes. quick_cache decides which entries stay (S3-FIFO, Yang et al., 2023).
    pub fn new(bytes: usize) -> Self {
        Self(Arc::new(Cache::with_weighter(bytes / TYPICAL_ENTRY_BYTES, bytes as u64, ByteWeighter)))
    }

    /// A reader of the records of `table`. It does not share entries with other readers.
    pub(in crate::images) fn reader(&self, table: &Table) -> RecordReader {
        static NEXT_ID: AtomicU64 = AtomicU64::new(0);
        let id = NEXT_ID.fetch_add(1, Ordering::Relaxed);
        RecordReader { cache: self.clone(), id, table: table.clone() }
    }
}

/// Reads the records of one table through the cache.
#[derive(Clone)]
pub(in crate::images) struct RecordReader {
    cache: RecordCache,
    id: u64,
    table: Table,
}

impl RecordReader {
    /// Returns a record with its embedding under `key`. It may have been removed recently.
    pub(in crate::images) fn get(
        &self,
        place: EmbeddingPlace,
        key: RecordKey,
    ) -> Result<Option<Arc<CachedRecord>>, StateError> {
        let EmbeddingPlace { uid, vector, .. } = place;
        let cache_key = (self.id, uid, vector, key);
        if let Some(cached) = self.cache.0.get(&cache_key) {
            return Ok(Some(cached));
        }
        let Some(embedding) = embedding(&self.table, uid, vector, key)? else { return Ok(None) };
        let Some(record) = record(&self.table, uid, place.record)? else { return Ok(None) };
        let record = Arc::new(CachedRecord { id: record.id, embedding });
        self.cache.0.insert(cache_key, record.clone());
        Ok(Some(record))
    }

    /// Calls `look` with the embedding under `key`, if there is one. Does not read its record, and so caches nothing.
    pub(in crate::images) fn look_at<T>(
        &self,
        (uid, vector, key): (u64, VectorId, RecordKey),
        look: impl FnOnce(&[f32]) -> T,
    ) -> Result<Option<T>, StateError> {
        match self.cache.0.get(&(self.id, uid, vector, key)) {
            Some(cached) => Ok(Some(look(&cached.embedding))),
            None => Ok(embedding(&self.table, uid, vector, key)?.map(|embedding| look(&embedding))),
        }
    }
}

#[cfg(test)]
mod tests {
    use omma_common::vector::to_bytes;
    use omma_proto::internal::v1::StoredRecord;

    use super::*;
    use crate::format::{message_with_checksum, with_checksum};
    use crate::images::persist::keys;
    use crate::store::{Batch, Store};

    fn store_record(table: &Table, uid: u64, key: RecordKey, values: &[f32]) {
        let mut batch = Batch::default();
        let record = StoredRecord { id: format!("{uid}/{key}"), ..StoredRecord::default() };
        batch.insert(keys::record(uid, key), message_with_checksum(&record));
        batch.insert(keys::embedding(uid, 1, key), with_checksum(&to_bytes(values)));
        table.apply(batch).unwrap();
    }

    #[test]
    fn records_are_cached_by_table_collection_and_key() {
        let dir = tempfile::tempdir().unwrap();
        let store = Store::open(dir.path(), 1 << 20).unwrap();
        let cache = RecordCache::new(1 << 20);
        let (one, two) = (store.table("one").unwrap(), store.table("two").unwrap());
        store_record(&one, 1, 5, &[1.0]);
        store_record(&one, 2, 5, &[2.0]);
        store_record(&two, 1, 5, &[3.0]);
        let (in_one, in_two) = (cache.reader(&one), cache.reader(&two));
        let value = |reader: &RecordReader, uid, key| {
            reader.get(EmbeddingPlace { uid, vector: 1, record: key }, key).unwrap().map(|record| record.embedding[0])
        };
        for _ in 0..2 {
            assert_eq!(value(&in_one, 1, 5), Some(1.0));
            assert_eq!(value(&in_one, 2, 5), Some(2.0));
            assert_eq!(value(&in_two, 1, 5), Some(3.0));
            assert_eq!(value(&in_two, 2, 5), None);
        }
        one.remove_prefix(&keys::embedding(1, 1, 5)).unwrap();
        assert_eq!(value(&in_one, 1, 5), Some(1.0), "read without the store");
    }

    #[test]
    fn memory_is_bounded() {
        let dir = tempfile::tempdir().unwrap();
        let store = Store::open(dir.path(), 1 << 20).unwrap();
        let table = store.table("one").unwrap();
        let cache = RecordCache::new(64 << 10);
        let reader = cache.reader(&table);
        for key in 0..200 {
            store_record(&table, 1, key, &[0.5; 256]);
            assert_eq!(
                reader.get(EmbeddingPlace { uid: 1, vector: 1, record: key }, key).unwrap().unwrap().id,
                format!("1/{key}")
            );
        }
        assert!(cache.0.weight() <= 64 << 10);
        assert!((30..=60).contains(&cache.0.len()), "{} of 1.2 KB in 64", cache.0.len());
    }
}
