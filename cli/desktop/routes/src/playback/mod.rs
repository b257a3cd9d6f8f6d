//! The routes that play the video of which an image is a frame.
//!
//! Every request calls `GetImage` for the frame first, so it requires the same permissions as that RPC.

mod range;
mod ticket;

use std::io;
use std::ops::Range;
use std::sync::Arc;
use std::time::SystemTime;

use axum::http::{HeaderMap, HeaderValue, StatusCode, header};
use axum::response::IntoResponse;
use omma_cluster::duplicates::FileAttributesView;
use omma_common::error::ApiError;
use omma_common::file_attributes::FILE_DIGEST;
use omma_proto::v1 as pb;
use omma_rest::{
    AuthorizedCall, ExtraRoute, ResponseFormat, RestError, RestRequest, RestResult, RouteSpec, json_response,
};
use schemars::{JsonSchema, SchemaGenerator};
use serde::{Deserialize, Serialize};
use tonic::Code;

use self::range::Selection;
use crate::originals::stream_chunks;
use crate::reader::OriginalReader;
use crate::source::OriginalVideo;
use crate::whole_file::check_all_frames;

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

pub(crate) fn video_route(reader: &Arc<OriginalReader>) -> ExtraRoute {
    let spec = RouteSpec {
        path: "/v1/collections/{collection}/images/{id}/playback",
        operation_id: "PlayVideo",
        description: "Returns the video file of a frame, or a `Range` of it. Requires `omma serve --originals`.",
        parameters: Some(PlaybackParameters::json_schema),
        response: ResponseFormat::File("video/*"),
        credentials: Some(redeem_ticket),
    };
    reader.image_route(spec, serve_video)
}

pub(crate) fn ticket_route(reader: &Arc<OriginalReader>) -> ExtraRoute {
    let spec = RouteSpec {
        path: "/v1/collections/{collection}/images/{id}/playback-ticket",
        operation_id: "GetPlaybackTicket",
        description: "Returns a ticket for a player that cannot send headers. Fails if the video is unavailable.",
        parameters: None,
        response: ResponseFormat::Json(SchemaGenerator::subschema_for::<PlaybackTicket>),
        credentials: None,
    };
    reader.image_route(spec, serve_ticket)
}

async fn serve_ticket(reader: Arc<OriginalReader>, call: AuthorizedCall, image: pb::Image) -> RestResult {
    open_video(&reader, &call, image).await?;

    let authorization = call.request().headers().get(header::AUTHORIZATION);
    let ticket = ticket::issue(&ticket_scope(call.request()), authorization, SystemTime::now())?;
    let headers = [(header::CACHE_CONTROL, "no-store")];
    Ok((headers, json_response(&PlaybackTicket { ticket })).into_response())
}

/// Returns the `Authorization` header in the request's ticket, if there is one.
fn redeem_ticket(request: &RestRequest) -> Result<Option<HeaderValue>, ApiError> {
    match request.parse_parameters::<PlaybackParameters>()?.ticket {
        Some(ticket) => ticket::redeem(&ticket, &ticket_scope(request), SystemTime::now()),
        None => Ok(None),
    }
}

async fn serve_video(reader: Arc<OriginalReader>, call: AuthorizedCall, image: pb::Image) -> RestResult {
    let (image, video) = open_video(&reader, &call, image).await?;
    let permit = reader.limiters.reserve_download(call.client())?;
    let file = FileAttributesView(&image.file_attributes);
    let etag = format!("\"{}\"", file.string(FILE_DIGEST).unwrap_or_default());
    let size = video.size();

    let (status, content_range, bytes) = match select_bytes(call.request().headers(), &etag, size) {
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

/// Opens the video of the frame `image`.
async fn open_video(
    reader: &OriginalReader,
    call: &AuthorizedCall,
    image: pb::Image,
) -> Result<(pb::Image, Box<dyn OriginalVideo>), RestError> {
    let opened = reader.read(call, &reader.limiters.video_opens, move |originals, collection| {
        let video = originals.open_video(collection, &image)?;
        Ok((image, video))
    });
    let (image, video) = opened.await?;
    check_all_frames(call, &image).await?;
    Ok((image, video))
}

/// Identifies the frame in the request's path. Neither a collection's name nor an ID can contain a newline.
fn ticket_scope(request: &RestRequest) -> String {
    let [collection, id] = ["collection", "id"].map(|name| request.path_parameter(name));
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
