//! Updates the attributes of images by id.

use std::sync::Arc;

use omma_common::error::ApiError;
use omma_proto::internal::v1 as node;
use omma_proto::v1 as pb;

use super::put::{OfImage, scatter};
use crate::api::call::request_id::WriteId;
use crate::cluster_map::Collection;
use crate::context::Context;
use crate::error::with_field_path;
use crate::validate::updates;

impl OfImage for pb::AttributeUpdate {
    fn id(&self) -> &str {
        &self.id
    }
}

pub(crate) async fn update_attributes(
    context: Context,
    collection: Arc<Collection>,
    request: Arc<pb::UpdateAttributesRequest>,
) -> Result<pb::UpdateAttributesResponse, ApiError> {
    let write = WriteId::new(&context, &request.collection, &request.request_id)?;
    let all = updates::read(&request.updates, &collection, &context.coordinator.limits)?;
    let limits = Some(updates::attribute_limits(&context.coordinator.limits));
    let request_of = |updates| node::UpsertImagesRequest {
        updates,
        limits,
        ..Default::default()
    };
    let pb::UpsertImagesResponse {
        mut results,
        session_token,
    } = scatter(&context, &collection, &all, &write, request_of).await?;
    for (i, result) in results.iter_mut().enumerate() {
        result.error = result
            .error
            .take()
            .map(|error| with_field_path(error, &format!("updates[{i}]")));
    }
    Ok(pb::UpdateAttributesResponse { results, session_token })
}
