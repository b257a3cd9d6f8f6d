//! Lists images in pages, by id, by the time of their insertion or by an attribute.

use std::ops::Bound;

use omma_common::slot::{SlotSet, slot_of};
use omma_proto::internal::v1::{ListGroupResponse as Page, ListedImage};
use omma_proto::v1::{Filter, ImageOrder};
use prost::Message;

use super::get::image_with_id;
use super::optimistic::CollectionView;
use crate::group::state_machine::StateError;
use crate::images::persist::images::{ImageFields, Images};
use crate::images::persist::keys::{self, RecordKey};
use crate::images::state::ImageState;
use crate::store::TableView;
use omma_index::AllowList;
use omma_index::attributes::{AttributeIndex, INSERTION, Order, PageOptions, Selection, SortKey};

/// A page ends once its images have this many bytes.
const PAGE_BYTES: usize = 4 << 20;
/// Most ids that a page skips in the table. This takes about a millisecond.
const MAX_SKIPPED: usize = 1_000;

/// What to list.
#[derive(Debug, Clone, Copy, Default)]
pub struct ListOptions<'a> {
    /// Only images that satisfy this filter.
    pub filter: Option<&'a Filter>,
    /// Only ids with this prefix.
    pub id_prefix: &'a str,
    /// The sort order; `None`: by id.
    pub order: Option<&'a ImageOrder>,
    /// The sort key of the previous page's last image; empty for the first page.
    pub after: &'a [u8],
    /// Most images of the page.
    pub count: usize,
    /// What to return of each image besides its attributes.
    pub parts: ImageFields<'a>,
    /// As in [`ImageState::search_in`].
    pub slots: Option<&'a SlotSet>,
}

impl ListOptions<'_> {
    /// Whether no other image fits into a page of `bytes` bytes.
    fn is_full(&self, page: &Page, bytes: usize) -> bool {
        page.images.len() >= self.count || bytes > PAGE_BYTES
    }

    fn wants(&self, id: &str, view: &CollectionView<'_>) -> bool {
        id.starts_with(self.id_prefix) && view.only.as_ref().is_none_or(|only| only.contains(slot_of(id)))
    }
}

impl ImageState {
    /// Returns the next page of a collection. A page may be short although more images follow.
    pub fn list(&self, uid: u64, options: &ListOptions<'_>) -> Result<Page, StateError> {
        let mut read = self.read(uid, options.slots);
        while let Some(view) = read.attempt()? {
            let (page, raced) = match options.order {
                None => match by_id(&view, options)? {
                    Some(found) => found,
                    None => from_index(&view, options, AttributeIndex::page_by_id)?,
                },
                Some(order) => {
                    let attribute = if order.by_create_time { INSERTION } else { &order.attribute };
                    let order = Order { attribute, descending: order.descending };
                    from_index(&view, options, |index, page| index.page(order, page))?
                }
            };
            if view.is_consistent(raced) {
                return Ok(page);
            }
        }
        Ok(Page::default())
    }
}

/// Reads ids from the table until the page is full. `None` if the filter excludes too many of them.
fn by_id(view: &CollectionView<'_>, options: &ListOptions<'_>) -> Result<Option<(Page, bool)>, StateError> {
    let removals = view.data.removals.now();
    let images = Images::view(&view.data.table, view.collection.uid)?;
    let selection = options.filter.map(|filter| view.collection.attributes.read().select(filter));
    let Some(ids) = ids_in_order(selection.as_ref(), &images.table, view, options)? else { return Ok(None) };
    let (mut page, mut bytes) = (Page::default(), 0);
    for (id, key) in ids {
        page.more = options.is_full(&page, bytes);
        if page.more {
            break;
        }
        let image = image_with_id(&images, &id, key, options.parts)?;
        bytes += image.encoded_len();
        page.images.push(ListedImage { image: Some(image), sort_key: id.into() });
    }
    let raced = selection.is_some() && !view.data.removals.is_unchanged_since(removals);
    Ok(Some((page, raced)))
}

/// The next ids with the keys of their records, one more than requested if there are enough. `None` if more than
/// [`MAX_SKIPPED`] other ids lie between them.
fn ids_in_order(
    selection: Option<&Selection>,
    table: &TableView,
    view: &CollectionView<'_>,
    options: &ListOptions<'_>,
) -> Result<Option<Vec<(String, RecordKey)>>, StateError> {
    let uid = view.collection.uid;
    let prefix = keys::id(uid, options.id_prefix);
    let after = keys::id(uid, options.after);
    // An image's id may equal the prefix.
    let is_behind = !options.after.is_empty() && after >= prefix;
    let from = if is_behind { Bound::Excluded(after) } else { Bound::Included(prefix.clone()) };
    let (mut ids, mut skipped) = (Vec::new(), 0);
    for entry in table.range((from, Bound::Unbounded)) {
        let (id, key) = entry?;
        if !id.starts_with(&prefix) || ids.len() > options.count {
            break;
        }
        let (id, key) = keys::open_id(&id, &key)?;
        if options.wants(&id, view) && selection.is_none_or(|selection| selection.contains(key)) {
            ids.push((id, key));
            continue;
        }
        skipped += 1;
        if skipped > MAX_SKIPPED {
            return Ok(None);
        }
    }
    Ok(Some(ids))
}

/// Fills a page with the records that `next` finds in the attribute index.
fn from_index(
    view: &CollectionView<'_>,
    options: &ListOptions<'_>,
    next: impl Fn(&AttributeIndex, PageOptions<'_>) -> Vec<(SortKey, RecordKey)>,
) -> Result<(Page, bool), StateError> {
    let CollectionView { data, collection, .. } = view;
    let removals = data.removals.now();
    // A replaced image has another record, so it may have been seen twice or not at all.
    let checked = |page| Ok((page, !data.removals.is_unchanged_since(removals)));
    let (mut page, mut bytes, mut after) = (Page::default(), 0, options.after.to_vec());
    // One image more than requested, to know whether more follow.
    let (count, is_wanted) = (options.count + 1, &|id: &str| options.wants(id, view));
    loop {
        let asked = PageOptions { filter: options.filter, is_wanted, after: &after, count };
        let found = next(&collection.attributes.read(), asked);
        let is_end = found.len() < count;
        let images = Images::view(&data.table, collection.uid)?;
        for (sort_key, key) in found {
            after.clone_from(&sort_key);
            // A record that is in the index but not in the table is about to be applied.
            let Some(image) = images.image(key, options.parts)? else { continue };
            if options.is_full(&page, bytes) {
                return checked(Page { more: true, ..page });
            }
            bytes += image.encoded_len();
            page.images.push(ListedImage { image: Some(image), sort_key: sort_key.into() });
        }
        if is_end {
            return checked(page);
        }
    }
}
