//! Reads attributes from JSON Lines: one JSON object per line.

use std::collections::{BTreeMap, BTreeSet};

use omma_client::attributes::{boolean, float, integer, string, strings};
use omma_client::proto::AttributeValue;
use omma_common::file_attributes::Attributes;
use serde_json::Value;

use super::cells::{AttributeType, CellFormat, parse_cell};
use super::invalid_values::InvalidValues;
use super::{AttributeTable, ColumnType, ColumnTypes, push_row, split_name_and_type, type_name};

/// Parses one image's attributes from each line. A key may declare its type, as in "price:float".
///
/// `column_types` applies to the keys that declare no type, unless their values are lists.
pub(super) fn parse(text: &str, column_types: &ColumnTypes) -> Result<AttributeTable, String> {
    let mut rows = Vec::new();
    let mut invalid_values = InvalidValues::default();
    for (line, text) in (1..).zip(text.lines()).filter(|(_, text)| !text.trim().is_empty()) {
        let object: serde_json::Map<String, Value> =
            serde_json::from_str(text).map_err(|e| format!("line {line}: is not a JSON object: {e}"))?;
        let id = object
            .get("id")
            .and_then(Value::as_str)
            .ok_or_else(|| format!("line {line}: has no \"id\""))?;

        let mut attributes = Attributes::new();
        for (name, value) in object.iter().filter(|(name, value)| *name != "id" && !value.is_null()) {
            let (name, declared_type) = split_name_and_type(name);
            let declared_type = match column_types.get(name) {
                Some(column_type) if !value.is_array() => declared_type.or(Some(column_type.value_type)),
                _ => declared_type,
            };
            match (from_json(value, declared_type), declared_type) {
                (Some(value), _) => {
                    attributes.insert(name.to_owned(), value);
                }
                (None, Some(declared_type)) => invalid_values.add(
                    name,
                    &format!("line {line}, {name}: {value} is not of type {declared_type:?}"),
                ),
                (None, None) => {
                    invalid_values.add(
                        name,
                        &format!("line {line}, {name}: {value} is not a string, number, bool or list of one type"),
                    );
                }
            }
        }
        push_row(&mut rows, id, attributes, line)?;
    }

    let summary = summarize_types(&rows, column_types);
    let summary = if summary.is_empty() { None } else { Some(summary) };
    Ok(AttributeTable {
        first_errors: invalid_values.first_error_by_attribute(),
        invalid_values: invalid_values.summarize(&rows)?,
        rows,
        summary,
    })
}

/// Summarizes the type of each attribute for the user.
fn summarize_types(rows: &[(String, Attributes)], column_types: &ColumnTypes) -> String {
    let mut types: BTreeMap<&str, BTreeSet<&str>> = BTreeMap::new();
    for (name, value) in rows.iter().flat_map(|(_, attributes)| attributes) {
        types.entry(name).or_default().insert(type_name(value));
    }

    let describe = |(name, types): (&str, BTreeSet<&str>)| {
        let names: Vec<_> = types.into_iter().collect();
        let reason = match column_types.get(name) {
            _ if names.len() > 1 => " (mixed)".to_owned(),
            Some(ColumnType { reason, .. }) => format!(" ({reason})"),
            None => String::new(),
        };
        format!("{name} is {}{reason}", names.join(" or "))
    };
    types.into_iter().map(describe).collect::<Vec<_>>().join("; ")
}

fn from_json(json: &Value, declared_type: Option<AttributeType>) -> Option<AttributeValue> {
    match (json, declared_type) {
        (Value::String(text), None) => parse_cell(text, CellFormat::String),
        (Value::String(text), Some(declared_type)) => declared_type
            .formats()
            .into_iter()
            .find_map(|format| parse_cell(text, format)),
        (Value::Bool(b), None | Some(AttributeType::Bool)) => Some(boolean(*b)),
        (Value::Number(n), Some(AttributeType::Float)) => n.as_f64().map(float),
        (Value::Number(n), Some(AttributeType::String)) => Some(string(n.to_string())),
        (Value::Number(n), Some(AttributeType::Integer)) => n.as_i64().map(integer),
        (Value::Number(n), None) if n.is_f64() => n.as_f64().map(float),
        (Value::Number(n), None) => n.as_i64().map(integer),
        (Value::Bool(b), Some(AttributeType::String)) => Some(string(b.to_string())),
        (Value::Array(_), None) => serde_json::from_value(json.clone()).ok(),
        (Value::Array(_), Some(AttributeType::Numbers)) => parse_cell(&json.to_string(), CellFormat::NumberList),
        (Value::Array(items), Some(AttributeType::Strings)) => {
            let texts: Option<Vec<&str>> = items.iter().map(Value::as_str).collect();
            texts.map(strings)
        }
        _ => None,
    }
}

#[cfg(test)]
mod tests {
    use omma_client::attributes::timestamp;

    use super::*;
    use crate::attributes::AttributesById;

    fn parse(text: &str) -> Result<AttributeTable, String> {
        super::parse(text, &ColumnTypes::new())
    }

    fn attributes(pairs: &[(&str, AttributeValue)]) -> Attributes {
        pairs
            .iter()
            .map(|(name, value)| ((*name).to_owned(), value.clone()))
            .collect()
    }

    #[test]
    fn values_keep_their_json_types_unless_declared() {
        let text = r#"
            {"id": "a", "s": "x", "n": 3, "x": 3.0, "b": false, "l": ["p", "q"], "none": null}
            {"id": "b", "t:timestamp": "1970-01-01 00:00:01", "f:float": 3, "odd:name": 1}"#;
        let table = parse(text).unwrap();
        assert!(
            table
                .summary
                .is_some_and(|text| text.starts_with("b is bool; f is float; l is strings; n is integer"))
        );
        let user_attributes: AttributesById = table.rows.into_iter().collect();
        let a = [
            ("s", string("x")),
            ("n", integer(3)),
            ("x", float(3.0)),
            ("b", boolean(false)),
            ("l", strings(["p", "q"])),
        ];
        let b = [
            ("t", timestamp(prost_types::Timestamp { seconds: 1, nanos: 0 })),
            ("f", float(3.0)),
            ("odd:name", integer(1)),
        ];
        assert_eq!(
            user_attributes,
            AttributesById::from([("a".to_owned(), attributes(&a)), ("b".to_owned(), attributes(&b))])
        );
    }

    #[test]
    fn numbers_can_be_read_as_strings() {
        let column_type = ColumnType {
            value_type: AttributeType::String,
            reason: "to match the stored values".to_owned(),
        };
        let column_types = ColumnTypes::from([("sku".to_owned(), column_type)]);
        let table = super::parse("{\"id\": \"a\", \"sku\": 417}", &column_types).unwrap();
        assert_eq!(table.rows[0].1, attributes(&[("sku", string("417"))]));
        assert_eq!(table.summary.unwrap(), "sku is string (to match the stored values)");
        assert_eq!(
            parse("{\"id\": \"a\", \"n\": 1}\n{\"id\": \"b\", \"n\": \"x\"}")
                .unwrap()
                .summary
                .unwrap(),
            "n is integer or string (mixed)"
        );
    }

    #[test]
    fn invalid_value_is_skipped() {
        let table = parse("{\"id\": \"a\", \"n:float\": 1}\n{\"id\": \"b\", \"n:float\": \"x\"}").unwrap();
        assert_eq!(
            (table.rows.len(), table.invalid_values.example.as_str()),
            (2, "line 2, n: \"x\" is not of type Float")
        );
    }

    #[test]
    fn errors_name_their_line() {
        for (text, expected) in [
            ("{}", "line 1: has no \"id\""),
            ("{\"id\": \"a\"}\n[1]", "line 2: is not a JSON object"),
            ("{\"id\": \"a\", \"b\": {}}", "line 1, b:"),
            (
                "{\"id\": \"a\", \"b:bool\": \"maybe\"}",
                "line 1, b: \"maybe\" is not of type Bool",
            ),
            ("{\"id\": \"a\", \"b\": 18446744073709551615}", "line 1, b:"),
        ] {
            let error = parse(text).unwrap_err();
            assert!(error.contains(expected), "{error}");
        }
    }
}
