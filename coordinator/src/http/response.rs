//! Builds HTTP answers.

use axum::body::Body;
use axum::http::{HeaderValue, Response, StatusCode, header};
use axum::response::IntoResponse;
use bytes::Bytes;
use serde::Serialize;
use serde_json::json;

use super::failure::RestError;
use super::request::SESSION;

/// An answer or an error.
pub(super) type Answer = Result<Response<Body>, RestError>;

/// A JSON answer. The session token of a write is in a header, too.
pub(super) fn json_response(answer: &impl Serialize) -> Response<Body> {
    let value = json!(answer);
    let headers = [
        (header::CONTENT_TYPE, "application/json"),
        (header::CACHE_CONTROL, "no-store"),
    ];
    let mut response = (headers, value.to_string()).into_response();
    let token = value["session_token"]
        .as_str()
        .or(value["job"]["session_token"].as_str());
    if let Some(token) = token.and_then(|token| HeaderValue::from_str(token).ok()) {
        response.headers_mut().insert(SESSION, token);
    }
    response
}

/// An answer that the client may cache but must revalidate. `known` is the request's `If-None-Match`.
pub(super) fn cached_response(bytes: Bytes, kind: &'static str, known: Option<&HeaderValue>) -> Response<Body> {
    let tag = format!("\"{}\"", blake3::hash(&bytes).to_hex());
    let is_known = known.is_some_and(|known| known.as_bytes() == tag.as_bytes());
    let headers = [
        (header::CONTENT_TYPE, kind),
        (header::CACHE_CONTROL, "private, no-cache"),
        (header::ETAG, tag.as_str()),
    ];
    match is_known {
        true => (StatusCode::NOT_MODIFIED, headers).into_response(),
        false => (headers, bytes).into_response(),
    }
}
