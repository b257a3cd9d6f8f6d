//! Updates the attributes of images by ID.

use std::sync::Arc;

use omma_common::error::ApiError;
use omma_proto::internal::v1 as node;
use omma_proto::v1 as pb;

use super::upsert::{ImageWrite, scatter_writes};
use crate::api::rpc::request_id::WriteId;
use crate::cluster_map::Collection;
use crate::context::Context;
use crate::error::with_field_path;
use crate::validate::updates;

impl ImageWrite for pb::AttributeUpdate {
    fn id(&self) -> &str {
        &self.id
    }
}

pub(crate) async fn update_attributes(
    context: Context,
    collection: Arc<Collection>,
    request: Arc<pb::UpdateAttributesRequest>,
) -> Result<pb::UpdateAttributesResponse, ApiError> {
    let write_id = WriteId::new(&context, &request.collection, &request.request_id)?;
    let valid_updates = updates::validate(&request.updates, &collection, &context.coordinator.limits)?;

    let limits = Some(updates::attribute_limits(&context.coordinator.limits));
    // Shard nodes receive attribute updates through the same internal RPC as upserts.
    let build_request = |updates| node::UpsertImagesRequest {
        updates,
        limits,
        ..Default::default()
    };
    let pb::UpsertImagesResponse {
        mut results,
        session_token,
    } = scatter_writes(&context, &collection, &valid_updates, &write_id, build_request).await?;

    for (i, result) in results.iter_mut().enumerate() {
        result.error = result
            .error
            .take()
            .map(|error| with_field_path(error, &format!("updates[{i}]")));
    }
    Ok(pb::UpdateAttributesResponse { results, session_token })
}
