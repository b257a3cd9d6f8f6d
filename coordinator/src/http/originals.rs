//! The route that serves original images. It calls `GetImage` first, so it requires the same permissions as that RPC.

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

const SIZE_RANGE: std::ops::RangeInclusive<u32> = 256..=4096;
const DEFAULT_SIZE: u32 = 2048;

/// The source of [`Originals`], and the cluster map that resolves collection aliases for it.
pub(crate) struct OriginalRenderer {
    originals: Arc<dyn Originals>,
    maps: watch::Receiver<Option<Arc<ClusterMap>>>,
}

impl OriginalRenderer {
    pub(crate) fn new(originals: Arc<dyn Originals>, maps: watch::Receiver<Option<Arc<ClusterMap>>>) -> Arc<Self> {
        Arc::new(Self { originals, maps })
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

pub(crate) fn original() -> Endpoint {
    let endpoint = Endpoint::new::<()>("GetOriginal", |call| Box::pin(serve(call)));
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
    let name = request.path.get("collection").cloned();
    let if_none_match = request.headers.get(header::IF_NONE_MATCH).cloned();
    let parameters = request.parameters::<OriginalParameters>();

    let image = call
        .call_rpc::<pb::GetImageRequest, pb::GetImageResponse>(RestRequest::parameters)
        .await?
        .image;
    let name = name.unwrap_or_default();
    let image = image.unwrap_or_default();
    let size = parameters?.size.unwrap_or(DEFAULT_SIZE);
    if !SIZE_RANGE.contains(&size) {
        return Err(ApiError::field(
            "size",
            format!("is {size}; {} to {} are allowed", SIZE_RANGE.start(), SIZE_RANGE.end()),
        )
        .into());
    }

    let unavailable = |cause: &str| ApiError::new(Reason::ImageNotFound, format!("no original is available: {cause}"));
    let renderer = gateway
        .original_renderer
        .as_ref()
        .ok_or_else(|| unavailable("start `omma serve` with --originals"))?;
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
        .limits
        .renders
        .acquire(client.0)
        .await
        .ok_or_else(overloaded_error)?;
    let collection = renderer
        .maps
        .borrow()
        .as_ref()
        .map_or(&*name, |map| map.resolve(&name))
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
        .map_err(|cause| unavailable(&cause))?;
    Ok(gateway.reserve_until_sent(client, (headers, jpeg).into_response())?)
}
