//! Changes of the indexes of a collection.
//!
//! A read keeps the attribute index locked while it evaluates a filter, which its sender can make slow. Applying entries must not wait
//! for that, since all collections of the group would. So it defers the changes, and the next read of this collection makes them.

use omma_common::file_attributes::Attributes;
use omma_common::ids::FieldId;
use omma_index::attributes::AttributeIndex;
use omma_proto::internal::v1::{StoredRecord, StoredValue};
use parking_lot::RwLockReadGuard;

use super::collection::{Indexes, inserted};
use crate::images::store::keys::{DocId, Version};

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

impl Indexes {
    /// Whether the attribute index lacks changes of the entries up to `applied`.
    pub(in crate::images) fn is_behind(&self, applied: u64) -> bool {
        self.deferred.lock().front().is_some_and(|(index, _)| *index <= applied)
    }

    /// Makes those changes in the locked attribute index.
    pub(in crate::images) fn catch_up(&self, attributes: &mut AttributeIndex, applied: u64) {
        let next = || self.deferred.lock().pop_front_if(|(index, _)| *index <= applied);
        std::iter::from_fn(next).for_each(|(_, changes)| change_attributes(attributes, &changes));
    }

    /// The same, unless that would have to wait. Returns whether the index has them now.
    pub(in crate::images) fn try_catch_up(&self, applied: u64) -> bool {
        !self.is_behind(applied)
            || self.attributes.try_write().map(|mut own| self.catch_up(&mut own, applied)).is_some()
    }

    /// The attribute index with at least the entries up to `applied`, which are published.
    pub(in crate::images) fn attributes_as_of(&self, applied: u64) -> RwLockReadGuard<'_, AttributeIndex> {
        if self.is_behind(applied) {
            self.catch_up(&mut self.attributes.write(), applied);
        }
        self.attributes.read()
    }
}

fn change_attributes(index: &mut AttributeIndex, changes: &[IndexChange]) {
    for change in changes {
        match change {
            IndexChange::Insert { doc, record, attributes } => {
                index.insert_image(*doc, &record.id, inserted(record), attributes)
            }
            IndexChange::Update { doc, old, new } => index.update(*doc, old, new),
            IndexChange::Remove(doc) => index.remove(*doc),
            IndexChange::DropAttribute(name) => index.remove_attribute(name),
            IndexChange::AddEmbeddings { .. } | IndexChange::RemoveEmbeddings { .. } => {}
        }
    }
}
