//! Reads the weights of a field from the shard nodes. The cluster metadata only has the digest of the weights.
//!
//! Three kinds of fields compute their values from an image's embedding and a matrix of weights: learned linear
//! projections, tags (zero-shot classification), and maps (positions in a 2D layout).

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
    request: Arc<pb::GetFieldWeightsRequest>,
) -> Result<pb::GetFieldWeightsResponse, ApiError> {
    validate::resource_name("field", &request.field)?;
    let field = collection.field("field", &request.field)?;
    let weights = read(&context, field).await?;
    Ok(pb::GetFieldWeightsResponse { weights: Some(weights) })
}

/// Returns the weights of `field`, including their data.
pub(super) async fn read(context: &Context, field: FieldView<'_>) -> Result<pb::Weights, ApiError> {
    let Some(weights) = field.weights().cloned() else {
        return Err(ApiError::invalid_field(
            "field",
            "has no weights: only projections, tags and maps do",
        ));
    };
    context.memory.reserve(weights.size_bytes as usize)?;

    let request = node::ReadWeightsRequest {
        weights: Some(weights.clone()),
        client: context.client.0,
    };
    let response = any_node::send(context, "read the weights", request, |_, response| Ok(response)).await?;
    Ok(pb::Weights {
        data: response.data,
        ..weights
    })
}
