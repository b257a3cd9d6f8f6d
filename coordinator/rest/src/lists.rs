//! The routes that list and count images. The POST variants accept filters that are too long for a URL.

use axum::http::Method;
use omma_common::error::ApiError;
use omma_proto::v1 as pb;
use schemars::{JsonSchema, SchemaGenerator};
use serde::Deserialize;

use super::endpoint::{BodyKind, Endpoint};
use super::request::RestRequest;

/// Selects, sorts and paginates the images to list.
#[derive(Default, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields, default)]
struct ListQuery {
    /// Lists only images that match this filter.
    filter: Option<pb::Filter>,
    /// Lists only images whose ID starts with this prefix.
    id_prefix: String,
    /// Sorts by creation time, or by a hash of the ID (`shuffled`), which makes the first page a random sample.
    order: Option<Order>,
    /// Sorts by an attribute. Prefix its name with `-` for descending order.
    order_by: Option<String>,
    /// The maximum number of images per page: 1 to 1000, default 100. A shorter page is not necessarily the last one.
    page_size: i32,
    /// The `next_page_token` of the previous page. The filter, prefix and order must stay the same.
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

fn build_request(request: &RestRequest, query: ListQuery) -> Result<pb::ListImagesRequest, ApiError> {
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
        (Some(order), None) => Some(pb::ImageOrder {
            attribute: String::new(),
            descending: order == Order::Newest,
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
        (Some(_), Some(_)) => return Err(ApiError::invalid_field("order", "cannot be combined with order_by")),
    };

    Ok(pb::ListImagesRequest {
        filter,
        id_prefix,
        order,
        page_size,
        page_token,
        include_embeddings,
        include_thumbnail,
        ..request.parse_parameters()?
    })
}

/// Returns the endpoint for GET requests, which take a [`ListQuery`] from the query string.
pub(super) fn get_endpoint() -> Endpoint {
    let endpoint = Endpoint::new::<pb::ListImagesResponse>(|call| {
        call.respond_json::<_, pb::ListImagesResponse>(|request| build_request(request, request.parse_parameters()?))
    });
    Endpoint {
        extra_parameters: Some(ListQuery::json_schema),
        ..endpoint
    }
}

/// Returns the endpoint for POST requests, which take a [`ListQuery`] from the body.
pub(super) fn post_endpoint() -> Endpoint {
    let endpoint = Endpoint::new::<pb::ListImagesResponse>(|call| {
        call.respond_json::<_, pb::ListImagesResponse>(|request| build_request(request, request.parse_json_body()?))
    })
    .with_operation_id("ListImagesByBody");
    Endpoint {
        body: BodyKind::Json(SchemaGenerator::subschema_for::<ListQuery>),
        ..endpoint
    }
}

pub(super) fn count_post_endpoint() -> Endpoint {
    Endpoint::from_rpc::<pb::CountImagesRequest, pb::CountImagesResponse>(&Method::POST)
        .with_operation_id("CountImagesByBody")
}
