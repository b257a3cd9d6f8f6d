//! Reads stored images by ID from their shard groups, the Raft groups that each hold one partition of the images.

use std::collections::HashMap;
use std::sync::Arc;

use futures::future::try_join_all;
use omma_cluster::schema::{FieldView, values};
use omma_common::error::{ApiError, Reason};
use omma_common::ids::{FieldId, GroupId};
use omma_nodes::cluster_map::ClusterMap;
use omma_nodes::scatter::coverage::fan_out_timeout;
use omma_nodes::scatter::retry_budget::RetryBudget;
use omma_nodes::scatter::skipped_groups::SkippedGroups;
use omma_proto_internal::v1::{self as node, GroupImage};

use crate::router::GroupReader;
use crate::router::moves::{partition_by_group, retry_if_moved};

/// The number of images to read at a time while filling a response, if they include thumbnails or embeddings.
pub(crate) const BATCH_SIZE_WITH_BLOBS: usize = 100;
/// The number of images to read at a time while filling a response, if they only include attributes. The maximum of
/// 1,000 IDs per request then takes three batches.
pub(crate) const BATCH_SIZE_WITHOUT_BLOBS: usize = 334;

/// Reads one image with the values of `field_ids`. Fails if it does not exist, or if its group does not respond.
pub(crate) async fn image(reader: GroupReader<'_>, id: &str, field_ids: &[FieldId]) -> Result<GroupImage, ApiError> {
    read(reader, &[id.to_owned()], &request_for(field_ids), None)
        .await?
        .pop()
        .ok_or_else(|| not_found(id))
}

pub(crate) fn not_found(id: &str) -> ApiError {
    ApiError::new(Reason::ImageNotFound, format!("there is no image {id:?}"))
}

/// Returns the embeddings of `field` by image ID. Images that do not exist or lack the field are omitted.
pub(crate) async fn embeddings(
    reader: GroupReader<'_>,
    field: FieldView<'_>,
    ids: &[String],
) -> Result<HashMap<String, Vec<f32>>, ApiError> {
    /// The number of images per request. The response must fit into one gRPC message even if all images are panoramas,
    /// which store one embedding for each of several crops.
    const BATCH_SIZE: usize = 250;

    let mut embeddings = HashMap::new();
    for batch in ids.chunks(BATCH_SIZE) {
        // Each batch gets its own context, which releases the memory reserved for the responses once the batch is read.
        // Only the extracted embeddings count against the memory budget of the whole request.
        let images = images(
            GroupReader {
                context: &reader.context.with_own_memory_scope(),
                ..reader
            },
            batch,
            &[field.id],
        )
        .await?;
        reader
            .context
            .memory
            .reserve(images.len() * field.dimension() * size_of::<f32>())?;

        for image in images {
            if let Some(embedding) = values::whole_image_embedding(&image.values, field.id) {
                embeddings.insert(image.id, embedding);
            }
        }
    }
    Ok(embeddings)
}

/// Returns the images that exist, in the order of `ids`. An ID that occurs twice is returned twice.
///
/// If the request accepts partial results, the images of a group that fails are omitted: see [`SkippedGroups`].
pub(crate) async fn images(
    reader: GroupReader<'_>,
    ids: &[String],
    field_ids: &[FieldId],
) -> Result<Vec<GroupImage>, ApiError> {
    read(
        reader,
        ids,
        &request_for(field_ids),
        reader.context.skipped_groups.as_deref(),
    )
    .await
}

/// Like [`images`], with the `field_ids` and `include_absent` of `template`. Fails if a group does not respond.
pub(crate) async fn images_with_options(
    reader: GroupReader<'_>,
    ids: &[String],
    template: &node::GetImagesRequest,
) -> Result<Vec<GroupImage>, ApiError> {
    read(reader, ids, template, None).await
}

fn request_for(field_ids: &[FieldId]) -> node::GetImagesRequest {
    node::GetImagesRequest {
        field_ids: field_ids.to_vec(),
        ..Default::default()
    }
}

async fn read(
    reader: GroupReader<'_>,
    ids: &[String],
    template: &node::GetImagesRequest,
    skipped: Option<&SkippedGroups>,
) -> Result<Vec<GroupImage>, ApiError> {
    let GroupReader {
        context,
        collection,
        read_consistency,
    } = reader;
    let send = |map: Arc<ClusterMap>| {
        try_join_all(
            partition_by_group(&map, ids.to_vec(), String::as_str)
                .into_iter()
                .map(|(group, ids)| {
                    let request = node::GetImagesRequest {
                        header: Some(collection.request_header(group)),
                        ids,
                        consistency: read_consistency.consistency as i32,
                        min_applied_index: read_consistency.min_applied_index(group),
                        client: context.client.0,
                        ..template.clone()
                    };
                    read_group(reader, group, request, skipped)
                }),
        )
    };
    // If resharding has moved some of the images to another shard group, retry with a newer cluster map.
    let responses = retry_if_moved(context, read_consistency.min_epoch(), send).await?;

    let images_by_id: HashMap<String, GroupImage> = responses
        .into_iter()
        .flatten()
        .flat_map(|response| response.images)
        .map(|image| (image.id.clone(), image))
        .collect();
    Ok(ids.iter().filter_map(|id| images_by_id.get(id).cloned()).collect())
}

/// Returns the response of one group, or `None` if the group is added to `skipped`, or already is.
async fn read_group(
    reader: GroupReader<'_>,
    group: GroupId,
    request: node::GetImagesRequest,
    skipped: Option<&SkippedGroups>,
) -> Result<Option<node::GetImagesResponse>, ApiError> {
    let mut deadline = reader.context.deadline;
    if let Some(skipped) = skipped {
        if skipped.contains(group) {
            return Ok(None);
        }
        let allow_partial = true;
        deadline = deadline.capped_at(fan_out_timeout(deadline.remaining(), allow_partial));
    }

    let response = reader.send_to_group(group, None, RetryBudget::independent(deadline), request);
    match skipped {
        Some(skipped) => skipped.record(
            group,
            deadline.run("the request to a shard group", response).await.flatten(),
        ),
        None => response.await.map(Some),
    }
}
