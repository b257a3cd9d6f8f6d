//! Gives the messages of the public API their JSON form, as attributes for serde and schemars. `proto/src/json` says what
//! the form is.

use std::collections::{BTreeMap, BTreeSet};

use prost_types::field_descriptor_proto::{Label, Type};
use prost_types::{DescriptorProto, FieldDescriptorProto, FileDescriptorSet};
use tonic_prost_build::Config;

/// Messages whose form is written by hand, in `proto/src/json`.
const BY_HAND: [&str; 5] = ["AttributeValue", "Embedding", "Filter", "SessionToken", "Status"];
/// Messages that the REST API reads from files, forms or several parameters.
const READ_BY_REST: [&str; 3] = ["ImageOrder", "NewImage", "Query"];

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
    let read = reachable(&messages, "Request");
    let written = reachable(&messages, "Response");
    for name in read.union(&written) {
        let path = format!(".omma.v1.{name}");
        let is_read = read.contains(name);
        config.message_attribute(&path, "#[derive(schemars::JsonSchema)]");
        if written.contains(name) {
            config.message_attribute(&path, "#[derive(serde::Serialize)]");
        }
        if is_read {
            config.message_attribute(
                &path,
                "#[derive(serde::Deserialize)]\n#[serde(default, deny_unknown_fields)]",
            );
        }
        for field in &messages[name].field {
            for attribute in attributes(name, field, is_read) {
                config.field_attribute(format!("{path}.{}", field.name()), attribute);
            }
        }
    }
}

fn type_name(field: &FieldDescriptorProto) -> &str {
    field.type_name().rsplit('.').next().unwrap_or_default()
}

/// The messages whose names end so, and those within them.
fn reachable<'a>(messages: &BTreeMap<&'a str, &'a DescriptorProto>, end: &str) -> BTreeSet<&'a str> {
    let mut waiting: Vec<&str> = messages.keys().copied().filter(|name| name.ends_with(end)).collect();
    let mut found = BTreeSet::new();
    while let Some(name) = waiting.pop() {
        if messages.contains_key(name)
            && !BY_HAND.contains(&name)
            && !READ_BY_REST.contains(&name)
            && found.insert(name)
        {
            waiting.extend(messages[name].field.iter().map(type_name));
        }
    }
    found
}

fn attributes(message: &str, field: &FieldDescriptorProto, is_read: bool) -> Vec<String> {
    let name = field.name();
    let kind = type_name(field);
    let is_list = field.label() == Label::Repeated;
    let serde = |attribute: &str| format!("#[serde({attribute})]");
    let form = |form: &str| serde(&format!("with = \"crate::json::{form}\""));
    let omitted_if = |test: &str| serde(&format!("default, skip_serializing_if = \"{test}\""));
    match (message, name) {
        _ if READ_BY_REST.contains(&kind) => return vec![serde("skip")],
        ("BatchSearchResult", "response") => return vec![serde("flatten")],
        ("BackupMetadata" | "DeleteMatchingImagesResponse" | "UpdateMatchingImagesResponse", _) => {}
        _ if !is_list && ["Alias", "Collection", "Image", "Job", "Subscription"].contains(&kind) => {
            return vec![serde("flatten"), "#[schemars(required)]".into()];
        }
        _ => {}
    }
    let form = match (field.r#type(), kind) {
        (Type::Enum, _) if is_list => Some(form(&format!("AllNamed::<{kind}>"))),
        (Type::Enum, _) => Some(form(&format!("Named::<{kind}>"))),
        (Type::Bytes, _) => Some(form(if name.ends_with("digest") { "Hex" } else { "Base64" })),
        // Jobs are counted from 1.
        (Type::Uint64, _) if name.ends_with("_id") && name != "job_id" => Some(form("Decimal")),
        (_, "Timestamp") => Some(form("Time")),
        (_, "Duration") => Some(form("Seconds")),
        (_, "Status") => Some(form("Failure")),
        (_, "AttributeCounts") => Some(form("CountsByName")),
        (_, "LabelsEntry") => Some(serde("deserialize_with = \"crate::json::labels\"")),
        (_, "AttributesEntry") if is_read => Some(serde("deserialize_with = \"crate::json::attributes\"")),
        _ if is_read && kind.ends_with("Entry") => Some(serde("deserialize_with = \"crate::json::map\"")),
        _ if is_read && is_list => Some(serde("deserialize_with = \"crate::json::list\"")),
        _ => None,
    };
    let omitted = match name {
        _ if message.ends_with("Request") => None,
        _ if field.proto3_optional() || (field.r#type() == Type::Message && !is_list) => Some("Option::is_none"),
        "rename_token" | "missing_counts" | "scores" | "seed_id" | "verified" | "weights" => {
            Some("crate::json::is_default")
        }
        "attributes" | "image_deleted" if message == "Event" => Some("crate::json::is_default"),
        "duplicates" | "duplicates_incomplete" | "dropped_fields" if message == "WriteResult" => Some("crate::json::is_default"),
        "incomplete" if message.contains("Duplicates") => Some("crate::json::is_default"),
        "gated" | "lines" | "matches" | "mistyped_attributes" | "recalls" | "text_attributes" => {
            Some("crate::json::is_default")
        }
        "fields" if kind == "FieldsEntry" => Some("crate::json::is_default"),
        "effect" | "embeddings" | "needs_content" | "thumbnail" | "unknown_attributes" => {
            Some("crate::json::is_default")
        }
        _ => None,
    };
    [form, omitted.map(omitted_if)].into_iter().flatten().collect()
}
