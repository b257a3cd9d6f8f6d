//! The routes that list, count and delete images by filter.

use omma_common::error::ApiError;
use omma_proto::v1 as pb;
use serde::Deserialize;
use serde_json::{Map, Value, json};

use super::attributes;
use super::call::Call;
use super::images::image;
use super::request::RestRequest;
use super::response::{Answer, json_response, write_response};
use super::search::parsed_filter;
use super::unknown_attributes::UnknownAttributes;

/// Parses a sort order: `order_by=price` is ascending, `order_by=-price` descending; `order=newest` and `order=oldest`
/// are by the time of insertion.
fn order(rest_request: &RestRequest) -> Result<Option<pb::ImageOrder>, ApiError> {
    let (by_create_time, attribute) = (rest_request.text("order"), rest_request.text("order_by"));
    match (by_create_time, attribute) {
        (None, None) => Ok(None),
        (None, Some(text)) => {
            let (attribute, descending) = text.strip_prefix('-').map_or((text, false), |name| (name, true));
            Ok(Some(pb::ImageOrder { attribute: attribute.to_owned(), descending, by_create_time: false }))
        }
        (Some(order @ ("newest" | "oldest")), None) => {
            let descending = order == "newest";
            Ok(Some(pb::ImageOrder { attribute: String::new(), descending, by_create_time: true }))
        }
        (Some(_), None) => Err(ApiError::field("order", "is newest or oldest; order_by names an attribute")),
        (Some(_), Some(_)) => Err(ApiError::field("order", "cannot be combined with order_by")),
    }
}

fn filter_of(rest_request: &RestRequest) -> Result<Option<pb::Filter>, ApiError> {
    parsed_filter(rest_request.text("filter").map(str::to_owned), "")
}

pub(super) async fn list(call: Call) -> Answer {
    let unknown = UnknownAttributes::new(&call);
    let noted = unknown.clone();
    let make = move |rest_request: &RestRequest| {
        let filter = filter_of(rest_request)?;
        noted.remember(filter.as_ref());
        Ok(pb::ListImagesRequest {
            collection: rest_request.collection(),
            filter,
            id_prefix: rest_request.text("prefix").unwrap_or_default().to_owned(),
            order: order(rest_request)?,
            page_size: rest_request.parsed("page_size")?.unwrap_or_default(),
            page_token: rest_request.text("page_token").unwrap_or_default().to_owned(),
            include_embedding: rest_request.parsed("embedding")?.unwrap_or_default(),
            include_thumbnail: false,
            consistency: rest_request.consistency()?,
            session_tokens: rest_request.session_tokens()?,
        })
    };
    let answer: pb::ListImagesResponse = call.call_rpc(make).await?;
    let images: Vec<_> = answer.images.iter().map(image).collect();
    let mut page = json!({ "images": images, "next_page_token": answer.next_page_token });
    if images.is_empty() && answer.next_page_token.is_empty() {
        unknown.add_to(&mut page).await;
    }
    Ok(json_response(&page))
}

pub(super) async fn count(call: Call) -> Answer {
    let unknown = UnknownAttributes::new(&call);
    let noted = unknown.clone();
    let make = move |rest_request: &RestRequest| {
        let by = rest_request.query.iter().filter(|(name, _)| name == "by");
        let filter = filter_of(rest_request)?;
        noted.remember(filter.as_ref());
        Ok(pb::CountImagesRequest {
            collection: rest_request.collection(),
            filter,
            attributes: by.map(|(_, attribute)| attribute.clone()).collect(),
            max_values: rest_request.parsed("max_values")?.unwrap_or_default(),
            consistency: rest_request.consistency()?,
            session_tokens: rest_request.session_tokens()?,
        })
    };
    let answer: pb::CountImagesResponse = call.call_rpc(make).await?;
    let value = |count: &pb::ValueCount| {
        let value = count.value.as_ref().map(attributes::value);
        json!({ "value": value, "image_count": count.image_count })
    };
    let counts = |counts: &pb::AttributeCounts| {
        let values: Vec<_> = counts.values.iter().map(value).collect();
        (counts.attribute.clone(), json!({ "values": values, "truncated": counts.truncated }))
    };
    let attributes: Map<String, Value> = answer.attributes.iter().map(counts).collect();
    let mut counted = json!({ "image_count": answer.image_count, "attributes": attributes });
    if answer.image_count == 0 {
        unknown.add_to(&mut counted).await;
    }
    Ok(json_response(&counted))
}

#[derive(Debug, Default, Deserialize)]
#[serde(deny_unknown_fields, default)]
struct Matching {
    filter: Option<String>,
    allow_unknown_attributes: bool,
    collection_uid: u64,
}

pub(super) async fn delete(call: Call) -> Answer {
    let unknown = UnknownAttributes::new(&call);
    let noted = unknown.clone();
    let make = move |rest_request: &RestRequest| {
        let Matching { filter, allow_unknown_attributes, collection_uid } = rest_request.json()?;
        let (collection, filter) = (rest_request.collection(), parsed_filter(filter, "")?);
        noted.remember(filter.as_ref());
        let request_id = rest_request.request_id();
        Ok(pb::DeleteMatchingImagesRequest { collection, filter, allow_unknown_attributes, collection_uid, request_id })
    };
    let answer: pb::DeleteMatchingImagesResponse = call.call_rpc(make).await?;
    let mut counts = json!({ "deleted_count": answer.deleted_count, "remaining_count": answer.remaining_count });
    if answer.remaining_count > 0 {
        counts["collection_uid"] = json!(answer.collection_uid);
    }
    if answer.deleted_count + answer.remaining_count == 0 {
        unknown.add_to(&mut counts).await;
    }
    Ok(write_response(&counts, answer.session_token.as_ref()))
}
