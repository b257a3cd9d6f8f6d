//! The snapshot on which a read runs: one collection at one applied index, restricted to the slots that were requested.
//!
//! Image IDs hash to *slots*, which are assigned to shard groups. During resharding, a group also holds images of slots
//! that it does not serve, and reads must not return them.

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

/// A consistent view of one collection, unaffected by entries that are applied later.
///
/// An open snapshot retains old data in the store (see [`crate::store::Table::snapshot_view`]), so it should be
/// short-lived.
pub(crate) struct Snapshot {
    /// Keeps the table on disk, even if a Raft snapshot replaces the replica's state.
    pub(super) data: Arc<ReplicaData>,
    pub(super) view: CollectionView,
    /// The slots whose images may be returned. `None` if every image in the group may be returned.
    // RENAME: slot_filter
    pub(super) only: Option<SlotSet>,
    /// The fraction of all slots that the indexes cover, from 0 to 1. It is 1 if unknown.
    // RENAME: slot_fraction
    pub(super) share: f32,
}

impl ImageState {
    /// Takes a snapshot of the images in `slots`, or in all slots that the group serves if `slots` is `None`.
    ///
    /// Also returns the result of `select`, which runs on the attribute index at the same applied index.
    ///
    /// # Errors
    /// Fails if the collection is dropped, the group does not serve all of `slots`, or the table cannot be read.
    // RENAME: snapshot_and_select
    pub(crate) fn snapshot_with<T>(
        &self,
        uid: u64,
        slots: Option<&SlotSet>,
        select: impl FnOnce(Selecting) -> T,
    ) -> Result<(Snapshot, T), StateError> {
        let data = self.data();
        let (view, selected) = data.view_with(uid, |view, index| {
            let slot_filter = slots_to_read(&view.slots, slots)?;
            let images = Images {
                table: &view.table,
                collection: &view.collection,
            };

            // Filter evaluation cannot return errors, so a failed lookup is saved here and reported afterwards.
            let lookup_error = Cell::new(None);
            let find_doc_id = |id: &str| {
                images.doc_of(id).unwrap_or_else(|error| {
                    lookup_error.set(Some(error));
                    None
                })
            };
            let selected = select(Selecting {
                index,
                slot_filter: slot_filter.as_ref(),
                find_doc_id: &find_doc_id,
            });
            match lookup_error.take() {
                Some(error) => Err::<_, StateError>(error),
                None => Ok((slot_filter, selected)),
            }
        })?;
        let (slot_filter, selected) = selected?;

        // IDs are hashed evenly over the slots, so the fraction of slots is also the fraction of images.
        let slot_fraction = match slots {
            Some(slots) if slot_filter.is_none() => slots.len() as f32 / SLOTS as f32,
            _ => 1.0,
        };
        let snapshot = Snapshot {
            data,
            view,
            only: slot_filter,
            share: slot_fraction,
        };
        Ok((snapshot, selected))
    }

    /// Takes a snapshot that is not restricted to any slots. Reads by ID use it, and check the slot of each ID
    /// themselves.
    // RENAME: collection_snapshot
    pub(crate) fn snapshot_of(&self, uid: u64) -> Result<Snapshot, StateError> {
        let data = self.data();
        Ok(Snapshot {
            view: data.view(uid)?,
            data,
            only: None,
            share: 1.0,
        })
    }
}

/// Evaluates filters on the attribute index while a snapshot is taken. The index is read-locked meanwhile.
#[derive(Clone, Copy)]
// RENAME: FilterEvaluator
pub(crate) struct Selecting<'a> {
    pub(crate) index: &'a AttributeIndex,
    slot_filter: Option<&'a SlotSet>,
    /// Looks up the document of an image ID. If a lookup fails, taking the snapshot fails.
    find_doc_id: KeyOf<'a>,
}

impl Selecting<'_> {
    /// Whether the read may return the image with this ID.
    // RENAME: is_in_requested_slots
    pub(crate) fn wants(self, id: &str) -> bool {
        self.slot_filter.is_none_or(|slots| slots.contains(slot_of(id)))
    }

    /// The images that have expired but are not deleted yet. Usually there are none, which is quick to check.
    // RENAME: select_expired
    pub(crate) fn expired(self, expiry: Option<&Expiry>) -> Option<Selection> {
        let expiry = expiry.filter(|expiry| self.index.has_time_until(&expiry.attribute, &expiry.until))?;
        self.index.select_any(&expiry.filter())
    }

    /// The images that match `filter`, including expired ones and those in other slots.
    // RENAME: select_unrestricted
    pub(crate) fn satisfying(self, filter: &Filter) -> Selection {
        self.index.select_with(filter, self.find_doc_id)
    }

    /// The images that match `filter`, have not expired, and are in the requested slots.
    pub(crate) fn select(self, filter: &Filter, expiry: Option<&Expiry>) -> Selection {
        let mut selection = self.satisfying(filter);
        if let Some(expired) = self.expired(expiry) {
            selection.remove_all(&expired);
        }
        if self.slot_filter.is_some() {
            self.index.retain_ids(&mut selection, |id| self.wants(id));
        }
        selection
    }
}

impl Snapshot {
    pub(super) fn images(&self) -> Images<'_, TableView> {
        Images {
            table: &self.view.table,
            collection: &self.view.collection,
        }
    }

    /// The schema, counts and digests of the collection.
    pub(crate) fn collection(&self) -> &StoredCollection {
        &self.view.collection
    }

    /// Whether the read may return the image with this ID.
    // RENAME: is_in_requested_slots
    pub(super) fn wants(&self, id: &str) -> bool {
        self.only.as_ref().is_none_or(|slots| slots.contains(slot_of(id)))
    }

    /// Fails unless all `slots` are writable in this group. Only then can a job be sure to see all of their images.
    // RENAME: ensure_slots_writable
    pub(super) fn check_owned(&self, slots: &SlotSet) -> Result<(), StateError> {
        if slots.iter().all(|slot| self.view.slots.is_writable(slot)) {
            Ok(())
        } else {
            Err(StateError::SlotsMoved)
        }
    }

    /// Fails if `field` has been dropped. A caller with a stale cluster map may not know that.
    // RENAME: ensure_field_not_dropped
    pub(in crate::images) fn check_field(&self, field: FieldId) -> Result<(), StateError> {
        let schema = schema_of(self.collection());
        let is_dropped = field <= schema.last_id && !schema.fields.contains_key(&field);
        if is_dropped {
            Err(StateError::FieldDropped)
        } else {
            Ok(())
        }
    }

    /// Looks up the document ID of an image ID.
    // RENAME: find_doc_id
    pub(crate) fn doc_of(&self, id: &str) -> Result<Option<DocId>, StateError> {
        self.images().doc_of(id)
    }

    /// The image ID of a document found in an index, or `None` if the image is outside the requested slots.
    // RENAME: image_id
    pub(crate) fn id_of(&self, doc: DocId) -> Result<Option<String>, StateError> {
        let id = self.images().known_record(doc)?.id;
        Ok(self.wants(&id).then_some(id))
    }

    /// Reads a document's values for `fields`.
    pub(crate) fn values(&self, doc: DocId, fields: &[FieldId]) -> Result<Values, StateError> {
        Ok(self
            .images()
            .with_values(doc, StoredRecord::default(), fields.iter().copied())?
            .values)
    }

    /// Reads the filterable attributes of a document.
    pub(crate) fn attributes(&self, doc: DocId) -> Result<Attributes, StateError> {
        self.images().attributes(doc)
    }

    /// Returns up to `limit` documents from `selection` with the lowest image IDs. Skips documents that `is_wanted`
    /// rejects, and those outside the requested slots.
    pub(crate) fn first_by_id(
        &self,
        selection: &Selection,
        limit: usize,
        is_wanted: impl Fn(DocId) -> bool,
    ) -> Vec<DocId> {
        let is_wanted = |doc, id: &str| is_wanted(doc) && self.wants(id);
        self.view
            .indexes
            .iter()
            .flat_map(|indexes| indexes.attributes.read().first_by_id(selection, limit, is_wanted))
            .collect()
    }

    /// The documents that match `filter` in the current attribute index, which may be newer than the snapshot.
    // RENAME: select_from_latest_index
    pub(crate) fn select_now(&self, filter: &Filter) -> Result<Option<Selection>, StateError> {
        let Some(indexes) = &self.view.indexes else {
            return Ok(None);
        };
        Ok(indexes.attributes_as_of(self.view.applied)?.select_any(filter))
    }
}

/// The slots to which a read must be restricted, or `None` if the group has no records in other slots.
///
/// Fails if the group does not serve all `requested` slots.
fn slots_to_read(slots: &Slots, requested: Option<&SlotSet>) -> Result<Option<SlotSet>, StateError> {
    match requested {
        Some(requested) if !slots.are_readable(requested) => Err(StateError::SlotsMoved),
        Some(requested) => Ok(slots.holds_records_outside(requested).then(|| requested.clone())),
        None => {
            let readable = slots.readable_slots();
            Ok(slots.holds_records_outside(&readable).then_some(readable))
        }
    }
}
