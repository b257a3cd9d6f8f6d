//! Lists and counts images by filter.

use std::cmp::Reverse;
use std::collections::BTreeMap;
use std::sync::Arc;

use bytes::Bytes;
use omma_common::error::ApiError;
use omma_common::per_value::{tie_break, value_key};
use omma_proto::internal::v1 as node;
use omma_proto::v1 as pb;
use omma_proto::v1::attribute_value::Kind;
use prost::Message;

use super::{filter, pages, unknown_attributes, validate};
use crate::access::Scope;
use crate::cluster_map::Collection;
use crate::context::Context;
use crate::router::GroupReader;

/// A page ends once its images have this many bytes.
const PAGE_BYTES: usize = 8 << 20;
/// Changes with the sort keys of the shard nodes, so that page tokens of older versions are refused.
const SORT_KEY_FORMAT: u8 = 2;
/// Most attributes whose values one call counts.
const MAX_COUNTED: usize = 16;
/// Values per attribute if the request does not say how many.
const DEFAULT_VALUES: usize = 100;
/// Most values per attribute.
const MAX_VALUES: usize = 1000;

pub(super) async fn list_images(
    context: Context,
    collection: Arc<Collection>,
    request: Arc<pb::ListImagesRequest>,
) -> Result<pb::ListImagesResponse, ApiError> {
    page(&context, collection, &request, false).await
}

/// A page of images; `include_marks`: with their marks among the attributes.
pub(super) async fn page(
    context: &Context,
    collection: Arc<Collection>,
    request: &pb::ListImagesRequest,
    include_marks: bool,
) -> Result<pb::ListImagesResponse, ApiError> {
    let freshness = validate::freshness(request.consistency, &request.session_tokens)?;
    let filter = filter::read("filter", request.filter.as_ref())?;
    if !request.id_prefix.is_empty() {
        validate::image_id("id_prefix", &request.id_prefix)?;
    }
    match &request.order {
        Some(order) if order.by_create_time && !order.attribute.is_empty() => {
            return Err(ApiError::field("order.attribute", "cannot be combined with by_create_time"));
        }
        Some(order) if !order.by_create_time => validate::attribute_name("order.attribute", &order.attribute)?,
        _ => {}
    }
    let (token, list) = (pages::read_token(&request.page_token)?, hash_of_list(request));
    // A token is the hash, the collection's uid, and the last sort key.
    let (collection, after) = match token.strip_prefix(&list).and_then(<[u8]>::split_first_chunk) {
        None if token.is_empty() => (collection, Bytes::new()),
        None => {
            let problem = "is not from an earlier page with the same collection, filter, prefix and order";
            return Err(ApiError::field("page_token", problem));
        }
        Some((uid, after)) => {
            let first = context.collection(Scope::Pinned(&request.collection, u64::from_be_bytes(*uid))).await?;
            (first, Bytes::copy_from_slice(after))
        }
    };
    let count = pages::size(request.page_size)?;
    let request = node::ListGroupRequest {
        filter,
        id_prefix: request.id_prefix.clone(),
        order: request.order.clone(),
        count: count as u32,
        after,
        include_embedding: request.include_embedding,
        include_thumbnail: request.include_thumbnail,
        include_marks,
        ..Default::default()
    };
    let reader = GroupReader { context, collection: &collection, freshness: &freshness };
    let found = reader.all(&request, false).await?.into_iter().map(|(_, page)| page).collect::<Result<_, _>>()?;
    let (images, next) = merge_pages(found, count);
    let uid = collection.entry.uid.to_be_bytes();
    let next_page_token = next.map(|next| pages::write_token(&[&list, &uid[..], &next].concat())).unwrap_or_default();
    let unmet = request.filter.as_ref().filter(|_| images.is_empty() && next_page_token.is_empty());
    let unknown_attributes = unknown_attributes::find(reader, unmet.as_slice()).await;
    Ok(pb::ListImagesResponse { images, next_page_token, unknown_attributes })
}

/// A short hash of the collection's name, filter, prefix and order: a page token is valid only for the same list.
fn hash_of_list(request: &pb::ListImagesRequest) -> [u8; 4] {
    let pb::ListImagesRequest { collection, filter, id_prefix, order, .. } = request.clone();
    let list = pb::ListImagesRequest { collection, filter, id_prefix, order, ..Default::default() };
    let mut short = [0; 4];
    let list = [&[SORT_KEY_FORMAT][..], &list.encode_to_vec()].concat();
    short.copy_from_slice(&blake3::hash(&list).as_bytes()[..4]);
    short
}

/// Merges the pages of all groups. The result ends where the first incomplete page of a group ends: after that place,
/// the group may have images that it has not returned yet.
fn merge_pages(pages: Vec<node::ListGroupResponse>, count: usize) -> (Vec<pb::Image>, Option<Bytes>) {
    let ends = pages.iter().filter(|page| page.more).filter_map(|page| page.images.last());
    let end = ends.map(|image| image.sort_key.clone()).min();
    let mut all: Vec<_> = pages.into_iter().flat_map(|page| page.images).collect();
    all.sort_unstable_by(|a, b| a.sort_key.cmp(&b.sort_key));
    let (mut images, mut last, mut bytes) = (Vec::new(), Bytes::new(), 0);
    for listed in all {
        if images.len() == count || bytes > PAGE_BYTES || end.as_ref().is_some_and(|end| listed.sort_key > *end) {
            return (images, Some(last));
        }
        let image = listed.image.unwrap_or_default();
        bytes += image.encoded_len();
        last = listed.sort_key;
        images.push(image);
    }
    (images, end.map(|_| last))
}

pub(super) async fn count_images(
    context: Context,
    collection: Arc<Collection>,
    request: Arc<pb::CountImagesRequest>,
) -> Result<pb::CountImagesResponse, ApiError> {
    let freshness = validate::freshness(request.consistency, &request.session_tokens)?;
    let filter = filter::read("filter", request.filter.as_ref())?;
    let counted = request.attributes.len();
    validate::at_most("attributes", ["has", "entries"], counted, "counted attributes", MAX_COUNTED)?;
    let mut attributes = request.attributes.iter().enumerate();
    attributes.try_for_each(|(i, name)| validate::attribute_name(&format!("attributes[{i}]"), name))?;
    let most = match request.max_values as usize {
        0 => DEFAULT_VALUES,
        most if most <= MAX_VALUES => most,
        most => {
            let problem = format!("is {most}; 1 to {MAX_VALUES} are allowed");
            return Err(ApiError::field("max_values", problem).with_limit("counted values", MAX_VALUES));
        }
    };
    let reader = GroupReader { context: &context, collection: &collection, freshness: &freshness };
    let counts = count(reader, filter.as_ref(), &request.attributes, most).await?;
    let unmet = filter.as_ref().filter(|_| counts.image_count == 0);
    Ok(pb::CountImagesResponse {
        unknown_attributes: unknown_attributes::find(reader, unmet.as_slice()).await,
        ..counts
    })
}

/// Counts the images that satisfy a filter, and how many of them have each value of some attributes.
pub(super) async fn count(
    reader: GroupReader<'_>,
    filter: Option<&pb::Filter>,
    attributes: &[String],
    max_values: usize,
) -> Result<pb::CountImagesResponse, ApiError> {
    let request =
        node::CountGroupRequest { filter: filter.cloned(), attributes: attributes.to_vec(), ..Default::default() };
    let counts = reader.all(&request, false);
    let counts = counts.await?.into_iter().map(|(_, counts)| counts).collect::<Result<Vec<_>, _>>()?;
    let of = |(i, name): (usize, &String)| {
        let parts = counts.iter().filter_map(|count| count.attributes.get(i));
        merge_values(name, parts, max_values)
    };
    Ok(pb::CountImagesResponse {
        image_count: counts.iter().map(|count| count.image_count).sum(),
        attributes: attributes.iter().enumerate().map(of).collect(),
        unknown_attributes: Vec::new(),
    })
}

fn merge_values<'a>(
    name: &str,
    parts: impl Iterator<Item = &'a pb::AttributeCounts>,
    most: usize,
) -> pb::AttributeCounts {
    let (mut counts, mut truncated) = (BTreeMap::<Vec<u8>, pb::ValueCount>::new(), false);
    for part in parts {
        truncated |= part.truncated;
        for value in &part.values {
            let name = value.value.as_ref().map(value_key).unwrap_or_default();
            let sum = counts.entry(name).or_insert_with(|| pb::ValueCount { image_count: 0, ..value.clone() });
            sum.image_count += value.image_count;
            // 5 and 5.0 are one value. Which of them a group reports first must not matter.
            if matches!(value.value, Some(pb::AttributeValue { kind: Some(Kind::IntegerValue(_)) })) {
                sum.value.clone_from(&value.value);
            }
        }
    }
    let mut values: Vec<_> = counts.into_values().collect();
    truncated |= values.len() > most;
    values.sort_by_cached_key(|value| (Reverse(value.image_count), value.value.as_ref().map(tie_break)));
    values.truncate(most);
    values.sort_by_cached_key(|value| (Reverse(value.image_count), value.value.as_ref().map(value_key)));
    pb::AttributeCounts { attribute: name.to_owned(), values, truncated }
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
                        image: Some(pb::Image { id: id.to_string(), ..Default::default() }),
                        sort_key: id.to_be_bytes().to_vec().into(),
                    });
                    node::ListGroupResponse { images: images.collect(), more: taken < behind.len() }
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

    #[test]
    fn counts_of_groups_are_added() {
        let value = |n| Some(pb::AttributeValue { kind: Some(pb::attribute_value::Kind::IntegerValue(n)) });
        let part = |counts: &[(i64, u64)]| pb::AttributeCounts {
            values: counts.iter().map(|(n, c)| pb::ValueCount { value: value(*n), image_count: *c }).collect(),
            ..Default::default()
        };
        let parts = [part(&[(1, 5), (2, 4)]), part(&[(2, 3), (3, 1)])];
        let merged = merge_values("a", parts.iter(), 2);
        let counts: Vec<_> = merged.values.iter().map(|v| v.image_count).collect();
        assert_eq!((merged.attribute.as_str(), counts, merged.truncated), ("a", vec![7, 5], true));
        let two = Some(pb::AttributeValue { kind: Some(pb::attribute_value::Kind::FloatValue(2.0)) });
        let float =
            pb::AttributeCounts { values: vec![pb::ValueCount { value: two, image_count: 1 }], ..Default::default() };
        let merged = merge_values("a", [float, part(&[(2, 3)])].iter(), 2);
        assert_eq!(merged.values.iter().map(|v| v.image_count).collect::<Vec<_>>(), [4], "2 is 2.0");
        assert_eq!(merged.values[0].value, value(2));
    }
}
