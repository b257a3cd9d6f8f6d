//! The image state of one replica: opens it, and reports its counters.

use std::any::Any;
use std::collections::HashMap;
use std::sync::atomic::Ordering;
use std::sync::{Arc, Weak};
use std::time::Duration;

use omma_common::ids::{FieldId, GroupId};
use omma_common::schema::built_in::THUMBNAIL;
use omma_proto::internal::v1::{DigestMark, StoredCollection, StoredSlotMove};

use super::ImagesConfig;
use super::maintenance::Maintenance;
use super::replica::data::ReplicaData;
use super::replica::preload::Preloaded;
use super::replica::{Replica, generations};
use super::store::outcomes::between;
use super::store::writes::data_bytes;
use super::store::{digest, keys};
use crate::group::state_machine::StateError;
use crate::store::Store;

/// The images of one replica. Clones share them.
#[derive(Clone)]
pub struct ImageState {
    pub(super) replica: Arc<Replica>,
    _maintenance: Arc<Maintenance>,
}

/// Counters of a replica's state.
#[derive(Debug, Clone, Default, PartialEq)]
pub struct StateStats {
    /// Log index of the newest entry that is applied.
    pub applied: u64,
    /// Live images, over all collections.
    pub images: u64,
    /// Size of their thumbnails.
    pub thumbnail_bytes: u64,
    /// Digest of all records.
    pub digest: Vec<u8>,
    /// The slot move in which the group takes part, if any.
    pub slot_move: Option<StoredSlotMove>,
    /// Images in HNSW graphs, including tombstones.
    pub graph: u64,
    /// Images not yet in a graph.
    pub unindexed: u64,
    /// Removed images that are still in graphs.
    pub tombstones: u64,
    /// Log index up to which every collection has a checkpoint.
    pub checkpoint: u64,
    /// Live collections.
    pub collections: Vec<StoredCollection>,
    /// Images added to graphs since the newest checkpoints.
    pub unsaved: u64,
    /// Time since this process last wrote a checkpoint.
    pub checkpoint_age: Option<Duration>,
    /// Records received so far of the snapshot that is being installed; 0 if none is.
    pub received: u64,
}

impl ImageState {
    /// Opens the state of `group` in `store`, or creates an empty one, and starts its maintenance thread.
    pub fn open(store: Store, group: GroupId, config: &ImagesConfig) -> Result<Self, StateError> {
        Self::open_with(store, group, config, Preloaded::new())
    }

    /// As [`ImageState::open`], with checkpoints that are in memory already.
    pub(crate) fn open_with(
        store: Store,
        group: GroupId,
        config: &ImagesConfig,
        preloaded: Preloaded,
    ) -> Result<Self, StateError> {
        let replica = Arc::new(Replica::open(store, group, config, preloaded)?);
        let maintenance = Arc::new(Maintenance::start(replica.clone())?);
        Ok(Self {
            replica,
            _maintenance: maintenance,
        })
    }

    /// Durably removes everything stored for `group`. Its state must not be in use.
    pub fn remove(store: &Store, group: GroupId) -> Result<(), StateError> {
        generations::remove_all(store, group)
    }

    pub(super) fn data(&self) -> Arc<ReplicaData> {
        self.replica.data()
    }

    /// A reference that tells whether clones of this state still exist, for example in running work.
    pub fn downgrade(&self) -> Weak<dyn Any + Send + Sync> {
        let replica: Weak<Replica> = Arc::downgrade(&self.replica);
        replica
    }

    /// Counters for status and limits, all from one moment. Blocks while entries are applied.
    pub fn stats(&self) -> StateStats {
        let data = self.data();
        // Stops apply, so that applied index, counts and digest match.
        let apply_lock = data.apply_lock.lock();
        let mut stats = StateStats {
            applied: data.applied(),
            digest: digest::to_bytes(data.collections.digest(&HashMap::new())).to_vec(),
            slot_move: data.slots().current_move.clone(),
            collections: data.collections.live_stored(),
            ..StateStats::default()
        };
        drop(apply_lock);
        stats.images = stats.collections.iter().map(|c| c.image_count).sum();
        stats.thumbnail_bytes = stats
            .collections
            .iter()
            .filter_map(|c| c.totals.get(&THUMBNAIL))
            .map(|totals| totals.bytes)
            .sum();
        stats.received = self.replica.received.load(Ordering::Relaxed);
        stats.checkpoint_age = self.replica.last_checkpoint_time.lock().map(|at| at.elapsed());
        let live = data.collections.all_live();
        stats.checkpoint = live
            .iter()
            .map(|c| keys::index_of(c.covered.lock().watermark))
            .min()
            .unwrap_or(0);
        for collection in live {
            let index = collection.stats();
            stats.graph += index.graph as u64;
            stats.unindexed += index.unindexed as u64;
            stats.tombstones += index.removed as u64;
            stats.unsaved += index.graph.saturating_sub(collection.covered.lock().count) as u64;
        }
        stats
    }

    /// The digests at recent indexes and the current one, oldest first.
    pub fn digest_history(&self) -> Vec<DigestMark> {
        let data = self.data();
        // Stops apply, so that index and digest match.
        let _apply_lock = data.apply_lock.lock();
        let mut digests: Vec<DigestMark> = data.digest_history.lock().0.iter().cloned().collect();
        let digest = digest::to_bytes(data.collections.digest(&HashMap::new()));
        digests.push(DigestMark {
            applied_index: data.applied(),
            digest,
        });
        digests
    }

    /// Whether the group remembers an outcome from log index `until` or before.
    pub fn remembers_outcomes(&self, until: u64) -> Result<bool, StateError> {
        let data = self.data();
        let oldest = between(&data.table, data.forgotten.load(Ordering::Relaxed), until).next();
        Ok(oldest.transpose()?.is_some())
    }

    /// The slot move in which the group takes part, and the id of the latest move in which it took part.
    pub fn slot_move(&self) -> (Option<StoredSlotMove>, u64) {
        let slots = self.data().slots();
        (slots.current_move.clone(), slots.last_move_id)
    }

    /// Approximate memory of all indexes, in bytes.
    pub fn index_memory_bytes(&self) -> u64 {
        self.data()
            .collections
            .all_live()
            .iter()
            .map(|c| c.memory_bytes())
            .sum()
    }

    /// Approximate memory of the indexes of one collection, in bytes.
    pub fn collection_memory_bytes(&self, uid: u64) -> u64 {
        self.data()
            .collections
            .live(uid)
            .map_or(0, |collection| collection.memory_bytes())
    }

    /// The recall of each field of a collection whose index has measured that.
    pub(crate) fn recalls(&self, uid: u64) -> Vec<(FieldId, f32)> {
        let vectors = self
            .data()
            .collections
            .live(uid)
            .map(|own| own.vectors.read().clone())
            .unwrap_or_default();
        vectors
            .iter()
            .filter_map(|(field, vector)| Some((*field, vector.index.recall()?)))
            .collect()
    }

    /// Approximate size of the images and events of one collection in the store, in bytes.
    pub fn collection_disk_bytes(&self, uid: u64) -> u64 {
        /// An image's id, its record and its keys.
        const PER_IMAGE: u64 = 256;
        self.collection(uid).map_or(0, |own| {
            data_bytes(&own) + own.event_bytes + own.image_count * PER_IMAGE
        })
    }

    /// Most images of a collection that one of its graphs waits for.
    pub fn backlog(&self, uid: u64) -> usize {
        let vectors = self
            .data()
            .collections
            .live(uid)
            .map(|c| c.all_vectors())
            .unwrap_or_default();
        vectors.iter().map(|vector| vector.index.unindexed()).max().unwrap_or(0)
    }

    /// Whether changes of a collection wait in memory for a slow read of it, or for the drop of a field.
    pub(crate) fn has_deferred(&self, uid: u64) -> bool {
        let data = self.data();
        data.collections.live(uid).is_some_and(|indexes| {
            indexes.is_behind(data.applied()) && (indexes.attributes.is_locked() || indexes.has_deferred_drop())
        })
    }

    /// Makes those changes, unless a read is in the way. Blocks.
    pub(crate) fn try_catch_up(&self, uid: u64) -> Result<(), StateError> {
        let data = self.data();
        data.collections
            .live(uid)
            .map_or(Ok(()), |indexes| indexes.try_catch_up(data.applied()).map(drop))
    }

    /// Says whose a collection is, so that tenants take turns at the graphs.
    pub(crate) fn set_tenant(&self, uid: u64, tenant: u64) {
        self.data()
            .collections
            .live(uid)
            .inspect(|indexes| indexes.tenant.store(tenant, Ordering::Relaxed));
    }

    /// A collection's schema and counts; `None` if this group's log has never named it.
    pub fn collection(&self, uid: u64) -> Option<Arc<StoredCollection>> {
        self.data().collections.stored(uid)
    }
}
