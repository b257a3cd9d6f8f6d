//! One collection at one moment, as far as a read may see it.

use std::cell::Cell;
use std::sync::Arc;

use omma_common::file_attributes::Attributes;
use omma_common::ids::FieldId;
use omma_common::schema::values::Values;
use omma_common::slot::{SLOTS, SlotSet, slot_of};
use omma_index::attributes::{AttributeIndex, KeyOf, Selection};
use omma_proto::internal::v1::{StoredCollection, StoredRecord};
use omma_proto::v1::Filter;

use crate::group::state_machine::StateError;
use crate::images::replica::data::ReplicaData;
use crate::images::replica::published::CollectionView;
use crate::images::store::documents::Images;
use crate::images::store::slots::Slots;
use crate::images::{DocId, Expiry, ImageState, schema_of};
use crate::store::TableView;

/// Entries that are applied later do not change what it finds. See [`crate::store::Table::view`] for what it keeps.
pub(crate) struct Snapshot {
    /// Also keeps its generation open.
    pub(super) data: Arc<ReplicaData>,
    pub(super) moment: CollectionView,
    /// The slots to return, if the group also holds images of others.
    pub(super) only: Option<SlotSet>,
    /// The share of all slots that the indexes have, 0 to 1; 1 if that is not known.
    pub(super) share: f32,
}

impl ImageState {
    /// Takes a snapshot of the images in `slots`; `None`: in all slots that the group serves. Returns it with what `select` finds in
    /// its attribute index. Fails if the collection is dropped, or if the group does not serve all of these slots.
    pub(crate) fn snapshot_with<T>(
        &self,
        uid: u64,
        slots: Option<&SlotSet>,
        select: impl FnOnce(Selecting) -> T,
    ) -> Result<(Snapshot, T), StateError> {
        let data = self.data();
        let (moment, selected) = data.view_with(uid, |moment, index| {
            let only = slots_to_read(&moment.slots, slots)?;
            let (images, failure) = (
                Images {
                    table: &moment.table,
                    collection: &moment.collection,
                },
                Cell::new(None),
            );
            let doc_of = |id: &str| {
                images
                    .doc_of(id)
                    .map_err(|error| failure.set(Some(error)))
                    .ok()
                    .flatten()
            };
            let selected = select(Selecting {
                index,
                only: only.as_ref(),
                doc_of: &doc_of,
            });
            failure.take().map_or(Ok((only, selected)), Err::<_, StateError>)
        })?;
        let (only, selected) = selected?;
        // A hash spreads the images evenly over slots.
        let share = slots
            .filter(|_| only.is_none())
            .map_or(1.0, |slots| slots.len() as f32 / SLOTS as f32);
        Ok((
            Snapshot {
                data,
                moment,
                only,
                share,
            },
            selected,
        ))
    }

    /// A snapshot for reads by id, which check their slots themselves.
    pub(crate) fn snapshot_of(&self, uid: u64) -> Result<Snapshot, StateError> {
        let data = self.data();
        Ok(Snapshot {
            moment: data.view(uid)?,
            data,
            only: None,
            share: 1.0,
        })
    }
}

/// The attribute index at the moment of a snapshot. Writes of the collection wait while it is used.
#[derive(Clone, Copy)]
pub(crate) struct Selecting<'a> {
    pub(crate) index: &'a AttributeIndex,
    only: Option<&'a SlotSet>,
    /// If it cannot read the store, taking the snapshot fails.
    doc_of: KeyOf<'a>,
}

impl Selecting<'_> {
    /// Whether the read may return the image with this id.
    pub(crate) fn wants(self, id: &str) -> bool {
        self.only.is_none_or(|only| only.contains(slot_of(id)))
    }

    /// The images that have expired and are not deleted yet. Usually there are none, and that is quickly known.
    pub(crate) fn expired(self, expiry: Option<&Expiry>) -> Option<Selection> {
        let expiry = expiry.filter(|expiry| self.index.has_time_until(&expiry.attribute, &expiry.until))?;
        self.index.select_any(&expiry.filter())
    }

    /// The images that satisfy a caller's filter, whatever their slots and their expiry.
    pub(crate) fn satisfying(self, filter: &Filter) -> Selection {
        self.index.select_with(filter, self.doc_of)
    }

    /// The images that satisfy a filter and that the read may return.
    pub(crate) fn select(self, filter: &Filter, expiry: Option<&Expiry>) -> Selection {
        let mut selection = self.satisfying(filter);
        self.expired(expiry)
            .iter()
            .for_each(|expired| selection.remove_all(expired));
        if self.only.is_some() {
            self.index.retain_ids(&mut selection, |id| self.wants(id));
        }
        selection
    }
}

impl Snapshot {
    pub(super) fn images(&self) -> Images<'_, TableView> {
        Images {
            table: &self.moment.table,
            collection: &self.moment.collection,
        }
    }

    /// Its schema, counts and digests.
    pub(crate) fn collection(&self) -> &StoredCollection {
        &self.moment.collection
    }

    /// Whether the read may return the image with this id.
    pub(super) fn wants(&self, id: &str) -> bool {
        self.only.as_ref().is_none_or(|only| only.contains(slot_of(id)))
    }

    /// Checks that images of all `slots` can be written. Only then has a job seen all of them.
    pub(super) fn check_owned(&self, slots: &SlotSet) -> Result<(), StateError> {
        slots
            .iter()
            .all(|slot| self.moment.slots.is_writable(slot))
            .then_some(())
            .ok_or(StateError::SlotsMoved)
    }

    /// Fails if a field is dropped, which a caller with an old cluster map cannot know.
    pub(in crate::images) fn check_field(&self, field: FieldId) -> Result<(), StateError> {
        let schema = schema_of(self.collection());
        let is_dropped = field <= schema.last_id && !schema.fields.contains_key(&field);
        if is_dropped {
            Err(StateError::FieldDropped)
        } else {
            Ok(())
        }
    }

    /// The document of an image id.
    pub(crate) fn doc_of(&self, id: &str) -> Result<Option<DocId>, StateError> {
        self.images().doc_of(id)
    }

    /// The id of a document that the indexes name; `None` if the read may not return it.
    pub(crate) fn id_of(&self, doc: DocId) -> Result<Option<String>, StateError> {
        Ok(Some(self.images().known_record(doc)?.id).filter(|id| self.wants(id)))
    }

    /// A document's values of some fields.
    pub(crate) fn values(&self, doc: DocId, fields: &[FieldId]) -> Result<Values, StateError> {
        Ok(self
            .images()
            .with_values(doc, StoredRecord::default(), fields.iter().copied())?
            .values)
    }

    /// What filters see of a document.
    pub(crate) fn attributes(&self, doc: DocId) -> Result<Attributes, StateError> {
        self.images().attributes(doc)
    }

    /// The `most` selected documents with the least ids, of those that the read may return and that `is_wanted`.
    pub(crate) fn first_by_id(
        &self,
        selection: &Selection,
        most: usize,
        is_wanted: impl Fn(DocId) -> bool,
    ) -> Vec<DocId> {
        let is_wanted = |doc, id: &str| is_wanted(doc) && self.wants(id);
        self.moment
            .indexes
            .iter()
            .flat_map(|own| own.attributes.read().first_by_id(selection, most, is_wanted))
            .collect()
    }

    /// The documents that satisfy a filter by now, which may be after the snapshot.
    pub(crate) fn select_now(&self, filter: &Filter) -> Result<Option<Selection>, StateError> {
        let Some(indexes) = &self.moment.indexes else {
            return Ok(None);
        };
        Ok(indexes.attributes_as_of(self.moment.applied)?.select_any(filter))
    }
}

/// The slots to which a read must be limited; `None` if the group has no records of other slots.
fn slots_to_read(slots: &Slots, asked: Option<&SlotSet>) -> Result<Option<SlotSet>, StateError> {
    match asked {
        Some(asked) if !slots.are_readable(asked) => Err(StateError::SlotsMoved),
        Some(asked) => Ok(slots.holds_records_outside(asked).then(|| asked.clone())),
        None => Ok(Some(slots.readable_slots()).filter(|readable_slots| slots.holds_records_outside(readable_slots))),
    }
}
