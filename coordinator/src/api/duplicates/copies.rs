//! Finds the copies of one picture, and those of a collection's images in another collection.

use std::sync::Arc;

use omma_common::error::{ApiError, Reason};
use omma_common::ids::FIRST_VECTOR;
use omma_proto::internal::v1::FindCopiesRequest;
use omma_proto::v1 as pb;

use super::{linearizable, page_size};
use crate::access::Scope;
use crate::api::{get, list, validate};
use crate::cluster_map::map::space_id;
use crate::cluster_map::{ClusterMap, Collection};
use crate::context::Context;
use crate::router::moves::repeat_if_moved;
use crate::router::{GroupReader, call_leader};

pub(in crate::api) async fn search_copies(
    context: Context,
    collection: Arc<Collection>,
    request: Arc<pb::SearchCopiesRequest>,
) -> Result<pb::SearchCopiesResponse, ApiError> {
    let (picture, id) = (request.picture.clone(), &request.image_id);
    let wanted = match (picture.is_empty(), id.is_empty()) {
        (false, true) => {
            validate::picture("picture", &picture, &context.coordinator.limits)?;
            let default = collection.vector("collection", &collection.entry.default_vector)?;
            validate::encodable("picture", std::slice::from_ref(default))?;
            FindCopiesRequest { picture, ..Default::default() }
        }
        (true, false) => {
            validate::image_id("image_id", id)?;
            let reader = GroupReader { context: &context, collection: &collection, freshness: &linearizable() };
            let whole = pb::BatchGetImagesRequest {
                ids: vec![id.clone()],
                include_embedding: true,
                include_thumbnail: true,
                ..Default::default()
            };
            let missing = || ApiError::new(Reason::ImageNotFound, format!("there is no image {id:?}"));
            let image = get::images(reader, &whole, false).await?.pop().ok_or_else(missing)?;
            FindCopiesRequest { images: vec![image], are_stored: true, ..Default::default() }
        }
        _ => return Err(ApiError::field("picture", "or image_id must be set, and only one of them")),
    };
    Ok(pb::SearchCopiesResponse { copies: find(&context, &collection, wanted).await?.pop().unwrap_or_default().copies })
}

pub(in crate::api) async fn list_copies(
    context: Context,
    collection: Arc<Collection>,
    request: Arc<pb::ListCopiesRequest>,
) -> Result<pb::ListCopiesResponse, ApiError> {
    validate::collection_name("reference", &request.reference)?;
    let scope = Scope::CollectionOrAlias(&request.reference);
    context.authorise(&scope)?;
    // Nothing repeats the call if the reference has changed.
    context.cluster().fresh_map(context.deadline).await?;
    let reference = context.collection(scope).await?;
    let wanted = pb::ListImagesRequest {
        collection: request.collection.clone(),
        page_size: page_size(request.page_size, 32, 64)?,
        page_token: request.page_token.clone(),
        include_embedding: true,
        include_thumbnail: true,
        ..Default::default()
    };
    let pb::ListImagesResponse { images, next_page_token, .. } =
        list::page(&context, collection.clone(), &wanted, false).await?;
    let (checked_count, skipped_count) =
        (images.len() as u32, images.iter().filter(|i| i.thumbnail.is_empty()).count() as u32);
    let images = images.into_iter().map(|image| with_vectors_of(&reference, image, &collection)).collect();
    let wanted =
        FindCopiesRequest { images, are_stored: reference.entry.uid == collection.entry.uid, ..Default::default() };
    let mut images = find(&context, &reference, wanted).await?;
    images.retain(|image| !image.copies.is_empty());
    Ok(pb::ListCopiesResponse { images, next_page_token, checked_count, skipped_count })
}

/// An image of the collection `own`, with those of its embeddings that fit the vectors of `other`, under their names.
fn with_vectors_of(other: &Collection, mut image: pb::Image, own: &Collection) -> pb::Image {
    let (first, named) = (image.embedding.take(), std::mem::take(&mut image.embeddings));
    for wanted in &other.entry.vectors {
        let fitting = own
            .entry
            .vectors
            .iter()
            .find(|v| v.vector_space == wanted.vector_space && !v.regions && !space_id(v).is_empty());
        let found =
            fitting.and_then(|v| if v.id == FIRST_VECTOR { first.as_ref() } else { named.get(&v.name) }).cloned();
        match wanted.id {
            FIRST_VECTOR => image.embedding = found,
            _ => image.embeddings.extend(found.map(|embedding| (wanted.name.clone(), embedding))),
        }
    }
    pb::Image { attributes: Default::default(), ..image }
}

/// Lets the leader of any shard group do the work.
async fn find(
    context: &Context,
    collection: &Collection,
    wanted: FindCopiesRequest,
) -> Result<Vec<pb::CopiesOfImage>, ApiError> {
    let send = |map: Arc<ClusterMap>| {
        let group = map.group_of(&uuid::Uuid::new_v4().to_string());
        let request =
            FindCopiesRequest { header: Some(collection.header(group)), client: context.client.0, ..wanted.clone() };
        call_leader(context.cluster(), group, context.deadline, request)
    };
    Ok(repeat_if_moved(context, 0, send).await?.found)
}
