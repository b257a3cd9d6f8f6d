//! Updates the attributes of images by ID.

use std::sync::Arc;

use omma_common::error::ApiError;
use omma_nodes::cluster_map::Collection;
use omma_nodes::error::with_field_path;
use omma_proto::v1 as pb;
use omma_proto_internal::v1 as node;
use omma_validate::updates;

use super::upsert::replay::replay_or_reject;
use super::upsert::{ImageWrite, scatter_writes};
use crate::api::rpc::request_id::WriteId;
use crate::context::Context;

impl ImageWrite for pb::AttributeUpdate {
    fn id(&self) -> &str {
        &self.id
    }

    fn replay_record(&self, digest: &[u8]) -> node::UpsertRecord {
        node::UpsertRecord {
            id: self.id.clone(),
            request_fingerprint: digest.to_vec().into(),
            expected_etag: (!self.if_match.is_empty()).then(|| self.if_match.clone()),
            ..Default::default()
        }
    }
}

pub(crate) async fn update_attributes(
    context: Context,
    collection: Arc<Collection>,
    request: Arc<pb::UpdateAttributesRequest>,
) -> Result<pb::UpdateAttributesResponse, ApiError> {
    updates::check_count(&request.updates)?;
    let write_id = WriteId::for_updates(&context, &request.collection, &request.request_id, &request.updates).await?;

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
    } = match updates::validate(&request.updates, &collection, &context.coordinator.limits) {
        Ok(valid_updates) => scatter_writes(&context, &collection, &valid_updates, &write_id, build_request).await?,
        // The request may be a retry that was still valid at its first attempt. If so, return the saved results.
        Err(rejection) => replay_or_reject(&context, &collection, &request.updates, &write_id, rejection).await?,
    };

    for (i, result) in results.iter_mut().enumerate() {
        result.error = result
            .error
            .take()
            .map(|error| with_field_path(error, &format!("updates[{i}]")));
    }
    Ok(pb::UpdateAttributesResponse { results, session_token })
}
