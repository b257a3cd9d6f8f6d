//! Lists images in pages, by id, by the time of their insertion or by an attribute.

use std::ops::Bound;

use omma_common::ids::FieldId;
use omma_common::slot::SlotSet;
use omma_index::AllowList;
use omma_index::attributes::{INSERTION, Order, PageOptions, Selection, SortKey};
use omma_proto::internal::v1::{ListGroupResponse as Page, ListedImage};
use omma_proto::v1::{Filter, ImageOrder};
use prost::Message;

use super::snapshot::{Selecting, Snapshot};
use crate::group::state_machine::StateError;
use crate::images::DocId;
use crate::images::state::ImageState;
use crate::images::store::keys;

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
    /// The fields whose values to return.
    pub fields: &'a [FieldId],
    /// Only images in these slots; `None`: in all that the group serves.
    pub slots: Option<&'a SlotSet>,
}

impl ImageState {
    /// Returns the next page of a collection. A page may be short although more images follow.
    pub fn list(&self, uid: u64, options: &ListOptions<'_>) -> Result<Page, StateError> {
        let (snapshot, found) = self.listed(uid, options)?;
        page(&snapshot, found, options)
    }

    /// The documents of that page, and one more if there is one.
    pub(super) fn listed(
        &self,
        uid: u64,
        options: &ListOptions<'_>,
    ) -> Result<(Snapshot, Vec<(SortKey, DocId)>), StateError> {
        let select = |now: Selecting| options.filter.map(|filter| now.satisfying(filter));
        if options.order.is_none() {
            let (snapshot, selection) = self.snapshot_with(uid, options.slots, select)?;
            if let Some(found) = ids_in_order(&snapshot, selection.as_ref(), options)? {
                return Ok((snapshot, found));
            }
        }
        self.snapshot_with(uid, options.slots, |now| {
            let is_wanted = &|id: &str| id.starts_with(options.id_prefix) && now.wants(id);
            let selection = select(now);
            let asked = PageOptions {
                among: selection.as_ref(),
                is_wanted,
                after: options.after,
                count: options.count + 1,
            };
            let Some(order) = options.order else {
                return now.index.page_by_id(asked);
            };
            if order.shuffled {
                return now.index.page_shuffled(asked);
            }
            let attribute = if order.by_create_time {
                INSERTION
            } else {
                &order.attribute
            };
            now.index.page(
                Order {
                    attribute,
                    descending: order.descending,
                },
                asked,
            )
        })
    }
}

/// Reads the images that were `found`. With one more than requested, more follow.
pub(super) fn page(
    snapshot: &Snapshot,
    found: Vec<(SortKey, DocId)>,
    options: &ListOptions<'_>,
) -> Result<Page, StateError> {
    let (mut page, mut bytes) = (Page::default(), 0);
    for (sort_key, doc) in found {
        page.more = page.images.len() >= options.count || bytes > PAGE_BYTES;
        if page.more {
            break;
        }
        let image = snapshot.image(doc, options.fields)?;
        bytes += image.encoded_len();
        page.images.push(ListedImage {
            image: Some(image),
            sort_key: sort_key.into(),
        });
    }
    Ok(page)
}

/// The next ids in the table with their documents, one more than requested if there are enough. `None` if more than
/// [`MAX_SKIPPED`] other ids lie between them.
fn ids_in_order(
    snapshot: &Snapshot,
    selection: Option<&Selection>,
    options: &ListOptions<'_>,
) -> Result<Option<Vec<(SortKey, DocId)>>, StateError> {
    let uid = snapshot.collection().uid;
    let prefix = keys::id(uid, options.id_prefix);
    let after = keys::id(uid, options.after);
    // An image's id may equal the prefix.
    let is_behind = !options.after.is_empty() && after >= prefix;
    let from = if is_behind {
        Bound::Excluded(after)
    } else {
        Bound::Included(prefix.clone())
    };
    let (mut ids, mut skipped) = (Vec::new(), 0);
    for entry in snapshot.moment.table.range((from, Bound::Unbounded)) {
        let (id, doc) = entry?;
        if !id.starts_with(&prefix) || ids.len() > options.count {
            break;
        }
        let (id, doc) = keys::open_id(&id, &doc)?;
        if snapshot.wants(&id) && selection.is_none_or(|selection| selection.contains(doc)) {
            ids.push((id.into_bytes(), doc));
            continue;
        }
        skipped += 1;
        if skipped > MAX_SKIPPED {
            return Ok(None);
        }
    }
    Ok(Some(ids))
}
