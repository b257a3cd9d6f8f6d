//! A size-bounded cache of decoded image IDs and embeddings.
//!
//! A search rescores its candidates with their stored embeddings. Reading a candidate from the store takes two lookups
//! (ID and embeddings) of a few microseconds each, mostly spent on CPU cache misses. For all candidates together, that
//! costs more than the index search.
//!
//! Entries are keyed by *version*, the position in the Raft log of the write that stored the value. Each write has a
//! new version, so entries cannot become stale. The cache does not know which snapshots can see a version; the caller
//! checks that.
//!
//! The *table* is the keyspace of the node's key-value store in which a replica keeps its image records.

use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};

use omma_cluster::embeddings::Embeddings;
use omma_cluster::uid::CollectionUid;
use omma_common::ids::FieldId;
use quick_cache::Weighter;
use quick_cache::sync::Cache;

use crate::images::store::keys::Version;

/// Memory that an entry uses in addition to its ID and embeddings: its key, the cache's bookkeeping, an `Arc` and
/// three allocations.
const ENTRY_OVERHEAD_BYTES: usize = 160;
/// Assumed size of an entry in bytes, for the initial capacity.
const TYPICAL_ENTRY_BYTES: usize = 1024;

/// The parts of a record that a search needs.
#[derive(Debug, PartialEq)]
pub(crate) struct CachedRecord {
    pub id: String,
    pub(in crate::images) embeddings: Embeddings,
}

/// The ID of the [`CacheNamespace`], followed by a [`ValueKey`].
type CacheKey = (u64, CollectionUid, FieldId, Version);

#[derive(Debug, Clone)]
struct ByteWeighter;

impl Weighter<CacheKey, Arc<CachedRecord>> for ByteWeighter {
    fn weight(&self, _: &CacheKey, record: &Arc<CachedRecord>) -> u64 {
        (ENTRY_OVERHEAD_BYTES + record.id.capacity() + record.embeddings.memory_bytes()) as u64
    }
}

/// A cache that all replicas in a process share. Clones refer to the same cache.
#[derive(Debug, Clone)]
pub struct RecordCache(Arc<Cache<CacheKey, Arc<CachedRecord>, ByteWeighter>>);

impl RecordCache {
    /// Creates a cache of about `bytes` bytes. Eviction is left to `quick_cache` (S3-FIFO, Yang et al., 2023).
    pub fn new(bytes: usize) -> Self {
        Self(Arc::new(Cache::with_weighter(
            bytes / TYPICAL_ENTRY_BYTES,
            bytes as u64,
            ByteWeighter,
        )))
    }

    /// Creates a namespace for one replica's table. Namespaces share the cache's capacity, but no entries.
    pub(in crate::images) fn new_namespace(&self) -> CacheNamespace {
        static NEXT_ID: AtomicU64 = AtomicU64::new(0);
        CacheNamespace {
            cache: self.clone(),
            id: NEXT_ID.fetch_add(1, Ordering::Relaxed),
        }
    }
}

/// Identifies a value within one table.
pub(in crate::images) type ValueKey = (CollectionUid, FieldId, Version);

/// The entries of one table in a [`RecordCache`].
#[derive(Clone)]
pub(in crate::images) struct CacheNamespace {
    cache: RecordCache,
    id: u64,
}

impl CacheNamespace {
    pub(in crate::images) fn get(&self, (uid, field, version): ValueKey) -> Option<Arc<CachedRecord>> {
        self.cache.0.get(&(self.id, uid, field, version))
    }

    pub(in crate::images) fn insert(&self, (uid, field, version): ValueKey, record: Arc<CachedRecord>) {
        self.cache.0.insert((self.id, uid, field, version), record);
    }

    pub(in crate::images) fn remove(&self, (uid, field, version): ValueKey) {
        self.cache.0.remove(&(self.id, uid, field, version));
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const UID: CollectionUid = CollectionUid(1);

    fn record() -> Arc<CachedRecord> {
        Arc::new(CachedRecord {
            id: "a".into(),
            embeddings: vec![0.0; 256].into(),
        })
    }

    #[test]
    fn namespaces_share_the_memory_but_no_entries() {
        let cache = RecordCache::new(1 << 20);
        let ours = cache.new_namespace();
        let theirs = cache.new_namespace();
        ours.insert((UID, 1, 1), record());
        assert!(ours.get((UID, 1, 1)).is_some() && theirs.get((UID, 1, 1)).is_none());
        ours.remove((UID, 1, 1));
        assert!(ours.get((UID, 1, 1)).is_none());

        for version in 0..10_000 {
            let namespace = if version % 2 == 0 { &ours } else { &theirs };
            namespace.insert((UID, 1, version), record());
        }
        assert!((1 << 19..=1 << 20).contains(&cache.0.weight()), "{}", cache.0.weight());
    }
}
