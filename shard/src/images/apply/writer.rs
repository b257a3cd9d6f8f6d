//! Changes the documents of one collection: in the table, in its indexes, and for a move of their slots.

use std::collections::HashSet;

use omma_common::ids::FieldId;
use omma_common::schema::stored;
use omma_common::schema::values::{self, Values};
use omma_common::slot::slot_of;
use omma_proto::internal::v1::{SlotState, StoredCollection, StoredRecord, StoredValue, SubscriptionKey};
use prost::Message;

use crate::format::with_checksum;
use crate::group::state_machine::StateError;
use crate::images::indexes::changes::IndexChange;
use crate::images::store::documents::Images;
use crate::images::store::keys::{self, Version};
use crate::images::store::slots::Slots;
use crate::images::store::writes::{has_vector_index, remove_record, remove_value, write_record, write_value};
use crate::images::{DocId, Document, schema_of};
use crate::store::Staged;

/// Approximate size of an entry of the table besides its value.
const ENTRY_BYTES: usize = 32;

/// One collection after the changes so far.
pub(super) struct Writer<'w, 'a> {
    pub(super) collection: &'w mut StoredCollection,
    pub(super) staged: &'w mut Staged<'a>,
    pub(super) index_changes: &'w mut Vec<IndexChange>,
    pub(super) subscriptions: &'w mut HashSet<SubscriptionKey>,
    pub(super) slots: &'w Slots,
    pub(super) removed_bytes: &'w mut u64,
}

impl<'a> Writer<'_, 'a> {
    pub(super) fn images(&self) -> Images<'_, Staged<'a>> {
        Images {
            table: self.staged,
            collection: self.collection,
        }
    }

    /// The image with this id, with all its values.
    pub(super) fn find(&self, id: &str) -> Result<Option<Document>, StateError> {
        self.images().find(id, self.images().all_fields())
    }

    /// Creates a document. No other one may have its image id.
    pub(super) fn insert(&mut self, doc: DocId, record: StoredRecord, values: Values) {
        write_record(&mut self.staged.batch, self.collection, doc, &record);
        let attributes = values::filterable(schema_of(self.collection), &values);
        self.index_changes.push(IndexChange::Insert {
            doc,
            record,
            attributes,
        });
        values
            .into_iter()
            .for_each(|(field, bytes)| self.add_value(field, doc, StoredValue { version: doc, bytes }));
    }

    /// Removes a document that was read with all its values.
    pub(super) fn remove(&mut self, old: &Document) {
        remove_record(&mut self.staged.batch, self.collection, old.doc, &old.record);
        *self.removed_bytes += (2 * ENTRY_BYTES + old.record.id.len() + old.record.encoded_len()) as u64;
        self.index_changes.push(IndexChange::Remove(old.doc));
        old.stored_values()
            .for_each(|(field, value)| self.take_value(field, old.doc, &value));
    }

    /// Writes those of the `new` values that differ from the `old` ones, and removes those that it lacks. If filters see one of
    /// these, both must have all values that filters see.
    pub(super) fn update(&mut self, old: &Document, version: Version, new: Values) {
        let differs = |field: &FieldId| old.values.get(field) != new.get(field);
        if new == old.values {
            return;
        }
        let schema = schema_of(self.collection);
        if stored::filterable(schema).any(|field| differs(&field)) {
            let [before, after] = [&old.values, &new].map(|all| values::filterable(schema, all));
            self.index_changes.push(IndexChange::Update {
                doc: old.doc,
                old: before,
                new: after,
            });
        }
        for (field, value) in old.stored_values().filter(|(field, _)| differs(field)) {
            self.take_value(field, old.doc, &value);
        }
        for (field, bytes) in new.iter().filter(|(field, _)| differs(field)) {
            self.add_value(
                *field,
                old.doc,
                StoredValue {
                    version,
                    bytes: bytes.clone(),
                },
            );
        }
        self.note_for_move(version, &old.record.id);
    }

    /// Records that an image is changed or removed, if its slot is moving away. A move finds new documents by itself.
    pub(super) fn note_for_move(&mut self, version: Version, id: &str) {
        if let Some(current_move) = &self.slots.current_move
            && self.slots.state(slot_of(id)) == SlotState::Leaving
        {
            let key = keys::moving_change(current_move.move_id, self.collection.uid, version);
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

    fn take_value(&mut self, field: FieldId, doc: DocId, value: &StoredValue) {
        remove_value(&mut self.staged.batch, self.collection, field, doc, value);
        *self.removed_bytes += (ENTRY_BYTES + value.bytes.len()) as u64;
        if has_vector_index(self.collection, field) {
            self.index_changes.push(IndexChange::RemoveEmbeddings {
                field,
                version: value.version,
            });
        }
    }
}
