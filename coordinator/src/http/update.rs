//! The route that updates the attributes of one image.

use omma_common::error::ApiError;
use omma_proto::v1 as pb;
use schemars::SchemaGenerator;

use super::call::Call;
use super::conditions;
use super::endpoint::{BodyKind, Endpoint};
use super::images::{UpsertImageResponse, answer_of_one};
use super::request::RestRequest;
use super::response::Answer;

pub(crate) fn one() -> Endpoint {
    let endpoint = Endpoint::new::<UpsertImageResponse>("UpdateImage", |call| Box::pin(serve(call)))
        .described("Sets and removes attributes of one image.");
    Endpoint {
        body: BodyKind::Json(SchemaGenerator::subschema_for::<pb::AttributeUpdate>),
        ..endpoint
    }
}

async fn serve(call: Call) -> Answer {
    let make = |request: &RestRequest| {
        let mut update: pb::AttributeUpdate = request.json()?;
        if !update.id.is_empty() && update.id != request.id() {
            return Err(ApiError::field("id", "differs from the id in the path: leave it out"));
        }
        update.id = request.id();
        conditions::add_if_match(&mut update.if_match, &request.headers)?;
        Ok(pb::UpdateAttributesRequest {
            updates: vec![update],
            ..request.parameters()?
        })
    };
    let answer = call.call_rpc(make).await;
    answer_of_one(
        answer.map(|all: pb::UpdateAttributesResponse| (all.results, all.session_token)),
        "updates[0].",
    )
}
