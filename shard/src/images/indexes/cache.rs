//! Cache of decoded ids and embeddings, in bounded memory.
//!
//! A search ranks its candidates by their stored embeddings. Reading one from the store takes two look-ups of some
//! microseconds, most of them waits for memory in the tree of keys. For all candidates, that is more than the whole search
//! of the graph.
//!
//! A value never changes under its version. The cache does not know which snapshots have it: the caller checks that.

use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};

use omma_common::embeddings::Embeddings;
use omma_common::ids::FieldId;
use quick_cache::Weighter;
use quick_cache::sync::Cache;

use crate::images::store::keys::Version;

/// Bytes that an entry takes besides the id and the embedding: its key and slot, an `Arc`, three allocations.
const ENTRY_OVERHEAD_BYTES: usize = 160;
/// Assumed size of an entry in bytes, for the initial capacity.
const TYPICAL_ENTRY_BYTES: usize = 1024;

/// The parts of a record that a search needs.
#[derive(Debug, PartialEq)]
pub(crate) struct CachedRecord {
    pub(crate) id: String,
    pub(in crate::images) embeddings: Embeddings,
}

/// Id of the reader, uid of the collection, id of the field, and version of the value.
type CacheKey = (u64, u64, FieldId, Version);

#[derive(Debug, Clone)]
struct ByteWeighter;

impl Weighter<CacheKey, Arc<CachedRecord>> for ByteWeighter {
    fn weight(&self, _: &CacheKey, record: &Arc<CachedRecord>) -> u64 {
        (ENTRY_OVERHEAD_BYTES + record.id.capacity() + record.embeddings.memory_bytes()) as u64
    }
}

/// The cache that all states of a process share. Clones share it, too.
#[derive(Debug, Clone)]
pub struct RecordCache(Arc<Cache<CacheKey, Arc<CachedRecord>, ByteWeighter>>);

impl RecordCache {
    /// A cache of about `bytes` bytes. quick_cache decides which entries stay (S3-FIFO, Yang et al., 2023).
    pub fn new(bytes: usize) -> Self {
        Self(Arc::new(Cache::with_weighter(
            bytes / TYPICAL_ENTRY_BYTES,
            bytes as u64,
            ByteWeighter,
        )))
    }

    /// The part of the cache for one table. It shares no entries with other parts.
    pub(in crate::images) fn part(&self) -> CachePart {
        static NEXT_ID: AtomicU64 = AtomicU64::new(0);
        CachePart {
            cache: self.clone(),
            id: NEXT_ID.fetch_add(1, Ordering::Relaxed),
        }
    }
}

/// The uid of a collection, the id of a field, and the version of a value.
pub(in crate::images) type ValuePlace = (u64, FieldId, Version);

/// See [`RecordCache::part`].
#[derive(Clone)]
pub(in crate::images) struct CachePart {
    cache: RecordCache,
    id: u64,
}

impl CachePart {
    pub(in crate::images) fn get(&self, (uid, field, version): ValuePlace) -> Option<Arc<CachedRecord>> {
        self.cache.0.get(&(self.id, uid, field, version))
    }

    pub(in crate::images) fn insert(&self, (uid, field, version): ValuePlace, record: Arc<CachedRecord>) {
        self.cache.0.insert((self.id, uid, field, version), record);
    }

    pub(in crate::images) fn remove(&self, (uid, field, version): ValuePlace) {
        self.cache.0.remove(&(self.id, uid, field, version));
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn record() -> Arc<CachedRecord> {
        Arc::new(CachedRecord {
            id: "a".into(),
            embeddings: vec![0.0; 256].into(),
        })
    }

    #[test]
    fn parts_share_the_memory_but_no_entries() {
        let cache = RecordCache::new(1 << 20);
        let (ours, theirs) = (cache.part(), cache.part());
        ours.insert((1, 1, 1), record());
        assert!(ours.get((1, 1, 1)).is_some() && theirs.get((1, 1, 1)).is_none());
        ours.remove((1, 1, 1));
        assert!(ours.get((1, 1, 1)).is_none());
        (0..10_000).for_each(|version| [&ours, &theirs][version % 2].insert((1, 1, version as u64), record()));
        assert!((1 << 19..=1 << 20).contains(&cache.0.weight()), "{}", cache.0.weight());
    }
}
