//! The routes that play the video of which an image is a frame.
//!
//! Every request calls `GetImage` for the frame first, so it requires the same permissions as that RPC.

mod range;
mod ticket;

use std::io;
use std::ops::Range;
use std::time::SystemTime;

use axum::http::{HeaderMap, StatusCode, header};
use axum::response::IntoResponse;
use omma_cluster::duplicates::FileAttributesView;
use omma_common::file_attributes::FILE_DIGEST;
use omma_proto::v1 as pb;
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};
use tonic::Code;

use self::range::Selection;
use super::endpoint::Endpoint;
use super::error::RestError;
use super::gateway::RestCall;
use super::originals::{OriginalReader, get_image, reserve_download, stream_chunks};
use super::request::RestRequest;
use super::response::{RestResult, json_response};
use super::whole_file::FileParts;
use crate::originals::OriginalVideo;

const CHUNK_BYTES: usize = 64 << 10;

#[derive(Default, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields, default)]
struct PlaybackParameters {
    /// A ticket from the route `/playback-ticket`, which replaces the `Authorization` header.
    ticket: Option<String>,
}

#[derive(Serialize, JsonSchema)]
struct PlaybackTicket {
    /// Lets its holder play this video with the caller's permissions for one hour.
    ticket: String,
}

pub(crate) fn playback_endpoint() -> Endpoint {
    let endpoint = Endpoint::new::<()>(|call| Box::pin(serve_video(call))).with_operation_id("PlayVideo");
    Endpoint {
        response_schema: None,
        response_file_type: "video/*",
        extra_parameters: Some(PlaybackParameters::json_schema),
        ..endpoint
    }
    .with_description("Returns the video file of a frame, or a `Range` of it. Requires `omma serve --originals`.")
}

pub(crate) fn ticket_endpoint() -> Endpoint {
    Endpoint::new::<PlaybackTicket>(|call| Box::pin(serve_ticket(call)))
        .with_operation_id("GetPlaybackTicket")
        .with_description("Returns a ticket for a player that cannot send headers. Fails if the video is unavailable.")
}

async fn serve_ticket(call: RestCall) -> RestResult {
    let scope = ticket_scope(&call.rest_request);
    let authorization = call.rest_request.headers.get(header::AUTHORIZATION).cloned();
    open_video(call).await?;

    let ticket = ticket::issue(&scope, authorization.as_ref(), SystemTime::now())?;
    let headers = [(header::CACHE_CONTROL, "no-store")];
    Ok((headers, json_response(&PlaybackTicket { ticket })).into_response())
}

async fn serve_video(mut call: RestCall) -> RestResult {
    let request = &mut call.rest_request;
    if let Some(ticket) = request.parse_parameters::<PlaybackParameters>()?.ticket
        && let Some(authorization) = ticket::redeem(&ticket, &ticket_scope(request), SystemTime::now())?
    {
        request.headers.insert(header::AUTHORIZATION, authorization);
    }
    let request_headers = request.headers.clone();
    let gateway = call.gateway.clone();
    let client = gateway.client_id(&request_headers, call.connection.as_ref());

    let (image, video) = open_video(call).await?;
    let permit = reserve_download(&gateway, client)?;
    let file = FileAttributesView(&image.file_attributes);
    let etag = format!("\"{}\"", file.string(FILE_DIGEST).unwrap_or_default());
    let size = video.size();

    let (status, content_range, bytes) = match select_bytes(&request_headers, &etag, size) {
        Selection::Whole => (StatusCode::OK, None, 0..size),
        Selection::Part(bytes) => {
            let value = format!("bytes {}-{}/{size}", bytes.start, bytes.end - 1);
            (
                StatusCode::PARTIAL_CONTENT,
                Some([(header::CONTENT_RANGE, value)]),
                bytes,
            )
        }
        Selection::Unsatisfiable => {
            let message = format!("the range is outside the file, which has {size} bytes");
            let error = RestError::with_http_status(StatusCode::RANGE_NOT_SATISFIABLE, Code::OutOfRange, message);
            let headers = [(header::CONTENT_RANGE, format!("bytes */{size}"))];
            return Ok((headers, error.to_response()).into_response());
        }
    };
    let headers = [
        (header::CONTENT_TYPE, media_type(file.string("format")).to_owned()),
        (header::CONTENT_LENGTH, (bytes.end - bytes.start).to_string()),
        (header::ACCEPT_RANGES, "bytes".to_owned()),
        (header::CACHE_CONTROL, "private, no-cache".to_owned()),
        (header::ETAG, etag),
    ];
    let body = stream_chunks(Box::new(read_chunks(video, bytes)), permit);
    Ok((status, content_range, headers, body).into_response())
}

/// Fetches the frame with the caller's credentials, and opens its video.
async fn open_video(call: RestCall) -> Result<(pb::Image, Box<dyn OriginalVideo>), RestError> {
    let reader = OriginalReader::new(&call);
    let parts = FileParts::new(&call);
    let image = get_image(call).await?;

    let opened = reader.read(&reader.gateway.limiters.video_opens, move |originals, collection| {
        let video = originals.open_video(collection, &image)?;
        Ok((image, video))
    });
    let (image, video) = opened.await?;
    parts.check_all_frames(&image).await?;
    Ok((image, video))
}

/// Identifies the frame in the request's path. Neither a collection's name nor an ID can contain a newline.
fn ticket_scope(request: &RestRequest) -> String {
    let [collection, id] = ["collection", "id"].map(|name| request.path.get(name).cloned().unwrap_or_default());
    format!("{collection}\n{id}")
}

/// Evaluates the headers `Range` and `If-Range`.
fn select_bytes(headers: &HeaderMap, etag: &str, size: u64) -> Selection {
    let is_same_file = headers.get(header::IF_RANGE).is_none_or(|expected| expected == etag);
    match headers.get(header::RANGE).and_then(|value| value.to_str().ok()) {
        Some(text) if is_same_file => range::select(text, size),
        _ => Selection::Whole,
    }
}

fn read_chunks(video: Box<dyn OriginalVideo>, bytes: Range<u64>) -> impl Iterator<Item = io::Result<Vec<u8>>> {
    let end = bytes.end;
    bytes
        .step_by(CHUNK_BYTES)
        .map(move |offset| video.read_at(offset, (end - offset).min(CHUNK_BYTES as u64) as usize))
}

/// Returns the media type for the attribute `format`. A browser runs no script in a response of any of these types.
fn media_type(format: Option<&str>) -> &'static str {
    match format {
        Some("MP4" | "M4V" | "MOV" | "3GP") => "video/mp4",
        Some("WEBM" | "MKV") => "video/webm",
        Some("OGV") => "video/ogg",
        _ => "application/octet-stream",
    }
}
