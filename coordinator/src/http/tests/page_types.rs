//! The types of the page's scripts are written by hand. They must have no field whose name the API no longer has.

use std::collections::BTreeSet;

use serde_json::Value;

use crate::api::CALLS;

/// Adds the names of the properties of all schemas within `value`.
fn add_properties(value: &Value, names: &mut BTreeSet<String>) {
    let inner: Vec<_> = match value {
        Value::Object(object) => object.values().collect(),
        Value::Array(array) => array.iter().collect(),
        _ => return,
    };
    names.extend(
        value["properties"]
            .as_object()
            .into_iter()
            .flat_map(|all| all.keys().cloned()),
    );
    inner.into_iter().for_each(|inner| add_properties(inner, names));
}

#[test]
fn the_api_has_each_field_that_the_page_reads() {
    let mut known = BTreeSet::new();
    add_properties(&crate::http::openapi::document(&CALLS.routes), &mut known);
    // Aliases describe attributes, which are data.
    let has_fields = |line: &&str| {
        !["/", "*", "type "]
            .iter()
            .any(|start| line.trim_start().starts_with(start))
    };
    let code = include_str!("../page/rest.d.ts").lines().filter(has_fields);
    let words = code.flat_map(|line| line.split([' ', '{']));
    let fields: Vec<_> = words
        .filter_map(|word| Some(word.strip_suffix(':')?.trim_end_matches('?')))
        .collect();
    assert!(fields.len() > 100, "{fields:?}");
    let unknown: Vec<_> = fields.into_iter().filter(|field| !known.contains(*field)).collect();
    assert!(unknown.is_empty(), "rest.d.ts has {unknown:?}");
}
