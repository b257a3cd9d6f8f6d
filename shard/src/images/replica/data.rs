//! One generation of a replica's state.

use std::collections::VecDeque;
use std::path::PathBuf;
use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::{Arc, Weak};

use omma_common::ids::GroupId;
use omma_proto::internal::v1::{StoredCollection, StoredSlots};
use parking_lot::Mutex;

use super::collections::Collections;
use super::digest_history::DigestHistory;
use super::generations::{checkpoints_of, state_table};
use super::preload::Preloaded;
use super::recent_events::RecentEvents;
use crate::format::{open_message, open_u64, with_checksum};
use crate::group::state_machine::StateError;
use crate::images::ImagesConfig;
use crate::images::indexes::cache::{CachePart, ValuePlace};
use crate::images::indexes::checkpoint;
use crate::images::indexes::vector::VectorIndex;
use crate::images::store::slots::Slots;
use crate::images::store::{keys, outcomes};
use crate::store::{Batch, Store, Table, TableView};

/// One generation of a replica's state. Installing a snapshot begins a new generation.
pub(in crate::images) struct ReplicaData {
    pub(in crate::images) generation: u64,
    pub(in crate::images) config: ImagesConfig,
    /// Documents, collections, outcomes of requests, and what Raft stores.
    pub(in crate::images) table: Table,
    /// The folder of the checkpoints.
    pub(in crate::images) checkpoints: PathBuf,
    pub(in crate::images) collections: Collections,
    /// Held while entries are applied: from planning until the indexes are updated.
    pub(in crate::images) apply_lock: Mutex<()>,
    /// What reads see.
    pub(super) published: Mutex<Published>,
    /// Oldest first.
    pub(super) retired: Mutex<VecDeque<Retired>>,
    /// Digests at recent indexes.
    pub(in crate::images) digest_history: Mutex<DigestHistory>,
    pub(in crate::images) recent_events: Mutex<RecentEvents>,
    /// Ids and embeddings for searches.
    pub(in crate::images) cache: CachePart,
    /// Approximate size of what was removed from the table since its last compaction.
    pub(in crate::images) removed_bytes: AtomicU64,
    /// Outcomes of requests are forgotten up to this log index.
    pub(in crate::images) forgotten: AtomicU64,
}

/// The moment that new reads see.
pub(super) struct Published {
    pub(super) applied: u64,
    pub(super) slots: Arc<Slots>,
    /// The table at that moment, while a batch is written.
    pub(super) table: Option<TableView>,
    /// Each read of vector indexes has a clone.
    pub(super) lease: Arc<()>,
}

/// Values that are only left in their vector indexes for the reads that have a lease.
pub(super) struct Retired {
    pub(super) lease: Weak<()>,
    pub(super) values: Vec<(Weak<VectorIndex>, ValuePlace)>,
}

impl ReplicaData {
    /// Opens or creates a generation, with the indexes from `preloaded` where it has them.
    pub(super) fn open(
        store: &Store,
        group: GroupId,
        generation: u64,
        config: &ImagesConfig,
        mut preloaded: Preloaded,
    ) -> Result<Self, StateError> {
        let table = state_table(store, group, generation)?;
        let applied = table.get(keys::APPLIED)?.map_or(Ok(0), |v| open_u64("index", &v))?;
        let slots = table
            .get(keys::SLOTS)?
            .map_or(Ok(StoredSlots::default()), |v| open_message("slots", &v))?;
        let removed = table
            .get(keys::REMOVED)?
            .map_or(Ok(0), |v| open_u64("size of removed data", &v))?;
        let slots = Arc::new(Slots::from_stored(slots));
        let data = Self {
            generation,
            config: config.clone(),
            checkpoints: checkpoints_of(store.path(), group, generation),
            collections: Collections::default(),
            apply_lock: Mutex::default(),
            published: Mutex::new(Published {
                applied,
                slots,
                table: None,
                lease: Arc::default(),
            }),
            retired: Mutex::default(),
            digest_history: Mutex::default(),
            recent_events: Mutex::new(RecentEvents::new(applied)),
            cache: config.record_cache.part(),
            removed_bytes: AtomicU64::new(removed),
            forgotten: AtomicU64::new(outcomes::open_table(&table)?),
            table,
        };
        checkpoint::remove_leftovers(&data.checkpoints)?;
        for entry in data.table.prefix(keys::COLLECTIONS) {
            let stored: StoredCollection = open_message("collection", &entry?.1)?;
            if stored.dropped {
                drop(data.collections.update([stored]));
            } else {
                let live = Arc::new(data.open_indexes(&stored, preloaded.remove(&(generation, stored.uid)))?);
                data.collections.insert(stored, live);
            }
        }
        for entry in data.table.prefix(keys::CLEARED) {
            data.collections.cleared(keys::trailing_key(&entry?.0)?);
        }
        Ok(data)
    }

    /// Applies a batch that removes about `bytes` from the table. The caller holds the apply lock.
    pub(in crate::images) fn apply_removing(&self, mut batch: Batch, bytes: u64) -> Result<(), StateError> {
        if bytes > 0 {
            let total = self.removed_bytes.fetch_add(bytes, Ordering::Relaxed) + bytes;
            batch.insert(keys::REMOVED, with_checksum(&total.to_be_bytes()));
        }
        Ok(self.table.apply(batch)?)
    }
}
