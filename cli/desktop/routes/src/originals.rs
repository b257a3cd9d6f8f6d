//! The routes that serve an image's original file from disk, either rendered as a JPEG or unchanged as a download.
//!
//! Both routes call `GetImage` first, so they require the same permissions as that RPC.

use std::io;
use std::sync::Arc;

use axum::body::Body;
use axum::http::{StatusCode, header};
use axum::response::IntoResponse;
use omma_common::error::ApiError;
use omma_proto::v1 as pb;
use omma_rest::{AuthorizedCall, ExtraRoute, ResponseFormat, RestResult, RouteSpec};
use omma_server::fair::QuotaGuard;
use schemars::JsonSchema;
use serde::Deserialize;

use crate::reader::OriginalReader;
use crate::source::Originals;
use crate::whole_file::check_all_pages;

/// The allowed lengths of the rendered image's longer side.
const SIZE_RANGE_PIXELS: std::ops::RangeInclusive<u32> = 256..=4096;
const DEFAULT_SIZE_PIXELS: u32 = 2048;
/// Downloads never declare their real media type, so that a browser cannot run a script in an SVG or PDF file.
const DOWNLOAD_MEDIA_TYPE: &str = "application/octet-stream";

#[derive(Default, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields, default)]
struct OriginalParameters {
    /// The maximum length of the longer side in pixels: 256 to 4096, default 2048.
    size: Option<u32>,
}

pub(crate) fn rendition_route(reader: &Arc<OriginalReader>) -> ExtraRoute {
    let spec = RouteSpec {
        path: "/v1/collections/{collection}/images/{id}/original",
        operation_id: "GetOriginal",
        description: "Returns the original image as a screen-sized JPEG. Requires `omma serve --originals`.",
        parameters: Some(OriginalParameters::json_schema),
        response: ResponseFormat::File("image/jpeg"),
        credentials: None,
    };
    reader.image_route(spec, serve_rendition)
}

pub(crate) fn download_route(reader: &Arc<OriginalReader>) -> ExtraRoute {
    let spec = RouteSpec {
        path: "/v1/collections/{collection}/images/{id}/download",
        operation_id: "DownloadOriginal",
        description: "Returns the original file unchanged, with all its metadata. Requires `omma serve --originals`.",
        parameters: None,
        response: ResponseFormat::File(DOWNLOAD_MEDIA_TYPE),
        credentials: None,
    };
    reader.image_route(spec, serve_download)
}

async fn serve_rendition(reader: Arc<OriginalReader>, call: AuthorizedCall, image: pb::Image) -> RestResult {
    let parameters: OriginalParameters = call.request().parse_parameters()?;
    let size = parameters.size.unwrap_or(DEFAULT_SIZE_PIXELS);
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
    let if_none_match = call.request().headers().get(header::IF_NONE_MATCH);
    if if_none_match.is_some_and(|if_none_match| *if_none_match == etag) {
        return Ok((StatusCode::NOT_MODIFIED, headers).into_response());
    }

    let render = move |originals: &dyn Originals, collection: &str| originals.render(collection, &image, size);
    let jpeg = reader.read(&call, &reader.limiters.renders, render).await?;
    let response = (headers, jpeg).into_response();
    Ok(call.reserve_memory_until_sent(response)?)
}

async fn serve_download(reader: Arc<OriginalReader>, call: AuthorizedCall, image: pb::Image) -> RestResult {
    check_all_pages(&call, &image).await?;

    let permit = reader.limiters.reserve_download(call.client())?;
    let open = move |originals: &dyn Originals, collection: &str| originals.open(collection, &image);
    let file = reader.read(&call, &reader.limiters.renders, open).await?;

    let headers = [
        (header::CONTENT_TYPE, DOWNLOAD_MEDIA_TYPE.to_owned()),
        (header::CONTENT_LENGTH, file.size.to_string()),
        (header::CONTENT_DISPOSITION, content_disposition(&file.name)),
        (header::CACHE_CONTROL, "no-store".to_owned()),
    ];
    Ok((headers, stream_chunks(file.chunks, permit)).into_response())
}

/// Returns a body that reads one chunk at a time on a blocking thread, and holds `permit` until it ends.
pub(crate) fn stream_chunks(chunks: Chunks, permit: QuotaGuard) -> Body {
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
