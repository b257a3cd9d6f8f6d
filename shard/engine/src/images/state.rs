//! [`ImageState`], the handle to one replica's images, and the statistics that it reports.
//!
//! Image IDs hash to *slots*, and a *slot move* transfers some slots, with their images, to another shard group. A
//! *checkpoint* is a copy of a collection's indexes on disk. A *digest* is a checksum by which replicas are compared.
//!
//! The *table* is the keyspace of the node's key-value store in which a replica keeps its image records.

use std::any::Any;
use std::collections::HashMap;
use std::sync::atomic::Ordering;
use std::sync::{Arc, Weak};
use std::time::Duration;

use omma_cluster::schema::built_in::THUMBNAIL;
use omma_cluster::uid::CollectionUid;
use omma_common::ids::{FieldId, GroupId};
use omma_proto_internal::v1::{DigestAtIndex, StoredCollection, StoredSlotMove};
use omma_raft::LogIndex;
use omma_raft::store::Store;
use tokio::sync::oneshot;

use super::IndexingConfig;
use super::maintenance::erasure::Preparation;
use super::maintenance::{Maintenance, write_final_checkpoints};
use super::replica::data::ReplicaData;
use super::replica::preload::PreloadedIndexes;
use super::replica::{Replica, generations};
use super::store::outcomes::outcomes_between;
use super::store::writes::data_bytes;
use super::store::{digest, keys};
use crate::error::StateError;

/// A handle to the images of one replica. Clones share the same state; dropping the last clone stops the background
/// thread that maintains the indexes.
#[derive(Clone)]
pub struct ImageState {
    pub(super) replica: Arc<Replica>,
    pub(super) maintenance: Arc<Maintenance>,
}

/// Statistics of a replica's state.
#[derive(Debug, Clone, Default, PartialEq)]
pub struct StateStats {
    /// Log index of the last applied entry.
    pub applied_index: LogIndex,
    /// Number of live images in all collections.
    pub image_count: u64,
    /// Total size of all thumbnails, in bytes.
    pub thumbnail_bytes: u64,
    /// Digest of all records.
    pub digest: Vec<u8>,
    /// The slot move in which the group takes part, if any.
    pub slot_move: Option<StoredSlotMove>,
    /// Number of images in vector indexes, including tombstones.
    pub indexed_image_count: u64,
    /// Number of images not yet in a vector index.
    pub unindexed_count: u64,
    /// Number of removed images that are still in vector indexes.
    pub tombstone_count: u64,
    /// Log index up to which every collection has a checkpoint.
    pub checkpoint_log_index: LogIndex,
    /// Live collections.
    pub collections: Vec<StoredCollection>,
    /// Number of images added to vector indexes since the latest checkpoints.
    pub images_since_checkpoint: u64,
    /// Time since this process last wrote a checkpoint.
    pub checkpoint_age: Option<Duration>,
    /// Number of records received so far from the snapshot that is being installed; 0 if there is none.
    pub snapshot_records_received: u64,
}

impl ImageState {
    /// Opens the state of `group` in `store`, or creates an empty one, and starts its maintenance thread.
    ///
    /// # Errors
    /// Fails if the store cannot be read or is corrupt, or if the thread cannot be started.
    pub fn open(store: Store, group: GroupId, config: &IndexingConfig) -> Result<Self, StateError> {
        Self::open_preloaded(store, group, config, PreloadedIndexes::new())
    }

    /// Opens the state like [`ImageState::open`], using checkpoints that are already loaded.
    ///
    /// # Errors
    /// Fails like [`ImageState::open`].
    pub fn open_preloaded(
        store: Store,
        group: GroupId,
        config: &IndexingConfig,
        preloaded: PreloadedIndexes,
    ) -> Result<Self, StateError> {
        let replica = Arc::new(Replica::open(store, group, config, preloaded)?);
        let maintenance = Arc::new(Maintenance::start(replica.clone())?);
        Ok(Self { replica, maintenance })
    }

    /// Stops the maintenance of all `states`, and then saves their indexes for a quick restart. Blocks.
    pub fn close_all(states: Vec<Self>) {
        for state in &states {
            state.maintenance.stop();
        }
        let replicas: Vec<_> = states.into_iter().map(|state| state.replica).collect();
        write_final_checkpoints(&replicas);
    }

    /// Durably removes everything stored for `group`. Its state must not be in use.
    ///
    /// # Errors
    /// Fails if a table or a checkpoint cannot be removed.
    pub fn remove(store: &Store, group: GroupId) -> Result<(), StateError> {
        generations::remove_all(store, group)
    }

    /// Begins to erase everything that has been removed from the replica so far. The channel is closed without a result
    /// if the replica stops.
    pub fn prepare_erasure(&self) -> oneshot::Receiver<Preparation> {
        self.maintenance.prepare_erasure()
    }

    pub(super) fn data(&self) -> Arc<ReplicaData> {
        self.replica.data()
    }

    /// Returns a weak reference that tells whether any clone of this state still exists, for example in a running
    /// request.
    pub fn downgrade(&self) -> Weak<dyn Any + Send + Sync> {
        let replica: Weak<Replica> = Arc::downgrade(&self.replica);
        replica
    }

    /// Returns statistics for status reports and limits. Blocks while entries are being applied.
    pub fn stats(&self) -> StateStats {
        let data = self.data();

        // The lock ensures that the applied index, the counts and the digest are consistent.
        let apply_lock = data.apply_lock.lock();
        let no_pending_changes = HashMap::new();
        let mut stats = StateStats {
            applied_index: data.applied_index(),
            digest: digest::to_bytes(data.collections.digest(&no_pending_changes)).to_vec(),
            slot_move: data.slots().current_move.clone(),
            collections: data.collections.live_collections(),
            ..StateStats::default()
        };
        drop(apply_lock);

        stats.image_count = stats.collections.iter().map(|collection| collection.image_count).sum();
        stats.thumbnail_bytes = stats
            .collections
            .iter()
            .filter_map(|collection| collection.totals.get(&THUMBNAIL))
            .map(|totals| totals.bytes)
            .sum();
        stats.snapshot_records_received = self.replica.snapshot_records_received.load(Ordering::Relaxed);
        stats.checkpoint_age = self.replica.last_checkpoint_time.lock().map(|time| time.elapsed());

        let all_indexes = data.collections.all_indexes();
        // `checkpoint_extent` says what a collection's latest checkpoint covers: the Raft log up to the position
        // `watermark`, and `embedding_count` embeddings in its vector indexes.
        stats.checkpoint_log_index = all_indexes
            .iter()
            .map(|indexes| keys::log_index_of(indexes.checkpoint_extent.lock().watermark))
            .min()
            .unwrap_or_default();
        for collection in all_indexes {
            let index_stats = collection.stats();
            stats.indexed_image_count += index_stats.indexed as u64;
            stats.unindexed_count += index_stats.unindexed as u64;
            stats.tombstone_count += index_stats.removed as u64;
            stats.images_since_checkpoint += index_stats
                .indexed
                .saturating_sub(collection.checkpoint_extent.lock().embedding_count)
                as u64;
        }
        stats
    }

    /// The digests at recent log indexes and at the current applied index, oldest first.
    pub fn digest_history(&self) -> Vec<DigestAtIndex> {
        let data = self.data();
        // The lock ensures that the digest belongs to the applied index.
        let _apply_lock = data.apply_lock.lock();
        let mut digests: Vec<DigestAtIndex> = data.digest_history.lock().0.iter().cloned().collect();
        let no_pending_changes = HashMap::new();
        let digest = digest::to_bytes(data.collections.digest(&no_pending_changes));
        digests.push(DigestAtIndex {
            applied_index: data.applied_index().0,
            digest,
        });
        digests
    }

    /// Whether the group still stores the result (*outcome*) of any request at `log_index` or earlier. Outcomes are
    /// stored so that a retry gets the same response.
    ///
    /// # Errors
    /// Fails if the table cannot be read.
    pub fn has_outcomes_up_to(&self, log_index: LogIndex) -> Result<bool, StateError> {
        let data = self.data();
        let oldest = outcomes_between(&data.table, data.last_expired_log_index(), log_index).next();
        Ok(oldest.transpose()?.is_some())
    }

    /// The slot move in which the group takes part, and the ID of the latest move in which it took part.
    pub fn slot_move(&self) -> (Option<StoredSlotMove>, u64) {
        let slots = self.data().slots();
        (slots.current_move.clone(), slots.last_move_id)
    }

    /// Approximate memory of all indexes, in bytes.
    pub fn index_memory_bytes(&self) -> u64 {
        self.data()
            .collections
            .all_indexes()
            .iter()
            .map(|indexes| indexes.memory_bytes())
            .sum()
    }

    /// Approximate memory of the indexes of one collection, in bytes.
    pub fn collection_memory_bytes(&self, uid: CollectionUid) -> u64 {
        self.data()
            .collections
            .indexes(uid)
            .map_or(0, |collection| collection.memory_bytes())
    }

    /// The measured recall of each vector index of a collection. Indexes without a measurement are omitted.
    pub fn measured_recalls(&self, uid: CollectionUid) -> Vec<(FieldId, f32)> {
        let Some(indexes) = self.data().collections.indexes(uid) else {
            return Vec::new();
        };
        let vectors = indexes.vectors.read().clone();
        vectors
            .iter()
            .filter_map(|(field, vector_index)| Some((*field, vector_index.index.recall()?)))
            .collect()
    }

    /// Approximate size of the images and events of one collection in the store, in bytes.
    pub fn collection_disk_bytes(&self, uid: CollectionUid) -> u64 {
        /// Approximate size of an image's ID, record and keys.
        const OVERHEAD_BYTES_PER_IMAGE: u64 = 256;

        self.collection(uid).map_or(0, |collection| {
            data_bytes(&collection) + collection.event_bytes + collection.image_count * OVERHEAD_BYTES_PER_IMAGE
        })
    }

    /// The indexing backlog of a collection: the largest number of unindexed images in any of its vector indexes.
    pub fn indexing_backlog(&self, uid: CollectionUid) -> usize {
        let vectors = self
            .data()
            .collections
            .indexes(uid)
            .map(|indexes| indexes.vector_indexes())
            .unwrap_or_default();
        vectors
            .iter()
            .map(|vector_index| vector_index.index.stats().unindexed)
            .max()
            .unwrap_or(0)
    }

    /// Whether updates to a collection's attribute index are queued in memory, because a slow read holds the index's
    /// lock, or because a dropped field has yet to be removed from the index.
    pub fn has_blocked_index_updates(&self, uid: CollectionUid) -> bool {
        let data = self.data();
        data.collections.indexes(uid).is_some_and(|indexes| {
            indexes.has_deferred_updates(data.applied_index())
                && (indexes.attributes.is_locked() || indexes.has_deferred_drop())
        })
    }

    /// Applies the queued updates to a collection's attribute index, unless a read holds its lock. May perform blocking
    /// I/O.
    ///
    /// # Errors
    /// Fails if the stored data cannot be read.
    pub fn try_apply_deferred_index_updates(&self, uid: CollectionUid) -> Result<(), StateError> {
        let data = self.data();
        if let Some(indexes) = data.collections.indexes(uid) {
            indexes.try_apply_deferred_index_updates(data.applied_index())?;
        }
        Ok(())
    }

    /// Sets the tenant that owns a collection, so that indexing time is shared fairly between tenants.
    pub fn set_tenant(&self, uid: CollectionUid, tenant: u64) {
        if let Some(indexes) = self.data().collections.indexes(uid) {
            indexes.tenant.store(tenant, Ordering::Relaxed);
        }
    }

    /// A collection's schema and counts, or `None` if this group has never seen it.
    pub fn collection(&self, uid: CollectionUid) -> Option<Arc<StoredCollection>> {
        self.data().collections.get(uid)
    }
}
