//! Checks that every field of every gRPC request can be set through REST. The test tries each parameter and property in
//! the OpenAPI document, so it covers new RPCs automatically.

use std::collections::BTreeSet;

use prost_reflect::{DescriptorPool, DynamicMessage, Kind, MessageDescriptor, ReflectMessage};
use serde_json::json;

use super::*;

/// A string that is also valid base64 and hexadecimal.
const TEXT: &str = "aaaa";
/// Properties with more sample values than this are not paired with others, to avoid exponential growth.
const MAX_PAIRED_VALUES: usize = 40;

/// Generates non-default values that satisfy `schema`, and that together cover all its properties and alternatives.
fn samples(document: &Value, schema: &Value) -> Vec<Value> {
    // The filter schema is recursive.
    if schema["$ref"] == "#/components/schemas/Filter" {
        return vec![json!(TEXT), json!({ "ids": [TEXT] })];
    }
    if let Some(reference) = schema["$ref"].as_str() {
        return samples(document, document.pointer(&reference[1..]).unwrap());
    }
    if let Some(alternatives) = schema["anyOf"].as_array().or(schema["oneOf"].as_array()) {
        return alternatives
            .iter()
            .flat_map(|schema| samples(document, schema))
            .collect();
    }
    if let Some(variants) = schema["enum"]
        .as_array()
        .cloned()
        .or(schema.get("const").map(|value| vec![value.clone()]))
    {
        return variants;
    }

    let property_samples = |schema, name: &str| {
        // A schema cannot express that a leading minus selects descending order.
        if name == "order_by" {
            return vec![json!({ name: format!("-{TEXT}") })];
        }
        samples(document, schema)
            .into_iter()
            .map(|v| json!({ name: v }))
            .collect::<Vec<_>>()
    };
    match schema["type"].as_str().or(schema["type"][0].as_str()).unwrap() {
        "string" if schema["format"] == "date-time" => vec![json!("2024-05-01T12:00:00Z")],
        "string" => vec![json!(TEXT)],
        "integer" => vec![json!(1)],
        "number" => vec![json!(0.5)],
        "boolean" => vec![json!(true)],
        "array" => {
            let length = schema["minItems"]
                .as_u64()
                .map_or(1, |min_items| min_items.max(1) as usize);
            samples(document, &schema["items"])
                .into_iter()
                .map(|item| json!(vec![item; length]))
                .collect()
        }
        "object" => match schema["properties"].as_object() {
            Some(properties) => {
                let by_property: Vec<_> = properties
                    .iter()
                    .map(|(name, schema)| property_samples(schema, name))
                    .collect();
                // Some properties are valid only in combination with another one, so generate pairs.
                let (paired, unpaired): (Vec<_>, Vec<_>) = by_property
                    .iter()
                    .partition(|samples| samples.len() <= MAX_PAIRED_VALUES);
                let pairs = paired
                    .into_iter()
                    .flatten()
                    .flat_map(|value| by_property.iter().map(move |other| [&other[0], value]));
                // A search is only valid with something to search for, such as keywords.
                let keywords = by_property
                    .iter()
                    .flatten()
                    .find(|value| value.get("keywords").is_some());
                let unpaired = unpaired.into_iter().flatten();
                let pairs = pairs.chain(unpaired.map(|value| [keywords.unwrap_or(value), value]));
                pairs
                    .map(|pair| {
                        pair.iter()
                            .flat_map(|value| value.as_object().cloned().unwrap())
                            .collect()
                    })
                    .collect()
            }
            None => property_samples(&schema["additionalProperties"], TEXT),
        },
        _ => Vec::new(),
    }
}

/// Generates requests that together cover all documented parameters and body properties of `route`.
fn sample_requests(document: &Value, route: &Route, key: &NewKey) -> Vec<Request<Body>> {
    let operation = &document["paths"][route.path][route.method.as_str().to_lowercase()];
    let content = &operation["requestBody"]["content"];
    let bodies = ["application/json", "application/x-ndjson"]
        .iter()
        .filter_map(|kind| content[kind].get("schema"));
    let bodies: Vec<_> = bodies.flat_map(|schema| samples(document, schema)).collect();
    let mut requests: Vec<_> = bodies
        .iter()
        .map(|body| request(route, "", Some(key)).body(body.to_string().into()))
        .collect();

    // Some parameters depend on body properties. For example, `group_size` requires `group_by` and a search target.
    let minimal_bodies = bodies
        .iter()
        .filter(|body| body.as_object().unwrap().len() == 1)
        .map(Value::to_string);
    let grouped_search = json!({ "image_id": TEXT, "group_by": TEXT }).to_string();
    let minimal_bodies: Vec<_> = minimal_bodies.take(16).chain([String::new(), grouped_search]).collect();
    for parameter in operation["parameters"].as_array().unwrap() {
        for value in samples(document, &parameter["schema"])
            .into_iter()
            .filter(|value| !value.is_object())
        {
            let name = parameter["name"].as_str().unwrap();
            let value = value.get(0).unwrap_or(&value);
            let text = value.as_str().map_or(value.to_string(), str::to_owned);
            let request = || match parameter["in"].as_str() {
                Some("query") => request(route, &format!("{name}={text}"), Some(key)),
                Some("header") => request(route, "", Some(key)).header(name, &text),
                _ => request(route, "", Some(key)),
            };
            requests.extend(minimal_bodies.iter().map(|body| request().body(body.clone().into())));
        }
    }
    requests.into_iter().map(Result::unwrap).collect()
}

/// Recursively adds the full names of a message's fields to `names`. For filters, only `text` and `ids` are added,
/// because the coordinator parses `text` into the other fields.
fn add_fields(message: &MessageDescriptor, names: &mut BTreeSet<String>) {
    for field in message
        .fields()
        .filter(|field| message.name() != "Filter" || ["text", "ids"].contains(&field.name()))
    {
        let field_kind = match field.kind() {
            Kind::Message(entry) if field.is_map() => entry.map_entry_value_field().kind(),
            kind => kind,
        };
        names.insert(field.full_name().to_owned());
        if let Some(inner) = field_kind
            .as_message()
            .filter(|inner| inner.package_name() == "omma.v1")
        {
            add_fields(inner, names);
        }
    }
}

fn remove_set_fields(message: &DynamicMessage, names: &mut BTreeSet<String>) {
    for field in message.descriptor().fields().filter(|field| message.has_field(field)) {
        names.remove(field.full_name());
        let value = message.get_field(&field);
        let inner = value
            .as_list()
            .into_iter()
            .flatten()
            .chain(value.as_map().into_iter().flat_map(|map| map.values()));
        for nested in inner.chain([&*value]).filter_map(|value| value.as_message()) {
            remove_set_fields(nested, names);
        }
    }
}

#[tokio::test]
async fn every_field_of_every_request_can_be_set() {
    let key = new_key("all", &[Role::Read, Role::Write, Role::Admin], &["*".to_owned()], None).unwrap();
    let (api, request_log) = test_router(&[&key]);
    let document = crate::openapi::document(&ROUTES);
    let pool = DescriptorPool::decode(omma_proto::DESCRIPTORS).unwrap();

    let mut missing = Vec::new();
    let services = pool.services().filter(|service| service.package_name() == "omma.v1");
    for rpc in services.flat_map(|service| service.methods().collect::<Vec<_>>()) {
        let path = format!("/{}/{}", rpc.parent_service().full_name(), rpc.name());
        let mut names = BTreeSet::new();
        add_fields(&rpc.input(), &mut names);
        let routes: Vec<_> = ROUTES.iter().filter(|route| route.rpc == path).collect();
        assert!(!routes.is_empty(), "{path} has no route");
        for request in routes
            .into_iter()
            .flat_map(|route| sample_requests(&document, route, &key))
        {
            api.clone().oneshot(request).await.unwrap();
            // Each message starts after a five-byte gRPC frame header.
            for message in request_log
                .lock()
                .drain(..)
                .filter(|(_, bytes)| bytes.len() > 5)
                .map(|(_, bytes)| bytes.slice(5..))
            {
                remove_set_fields(&DynamicMessage::decode(rpc.input(), message).unwrap(), &mut names);
            }
        }
        missing.extend(names.into_iter().map(|name| format!("{}: {name}", rpc.name())));
    }
    assert!(missing.is_empty(), "{missing:#?}");
}
