//! Generates the OpenAPI document from the routes. schemars derives the schemas from the request and response types,
//! and takes their descriptions from the comments in the proto files.

use axum::http::Method;
use omma_common::error::Reason;
use omma_common::limits::MAX_REQUEST_ID_BYTES;
use schemars::SchemaGenerator;
use schemars::generate::SchemaSettings;
use serde_json::{Value, json};

use super::endpoint::{BodyKind, Route, schema_properties};
use super::error::Error;
use super::events::EVENT_STREAM;
use super::request::SESSION_HEADER;

const JSON: &str = "application/json";
const NDJSON: &str = "application/x-ndjson";
const API_DESCRIPTION: &str = "Search images by example, text and attributes. Requests time out after 30 s; set a header \
                               such as `Grpc-Timeout: 200S` to change that. On status 429 or 503, wait for \
                               `Retry-After` and retry. Retry writes with the same `Idempotency-Key`.";

pub(super) fn document(routes: &[Route]) -> Value {
    let settings = SchemaSettings::draft2020_12().with(|s| s.definitions_path = "/components/schemas".into());
    let mut generator = settings.into_generator();
    let mut paths = json!({});
    for route in routes {
        paths[route.path][route.method.as_str().to_lowercase()] = operation(route, &mut generator);
    }

    let apply_transforms = true;
    let mut schemas = generator.take_definitions(apply_transforms);
    schemas.values_mut().for_each(flatten_enum);
    // A `Filter` is a string, or an object that can contain more filters. Give that object its own named schema,
    // because client generators only support recursion through named objects. The object is the second `anyOf` entry.
    if let Some(object) = schemas
        .get_mut("Filter")
        .and_then(|filter| filter.pointer_mut("/anyOf/1"))
    {
        let object = std::mem::replace(object, json!({ "$ref": "#/components/schemas/FilterObject" }));
        schemas.insert("FilterObject".into(), object);
    }

    // List the error reasons for documentation only. `Failure.reason` stays a plain string, because a client that was
    // generated with this enum would reject any reason that a newer server adds.
    let reasons: Vec<_> = Reason::ALL.iter().map(|reason| reason.name()).collect();
    let description = "The values of `reason` in a `Failure`. Later versions may add more.";
    schemas.insert(
        "Reason".into(),
        json!({ "type": "string", "enum": reasons, "description": description }),
    );

    let mut document = json!({
        "openapi": "3.1.0",
        "info": { "title": "Omma", "version": env!("CARGO_PKG_VERSION"), "description": API_DESCRIPTION },
        // The empty alternative makes authentication optional.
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

/// Removes the null alternative that schemars adds to each `Option`. The API omits absent values instead of sending
/// null, so typed clients should not have to handle both.
fn remove_nulls(value: &mut Value) {
    match value {
        Value::Array(items) => items.iter_mut().for_each(remove_nulls),
        Value::Object(schema) => {
            schema.retain(|_, value| !value.is_null());
            // Replace a type such as ["string", "null"] with "string".
            if let Some(kind) = schema.get_mut("type").filter(|kind| kind[1] == "null") {
                *kind = kind[0].take();
            }
            if let Some(Value::Array(alternatives)) = schema.get_mut("anyOf") {
                alternatives.retain(|alternative| alternative["type"] != "null");
                if let [Value::Object(alternative)] = alternatives.as_slice() {
                    let alternative = alternative.clone();
                    schema.remove("anyOf");
                    schema.extend(alternative);
                }
            }
            schema.values_mut().for_each(remove_nulls);
        }
        _ => {}
    }
}

/// Converts a `oneOf` of documented constants into a plain `enum`, which client generators handle better.
fn flatten_enum(schema: &mut Value) {
    let Some(alternatives) = schema["oneOf"].as_array() else {
        return;
    };
    let mut names: Vec<&Value> = Vec::new();
    let mut description = schema["description"].as_str().unwrap_or_default().to_owned();
    for alternative in alternatives {
        // schemars lists undocumented variants together in an `enum`, and each documented variant as a `const`.
        if let Some(undocumented_names) = alternative["enum"].as_array() {
            names.extend(undocumented_names);
        }
        if let Some(name) = alternative.get("const") {
            names.push(name);
        }
        if let Some(comment) = alternative["description"].as_str() {
            description += &format!("\n- {}: {comment}", alternative["const"]);
        }
    }
    *schema = json!({ "type": "string", "enum": names, "description": description });
}

fn operation(route: &Route, generator: &mut SchemaGenerator) -> Value {
    let endpoint = &route.endpoint;
    let response = match (endpoint.response_schema.map(|schema| schema(generator)), endpoint.body) {
        (None, _) => json!({ endpoint.response_file_type: { "schema": file_schema() } }),
        (Some(schema), _) if endpoint.is_stream => json!({ EVENT_STREAM: { "schema": schema } }),
        (Some(schema), BodyKind::Ndjson(_)) => json!({ NDJSON: { "schema": schema } }),
        (Some(schema), _) => json!({ JSON: { "schema": schema } }),
    };
    let error = json!({ JSON: { "schema": generator.subschema_for::<Error>() } });

    // For the RPC `/omma.v1.SearchService/BatchSearch`, the default ID is `BatchSearch`, and the tag is `Search`.
    let mut operation = json!({
        "operationId": endpoint.operation_id.or_else(|| route.rpc.rsplit('/').next()),
        "description": endpoint.description.unwrap_or(route.description),
        "tags": [route.rpc.split(['.', '/']).find_map(|part| part.strip_suffix("Service"))],
        "parameters": parameters(route, generator),
        "responses": {
            "200": { "description": "Success.", "content": response },
            "default": { "description": "Error.", "content": error },
        },
    });
    if let Some(content) = request_body(route, generator) {
        operation["requestBody"] = json!({ "content": content });
    }
    operation
}

fn parameters(route: &Route, generator: &mut SchemaGenerator) -> Vec<Value> {
    let string_schema = json!({ "type": "string" });
    let fields = schema_properties((route.request_schema)(generator));
    let schemas = route.path_schemas(generator);
    let path_parameters = route
        .path_parameters()
        .map(|name| json!({ "name": name, "in": "path", "required": true, "schema": schemas[name] }));
    let query_parameters = route.query_schemas(generator).into_iter().map(|(name, mut schema)| {
        // Declare the bounding box as a string, because generated clients split an object into several parameters.
        if name == "box" {
            schema = json!({ "type": "string", "description": schema["description"] });
        }
        if let Some(schema) = schema.as_object_mut() {
            schema.remove("default");
        }
        json!({ "name": name, "in": "query", "schema": schema })
    });

    let is_single_image_write = route.path.ends_with("/{id}") && route.method != Method::GET;
    let header = |name: &str, schema: &Value| json!({ "name": name, "in": "header", "schema": schema });
    let mut header_parameters = Vec::new();
    if fields.contains_key("request_id") {
        let key_schema = json!({ "type": "string", "maxLength": MAX_REQUEST_ID_BYTES });
        header_parameters.push(header("Idempotency-Key", &key_schema));
    }
    if fields.contains_key("session_tokens") {
        header_parameters.push(header(SESSION_HEADER, &string_schema));
    }
    if is_single_image_write {
        header_parameters.push(header("If-Match", &string_schema));
    }
    if is_single_image_write && route.method == Method::PUT {
        header_parameters.push(header("If-None-Match", &json!({ "type": "string", "enum": ["*"] })));
    }
    path_parameters
        .chain(query_parameters)
        .chain(header_parameters)
        .collect()
}

fn request_body(route: &Route, generator: &mut SchemaGenerator) -> Option<Value> {
    let file_part = route.endpoint.file_part;
    let form = |schema: Value| json!({ "schema": { "type": "object", "properties": { file_part: schema } } });
    Some(match route.endpoint.body {
        BodyKind::Empty => return None,
        BodyKind::Request => {
            let fields = route.body_schemas(generator);
            if fields.is_empty() {
                return None;
            }
            json!({ JSON: { "schema": { "type": "object", "properties": fields, "additionalProperties": false } } })
        }
        BodyKind::Json(schema) => json!({ JSON: { "schema": schema(generator) } }),
        BodyKind::Ndjson(schema) => json!({ NDJSON: { "schema": schema(generator) } }),
        BodyKind::ImageFile(schema) => json!({
            JSON: { "schema": schema(generator) },
            "application/octet-stream": { "schema": file_schema() },
            "multipart/form-data": form(file_schema()),
        }),
        BodyKind::ImageFiles(schema) => json!({
            JSON: { "schema": schema(generator) },
            "multipart/form-data": form(json!({ "type": "array", "items": file_schema() })),
        }),
    })
}

fn file_schema() -> Value {
    json!({ "type": "string", "format": "binary" })
}
