//! The routes that serve an image's original file from disk, either rendered as a JPEG or unchanged as a download.
//!
//! Both routes call `GetImage` first, so they require the same permissions as that RPC.

use std::sync::Arc;
use std::{fmt, io};

use axum::body::Body;
use axum::http::{StatusCode, header};
use axum::response::IntoResponse;
use omma_common::error::{ApiError, Reason};
use omma_proto::v1 as pb;
use omma_server::fair::{FairSemaphore, QuotaGuard};
use schemars::JsonSchema;
use serde::Deserialize;
use tokio::sync::watch;

use super::endpoint::Endpoint;
use super::error::RestError;
use super::gateway::{Gateway, RestCall};
use super::request::RestRequest;
use super::response::RestResult;
use super::whole_file::FileParts;
use crate::access::ClientId;
use crate::cluster_map::ClusterMap;
use crate::originals::Originals;

/// The allowed lengths of the rendered image's longer side.
const SIZE_RANGE_PIXELS: std::ops::RangeInclusive<u32> = 256..=4096;
const DEFAULT_SIZE_PIXELS: u32 = 2048;
/// Downloads never declare their real media type, so that a browser cannot run a script in an SVG or PDF file.
const DOWNLOAD_MEDIA_TYPE: &str = "application/octet-stream";

/// Reads original files through [`Originals`]. Requests may use a collection's alias, which is resolved with the
/// cluster map (the coordinator's copy of the cluster metadata).
pub(crate) struct OriginalSource {
    originals: Arc<dyn Originals>,
    cluster_map: watch::Receiver<Option<Arc<ClusterMap>>>,
}

impl OriginalSource {
    pub(crate) fn new(
        originals: Arc<dyn Originals>,
        cluster_map: watch::Receiver<Option<Arc<ClusterMap>>>,
    ) -> Arc<Self> {
        Arc::new(Self { originals, cluster_map })
    }
}

impl fmt::Debug for OriginalSource {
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
    let endpoint = Endpoint::new::<()>(|call| Box::pin(serve_rendition(call))).with_operation_id("GetOriginal");
    Endpoint {
        response_schema: None,
        extra_parameters: Some(OriginalParameters::json_schema),
        ..endpoint
    }
    .with_description("Returns the original image as a screen-sized JPEG. Requires `omma serve --originals`.")
}

pub(crate) fn download_endpoint() -> Endpoint {
    let endpoint = Endpoint::new::<()>(|call| Box::pin(serve_download(call))).with_operation_id("DownloadOriginal");
    Endpoint {
        response_schema: None,
        response_file_type: DOWNLOAD_MEDIA_TYPE,
        ..endpoint
    }
    .with_description("Returns the original file unchanged, with all its metadata. Requires `omma serve --originals`.")
}

async fn serve_rendition(call: RestCall) -> RestResult {
    let reader = OriginalReader::new(&call);
    let if_none_match = call.rest_request.headers.get(header::IF_NONE_MATCH).cloned();
    let parameters = call.rest_request.parse_parameters::<OriginalParameters>();

    let image = get_image(call).await?;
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

    let etag = format!("\"{}-{size}\"", blake3::hash(&image.content_digest).to_hex());
    let headers = [
        (header::CONTENT_TYPE, "image/jpeg"),
        (header::CACHE_CONTROL, "private, no-cache"),
        (header::ETAG, &etag),
    ];
    if if_none_match.is_some_and(|if_none_match| if_none_match == etag) {
        return Ok((StatusCode::NOT_MODIFIED, headers).into_response());
    }

    let render = move |originals: &dyn Originals, collection: &str| originals.render(collection, &image, size);
    let jpeg = reader.read(&reader.gateway.limiters.renders, render).await?;
    let response = (headers, jpeg).into_response();
    Ok(reader.gateway.reserve_memory_until_sent(reader.client, response)?)
}

async fn serve_download(call: RestCall) -> RestResult {
    let reader = OriginalReader::new(&call);
    let parts = FileParts::new(&call);
    let image = get_image(call).await?;
    parts.check_all_pages(&image).await?;

    let permit = reserve_download(&reader.gateway, reader.client)?;
    let open = move |originals: &dyn Originals, collection: &str| originals.open(collection, &image);
    let file = reader.read(&reader.gateway.limiters.renders, open).await?;

    let headers = [
        (header::CONTENT_TYPE, DOWNLOAD_MEDIA_TYPE.to_owned()),
        (header::CONTENT_LENGTH, file.size.to_string()),
        (header::CONTENT_DISPOSITION, content_disposition(&file.name)),
        (header::CACHE_CONTROL, "no-store".to_owned()),
    ];
    Ok((headers, stream_chunks(file.chunks, permit)).into_response())
}

/// Counts a download against the limit on concurrent downloads.
pub(super) fn reserve_download(gateway: &Gateway, client: ClientId) -> Result<QuotaGuard, ApiError> {
    gateway.limiters.downloads.try_reserve(client.0, 1).ok_or_else(|| {
        ApiError::new(
            Reason::Overloaded,
            "too many downloads are in progress: download fewer files at a time",
        )
    })
}

/// Returns a body that reads one chunk at a time on a blocking thread, and holds `permit` until it ends.
pub(super) fn stream_chunks(chunks: Chunks, permit: QuotaGuard) -> Body {
    let download = Download {
        chunks,
        _permit: permit,
    };
    Body::from_stream(futures::stream::try_unfold(download, read_chunk))
}

type Chunks = Box<dyn Iterator<Item = io::Result<Vec<u8>>> + Send>;

/// An open file that counts against the limit on concurrent downloads.
struct Download {
    chunks: Chunks,
    _permit: QuotaGuard,
}

/// Returns the next chunk together with the rest of the download, or `None` at its end.
async fn read_chunk(mut download: Download) -> io::Result<Option<(Vec<u8>, Download)>> {
    let (chunk, download) = tokio::task::spawn_blocking(move || (download.chunks.next(), download)).await?;
    Ok(chunk.transpose()?.map(|chunk| (chunk, download)))
}

/// Builds the `Content-Disposition` of a download (RFC 6266), with an ASCII name for clients that ignore `filename*`.
fn content_disposition(name: &str) -> String {
    let ascii_name = name.replace(|c: char| !(c.is_ascii_alphanumeric() || " .-()".contains(c)), "_");
    let form_encoded_name: String = form_urlencoded::byte_serialize(name.as_bytes()).collect();
    let encoded_name = form_encoded_name.replace('+', "%20").replace('*', "%2A");
    format!("attachment; filename=\"{ascii_name}\"; filename*=UTF-8''{encoded_name}")
}

/// Calls `GetImage` for the image in the request's path, which checks the caller's permissions.
pub(super) async fn get_image(call: RestCall) -> Result<pb::Image, RestError> {
    let response = call
        .call_rpc::<pb::GetImageRequest, pb::GetImageResponse>(RestRequest::parse_parameters)
        .await?;
    Ok(response.image.unwrap_or_default())
}

/// Reads the original files of a request's collection, on behalf of the request's client.
pub(super) struct OriginalReader {
    pub(super) gateway: Gateway,
    client: ClientId,
    collection_or_alias: String,
}

impl OriginalReader {
    pub(super) fn new(call: &RestCall) -> Self {
        let request = &call.rest_request;
        Self {
            gateway: call.gateway.clone(),
            client: call.gateway.client_id(&request.headers, call.connection.as_ref()),
            collection_or_alias: request.path.get("collection").cloned().unwrap_or_default(),
        }
    }

    /// Calls `read` with the collection's name on a blocking thread, while holding one of `permits`.
    pub(super) async fn read<T: Send + 'static>(
        &self,
        permits: &FairSemaphore,
        read: impl FnOnce(&dyn Originals, &str) -> Result<T, String> + Send + 'static,
    ) -> Result<T, ApiError> {
        let unavailable_error =
            |cause: &str| ApiError::new(Reason::ImageNotFound, format!("no original is available: {cause}"));
        let source = self
            .gateway
            .original_source
            .as_ref()
            .ok_or_else(|| unavailable_error("start `omma serve` with --originals"))?;

        let overloaded_error = || {
            ApiError::new(
                Reason::Overloaded,
                "too many pending requests for originals: send fewer concurrent requests",
            )
        };
        let permit = permits.acquire(self.client.0).await.ok_or_else(overloaded_error)?;
        let collection_or_alias = self.collection_or_alias.as_str();
        let collection = source
            .cluster_map
            .borrow()
            .as_ref()
            .map_or(collection_or_alias, |map| map.resolve_alias(collection_or_alias))
            .to_owned();
        let originals = source.originals.clone();
        let task = tokio::task::spawn_blocking(move || {
            // Hold the permit until reading ends, even if the client disconnects.
            let _permit = permit;
            read(&*originals, &collection)
        });
        task.await
            .map_err(|error| ApiError::new(Reason::Internal, error.to_string()))?
            .map_err(|cause| unavailable_error(&cause))
    }
}

#[cfg(test)]
mod tests {
    use omma_server::fair::FairQuota;

    use super::*;

    #[tokio::test]
    async fn a_download_holds_its_permit_until_the_file_is_closed() {
        let quota = FairQuota::new(1);
        let download = Download {
            chunks: Box::new(std::iter::once(io::Result::Ok(vec![7_u8]))),
            _permit: quota.try_reserve(1, 1).unwrap(),
        };

        let (_chunk, download) = read_chunk(download).await.unwrap().unwrap();
        assert_eq!(quota.used(), 1);
        assert!(read_chunk(download).await.unwrap().is_none());
        assert_eq!(quota.used(), 0);
    }

    #[test]
    fn a_file_name_cannot_escape_from_its_header() {
        assert_eq!(
            content_disposition("é +*\";\r\n.jpg"),
            "attachment; filename=\"_ ______.jpg\"; filename*=UTF-8''%C3%A9%20%2B%2A%22%3B%0D%0A.jpg"
        );
    }
}
