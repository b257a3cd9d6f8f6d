//! Inserts, updates and removes the documents of one collection.
//!
//! Every change goes through [`CollectionWriter`], which keeps three things consistent: the key-value table, the
//! pending index updates, and the change log of a slot move.
//!
//! A *document* is a stored image. Image IDs hash to *slots*, and a *slot move* transfers some slots, with their
//! images, to another shard group. The *version* of a field value is the position in the Raft log of the write that
//! stored it. A value is *filterable* if the attribute index covers it.

use std::collections::HashSet;

use omma_cluster::schema::stored;
use omma_cluster::schema::values::{self, Values};
use omma_cluster::slot::slot_of;
use omma_cluster::uid::HasUid;
use omma_common::ids::FieldId;
use omma_proto_internal::v1::{SlotState, StoredCollection, StoredRecord, StoredValue, SubscriptionKey};
use omma_raft::format::with_checksum;
use omma_raft::store::StagedTable;
use prost::Message;

use crate::error::StateError;
use crate::images::indexes::changes::IndexChange;
use crate::images::store::documents::DocumentReader;
use crate::images::store::keys::{self, Version};
use crate::images::store::slots::Slots;
use crate::images::store::writes::{has_vector_index, remove_record, remove_value, write_record, write_value};
use crate::images::{DocId, Document, schema_of};

/// Approximate overhead in bytes of a table entry, excluding its value.
const ENTRY_OVERHEAD_BYTES: usize = 32;

/// Mutable access to one collection within a batch of pending changes.
pub(super) struct CollectionWriter<'w, 'a> {
    pub(super) collection: &'w mut StoredCollection,
    pub(super) staged: &'w mut StagedTable<'a>,
    pub(super) index_changes: &'w mut Vec<IndexChange>,
    /// The subscriptions (saved queries) whose events this batch changes.
    pub(super) subscriptions: &'w mut HashSet<SubscriptionKey>,
    pub(super) slots: &'w Slots,
    /// The approximate size of the removed data, which determines when the table is compacted.
    pub(super) removed_bytes: &'w mut u64,
}

impl<'a> CollectionWriter<'_, 'a> {
    /// A reader that sees the changes staged so far.
    pub(super) fn images(&self) -> DocumentReader<'_, StagedTable<'a>> {
        DocumentReader {
            table: self.staged,
            collection: self.collection,
        }
    }

    /// Looks up an image by ID, and loads all of its values.
    pub(super) fn find_document(&self, id: &str) -> Result<Option<Document>, StateError> {
        self.images().find(id, self.images().all_fields())
    }

    /// Creates a document. Its image ID must not be in use.
    pub(super) fn insert(&mut self, doc: DocId, record: StoredRecord, values: Values) {
        write_record(&mut self.staged.batch, self.collection, doc, &record);
        let attributes = values::filterable_attributes(schema_of(self.collection), &values);
        self.index_changes.push(IndexChange::Insert {
            doc,
            record,
            attributes,
        });

        // A document's ID is the version of the write that creates it, so it is also the version of its first values.
        for (field, bytes) in values {
            self.add_value(field, doc, StoredValue { version: doc, bytes });
        }
    }

    /// Removes a document. `old` must have been loaded with all of its values.
    pub(super) fn remove(&mut self, old: &Document) {
        remove_record(&mut self.staged.batch, self.collection, old.doc, &old.record);
        // A record has two table entries: the record itself, and the mapping from its image ID to its document ID.
        *self.removed_bytes += (2 * ENTRY_OVERHEAD_BYTES + old.record.id.len() + old.record.encoded_len()) as u64;
        self.index_changes.push(IndexChange::Remove(old.doc));

        for (field, value) in old.stored_values() {
            self.delete_value(field, old.doc, &value);
        }
    }

    /// Replaces the loaded values of `old` with `new`. Writes only the values that differ, and removes those not in
    /// `new`.
    ///
    /// If any filterable value changes, both `old` and `new` must contain all filterable values.
    pub(super) fn update(&mut self, old: &Document, version: Version, new: Values) {
        let differs = |field: &FieldId| old.values.get(field) != new.get(field);
        if new == old.values {
            return;
        }

        // The version is stored as an unsigned offset from the document ID.
        assert!(version >= old.doc, "a value must not be older than its document");

        let schema = schema_of(self.collection);
        if stored::filterable_field_ids(schema).any(|field| differs(&field)) {
            self.index_changes.push(IndexChange::Update {
                doc: old.doc,
                old: values::filterable_attributes(schema, &old.values),
                new: values::filterable_attributes(schema, &new),
            });
        }

        for (field, value) in old.stored_values().filter(|(field, _)| differs(field)) {
            self.delete_value(field, old.doc, &value);
        }
        for (field, bytes) in new.iter().filter(|(field, _)| differs(field)) {
            let bytes = bytes.clone();
            self.add_value(*field, old.doc, StoredValue { version, bytes });
        }
        self.log_change_for_move(version, &old.record.id);
    }

    /// Changes the external (client-assigned) version of a document. No index depends on it.
    pub(super) fn set_external_version(&mut self, old: &Document, version: Version, external_version: Option<u64>) {
        if external_version == old.record.external_version {
            return;
        }

        let record = StoredRecord {
            external_version,
            ..old.record.clone()
        };
        self.replace_record(old, version, &record);
    }

    /// Replaces the record of a document. `record` must not differ in anything that an index depends on.
    pub(super) fn replace_record(&mut self, old: &Document, version: Version, record: &StoredRecord) {
        assert!(
            record.id == old.record.id && record.create_micros == old.record.create_micros,
            "the attribute index holds the ID and the creation time, so they must not change"
        );

        remove_record(&mut self.staged.batch, self.collection, old.doc, &old.record);
        write_record(&mut self.staged.batch, self.collection, old.doc, record);
        self.log_change_for_move(version, &record.id);
    }

    /// Logs that an image was changed or removed, if a slot move is exporting the image's slot to another group.
    /// The move reads this log to resend images that changed after it copied them.
    ///
    /// New documents and tombstones need no entry, because the export finds them by their later positions in the log.
    pub(super) fn log_change_for_move(&mut self, version: Version, id: &str) {
        if let Some(current_move) = &self.slots.current_move
            && self.slots.state(slot_of(id)) == SlotState::Leaving
        {
            let key = keys::move_log_entry(current_move.move_id, self.collection.uid(), version);
            self.staged.batch.insert(key, with_checksum(id.as_bytes()));
        }
    }

    fn add_value(&mut self, field: FieldId, doc: DocId, value: StoredValue) {
        write_value(&mut self.staged.batch, self.collection, field, doc, &value);
        if has_vector_index(self.collection, field) {
            self.index_changes
                .push(IndexChange::AddEmbeddings { field, doc, value });
        }
    }

    fn delete_value(&mut self, field: FieldId, doc: DocId, value: &StoredValue) {
        remove_value(&mut self.staged.batch, self.collection, field, doc, value);
        *self.removed_bytes += (ENTRY_OVERHEAD_BYTES + value.bytes.len()) as u64;
        if has_vector_index(self.collection, field) {
            self.index_changes.push(IndexChange::RemoveEmbeddings {
                field,
                version: value.version,
            });
        }
    }
}
