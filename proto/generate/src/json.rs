//! Adds serde and schemars attributes to the messages of the public API. `proto/src/json` describes the resulting JSON.

use std::collections::{BTreeMap, BTreeSet};

use prost_build::Config;
use prost_types::field_descriptor_proto::{Label, Type};
use prost_types::{DescriptorProto, FieldDescriptorProto, FileDescriptorSet};

/// Messages whose JSON representation is implemented manually, in `proto/src/json`.
const MANUALLY_IMPLEMENTED: [&str; 5] = ["AttributeValue", "Embedding", "Filter", "SessionToken", "Status"];
/// Messages that need no serde traits, because the REST handlers build them from uploads, forms or several parameters.
const PARSED_BY_REST: [&str; 3] = ["ImageOrder", "NewImage", "Query"];
/// The parts of a `Query` that the REST handlers deserialize directly.
const QUERY_PARTS: [&str; 2] = ["Boost", "Facet"];

/// Configures prost to derive `Deserialize` for the messages in requests, and `Serialize` for those in responses.
pub fn derive(config: &mut Config, files: &FileDescriptorSet) {
    let files: Vec<_> = files.file.iter().filter(|file| file.package() == "omma.v1").collect();
    for enumeration in files.iter().flat_map(|file| &file.enum_type) {
        let derive = "#[derive(serde::Serialize, serde::Deserialize, schemars::JsonSchema)]";
        let path = format!(".omma.v1.{}", enumeration.name());
        config.enum_attribute(path, format!("{derive}\n#[serde(rename_all = \"snake_case\")]"));
    }
    let messages: BTreeMap<_, _> = files
        .iter()
        .flat_map(|file| &file.message_type)
        .map(|m| (m.name(), m))
        .collect();
    let request_messages = reachable_messages(&messages, |name| {
        name.ends_with("Request") || QUERY_PARTS.contains(&name)
    });
    let response_messages = reachable_messages(&messages, |name| name.ends_with("Response"));
    for name in request_messages.union(&response_messages) {
        let path = format!(".omma.v1.{name}");
        let is_in_request = request_messages.contains(name);
        config.message_attribute(&path, "#[derive(schemars::JsonSchema)]");
        if response_messages.contains(name) {
            config.message_attribute(&path, "#[derive(serde::Serialize)]");
        }
        if is_in_request {
            config.message_attribute(
                &path,
                "#[derive(serde::Deserialize)]\n#[serde(default, deny_unknown_fields)]",
            );
        }
        for field in &messages[name].field {
            for attribute in field_attributes(name, field, is_in_request) {
                config.field_attribute(format!("{path}.{}", field.name()), attribute);
            }
        }
    }
}

fn type_name(field: &FieldDescriptorProto) -> &str {
    field.type_name().rsplit('.').next().unwrap_or_default()
}

/// Returns the messages whose names satisfy `is_root`, and all messages that are nested in them.
fn reachable_messages<'a>(
    messages: &BTreeMap<&'a str, &'a DescriptorProto>,
    is_root: impl Fn(&str) -> bool,
) -> BTreeSet<&'a str> {
    let mut names_to_visit: Vec<&str> = messages.keys().copied().filter(|name| is_root(name)).collect();
    let mut reachable_names = BTreeSet::new();
    while let Some(name) = names_to_visit.pop() {
        if messages.contains_key(name)
            && !MANUALLY_IMPLEMENTED.contains(&name)
            && !PARSED_BY_REST.contains(&name)
            && reachable_names.insert(name)
        {
            names_to_visit.extend(messages[name].field.iter().map(type_name));
        }
    }
    reachable_names
}

/// Returns the Rust attributes for one field of `message`.
fn field_attributes(message: &str, field: &FieldDescriptorProto, is_in_request: bool) -> Vec<String> {
    let name = field.name();
    let field_type = type_name(field);
    let is_list = field.label() == Label::Repeated;
    let serde = |attribute: &str| format!("#[serde({attribute})]");
    let with_adapter = |adapter: &str| serde(&format!("with = \"crate::json::{adapter}\""));
    let omitted_if = |predicate: &str| serde(&format!("default, skip_serializing_if = \"{predicate}\""));
    match (message, name) {
        _ if PARSED_BY_REST.contains(&field_type) => return vec![serde("skip")],
        ("BatchSearchResult", "response") => return vec![serde("flatten")],
        // A nested resource is flattened into its parent, except in these messages.
        ("BackupMetadata" | "DeleteMatchingImagesResponse" | "UpdateMatchingImagesResponse", _) => {}
        _ if !is_list && ["Alias", "Collection", "Image", "Job", "Subscription"].contains(&field_type) => {
            return vec![serde("flatten"), "#[schemars(required)]".into()];
        }
        _ => {}
    }

    let adapter = match (field.r#type(), field_type) {
        (Type::Enum, _) if is_list => Some(with_adapter(&format!("EnumNames::<{field_type}>"))),
        (Type::Enum, _) => Some(with_adapter(&format!("EnumName::<{field_type}>"))),
        (Type::Bytes, _) => Some(with_adapter(if name.ends_with("digest") { "Hex" } else { "Base64" })),
        // IDs become strings, because many JSON parsers round large numbers. IDs of jobs and erasures stay small.
        (Type::Uint64, _) if name.ends_with("_id") && !matches!(name, "job_id" | "erasure_id") => {
            Some(with_adapter("Decimal"))
        }
        (_, "Timestamp") => Some(with_adapter("Time")),
        (_, "Duration") => Some(with_adapter("Seconds")),
        // A gRPC status becomes a JSON error object.
        (_, "Status") => Some(with_adapter("Failure")),
        (_, "AttributeDeclaration") => Some(with_adapter("TypesByName")),
        (_, "AttributeCounts") => Some(with_adapter("CountsByName")),
        // Protobuf represents a map field `foo` as a list of `FooEntry` messages. The following deserializers limit the
        // lengths of maps and lists.
        (_, "LabelsEntry") => Some(serde("deserialize_with = \"crate::json::labels\"")),
        (_, "AttributesEntry") if is_in_request => Some(serde("deserialize_with = \"crate::json::attributes\"")),
        _ if is_in_request && field_type.ends_with("Entry") => Some(serde("deserialize_with = \"crate::json::map\"")),
        _ if is_in_request && is_list => Some(serde("deserialize_with = \"crate::json::list\"")),
        _ => None,
    };

    // Responses omit absent fields. They also omit the fields listed here, if those have their default value.
    let skip_condition = match name {
        _ if message.ends_with("Request") => None,
        _ if field.proto3_optional() || (field.r#type() == Type::Message && !is_list) => Some("Option::is_none"),
        "rename_token" | "missing_counts" | "scores" | "seed_id" | "verified" | "data" => {
            Some("crate::json::is_default")
        }
        "attributes" | "image_deleted" if message == "Event" => Some("crate::json::is_default"),
        "duplicates" | "duplicates_incomplete" | "dropped_fields" | "warnings" if message == "WriteResult" => {
            Some("crate::json::is_default")
        }
        "facets" | "steps" if message == "SearchResponse" => Some("crate::json::is_default"),
        "incomplete" if message.contains("Duplicates") => Some("crate::json::is_default"),
        "lines" | "matches" | "mistyped_attributes" | "recalls" | "text_attributes" => Some("crate::json::is_default"),
        "attribute_types" | "languages" | "objects" | "synonyms" => Some("crate::json::is_default"),
        "absence" => Some("crate::json::is_default"),
        "fields" if field_type == "FieldsEntry" => Some("crate::json::is_default"),
        "effect" | "embeddings" | "needs_content" | "thumbnail" | "unknown_attributes" => {
            Some("crate::json::is_default")
        }
        _ => None,
    };
    [adapter, skip_condition.map(omitted_if)]
        .into_iter()
        .flatten()
        .collect()
}
