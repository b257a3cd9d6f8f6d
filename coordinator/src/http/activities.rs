//! The route that reports the progress of `omma serve FOLDER`. It requires the same permissions as `GetCollection`.

use omma_proto::v1 as pb;
use schemars::JsonSchema;
use serde::Serialize;

use super::endpoint::Endpoint;
use super::gateway::RestCall;
use super::request::RestRequest;
use super::response::{RestResult, json_response};
use crate::activities::Activity;

#[derive(Serialize, JsonSchema)]
struct CollectionActivities {
    activities: Vec<Activity>,
    collection: pb::Collection,
}

pub(crate) fn list_endpoint() -> Endpoint {
    Endpoint::new::<CollectionActivities>(|call| Box::pin(serve(call)))
        .with_operation_id("ListActivities")
        .with_description("Returns a collection, and the progress of the work that `omma serve FOLDER` does for it.")
}

async fn serve(call: RestCall) -> RestResult {
    let all_activities = call.gateway.activities.clone();
    let collection = call
        .call_rpc::<pb::GetCollectionRequest, pb::GetCollectionResponse>(RestRequest::parse_parameters)
        .await?
        .collection
        .unwrap_or_default();
    let activities = all_activities.list(&collection.name);
    Ok(json_response(&CollectionActivities { activities, collection }))
}
