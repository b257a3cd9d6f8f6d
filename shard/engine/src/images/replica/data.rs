//! One generation of a replica's state: its key-value table, its indexes, and the bookkeeping for snapshot isolation.
//!
//! A *generation* is one complete copy of a replica's state. Installing a Raft snapshot starts a new generation. A
//! batch of writes is *published* when it becomes visible to reads. A *checkpoint* is a copy of a collection's indexes
//! on disk. An *outcome* is the result of a request, which is stored so that a retry gets the same response.

use std::collections::VecDeque;
use std::path::PathBuf;
use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::{Arc, Weak};
use std::time::Instant;

use omma_cluster::uid::{CollectionUid, HasUid};
use omma_common::ids::GroupId;
use omma_proto_internal::v1::{StoredCollection, StoredSlots};
use omma_raft::LogIndex;
use omma_raft::format::{read_message, read_u64, with_checksum};
use omma_raft::store::{Batch, Store, Table, TableView};
use parking_lot::Mutex;

use super::collections::Collections;
use super::digest_history::DigestHistory;
use super::generations::{checkpoint_dir, state_table};
use super::preload::PreloadedIndexes;
use super::recent_events::RecentEvents;
use crate::error::StateError;
use crate::images::IndexingConfig;
use crate::images::indexes::cache::{CacheNamespace, ValueKey};
use crate::images::indexes::checkpoint;
use crate::images::indexes::vector::VectorIndex;
use crate::images::store::slots::Slots;
use crate::images::store::{keys, outcomes};

/// One generation of a replica's state. Installing a snapshot begins a new generation.
pub(in crate::images) struct ReplicaData {
    pub(in crate::images) generation: u64,
    /// When the indexes had been recovered.
    pub(in crate::images) opened_at: Instant,
    pub(in crate::images) config: IndexingConfig,
    /// Holds the documents, collections, request outcomes and Raft state.
    pub(in crate::images) table: Table,
    /// The directory of this generation's checkpoints.
    pub(in crate::images) checkpoint_dir: PathBuf,
    pub(in crate::images) collections: Collections,
    /// Held while a batch of entries is applied, from computing its changes until they are published.
    pub(in crate::images) apply_lock: Mutex<()>,
    /// The state that new reads see.
    pub(super) published: Mutex<PublishedState>,
    /// Removed embeddings that running reads may still need, oldest first.
    pub(super) retired: Mutex<VecDeque<RetiredValues>>,
    /// The replica's digests at recent log indexes, which are compared with other replicas to detect divergence.
    pub(in crate::images) digest_history: Mutex<DigestHistory>,
    /// The subscriptions that have recently received events.
    pub(in crate::images) recent_events: Mutex<RecentEvents>,
    /// This generation's namespace in the cache of image IDs and embeddings.
    pub(in crate::images) cache: CacheNamespace,
    /// Approximate size in bytes of the data removed from the table since its last compaction.
    pub(in crate::images) removed_bytes: AtomicU64,
    /// The number of calls of [`Self::require_erasure`].
    pub(in crate::images) removal_count: AtomicU64,
    /// The saved outcomes of requests at or before this log index are past their retry window, and are treated as
    /// deleted.
    pub(in crate::images) last_expired_log_index: AtomicU64,
}

/// The state as of the last published batch.
pub(super) struct PublishedState {
    pub(super) applied_index: LogIndex,
    /// Which hash slots of image IDs this group serves, and which of them resharding is moving.
    pub(super) slots: Arc<Slots>,
    /// A snapshot of the published table while the next batch is being written. `None` if the live table is current.
    pub(super) table: Option<TableView>,
    /// A reference count of the running reads, each of which holds a clone. A value that is removed during a read stays
    /// in its vector index until the read drops its clone.
    pub(super) read_guard: Arc<()>,
}

/// Removed values that stay in their vector indexes until all reads that hold `read_guard` have finished.
pub(super) struct RetiredValues {
    pub(super) read_guard: Weak<()>,
    pub(super) values: Vec<(Weak<VectorIndex>, ValueKey)>,
}

impl ReplicaData {
    /// Returns the log index up to which the outcomes of requests have expired.
    pub(in crate::images) fn last_expired_log_index(&self) -> LogIndex {
        LogIndex(self.last_expired_log_index.load(Ordering::Relaxed))
    }

    /// Opens or creates a generation, and recovers the indexes of its collections. Uses `preloaded` checkpoints if
    /// possible.
    pub(super) fn open(
        store: &Store,
        group: GroupId,
        generation: u64,
        config: &IndexingConfig,
        mut preloaded: PreloadedIndexes,
    ) -> Result<Self, StateError> {
        let table = state_table(store, group, generation)?;
        let applied_index = table
            .get(keys::APPLIED_INDEX)?
            .map_or(Ok(LogIndex::ZERO), |value| read_u64("index", &value).map(LogIndex))?;
        let slots = table
            .get(keys::SLOTS)?
            .map_or(Ok(StoredSlots::default()), |value| read_message("slots", &value))?;
        let removed_bytes = table
            .get(keys::REMOVED_BYTES)?
            .map_or(Ok(0), |value| read_u64("size of removed data", &value))?;
        let slots = Arc::new(Slots::from_stored(slots));

        let mut data = Self {
            generation,
            opened_at: Instant::now(),
            config: config.clone(),
            checkpoint_dir: checkpoint_dir(store.path(), group, generation),
            collections: Collections::default(),
            apply_lock: Mutex::default(),
            published: Mutex::new(PublishedState {
                applied_index,
                slots,
                table: None,
                read_guard: Arc::default(),
            }),
            retired: Mutex::default(),
            digest_history: Mutex::default(),
            recent_events: Mutex::new(RecentEvents::new(applied_index)),
            cache: config.record_cache.new_namespace(),
            removed_bytes: AtomicU64::new(removed_bytes),
            removal_count: AtomicU64::new(0),
            last_expired_log_index: AtomicU64::new(outcomes::initialize(&table)?.0),
            table,
        };

        checkpoint::remove_leftovers(&data.checkpoint_dir)?;
        for entry in data.table.scan_prefix(keys::COLLECTIONS) {
            let stored_collection: StoredCollection = read_message("collection", &entry?.1)?;
            if stored_collection.dropped {
                // Register the collection as dropped. `update` returns indexes to free, of which there are none yet.
                drop(data.collections.update([stored_collection]));
            } else {
                let checkpoint = preloaded.remove(&(generation, stored_collection.uid()));
                let indexes = data.open_indexes(&stored_collection, checkpoint)?;
                data.collections.insert(stored_collection, Arc::new(indexes));
            }
        }
        // These entries list the dropped collections whose records have all been removed.
        for entry in data.table.scan_prefix(keys::CLEARED_COLLECTIONS) {
            data.collections
                .mark_cleaned_up(CollectionUid(keys::trailing_u64(&entry?.0)?));
        }
        data.opened_at = Instant::now();
        Ok(data)
    }

    /// Records in `batch` that it removes users' data, so that the next erasure rewrites the replica's files. The
    /// caller holds the apply lock.
    pub(in crate::images) fn require_erasure(&self, batch: &mut Batch) {
        self.removal_count.fetch_add(1, Ordering::Relaxed);
        batch.remove(keys::ERASED);
    }

    /// Like [`Self::require_erasure`], for removals that the caller is about to write without the apply lock.
    pub(in crate::images) fn announce_removals(&self) -> Result<(), StateError> {
        let _apply_lock = self.apply_lock.lock();
        let mut batch = Batch::default();
        self.require_erasure(&mut batch);
        Ok(self.table.apply(batch)?)
    }

    /// Writes a batch, and adds `removed_bytes` to the count of removed data that triggers compaction. The caller holds
    /// the apply lock.
    pub(in crate::images) fn write_batch(&self, mut batch: Batch, removed_bytes: u64) -> Result<(), StateError> {
        if removed_bytes > 0 {
            let total = self.removed_bytes.fetch_add(removed_bytes, Ordering::Relaxed) + removed_bytes;
            batch.insert(keys::REMOVED_BYTES, with_checksum(&total.to_be_bytes()));
        }
        Ok(self.table.apply(batch)?)
    }
}
