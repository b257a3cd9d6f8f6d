//! Lists images by filter.

use std::collections::BTreeMap;
use std::ops::ControlFlow;
use std::sync::Arc;

use bytes::Bytes;
use omma_common::error::ApiError;
use omma_common::filter::begins_with;
use omma_common::ids::FieldId;
use omma_common::limits::MAX_PAGE_BYTES;
use omma_common::schema::Schema;
use omma_common::schema::built_in::LAST_RESERVED;
use omma_common::words;
use omma_proto::internal::v1::{self as node, GroupImage};
use omma_proto::v1::{self as pb, Filter};
use prost::Message;

use super::missing::{MissingCounts, fields_used_by};
use super::unknown_attributes::Hints;
use super::{hidden, pages, unknown_attributes};
use crate::access::Scope;
use crate::cluster_map::Collection;
use crate::context::Context;
use crate::router::GroupReader;
use crate::validate::{self, filter};

/// Most bytes by which a value grows on its way to the caller, who gets the name of its field instead of the id.
const NAME_BYTES: usize = 96;

/// A page of images.
pub(crate) struct Page {
    /// The collection that the first page was read from.
    pub(crate) collection: Arc<Collection>,
    pub(crate) images: Vec<GroupImage>,
    pub(crate) next_page_token: String,
    pub(crate) hints: Hints,
    /// See `ListImagesResponse.missing_counts`.
    pub(crate) missing_counts: BTreeMap<String, u64>,
}

/// Checks a request, and reads its page. The images have the values of the `fields` of the page's collection.
pub(crate) async fn page(
    context: &Context,
    collection: Arc<Collection>,
    request: &pb::ListImagesRequest,
    fields: impl Fn(Schema) -> Vec<FieldId>,
) -> Result<Page, ApiError> {
    let freshness = validate::freshness(request.consistency, &request.session_tokens)?;
    let filter = filter::read("filter", request.filter.as_ref())?;
    if !request.id_prefix.is_empty() {
        validate::image_id("id_prefix", &request.id_prefix)?;
    }
    match &request.order {
        Some(order)
            if order.shuffled
                && *order
                    != (pb::ImageOrder {
                        shuffled: true,
                        ..Default::default()
                    }) =>
        {
            return Err(ApiError::field(
                "order.shuffled",
                "cannot be combined with another order",
            ));
        }
        Some(order) if order.shuffled => {}
        Some(order) if order.by_create_time && !order.attribute.is_empty() => {
            return Err(ApiError::field(
                "order.attribute",
                "cannot be combined with by_create_time",
            ));
        }
        Some(order) if !order.by_create_time => validate::attribute_name("order.attribute", &order.attribute)?,
        _ => {}
    }
    let token = pages::read_token(&request.page_token)?;
    let list = hash_of_list(request);
    // A token is the hash, the collection's uid, and the last sort key.
    let (collection, after) = match token.strip_prefix(&list).and_then(<[u8]>::split_first_chunk) {
        None if token.is_empty() => (collection, Bytes::new()),
        None => {
            let problem = "is not from an earlier page with the same collection, filter, prefix and order";
            return Err(ApiError::field("page_token", problem));
        }
        Some((uid, after)) => {
            let first = context
                .collection(Scope::Pinned(&request.collection, u64::from_be_bytes(*uid)))
                .await?;
            (first, Bytes::copy_from_slice(after))
        }
    };
    let count = pages::size(request.page_size)?;
    let reader = GroupReader {
        context,
        collection: &collection,
        freshness: &freshness,
    };
    let kept_copy_requirements = node::GetKeptCopiesRequest {
        filter: (!request.id_prefix.is_empty()).then(|| begins_with(words::ID, &request.id_prefix)),
        ..Default::default()
    };
    let wanted = node::ListGroupRequest {
        filter: hidden::resolve(reader, filter, &kept_copy_requirements).await?,
        id_prefix: request.id_prefix.clone(),
        order: request.order.clone(),
        count: count as u32,
        after,
        field_ids: fields(collection.schema()),
        ..Default::default()
    };
    let group_pages = reader.all_or_fail(&wanted).await?;

    let mut missing = MissingCounts::default();
    for page in &group_pages {
        missing.add(&page.missing_counts);
    }
    let sort_attribute = request.order.as_ref().map(|order| &order.attribute);
    let missing_counts = missing.by_name(&fields_used_by(
        collection.schema(),
        wanted.filter.as_ref(),
        sort_attribute,
    ));

    let (images, next) = merge_pages(group_pages, count);
    let next_page_token = next
        .map(|next| token_after(request, &collection, &next))
        .unwrap_or_default();
    let unmet = wanted
        .filter
        .as_ref()
        .filter(|_| images.is_empty() && next_page_token.is_empty());
    let hints = unknown_attributes::hints(reader, unmet.as_slice()).await;
    Ok(Page {
        collection,
        images,
        next_page_token,
        hints,
        missing_counts,
    })
}

/// The token of the page that begins after a sort key. In a list by ids, that is an id.
pub(crate) fn token_after(request: &pb::ListImagesRequest, collection: &Collection, key: &[u8]) -> String {
    pages::write_token(&[&hash_of_list(request), &collection.entry.uid.to_be_bytes()[..], key].concat())
}

/// Gives `take` the images that satisfy a filter, page by page in the order of their ids, for as long as it continues.
pub(crate) async fn scan(
    reader: GroupReader<'_>,
    filter: Filter,
    field_ids: Vec<FieldId>,
    mut take: impl FnMut(Vec<GroupImage>) -> Result<ControlFlow<()>, ApiError>,
) -> Result<(), ApiError> {
    let count = pages::size(i32::MAX)? as u32;
    let mut request = node::ListGroupRequest {
        filter: Some(filter),
        count,
        field_ids,
        ..Default::default()
    };
    loop {
        let (images, next) = read(
            GroupReader {
                context: &reader.context.for_step(),
                ..reader
            },
            &request,
        )
        .await?;
        match (take(images)?, next) {
            (ControlFlow::Continue(()), Some(after)) => request.after = after,
            _ => return Ok(()),
        }
    }
}

/// A page, and the sort key after which the next one begins.
pub(crate) async fn read(
    reader: GroupReader<'_>,
    request: &node::ListGroupRequest,
) -> Result<(Vec<GroupImage>, Option<Bytes>), ApiError> {
    let pages = reader.all_or_fail(request).await?;
    Ok(merge_pages(pages, request.count as usize))
}

/// A short hash of the collection's name, filter, prefix and order: a page token is valid only for the same list.
fn hash_of_list(request: &pb::ListImagesRequest) -> [u8; 4] {
    let pb::ListImagesRequest {
        collection,
        filter,
        id_prefix,
        order,
        ..
    } = request.clone();
    let list = pb::ListImagesRequest {
        collection,
        filter,
        id_prefix,
        order,
        ..Default::default()
    };
    let mut short = [0; 4];
    short.copy_from_slice(&blake3::hash(&list.encode_to_vec()).as_bytes()[..4]);
    short
}

/// Merges the pages of all groups. The result ends where the first incomplete page of a group ends: after that place,
/// the group may have images that it has not returned yet.
fn merge_pages(pages: Vec<node::ListGroupResponse>, count: usize) -> (Vec<GroupImage>, Option<Bytes>) {
    let ends = pages
        .iter()
        .filter(|page| page.more)
        .filter_map(|page| page.images.last());
    let end = ends.map(|image| image.sort_key.clone()).min();
    let mut all: Vec<_> = pages.into_iter().flat_map(|page| page.images).collect();
    all.sort_by(|a, b| a.sort_key.cmp(&b.sort_key));
    let mut images = Vec::new();
    let mut last = Bytes::new();
    let mut bytes = 0;
    for listed in all {
        bytes += listed.image.as_ref().map_or(0, bytes_in_answer);
        let is_full = images.len() == count || (bytes > MAX_PAGE_BYTES && !images.is_empty());
        if is_full || end.as_ref().is_some_and(|end| listed.sort_key > *end) {
            return (images, Some(last));
        }
        last = listed.sort_key;
        images.extend(listed.image);
    }
    (images, end.map(|_| last))
}

/// At least the room that a stored image takes on a page.
fn bytes_in_answer(image: &GroupImage) -> usize {
    // The numbers of embeddings are stored in 16 bits, and sent in 32.
    let of_added_fields: usize = image
        .values
        .range(LAST_RESERVED + 1..)
        .map(|(_, value)| value.len())
        .sum();
    pages::bytes_of(image) + of_added_fields + pages::overhead(&image.values) + NAME_BYTES * image.values.len()
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;

    proptest! {
        #[test]
        fn pages_of_groups_make_one_list(
            groups in prop::collection::vec(prop::collection::btree_set(0u16..500, 0..60), 1..5),
            count in 1usize..20, short in 1usize..20,
        ) {
            // Each image is in one group only.
            let group_of = |id: u16| usize::from(id) % groups.len();
            let of = |g: usize| groups[g].iter().copied().filter(move |id| group_of(*id) == g);
            let mut all: Vec<u16> = (0..groups.len()).flat_map(of).collect();
            all.sort_unstable();
            let (mut after, mut listed) = (Bytes::new(), Vec::new());
            loop {
                let pages = (0..groups.len()).map(|g| {
                    let behind: Vec<_> = of(g).filter(|id| id.to_be_bytes().as_slice() > &after[..]).collect();
                    let taken = behind.len().min(count).min(short);
                    let images = behind[..taken].iter().map(|id| node::ListedImage {
                        image: Some(GroupImage { id: id.to_string(), ..Default::default() }),
                        sort_key: id.to_be_bytes().to_vec().into(),
                    });
                    node::ListGroupResponse { images: images.collect(), more: taken < behind.len(), ..Default::default() }
                });
                let (images, next) = merge_pages(pages.collect(), count);
                prop_assert!(images.len() <= count);
                listed.extend(images.into_iter().map(|image| image.id.parse::<u16>().unwrap()));
                let Some(next) = next else { break };
                prop_assert!(next > after, "a page without progress");
                after = next;
            }
            prop_assert_eq!(listed, all);
        }
    }
}
