//! The route that updates the attributes of one image.

use omma_common::error::ApiError;
use omma_proto::v1 as pb;
use schemars::{JsonSchema, SchemaGenerator};

use super::conditions;
use super::endpoint::{BodyKind, Endpoint};
use super::error::RestResult;
use super::gateway::RestCall;
use super::images::{UpsertImageResponse, single_write_response};
use super::request::RestRequest;
use super::versions::{self, VersionParameter};

pub(super) fn update_endpoint() -> Endpoint {
    let endpoint = Endpoint::new::<UpsertImageResponse>(|call| Box::pin(serve(call)))
        .with_operation_id("UpdateImage")
        .with_description("Sets and removes attributes of one image.");
    Endpoint {
        extra_parameters: Some(VersionParameter::json_schema),
        body: BodyKind::Json(SchemaGenerator::subschema_for::<pb::AttributeUpdate>),
        ..endpoint
    }
}

/// Sends the update to the `UpdateAttributes` RPC as a batch with one entry.
async fn serve(call: RestCall) -> RestResult {
    let build_message = |request: &RestRequest| {
        let mut update: pb::AttributeUpdate = request.parse_json_body()?;
        if !update.id.is_empty() && update.id != request.image_id() {
            return Err(ApiError::invalid_field(
                "id",
                "differs from the ID in the path: omit it",
            ));
        }
        update.id = request.image_id();
        conditions::apply_if_match(&mut update.if_match, &request.headers)?;
        if let Some(version) = versions::from_query(request)? {
            versions::set(&mut update.external_version, version)?;
        }
        Ok(pb::UpdateAttributesRequest {
            updates: vec![update],
            ..request.parse_parameters()?
        })
    };

    let response = call.call_rpc(build_message).await;
    // The REST client did not send a batch, so the position in the batch is removed from the field paths in errors.
    let field_prefix_to_strip = "updates[0].";
    single_write_response(
        response.map(|batch: pb::UpdateAttributesResponse| (batch.results, batch.session_token)),
        field_prefix_to_strip,
    )
}
