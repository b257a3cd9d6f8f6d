//! The routes that search for duplicates of one image.

use omma_common::error::ApiError;
use omma_proto::{json, v1 as pb};
use schemars::{JsonSchema, SchemaGenerator};
use serde::Deserialize;

use super::endpoint::{BodyKind, Endpoint};
use super::error::RestResult;
use super::gateway::RestCall;
use super::images::decode_base64;
use super::request::RestRequest;

/// The image whose duplicates to find. Set either `image` or `image_id`.
#[derive(Debug, Default, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields, default)]
struct DuplicateQuery {
    #[schemars(with = "json::Base64")]
    image: String,
    /// The ID of a stored image. The image itself is excluded from the results.
    image_id: String,
}

/// Builds the gRPC request from a body that is an image file, a multipart form or JSON.
fn build_request(rest_request: &RestRequest) -> Result<pb::SearchDuplicatesRequest, ApiError> {
    let rest_request = &rest_request.without_overridden_parameters(|name| (name == "image_id").then_some(name))?;
    let mut request: pb::SearchDuplicatesRequest = rest_request.parse_parameters()?;
    request.image = match &rest_request.form {
        Some(form) => form.single_file()?,
        None if rest_request.is_json() => {
            let DuplicateQuery { image, image_id } = rest_request.parse_json_body()?;
            if !image_id.is_empty() {
                request.image_id = image_id;
            }
            decode_base64(&image, "image")?
        }
        None => rest_request.body.clone(),
    };
    Ok(request)
}

/// Returns the endpoint for GET requests, which name a stored image in the query string.
pub(super) fn get_endpoint() -> Endpoint {
    let endpoint = Endpoint::new::<pb::SearchDuplicatesResponse>(|call| Box::pin(serve(call)))
        .with_operation_id("SearchDuplicatesOfImage");
    Endpoint {
        has_fields_in_query: true,
        ..endpoint
    }
}

/// Returns the endpoint for POST requests, which have the image or its ID in the body.
pub(super) fn post_endpoint() -> Endpoint {
    Endpoint {
        // Use the default OpenAPI operation ID, the RPC's name, instead of inheriting the ID of the GET endpoint.
        operation_id: None,
        body: BodyKind::ImageFile(SchemaGenerator::subschema_for::<DuplicateQuery>),
        ..get_endpoint()
    }
}

async fn serve(call: RestCall) -> RestResult {
    call.respond_json::<_, pb::SearchDuplicatesResponse>(build_request)
        .await
}
