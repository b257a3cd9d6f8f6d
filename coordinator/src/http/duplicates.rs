//! The routes that find the copies of one picture.

use omma_common::error::ApiError;
use omma_proto::{json, v1 as pb};
use schemars::{JsonSchema, SchemaGenerator};
use serde::Deserialize;

use super::call::Call;
use super::endpoint::{BodyKind, Endpoint};
use super::images::decoded;
use super::request::RestRequest;
use super::response::Answer;

/// Whose copies to find: one of the two.
#[derive(Debug, Default, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields, default)]
struct DuplicateQuery {
    #[schemars(with = "json::Base64")]
    picture: String,
    /// A stored image, which is not among the copies.
    image_id: String,
}

/// The body is the picture, a form with it, or JSON.
fn message(rest_request: &RestRequest) -> Result<pb::SearchDuplicatesRequest, ApiError> {
    let mut request: pb::SearchDuplicatesRequest = rest_request.parameters()?;
    request.image = match &rest_request.form {
        Some(form) => form.only_picture()?,
        None if rest_request.is_json() => {
            let DuplicateQuery { picture, image_id } = rest_request.json()?;
            request.image_id = if image_id.is_empty() {
                request.image_id
            } else {
                image_id
            };
            decoded(&picture, "picture")?
        }
        None => rest_request.body.clone(),
    };
    Ok(request)
}

pub(crate) fn by_parameters() -> Endpoint {
    let endpoint =
        Endpoint::new::<pb::SearchDuplicatesResponse>("SearchDuplicatesOfImage", |call| Box::pin(serve(call)));
    Endpoint {
        takes_fields: true,
        ..endpoint
    }
}

pub(crate) fn by_body() -> Endpoint {
    Endpoint {
        name: "",
        body: BodyKind::Picture(SchemaGenerator::subschema_for::<DuplicateQuery>),
        ..by_parameters()
    }
}

async fn serve(call: Call) -> Answer {
    call.answer_json::<_, pb::SearchDuplicatesResponse>(message).await
}
