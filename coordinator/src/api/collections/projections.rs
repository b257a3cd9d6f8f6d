//! Reads the weights of projections from the shard nodes. The metadata only have their digests.

use std::sync::Arc;

use omma_common::error::ApiError;
use omma_common::schema::FieldView;
use omma_proto::internal::v1 as node;
use omma_proto::v1 as pb;

use crate::cluster_map::Collection;
use crate::context::Context;
use crate::reads::any_node;
use crate::validate;

pub(crate) async fn get(
    context: Context,
    collection: Arc<Collection>,
    request: Arc<pb::GetProjectionRequest>,
) -> Result<pb::GetProjectionResponse, ApiError> {
    validate::collection_name("field", &request.field)?;
    Ok(pb::GetProjectionResponse {
        projection: Some(read(&context, collection.field("field", &request.field)?).await?),
    })
}

/// The projection of a field, with its weights.
pub(super) async fn read(context: &Context, field: FieldView<'_>) -> Result<pb::Projection, ApiError> {
    let projection = field
        .projection
        .clone()
        .ok_or_else(|| ApiError::field("field", "is no projection"))?;
    context.memory.reserve(projection.size_bytes as usize)?;
    let request = node::ReadProjectionRequest {
        projection: Some(projection.clone()),
        client: context.client.0,
    };
    let read = any_node::ask(context, "read the projection", request, |_, answer| Ok(answer)).await?;
    Ok(pb::Projection {
        weights: read.weights,
        ..projection
    })
}
