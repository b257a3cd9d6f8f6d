//! Everything that a replica has of its images: the table, and the indexes of each collection. Opens it from disk.

use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};

use omma_common::ids::GroupId;
use omma_proto::internal::v1::{StoredCollection, StoredSlots};
use parking_lot::{Mutex, RwLock};

use super::apply::digest_history::DigestHistory;
use super::apply::{create_time, outcomes};
use super::collection::{Collection, Collections, ImagesConfig};
use super::persist::embeddings::{embeddings_from, late_keys};
use super::persist::preload::Preloaded;
use super::persist::records::records_from;
use super::persist::{checkpoint, keys};
use super::read::record_cache::RecordReader;
use super::sequence_lock::SequenceLock;
use super::state::ImageState;
use super::transfer::slots::Slots;
use crate::format::{open_message, open_u64, with_checksum};
use crate::group::state_machine::StateError;
use crate::metrics::REPLAYED_IMAGES;
use crate::store::{Batch, Store, Table};

/// Most old generations that a start looks for and removes. They remain if a reader takes longer than an install waits.
const MAX_STALE_GENERATIONS: u64 = 16;

/// One generation of a replica's state. Installing a snapshot begins a new generation.
pub(super) struct ReplicaData {
    pub(super) generation: u64,
    pub(super) config: ImagesConfig,
    /// Records, collections, outcomes of requests, and what Raft stores.
    pub(super) table: Table,
    /// The folder of the checkpoints.
    pub(super) checkpoints: PathBuf,
    pub(super) collections: Collections,
    /// Held while entries are applied: from planning until the indexes are updated.
    pub(super) apply_lock: Mutex<()>,
    pub(super) applied: AtomicU64,
    /// Digests at recent indexes.
    pub(super) digest_history: Mutex<DigestHistory>,
    pub(super) slots: RwLock<Arc<Slots>>,
    /// Changes with the slots. A read that sees it change may have missed images of slots that moved.
    pub(super) slots_version: SequenceLock,
    /// Changes when records are removed from the index and the table.
    pub(super) removals: SequenceLock,
    /// Reads ids and embeddings for searches.
    pub(super) record_reader: RecordReader,
    /// Approximate size of what was removed from the table since its last compaction.
    pub(super) removed_bytes: AtomicU64,
    /// Outcomes of requests are forgotten up to this log index.
    pub(super) forgotten: AtomicU64,
}

const CATALOG: &str = "catalog";
pub(super) const CHECKPOINTS: &str = "checkpoints";

fn state_name(group: GroupId, generation: u64) -> String {
    format!("state.{group}.{generation}")
}

/// The folder of a generation's checkpoints, within the folder of the `store`.
pub(super) fn checkpoints_of(store: &Path, group: GroupId, generation: u64) -> PathBuf {
    store.join(CHECKPOINTS).join(format!("{group}.{generation}"))
}

/// The generation in use.
pub(super) fn current_generation(store: &Store, group: GroupId) -> Result<u64, StateError> {
    let value = store.table(CATALOG)?.get(group.to_be_bytes())?;
    value.map_or(Ok(0), |v| open_u64("catalog entry", &v))
}

/// Makes `generation` the one in use, durably.
pub(super) fn switch_generation(store: &Store, group: GroupId, generation: u64) -> Result<(), StateError> {
    store.flush()?;
    store.table(CATALOG)?.insert(group.to_be_bytes(), with_checksum(&generation.to_be_bytes()))?;
    Ok(store.flush()?)
}

/// Removes everything that belongs to a generation.
pub(super) fn remove_generation(store: &Store, group: GroupId, generation: u64) -> Result<(), StateError> {
    store.drop_table(&state_name(group, generation))?;
    checkpoint::remove_folder(&checkpoints_of(store.path(), group, generation))
}

/// Removes all generations except `current`: interrupted installs leave the next one, slow readers leave old ones.
pub(super) fn remove_other_generations(store: &Store, group: GroupId, current: u64) -> Result<(), StateError> {
    let mut others = (current.saturating_sub(MAX_STALE_GENERATIONS)..current).chain([current + 1]);
    others.try_for_each(|generation| remove_generation(store, group, generation))
}

impl ImageState {
    /// Durably removes everything stored for `group`. Its state must not be in use.
    pub fn remove(store: &Store, group: GroupId) -> Result<(), StateError> {
        let generation = current_generation(store, group)?;
        remove_other_generations(store, group, generation)?;
        remove_generation(store, group, generation)?;
        store.table(CATALOG)?.remove(group.to_be_bytes())?;
        Ok(store.flush()?)
    }
}

/// Opens or creates the table of a generation.
pub(super) fn state_table(store: &Store, group: GroupId, generation: u64) -> Result<Table, StateError> {
    Ok(store.table(&state_name(group, generation))?)
}

impl ReplicaData {
    /// Opens or creates a generation, without its collections.
    pub(super) fn open(
        store: &Store,
        group: GroupId,
        generation: u64,
        config: &ImagesConfig,
    ) -> Result<Self, StateError> {
        let table = state_table(store, group, generation)?;
        let applied = table.get(keys::APPLIED)?.map_or(Ok(0), |v| open_u64("index", &v))?;
        let slots = table.get(keys::SLOTS)?.map_or(Ok(StoredSlots::default()), |v| open_message("slots", &v))?;
        let removed = table.get(keys::REMOVED)?.map_or(Ok(0), |v| open_u64("size of removed data", &v))?;
        Ok(Self {
            generation,
            config: config.clone(),
            checkpoints: checkpoints_of(store.path(), group, generation),
            collections: Collections::default(),
            apply_lock: Mutex::default(),
            applied: AtomicU64::new(applied),
            digest_history: Mutex::default(),
            slots: RwLock::new(Arc::new(Slots::from_stored(slots))),
            slots_version: SequenceLock::default(),
            removals: SequenceLock::default(),
            record_reader: config.record_cache.reader(&table),
            removed_bytes: AtomicU64::new(removed),
            forgotten: AtomicU64::new(outcomes::open_table(&table)?),
            table,
        })
    }

    /// Opens all collections, from `preloaded` where it has them.
    pub(super) fn open_collections(self, mut preloaded: Preloaded) -> Result<Self, StateError> {
        checkpoint::remove_leftovers(&self.checkpoints)?;
        for entry in self.table.prefix(keys::COLLECTIONS) {
            let stored: StoredCollection = open_message("collection", &entry?.1)?;
            if stored.dropped {
                self.collections.update([stored]);
            } else {
                let live = Arc::new(self.open_collection(&stored, &mut preloaded)?);
                self.collections.insert(stored, live);
            }
        }
        for entry in self.table.prefix(keys::CLEARED) {
            self.collections.cleared(keys::trailing_key(&entry?.0)?);
        }
        Ok(self)
    }

    /// Applies a batch that removes about `bytes` from the table. The caller holds the apply lock.
    pub(super) fn apply_removing(&self, mut batch: Batch, bytes: u64) -> Result<(), StateError> {
        if bytes > 0 {
            let total = self.removed_bytes.fetch_add(bytes, Ordering::Relaxed) + bytes;
            batch.insert(keys::REMOVED, with_checksum(&total.to_be_bytes()));
        }
        Ok(self.table.apply(batch)?)
    }

    /// The states of the slots.
    pub(super) fn slots(&self) -> Arc<Slots> {
        self.slots.read().clone()
    }

    pub(super) fn applied(&self) -> u64 {
        self.applied.load(Ordering::Acquire)
    }

    /// Opens a collection from its newest checkpoint, and adds the records that are newer, oldest first. If the
    /// checkpoint is damaged, the indexes begin empty.
    fn open_collection(&self, stored: &StoredCollection, preloaded: &mut Preloaded) -> Result<Collection, StateError> {
        let (uid, config) = (stored.uid, &self.config);
        let fits = |found: &Collection| {
            found.vectors.read().iter().all(|(id, v)| Some(v.index.config()) == config.index(stored, *id).as_ref())
        };
        let restore = || match checkpoint::read(&self.checkpoints, uid)? {
            Some(found) => Ok::<_, StateError>(Collection::restore(stored, config, found)?),
            None => Ok(Collection::new(uid)),
        };
        let mut collection = match preloaded.remove(&(self.generation, uid)).filter(fits).map_or_else(restore, Ok) {
            Ok(restored) => restored,
            Err(error) => {
                tracing::warn!(collection_uid = uid, %error, "checkpoint unusable: building the graph again from records");
                checkpoint::remove(&self.checkpoints, uid)?;
                Collection::new(uid)
            }
        };
        for entry in self.table.prefix(&keys::tombstones(uid)) {
            collection.remove(keys::trailing_key(&entry?.0)?);
        }
        for (id, config) in stored.vectors.keys().filter_map(|id| Some((*id, config.index(stored, *id)?))) {
            let vector = collection.vector_or_new(id, config)?;
            for entry in late_keys(&self.table, uid, id) {
                let (record, key) = entry?;
                vector.note_late_key(record, key);
            }
            // The checkpoint may end amid the regions of an image.
            let watermark = vector.index.stats().watermark;
            for entry in embeddings_from(&self.table, uid, id, watermark) {
                let (key, numbers) = entry?;
                vector.insert(key, key, &numbers);
                vector.shorten_if_due(&self.config.memory);
                if key > watermark {
                    REPLAYED_IMAGES.inc();
                }
            }
        }
        let attributes = collection.attributes.get_mut();
        for entry in records_from(&self.table, uid, attributes.last_key().map_or(0, |last| last + 1)) {
            let (key, record) = entry?;
            attributes.insert_image(key, &record.id, create_time::inserted(&record, key), &record.attributes);
        }
        Ok(collection)
    }
}
