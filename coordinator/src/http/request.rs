//! Reads the path, query string, headers and body of an HTTP request.

use std::collections::HashMap;
use std::str::FromStr;

use axum::http::{HeaderMap, header};
use base64::Engine;
use base64::engine::general_purpose::STANDARD as BASE64;
use bytes::Bytes;
use omma_common::error::ApiError;
use omma_proto::v1::{Consistency, SessionToken};
use serde::de::DeserializeOwned;

use super::form::Form;

/// Header with session tokens in base64: writes return it, and reads accept it.
pub(super) const SESSION: &str = "omma-session-token";

/// An HTTP request of the REST API.
#[derive(Debug, Clone, Default)]
pub(super) struct RestRequest {
    /// The named parts of the path, decoded.
    pub(super) path: HashMap<String, String>,
    /// The parameters of the query string, decoded and in order.
    pub(super) query: Vec<(String, String)>,
    pub(super) headers: HeaderMap,
    /// Empty until the body is read, and if that is a form.
    pub(super) body: Bytes,
    pub(super) form: Option<Form>,
}

impl RestRequest {
    /// The collection's name.
    pub(super) fn collection(&self) -> String {
        self.path.get("collection").cloned().unwrap_or_default()
    }

    /// The image's id.
    pub(super) fn id(&self) -> String {
        self.path.get("id").cloned().unwrap_or_default()
    }

    /// The value of the query parameter `name`, or of that field of a form, if it is there.
    pub(super) fn text(&self, name: &str) -> Option<&str> {
        let fields = self.form.iter().flat_map(|form| &form.texts);
        self.query.iter().chain(fields).find(|(key, _)| key == name).map(|(_, value)| value.as_str())
    }

    /// As [`RestRequest::text`], read as a number or a bool.
    pub(super) fn parsed<T: FromStr>(&self, name: &str) -> Result<Option<T>, ApiError> {
        let parse = |text: &str| text.parse().map_err(|_| ApiError::field(name, format!("cannot be {text:?}")));
        self.text(name).map(parse).transpose()
    }

    /// Whether there is a JSON body, whatever `curl -d` calls it: no picture begins with a brace.
    pub(super) fn is_json(&self) -> bool {
        let kind = self.headers.get(header::CONTENT_TYPE).and_then(|kind| kind.to_str().ok()).unwrap_or_default();
        self.body.trim_ascii_start().starts_with(b"{")
            || !self.body.is_empty()
                && kind.split(';').next().is_some_and(|kind| kind.trim().eq_ignore_ascii_case("application/json"))
    }

    /// Parses the body as JSON; an empty body counts as `{}`.
    pub(super) fn json<T: DeserializeOwned>(&self) -> Result<T, ApiError> {
        if self.form.is_some() {
            return Err(ApiError::field("body", "is a form; this call takes JSON"));
        }
        let body: &[u8] = if self.body.is_empty() { b"{}" } else { &self.body };
        serde_json::from_slice(body)
            .map_err(|e| ApiError::field("body", format!("is not valid JSON for this call: {e}")))
    }

    /// The header `Idempotency-Key`: a retry with the same key has no second effect.
    pub(super) fn request_id(&self) -> String {
        // A key that cannot be used must be refused and not ignored: what is not ASCII is kept, and so are several keys.
        let keys = self.headers.get_all("idempotency-key").iter().map(|key| String::from_utf8_lossy(key.as_bytes()));
        keys.collect::<Vec<_>>().join(", ")
    }

    /// The consistency level, from `?consistency=`.
    pub(super) fn consistency(&self) -> Result<i32, ApiError> {
        let consistency = match self.text("consistency") {
            None => Consistency::Unspecified,
            Some("any") => Consistency::Any,
            Some("session") => Consistency::Session,
            Some("linearizable") => Consistency::Linearizable,
            Some(_) => return Err(ApiError::field("consistency", "is any, session or linearizable")),
        };
        Ok(consistency.into())
    }

    /// The session tokens, which a read at `session` must have reached.
    pub(super) fn session_tokens(&self) -> Result<Vec<SessionToken>, ApiError> {
        let headers = self.headers.get_all(SESSION).iter().filter_map(|value| value.to_str().ok());
        let token = |text: &str| {
            let value = BASE64
                .decode(text.trim())
                .map_err(|e| ApiError::field(SESSION, format!("is not valid base64: {e}")))?;
            Ok(SessionToken { value })
        };
        headers.flat_map(|value| value.split(',')).map(token).collect()
    }
}
