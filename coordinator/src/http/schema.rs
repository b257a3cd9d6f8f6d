//! JSON schemas, made from examples. The fields are described by the comments in the protocol's files.

use std::collections::{BTreeMap, BTreeSet, HashMap, VecDeque};

use omma_proto::DESCRIPTORS;
use prost::Message;
use prost_types::source_code_info::Location;
use prost_types::{DescriptorProto, FileDescriptorProto, FileDescriptorSet};
use serde_json::{Map, Value, json};

/// The schema that all of `examples` satisfy. `comments` describe fields by their names.
pub(super) fn schema<'a>(examples: impl Iterator<Item = &'a Value>, comments: &HashMap<String, String>) -> Value {
    let (mut types, mut items) = (BTreeSet::new(), Vec::new());
    let mut fields = BTreeMap::<&str, Vec<&Value>>::new();
    for example in examples {
        types.insert(match example {
            Value::Null => "null",
            Value::Bool(_) => "boolean",
            Value::Number(n) if n.is_f64() => "number",
            Value::Number(_) => "integer",
            Value::String(_) => "string",
            Value::Array(_) => "array",
            Value::Object(_) => "object",
        });
        items.extend(example.as_array().into_iter().flatten());
        for (name, value) in example.as_object().into_iter().flatten() {
            fields.entry(name).or_default().push(value);
        }
    }
    if types.contains("number") {
        types.remove("integer");
    }
    let mut schema = match types.first() {
        Some(only) if types.len() == 1 => json!({ "type": only }),
        _ => json!({ "type": types }),
    };
    if !items.is_empty() {
        schema["items"] = self::schema(items.into_iter(), comments);
    }
    if !fields.is_empty() {
        schema["properties"] = properties(fields, comments);
    }
    schema
}

/// The schema of an attribute's value, of any type.
fn attribute() -> Value {
    json!({
        "type": ["string", "number", "boolean", "array", "object"],
        "items": { "type": "string" },
        "properties": { "time": { "type": "string", "format": "date-time" } },
    })
}

fn properties(fields: BTreeMap<&str, Vec<&Value>>, comments: &HashMap<String, String>) -> Value {
    let property = |(name, values): (&str, Vec<&Value>)| {
        let maps: Vec<_> = values.iter().filter_map(|value| value.as_object()).flat_map(Map::values).collect();
        let mut property = match name {
            // The keys of these maps are names that users choose. Only counts have "truncated".
            "attributes" if maps.iter().any(|value| value.get("truncated").is_none()) => {
                json!({ "type": "object", "additionalProperties": attribute() })
            }
            "attributes" if !maps.is_empty() => {
                json!({ "type": "object", "additionalProperties": schema(maps.into_iter(), comments) })
            }
            "if_match" if !maps.is_empty() => json!({ "type": "object", "additionalProperties": { "type": "string" } }),
            _ => schema(values.into_iter(), comments),
        };
        if let Some(comment) = comments.get(name) {
            property["description"] = json!(comment);
        }
        (name.to_owned(), property)
    };
    Value::Object(fields.into_iter().map(property).collect())
}

/// The protocol's files, with their comments.
pub(super) struct Protocol(Vec<FileDescriptorProto>);

impl Protocol {
    pub(super) fn new() -> Self {
        Self(FileDescriptorSet::decode(DESCRIPTORS).unwrap_or_default().file)
    }

    /// The comment of an RPC, given by its path, and the names of its request and its answer.
    pub(super) fn rpc(&self, path: &str) -> Option<(String, &str, &str)> {
        self.0.iter().find_map(|file| {
            let services = file.service.iter().enumerate();
            let mut methods = services.flat_map(|(i, s)| s.method.iter().enumerate().map(move |(j, m)| (i, s, j, m)));
            let (i, _, j, method) =
                methods.find(|(_, s, _, m)| path == format!("/{}.{}/{}", file.package(), s.name(), m.name()))?;
            // The numbers of a file's services and a service's methods in descriptor.proto.
            Some((comment(file, &[6, i, 2, j]), method.input_type(), method.output_type()))
        })
    }

    /// Comments on the fields of a message and its inner messages, by field name. If a name occurs twice, the outer
    /// field counts.
    pub(super) fn fields(&self, message: &str) -> HashMap<String, String> {
        let (mut comments, mut seen) = (HashMap::new(), BTreeSet::new());
        let mut waiting = VecDeque::from([message]);
        while let Some(name) = waiting.pop_front() {
            let Some((file, i, message)) = self.message(name).filter(|_| seen.insert(name)) else { continue };
            for (j, field) in message.field.iter().enumerate() {
                // The numbers of a file's messages and a message's fields.
                let said = comment(file, &[4, i, 2, j]);
                if !said.is_empty() {
                    comments.entry(field.name().to_owned()).or_insert(said);
                }
                waiting.push_back(field.type_name());
            }
        }
        comments
    }

    fn message(&self, name: &str) -> Option<(&FileDescriptorProto, usize, &DescriptorProto)> {
        self.0.iter().find_map(|file| {
            let name = name.strip_prefix('.')?.strip_prefix(file.package())?.strip_prefix('.')?;
            let (i, message) = file.message_type.iter().enumerate().find(|(_, message)| message.name() == name)?;
            Some((file, i, message))
        })
    }
}

fn comment(file: &FileDescriptorProto, path: &[usize]) -> String {
    let is_at = |location: &&Location| location.path.iter().map(|n| *n as usize).eq(path.iter().copied());
    let location = file.source_code_info.iter().flat_map(|info| &info.location).find(is_at);
    let lines = location.map(Location::leading_comments).unwrap_or_default().lines().map(str::trim);
    lines.collect::<Vec<_>>().join(" ")
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_schema_has_the_fields_of_all_examples() {
        let examples =
            json!([{ "k": 1, "of": [{ "a": "x" }, { "b": null }] }, { "k": 0.5, "attributes": { "any": true } }]);
        let comments = HashMap::from([("k".to_owned(), "How many.".to_owned())]);
        let schema = schema(examples.as_array().unwrap().iter(), &comments);
        assert_eq!(schema["properties"]["k"], json!({ "type": "number", "description": "How many." }));
        let items = &schema["properties"]["of"]["items"]["properties"];
        assert_eq!(items, &json!({ "a": { "type": "string" }, "b": { "type": "null" } }));
        assert_eq!(schema["properties"]["attributes"]["additionalProperties"], attribute());
    }

    #[test]
    fn the_protocol_describes_fields() {
        let protocol = Protocol::new();
        let (said, _, answer) = protocol.rpc("/omma.v1.ClusterService/GetClusterStatus").unwrap();
        assert!(said.starts_with("Returns the state"), "{said}");
        let fields = protocol.fields(answer);
        assert!(fields["unindexed_count"].starts_with("Images that are applied"), "{fields:?}");
    }
}
