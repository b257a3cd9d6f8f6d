//! Builds the OpenAPI document from the table of routes, the examples and the comments in the protocol's files.

use std::sync::LazyLock;

use axum::body::Body;
use axum::http::Response;
use omma_common::limits::MAX_REQUEST_ID_BYTES;
use serde_json::{Value, json};

use super::examples::{JPEG, RESULTS};
use super::response::json_response;
use super::routes::{BodyKind, COMMON_PARAMETERS, ROUTES, Route};
use super::schema::{Protocol, schema};

static DOCUMENT: LazyLock<Value> = LazyLock::new(document);

pub(super) fn answer() -> Response<Body> {
    json_response(&DOCUMENT)
}

fn document() -> Value {
    let protocol = Protocol::new();
    let mut paths = json!({});
    for route in ROUTES {
        paths[route.path][route.method.as_str().to_lowercase()] = operation(route, &protocol);
    }
    let results = serde_json::from_str::<Value>(RESULTS).unwrap_or_default();
    let error = schema(results["results"][1].get("error").into_iter(), &Default::default());
    let error = json!({ "type": "object", "properties": { "error": error } });
    json!({
        "openapi": "3.1.0",
        "info": { "title": "Omma", "version": env!("CARGO_PKG_VERSION") },
        "security": [{}, { "key": [] }],
        "paths": paths,
        "components": {
            "securitySchemes": { "key": { "type": "http", "scheme": "bearer" } },
            "schemas": { "Error": error },
        },
    })
}

fn operation(route: &Route, protocol: &Protocol) -> Value {
    let (description, request, answer) = protocol.rpc(route.rpc).unwrap_or_default();
    let names = route.path.split('/').filter_map(|part| part.strip_prefix('{')?.strip_suffix('}'));
    let parameter = |name| json!({ "name": name, "in": "path", "required": true, "schema": { "type": "string" } });
    let asked = route.parameters.unwrap_or_default().iter().chain(&COMMON_PARAMETERS);
    let asked = asked.map(|name| json!({ "name": name, "in": "query", "schema": { "type": parameter_type(name) } }));
    let key = json!({ "name": "Idempotency-Key", "in": "header", "schema": { "type": "string", "maxLength": MAX_REQUEST_ID_BYTES } });
    let key = protocol.fields(request).contains_key("request_id").then_some(key);
    let mut operation = json!({
        "operationId": route.name.replace("::", "_"),
        "description": description,
        "parameters": names.map(parameter).chain(asked).chain(key).collect::<Vec<_>>(),
        "responses": {
            "200": { "description": "Done.", "content": answer_content(route, protocol, answer) },
            "default": {
                "description": "Why not.",
                "content": { "application/json": { "schema": { "$ref": "#/components/schemas/Error" } } },
            },
        },
    });
    if route.body_kind != BodyKind::Nothing {
        operation["requestBody"] = json!({ "content": body_content(route.body_kind, protocol, request) });
    }
    operation
}

/// The JSON type of a parameter of the query string.
fn parameter_type(name: &str) -> &'static str {
    match name {
        "k" | "group_size" | "page_size" | "max_values" => "integer",
        "min_score" | "min_relevance" | "accuracy" => "number",
        "attributes" | "embedding" | "allow_partial" => "boolean",
        _ => "string",
    }
}

/// The JSON that satisfies all of `examples`, the first of which is shown. `message` describes its fields.
fn described(examples: &[Value], protocol: &Protocol, message: &str) -> Value {
    json!({ "schema": schema(examples.iter(), &protocol.fields(message)), "example": examples.first() })
}

fn answer_content(route: &Route, protocol: &Protocol, message: &str) -> Value {
    if route.example == JPEG {
        return json!({ "image/jpeg": {} });
    }
    let kind = if matches!(route.body_kind, BodyKind::Lines(_)) { "application/x-ndjson" } else { "application/json" };
    let examples = match serde_json::from_str(route.example) {
        Ok(Value::Array(all)) => all,
        one => vec![one.unwrap_or_default()],
    };
    json!({ kind: described(&examples, protocol, message) })
}

fn body_content(kind: BodyKind, protocol: &Protocol, message: &str) -> Value {
    let json = described(&kind.examples(), protocol, message);
    let file = json!({ "type": "string", "format": "binary" });
    let form = |picture: Value| json!({ "schema": { "type": "object", "properties": { "picture": picture } } });
    match kind {
        BodyKind::Nothing => json!({}),
        BodyKind::Json(_) => json!({ "application/json": json }),
        BodyKind::Lines(_) => json!({ "application/x-ndjson": json }),
        BodyKind::Picture(_) => {
            json!({ "image/*": {}, "multipart/form-data": form(file), "application/json": json })
        }
        BodyKind::Pictures(_) => {
            let files = json!({ "type": "array", "items": file });
            json!({ "multipart/form-data": form(files), "application/json": json })
        }
    }
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeSet;

    use super::*;

    #[test]
    fn every_route_is_described_and_documented() {
        let names: BTreeSet<_> = ROUTES.iter().map(|route| route.name).collect();
        assert_eq!(names.len(), ROUTES.len(), "two routes have one name");
        let table = include_str!("../../../docs/rest.md");
        for route in ROUTES {
            let operation = &DOCUMENT["paths"][route.path][route.method.as_str().to_lowercase()];
            assert!(operation["description"].as_str().is_some_and(|said| said.ends_with('.')), "{operation}");
            let answer = &operation["responses"]["200"]["content"];
            assert!(route.example == JPEG || answer.to_string().contains(r#""type":"object""#), "{answer}");
            let row = format!("| `{} {}`", route.method, route.path);
            assert!(table.contains(&row), "{row} is not in docs/rest.md");
        }
    }
}
