//! Reads the path, query string, headers and body of an HTTP request.

use std::collections::{BTreeMap, HashMap};
use std::sync::Arc;

use axum::http::{HeaderMap, header};
use bytes::Bytes;
use omma_common::error::ApiError;
use omma_proto::codec::MAX_FIELDS;
use serde::de::{DeserializeOwned, IgnoredAny};
use serde_json::{Map, Number, Value, json};

use super::form::Form;
use super::json_input::{self, Input};

/// The header for base64-encoded session tokens. Writes return a token, and a read that passes it sees those writes.
pub(super) const SESSION_HEADER: &str = "omma-session-token";
/// Query parameters that every route accepts, even if its RPC ignores them.
pub(super) const COMMON_PARAMETERS: [&str; 2] = ["consistency", "allow_partial"];
/// The prefix of field paths in errors, for an object at the top level of the body.
pub(super) const NO_FIELD_PATH_PREFIX: &str = "";

/// The JSON schemas of a route's path parameters, query parameters and body fields, by name.
#[derive(Debug, Default)]
pub(super) struct RouteSchema {
    pub(super) path: Map<String, Value>,
    pub(super) parameters: Map<String, Value>,
    /// The fields allowed in a body that maps directly to the RPC's request.
    pub(super) body: Map<String, Value>,
    /// The name of the multipart form part that holds the image file.
    pub(super) file_part: &'static str,
}

/// An HTTP request of the REST API.
#[derive(Debug, Clone, Default)]
pub struct RestRequest {
    /// The decoded path parameters.
    pub(super) path: HashMap<String, String>,
    /// The decoded query parameters, in order.
    pub(super) query: Vec<(String, String)>,
    pub(super) schema: Arc<RouteSchema>,
    pub(super) headers: HeaderMap,
    /// The raw body. Empty before the body has been read, and for multipart forms.
    pub(super) body: Bytes,
    pub(super) form: Option<Form>,
}

impl RestRequest {
    /// Returns the request's headers.
    pub fn headers(&self) -> &HeaderMap {
        &self.headers
    }

    /// Returns a decoded path parameter, or an empty string if the route has no such parameter.
    pub fn path_parameter(&self, name: &str) -> &str {
        self.path.get(name).map_or("", String::as_str)
    }

    /// Returns the image ID from the path.
    pub(super) fn image_id(&self) -> String {
        self.path_parameter("id").to_owned()
    }

    /// Returns the query parameters, followed by the form's text fields.
    fn raw_parameters(&self) -> impl Iterator<Item = &(String, String)> {
        self.query
            .iter()
            .chain(self.form.iter().flat_map(|form| &form.text_fields))
    }

    /// Rejects unknown parameters.
    pub(super) fn check_parameter_names(&self) -> Result<(), ApiError> {
        let is_known = |name: &str| self.schema.parameters.contains_key(name) || COMMON_PARAMETERS.contains(&name);
        let Some((name, _)) = self.raw_parameters().find(|(name, _)| !is_known(name)) else {
            return Ok(());
        };

        let valid_names: Vec<_> = self.schema.parameters.keys().map(String::as_str).collect();
        let advice = if valid_names.is_empty() {
            "it takes no parameters".to_owned()
        } else {
            format!("valid parameters are {}", valid_names.join(", "))
        };
        Err(ApiError::invalid_field(
            name,
            format!("is not a parameter of this path; {advice}"),
        ))
    }

    /// Deserializes a `T` from the path, the parameters and the headers. Values without a matching field are ignored.
    ///
    /// # Errors
    /// Fails if a value does not fit its field.
    pub fn parse_parameters<T: DeserializeOwned>(&self) -> Result<T, ApiError> {
        let mut values_by_name = BTreeMap::<&str, Vec<&str>>::new();
        for (name, text) in self
            .raw_parameters()
            .filter(|(name, _)| self.schema.parameters.contains_key(name))
        {
            values_by_name.entry(name).or_default().push(text);
        }

        let mut fields = Map::new();
        for (name, values) in values_by_name {
            add_field::<T>(
                &mut fields,
                name,
                parse_parameter(name, &values, &self.schema.parameters[name])?,
            )?;
        }
        for (name, text) in &self.path {
            let value = parse_parameter(name, &[text], self.schema.path.get(name).unwrap_or(&Value::Null))?;
            add_field::<T>(&mut fields, name, value)?;
        }

        // Join repeated headers, and replace invalid UTF-8, so that a malformed value reaches validation and is
        // rejected. If a malformed idempotency key were dropped instead, the write would silently not be idempotent.
        let header_value = |name| {
            self.headers
                .get_all(name)
                .iter()
                .map(|value| String::from_utf8_lossy(value.as_bytes()))
                .collect::<Vec<_>>()
                .join(", ")
        };
        let idempotency_key = header_value("idempotency-key");
        let tokens = header_value(SESSION_HEADER);
        if !idempotency_key.is_empty() {
            add_field::<T>(&mut fields, "request_id", json!(idempotency_key))?;
        }
        if !tokens.is_empty() {
            add_field::<T>(
                &mut fields,
                "session_tokens",
                tokens.split(',').map(str::trim).collect(),
            )
            .map_err(|_| {
                ApiError::invalid_field(
                    SESSION_HEADER,
                    "must be a comma-separated list of session tokens returned by writes",
                )
            })?;
        }
        json_input::convert(&Value::Object(fields))
            .map_err(|error| json_input::explain(Input::Built("path"), &error, "cannot be read"))
    }

    /// Returns whether the body is JSON. A leading brace overrides the content type, because `curl -d` labels JSON as a
    /// form, and no image format starts with a brace.
    pub(super) fn is_json(&self) -> bool {
        let content_type = self
            .headers
            .get(header::CONTENT_TYPE)
            .and_then(|content_type| content_type.to_str().ok())
            .unwrap_or_default();
        let media_type = content_type.split(';').next().unwrap_or_default().trim();
        let is_declared_json = !self.body.is_empty() && media_type.eq_ignore_ascii_case("application/json");
        is_declared_json || self.body.trim_ascii_start().starts_with(b"{")
    }

    /// Parses the body as JSON; an empty body counts as `{}`.
    pub(super) fn parse_json_body<T: DeserializeOwned>(&self) -> Result<T, ApiError> {
        if self.form.is_some() {
            return Err(ApiError::invalid_field("body", "is a form; this route takes JSON"));
        }
        let body: &[u8] = if self.body.is_empty() { b"{}" } else { &self.body };
        check_json_complexity("body", body)?;
        json_input::parse(Input::Message("body"), body, "is not valid JSON for this request")
    }

    /// Returns the request without the query parameters that a JSON body overrides. Any value other than `null` does
    /// so, including `false`, 0, `""` and `[]`, which a parsed body cannot tell from an absent field.
    ///
    /// `body_field` returns the field that overrides a parameter, if there is one.
    pub(super) fn without_overridden_parameters(&self, body_field: fn(&str) -> Option<&str>) -> Result<Self, ApiError> {
        let mut request = self.clone();
        if self.is_json() && self.query.iter().any(|(name, _)| body_field(name).is_some()) {
            let fields: BTreeMap<String, Option<IgnoredAny>> = self.parse_json_body()?;
            let is_set = |field: &str| fields.get(field).is_some_and(Option::is_some);
            request.query.retain(|(name, _)| !body_field(name).is_some_and(is_set));
        }
        Ok(request)
    }
}

/// Rejects JSON with more strings and objects than a valid request can have. This runs before parsing, because a parsed
/// value takes many times its encoded size in memory.
pub(super) fn check_json_complexity(path: &str, json: &[u8]) -> Result<(), ApiError> {
    /// The maximum number of strings and objects. Each field can have two: its name and its value.
    const MAX_ELEMENTS: usize = 2 * MAX_FIELDS;

    // Each string or object takes at least two bytes, so an input this short cannot exceed the limit.
    if json.len() <= 2 * MAX_ELEMENTS {
        return Ok(());
    }

    let mut element_count = 0;
    let mut in_string = false;
    let mut bytes = json.iter();
    while let Some(byte) = bytes.next() {
        match byte {
            b'\\' => {
                // Skip the escaped character.
                bytes.next();
            }
            b'"' if in_string => {
                element_count += 1;
                in_string = false;
            }
            b'"' => in_string = true,
            b'{' if !in_string => element_count += 1,
            _ => {}
        }
    }
    if element_count > MAX_ELEMENTS {
        let problem = format!("has {element_count} strings and objects; at most {MAX_ELEMENTS} are allowed");
        return Err(ApiError::invalid_field(path, problem).with_limit("JSON parts", MAX_ELEMENTS));
    }
    Ok(())
}

/// Converts the values of a parameter to the JSON type that its schema specifies.
fn parse_parameter(name: &str, values: &[&str], schema: &Value) -> Result<Value, ApiError> {
    // The type of an optional field is a list, such as ["integer", "null"].
    let has_type = |kind: &str| schema["type"] == kind || schema["type"][0] == kind;
    let value = match values {
        values if has_type("array") => Some(json!(values)),
        [text] if has_type("integer") => text.parse::<i64>().ok().map(Value::from),
        [text] if has_type("number") => text.parse().ok().and_then(Number::from_f64).map(Value::from),
        [text] if has_type("boolean") => text.parse::<bool>().ok().map(Value::from),
        // A filter expression never starts with a brace, so this is a filter object.
        [text] if name == "filter" && text.trim_start().starts_with('{') => {
            let filter: omma_proto::v1::Filter =
                json_input::parse(Input::Parameter(name), text.as_bytes(), "cannot be read")?;
            Some(json!(filter))
        }
        [text] => Some(json!(text)),
        _ => return Err(repeated_parameter_error(name)),
    };
    value.ok_or_else(|| ApiError::invalid_field(name, format!("cannot be {:?}", values.concat())))
}

/// Adds a value to `fields` if `T` has a field with that name. To find that out, it deserializes a `T` from an
/// object with only this field, so all fields of `T` must have a default.
fn add_field<T: DeserializeOwned>(fields: &mut Map<String, Value>, name: &str, value: Value) -> Result<(), ApiError> {
    match json_input::convert::<T>(&json!({ name: value })) {
        Ok(_) => {
            fields.insert(name.to_owned(), value);
        }
        // serde identifies unknown fields only in the error message.
        Err(error) if error.inner().to_string().starts_with("unknown field") => {}
        Err(error) => return Err(json_input::explain(Input::Built(name), &error, "cannot be read")),
    }
    Ok(())
}

/// Returns the error for a single-valued parameter that occurs more than once.
pub(super) fn repeated_parameter_error(name: &str) -> ApiError {
    let advice = if name == "filter" {
        "join the conditions with \"and\""
    } else {
        "specify it only once"
    };
    ApiError::invalid_field(name, format!("is given more than once: {advice}"))
}
