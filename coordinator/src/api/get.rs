//! Reads stored images by id.

use std::collections::{BTreeMap, HashMap};
use std::sync::Arc;

use futures::future::try_join_all;
use omma_common::error::{ApiError, Reason};
use omma_common::ids::GroupId;
use omma_common::retry::Backoff;
use omma_proto::internal::v1 as node;
use omma_proto::v1 as pb;

use super::validate;
use crate::cluster_map::Collection;
use crate::context::Context;
use crate::router::{GroupReader, slots_moved};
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
    match images(reader, &wanted).await?.pop() {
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
    Ok(pb::BatchGetImagesResponse { images: images(reader, &request).await? })
}

/// The embedding of a stored image.
pub(super) async fn stored_embedding(reader: GroupReader<'_>, id: &str) -> Result<Vec<f32>, ApiError> {
    let request = pb::BatchGetImagesRequest { ids: vec![id.to_owned()], include_embedding: true, ..Default::default() };
    let image = images(reader, &request).await?.pop();
    let image = image.ok_or_else(|| ApiError::new(Reason::ImageNotFound, format!("there is no image {id:?}")))?;
    let embedding = image.embedding.map(|e| e.values).unwrap_or_default();
    if embedding.len() != reader.collection.dimension() {
        let text = format!("the shard group of image {id:?} answered without its embedding");
        return Err(ApiError::new(Reason::Internal, text));
    }
    Ok(embedding)
}

/// Returns the images that exist, in the order of the ids. An id that occurs twice is answered twice.
async fn images(reader: GroupReader<'_>, request: &pb::BatchGetImagesRequest) -> Result<Vec<pb::Image>, ApiError> {
    let GroupReader { context, collection, freshness } = reader;
    let deadline = context.deadline;
    let mut backoff = Backoff::in_cluster();
    let answers = loop {
        let map = context.cluster().map_since(freshness.min_epoch(), deadline).await?;
        let mut by_group: BTreeMap<GroupId, Vec<String>> = BTreeMap::new();
        for id in &request.ids {
            by_group.entry(map.group_of(id)).or_default().push(id.clone());
        }
        let calls = by_group.into_iter().map(|(group, ids)| {
            let request = node::GetImagesRequest {
                header: Some(collection.header(group)),
                ids,
                include_embedding: request.include_embedding,
                include_thumbnail: request.include_thumbnail,
                consistency: freshness.consistency as i32,
                min_applied_index: freshness.min_applied_index(group),
                client: context.client.0,
            };
            reader.one(group, RetryBudget::independent(deadline), request)
        });
        let answers = try_join_all(calls).await;
        let moved = answers.as_ref().is_err_and(slots_moved);
        if !moved || !context.cluster().wait_for_new_map(&mut backoff, deadline).await {
            break answers?;
        }
    };
    let found = answers.into_iter().flat_map(|answer| answer.images);
    let found: HashMap<String, pb::Image> = found.map(|image| (image.id.clone(), image)).collect();
    Ok(request.ids.iter().filter_map(|id| found.get(id).cloned()).collect())
}
