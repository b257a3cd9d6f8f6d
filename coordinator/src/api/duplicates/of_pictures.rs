//! Finds the copies of one picture, and those of a collection's images in another collection.

use std::sync::Arc;

use omma_common::error::ApiError;
use omma_common::ids::FieldId;
use omma_common::schema::built_in::{FILE, THUMBNAIL};
use omma_common::schema::{FieldView, Schema};
use omma_proto::internal::v1::{GroupImage, MatchImagesRequest};
use omma_proto::v1 as pb;

use super::page_size;
use crate::access::Scope;
use crate::cluster_map::{ClusterMap, Collection, send_to_leader};
use crate::context::Context;
use crate::reads::get;
use crate::reads::list::{self, Page};
use crate::router::GroupReader;
use crate::router::moves::retry_if_moved;
use crate::scatter::freshness::Freshness;
use crate::validate;

pub(crate) async fn search_duplicates(
    context: Context,
    collection: Arc<Collection>,
    request: Arc<pb::SearchDuplicatesRequest>,
) -> Result<pb::SearchDuplicatesResponse, ApiError> {
    let picture = request.image.clone();
    let id = &request.image_id;
    let wanted = match (picture.is_empty(), id.is_empty()) {
        (false, true) => {
            validate::image_file("picture", &picture, &context.coordinator.limits)?;
            validate::encodable("picture", collection.schema().added())?;
            MatchImagesRequest {
                content: picture,
                ..Default::default()
            }
        }
        (true, false) => {
            validate::image_id("image_id", id)?;
            let reader = GroupReader {
                context: &context,
                collection: &collection,
                freshness: &Freshness::linearizable(),
            };
            let image = get::image(reader, id, &compared_fields(collection.schema())).await?;
            MatchImagesRequest {
                images: vec![image],
                are_stored: true,
                ..Default::default()
            }
        }
        _ => {
            return Err(ApiError::field(
                "picture",
                "or image_id must be set, and only one of them",
            ));
        }
    };

    let found = find(&context, &collection, wanted).await?.pop().unwrap_or_default();
    Ok(pb::SearchDuplicatesResponse {
        duplicates: found.duplicates,
        incomplete: found.incomplete,
    })
}

pub(crate) async fn compare_collections(
    context: Context,
    collection: Arc<Collection>,
    request: Arc<pb::CompareCollectionsRequest>,
) -> Result<pb::CompareCollectionsResponse, ApiError> {
    validate::collection_name("reference", &request.reference)?;
    let (reference_uid, page_token) = decode_token(&request)?;
    let scope = Scope::new(&request.reference, reference_uid);
    context.authorize(&scope)?;
    // Nothing repeats the call if the reference has changed.
    context.cluster().fresh_map(context.deadline).await?;
    let reference = context.collection(scope).await?;
    let wanted = pb::ListImagesRequest {
        collection: request.collection.clone(),
        page_size: page_size(request.page_size, 32, 64)?,
        page_token,
        ..Default::default()
    };
    let Page {
        collection,
        images,
        next_page_token,
        ..
    } = list::page(&context, collection, &wanted, compared_fields).await?;
    let checked_count = images.len() as u32;
    let images = images
        .into_iter()
        .map(|image| with_fields_of(reference.schema(), image, collection.schema()))
        .collect();
    let wanted = MatchImagesRequest {
        images,
        are_stored: reference.entry.uid == collection.entry.uid,
        ..Default::default()
    };
    let mut images = find(&context, &reference, wanted).await?;
    let skipped_count = images.iter().filter(|image| image.incomplete).count() as u32;
    images.retain(|image| !image.duplicates.is_empty());
    let next_page_token = encode_token(&request, &reference, &next_page_token);
    Ok(pb::CompareCollectionsResponse {
        images,
        next_page_token,
        checked_count,
        skipped_count,
    })
}

/// A token is the name that the request gives the reference, that collection's uid, and the token `of_list`, which pins
/// the other one.
fn encode_token(request: &pb::CompareCollectionsRequest, reference: &Collection, of_list: &str) -> String {
    if of_list.is_empty() {
        String::new()
    } else {
        format!("{}.{:x}.{of_list}", request.reference, reference.entry.uid)
    }
}

/// The uid of the reference, and the token of the list; 0 and none for the first page.
fn decode_token(request: &pb::CompareCollectionsRequest) -> Result<(u64, String), ApiError> {
    validate::token("page_token", &request.page_token)?;
    if request.page_token.is_empty() {
        return Ok((0, String::new()));
    }
    let read = || {
        let (uid, of_list) = request
            .page_token
            .strip_prefix(&request.reference)?
            .strip_prefix('.')?
            .split_once('.')?;
        Some((u64::from_str_radix(uid, 16).ok()?, of_list.to_owned()))
    };
    read().ok_or_else(|| ApiError::field("page_token", "is not from an earlier page with the same reference"))
}

/// The fields by which an image is compared with others.
fn compared_fields(schema: Schema) -> Vec<FieldId> {
    let vectors = schema.added().filter(|field| field.is_vector()).map(|field| field.id);
    [THUMBNAIL, FILE].into_iter().chain(vectors).collect()
}

/// An image of the schema `own`, with its values under the ids that their vector spaces have in `other`.
fn with_fields_of(other: Schema, mut image: GroupImage, own: Schema) -> GroupImage {
    let values = std::mem::take(&mut image.values);
    for wanted in other.all() {
        let fits =
            |field: &FieldView| field.is_vector() && wanted.is_vector() && field.vector_space == wanted.vector_space;
        // Two supplied fields of one collection may have one vector space.
        let fitting = own
            .named(&wanted.name)
            .into_iter()
            .chain(own.added())
            .find(fits)
            .map(|field| field.id);
        let from = fitting.or([THUMBNAIL, FILE].contains(&wanted.id).then_some(wanted.id));
        image
            .values
            .extend(from.and_then(|from| Some((wanted.id, values.get(&from)?.clone()))));
    }
    image
}

/// Lets the leader of any shard group do the work.
async fn find(
    context: &Context,
    collection: &Collection,
    wanted: MatchImagesRequest,
) -> Result<Vec<pb::DuplicatesOfImage>, ApiError> {
    let send = |map: Arc<ClusterMap>| {
        let group = map.group_of(&uuid::Uuid::new_v4().to_string());
        let request = MatchImagesRequest {
            header: Some(collection.header(group)),
            client: context.client.0,
            ..wanted.clone()
        };
        send_to_leader(context.cluster(), group, context.deadline, request)
    };
    Ok(retry_if_moved(context, 0, send).await?.found)
}
