//! Builds HTTP responses.

use axum::body::Body;
use axum::http::{HeaderValue, Response, StatusCode, header};
use axum::response::IntoResponse;
use bytes::Bytes;
use serde::Serialize;
use serde_json::{Value, json};

use super::request::SESSION_HEADER;

/// Builds a JSON response. If the body, or the background job in the body, has a session token, the token is also set
/// as a header. Clients pass this token to later reads for read-your-writes consistency.
pub fn json_response(body: &impl Serialize) -> Response<Body> {
    json_value_response(&json!(body))
}

fn json_value_response(value: &Value) -> Response<Body> {
    let headers = [
        (header::CONTENT_TYPE, "application/json"),
        (header::CACHE_CONTROL, "no-store"),
    ];
    let mut response = (headers, value.to_string()).into_response();

    let token = value["session_token"]
        .as_str()
        .or(value["job"]["session_token"].as_str());
    if let Some(token) = token.and_then(|token| HeaderValue::from_str(token).ok()) {
        response.headers_mut().insert(SESSION_HEADER, token);
    }
    response
}

/// Builds a response that the client may cache but must revalidate. Returns 304 if `if_none_match` is the current ETag.
pub(super) fn cached_response(
    bytes: Bytes,
    content_type: &'static str,
    if_none_match: Option<&HeaderValue>,
) -> Response<Body> {
    let etag = format!("\"{}\"", blake3::hash(&bytes).to_hex());
    let headers = [
        (header::CONTENT_TYPE, content_type),
        (header::CACHE_CONTROL, "private, no-cache"),
        (header::ETAG, etag.as_str()),
    ];
    if if_none_match.is_some_and(|value| value.as_bytes() == etag.as_bytes()) {
        (StatusCode::NOT_MODIFIED, headers).into_response()
    } else {
        (headers, bytes).into_response()
    }
}
