//! Reads stored images by id.

use std::collections::HashMap;
use std::sync::Arc;

use futures::future::try_join_all;
use omma_common::error::{ApiError, Reason};
use omma_common::ids::FIRST_VECTOR;
use omma_proto::internal::v1 as node;
use omma_proto::v1 as pb;

use super::validate;
use crate::cluster_map::map::dimension;
use crate::cluster_map::{ClusterMap, Collection};
use crate::context::Context;
use crate::router::GroupReader;
use crate::router::moves::{by_group, repeat_if_moved};
use crate::scatter::retry_budget::RetryBudget;

pub(super) async fn get_image(
    context: Context,
    collection: Arc<Collection>,
    request: Arc<pb::GetImageRequest>,
) -> Result<pb::GetImageResponse, ApiError> {
    validate::image_id("id", &request.id)?;
    let freshness = validate::freshness(request.consistency, &request.session_tokens)?;
    let wanted = pb::BatchGetImagesRequest {
        ids: vec![request.id.clone()],
        include_embedding: request.include_embedding,
        include_thumbnail: request.include_thumbnail,
        ..Default::default()
    };
    let reader = GroupReader { context: &context, collection: &collection, freshness: &freshness };
    match images(reader, &wanted, false).await?.pop() {
        Some(image) => Ok(pb::GetImageResponse { image: Some(image) }),
        None => Err(ApiError::new(Reason::ImageNotFound, format!("there is no image {:?}", request.id))),
    }
}

pub(super) async fn batch_get_images(
    context: Context,
    collection: Arc<Collection>,
    request: Arc<pb::BatchGetImagesRequest>,
) -> Result<pb::BatchGetImagesResponse, ApiError> {
    validate::image_ids(&request.ids)?;
    let freshness = validate::freshness(request.consistency, &request.session_tokens)?;
    let reader = GroupReader { context: &context, collection: &collection, freshness: &freshness };
    Ok(pb::BatchGetImagesResponse { images: images(reader, &request, false).await? })
}

/// A stored image with its embeddings, or else with its thumbnail.
pub(super) async fn stored_image(
    reader: GroupReader<'_>,
    id: &str,
    include_thumbnail: bool,
) -> Result<pb::Image, ApiError> {
    let (ids, include_embedding) = (vec![id.to_owned()], !include_thumbnail);
    let request = pb::BatchGetImagesRequest { ids, include_embedding, include_thumbnail, ..Default::default() };
    let image = images(reader, &request, false).await?.pop();
    image.ok_or_else(|| ApiError::new(Reason::ImageNotFound, format!("there is no image {id:?}")))
}

/// Takes the embedding of `vector` out of an image.
pub(super) fn embedding_of(image: &mut pb::Image, vector: &pb::NamedVector) -> Option<Vec<f32>> {
    let own = if vector.id == FIRST_VECTOR { image.embedding.take() } else { image.embeddings.remove(&vector.name) };
    own.map(|embedding| embedding.values)
}

/// The embeddings of those of the images that exist and have `vector`, by id.
pub(super) async fn embeddings(
    reader: GroupReader<'_>,
    vector: &pb::NamedVector,
    ids: Vec<String>,
) -> Result<HashMap<String, Vec<f32>>, ApiError> {
    /// Images come with all their vectors, which must fit into one message.
    const AT_ONCE: usize = 100;
    let mut found = HashMap::new();
    for ids in ids.chunks(AT_ONCE) {
        let request = pb::BatchGetImagesRequest { ids: ids.to_vec(), include_embedding: true, ..Default::default() };
        let images = images(GroupReader { context: &reader.context.for_step(), ..reader }, &request, false).await?;
        reader.context.memory.reserve(images.len() * dimension(vector) * size_of::<f32>())?;
        found.extend(
            images.into_iter().filter_map(|mut image| embedding_of(&mut image, vector).map(|own| (image.id, own))),
        );
    }
    Ok(found)
}

/// Returns the images that exist, in the order of the ids. An id that occurs twice is answered twice.
pub(super) async fn images(
    reader: GroupReader<'_>,
    request: &pb::BatchGetImagesRequest,
    include_marks: bool,
) -> Result<Vec<pb::Image>, ApiError> {
    let GroupReader { context, collection, freshness } = reader;
    let deadline = context.deadline;
    let send = |map: Arc<ClusterMap>| {
        try_join_all(by_group(&map, request.ids.clone(), String::as_str).into_iter().map(|(group, ids)| {
            let request = node::GetImagesRequest {
                header: Some(collection.header(group)),
                ids,
                include_embedding: request.include_embedding,
                include_thumbnail: request.include_thumbnail,
                include_marks,
                consistency: freshness.consistency as i32,
                min_applied_index: freshness.min_applied_index(group),
                client: context.client.0,
            };
            reader.one(group, RetryBudget::independent(deadline), request)
        }))
    };
    let answers = repeat_if_moved(context, freshness.min_epoch(), send).await?;
    let found = answers.into_iter().flat_map(|answer| answer.images);
    let found: HashMap<String, pb::Image> = found.map(|image| (image.id.clone(), image)).collect();
    Ok(request.ids.iter().filter_map(|id| found.get(id).cloned()).collect())
}
