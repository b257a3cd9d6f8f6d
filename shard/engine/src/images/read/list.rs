//! Lists images with pagination, ordered by ID, by creation time, by an attribute, or shuffled.
//!
//! Image IDs hash to *slots*, which are assigned to shard groups. A *document* is a stored image. The *table* is
//! the sorted key-value store that holds the documents.

use std::ops::{Bound, ControlFlow};

use omma_cluster::slot::SlotSet;
use omma_cluster::uid::{CollectionUid, HasUid};
use omma_common::ids::FieldId;
use omma_index::AllowList;
use omma_index::attributes::{AttributeIndex, INSERTION_TIME_ATTRIBUTE, Order, PageOptions, Selection, SortKey};
use omma_proto::v1::{Filter, ImageOrder};
use omma_proto_internal::v1::{ListGroupResponse as Page, ListedImage, StoredSchema};
use prost::Message;

use super::snapshot::{FilterEvaluator, ReadSnapshot};
use crate::error::StateError;
use crate::images::DocId;
use crate::images::state::ImageState;
use crate::images::store::keys;

/// A page ends after its images exceed this size.
const MAX_PAGE_BYTES: usize = 4 << 20;
/// Maximum number of non-matching IDs that a table scan skips before the attribute index is used instead. Skipping this
/// many takes about a millisecond.
const MAX_SKIPPED_IDS: usize = 1_000;
/// The attribute index sorts this many images by ID faster than a table scan finds a page of them.
const MAX_SMALL_SELECTION: usize = if cfg!(test) { 20 } else { 1_000 };

/// The parameters of a list request.
#[derive(Debug, Clone, Copy, Default)]
pub struct ListOptions<'a> {
    /// Only images that satisfy this filter.
    pub filter: Option<&'a Filter>,
    /// Only IDs with this prefix.
    pub id_prefix: &'a str,
    /// The sort order, or `None` to sort by ID.
    pub order: Option<&'a ImageOrder>,
    /// See [`Order::truncates_strings`].
    pub truncates_strings: bool,
    /// The sort key of the previous page's last image; empty for the first page.
    pub after: &'a [u8],
    /// Maximum number of images in the page.
    pub count: usize,
    /// The fields whose values to return.
    pub fields: &'a [FieldId],
    /// Only images whose IDs hash to these slots. `None` means all slots that the group serves.
    pub slots: Option<&'a SlotSet>,
    /// The schema in the request, which may have fields that the group does not know yet.
    pub sender_schema: Option<&'a StoredSchema>,
}

impl ImageState {
    /// Returns the next page of a collection's images. A page can have fewer than `count` images even if more follow.
    ///
    /// # Errors
    /// Fails if the collection is dropped, the group does not serve the requested slots, or the table cannot be read.
    pub fn list(&self, uid: CollectionUid, options: &ListOptions<'_>) -> Result<Page, StateError> {
        let (snapshot, documents) = self.find_page_documents(uid, options)?;
        load_page(&snapshot, documents, options)
    }

    /// Finds the sort keys and documents of the next page, plus one extra document if more follow.
    pub(super) fn find_page_documents(
        &self,
        uid: CollectionUid,
        options: &ListOptions<'_>,
    ) -> Result<(ReadSnapshot, Vec<(SortKey, DocId)>), StateError> {
        let order = match options.order {
            None => return self.find_page_in_id_order(uid, options),
            Some(order) if order.shuffled => return self.page_from_index(uid, options, AttributeIndex::page_shuffled),
            Some(order) => Order {
                attribute: if order.by_create_time {
                    INSERTION_TIME_ATTRIBUTE
                } else {
                    &order.attribute
                },
                descending: order.descending,
                truncates_strings: options.truncates_strings,
            },
        };
        let (snapshot, page) =
            self.page_from_index(uid, options, |index, page| index.page_by_attribute(order, page))?;
        let documents = page.finish(|doc| {
            let attributes = snapshot.attributes(doc);
            attributes.map(|mut attributes| attributes.remove(order.attribute).unwrap_or_default())
        })?;
        Ok((snapshot, documents))
    }

    /// The table is already sorted by image ID, so a scan of it finds the page if most images match. Otherwise, or if
    /// the scan gives up, the attribute index does, as for every other order.
    fn find_page_in_id_order(
        &self,
        uid: CollectionUid,
        options: &ListOptions<'_>,
    ) -> Result<(ReadSnapshot, Vec<(SortKey, DocId)>), StateError> {
        let (snapshot, progress) = self.snapshot_and_select(uid, options.slots, |evaluator| {
            let Some(filter) = options.filter else {
                return ControlFlow::Continue(None);
            };
            let in_prefix = evaluator.index.select_narrow_id_prefix(options.id_prefix);
            let selection = evaluator.select_within(filter, in_prefix.as_ref());
            let scanned_count = in_prefix.map_or(evaluator.index.len(), |images| images.len());
            if selection.len() > MAX_SMALL_SELECTION.max(scanned_count / 2) {
                return ControlFlow::Continue(Some(selection));
            }
            ControlFlow::Break(find_in_index(
                evaluator,
                Some(&selection),
                options,
                AttributeIndex::page_by_id,
            ))
        })?;

        let documents = match progress {
            ControlFlow::Break(documents) => Some(documents),
            ControlFlow::Continue(selection) => scan_in_id_order(&snapshot, selection.as_ref(), options)?,
        };
        match documents {
            Some(documents) => Ok((snapshot, documents)),
            None => self.page_from_index(uid, options, AttributeIndex::page_by_id),
        }
    }

    /// Takes a snapshot, and calls `find_page` with the attribute index and the page that `options` asks for.
    fn page_from_index<T>(
        &self,
        uid: CollectionUid,
        options: &ListOptions<'_>,
        find_page: impl FnOnce(&AttributeIndex, PageOptions<'_>) -> T,
    ) -> Result<(ReadSnapshot, T), StateError> {
        self.snapshot_and_select(uid, options.slots, |evaluator| {
            let in_prefix = evaluator.index.select_narrow_id_prefix(options.id_prefix);
            let matches = options
                .filter
                .map(|filter| evaluator.select_within(filter, in_prefix.as_ref()));
            find_in_index(evaluator, matches.or(in_prefix).as_ref(), options, find_page)
        })
    }
}

/// Calls `find_page` with the attribute index and the page of `selection` that `options` asks for.
fn find_in_index<T>(
    evaluator: FilterEvaluator,
    selection: Option<&Selection>,
    options: &ListOptions<'_>,
    find_page: impl FnOnce(&AttributeIndex, PageOptions<'_>) -> T,
) -> T {
    let page_options = PageOptions {
        selection,
        id_prefix: options.id_prefix,
        id_filter: &|id| evaluator.is_in_requested_slots(id),
        after: options.after,
        count: options.count + 1,
        records: Some(evaluator.records),
    };
    find_page(evaluator.index, page_options)
}

/// Reads `documents` into a page. Sets `has_more` if the page cannot hold them all.
pub(super) fn load_page(
    snapshot: &ReadSnapshot,
    documents: Vec<(SortKey, DocId)>,
    options: &ListOptions<'_>,
) -> Result<Page, StateError> {
    let mut page = Page::default();
    let mut bytes = 0;
    for (sort_key, doc) in documents {
        page.has_more = page.images.len() >= options.count || bytes > MAX_PAGE_BYTES;
        if page.has_more {
            break;
        }
        let image = snapshot.read_image(doc, options.fields, options.sender_schema)?;
        bytes += image.encoded_len() + sort_key.len();
        page.images.push(ListedImage {
            image: Some(image),
            sort_key: sort_key.into(),
        });
    }
    Ok(page)
}

/// Scans the table in ID order for the next page, plus one extra document if more follow.
///
/// Gives up and returns `None` after skipping more than [`MAX_SKIPPED_IDS`] IDs that do not match.
fn scan_in_id_order(
    snapshot: &ReadSnapshot,
    selection: Option<&Selection>,
    options: &ListOptions<'_>,
) -> Result<Option<Vec<(SortKey, DocId)>>, StateError> {
    let uid = snapshot.collection().uid();
    let prefix = keys::id(uid, options.id_prefix);
    let after = keys::id(uid, options.after);
    // On the first page the bound is inclusive, because an image's ID may equal the prefix.
    let continues_within_prefix = !options.after.is_empty() && after >= prefix;
    let start_bound = if continues_within_prefix {
        Bound::Excluded(after)
    } else {
        Bound::Included(prefix.clone())
    };

    let mut documents = Vec::new();
    let mut skipped_count = 0;
    for entry in snapshot.view.table.range((start_bound, Bound::Unbounded)) {
        let (key, value) = entry?;
        if !key.starts_with(&prefix) || documents.len() > options.count {
            break;
        }
        let (id, doc) = keys::decode_id_entry(&key, &value)?;
        if snapshot.is_in_requested_slots(&id) && selection.is_none_or(|selection| selection.contains(doc)) {
            documents.push((id.into_bytes(), doc));
            continue;
        }
        skipped_count += 1;
        if skipped_count > MAX_SKIPPED_IDS {
            return Ok(None);
        }
    }
    Ok(Some(documents))
}
