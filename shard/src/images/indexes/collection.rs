//! The indexes of one collection.

use std::collections::{BTreeMap, VecDeque};
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, AtomicUsize, Ordering};
use std::time::Duration;

use omma_common::ids::FieldId;
use omma_index::attributes::{AttributeIndex, Inserted};
use omma_index::{IndexConfig, IndexError, IndexStats, LiveIndex};
use omma_proto::internal::v1::{StoredCollection, StoredRecord};
use parking_lot::{Mutex, RwLock};

use super::changes::Deferred;
use super::checkpoint::{Checkpoint, CheckpointExtent};
use super::checkpoint_store;
use super::config::ImagesConfig;
use super::vector::VectorIndex;

/// What makes a collection searchable.
#[derive(Default)]
pub(crate) struct Indexes {
    pub(in crate::images) uid: u64,
    /// The client as which it takes turns in maintenance; 0 while that is unknown.
    pub(in crate::images) tenant: AtomicU64,
    /// A field gets its index with its first embedding.
    pub(in crate::images) vectors: RwLock<BTreeMap<FieldId, Arc<VectorIndex>>>,
    /// It lacks the `deferred` changes: see [`Indexes::attributes_as_of`].
    pub(in crate::images) attributes: RwLock<AttributeIndex>,
    /// Its latest known size.
    attribute_bytes: AtomicUsize,
    /// The oldest first.
    pub(in crate::images) deferred: Mutex<VecDeque<Deferred>>,
    /// What the newest checkpoint covers.
    pub(in crate::images) covered: Mutex<CheckpointExtent>,
    /// Approximate number of documents under [`keys::changed_documents`](crate::images::store::keys::changed_documents).
    pub(in crate::images) changed: AtomicU64,
    /// The collection at the time of the checkpoint that this was read from.
    pub(in crate::images) restored: StoredCollection,
}

impl Indexes {
    /// Those of an empty collection.
    pub(in crate::images) fn new(uid: u64) -> Self {
        Self { uid, ..Self::default() }
    }

    /// Reads a checkpoint into memory, without the graphs of fields that `stored` lacks. If its attribute index is unusable, that
    /// index begins empty.
    pub(in crate::images) fn restore(
        stored: &StoredCollection,
        config: &ImagesConfig,
        from: Checkpoint,
    ) -> Result<Self, IndexError> {
        let (
            uid,
            Checkpoint {
                covered,
                graphs,
                mut attributes,
                collection,
            },
        ) = (stored.uid, from);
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
            (
                attributes
                    .join()
                    .unwrap_or_else(|panic| std::panic::resume_unwind(panic)),
                vectors,
            )
        });
        let (vectors, attributes, covered) = (vectors?.into(), attributes.into(), covered.into());
        Ok(Self {
            uid,
            vectors,
            attributes,
            covered,
            restored: collection.unwrap_or_default(),
            ..Self::default()
        })
    }

    /// The index of a field, if it has one.
    pub(in crate::images) fn vector(&self, id: FieldId) -> Option<Arc<VectorIndex>> {
        self.vectors.read().get(&id).cloned()
    }

    /// The index of a field, or a new one. Only one thread at a time may call this.
    pub(in crate::images) fn vector_or_new(
        &self,
        id: FieldId,
        config: IndexConfig,
    ) -> Result<Arc<VectorIndex>, IndexError> {
        if let Some(known) = self.vector(id) {
            return Ok(known);
        }
        let new = Arc::new(VectorIndex::new(LiveIndex::new(config)?));
        self.vectors.write().insert(id, new.clone());
        Ok(new)
    }

    /// The indexes of all fields with embeddings.
    pub(in crate::images) fn all_vectors(&self) -> Vec<Arc<VectorIndex>> {
        self.vectors.read().values().cloned().collect()
    }

    /// Sizes of all vector indexes together.
    pub(in crate::images) fn stats(&self) -> IndexStats {
        self.all_vectors()
            .iter()
            .map(|vector| vector.index.stats())
            .fold(IndexStats::default(), |sum, one| IndexStats {
                graph: sum.graph + one.graph,
                unindexed: sum.unindexed + one.unindexed,
                removed: sum.removed + one.removed,
                ..sum
            })
    }

    /// Approximate memory of all indexes, with ids and attributes, in bytes.
    pub(in crate::images) fn memory_bytes(&self) -> u64 {
        let vectors: usize = self.all_vectors().iter().map(|vector| vector.memory_bytes()).sum();
        // This does not queue behind a writer that waits for a slow read, nor wait for the drop of a field.
        if let Some(attributes) = self.attributes.try_read_recursive_for(Duration::from_millis(50)) {
            self.attribute_bytes.store(attributes.memory_bytes(), Ordering::Relaxed);
        }
        (vectors + self.deferred_bytes() + self.attribute_bytes.load(Ordering::Relaxed)) as u64
    }

    /// Approximate memory that writing a checkpoint takes besides, in bytes.
    pub(in crate::images) fn checkpoint_bytes(&self) -> usize {
        /// The copy of one attribute, and the new number of the row.
        const PER_RECORD: usize = 40;
        let graphs = self
            .all_vectors()
            .iter()
            .map(|vector| vector.index.export_bytes())
            .max();
        let records = self.attributes.read().len();
        graphs.unwrap_or(0).max(records * PER_RECORD) + checkpoint_store::memory_bytes(self.memory_bytes() as usize)
    }
}

/// The position of an image in the order of insertion over all groups. It stays the same when the image gets another document
/// or moves to another group.
pub(in crate::images) fn inserted(record: &StoredRecord) -> Inserted {
    let hash = blake3::hash(record.id.as_bytes());
    let tie_break = hash
        .as_bytes()
        .first_chunk()
        .map_or(0, |bytes| u32::from_le_bytes(*bytes));
    Inserted {
        at: record.create_micros,
        tie_break: tie_break >> 1,
    }
}
