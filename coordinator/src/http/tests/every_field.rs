//! Every field of every request can be set through REST, in a way that the OpenAPI document describes. The test tries each
//! parameter and each property of the document, so it covers new calls by itself.

use std::collections::BTreeSet;

use prost_reflect::{DescriptorPool, DynamicMessage, Kind, MessageDescriptor, ReflectMessage};
use serde_json::json;

use super::*;

/// A text that is also base64 and hexadecimal.
const TEXT: &str = "aaaa";
/// The values of a property with more of them stand alone, or their number would multiply at each level.
const MAX_PAIRED: usize = 40;

/// Values that satisfy `schema`. Together they have each of its properties and alternatives, and none is a default.
fn values(document: &Value, schema: &Value) -> Vec<Value> {
    // It contains itself.
    if schema["$ref"] == "#/components/schemas/Filter" {
        return vec![json!(TEXT), json!({ "ids": [TEXT] })];
    }
    if let Some(reference) = schema["$ref"].as_str() {
        return values(document, document.pointer(&reference[1..]).unwrap());
    }
    if let Some(alternatives) = schema["anyOf"].as_array().or(schema["oneOf"].as_array()) {
        return alternatives
            .iter()
            .flat_map(|schema| values(document, schema))
            .collect();
    }
    if let Some(listed) = schema["enum"]
        .as_array()
        .cloned()
        .or(schema.get("const").map(|one| vec![one.clone()]))
    {
        return listed;
    }
    let within = |schema, name: &str| {
        values(document, schema)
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
            let length = schema["minItems"].as_u64().map_or(1, |least| least.max(1) as usize);
            values(document, &schema["items"])
                .into_iter()
                .map(|item| json!(vec![item; length]))
                .collect()
        }
        "object" => match schema["properties"].as_object() {
            Some(properties) => {
                let each: Vec<_> = properties.iter().map(|(name, schema)| within(schema, name)).collect();
                // Some properties only count beside another one.
                let (few, many): (Vec<_>, Vec<_>) = each.iter().partition(|values| values.len() <= MAX_PAIRED);
                let pairs = few
                    .into_iter()
                    .flatten()
                    .flat_map(|one| each.iter().map(move |other| [&other[0], one]));
                let pairs = pairs.chain(many.into_iter().flatten().map(|one| [one, one]));
                pairs
                    .map(|pair| pair.iter().flat_map(|one| one.as_object().cloned().unwrap()).collect())
                    .collect()
            }
            None => within(&schema["additionalProperties"], TEXT),
        },
        _ => Vec::new(),
    }
}

/// Requests to a route, which together have all that the document says of it.
fn requests(document: &Value, route: &Route, key: &NewKey) -> Vec<Request<Body>> {
    let operation = &document["paths"][route.path][route.method.as_str().to_lowercase()];
    let content = &operation["requestBody"]["content"];
    let bodies = ["application/json", "application/x-ndjson"]
        .iter()
        .filter_map(|kind| content[kind].get("schema"));
    let bodies: Vec<_> = bodies.flat_map(|schema| values(document, schema)).collect();
    let mut all: Vec<_> = bodies
        .iter()
        .map(|body| request(route, "", Some(key)).body(body.to_string().into()))
        .collect();
    // A parameter may need properties of the body: `group_size` needs `group_by`, and something to search for.
    let small = bodies
        .iter()
        .filter(|body| body.as_object().unwrap().len() == 1)
        .map(Value::to_string);
    let grouped = json!({ "image_id": TEXT, "group_by": TEXT }).to_string();
    let small: Vec<_> = small.take(16).chain([String::new(), grouped]).collect();
    for parameter in operation["parameters"].as_array().unwrap() {
        for value in values(document, &parameter["schema"])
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
            all.extend(small.iter().map(|body| request().body(body.clone().into())));
        }
    }
    all.into_iter().map(Result::unwrap).collect()
}

/// Adds the full names of the fields of a message, and of those within it. A filter is a text in JSON, of which the
/// coordinator makes the other fields.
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
        inner
            .chain([&*value])
            .filter_map(|value| value.as_message())
            .for_each(|inner| remove_set_fields(inner, names));
    }
}

#[tokio::test]
async fn every_field_of_every_request_can_be_set() {
    let key = new_key("all", &[Role::Read, Role::Write, Role::Admin], &["*".to_owned()], None).unwrap();
    let (api, arrived) = api(&[&key]);
    let document = crate::http::openapi::document(&CALLS.routes);
    let pool = DescriptorPool::decode(omma_proto::DESCRIPTORS).unwrap();
    let mut missing = Vec::new();
    let services = pool.services().filter(|service| service.package_name() == "omma.v1");
    for rpc in services.flat_map(|service| service.methods().collect::<Vec<_>>()) {
        let path = format!("/{}/{}", rpc.parent_service().full_name(), rpc.name());
        let mut names = BTreeSet::new();
        add_fields(&rpc.input(), &mut names);
        let routes: Vec<_> = CALLS.routes.iter().filter(|route| route.rpc == path).collect();
        assert!(!routes.is_empty(), "{path} has no route");
        for request in routes.into_iter().flat_map(|route| requests(&document, route, &key)) {
            api.clone().oneshot(request).await.unwrap();
            // A message follows five bytes of gRPC's framing.
            for message in arrived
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
