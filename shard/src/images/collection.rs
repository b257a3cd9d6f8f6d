//! A replica's collections in memory: counts, digests and indexes.

use std::collections::{BTreeMap, BTreeSet, HashMap};
use std::sync::Arc;

use omma_common::ids::VectorId;
use omma_proto::internal::v1::{StoredCollection, StoredVector};
use omma_proto::v1::Quantization;
use parking_lot::{Mutex, RwLock};

use super::apply::digest::{self, Digest};
use super::persist::checkpoint::{Checkpoint, CheckpointExtent};
use super::persist::checkpoint_store;
use super::persist::keys::RecordKey;
use super::persist::sixteen_bits::MIN_ROUNDED_DIMENSION;
use super::read::record_cache::RecordCache;
use super::vector_index::VectorIndex;
use crate::disk_space::DiskSpace;
use crate::group::state_machine::StateError;
use crate::memory::Memory;
use omma_index::attributes::AttributeIndex;
use omma_index::{IndexConfig, IndexError, IndexStats, LiveIndex};

/// Default size of the cache of recently read records, in bytes.
const DEFAULT_RECORD_CACHE_BYTES: usize = 16 << 20;

/// Settings of a replica's image state.
#[derive(Debug, Clone)]
pub struct ImagesConfig {
    /// Precision of the vectors in the index; `None`: the default. The stored embeddings rank the hits.
    pub precision: Option<omma_index::Quantization>,
    /// Threads that build the graph of one collection while no search is running.
    pub index_threads: usize,
    /// Candidates that a search of a graph keeps: see [`omma_index::IndexConfig`].
    pub expansion_search: usize,
    /// Searches scan smaller collections instead of searching their graphs.
    pub exact_below: usize,
    /// Larger indexes keep codes: see [`omma_index::IndexConfig`].
    pub codes_above_bytes: usize,
    /// Size of the first parts of an index: see [`omma_index::IndexConfig`].
    pub part_rows: usize,
    /// Rebuilds and checkpoints wait while too little is free.
    pub memory: Memory,
    /// Checkpoints are written only while the disk has enough free space.
    pub disk_space: DiskSpace,
    /// Cache of recently read records, shared by all groups.
    pub record_cache: RecordCache,
}

impl Default for ImagesConfig {
    fn default() -> Self {
        let IndexConfig { expansion_search, exact_below, codes_above_bytes, part_rows, .. } = IndexConfig::new(1);
        Self {
            precision: None,
            index_threads: crate::runtime::cores() + 1,
            expansion_search,
            exact_below,
            codes_above_bytes,
            part_rows,
            memory: Memory::default(),
            disk_space: DiskSpace::unchecked(),
            record_cache: RecordCache::new(DEFAULT_RECORD_CACHE_BYTES),
        }
    }
}

impl ImagesConfig {
    /// The configuration of the index of a collection's `vector`; `None` if it has no such vector.
    pub(super) fn index(&self, stored: &StoredCollection, vector: VectorId) -> Option<IndexConfig> {
        let dimension = stored.vectors.get(&vector)?.dimension as usize;
        let precision = match stored.quantization() {
            Quantization::Unspecified => self.precision.unwrap_or_default(),
            Quantization::I16 => omma_index::Quantization::I16,
            Quantization::I8 => omma_index::Quantization::I8,
        };
        let Self { index_threads: threads, expansion_search, exact_below, codes_above_bytes, part_rows, .. } = *self;
        Some(IndexConfig {
            quantization: precision,
            threads,
            expansion_search,
            exact_below,
            codes_above_bytes,
            part_rows,
            ..IndexConfig::new(dimension)
        })
    }
}

/// A collection that can be searched.
#[derive(Default)]
pub(crate) struct Collection {
    pub(super) uid: u64,
    /// A vector gets its index with its first embedding.
    pub(super) vectors: RwLock<BTreeMap<VectorId, Arc<VectorIndex>>>,
    pub(super) attributes: RwLock<AttributeIndex>,
    /// What the newest checkpoint covers.
    pub(super) covered: Mutex<CheckpointExtent>,
}

impl Collection {
    /// An empty collection.
    pub(super) fn new(uid: u64) -> Self {
        Self { uid, ..Self::default() }
    }

    /// Reads a checkpoint into memory, without the vectors that `stored` lacks. If its attribute index is unusable, that
    /// index begins empty.
    pub(super) fn restore(
        stored: &StoredCollection,
        config: &ImagesConfig,
        from: Checkpoint,
    ) -> Result<Self, IndexError> {
        let (uid, Checkpoint { covered, graphs, mut attributes, .. }) = (stored.uid, from);
        let read_attributes = || {
            AttributeIndex::restore(&mut attributes).unwrap_or_else(|error| {
                tracing::warn!(collection_uid = uid, %error, "building the attribute index again from records");
                AttributeIndex::default()
            })
        };
        let read_graph = |(id, graph)| {
            let index = LiveIndex::restore(config.index(stored, id)?, graph);
            Some(index.map(|index| (id, Arc::new(VectorIndex::new(index)))))
        };
        let (attributes, vectors) = std::thread::scope(|scope| {
            let attributes = scope.spawn(read_attributes);
            let vectors: Result<BTreeMap<_, _>, _> = graphs.into_iter().filter_map(read_graph).collect();
            (attributes.join().unwrap_or_else(|panic| std::panic::resume_unwind(panic)), vectors)
        });
        Ok(Self { uid, vectors: vectors?.into(), attributes: attributes.into(), covered: covered.into() })
    }

    /// The index of a named vector, if it has one.
    pub(super) fn vector(&self, id: VectorId) -> Option<Arc<VectorIndex>> {
        self.vectors.read().get(&id).cloned()
    }

    /// The index of a named vector, or a new one. Only one thread at a time may call this.
    pub(super) fn vector_or_new(&self, id: VectorId, config: IndexConfig) -> Result<Arc<VectorIndex>, IndexError> {
        if let Some(known) = self.vector(id) {
            return Ok(known);
        }
        let new = Arc::new(VectorIndex::new(LiveIndex::new(config)?));
        self.vectors.write().insert(id, new.clone());
        Ok(new)
    }

    /// The indexes of all named vectors.
    pub(super) fn all_vectors(&self) -> Vec<Arc<VectorIndex>> {
        self.vectors.read().values().cloned().collect()
    }

    /// Sizes of all vector indexes together.
    pub(super) fn stats(&self) -> IndexStats {
        self.all_vectors().iter().map(|vector| vector.index.stats()).fold(IndexStats::default(), |sum, one| {
            IndexStats {
                graph: sum.graph + one.graph,
                unindexed: sum.unindexed + one.unindexed,
                removed: sum.removed + one.removed,
                ..sum
            }
        })
    }

    /// Approximate memory of all indexes, with ids and attributes, in bytes.
    pub(super) fn memory_bytes(&self) -> u64 {
        let vectors: usize = self.all_vectors().iter().map(|vector| vector.memory_bytes()).sum();
        (vectors + self.attributes.read().memory_bytes()) as u64
    }

    /// Approximate memory that writing a checkpoint takes besides, in bytes.
    pub(super) fn checkpoint_bytes(&self) -> usize {
        /// The copy of one attribute, and the new number of the row.
        const PER_RECORD: usize = 40;
        let graphs = self.all_vectors().iter().map(|vector| vector.index.export_bytes()).max();
        let records = self.attributes.read().len();
        graphs.unwrap_or(0).max(records * PER_RECORD) + checkpoint_store::memory_bytes(self.memory_bytes() as usize)
    }

    /// Removes a record, or an embedding with a late key, from all indexes.
    pub(super) fn remove(&self, key: RecordKey) {
        // Attributes first: a filtered search that misses a removed record then notices the removal.
        self.attributes.write().remove(key);
        self.vectors.read().values().for_each(|vector| vector.remove(key));
    }
}

/// What is stored of a dropped collection.
pub(super) fn dropped(uid: u64) -> StoredCollection {
    StoredCollection { uid, dropped: true, ..StoredCollection::default() }
}

/// Size of a collection's embeddings and thumbnails.
pub(super) fn data_bytes(stored: &StoredCollection) -> u64 {
    let bytes = |vector: &StoredVector| {
        let unpacked = vector.image_count * u64::from(vector.dimension) * size_of::<f32>() as u64 + vector.region_bytes;
        if vector.dimension as usize >= MIN_ROUNDED_DIMENSION { unpacked / 2 } else { unpacked }
    };
    stored.thumbnail_bytes + stored.vectors.values().map(bytes).sum::<u64>()
}

/// A collection that is not dropped.
struct Entry {
    stored: StoredCollection,
    /// `None` before its first image.
    live: Option<Arc<Collection>>,
}

#[derive(Default)]
struct CollectionTable {
    entries: BTreeMap<u64, Entry>,
    /// Uids of dropped collections. They are kept for ever, and nothing else of them: a write that arrives at any later time,
    /// for example from a coordinator that was paused, must not create its collection again.
    dropped: BTreeSet<u64>,
    /// Dropped collections whose records may still be stored.
    awaiting_cleanup: BTreeSet<u64>,
}

/// All collections that this group's log has ever named.
#[derive(Default)]
pub(super) struct Collections(RwLock<CollectionTable>);

impl Collections {
    pub(super) fn stored(&self, uid: u64) -> Option<StoredCollection> {
        let known = self.0.read();
        let stored = known.entries.get(&uid).map(|e| e.stored.clone());
        stored.or_else(|| known.dropped.contains(&uid).then(|| dropped(uid)))
    }

    /// Returns `None` if the collection is unknown or dropped.
    pub(super) fn live(&self, uid: u64) -> Option<Arc<Collection>> {
        self.0.read().entries.get(&uid).and_then(|e| e.live.clone())
    }

    /// Returns `None` if this group has never stored an image of the collection, and an error if the collection is
    /// dropped, which a caller with an old cluster map cannot know.
    pub(super) fn to_read(&self, uid: u64) -> Result<Option<Arc<Collection>>, StateError> {
        let known = self.0.read();
        match known.dropped.contains(&uid) {
            true => Err(StateError::Dropped),
            false => Ok(known.entries.get(&uid).and_then(|e| e.live.clone())),
        }
    }

    pub(super) fn all_live(&self) -> Vec<Arc<Collection>> {
        self.0.read().entries.values().filter_map(|e| e.live.clone()).collect()
    }

    /// Without dropped ones, in the order of their uids.
    pub(super) fn live_stored(&self) -> Vec<StoredCollection> {
        self.0.read().entries.values().map(|e| e.stored.clone()).collect()
    }

    /// Those of [`Collections::live_stored`], then the dropped ones.
    pub(super) fn all_stored(&self) -> Vec<StoredCollection> {
        let known = self.0.read();
        let live = known.entries.values().map(|e| e.stored.clone());
        live.chain(known.dropped.iter().map(|uid| dropped(*uid))).collect()
    }

    /// The digest of all records and events after the collections in `changed` replace the current ones.
    pub(super) fn digest(&self, changed: &HashMap<u64, StoredCollection>) -> Digest {
        let known = self.0.read();
        let unchanged = known.entries.values().map(|e| &e.stored).filter(|stored| !changed.contains_key(&stored.uid));
        let live = unchanged.chain(changed.values().filter(|stored| !stored.dropped));
        live.map(|stored| digest::from_bytes(&stored.digest) + digest::from_bytes(&stored.events_digest)).sum()
    }

    /// The indexes of a collection that is not dropped, or new ones. Its counts and digest follow once its records are
    /// stored: if that fails, the replica must not seem to have diverged.
    pub(super) fn live_or_new(&self, uid: u64) -> Arc<Collection> {
        self.live(uid).unwrap_or_else(|| {
            let (mut known, stored) = (self.0.write(), StoredCollection { uid, ..StoredCollection::default() });
            let entry = known.entries.entry(uid).or_insert(Entry { stored, live: None });
            entry.live.get_or_insert_with(|| Arc::new(Collection::new(uid))).clone()
        })
    }

    /// Adds a collection that is not dropped.
    pub(super) fn insert(&self, stored: StoredCollection, live: Arc<Collection>) {
        self.0.write().entries.insert(stored.uid, Entry { stored, live: Some(live) });
    }

    /// Dropped collections whose records may still be stored.
    pub(super) fn awaiting_cleanup(&self) -> Vec<u64> {
        self.0.read().awaiting_cleanup.iter().copied().collect()
    }

    /// Notes that no record of a dropped collection is stored any more.
    pub(super) fn cleared(&self, uid: u64) {
        self.0.write().awaiting_cleanup.remove(&uid);
    }

    /// Updates counts and digests, and frees the indexes of dropped collections and vectors.
    pub(super) fn update(&self, changed: impl IntoIterator<Item = StoredCollection>) {
        let mut known = self.0.write();
        for stored in changed {
            let (uid, before) = (stored.uid, known.entries.remove(&stored.uid));
            if stored.dropped {
                known.dropped.insert(uid);
                known.awaiting_cleanup.insert(uid);
            } else {
                let live = before.and_then(|e| e.live);
                live.iter().for_each(|live| live.vectors.write().retain(|id, _| stored.vectors.contains_key(id)));
                known.entries.insert(uid, Entry { stored, live });
            }
        }
    }
}
