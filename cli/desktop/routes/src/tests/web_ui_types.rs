//! Checks that the web UI's hand-written TypeScript types contain only fields that exist in the REST API.

use std::collections::BTreeSet;

use serde_json::Value;

use super::openapi_document;

/// Adds the names of the properties of all schemas within `value`.
fn add_properties(value: &Value, names: &mut BTreeSet<String>) {
    let children: Vec<_> = match value {
        Value::Object(object) => object.values().collect(),
        Value::Array(array) => array.iter().collect(),
        _ => return,
    };
    if let Some(properties) = value["properties"].as_object() {
        names.extend(properties.keys().cloned());
    }
    for child in children {
        add_properties(child, names);
    }
}

#[tokio::test]
async fn api_has_every_field_that_the_web_ui_reads() {
    let mut api_fields = BTreeSet::new();
    add_properties(&openapi_document().await, &mut api_fields);

    // Skip comments, and type aliases, which describe attribute names rather than API fields.
    let has_fields = |line: &&str| {
        !["/", "*", "type "]
            .iter()
            .any(|start| line.trim_start().starts_with(start))
    };
    let code = include_str!("../../../../../coordinator/rest/src/web_ui/rest.d.ts")
        .lines()
        .filter(has_fields);
    let words = code.flat_map(|line| line.split([' ', '{']));
    let fields: Vec<_> = words
        .filter_map(|word| Some(word.strip_suffix(':')?.trim_end_matches('?')))
        .collect();
    assert!(fields.len() > 100, "{fields:?}");
    let unknown_fields: Vec<_> = fields
        .into_iter()
        .filter(|field| !api_fields.contains(*field))
        .collect();
    assert!(unknown_fields.is_empty(), "rest.d.ts has {unknown_fields:?}");
}
