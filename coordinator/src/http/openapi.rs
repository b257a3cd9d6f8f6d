//! Builds the OpenAPI document from the routes. schemars makes the schemas from the types that are read and written, whose
//! descriptions are the comments in the protocol's files.

use axum::http::Method;
use omma_common::error::Reason;
use omma_common::limits::MAX_REQUEST_ID_BYTES;
use schemars::SchemaGenerator;
use schemars::generate::SchemaSettings;
use serde_json::{Value, json};

use super::endpoint::{BodyKind, Route, properties};
use super::events::EVENT_STREAM;
use super::failure::Error;
use super::request::SESSION;

const JSON: &str = "application/json";
const LINES: &str = "application/x-ndjson";
const ABOUT: &str = "Finds images by pictures, words and attributes. A request has 30 s, unless a header such as \
                     `Grpc-Timeout: 200S` says otherwise. Repeat it after the status 429 or 503, when `Retry-After` has passed, \
                     and a write with the same `Idempotency-Key`.";

pub(super) fn document(routes: &[Route]) -> Value {
    let settings = SchemaSettings::draft2020_12().with(|s| s.definitions_path = "/components/schemas".into());
    let mut generator = settings.into_generator();
    let mut paths = json!({});
    for route in routes {
        paths[route.path][route.method.as_str().to_lowercase()] = operation(route, &mut generator);
    }
    let mut schemas = generator.take_definitions(true);
    schemas.values_mut().for_each(join_values);
    // Generators only resolve a recursion that passes through a named object.
    if let Some(object) = schemas
        .get_mut("Filter")
        .and_then(|filter| filter.pointer_mut("/anyOf/1"))
    {
        let object = std::mem::replace(object, json!({ "$ref": "#/components/schemas/FilterObject" }));
        schemas.insert("FilterObject".into(), object);
    }
    // `Failure` does not refer to it, because generated clients would refuse the reasons of a newer server.
    let reasons: Vec<_> = Reason::ALL.iter().map(|reason| reason.name()).collect();
    let description = "The values of `reason` in a `Failure`. Later versions may add more.";
    schemas.insert(
        "Reason".into(),
        json!({ "type": "string", "enum": reasons, "description": description }),
    );
    let mut document = json!({
        "openapi": "3.1.0",
        "info": { "title": "Omma", "version": env!("CARGO_PKG_VERSION"), "description": ABOUT },
        "security": [{}, { "key": [] }],
        "paths": paths,
        "components": {
            "securitySchemes": { "key": { "type": "http", "scheme": "bearer" } },
            "schemas": schemas,
        },
    });
    remove_nulls(&mut document);
    document
}

/// schemars lets each `Option` be null. But absent values are left out, and typed clients would have to check for both.
fn remove_nulls(value: &mut Value) {
    match value {
        Value::Array(items) => items.iter_mut().for_each(remove_nulls),
        Value::Object(schema) => {
            schema.retain(|_, value| !value.is_null());
            if let Some(kind) = schema.get_mut("type").filter(|kind| kind[1] == "null") {
                *kind = kind[0].take();
            }
            if let Some(Value::Array(alternatives)) = schema.get_mut("anyOf") {
                alternatives.retain(|alternative| alternative["type"] != "null");
                if let [Value::Object(only)] = alternatives.as_slice() {
                    let only = only.clone();
                    schema.remove("anyOf");
                    schema.extend(only);
                }
            }
            schema.values_mut().for_each(remove_nulls);
        }
        _ => {}
    }
}

/// Makes one `enum` of the alternatives of which each is a name with its comment. Generators of clients stumble over those.
fn join_values(schema: &mut Value) {
    let Some(alternatives) = schema["oneOf"].as_array() else {
        return;
    };
    let mut names = Vec::new();
    let mut description = schema["description"].as_str().unwrap_or_default().to_owned();
    for alternative in alternatives {
        names.extend(
            alternative["enum"]
                .as_array()
                .into_iter()
                .flatten()
                .chain(alternative.get("const")),
        );
        if let Some(comment) = alternative["description"].as_str() {
            description += &format!("\n- {}: {comment}", alternative["const"]);
        }
    }
    *schema = json!({ "type": "string", "enum": names, "description": description });
}

fn operation(route: &Route, generator: &mut SchemaGenerator) -> Value {
    let endpoint = &route.endpoint;
    let answer = match (endpoint.answer.map(|schema| schema(generator)), endpoint.body) {
        (None, _) => json!({ "image/jpeg": { "schema": file() } }),
        (Some(schema), _) if endpoint.is_stream => json!({ EVENT_STREAM: { "schema": schema } }),
        (Some(schema), BodyKind::Lines(_)) => json!({ LINES: { "schema": schema } }),
        (Some(schema), _) => json!({ JSON: { "schema": schema } }),
    };
    let error = json!({ JSON: { "schema": generator.subschema_for::<Error>() } });
    let mut operation = json!({
        "operationId": if endpoint.name.is_empty() { route.rpc.rsplit('/').next() } else { Some(endpoint.name) },
        "description": endpoint.description.unwrap_or(route.description),
        "tags": [route.rpc.split(['.', '/']).find_map(|part| part.strip_suffix("Service"))],
        "parameters": parameters(route, generator),
        "responses": {
            "200": { "description": "Done.", "content": answer },
            "default": { "description": "Why not.", "content": error },
        },
    });
    if let Some(content) = body(route, generator) {
        operation["requestBody"] = json!({ "content": content });
    }
    operation
}

fn parameters(route: &Route, generator: &mut SchemaGenerator) -> Vec<Value> {
    let text = json!({ "type": "string" });
    let fields = properties((route.request)(generator));
    let schemas = route.path_schemas(generator);
    let in_path = route
        .path_parameters()
        .map(|name| json!({ "name": name, "in": "path", "required": true, "schema": schemas[name] }));
    let in_query = route.parameters(generator).into_iter().map(|(name, mut schema)| {
        // It may be an object in a body. Generated clients would make several parameters of an object.
        if name == "box" {
            schema = json!({ "type": "string", "description": schema["description"] });
        }
        schema.as_object_mut().map(|schema| schema.remove("default"));
        json!({ "name": name, "in": "query", "schema": schema })
    });
    let is_one_image = route.path.ends_with("/{id}") && route.method != Method::GET;
    let headers = [
        (
            fields.contains_key("request_id"),
            "Idempotency-Key",
            json!({ "type": "string", "maxLength": MAX_REQUEST_ID_BYTES }),
        ),
        (fields.contains_key("session_tokens"), SESSION, text.clone()),
        (is_one_image, "If-Match", text.clone()),
        (
            is_one_image && route.method == Method::PUT,
            "If-None-Match",
            json!({ "type": "string", "enum": ["*"] }),
        ),
    ];
    let in_headers = headers.into_iter().filter(|(is_taken, ..)| *is_taken);
    let in_headers = in_headers.map(|(_, name, schema)| json!({ "name": name, "in": "header", "schema": schema }));
    in_path.chain(in_query).chain(in_headers).collect()
}

fn body(route: &Route, generator: &mut SchemaGenerator) -> Option<Value> {
    let form = |picture: Value| json!({ "schema": { "type": "object", "properties": { "picture": picture } } });
    Some(match route.endpoint.body {
        BodyKind::Nothing => return None,
        BodyKind::Request => {
            let fields = route.body_fields(generator);
            if fields.is_empty() {
                return None;
            }
            json!({ JSON: { "schema": { "type": "object", "properties": fields, "additionalProperties": false } } })
        }
        BodyKind::Json(schema) => json!({ JSON: { "schema": schema(generator) } }),
        BodyKind::Lines(schema) => json!({ LINES: { "schema": schema(generator) } }),
        BodyKind::Picture(schema) => json!({
            JSON: { "schema": schema(generator) },
            "application/octet-stream": { "schema": file() },
            "multipart/form-data": form(file()),
        }),
        BodyKind::Pictures(schema) => json!({
            JSON: { "schema": schema(generator) },
            "multipart/form-data": form(json!({ "type": "array", "items": file() })),
        }),
    })
}

fn file() -> Value {
    json!({ "type": "string", "format": "binary" })
}
