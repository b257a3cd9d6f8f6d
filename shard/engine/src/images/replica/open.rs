//! Recovers the indexes of a collection at startup: loads the latest checkpoint, and replays later changes from the
//! replica's table in the key-value store.
//!
//! The *version* of a field value is the position in the Raft log of the write that stored it. The *watermark* of a
//! checkpoint is the version up to which it is complete. A *document* is a stored image, and its ID is the version of
//! the write that created it, so document IDs and versions can be compared with each other.

use std::cell::Cell;
use std::collections::{BTreeMap, BTreeSet, VecDeque};

use omma_cluster::schema::stored::filterable_field_ids;
use omma_cluster::schema::values;
use omma_cluster::uid::HasUid;
use omma_common::ids::FieldId;
use omma_index::MaintenanceContext;
use omma_index::attributes::AttributeIndex;
use omma_proto_internal::v1::{ChangedDocuments, StoredCollection, StoredValue};
use omma_raft::LogIndex;
use omma_raft::format::{damaged, read_message, read_u64};
use omma_raft::store::TableView;

use super::data::ReplicaData;
use crate::error::StateError;
use crate::images::indexes::checkpoint;
use crate::images::indexes::collection::{Indexes, insertion_position};
use crate::images::indexes::vector::VectorIndex;
use crate::images::store::documents::{DocumentReader, decode_embeddings, scan_field_values, schema_of};
use crate::images::store::keys::{self, Version};
use crate::images::{DocId, Document};
use crate::metrics::REPLAYED_IMAGES;

/// The approximate cost of looking up one document, relative to reading it in a sequential scan. The attribute index is
/// rebuilt with a scan if looking up each updated document would cost more.
const RELATIVE_LOOKUP_COST: u64 = 8;
/// A replay converts its vectors into an IVF segment after this many bytes. Doing so more often would delay the start
/// after a short replay, and leave thousands of small segments after a long one.
const REPLAYED_BYTES_PER_SEAL: usize = if cfg!(test) { 1 } else { 32 << 20 };

impl ReplicaData {
    /// Builds indexes that match the collection's data in the table. If the checkpoint is corrupt, they are rebuilt
    /// from scratch. `preloaded` holds the checkpoint's indexes if a background task has already loaded them.
    pub(super) fn open_indexes(
        &self,
        collection: &StoredCollection,
        preloaded: Option<Indexes>,
    ) -> Result<Indexes, StateError> {
        let uid = collection.uid();
        let mut indexes = match self.load_checkpoint(collection, preloaded) {
            Ok(restored) => restored,
            Err(error) => {
                tracing::warn!(collection_uid = uid.0, %error, "checkpoint unusable: rebuilding from records");
                checkpoint::remove(&self.checkpoint_dir, uid)?;
                Indexes::new(uid)
            }
        };

        let images = DocumentReader {
            table: &*self.table,
            collection,
        };
        for &field in images.schema().fields.keys() {
            let Some(config) = self.config.index_config(collection, field) else {
                continue;
            };
            let vector_index = indexes.get_or_create_vector_index(field, config)?;
            self.catch_up_vector(&images, field, &vector_index, vector_index.index.stats().watermark)?;
        }

        // Rebuild the attribute index if it contains a field that was dropped after the checkpoint.
        let is_dropped = |id| !images.schema().fields.contains_key(&id);
        if filterable_field_ids(schema_of(&indexes.collection_at_checkpoint)).any(is_dropped) {
            *indexes.attributes.get_mut() = AttributeIndex::default();
        }
        indexes.changes_since_checkpoint = catch_up_attributes(&images, indexes.attributes.get_mut())?.into();
        Ok(indexes)
    }

    /// Returns the indexes in the latest checkpoint, or empty indexes if there is none. Uses `preloaded` instead of
    /// reading the checkpoint if its configuration is still current.
    fn load_checkpoint(
        &self,
        collection: &StoredCollection,
        preloaded: Option<Indexes>,
    ) -> Result<Indexes, StateError> {
        let has_current_config = |indexes: &Indexes| {
            let vectors = indexes.vectors.read();
            vectors.iter().all(|(field, vector_index)| {
                Some(vector_index.index.config()) == self.config.index_config(collection, *field).as_ref()
            })
        };
        if let Some(indexes) = preloaded.filter(has_current_config) {
            return Ok(indexes);
        }

        match checkpoint::read(&self.checkpoint_dir, collection.uid())? {
            Some(checkpoint) => Ok(Indexes::restore(collection, &self.config, checkpoint)?),
            None => Ok(Indexes::new(collection.uid())),
        }
    }

    /// Replays into a vector index all removals, and all embeddings from version `watermark` on.
    ///
    /// The index requires ascending versions, but the table is ordered by document. The two orders agree for embeddings
    /// that were written when their document was created. Embeddings that were added later, for example by a backfill,
    /// are listed separately by version. This function merges the two sequences.
    fn catch_up_vector(
        &self,
        images: &DocumentReader<TableView>,
        field: FieldId,
        vector_index: &VectorIndex,
        watermark: Version,
    ) -> Result<(), StateError> {
        let table = images.table;
        let uid = images.collection.uid();
        for entry in table.range(keys::tombstone(uid, field, 0)..=keys::tombstone(uid, field, Version::MAX)) {
            vector_index.remove(keys::trailing_u64(&entry?.0)?);
        }

        let mut later_versions = VecDeque::new();
        for entry in table.range(keys::later_version(uid, field, 0)..=keys::later_version(uid, field, Version::MAX)) {
            let (key, value) = entry?;
            let version = keys::trailing_u64(&key)?;
            let doc = read_u64("document of a version", &value)?;
            vector_index.register_version(doc, version);
            if version >= watermark {
                later_versions.push_back((version, doc));
            }
        }

        let read_vectors = |version| vector_index.read_vectors(table, uid, field, version);
        let replayed_bytes = Cell::new(0);
        let insert = |doc, value: StoredValue| {
            vector_index.insert(doc, value.version, &decode_embeddings(&value.bytes)?);
            // Sealing bounds the memory of a long replay. The maintenance thread merges the segments later.
            replayed_bytes.set(replayed_bytes.get() + value.bytes.len());
            if replayed_bytes.get() >= REPLAYED_BYTES_PER_SEAL {
                replayed_bytes.set(0);
                vector_index.index.seal_if_full(&MaintenanceContext {
                    budget: &self.config.background,
                    is_memory_low: self.config.memory.is_half_full(),
                    ..MaintenanceContext::new(&read_vectors)
                })?;
            }
            if value.version > watermark {
                REPLAYED_IMAGES.inc();
            }
            Ok::<_, StateError>(())
        };
        let mut insert_later_versions_before = |end: Version| {
            while let Some((_, doc)) = later_versions.pop_front_if(|(version, _)| *version < end) {
                let value = images
                    .value(field, doc)?
                    .ok_or_else(|| damaged("version", "its value is missing"))?;
                insert(doc, value)?;
            }
            Ok::<_, StateError>(())
        };

        for entry in scan_field_values(table, uid, field, watermark) {
            let (doc, value) = entry?;
            // Values that were written after their document was created are inserted from `later_versions` instead.
            let was_written_with_document = value.version == doc;
            if was_written_with_document {
                insert_later_versions_before(doc)?;
                insert(doc, value)?;
            }
        }
        insert_later_versions_before(Version::MAX)
    }
}

/// Brings an attribute index from a checkpoint up to date. Returns the number of updates and removals logged in the
/// table.
fn catch_up_attributes(images: &DocumentReader<TableView>, index: &mut AttributeIndex) -> Result<u64, StateError> {
    let uid = images.collection.uid();
    let schema = images.schema();

    // Apply the removals, and collect the updated documents that the index contains, which are those up to its last
    // key. Newer documents are added in the last step, with their current attributes.
    let mut updated = BTreeSet::new();
    let mut change_count = 0;
    for entry in images
        .table
        .range(keys::changed_documents(uid, LogIndex::ZERO)..=keys::changed_documents(uid, LogIndex::MAX))
    {
        let changed: ChangedDocuments = read_message("changed documents", &entry?.1)?;
        change_count += (changed.updated.len() + changed.removed.len()) as u64;
        updated.extend(delta_decode(changed.updated).filter(|doc| Some(*doc) <= index.last_key()));
        for doc in delta_decode(changed.removed) {
            index.remove(doc);
            updated.remove(&doc);
        }
    }

    // Reload the updated documents, or start from an empty index if there are many.
    if updated.len() as u64 * RELATIVE_LOOKUP_COST > images.collection.image_count {
        *index = AttributeIndex::default();
        updated.clear();
    }
    index.clear_attributes(updated.iter().copied());
    for doc in updated {
        index.update(doc, &BTreeMap::new(), &images.attributes(doc)?);
    }

    // Add the documents that are newer than the index.
    let first_new = index.last_key().map_or(0, |last| last + 1);
    let fields: Vec<_> = filterable_field_ids(schema).collect();
    for document in images.scan(first_new, &fields) {
        let Document {
            doc, record, values, ..
        } = document?;
        index.insert_image(
            doc,
            &record.id,
            insertion_position(&record),
            &values::filterable_attributes(schema, &values),
        );
    }
    Ok(change_count)
}

/// Decodes document IDs that are stored as differences from their predecessors. Stops if the sum overflows.
fn delta_decode(deltas: Vec<u64>) -> impl Iterator<Item = DocId> {
    deltas.into_iter().scan(0, |doc: &mut DocId, delta| {
        *doc = doc.checked_add(delta)?;
        Some(*doc)
    })
}
