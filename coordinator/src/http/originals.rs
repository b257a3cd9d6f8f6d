//! The route of original pictures. The rights are those of `GetImage`: only an image that the caller has just read is looked for.

use std::fmt;
use std::sync::Arc;

use axum::http::{StatusCode, header};
use axum::response::IntoResponse;
use omma_common::error::{ApiError, Reason};
use omma_common::fair::FairSemaphore;
use omma_proto::v1 as pb;
use schemars::JsonSchema;
use serde::Deserialize;
use tokio::sync::watch;

use super::call::Call;
use super::endpoint::Endpoint;
use super::request::RestRequest;
use super::response::Answer;
use crate::cluster_map::ClusterMap;

const SIZES: std::ops::RangeInclusive<u32> = 256..=4096;
const USUAL_SIZE: u32 = 2048;
/// Pictures that are decoded at once, and that may wait for each client.
const AT_ONCE: usize = 2;
const MAX_WAITING: usize = 16;

/// Has the files that images were made of.
pub trait Originals: fmt::Debug + Send + Sync {
    /// The picture of an image as an upright JPEG, whose longer side has at most `size` pixels. `collection` is no alias. Blocks.
    ///
    /// # Errors
    /// Why there is none, for people. That names no path.
    fn render(&self, collection: &str, image: &pb::Image, size: u32) -> Result<Vec<u8>, String>;
}

/// The [`Originals`] of a coordinator, with what it takes to share them.
pub(crate) struct Darkroom {
    originals: Arc<dyn Originals>,
    maps: watch::Receiver<Option<Arc<ClusterMap>>>,
    turns: FairSemaphore,
}

impl Darkroom {
    pub(crate) fn new(originals: Arc<dyn Originals>, maps: watch::Receiver<Option<Arc<ClusterMap>>>) -> Arc<Self> {
        Arc::new(Self {
            originals,
            maps,
            turns: FairSemaphore::new(AT_ONCE, MAX_WAITING),
        })
    }
}

impl fmt::Debug for Darkroom {
    fn fmt(&self, out: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.originals.fmt(out)
    }
}

#[derive(Default, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields, default)]
struct Wanted {
    /// Most pixels on the longer side: 256 to 4096. Absent: 2048.
    size: Option<u32>,
}

pub(crate) fn original() -> Endpoint {
    let endpoint = Endpoint::new::<()>("GetOriginal", |call| Box::pin(serve(call)));
    Endpoint {
        answer: None,
        more_parameters: Some(Wanted::json_schema),
        ..endpoint
    }
    .described(
        "Returns the picture of an image at the size of a screen, as a JPEG. This needs `omma serve --originals`.",
    )
}

async fn serve(call: Call) -> Answer {
    let gateway = call.gateway.clone();
    let request = &call.rest_request;
    let client = gateway.client(&request.headers, call.connection.as_ref());
    let name = request.path.get("collection").cloned();
    let known = request.headers.get(header::IF_NONE_MATCH).cloned();
    let wanted = request.parameters::<Wanted>();
    let image = call
        .call_rpc::<pb::GetImageRequest, pb::GetImageResponse>(RestRequest::parameters)
        .await?
        .image;
    let name = name.unwrap_or_default();
    let image = image.unwrap_or_default();
    let size = wanted?.size.unwrap_or(USUAL_SIZE);
    if !SIZES.contains(&size) {
        return Err(ApiError::field(
            "size",
            format!("is {size}; {} to {} are allowed", SIZES.start(), SIZES.end()),
        )
        .into());
    }
    let none = |why: &str| ApiError::new(Reason::ImageNotFound, format!("the image has no original here: {why}"));
    let darkroom = gateway
        .darkroom
        .as_ref()
        .ok_or_else(|| none("`omma serve --originals` names the folders"))?;
    let tag = format!("\"{}-{size}\"", blake3::hash(&image.content_digest).to_hex());
    let headers = [
        (header::CONTENT_TYPE, "image/jpeg"),
        (header::CACHE_CONTROL, "private, no-cache"),
        (header::ETAG, &tag),
    ];
    if known.is_some_and(|known| known == tag) {
        return Ok((StatusCode::NOT_MODIFIED, headers).into_response());
    }
    let busy = || {
        ApiError::new(
            Reason::Overloaded,
            "too many originals of this client wait: ask for fewer at once",
        )
    };
    let turn = darkroom.turns.acquire(client.0).await.ok_or_else(busy)?;
    let collection = darkroom
        .maps
        .borrow()
        .as_ref()
        .map_or(&*name, |map| map.resolve(&name))
        .to_owned();
    let originals = darkroom.originals.clone();
    // The work keeps the turn, even if its caller gives up.
    let rendered = tokio::task::spawn_blocking(move || (originals.render(&collection, &image, size), turn).0).await;
    let jpeg = rendered
        .map_err(|error| ApiError::new(Reason::Internal, error.to_string()))?
        .map_err(|why| none(&why))?;
    Ok(gateway.held(client, (headers, jpeg).into_response())?)
}
