//! The routes of collections.

use omma_proto::v1 as pb;
use serde::Deserialize;
use serde_json::{Value, json};

use super::call::Call;
use super::request::RestRequest;
use super::response::{Answer, json_response};
use crate::json::vector_space;

/// A collection as JSON. `with_count`: the answer has the number of images and the size of their thumbnails.
fn collection(collection: Option<&pb::Collection>, with_count: bool) -> Value {
    let Some(c) = collection else { return Value::Null };
    let mut value = json!({
        "name": c.name,
        "vector_space": vector_space(c.vector_space.as_ref()),
        "picture_url": c.picture_url,
        "without_thumbnails": c.without_thumbnails,
        "expiry_attribute": c.expiry_attribute,
    });
    if with_count {
        value["image_count"] = json!(c.image_count);
        value["thumbnail_bytes"] = json!(c.thumbnail_bytes);
    }
    value
}

pub(super) async fn list(call: Call) -> Answer {
    let make = |rest_request: &RestRequest| {
        let page_size = rest_request.parsed("page_size")?.unwrap_or_default();
        let page_token = rest_request.text("page_token").unwrap_or_default().to_owned();
        Ok(pb::ListCollectionsRequest { page_size, page_token })
    };
    let answer: pb::ListCollectionsResponse = call.call_rpc(make).await?;
    let collections: Vec<_> = answer.collections.iter().map(|c| collection(Some(c), false)).collect();
    Ok(json_response(&json!({ "collections": collections, "next_page_token": answer.next_page_token })))
}

pub(super) async fn get(call: Call) -> Answer {
    let answer: pb::GetCollectionResponse =
        call.call_rpc(|rest_request| Ok(pb::GetCollectionRequest { name: rest_request.collection() })).await?;
    Ok(json_response(&collection(answer.collection.as_ref(), true)))
}

#[derive(Debug, Default, Deserialize)]
#[serde(deny_unknown_fields, default)]
struct NewCollection {
    vector_space: Option<Space>,
    without_thumbnails: bool,
    picture_url: String,
    expiry_attribute: String,
}

#[derive(Debug, Deserialize)]
#[serde(deny_unknown_fields)]
struct Space {
    id: String,
    dimension: u32,
}

pub(super) async fn create(call: Call) -> Answer {
    let make = |rest_request: &RestRequest| {
        let new: NewCollection = rest_request.json()?;
        Ok(pb::CreateCollectionRequest {
            name: rest_request.collection(),
            vector_space: new.vector_space.map(|s| pb::VectorSpace { id: s.id, dimension: s.dimension }),
            request_id: rest_request.request_id(),
            without_thumbnails: new.without_thumbnails,
            picture_url: new.picture_url,
            expiry_attribute: new.expiry_attribute,
            ..Default::default()
        })
    };
    let answer: pb::CreateCollectionResponse = call.call_rpc(make).await?;
    Ok(json_response(&collection(answer.collection.as_ref(), true)))
}

#[derive(Debug, Default, Deserialize)]
#[serde(deny_unknown_fields, default)]
struct ChangedSettings {
    picture_url: Option<String>,
    expiry_attribute: Option<String>,
}

pub(super) async fn update(call: Call) -> Answer {
    let make = |rest_request: &RestRequest| {
        let ChangedSettings { picture_url, expiry_attribute } = rest_request.json()?;
        let (name, request_id) = (rest_request.collection(), rest_request.request_id());
        Ok(pb::UpdateCollectionRequest { name, picture_url, expiry_attribute, request_id })
    };
    let answer: pb::UpdateCollectionResponse = call.call_rpc(make).await?;
    Ok(json_response(&collection(answer.collection.as_ref(), false)))
}

pub(super) async fn delete(call: Call) -> Answer {
    let make = |rest_request: &RestRequest| {
        Ok(pb::DeleteCollectionRequest { name: rest_request.collection(), request_id: rest_request.request_id() })
    };
    let _: pb::DeleteCollectionResponse = call.call_rpc(make).await?;
    Ok(json_response(&json!({})))
}
