//! Updates to the indexes of a collection, and the queue of deferred updates to its attribute index.
//!
//! A read holds the attribute index's lock while it evaluates a filter, and a client can send a filter that is slow. If
//! applying entries waited for that lock, every collection in the group would stall. Instead the updates are queued,
//! and the next read of the collection applies them first. Dropping a field is always deferred, because it scans the
//! attributes of all images.
//!
//! A *document* is a stored image. *Attributes* are the key-value pairs that filters test. Clients set most of them,
//! but a *field* of the collection's schema can also have its values indexed as attributes.
//!
//! The *table* is the keyspace of the node's key-value store in which a replica keeps its image records.

use omma_cluster::schema::built_in::ATTRIBUTES;
use omma_cluster::schema::values;
use omma_cluster::uid::CollectionUid;
use omma_common::file_attributes::Attributes;
use omma_common::ids::FieldId;
use omma_index::attributes::AttributeIndex;
use omma_proto_internal::v1::{StoredRecord, StoredValue};
use omma_raft::LogIndex;
use omma_raft::store::{Table, TableView};
use parking_lot::RwLockReadGuard;
use prost::Message;

use super::collection::{Indexes, insertion_position};
use crate::error::StateError;
use crate::images::store::documents::scan_field_values;
use crate::images::store::keys::{DocId, Version};

/// One update to the indexes of a collection.
pub(in crate::images) enum IndexChange {
    /// Adds a new document to the attribute index.
    Insert {
        doc: DocId,
        record: StoredRecord,
        attributes: Attributes,
    },
    /// Replaces a document's attributes in the attribute index.
    Update {
        doc: DocId,
        old: Attributes,
        new: Attributes,
    },
    /// Removes a document from the attribute index.
    Remove(DocId),
    /// Removes the attribute with this name from all documents, because its field was dropped.
    DropAttribute(String),
    /// Adds a value to the vector index of its field.
    AddEmbeddings {
        field: FieldId,
        doc: DocId,
        value: StoredValue,
    },
    /// Removes a value from the vector index of its field.
    RemoveEmbeddings { field: FieldId, version: Version },
}

/// The updates of one batch that have not been applied to the attribute index yet.
pub(in crate::images) struct DeferredBatch {
    /// The last log index of the batch.
    applied_index: LogIndex,
    changes: Vec<IndexChange>,
    /// A snapshot of the table after the batch. Present only if the batch drops a field, in which case
    /// [`Self::client_attributes_to_reindex`] reads it.
    table: Option<TableView>,
}

impl Indexes {
    /// Queues the updates of the batch that was just written to `table`.
    ///
    /// Returns `true` if the whole queue is cheap to apply, and `false` if any queued update drops a field.
    pub(in crate::images) fn enqueue_updates(
        &self,
        applied_index: LogIndex,
        changes: Vec<IndexChange>,
        table: &Table,
    ) -> bool {
        let drops_field = changes
            .iter()
            .any(|change| matches!(change, IndexChange::DropAttribute(_)));
        let table = drops_field.then(|| table.snapshot_view().into_pinned());

        let mut deferred = self.deferred.lock();
        deferred.push_back(DeferredBatch {
            applied_index,
            changes,
            table,
        });
        deferred.iter().all(|batch| !batch.drops_field())
    }

    /// Whether any queued update drops a field.
    pub(in crate::images) fn has_deferred_drop(&self) -> bool {
        self.deferred.lock().iter().any(DeferredBatch::drops_field)
    }

    /// Approximate memory of the queued updates, in bytes.
    pub(super) fn deferred_bytes(&self) -> usize {
        const OVERHEAD_BYTES_PER_ATTRIBUTE: usize = 128;

        let attribute_bytes = |attributes: &Attributes| -> usize {
            attributes
                .iter()
                .map(|(name, value)| OVERHEAD_BYTES_PER_ATTRIBUTE + name.len() + value.encoded_len())
                .sum()
        };
        let heap_bytes = |change: &IndexChange| match change {
            IndexChange::Insert { attributes, .. } => attribute_bytes(attributes),
            IndexChange::Update { old, new, .. } => attribute_bytes(old) + attribute_bytes(new),
            IndexChange::AddEmbeddings { value, .. } => value.bytes.len(),
            _ => 0,
        };

        let deferred = self.deferred.lock();
        deferred
            .iter()
            .flat_map(|batch| &batch.changes)
            .map(|change| size_of::<IndexChange>() + heap_bytes(change))
            .sum()
    }

    /// Whether any update up to log index `applied_index` is still queued.
    pub(in crate::images) fn has_deferred_updates(&self, applied_index: LogIndex) -> bool {
        self.deferred
            .lock()
            .front()
            .is_some_and(|batch| batch.applied_index <= applied_index)
    }

    /// Applies the queued updates up to log index `applied_index` to `attributes`, the write-locked attribute index.
    ///
    /// If the table cannot be read, the failed batch stays queued.
    pub(in crate::images) fn apply_deferred(
        &self,
        attributes: &mut AttributeIndex,
        applied_index: LogIndex,
    ) -> Result<(), StateError> {
        let pop_next = || {
            self.deferred
                .lock()
                .pop_front_if(|batch| batch.applied_index <= applied_index)
        };
        while let Some(batch) = pop_next() {
            let reindex_updates = match batch.client_attributes_to_reindex(self.uid) {
                Ok(reindex_updates) => reindex_updates,
                Err(error) => {
                    self.deferred.lock().push_front(batch);
                    return Err(error);
                }
            };
            apply_to_attribute_index(attributes, &batch.changes);
            apply_to_attribute_index(attributes, &reindex_updates);
        }
        Ok(())
    }

    /// Applies the queued updates up to log index `applied_index`, unless the attribute index is locked. Returns
    /// whether the index is now up to date.
    pub(in crate::images) fn try_apply_deferred_index_updates(
        &self,
        applied_index: LogIndex,
    ) -> Result<bool, StateError> {
        if !self.has_deferred_updates(applied_index) {
            return Ok(true);
        }
        let Some(mut attributes) = self.attributes.try_write() else {
            return Ok(false);
        };
        self.apply_deferred(&mut attributes, applied_index)?;
        Ok(true)
    }

    /// Applies the queued updates up to log index `applied_index`, and then read-locks the attribute index. The entries
    /// up to `applied_index` must already be visible to reads.
    pub(in crate::images) fn attributes_as_of(
        &self,
        applied_index: LogIndex,
    ) -> Result<RwLockReadGuard<'_, AttributeIndex>, StateError> {
        if self.has_deferred_updates(applied_index) {
            self.apply_deferred(&mut self.attributes.write(), applied_index)?;
        }
        Ok(self.attributes.read())
    }
}

impl DeferredBatch {
    fn drops_field(&self) -> bool {
        self.table.is_some()
    }

    /// Returns updates that restore client attributes that were removed along with a dropped field of the same name.
    ///
    /// Fields and attributes normally have different names, but a write that raced with the creation of a field may
    /// have set an attribute with the field's name. Dropping the field removes that name from the whole index, so the
    /// attribute has to be indexed again.
    fn client_attributes_to_reindex(&self, uid: CollectionUid) -> Result<Vec<IndexChange>, StateError> {
        let mut updates = Vec::new();
        for change in &self.changes {
            let (IndexChange::DropAttribute(name), Some(table)) = (change, &self.table) else {
                continue;
            };
            for entry in scan_field_values(table, uid, ATTRIBUTES, 0) {
                let (doc, value) = entry?;
                let mut attributes =
                    values::decode_attributes(&[(ATTRIBUTES, value.bytes)].into(), ATTRIBUTES).attributes;
                let Some(attribute) = attributes.remove_entry(name) else {
                    continue;
                };

                // Remove the attribute first, because a later change in the batch may already have added it again.
                updates.push(IndexChange::Update {
                    doc,
                    old: [attribute.clone()].into(),
                    new: Attributes::new(),
                });
                updates.push(IndexChange::Update {
                    doc,
                    old: Attributes::new(),
                    new: [attribute].into(),
                });
            }
        }
        Ok(updates)
    }
}

/// Applies `changes` to an attribute index, ignoring those for vector indexes.
fn apply_to_attribute_index(index: &mut AttributeIndex, changes: &[IndexChange]) {
    for change in changes {
        match change {
            IndexChange::Insert {
                doc,
                record,
                attributes,
            } => index.insert_image(*doc, &record.id, insertion_position(record), attributes),
            IndexChange::Update { doc, old, new } => index.update(*doc, old, new),
            IndexChange::Remove(doc) => index.remove(*doc),
            IndexChange::DropAttribute(name) => index.remove_attribute(name),
            IndexChange::AddEmbeddings { .. } | IndexChange::RemoveEmbeddings { .. } => {}
        }
    }
}
