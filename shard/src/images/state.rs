//! The image state of one replica: applies committed commands and returns their outcomes.

use std::any::Any;
use std::collections::HashMap;
use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::{Arc, Weak};
use std::time::{Duration, Instant};

use bytes::Bytes;
use omma_common::ids::GroupId;
use omma_common::vector;
use omma_proto::internal::v1::{DigestMark, StoredCollection, StoredSlotMove};
use parking_lot::{Mutex, RwLock};

use super::backup_snapshot::BackupSnapshots;
use super::changes::{ChangedRecords, PendingChanges};
use super::collection::{Collection, ImagesConfig};
use super::contents::{Contents, current_generation, remove_generation, remove_other_generations, switch_generation};
use super::maintenance::Maintenance;
use super::records::payload;
use super::{create_time, digest, digest_history, keys, snapshot};
use crate::format::{damaged, seal, seal_message};
use crate::group::state_machine::{CommittedEntry, SnapshotChunks, StateError, StateMachine};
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
    contents: RwLock<Arc<Contents>>,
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
        let generation = current_generation(&store, group)?;
        remove_other_generations(&store, group, generation)?;
        let contents = Contents::open(&store, group, generation, config)?;
        let inner = Arc::new(Inner {
            group,
            store,
            contents: RwLock::new(Arc::new(contents)),
            checkpointed: Mutex::default(),
            received: AtomicU64::new(0),
            backup_snapshots: BackupSnapshots::default(),
        });
        let maintenance = Arc::new(Maintenance::start(inner.clone())?);
        Ok(Self { inner, _maintenance: maintenance })
    }

    pub(super) fn contents(&self) -> Arc<Contents> {
        self.inner.contents()
    }

    /// A reference that tells whether clones of this state still exist, for example in running work.
    pub fn downgrade(&self) -> Weak<dyn Any + Send + Sync> {
        let inner: Weak<Inner> = Arc::downgrade(&self.inner);
        inner
    }

    /// Counters for status and limits, all from one moment. Blocks while entries are applied.
    pub fn stats(&self) -> StateStats {
        let contents = self.contents();
        // Stops apply, so that applied index, counts and digest match.
        let apply_lock = contents.apply_lock.lock();
        let mut stats = StateStats {
            applied: contents.applied(),
            digest: digest::to_bytes(contents.collections.digest(&HashMap::new())).to_vec(),
            slot_move: contents.slots().current_move.clone(),
            collections: contents.collections.live_stored(),
            ..StateStats::default()
        };
        drop(apply_lock);
        stats.images = stats.collections.iter().map(|c| c.image_count).sum();
        stats.thumbnail_bytes = stats.collections.iter().map(|c| c.thumbnail_bytes).sum();
        stats.received = self.inner.received.load(Ordering::Relaxed);
        stats.checkpoint_age = self.inner.checkpointed.lock().map(|at| at.elapsed());
        let live = contents.collections.all_live();
        stats.checkpoint = live.iter().map(|c| keys::index_of(c.covered.lock().watermark)).min().unwrap_or(0);
        for collection in live {
            let index = collection.index.stats();
            stats.graph += index.graph as u64;
            stats.unindexed += index.unindexed as u64;
            stats.tombstones += index.removed as u64;
            stats.unsaved += index.graph.saturating_sub(collection.covered.lock().count) as u64;
        }
        stats
    }

    /// The slot move in which the group takes part, and the id of the latest move in which it took part.
    pub fn slot_move(&self) -> (Option<StoredSlotMove>, u64) {
        let slots = self.contents().slots();
        (slots.current_move.clone(), slots.last_move_id)
    }

    /// Approximate memory of all indexes, in bytes.
    pub fn index_memory_bytes(&self) -> u64 {
        self.contents().collections.all_live().iter().map(|c| c.index.memory_bytes() as u64).sum()
    }

    /// Images of a collection that are not in its graph yet.
    pub fn unindexed(&self, uid: u64) -> usize {
        self.contents().collections.live(uid).map_or(0, |c| c.index.unindexed())
    }
}

impl Inner {
    pub(super) fn contents(&self) -> Arc<Contents> {
        self.contents.read().clone()
    }
}

/// Inserts new records into the indexes, and creates the indexes of new collections.
pub(super) fn insert_into_indexes(
    contents: &Contents,
    collections: &HashMap<u64, StoredCollection>,
    records: &ChangedRecords,
) -> Result<(), StateError> {
    for ((uid, key), changed) in records {
        let stored = collections.get(uid).filter(|stored| !stored.dropped);
        let (Some((record, embedding)), Some(stored)) = (changed, stored) else { continue };
        let collection = match contents.collections.live(*uid) {
            Some(live) => live,
            None => {
                let new = Arc::new(Collection::new(*uid, contents.config.index(stored))?);
                // Its counts and digest follow once the records are stored: if that fails, the replica must not seem to
                // have diverged.
                let StoredCollection { uid, dimension, quantization, .. } = *stored;
                let empty = StoredCollection { uid, dimension, quantization, ..StoredCollection::default() };
                contents.collections.insert(empty, new.clone());
                new
            }
        };
        let embedding = vector::from_bytes(embedding).map_err(|e| damaged("command", e.to_string()))?;
        let inserted = create_time::inserted(record, *key);
        collection.attributes.write().insert_image(*key, &record.id, inserted, &record.attributes);
        collection.index.insert(*key, embedding);
    }
    Ok(())
}

impl StateMachine for ImageState {
    fn raft_state(&self) -> Result<Option<Bytes>, StateError> {
        payload(&self.contents().table, keys::RAFT, "Raft's state")
    }

    fn apply(&self, entries: Vec<CommittedEntry>, raft: Bytes) -> Result<Vec<Bytes>, StateError> {
        let contents = self.contents();
        let Some(last) = entries.last().map(|e| e.index) else { return Ok(Vec::new()) };
        let _apply_lock = contents.apply_lock.lock();
        let mut changes = PendingChanges::new(&contents);
        let (mut outcomes, mut digests) = (Vec::with_capacity(entries.len()), Vec::new());
        for entry in &entries {
            outcomes.push(match &entry.command {
                Some(command) => changes.add_command(entry.index, command)?,
                None => Bytes::new(),
            });
            if digest_history::is_digest_index(entry.index) {
                let digest = digest::to_bytes(contents.collections.digest(&changes.collections));
                digests.push(DigestMark { applied_index: entry.index, digest });
            }
        }
        let PendingChanges { mut batch, records, collections, slots, forgotten, removed_bytes, .. } = changes;
        for (uid, collection) in &collections {
            batch.insert(keys::collection(*uid), seal_message(collection));
        }
        batch.insert(keys::RAFT, seal(&raft));
        batch.insert(keys::APPLIED, seal(&last.to_be_bytes()));
        let removed: Vec<_> = records.iter().filter(|(_, changed)| changed.is_none()).map(|(at, _)| *at).collect();

        // Reads that run meanwhile notice that slots change, or that records are removed.
        let _slots_change = (!Arc::ptr_eq(&slots, &contents.slots())).then(|| contents.slots_version.change());
        let _removal = (!removed.is_empty()).then(|| contents.removals.change());
        // New records enter the index before the table; old ones leave it afterwards. A search that finds neither the
        // old nor the new record of an image knows that it raced with this change, and tries again.
        insert_into_indexes(&contents, &collections, &records)?;
        contents.apply_removing(batch, removed_bytes)?;
        contents.applied.store(last, Ordering::Release);
        for (uid, key) in &removed {
            if let Some(collection) = contents.collections.live(*uid) {
                // Attributes first: a filtered search that misses a removed record then notices the removal.
                collection.attributes.write().remove(*key);
                collection.index.remove(*key);
            }
        }
        contents.collections.update(collections.into_values());
        *contents.slots.write() = slots;
        contents.forgotten.store(forgotten, Ordering::Relaxed);
        contents.digest_history.lock().add(digests);
        Ok(outcomes)
    }

    fn flush(&self) -> Result<(), StateError> {
        Ok(self.inner.store.flush()?)
    }

    fn snapshot(&self) -> Result<(Bytes, SnapshotChunks), StateError> {
        let contents = self.contents();
        let raft = self.raft_state()?.unwrap_or_default();
        Ok((raft, snapshot::read(&contents)))
    }

    fn install(&self, raft: Bytes, chunks: SnapshotChunks) -> Result<(), StateError> {
        let Inner { group, store, contents, received, .. } = &*self.inner;
        let (config, generation) = (self.contents().config.clone(), self.contents().generation + 1);
        remove_generation(store, *group, generation)?;
        received.store(0, Ordering::Relaxed);
        let written = snapshot::write(store, *group, generation, &raft, chunks, received);
        received.store(0, Ordering::Relaxed);
        written?;
        switch_generation(store, *group, generation)?;
        let installed = Arc::new(Contents::open(store, *group, generation, &config)?);
        let old = std::mem::replace(&mut *contents.write(), installed);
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
