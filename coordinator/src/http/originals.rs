//! The route that renders an image from its original file on disk, at a higher resolution than the stored thumbnail.
//!
//! The route calls `GetImage` first, so it requires the same permissions as that RPC.

use std::fmt;
use std::sync::Arc;

use axum::http::{StatusCode, header};
use axum::response::IntoResponse;
use omma_common::error::{ApiError, Reason};
use omma_proto::v1 as pb;
use schemars::JsonSchema;
use serde::Deserialize;
use tokio::sync::watch;

use super::endpoint::Endpoint;
use super::gateway::RestCall;
use super::request::RestRequest;
use super::response::RestResult;
use crate::cluster_map::ClusterMap;
use crate::originals::Originals;

/// The allowed lengths of the rendered image's longer side.
const SIZE_RANGE_PIXELS: std::ops::RangeInclusive<u32> = 256..=4096;
const DEFAULT_SIZE_PIXELS: u32 = 2048;

/// Renders original files through [`Originals`]. Requests may use a collection's alias, which is resolved with the
/// cluster map (the coordinator's copy of the cluster metadata).
pub(crate) struct OriginalRenderer {
    originals: Arc<dyn Originals>,
    cluster_map: watch::Receiver<Option<Arc<ClusterMap>>>,
}

impl OriginalRenderer {
    pub(crate) fn new(
        originals: Arc<dyn Originals>,
        cluster_map: watch::Receiver<Option<Arc<ClusterMap>>>,
    ) -> Arc<Self> {
        Arc::new(Self { originals, cluster_map })
    }
}

impl fmt::Debug for OriginalRenderer {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.originals.fmt(formatter)
    }
}

#[derive(Default, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields, default)]
struct OriginalParameters {
    /// The maximum length of the longer side in pixels: 256 to 4096, default 2048.
    size: Option<u32>,
}

pub(crate) fn original_endpoint() -> Endpoint {
    let endpoint = Endpoint::new::<()>(|call| Box::pin(serve(call))).with_operation_id("GetOriginal");
    Endpoint {
        response_schema: None,
        extra_parameters: Some(OriginalParameters::json_schema),
        ..endpoint
    }
    .with_description("Returns the original image as a screen-sized JPEG. Requires `omma serve --originals`.")
}

async fn serve(call: RestCall) -> RestResult {
    let gateway = call.gateway.clone();
    let request = &call.rest_request;
    let client = gateway.client_id(&request.headers, call.connection.as_ref());
    let collection_or_alias = request.path.get("collection").cloned();
    let if_none_match = request.headers.get(header::IF_NONE_MATCH).cloned();
    let parameters = request.parse_parameters::<OriginalParameters>();

    let image = call
        .call_rpc::<pb::GetImageRequest, pb::GetImageResponse>(RestRequest::parse_parameters)
        .await?
        .image;
    let collection_or_alias = collection_or_alias.unwrap_or_default();
    let image = image.unwrap_or_default();
    let size = parameters?.size.unwrap_or(DEFAULT_SIZE_PIXELS);
    if !SIZE_RANGE_PIXELS.contains(&size) {
        return Err(ApiError::invalid_field(
            "size",
            format!(
                "is {size}; {} to {} are allowed",
                SIZE_RANGE_PIXELS.start(),
                SIZE_RANGE_PIXELS.end()
            ),
        )
        .into());
    }

    let unavailable_error =
        |cause: &str| ApiError::new(Reason::ImageNotFound, format!("no original is available: {cause}"));
    let renderer = gateway
        .original_renderer
        .as_ref()
        .ok_or_else(|| unavailable_error("start `omma serve` with --originals"))?;
    let etag = format!("\"{}-{size}\"", blake3::hash(&image.content_digest).to_hex());
    let headers = [
        (header::CONTENT_TYPE, "image/jpeg"),
        (header::CACHE_CONTROL, "private, no-cache"),
        (header::ETAG, &etag),
    ];
    if if_none_match.is_some_and(|if_none_match| if_none_match == etag) {
        return Ok((StatusCode::NOT_MODIFIED, headers).into_response());
    }

    let overloaded_error = || {
        ApiError::new(
            Reason::Overloaded,
            "too many pending requests for originals: send fewer concurrent requests",
        )
    };
    let permit = gateway
        .limiters
        .renders
        .acquire(client.0)
        .await
        .ok_or_else(overloaded_error)?;
    let collection = renderer
        .cluster_map
        .borrow()
        .as_ref()
        .map_or(&*collection_or_alias, |map| map.resolve_alias(&collection_or_alias))
        .to_owned();
    let originals = renderer.originals.clone();
    let render_task = tokio::task::spawn_blocking(move || {
        // Hold the permit until rendering ends, even if the client disconnects.
        let _permit = permit;
        originals.render(&collection, &image, size)
    });
    let jpeg = render_task
        .await
        .map_err(|error| ApiError::new(Reason::Internal, error.to_string()))?
        .map_err(|cause| unavailable_error(&cause))?;
    Ok(gateway.reserve_memory_until_sent(client, (headers, jpeg).into_response())?)
}
