//! Lists images by filter. Each *group* (a shard with its replicas) returns a sorted page, and these pages are merged.

use std::collections::BTreeMap;
use std::ops::ControlFlow;
use std::sync::Arc;

use bytes::Bytes;
use omma_cluster::file_parts::without_condition;
use omma_cluster::schema::Schema;
use omma_cluster::schema::built_in::LAST_RESERVED_ID;
use omma_cluster::uid::CollectionUid;
use omma_common::attribute_keys::ID_ATTRIBUTE;
use omma_common::error::ApiError;
use omma_common::filter::{begins_with, exists};
use omma_common::ids::FieldId;
use omma_common::limits::MAX_PAGE_BYTES;
use omma_nodes::cluster_map::Collection;
use omma_proto::v1::{self as pb, Filter};
use omma_proto_internal::v1::{self as node, GroupImage};
use omma_validate as validate;
use omma_validate::filter;
use prost::Message;

use super::missing::{MissingCounts, fields_used_by};
use super::unknown_attributes::AttributeHints;
use super::{first_parts, pages, unknown_attributes};
use crate::access::Scope;
use crate::context::Context;
use crate::router::GroupReader;

/// The maximum number of bytes by which a value grows in the public response, where a name replaces its field ID.
const MAX_FIELD_NAME_OVERHEAD: usize = 96;
/// A longer sort key, which only a long string has, is shortened for the page token.
const MAX_PLAIN_KEY_BYTES: usize = 512;

/// A page of images.
pub(crate) struct Page {
    /// The collection that the first page was read from. Later pages use the same collection, even if an alias changes.
    pub(crate) collection: Arc<Collection>,
    pub(crate) images: Vec<GroupImage>,
    pub(crate) next_page_token: String,
    /// If the filter matched no image, the attributes that may be misspelled or compared with the wrong type.
    pub(crate) hints: AttributeHints,
    /// For each computed field that the filter or the order uses, the number of images that have no value for it yet.
    pub(crate) missing_counts: BTreeMap<String, u64>,
}

/// Validates a request, and reads one page. `select_fields` chooses the fields to read from the collection's schema.
pub(crate) async fn read_page(
    context: &Context,
    collection: Arc<Collection>,
    request: &pb::ListImagesRequest,
    select_fields: impl Fn(Schema) -> Vec<FieldId>,
) -> Result<Page, ApiError> {
    let read_consistency = validate::read_consistency(request.consistency, &request.session_tokens)?;
    if !request.id_prefix.is_empty() {
        validate::image_id("id_prefix", &request.id_prefix)?;
    }
    if let Some(order) = &request.order {
        validate_order(order)?;
    }

    // A token consists of the request hash, the collection's UID and the last sort key.
    let is_sorted_by_attribute = request.order.as_ref().is_some_and(|order| !order.attribute.is_empty());
    let token = if is_sorted_by_attribute {
        pages::decode_sorted_token(&request.page_token)?
    } else {
        pages::decode_token(&request.page_token)?
    };
    let hash = request_hash(request);
    let (collection, start_after_key) = match token.strip_prefix(&hash).and_then(<[u8]>::split_first_chunk) {
        None if token.is_empty() => (collection, Bytes::new()),
        None => {
            let problem = "is not from an earlier page with the same collection, filter, prefix and order";
            return Err(ApiError::invalid_field("page_token", problem));
        }
        Some((uid, start_after_key)) => {
            let pinned_collection = context
                .collection(Scope::CollectionUid(
                    &request.collection,
                    CollectionUid(u64::from_be_bytes(*uid)),
                ))
                .await?;
            (pinned_collection, Bytes::copy_from_slice(start_after_key))
        }
    };

    let filter = filter::validate_for_listing("filter", request.filter.as_ref(), &collection.entry.attribute_types)?;
    let page_size = pages::validate_page_size(request.page_size)?;
    let reader = GroupReader {
        context,
        collection: &collection,
        read_consistency: &read_consistency,
    };
    // Deduplication keeps one copy of an image visible (the kept copy), and marks the other copies as hidden. A hidden
    // copy may only be left out of the list if its kept copy is listed, so the kept copy must have the ID prefix too.
    let kept_copy_requirements = node::GetKeptCopiesRequest {
        filter: (!request.id_prefix.is_empty()).then(|| begins_with(ID_ATTRIBUTE, &request.id_prefix)),
        ..Default::default()
    };
    let group_request = node::ListGroupRequest {
        filter: first_parts::rewrite_filter(reader, filter.clone(), &kept_copy_requirements).await?,
        id_prefix: request.id_prefix.clone(),
        order: request.order.clone(),
        sorts_whole_strings: true,
        // The sort key of one more image allows shortening that of the last one.
        count: page_size as u32 + u32::from(is_sorted_by_attribute),
        after: start_after_key,
        field_ids: select_fields(collection.schema()),
        ..Default::default()
    };
    let group_pages = reader.scatter_or_fail(&group_request).await?;

    let mut missing_totals = MissingCounts::default();
    for page in &group_pages {
        missing_totals.add(&page.missing_counts);
    }
    let sort_attribute = request.order.as_ref().map(|order| &order.attribute);
    let missing_counts = missing_totals.by_name(&fields_used_by(
        collection.schema(),
        group_request.filter.as_ref(),
        sort_attribute,
    ));

    let (images, last_key) = merge_pages(group_pages, page_size);
    let next_page_token = last_key
        .map(|last_key| page_token_after(request, &collection, &last_key))
        .unwrap_or_default();
    let found_nothing = images.is_empty() && next_page_token.is_empty();
    // Images without the sort attribute are not listed, so it acts as another filter.
    let sort_filter = sort_attribute.filter(|name| !name.is_empty()).map(exists);
    let filter = filter.map(without_condition);
    let unmatched_filters: Vec<&Filter> = if found_nothing {
        filter.iter().chain(&sort_filter).collect()
    } else {
        Vec::new()
    };
    let hints = unknown_attributes::find_hints(reader, &unmatched_filters).await;
    Ok(Page {
        collection,
        images,
        next_page_token,
        hints,
        missing_counts,
    })
}

fn validate_order(order: &pb::ImageOrder) -> Result<(), ApiError> {
    let only_shuffled = pb::ImageOrder {
        shuffled: true,
        ..Default::default()
    };
    if order.shuffled && *order != only_shuffled {
        return Err(ApiError::invalid_field(
            "order.shuffled",
            "cannot be combined with another order",
        ));
    }
    if order.by_create_time && !order.attribute.is_empty() {
        return Err(ApiError::invalid_field(
            "order.attribute",
            "cannot be combined with by_create_time",
        ));
    }
    if !order.shuffled && !order.by_create_time {
        validate::attribute_name("order.attribute", &order.attribute)?;
    }
    Ok(())
}

/// Returns the token of the page that starts after the sort key `key`. In the default order, that key is an image ID.
pub(crate) fn page_token_after(request: &pb::ListImagesRequest, collection: &Collection, key: &[u8]) -> String {
    pages::encode_token(&[&request_hash(request), &collection.entry.uid.to_be_bytes()[..], key].concat())
}

/// Passes the images that match `filter` to `visit`, one page at a time in ID order. Stops early if `visit` returns
/// [`ControlFlow::Break`].
pub(crate) async fn scan(
    reader: GroupReader<'_>,
    filter: Filter,
    field_ids: Vec<FieldId>,
    mut visit: impl FnMut(Vec<GroupImage>) -> Result<ControlFlow<()>, ApiError>,
) -> Result<(), ApiError> {
    let count = pages::MAX_PAGE_SIZE as u32;
    let mut request = node::ListGroupRequest {
        filter: Some(filter),
        count,
        field_ids,
        ..Default::default()
    };
    loop {
        // Each page gets its own context, so that memory reservations do not accumulate over the scan.
        let (images, next_key) = read_merged_page(
            GroupReader {
                context: &reader.context.with_own_memory_scope(),
                ..reader
            },
            &request,
        )
        .await?;
        match (visit(images)?, next_key) {
            (ControlFlow::Continue(()), Some(after)) => request.after = after,
            _ => return Ok(()),
        }
    }
}

/// Reads one page from all groups. Returns its images, and the sort key to continue after if there are more.
pub(crate) async fn read_merged_page(
    reader: GroupReader<'_>,
    request: &node::ListGroupRequest,
) -> Result<(Vec<GroupImage>, Option<Bytes>), ApiError> {
    let pages = reader.scatter_or_fail(request).await?;
    Ok(merge_pages(pages, request.count as usize))
}

/// Hashes the collection name, filter, prefix and order, which must stay the same for all pages.
fn request_hash(request: &pb::ListImagesRequest) -> [u8; 4] {
    let pb::ListImagesRequest {
        collection,
        filter,
        id_prefix,
        order,
        ..
    } = request.clone();
    let invariant_part = pb::ListImagesRequest {
        collection,
        filter,
        id_prefix,
        order,
        ..Default::default()
    };
    let mut hash = [0; 4];
    hash.copy_from_slice(&blake3::hash(&invariant_part.encode_to_vec()).as_bytes()[..4]);
    hash
}

/// Merges the sorted pages of all groups into one page of at most `count` images. Also returns the sort key to continue
/// after, if there are more images.
///
/// If a group has more images than it returned, they could sort anywhere after its last entry. The merged page
/// therefore ends at the smallest last key of any such group.
fn merge_pages(pages: Vec<node::ListGroupResponse>, count: usize) -> (Vec<GroupImage>, Option<Bytes>) {
    let last_entries = pages
        .iter()
        .filter(|page| page.has_more)
        .filter_map(|page| page.images.last());
    let cutoff_key = last_entries.map(|image| image.sort_key.clone()).min();
    let mut entries: Vec<_> = pages.into_iter().flat_map(|page| page.images).collect();
    entries.sort_by(|a, b| a.sort_key.cmp(&b.sort_key));

    let mut images = Vec::new();
    let mut last_key = Bytes::new();
    let mut bytes = 0;
    for entry in entries {
        bytes += entry.image.as_ref().map_or(0, response_size) + entry.sort_key.len();
        let is_full = images.len() == count || (bytes > MAX_PAGE_BYTES && !images.is_empty());
        if cutoff_key
            .as_ref()
            .is_some_and(|cutoff_key| entry.sort_key > *cutoff_key)
        {
            return (images, Some(last_key));
        }
        if is_full {
            return (images, Some(shorten_key(last_key, &entry.sort_key)));
        }
        last_key = entry.sort_key;
        if let Some(image) = entry.image {
            images.push(image);
        }
    }
    let has_more = cutoff_key.is_some();
    (images, has_more.then_some(last_key))
}

/// Returns a key from `last_key` up to but excluding `next_key`. It is short if possible, so that a token fits into a
/// URL.
fn shorten_key(last_key: Bytes, next_key: &Bytes) -> Bytes {
    let common_len = last_key.iter().zip(next_key).take_while(|(a, b)| a == b).count();
    let separator_len = common_len + 1;
    if last_key.len() > MAX_PLAIN_KEY_BYTES && separator_len < last_key.len().min(next_key.len()) {
        next_key.slice(..separator_len)
    } else {
        last_key
    }
}

/// Returns an upper bound on the size of a stored image in the public response.
fn response_size(image: &GroupImage) -> usize {
    // Embeddings are stored as f16 but sent as f32, which doubles their size. They are in user-defined fields, whose
    // IDs follow the reserved IDs. The size of these fields is therefore added a second time.
    let user_field_bytes: usize = image
        .values
        .range(LAST_RESERVED_ID + 1..)
        .map(|(_, value)| value.len())
        .sum();
    pages::encoded_size(image)
        + user_field_bytes
        + pages::decoding_overhead(&image.values)
        + MAX_FIELD_NAME_OVERHEAD * image.values.len()
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;

    proptest! {
        #[test]
        fn a_shortened_key_separates_two_pages(keys in prop::collection::btree_set("[ab]{0,3}(x{600})?[ab]{0,3}", 2)) {
            let keys: Vec<Bytes> = keys.into_iter().map(Bytes::from).collect();
            let shortened = shorten_key(keys[0].clone(), &keys[1]);
            prop_assert!(keys[0] <= shortened && shortened < keys[1]);
            prop_assert!(shortened.len() <= MAX_PLAIN_KEY_BYTES || keys[0][0] == keys[1][0] || keys[1].len() == 1);
        }

        #[test]
        fn merged_pages_list_every_image_in_order(
            groups in prop::collection::vec(prop::collection::btree_set(0u16..500, 0..60), 1..5),
            count in 1usize..20, group_page_size in 1usize..20,
        ) {
            // Each image is in one group only.
            let group_of = |id: u16| usize::from(id) % groups.len();
            let ids_in = |group: usize| groups[group].iter().copied().filter(move |id| group_of(*id) == group);
            let mut all_ids: Vec<u16> = (0..groups.len()).flat_map(ids_in).collect();
            all_ids.sort_unstable();
            let mut after = Bytes::new();
            let mut listed_ids = Vec::new();
            loop {
                let pages = (0..groups.len()).map(|group| {
                    let remaining: Vec<_> =
                        ids_in(group).filter(|id| id.to_be_bytes().as_slice() > &after[..]).collect();
                    let page_len = remaining.len().min(count).min(group_page_size);
                    let images = remaining[..page_len].iter().map(|id| node::ListedImage {
                        image: Some(GroupImage { id: id.to_string(), ..Default::default() }),
                        sort_key: id.to_be_bytes().to_vec().into(),
                    });
                    let has_more = page_len < remaining.len();
                    node::ListGroupResponse { images: images.collect(), has_more, ..Default::default() }
                });
                let (images, next_key) = merge_pages(pages.collect(), count);
                prop_assert!(images.len() <= count);
                listed_ids.extend(images.into_iter().map(|image| image.id.parse::<u16>().unwrap()));
                let Some(next_key) = next_key else { break };
                prop_assert!(next_key > after, "a page without progress");
                after = next_key;
            }
            prop_assert_eq!(listed_ids, all_ids);
        }
    }
}
