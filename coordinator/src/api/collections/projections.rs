//! Hands the weights of projections to the shard nodes, and reads them from there. The metadata only have their digests.

use std::sync::Arc;

use futures::future::join_all;
use omma_common::error::{ApiError, Reason};
use omma_common::limits::MAX_MODEL_PART_BYTES;
use omma_proto::internal::v1 as node;
use omma_proto::v1 as pb;

use crate::api::cluster::models;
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
    let projection = collection.field("field", &request.field)?.projection.clone();
    let projection = projection.ok_or_else(|| ApiError::field("field", "is no projection"))?;
    let request = node::ReadProjectionRequest { projection: Some(projection.clone()) };
    let read = any_node::ask(&context, "read the projection", request, |_, answer| Ok(answer)).await?;
    context.reserve(&read)?;
    Ok(pb::GetProjectionResponse { projection: Some(pb::Projection { weights: read.weights, ..projection }) })
}

/// Takes the weights out of a new projection, and returns once a majority of the nodes have them.
pub(super) async fn store(context: &Context, projection: &mut pb::Projection) -> Result<(), ApiError> {
    let map = context.cluster().map().await?;
    let (weights, digest, size_bytes) =
        (std::mem::take(&mut projection.weights), &projection.digest, projection.size_bytes);
    let store = async |address: &str| {
        for (offset, data) in (0..).step_by(MAX_MODEL_PART_BYTES).zip(weights.chunks(MAX_MODEL_PART_BYTES)) {
            let part =
                Some(pb::UploadModelFileRequest { digest: digest.clone(), size_bytes, offset, data: data.to_vec() });
            let stored = models::call(context, address, node::StoreModelFileRequest { part }).await;
            if stored.map_err(|failure| failure.error)?.received_bytes == size_bytes {
                return Ok(());
            }
        }
        Err(ApiError::new(Reason::NodeUnreachable, format!("the node {address} has not taken all of a projection")))
    };
    let addresses = models::addresses(&map);
    let failures = Vec::from_iter(
        join_all(addresses.iter().map(|address| store(address)).collect::<Vec<_>>())
            .await
            .into_iter()
            .filter_map(Result::err),
    );
    match failures.first() {
        Some(failure) if 2 * failures.len() >= addresses.len() => Err(failure.clone()),
        _ => Ok(()),
    }
}
