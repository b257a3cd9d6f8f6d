//! The route that stores a stream of images. The body has one image per line, as JSON; the answer has one line for
//! each, in the order in which they are stored.

use axum::body::Body;
use axum::http::header;
use axum::response::IntoResponse;
use bytes::BytesMut;
use futures::{StreamExt, stream};
use omma_common::error::ApiError;
use omma_common::fair::QuotaGuard;
use omma_common::ids::check_request_id;
use omma_proto::json::Failure;
use omma_proto::v1 as pb;
use schemars::{JsonSchema, SchemaGenerator};
use serde::{Deserialize, Serialize};
use serde_json::json;
use tokio::sync::mpsc;
use tokio_stream::wrappers::ReceiverStream;

use super::call::{Call, Gateway, next_piece};
use super::endpoint::{BodyKind, Endpoint};
use super::failure::RestError;
use super::images::NewImage;
use super::request::check_parts;
use super::response::Answer;
use crate::access::ClientId;

/// The lines of a body, each with its number.
struct Lines {
    gateway: Gateway,
    client: ClientId,
    body: Body,
    /// What has arrived and has no line end yet.
    rest: BytesMut,
    /// Memory for `rest`.
    memory: Option<QuotaGuard>,
    number: u64,
    ended: bool,
    /// What all lines have in common. The request id is the header `Idempotency-Key`.
    common: pb::IngestImagesRequest,
    /// For the errors of lines that are no images.
    errors: mpsc::Sender<IngestResult>,
}

/// The answer to one line. Without `line`, the whole stream has failed.
#[derive(Default, Serialize, JsonSchema)]
struct IngestResult {
    /// The number of the line, from 1.
    #[serde(skip_serializing_if = "Option::is_none")]
    line: Option<u64>,
    #[serde(skip_serializing_if = "Option::is_none")]
    id: Option<String>,
    #[serde(skip_serializing_if = "Option::is_none")]
    effect: Option<pb::WriteEffect>,
    /// The stored copies, if the line has asked for them and there are some.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    duplicates: Vec<pb::Duplicate>,
    #[serde(skip_serializing_if = "Option::is_none")]
    error: Option<Failure>,
    #[serde(skip_serializing_if = "Option::is_none")]
    session_token: Option<pb::SessionToken>,
}

impl IngestResult {
    fn failed(error: impl Into<RestError>) -> Self {
        Self {
            error: Some(error.into().failure("image.")),
            ..Self::default()
        }
    }

    fn of(answer: pb::IngestImagesResponse) -> Self {
        let result = answer.result.unwrap_or_default();
        let stored = Self {
            effect: Some(result.effect()),
            duplicates: result.duplicates,
            ..Self::default()
        };
        let outcome = result.error.map_or(stored, Self::failed);
        Self {
            line: Some(answer.sequence),
            id: Some(result.id),
            session_token: answer.session_token,
            ..outcome
        }
    }
}

/// What is known of a line that is no image.
#[derive(Default, Deserialize)]
struct LineId {
    id: String,
}

impl Lines {
    /// The next line that is not empty; `None` at the end.
    async fn next_line(&mut self) -> Result<Option<BytesMut>, ApiError> {
        let mut searched = 0;
        loop {
            if let Some(end) = self.rest[searched..].iter().position(|byte| *byte == b'\n') {
                let line = self.rest.split_to(searched + end + 1);
                self.number += 1;
                searched = 0;
                if !line.trim_ascii().is_empty() {
                    return Ok(Some(line));
                }
                continue;
            }
            searched = self.rest.len();
            if self.ended {
                self.number += 1;
                let last = std::mem::take(&mut self.rest);
                return Ok((!last.trim_ascii().is_empty()).then_some(last));
            }
            match next_piece(&mut self.body).await? {
                None => self.ended = true,
                Some(_) if searched > self.gateway.max_bytes => return Err(self.gateway.too_large("a line")),
                Some(data) => {
                    self.memory = None;
                    self.memory = Some(self.gateway.reserve(self.client, searched + data.len())?);
                    self.rest.extend_from_slice(&data);
                }
            }
        }
    }

    /// The next image. Lines that are none are answered here; an error of the body ends the stream.
    async fn next_image(&mut self) -> Option<pb::IngestImagesRequest> {
        loop {
            let parsed = match self.next_line().await.transpose()? {
                Ok(line) => {
                    self.gateway
                        .parse(self.client, line.len(), move || image_of(&line))
                        .await
                }
                Err(error) => Err(error),
            };
            let image = match parsed {
                Ok(image) => image,
                Err(error) => {
                    let _ = self.errors.send(IngestResult::failed(error)).await;
                    return None;
                }
            };
            let (id, error) = match image {
                Ok(image) => {
                    let sequence = self.number;
                    let image = Some(image);
                    let request_id = request_id_of_line(&self.common.request_id, sequence);
                    return Some(pb::IngestImagesRequest {
                        sequence,
                        image,
                        request_id,
                        ..self.common.clone()
                    });
                }
                Err((id, error)) => (id, IngestResult::failed(error)),
            };
            // Fails if nobody reads the answers any more.
            self.errors
                .send(IngestResult {
                    line: Some(self.number),
                    id: Some(id),
                    ..error
                })
                .await
                .ok()?;
        }
    }
}

/// Parses a line. An error comes with the id, if that can be read.
fn image_of(line: &[u8]) -> Result<pb::NewImage, (String, ApiError)> {
    check_parts("line", line).map_err(|error| (String::new(), error))?;
    serde_json::from_slice::<NewImage>(line)
        .map_err(|e| ApiError::field("line", format!("is not valid JSON for an image: {e}")))
        .and_then(|image| image.message(""))
        .map_err(|error| (serde_json::from_slice::<LineId>(line).unwrap_or_default().id, error))
}

/// Each line is a write of its own, and has the same request id whenever the body is sent again.
fn request_id_of_line(key: &str, line: u64) -> String {
    if key.is_empty() {
        return String::new();
    }
    blake3::Hasher::new()
        .update(&line.to_le_bytes())
        .update(key.as_bytes())
        .finalize()
        .to_hex()[..32]
        .to_owned()
}

pub(crate) fn ingest() -> Endpoint {
    let endpoint = Endpoint::new::<IngestResult>("", |call| Box::pin(serve(call)));
    Endpoint {
        takes_fields: true,
        body: BodyKind::Lines(SchemaGenerator::subschema_for::<NewImage>),
        ..endpoint
    }
}

async fn serve(call: Call) -> Answer {
    let Call {
        gateway,
        rpc,
        connection,
        rest_request,
        body,
        ..
    } = call;
    let common: pb::IngestImagesRequest = rest_request.parameters()?;
    check_request_id(&common.request_id).map_err(|problem| ApiError::field("Idempotency-Key", problem))?;
    let (errors, refused) = mpsc::channel(16);
    let lines = Lines {
        gateway: gateway.clone(),
        client: gateway.client(&rest_request.headers, connection.as_ref()),
        body,
        rest: BytesMut::new(),
        memory: None,
        number: 0,
        ended: false,
        common,
        errors,
    };
    let images = stream::unfold(lines, |mut lines| async move {
        lines.next_image().await.map(|image| (image, lines))
    });
    let answers = gateway
        .stream_rpc(rpc, &rest_request.headers, connection, images)
        .await?;
    let answers = answers.map(|answer| answer.map_or_else(IngestResult::failed, IngestResult::of));
    let lines = stream::select(answers, ReceiverStream::new(refused));
    let lines = lines.map(|line| Ok::<_, ApiError>(format!("{}\n", json!(line))));
    let headers = [
        (header::CONTENT_TYPE, "application/x-ndjson"),
        (header::CACHE_CONTROL, "no-store"),
    ];
    Ok((headers, Body::from_stream(lines)).into_response())
}
