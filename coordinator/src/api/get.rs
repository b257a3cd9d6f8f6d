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
use crate::cluster_map::{ClusterMap, Collection};
use crate::context::Context;
use crate::node_client::NodeClient;
use crate::router::{GroupReader, slots_moved};
use crate::scatter::freshness::Freshness;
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
    match images(&context, &collection, &wanted, &freshness).await?.pop() {
        Some(image) => Ok(pb::GetImageResponse { image: Some(image) }),
        None => Err(ApiError::new(Reason::ImageNotFound, format!("there is no image {:?}", request.id))),
    }
}

pub(super) async fn batch_get_images(
    context: Context,
    collection: Arc<Collection>,
    request: Arc<pb::BatchGetImagesRequest>,
) -> Result<pb::BatchGetImagesResponse, ApiError> {
    validate::image_ids(&request.ids, &context.coordinator.limits)?;
    let freshness = validate::freshness(request.consistency, &request.session_tokens)?;
    Ok(pb::BatchGetImagesResponse { images: images(&context, &collection, &request, &freshness).await? })
}

/// The embedding of a stored image.
pub(super) async fn stored_embedding(
    context: &Context,
    collection: &Collection,
    id: &str,
    freshness: &Freshness,
) -> Result<Vec<f32>, ApiError> {
    let request = pb::BatchGetImagesRequest { ids: vec![id.to_owned()], include_embedding: true, ..Default::default() };
    let image = images(context, collection, &request, freshness).await?.pop();
    let image = image.ok_or_else(|| ApiError::new(Reason::ImageNotFound, format!("there is no image {id:?}")))?;
    let embedding = image.embedding.map(|e| e.values).unwrap_or_default();
    if embedding.len() != collection.dimension() {
        let text = format!("the shard group of image {id:?} answered without its embedding");
        return Err(ApiError::new(Reason::Internal, text));
    }
    Ok(embedding)
}

/// Returns the images that exist, in the order of the ids. An id that occurs twice is answered twice.
async fn images(
    context: &Context,
    collection: &Collection,
    request: &pb::BatchGetImagesRequest,
    freshness: &Freshness,
) -> Result<Vec<pb::Image>, ApiError> {
    let (deadline, reader) =
        (context.deadline, GroupReader { context, freshness, hedge: &context.coordinator.lookup_hedge });
    let mut backoff = Backoff::in_cluster();
    let answers = loop {
        let map = context.cluster().map_since(freshness.min_epoch(), deadline).await?;
        let mut by_group: BTreeMap<GroupId, Vec<String>> = BTreeMap::new();
        for id in &request.ids {
            by_group.entry(map.group_of(id)).or_default().push(id.clone());
        }
        let calls = by_group.iter().map(|(&group, ids)| {
            let call = move |node: Arc<NodeClient>, map: &ClusterMap| {
                let request = node::GetImagesRequest {
                    target: Some(collection.target(group, map)),
                    ids: ids.clone(),
                    include_embedding: request.include_embedding,
                    include_thumbnail: request.include_thumbnail,
                    consistency: freshness.consistency as i32,
                    min_applied_index: freshness.min_applied_index(group),
                    client: context.client.0,
                };
                async move { node.get_images(deadline, request).await }
            };
            reader.one(group, RetryBudget::independent(deadline), call)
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
