//! Changes of the indexes of a collection.
//!
//! A read keeps the attribute index locked while it evaluates a filter, which its sender can make slow. Applying entries must not wait
//! for that, since all collections of the group would. So it defers the changes, and the next read of this collection makes them.
//! The same goes for dropping a field, which reads the attributes of all images.

use omma_common::file_attributes::Attributes;
use omma_common::ids::FieldId;
use omma_common::schema::built_in::ATTRIBUTES;
use omma_common::schema::values;
use omma_index::attributes::AttributeIndex;
use omma_proto::internal::v1::{StoredRecord, StoredValue};
use parking_lot::RwLockReadGuard;
use prost::Message;

use super::collection::{Indexes, inserted};
use crate::group::state_machine::StateError;
use crate::images::store::documents::values_from;
use crate::images::store::keys::{DocId, Version};
use crate::store::{Table, TableView};

/// What a batch changes in the indexes of a collection.
pub(in crate::images) enum IndexChange {
    Insert {
        doc: DocId,
        record: StoredRecord,
        attributes: Attributes,
    },
    Update {
        doc: DocId,
        old: Attributes,
        new: Attributes,
    },
    Remove(DocId),
    /// A field with this name is dropped.
    DropAttribute(String),
    AddEmbeddings {
        field: FieldId,
        doc: DocId,
        value: StoredValue,
    },
    RemoveEmbeddings {
        field: FieldId,
        version: Version,
    },
}

/// The changes of one batch that the attribute index lacks.
pub(in crate::images) struct Deferred {
    /// The last log index of the batch.
    applied: u64,
    changes: Vec<IndexChange>,
    /// The table after the batch, if that drops a field.
    table: Option<TableView>,
}

impl Indexes {
    /// Queues the changes of the batch that `table` has just got. Returns whether all that are queued can be made quickly.
    pub(in crate::images) fn defer(&self, applied: u64, changes: Vec<IndexChange>, table: &Table) -> bool {
        let drops = changes
            .iter()
            .any(|change| matches!(change, IndexChange::DropAttribute(_)));
        let (table, mut deferred) = (drops.then(|| table.view().pinned()), self.deferred.lock());
        deferred.push_back(Deferred {
            applied,
            changes,
            table,
        });
        deferred.iter().all(|batch| batch.table.is_none())
    }

    /// Whether the changes that are queued wait for the drop of a field.
    pub(in crate::images) fn has_deferred_drop(&self) -> bool {
        self.deferred.lock().iter().any(|batch| batch.table.is_some())
    }

    /// Approximate memory of the queued changes, in bytes.
    pub(super) fn deferred_bytes(&self) -> usize {
        const OF_ATTRIBUTE: usize = 128;
        let of = |all: &Attributes| -> usize {
            all.iter()
                .map(|(name, value)| OF_ATTRIBUTE + name.len() + value.encoded_len())
                .sum()
        };
        let bytes = |change: &IndexChange| match change {
            IndexChange::Insert { attributes, .. } => of(attributes),
            IndexChange::Update { old, new, .. } => of(old) + of(new),
            IndexChange::AddEmbeddings { value, .. } => value.bytes.len(),
            _ => 0,
        };
        let all = self.deferred.lock();
        all.iter()
            .flat_map(|batch| &batch.changes)
            .map(|change| size_of::<IndexChange>() + bytes(change))
            .sum()
    }

    /// Whether the attribute index lacks changes of the entries up to `applied`.
    pub(in crate::images) fn is_behind(&self, applied: u64) -> bool {
        self.deferred
            .lock()
            .front()
            .is_some_and(|batch| batch.applied <= applied)
    }

    /// Makes those changes in the locked attribute index.
    pub(in crate::images) fn catch_up(&self, attributes: &mut AttributeIndex, applied: u64) -> Result<(), StateError> {
        let next = || self.deferred.lock().pop_front_if(|batch| batch.applied <= applied);
        while let Some(batch) = next() {
            match batch.namesakes(self.uid) {
                Ok(namesakes) => [batch.changes, namesakes]
                    .iter()
                    .for_each(|own| change_attributes(attributes, own)),
                Err(error) => {
                    self.deferred.lock().push_front(batch);
                    return Err(error);
                }
            }
        }
        Ok(())
    }

    /// The same, unless that would have to wait. Returns whether the index has them now.
    pub(in crate::images) fn try_catch_up(&self, applied: u64) -> Result<bool, StateError> {
        if !self.is_behind(applied) {
            return Ok(true);
        }
        self.attributes
            .try_write()
            .map_or(Ok(false), |mut own| self.catch_up(&mut own, applied).map(|()| true))
    }

    /// The attribute index with at least the entries up to `applied`, which are published.
    pub(in crate::images) fn attributes_as_of(
        &self,
        applied: u64,
    ) -> Result<RwLockReadGuard<'_, AttributeIndex>, StateError> {
        if self.is_behind(applied) {
            self.catch_up(&mut self.attributes.write(), applied)?;
        }
        Ok(self.attributes.read())
    }
}

impl Deferred {
    /// A put that has raced with the addition of a field may have an attribute of its name, which must outlast the field's column.
    fn namesakes(&self, uid: u64) -> Result<Vec<IndexChange>, StateError> {
        let mut kept = Vec::new();
        for change in &self.changes {
            let (IndexChange::DropAttribute(name), Some(table)) = (change, &self.table) else {
                continue;
            };
            for entry in values_from(table, uid, ATTRIBUTES, 0) {
                let (doc, value) = entry?;
                let mut own = values::attributes_value(&[(ATTRIBUTES, value.bytes)].into(), ATTRIBUTES).attributes;
                let Some(namesake) = own.remove_entry(name) else {
                    continue;
                };
                // A later change of the batch may have added it already.
                kept.push(IndexChange::Update {
                    doc,
                    old: [namesake.clone()].into(),
                    new: Attributes::new(),
                });
                kept.push(IndexChange::Update {
                    doc,
                    old: Attributes::new(),
                    new: [namesake].into(),
                });
            }
        }
        Ok(kept)
    }
}

fn change_attributes(index: &mut AttributeIndex, changes: &[IndexChange]) {
    for change in changes {
        match change {
            IndexChange::Insert {
                doc,
                record,
                attributes,
            } => index.insert_image(*doc, &record.id, inserted(record), attributes),
            IndexChange::Update { doc, old, new } => index.update(*doc, old, new),
            IndexChange::Remove(doc) => index.remove(*doc),
            IndexChange::DropAttribute(name) => index.remove_attribute(name),
            IndexChange::AddEmbeddings { .. } | IndexChange::RemoveEmbeddings { .. } => {}
        }
    }
}
