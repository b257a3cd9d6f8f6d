//! Reads the path, query string, headers and body of an HTTP request.

use std::collections::{BTreeMap, HashMap};
use std::sync::Arc;

use axum::http::{HeaderMap, header};
use bytes::Bytes;
use omma_common::error::ApiError;
use omma_proto::codec::MAX_FIELDS;
use serde::de::DeserializeOwned;
use serde_json::{Map, Number, Value, json};

use super::form::Form;

/// Header with session tokens in base64: writes return it, and reads accept it.
pub(super) const SESSION: &str = "omma-session-token";
/// Parameters that every route allows, even if its RPC has no use for them.
pub(super) const COMMON_PARAMETERS: [&str; 2] = ["consistency", "allow_partial"];

/// The names that a route knows, with their schemas.
#[derive(Debug, Default)]
pub(super) struct Known {
    pub(super) path: Map<String, Value>,
    pub(super) parameters: Map<String, Value>,
    /// The fields of a body that is the RPC's request.
    pub(super) body: Map<String, Value>,
}

/// An HTTP request of the REST API.
#[derive(Debug, Clone, Default)]
pub(super) struct RestRequest {
    /// The named parts of the path, decoded.
    pub(super) path: HashMap<String, String>,
    /// The parameters of the query string, decoded and in order.
    pub(super) query: Vec<(String, String)>,
    pub(super) known: Arc<Known>,
    pub(super) headers: HeaderMap,
    /// Empty until the body is read, and if that is a form.
    pub(super) body: Bytes,
    pub(super) form: Option<Form>,
}

impl RestRequest {
    /// The image's id.
    pub(super) fn id(&self) -> String {
        self.path.get("id").cloned().unwrap_or_default()
    }

    /// The parameters of the query string, and the texts of a form.
    fn texts(&self) -> impl Iterator<Item = &(String, String)> {
        self.query.iter().chain(self.form.iter().flat_map(|form| &form.texts))
    }

    /// Refuses parameters that the route does not know.
    pub(super) fn check_names(&self) -> Result<(), ApiError> {
        let is_known = |name: &str| self.known.parameters.contains_key(name) || COMMON_PARAMETERS.contains(&name);
        let Some((name, _)) = self.texts().find(|(name, _)| !is_known(name)) else {
            return Ok(());
        };
        let known: Vec<_> = self.known.parameters.keys().map(String::as_str).collect();
        let advice = if known.is_empty() {
            "it has none".to_owned()
        } else {
            format!("it has {}", known.join(", "))
        };
        Err(ApiError::field(
            name,
            format!("is not a parameter of this path; {advice}"),
        ))
    }

    /// A `T` with those of its fields that are in the path, among the route's parameters, or in headers.
    pub(super) fn parameters<T: DeserializeOwned>(&self) -> Result<T, ApiError> {
        let mut given = BTreeMap::<&str, Vec<&str>>::new();
        for (name, text) in self
            .texts()
            .filter(|(name, _)| self.known.parameters.contains_key(name))
        {
            given.entry(name).or_default().push(text);
        }
        let mut fields = Map::new();
        for (name, texts) in given {
            add::<T>(&mut fields, name, typed(name, &texts, &self.known.parameters[name])?)?;
        }
        for (name, text) in &self.path {
            let value = typed(name, &[text], self.known.path.get(name).unwrap_or(&Value::Null))?;
            add::<T>(&mut fields, name, value)?;
        }
        // A key that cannot be used must be refused and not ignored: what is not ASCII is kept, and so are several keys.
        let header = |name| {
            self.headers
                .get_all(name)
                .iter()
                .map(|value| String::from_utf8_lossy(value.as_bytes()))
        };
        let [key, tokens] = ["idempotency-key", SESSION].map(|name| header(name).collect::<Vec<_>>().join(", "));
        if !key.is_empty() {
            add::<T>(&mut fields, "request_id", json!(key))?;
        }
        if !tokens.is_empty() {
            add::<T>(
                &mut fields,
                "session_tokens",
                tokens.split(',').map(str::trim).collect(),
            )
            .map_err(|_| {
                ApiError::field(
                    SESSION,
                    "must be the session tokens of writes, with commas between them",
                )
            })?;
        }
        T::deserialize(Value::Object(fields)).map_err(|e| ApiError::field("path", format!("cannot be read: {e}")))
    }

    /// Whether there is a JSON body, whatever `curl -d` calls it: no picture begins with a brace.
    pub(super) fn is_json(&self) -> bool {
        let kind = self
            .headers
            .get(header::CONTENT_TYPE)
            .and_then(|kind| kind.to_str().ok())
            .unwrap_or_default();
        self.body.trim_ascii_start().starts_with(b"{")
            || !self.body.is_empty()
                && kind
                    .split(';')
                    .next()
                    .is_some_and(|kind| kind.trim().eq_ignore_ascii_case("application/json"))
    }

    /// Parses the body as JSON; an empty body counts as `{}`.
    pub(super) fn json<T: DeserializeOwned>(&self) -> Result<T, ApiError> {
        if self.form.is_some() {
            return Err(ApiError::field("body", "is a form; this call takes JSON"));
        }
        let body: &[u8] = if self.body.is_empty() { b"{}" } else { &self.body };
        check_parts("body", body)?;
        serde_json::from_slice(body)
            .map_err(|e| ApiError::field("body", format!("is not valid JSON for this call: {e}")))
    }
}

/// Refuses JSON with more strings and objects than any request has, before it is parsed: each takes many times its bytes in memory.
pub(super) fn check_parts(path: &str, json: &[u8]) -> Result<(), ApiError> {
    /// A field has a name, and a value.
    const MOST: usize = 2 * MAX_FIELDS;
    let mut parts = 0;
    let mut in_string = false;
    let mut bytes = json.iter();
    // A shorter text cannot have too many.
    while json.len() > 2 * MOST
        && let Some(byte) = bytes.next()
    {
        match byte {
            b'\\' => _ = bytes.next(),
            b'"' => (parts, in_string) = (parts + usize::from(in_string), !in_string),
            b'{' if !in_string => parts += 1,
            _ => {}
        }
    }
    crate::validate::at_most(path, ["has", "strings and objects"], parts, "JSON parts", MOST)
}

/// The JSON value of a parameter with this schema.
fn typed(name: &str, texts: &[&str], schema: &Value) -> Result<Value, ApiError> {
    let is = |kind: &str| schema["type"] == kind || schema["type"][0] == kind;
    let value = match texts {
        texts if is("array") => Some(json!(texts)),
        [text] if is("integer") => text.parse::<i64>().ok().map(Value::from),
        [text] if is("number") => text.parse().ok().and_then(Number::from_f64).map(Value::from),
        [text] if is("boolean") => text.parse::<bool>().ok().map(Value::from),
        // No text of a filter begins with a brace.
        [text] if name == "filter" && text.trim_start().starts_with('{') => {
            let filter = serde_json::from_str::<omma_proto::v1::Filter>(text);
            Some(json!(filter.map_err(|error| ApiError::field(
                name,
                format!("cannot be read: {error}")
            ))?))
        }
        [text] => Some(json!(text)),
        _ => return Err(repeated(name)),
    };
    value.ok_or_else(|| ApiError::field(name, format!("cannot be {:?}", texts.concat())))
}

/// Adds a field if `T` has it. All fields of `T` must have a default.
fn add<T: DeserializeOwned>(fields: &mut Map<String, Value>, name: &str, value: Value) -> Result<(), ApiError> {
    match T::deserialize(&json!({ name: value })) {
        Ok(_) => drop(fields.insert(name.to_owned(), value)),
        // Only the text of serde's error tells this case.
        Err(error) if error.to_string().starts_with("unknown field") => {}
        Err(error) => return Err(ApiError::field(name, format!("cannot be read: {error}"))),
    }
    Ok(())
}

/// The error for a parameter that has several values.
pub(super) fn repeated(name: &str) -> ApiError {
    let advice = if name == "filter" {
        "join the conditions with \"and\""
    } else {
        "give it once"
    };
    ApiError::field(name, format!("is given more than once: {advice}"))
}
