//! An HTTP client that validates JSON responses against the server's OpenAPI document.

use std::time::Duration;

use anyhow::{Context, Result, anyhow, ensure};
use bytes::Bytes;
use http::{Method, Request, Response, StatusCode, header};
use http_body_util::{BodyExt, Full};
use hyper_util::client::legacy::Client;
use hyper_util::client::legacy::connect::HttpConnector;
use hyper_util::rt::TokioExecutor;
use serde_json::Value;
use tokio::time::{Instant, sleep};

use super::TIMEOUT;

pub(crate) struct RestClient {
    pub(super) http: Client<HttpConnector, Full<Bytes>>,
    pub(super) port: u16,
    pub(super) grpc_port: u16,
    /// The OpenAPI document that responses are validated against. Null until it has been fetched.
    openapi: Value,
}

impl RestClient {
    /// Creates a client, and fetches the server's OpenAPI document.
    pub(crate) async fn connect(port: u16, grpc_port: u16) -> Result<Self> {
        let mut rest = Self {
            http: Client::builder(TokioExecutor::new()).build_http(),
            port,
            grpc_port,
            openapi: Value::Null,
        };
        rest.openapi = rest.get("/v1/openapi.json").await?;
        Ok(rest)
    }

    pub(super) async fn send(
        &self,
        method: Method,
        path: &str,
        content_type: &str,
        body: impl Into<Bytes>,
    ) -> Result<Response<Bytes>> {
        let request = Request::builder()
            .method(method)
            .uri(format!("http://127.0.0.1:{}{path}", self.port));
        let request = request
            .header(header::CONTENT_TYPE, content_type)
            .body(Full::new(body.into()))?;
        let (head, body) = self.http.request(request).await?.into_parts();
        Ok(Response::from_parts(head, body.collect().await?.to_bytes()))
    }

    /// Sends a JSON request, or one without a body if `body` is null. Fails unless the response has the expected
    /// `status` and matches its schema.
    pub(crate) async fn json(&self, status: u16, method: Method, path: &str, body: Value) -> Result<Value> {
        let body = if body.is_null() {
            String::new()
        } else {
            body.to_string()
        };
        let response = self.send(method.clone(), path, "application/json", body).await?;
        ensure!(
            response.status().as_u16() == status,
            "{path}: {} {:?}",
            response.status(),
            response.body()
        );

        let value = serde_json::from_slice(response.body())?;
        if status == 200 && !self.openapi.is_null() {
            let schema = self.schema(&method, path)?;
            validate(&self.openapi, schema, &value)
                .map_err(|location| anyhow!("{path}: {location} does not match the schema: {value}"))?;
        }
        Ok(value)
    }

    /// Sends a GET request that must succeed, and returns its JSON response.
    pub(super) async fn get(&self, path: &str) -> Result<Value> {
        self.json(200, Method::GET, path, Value::Null).await
    }

    /// Polls `path` until the response satisfies `is_expected`.
    pub(super) async fn poll_until(&self, path: &str, is_expected: impl Fn(&Value) -> bool) -> Result<Value> {
        let start = Instant::now();
        loop {
            let response = self.get(path).await?;
            if is_expected(&response) {
                return Ok(response);
            }
            ensure!(start.elapsed() < TIMEOUT, "timed out polling {path}: {response}");
            sleep(Duration::from_millis(20)).await;
        }
    }

    /// Returns the schema of a route's successful response.
    fn schema(&self, method: &Method, path: &str) -> Result<&Value> {
        let path = path.split('?').next().unwrap_or_default();
        let is_template = |template: &str| {
            let parts = path.split('/').collect::<Vec<_>>();
            let template = template.split('/').collect::<Vec<_>>();
            parts.len() == template.len() && parts.iter().zip(template).all(|(a, b)| *a == b || b.starts_with('{'))
        };

        let paths = self.openapi["paths"].as_object().context("no paths")?;
        let method = method.as_str().to_lowercase();
        let entry = paths
            .iter()
            .find(|(template, route)| is_template(template) && !route[&method].is_null());
        let (_, route) = entry.with_context(|| format!("{method} {path} is not described"))?;
        Ok(&route[&method]["responses"]["200"]["content"]["application/json"]["schema"])
    }

    pub(super) async fn upsert(&self, id: &str, query: &str, content: &Bytes) -> Result<Value> {
        let path = format!("/v1/collections/samples/images/{id}?{query}");
        let response = self.send(Method::PUT, &path, "image/jpeg", content.clone()).await?;
        ensure!(response.status() == StatusCode::OK, "{id}: {:?}", response.body());
        Ok(serde_json::from_slice(response.body())?)
    }
}

/// Validates a value against its schema. The error is the path of the mismatch.
fn validate(document: &Value, schema: &Value, value: &Value) -> Result<(), String> {
    if let Some(definition) = schema["$ref"]
        .as_str()
        .and_then(|reference| document.pointer(&reference[1..]))
    {
        return validate(document, definition, value);
    }
    if let Some(alternatives) = schema["anyOf"].as_array().or(schema["oneOf"].as_array()) {
        return alternatives
            .iter()
            .map(|schema| validate(document, schema, value))
            .reduce(Result::or)
            .unwrap_or(Ok(()));
    }

    let kind = match value {
        Value::Null => "null",
        Value::Bool(_) => "boolean",
        Value::Number(n) if n.is_f64() => "number",
        Value::Number(_) => "integer",
        Value::String(_) => "string",
        Value::Array(_) => "array",
        Value::Object(_) => "object",
    };
    let has_type = |kind: &str| {
        schema["type"] == kind
            || schema["type"]
                .as_array()
                .is_some_and(|types| types.iter().any(|t| t == kind))
    };
    if !(has_type(kind) || kind == "integer" && has_type("number")) {
        return Err(format!("the {kind}"));
    }

    for item in value.as_array().into_iter().flatten() {
        validate(document, &schema["items"], item).map_err(|location| format!("[].{location}"))?;
    }
    for (name, field) in value.as_object().into_iter().flatten() {
        let field_schema = schema["properties"]
            .get(name)
            .unwrap_or(&schema["additionalProperties"]);
        validate(document, field_schema, field).map_err(|location| format!("{name}.{location}"))?;
    }
    Ok(())
}
