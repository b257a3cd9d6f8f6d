//! The routes of lists and counts. Those with a body are for filters that are too long for an address.

use axum::http::Method;
use omma_common::error::ApiError;
use omma_proto::v1 as pb;
use schemars::{JsonSchema, SchemaGenerator};
use serde::Deserialize;

use super::endpoint::{BodyKind, Endpoint};
use super::request::RestRequest;

/// Which page of which images to list.
#[derive(Default, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields, default)]
struct ListQuery {
    /// Absent: all images.
    filter: Option<pb::Filter>,
    /// Only images whose id begins with this.
    id_prefix: String,
    /// Orders by the time when images were first stored, or by a hash of the id, so that the first images are a random sample.
    order: Option<Order>,
    /// Orders by an attribute, a number or a time; with `-` before its name, from the greatest.
    order_by: Option<String>,
    /// Most images per page: 1 to 1000; 0 means 100. A page may have fewer, even if more pages follow.
    page_size: i32,
    /// The `next_page_token` of the previous page, which had the same filter, prefix and order.
    page_token: String,
    include_embeddings: bool,
    include_thumbnail: bool,
}

#[derive(PartialEq, Deserialize, JsonSchema)]
#[serde(rename_all = "snake_case")]
enum Order {
    Newest,
    Oldest,
    Shuffled,
}

fn message(request: &RestRequest, query: ListQuery) -> Result<pb::ListImagesRequest, ApiError> {
    let ListQuery {
        filter,
        id_prefix,
        order,
        order_by,
        page_size,
        page_token,
        include_embeddings,
        include_thumbnail,
    } = query;
    let order = match (order, order_by) {
        (None, None) => None,
        (Some(Order::Shuffled), None) => Some(pb::ImageOrder {
            shuffled: true,
            ..Default::default()
        }),
        (Some(age), None) => Some(pb::ImageOrder {
            attribute: String::new(),
            descending: age == Order::Newest,
            by_create_time: true,
            shuffled: false,
        }),
        (None, Some(text)) => {
            let (name, descending) = text.strip_prefix('-').map_or((&*text, false), |name| (name, true));
            Some(pb::ImageOrder {
                attribute: name.to_owned(),
                descending,
                by_create_time: false,
                shuffled: false,
            })
        }
        (Some(_), Some(_)) => return Err(ApiError::field("order", "cannot be combined with order_by")),
    };
    Ok(pb::ListImagesRequest {
        filter,
        id_prefix,
        order,
        page_size,
        page_token,
        include_embeddings,
        include_thumbnail,
        ..request.parameters()?
    })
}

pub(crate) fn by_parameters() -> Endpoint {
    let endpoint = Endpoint::new::<pb::ListImagesResponse>("", |call| {
        Box::pin(call.answer_json::<_, pb::ListImagesResponse>(|request| message(request, request.parameters()?)))
    });
    Endpoint {
        more_parameters: Some(ListQuery::json_schema),
        ..endpoint
    }
}

pub(crate) fn by_body() -> Endpoint {
    let endpoint = Endpoint::new::<pb::ListImagesResponse>("ListImagesByBody", |call| {
        Box::pin(call.answer_json::<_, pb::ListImagesResponse>(|request| message(request, request.json()?)))
    });
    Endpoint {
        body: BodyKind::Json(SchemaGenerator::subschema_for::<ListQuery>),
        ..endpoint
    }
}

pub(crate) fn count_by_body() -> Endpoint {
    Endpoint {
        name: "CountImagesByBody",
        ..Endpoint::plain::<pb::CountImagesRequest, pb::CountImagesResponse>(&Method::POST)
    }
}
