//! Reads stored images by id.

use std::collections::HashMap;
use std::sync::Arc;

use futures::future::try_join_all;
use omma_common::error::{ApiError, Reason};
use omma_common::ids::FieldId;
use omma_common::schema::{FieldView, values};
use omma_proto::internal::v1::{self as node, GroupImage};

use crate::cluster_map::ClusterMap;
use crate::router::GroupReader;
use crate::router::moves::{by_group, retry_if_moved};
use crate::scatter::retry_budget::RetryBudget;

/// How many images to read at once for an answer that may be full soon: with thumbnails or embeddings, and without.
pub(crate) const LARGE_AT_ONCE: usize = 100;
pub(crate) const SMALL_AT_ONCE: usize = 334;

/// A stored image with its values of these fields.
pub(crate) async fn image(reader: GroupReader<'_>, id: &str, field_ids: &[FieldId]) -> Result<GroupImage, ApiError> {
    images(reader, &[id.to_owned()], field_ids)
        .await?
        .pop()
        .ok_or_else(|| not_found(id))
}

pub(crate) fn not_found(id: &str) -> ApiError {
    ApiError::new(Reason::ImageNotFound, format!("there is no image {id:?}"))
}

/// The embeddings of those of the images that exist and have `field`, by id.
pub(crate) async fn embeddings(
    reader: GroupReader<'_>,
    field: FieldView<'_>,
    ids: &[String],
) -> Result<HashMap<String, Vec<f32>>, ApiError> {
    /// With the views of long pictures, they must fit into one message.
    const AT_ONCE: usize = 250;
    let mut found = HashMap::new();
    for ids in ids.chunks(AT_ONCE) {
        let images = images(
            GroupReader {
                context: &reader.context.for_step(),
                ..reader
            },
            ids,
            &[field.id],
        )
        .await?;
        reader
            .context
            .memory
            .reserve(images.len() * field.dimension() * size_of::<f32>())?;
        found.extend(
            images
                .into_iter()
                .filter_map(|image| Some((image.id, values::whole_embedding(&image.values, field.id)?))),
        );
    }
    Ok(found)
}

/// Returns the images that exist, in the order of the ids. An id that occurs twice is answered twice.
pub(crate) async fn images(
    reader: GroupReader<'_>,
    ids: &[String],
    field_ids: &[FieldId],
) -> Result<Vec<GroupImage>, ApiError> {
    let GroupReader {
        context,
        collection,
        freshness,
    } = reader;
    let send = |map: Arc<ClusterMap>| {
        try_join_all(
            by_group(&map, ids.to_vec(), String::as_str)
                .into_iter()
                .map(|(group, ids)| {
                    let request = node::GetImagesRequest {
                        header: Some(collection.header(group)),
                        ids,
                        field_ids: field_ids.to_vec(),
                        consistency: freshness.consistency as i32,
                        min_applied_index: freshness.min_applied_index(group),
                        client: context.client.0,
                    };
                    reader.one(group, RetryBudget::independent(context.deadline), request)
                }),
        )
    };
    let responses = retry_if_moved(context, freshness.min_epoch(), send).await?;
    let found = responses.into_iter().flat_map(|response| response.images);
    let found: HashMap<String, GroupImage> = found.map(|image| (image.id.clone(), image)).collect();
    Ok(ids.iter().filter_map(|id| found.get(id).cloned()).collect())
}
