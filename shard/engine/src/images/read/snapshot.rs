//! The snapshot on which a read runs: one collection at one applied index, restricted to the slots that were requested.
//!
//! Image IDs hash to *slots*, which are assigned to shard groups. During resharding, a group also holds images of slots
//! that it does not serve, and reads must not return them.
//!
//! A *document* is a stored image, with an integer ID. A [`Selection`] is the set of documents that match a filter.
//!
//! The *table* is the keyspace of the node's key-value store in which a replica keeps its image records.

use std::cell::Cell;
use std::sync::Arc;

use omma_cluster::schema::values::Values;
use omma_cluster::slot::{SlotSet, slot_of};
use omma_cluster::uid::CollectionUid;
use omma_common::file_attributes::Attributes;
use omma_common::ids::FieldId;
use omma_index::SearchWork;
use omma_index::attributes::{AttributeIndex, Boosts, RecordStore, Selection};
use omma_proto::v1::{AttributeValue, Boost, Filter};
use omma_proto_internal::v1::{StoredCollection, StoredRecord};
use omma_raft::store::TableView;
use parking_lot::Mutex;

use crate::error::StateError;
use crate::images::replica::data::ReplicaData;
use crate::images::replica::published::CollectionView;
use crate::images::store::documents::DocumentReader;
use crate::images::store::slots::Slots;
use crate::images::{DocId, Expiry, ImageState, schema_of};

/// A consistent view of one collection, unaffected by entries that are applied later.
///
/// An open snapshot retains old data in the store (see [`omma_raft::store::Table::snapshot_view`]), so it should be
/// short-lived.
pub struct ReadSnapshot {
    /// Keeps the table on disk, even if a Raft snapshot replaces the replica's state.
    pub(super) data: Arc<ReplicaData>,
    pub(super) view: CollectionView,
    /// The slots whose images may be returned. `None` if every image in the group may be returned.
    pub(super) slot_filter: Option<SlotSet>,
    /// The total cost of the vector searches on this snapshot.
    pub(super) search_work: Mutex<SearchWork>,
}

impl ImageState {
    /// Takes a snapshot of the images in `slots`, or in all slots that the group serves if `slots` is `None`.
    ///
    /// Also returns the result of `select`, which runs on the attribute index at the same applied index.
    ///
    /// # Errors
    /// Fails if the collection is dropped, the group does not serve all of `slots`, or the table cannot be read.
    pub fn snapshot_and_select<T>(
        &self,
        uid: CollectionUid,
        slots: Option<&SlotSet>,
        select: impl FnOnce(FilterEvaluator) -> T,
    ) -> Result<(ReadSnapshot, T), StateError> {
        let data = self.data();
        let (view, selected) = data.view_and_select(uid, |view, index| {
            let slot_filter = slots_to_read(&view.slots, slots)?;
            let records = StoredRecords {
                images: DocumentReader {
                    table: &view.table,
                    collection: &view.collection,
                },
                error: Cell::new(None),
            };
            let selected = select(FilterEvaluator {
                index,
                slot_filter: slot_filter.as_ref(),
                records: &records,
            });
            match records.error.take() {
                Some(error) => Err::<_, StateError>(error),
                None => Ok((slot_filter, selected)),
            }
        })?;
        let (slot_filter, selected) = selected?;

        let snapshot = ReadSnapshot {
            data,
            view,
            slot_filter,
            search_work: Mutex::default(),
        };
        Ok((snapshot, selected))
    }

    /// Takes a snapshot that is not restricted to any slots. Reads by ID use it, and check the slot of each ID
    /// themselves.
    ///
    /// # Errors
    /// Fails if the collection has been dropped.
    pub fn collection_snapshot(&self, uid: CollectionUid) -> Result<ReadSnapshot, StateError> {
        let data = self.data();
        Ok(ReadSnapshot {
            view: data.view(uid)?,
            data,
            slot_filter: None,
            search_work: Mutex::default(),
        })
    }
}

/// Answers the attribute index's lookups from the table.
struct StoredRecords<'a> {
    images: DocumentReader<'a, TableView>,
    /// The index cannot return errors, so a failed lookup is saved here and reported afterwards.
    error: Cell<Option<StateError>>,
}

impl StoredRecords<'_> {
    fn save_error<T>(&self, result: Result<T, StateError>) -> Option<T> {
        result.map_err(|error| self.error.set(Some(error))).ok()
    }
}

impl RecordStore for StoredRecords<'_> {
    fn key_of(&self, id: &str) -> Option<DocId> {
        self.save_error(self.images.find_doc_id(id))?
    }

    fn value(&self, doc: DocId, attribute: &str) -> Option<AttributeValue> {
        self.save_error(self.images.attributes(doc))?.remove(attribute)
    }
}

/// Evaluates filters on the attribute index while a snapshot is taken. The index is read-locked meanwhile.
#[derive(Clone, Copy)]
pub struct FilterEvaluator<'a> {
    /// The collection's attribute index.
    pub index: &'a AttributeIndex,
    slot_filter: Option<&'a SlotSet>,
    /// The records in the snapshot. If a lookup fails, taking the snapshot fails.
    pub(super) records: &'a dyn RecordStore,
}

impl FilterEvaluator<'_> {
    /// Whether the read may return the image with this ID.
    pub(crate) fn is_in_requested_slots(self, id: &str) -> bool {
        self.slot_filter.is_none_or(|slots| slots.contains(slot_of(id)))
    }

    /// Returns `expiry` if some images have expired but are not deleted yet. Usually there are none, which is quick to
    /// check.
    fn pending_expiry(self, expiry: Option<&Expiry>) -> Option<&Expiry> {
        expiry.filter(|expiry| self.index.has_timestamp_at_or_before(&expiry.attribute, &expiry.cutoff))
    }

    /// The expired images in `scope`, or else among all. Returns `None` if the collection has none.
    pub(crate) fn select_expired(self, expiry: Option<&Expiry>, scope: Option<&Selection>) -> Option<Selection> {
        Some(self.select_within(&self.pending_expiry(expiry)?.filter(), scope))
    }

    /// The images in `scope`, or else among all, that match `filter`. This costs at most what the scope does.
    pub fn select_within(self, filter: &Filter, scope: Option<&Selection>) -> Selection {
        self.index.select_within(filter, scope, Some(self.records))
    }

    /// The images that match `filter`, including expired ones and those in other slots.
    pub(crate) fn select_ignoring_expiry_and_slots(self, filter: &Filter) -> Selection {
        self.select_within(filter, None)
    }

    /// The images that have not expired and are in the requested slots, or `None` if that is true of all images.
    pub fn select_readable(self, expiry: Option<&Expiry>) -> Option<Selection> {
        let has_unreadable_images = self.slot_filter.is_some() || self.pending_expiry(expiry).is_some();
        has_unreadable_images.then(|| self.select(&Filter::default(), expiry))
    }

    /// Prepares the evaluation of `boosts` for a search among the `eligible` images, or among all.
    pub(crate) fn boosts(self, boosts: &[Boost], eligible: Option<&Selection>) -> Boosts {
        self.index.boosts(boosts, eligible, Some(self.records))
    }

    /// The images that match `filter`, have not expired, and are in the requested slots.
    pub fn select(self, filter: &Filter, expiry: Option<&Expiry>) -> Selection {
        let mut selection = self.select_ignoring_expiry_and_slots(filter);
        if let Some(expired) = self.select_expired(expiry, Some(&selection)) {
            selection.remove_all(&expired);
        }
        if let Some(slots) = self.slot_filter {
            self.index.retain_slots(&mut selection, slots);
        }
        selection
    }
}

impl ReadSnapshot {
    pub(super) fn images(&self) -> DocumentReader<'_, TableView> {
        DocumentReader {
            table: &self.view.table,
            collection: &self.view.collection,
        }
    }

    /// The schema, counts and digests of the collection.
    pub fn collection(&self) -> &StoredCollection {
        &self.view.collection
    }

    /// Whether the read may return the image with this ID.
    pub(crate) fn is_in_requested_slots(&self, id: &str) -> bool {
        self.slot_filter
            .as_ref()
            .is_none_or(|slots| slots.contains(slot_of(id)))
    }

    /// Whether the group holds images outside the requested slots.
    pub(crate) fn has_slot_filter(&self) -> bool {
        self.slot_filter.is_some()
    }

    /// Fails unless all `slots` are writable in this group. Only then can a background job be sure to see all images in
    /// these slots.
    pub(super) fn ensure_slots_writable(&self, slots: &SlotSet) -> Result<(), StateError> {
        if slots.iter().all(|slot| self.view.slots.is_writable(slot)) {
            Ok(())
        } else {
            Err(StateError::SlotsMoved)
        }
    }

    /// Fails if `field` has been dropped. A coordinator with stale cluster metadata may still request such a field.
    pub(in crate::images) fn ensure_field_not_dropped(&self, field: FieldId) -> Result<(), StateError> {
        let schema = schema_of(self.collection());
        // A field ID above `last_field_id` belongs to a new field that this group has not heard of yet.
        let is_dropped = field <= schema.last_field_id && !schema.fields.contains_key(&field);
        if is_dropped {
            Err(StateError::FieldDropped)
        } else {
            Ok(())
        }
    }

    /// Looks up the document ID of an image ID.
    pub(crate) fn find_doc_id(&self, id: &str) -> Result<Option<DocId>, StateError> {
        self.images().find_doc_id(id)
    }

    /// Reads a document's values for `fields`.
    ///
    /// # Errors
    /// Fails if the stored data cannot be read.
    pub fn values(&self, doc: DocId, fields: &[FieldId]) -> Result<Values, StateError> {
        Ok(self
            .images()
            .load_document(doc, StoredRecord::default(), fields.iter().copied())?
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
        let is_wanted = |doc, id: &str| is_wanted(doc) && self.is_in_requested_slots(id);
        self.view
            .indexes
            .iter()
            .flat_map(|indexes| indexes.attributes.read().first_by_id(selection, limit, is_wanted))
            .collect()
    }

    /// The documents in `scope`, or else among all, that match `filter` in the current attribute index, which may be
    /// newer than the snapshot.
    pub(crate) fn select_from_latest_index(
        &self,
        filter: &Filter,
        scope: Option<&Selection>,
    ) -> Result<Option<Selection>, StateError> {
        let Some(indexes) = &self.view.indexes else {
            return Ok(None);
        };
        let index = indexes.attributes_as_of(self.view.applied_index)?;
        Ok(Some(index.select_within(filter, scope, None)))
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
