//! The in-memory indexes of one collection. A *checkpoint* is a copy of them on disk, from which a replica restarts.

use std::collections::{BTreeMap, VecDeque};
use std::path::Path;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, AtomicUsize, Ordering};
use std::time::Duration;

use omma_cluster::uid::{CollectionUid, HasUid};
use omma_common::ids::FieldId;
use omma_index::attributes::{AttributeIndex, InsertionPosition};
use omma_index::{IndexConfig, IndexError, IndexStats, LiveIndex};
use omma_proto_internal::v1::{StoredCollection, StoredRecord};
use parking_lot::{Mutex, RwLock};

use super::changes::DeferredBatch;
use super::checkpoint::{Checkpoint, CheckpointExtent, stored_segments};
use super::checkpoint_store;
use super::config::IndexingConfig;
use super::vector::VectorIndex;

/// How long measuring memory waits for the lock of the attribute index.
const MEASURE_LOCK_TIMEOUT: Duration = Duration::from_millis(50);

/// The attribute index and the vector indexes of one collection.
#[derive(Default)]
pub struct Indexes {
    pub(in crate::images) uid: CollectionUid,
    /// The tenant that owns the collection, used to share indexing time fairly; 0 until it is known.
    pub(in crate::images) tenant: AtomicU64,
    /// The vector index of each field. An index is created when its field gets its first embedding.
    pub(in crate::images) vectors: RwLock<BTreeMap<FieldId, Arc<VectorIndex>>>,
    /// The attribute index. It lacks the `deferred` updates; [`Indexes::attributes_as_of`] applies them first.
    pub(in crate::images) attributes: RwLock<AttributeIndex>,
    /// The last measured size of the attribute index.
    attribute_bytes: AtomicUsize,
    /// The batches that have not been applied to the attribute index yet, oldest first. Updates wait here, for
    /// example, while a slow read holds the lock of that index.
    pub(in crate::images) deferred: Mutex<VecDeque<DeferredBatch>>,
    /// What the newest checkpoint covers.
    pub(in crate::images) checkpoint_extent: Mutex<CheckpointExtent>,
    /// The value of [`Indexes::layout_digests`] for the newest checkpoint.
    pub(in crate::images) checkpoint_layout: Mutex<Vec<u64>>,
    /// Approximate number of updates and removals that a restart would have to replay on top of the latest checkpoint.
    pub(in crate::images) changes_since_checkpoint: AtomicU64,
    /// The collection as of the checkpoint from which these indexes were loaded; the default value if there was none.
    pub(in crate::images) collection_at_checkpoint: StoredCollection,
}

impl Indexes {
    /// Creates the indexes of an empty collection.
    pub(in crate::images) fn new(uid: CollectionUid) -> Self {
        Self { uid, ..Self::default() }
    }

    /// Loads a checkpoint into memory, skipping the indexes of fields that `stored_collection` no longer has.
    ///
    /// The attribute index is loaded on a second thread. If it is unusable, it starts empty.
    pub(in crate::images) fn restore(
        stored_collection: &StoredCollection,
        config: &IndexingConfig,
        checkpoint: Checkpoint,
    ) -> Result<Self, IndexError> {
        let uid = stored_collection.uid();
        let Checkpoint {
            extent: checkpoint_extent,
            graphs,
            mut attributes,
            collection,
            segments,
        } = checkpoint;
        let read_attributes = || {
            AttributeIndex::restore(&mut attributes).unwrap_or_else(|error| {
                tracing::warn!(collection_uid = uid.0, %error, "building the attribute index again from records");
                AttributeIndex::default()
            })
        };
        let read_graph = |(id, graph)| {
            let index_config = config.index_config(stored_collection, id)?;
            let index = LiveIndex::restore(index_config, graph, |segment_id| segments.open(segment_id));
            Some(index.map(|index| (id, Arc::new(VectorIndex::new(index)))))
        };

        let (attributes, vectors) = std::thread::scope(|scope| {
            let thread = scope.spawn(read_attributes);
            let vectors: Result<BTreeMap<_, _>, _> = graphs.into_iter().filter_map(read_graph).collect();
            let attributes = thread.join().unwrap_or_else(|panic| std::panic::resume_unwind(panic));
            (attributes, vectors)
        });

        let indexes = Self {
            uid,
            vectors: RwLock::new(vectors?),
            attributes: RwLock::new(attributes),
            checkpoint_extent: Mutex::new(checkpoint_extent),
            collection_at_checkpoint: collection.unwrap_or_default(),
            ..Self::default()
        };
        *indexes.checkpoint_layout.lock() = indexes.layout_digests();
        Ok(indexes)
    }

    /// The index of a field, if it has one.
    pub(in crate::images) fn vector_index(&self, id: FieldId) -> Option<Arc<VectorIndex>> {
        self.vectors.read().get(&id).cloned()
    }

    /// Returns the index of a field, creating it if needed. Must not be called concurrently.
    pub(in crate::images) fn get_or_create_vector_index(
        &self,
        id: FieldId,
        config: IndexConfig,
    ) -> Result<Arc<VectorIndex>, IndexError> {
        if let Some(existing) = self.vector_index(id) {
            return Ok(existing);
        }
        let new = Arc::new(VectorIndex::new(LiveIndex::new(config)?));
        self.vectors.write().insert(id, new.clone());
        Ok(new)
    }

    /// The indexes of all fields with embeddings.
    pub(in crate::images) fn vector_indexes(&self) -> Vec<Arc<VectorIndex>> {
        self.vectors.read().values().cloned().collect()
    }

    /// The [`LiveIndex::layout_digest`] of each vector index, in field order.
    pub(in crate::images) fn layout_digests(&self) -> Vec<u64> {
        self.vector_indexes()
            .iter()
            .map(|vector_index| vector_index.index.layout_digest())
            .collect()
    }

    /// The numbers of indexed, unindexed and removed embeddings, summed over all vector indexes.
    pub(in crate::images) fn stats(&self) -> IndexStats {
        let mut total = IndexStats::default();
        for vector_index in self.vector_indexes() {
            let stats = vector_index.index.stats();
            total.indexed += stats.indexed;
            total.unindexed += stats.unindexed;
            total.removed += stats.removed;
        }
        total
    }

    /// Approximate memory of all indexes, with IDs and attributes, in bytes.
    pub(in crate::images) fn memory_bytes(&self) -> u64 {
        let vectors: usize = self
            .vector_indexes()
            .iter()
            .map(|vector_index| vector_index.memory_bytes())
            .sum();
        // Measuring must not block for long. A recursive read lock is granted even if a writer is waiting. If a writer
        // holds the lock for long, as it does to drop a field, the last measured size is used.
        if let Some(attributes) = self.attributes.try_read_recursive_for(MEASURE_LOCK_TIMEOUT) {
            self.attribute_bytes.store(attributes.memory_bytes(), Ordering::Relaxed);
        }
        (vectors + self.deferred_bytes() + self.attribute_bytes.load(Ordering::Relaxed)) as u64
    }

    /// Approximate number of bytes that a new checkpoint in `folder` would write.
    pub(in crate::images) fn checkpoint_disk_bytes(&self, folder: &Path) -> usize {
        // An index is larger in memory than on disk, so its memory size is an upper bound.
        let mut bytes = self.memory_bytes() as usize;
        let Ok(stored) = stored_segments(folder, self.uid) else {
            return bytes;
        };
        for vector_index in self.vector_indexes() {
            let export = vector_index.index.export();
            for segment in export.sealed_segments().filter(|segment| stored.contains(segment.id())) {
                bytes = bytes.saturating_sub(segment.size_bytes());
            }
        }
        bytes
    }

    /// Approximate additional memory needed for a checkpoint that writes `disk_bytes`, in bytes.
    pub(in crate::images) fn checkpoint_memory_bytes(&self, disk_bytes: usize) -> usize {
        /// Exporting the attribute index holds a copy of one attribute, and a new row number, for each record.
        const BYTES_PER_RECORD: usize = 40;

        // The indexes are exported one at a time, so only the largest counts.
        let graph_bytes = self
            .vector_indexes()
            .iter()
            .map(|vector_index| vector_index.index.export_memory_bytes())
            .max()
            .unwrap_or(0);
        let attribute_bytes = self.attributes.read().len() * BYTES_PER_RECORD;
        graph_bytes.max(attribute_bytes) + checkpoint_store::write_memory_bytes(disk_bytes)
    }
}

/// The position of an image in the cluster-wide insertion order: its creation time, with a hash of its ID to break
/// ties.
///
/// The position does not change when the image is replaced or moves to another group.
pub(in crate::images) fn insertion_position(record: &StoredRecord) -> InsertionPosition {
    let hash = blake3::hash(record.id.as_bytes());
    let tie_break = hash
        .as_bytes()
        .first_chunk()
        .map_or(0, |bytes| u32::from_le_bytes(*bytes));
    InsertionPosition {
        time: record.create_micros,
        // The index keeps 31 bits of the hash.
        tie_break: tie_break >> 1,
    }
}
