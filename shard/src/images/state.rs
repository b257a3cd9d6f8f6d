//! The image state of one replica: opens it, replaces it by a snapshot, and reports its counters.

use std::any::Any;
use std::collections::HashMap;
use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::{Arc, Weak};
use std::time::{Duration, Instant};

use bytes::Bytes;
use omma_common::ids::GroupId;
use omma_proto::internal::v1::{StoredCollection, StoredSlotMove};
use parking_lot::{Mutex, RwLock};

use super::apply::digest;
use super::collection::ImagesConfig;
use super::persist::keys;
use super::persist::maintenance::Maintenance;
use super::persist::preload::Preloaded;
use super::replica_data::{
    ReplicaData, current_generation, remove_generation, remove_other_generations, state_table, switch_generation,
};
use super::transfer::backup_snapshot::BackupSnapshots;
use super::transfer::snapshot;
use crate::group::state_machine::{SnapshotChunks, StateError};
use crate::store::Store;

/// The images of one replica. Clones share them.
#[derive(Clone)]
pub struct ImageState {
    pub(super) inner: Arc<Inner>,
    _maintenance: Arc<Maintenance>,
}

pub(super) struct Inner {
    pub(super) group: GroupId,
    pub(super) store: Store,
    data: RwLock<Arc<ReplicaData>>,
    /// When this process last wrote a checkpoint.
    pub(super) checkpointed: Mutex<Option<Instant>>,
    /// Records received so far of the snapshot that is being installed.
    received: AtomicU64,
    /// Snapshots of running backups.
    pub(super) backup_snapshots: BackupSnapshots,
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
        let generation = current_generation(&store, group)?;
        remove_other_generations(&store, group, generation)?;
        let data = ReplicaData::open(&store, group, generation, config)?.open_collections(preloaded)?;
        let inner = Arc::new(Inner {
            group,
            store,
            data: RwLock::new(Arc::new(data)),
            checkpointed: Mutex::default(),
            received: AtomicU64::new(0),
            backup_snapshots: BackupSnapshots::default(),
        });
        let maintenance = Arc::new(Maintenance::start(inner.clone())?);
        Ok(Self { inner, _maintenance: maintenance })
    }

    pub(super) fn data(&self) -> Arc<ReplicaData> {
        self.inner.data()
    }

    /// A reference that tells whether clones of this state still exist, for example in running work.
    pub fn downgrade(&self) -> Weak<dyn Any + Send + Sync> {
        let inner: Weak<Inner> = Arc::downgrade(&self.inner);
        inner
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
        stats.thumbnail_bytes = stats.collections.iter().map(|c| c.thumbnail_bytes).sum();
        stats.received = self.inner.received.load(Ordering::Relaxed);
        stats.checkpoint_age = self.inner.checkpointed.lock().map(|at| at.elapsed());
        let live = data.collections.all_live();
        stats.checkpoint = live.iter().map(|c| keys::index_of(c.covered.lock().watermark)).min().unwrap_or(0);
        for collection in live {
            let index = collection.stats();
            stats.graph += index.graph as u64;
            stats.unindexed += index.unindexed as u64;
            stats.tombstones += index.removed as u64;
            stats.unsaved += index.graph.saturating_sub(collection.covered.lock().count) as u64;
        }
        stats
    }

    /// The slot move in which the group takes part, and the id of the latest move in which it took part.
    pub fn slot_move(&self) -> (Option<StoredSlotMove>, u64) {
        let slots = self.data().slots();
        (slots.current_move.clone(), slots.last_move_id)
    }

    /// Approximate memory of all indexes, in bytes.
    pub fn index_memory_bytes(&self) -> u64 {
        self.data().collections.all_live().iter().map(|c| c.memory_bytes()).sum()
    }

    /// Approximate memory of the indexes of one collection, in bytes.
    pub fn collection_memory_bytes(&self, uid: u64) -> u64 {
        self.data().collections.live(uid).map_or(0, |collection| collection.memory_bytes())
    }

    /// Most images of a collection that one of its graphs does not have yet: see [`omma_index::LiveIndex::backlog`].
    pub fn backlog(&self, uid: u64) -> usize {
        let vectors = self.data().collections.live(uid).map(|c| c.all_vectors()).unwrap_or_default();
        vectors.iter().map(|vector| vector.index.backlog()).max().unwrap_or(0)
    }

    /// A collection's named vectors and counts; `None` if this group's log has never named it.
    pub fn collection(&self, uid: u64) -> Option<StoredCollection> {
        self.data().collections.stored(uid)
    }
}

impl Inner {
    pub(super) fn data(&self) -> Arc<ReplicaData> {
        self.data.read().clone()
    }

    /// Writes a snapshot as the next generation, and switches to it. Reads use the old one until then.
    pub(super) fn install(&self, raft: &Bytes, chunks: SnapshotChunks) -> Result<(), StateError> {
        let Self { group, store, data, received, .. } = self;
        let (config, generation) = (self.data().config.clone(), self.data().generation + 1);
        remove_generation(store, *group, generation)?;
        received.store(0, Ordering::Relaxed);
        let written = snapshot::write(&state_table(store, *group, generation)?, raft, chunks, received);
        received.store(0, Ordering::Relaxed);
        written?;
        switch_generation(store, *group, generation)?;
        let installed = ReplicaData::open(store, *group, generation, &config)?.open_collections(Preloaded::new())?;
        let old = std::mem::replace(&mut *data.write(), Arc::new(installed));
        // Waits for readers of the old tables. If one takes too long, the next start removes the tables.
        let deadline = Instant::now() + Duration::from_secs(60);
        while Arc::strong_count(&old) > 1 && Instant::now() < deadline {
            std::thread::sleep(Duration::from_millis(5));
        }
        if Arc::strong_count(&old) == 1 {
            remove_generation(store, *group, old.generation)?;
        }
        Ok(())
    }
}
