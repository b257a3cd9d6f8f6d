//! The routes of aliases.

use omma_common::error::ApiError;
use omma_proto::v1 as pb;
use serde::Deserialize;
use serde_json::{Value, json};

use super::call::Call;
use super::request::RestRequest;
use super::response::{Answer, json_response};

fn alias(alias: &pb::Alias) -> Value {
    json!({ "name": alias.name, "collection": alias.collection })
}

fn name_of(rest_request: &RestRequest) -> String {
    rest_request.path.get("alias").cloned().unwrap_or_default()
}

pub(super) async fn list(call: Call) -> Answer {
    let answer: pb::ListAliasesResponse = call.call_rpc(|_| Ok(pb::ListAliasesRequest {})).await?;
    Ok(json_response(&json!({ "aliases": answer.aliases.iter().map(alias).collect::<Vec<_>>() })))
}

#[derive(Debug, Default, Deserialize)]
#[serde(deny_unknown_fields, default)]
struct AliasBody {
    collection: Option<String>,
}

pub(super) async fn set(call: Call) -> Answer {
    let make = |rest_request: &RestRequest| {
        let collection = rest_request.json::<AliasBody>()?.collection;
        let collection = collection.ok_or_else(|| ApiError::field("collection", "is missing"))?;
        Ok(pb::SetAliasRequest { name: name_of(rest_request), collection, request_id: rest_request.request_id() })
    };
    let answer: pb::SetAliasResponse = call.call_rpc(make).await?;
    let mut value = answer.alias.as_ref().map(alias).unwrap_or_default();
    value["previous_collection"] = json!(answer.previous_collection);
    Ok(json_response(&value))
}

pub(super) async fn delete(call: Call) -> Answer {
    let make = |rest_request: &RestRequest| {
        Ok(pb::DeleteAliasRequest { name: name_of(rest_request), request_id: rest_request.request_id() })
    };
    let _: pb::DeleteAliasResponse = call.call_rpc(make).await?;
    Ok(json_response(&json!({})))
}
