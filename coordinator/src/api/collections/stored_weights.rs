//! Reads the weights of a field from the shard nodes. The cluster metadata only has the digest of the weights.
//!
//! Three kinds of fields compute their values from an image's embedding and a matrix of weights: learned linear
//! projections, tags (zero-shot classification), and maps (positions in a 2D layout). A vector field can have a *query
//! sample*: the embeddings of typical queries, for which its index is optimized. The sample is also a matrix, so it is
//! stored and read as the field's weights.

use std::sync::Arc;

use omma_cluster::schema::FieldView;
use omma_common::error::ApiError;
use omma_nodes::cluster_map::Collection;
use omma_proto::v1 as pb;
use omma_proto_internal::v1 as node;
use omma_validate as validate;

use crate::context::Context;
use crate::reads::any_node;

/// The request parameter that error messages refer to.
const PARAMETER_NAME: &str = "field";

pub(crate) async fn get(
    context: Context,
    collection: Arc<Collection>,
    request: Arc<pb::GetFieldWeightsRequest>,
) -> Result<pb::GetFieldWeightsResponse, ApiError> {
    validate::resource_name(PARAMETER_NAME, &request.field)?;
    let field = collection.field(PARAMETER_NAME, &request.field)?;
    let weights = read(&context, field).await?;
    Ok(pb::GetFieldWeightsResponse { weights: Some(weights) })
}

/// Returns the weights of `field`, including their data.
pub(super) async fn read(context: &Context, field: FieldView<'_>) -> Result<pb::Weights, ApiError> {
    let Some(weights) = field.weights().cloned() else {
        return Err(ApiError::invalid_field(
            PARAMETER_NAME,
            "has no weights: only projections, tags, maps and fields with a query sample do",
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
