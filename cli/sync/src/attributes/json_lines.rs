//! Reads attributes from JSON Lines: one JSON object per line.

use std::collections::{BTreeMap, BTreeSet};

use omma_client::attributes::{boolean, float, integer, string, strings};
use omma_client::proto::AttributeValue;
use serde_json::Value;

use super::cells::{CellFormat, Type, value};
use super::odd_values::OddValues;
use super::{AsText, Attributes, Table, keep, split_name, type_name};

pub(super) fn parse(text: &str, as_text: &AsText) -> Result<Table, String> {
    let mut named = Vec::new();
    let mut odd = OddValues::default();
    for (line, text) in (1..).zip(text.lines()).filter(|(_, text)| !text.trim().is_empty()) {
        let object: serde_json::Map<String, Value> =
            serde_json::from_str(text).map_err(|e| format!("line {line}: is not a JSON object: {e}"))?;
        let id = object
            .get("id")
            .and_then(Value::as_str)
            .ok_or_else(|| format!("line {line}: has no \"id\""))?;
        let mut attributes = Attributes::new();
        for (name, value) in object.iter().filter(|(name, value)| *name != "id" && !value.is_null()) {
            let (name, kind) = split_name(name);
            let kind = kind.or_else(|| as_text.contains_key(name).then_some(Type::String));
            match (from_json(value, kind), kind) {
                (Some(value), _) => _ = attributes.insert(name.to_owned(), value),
                (None, Some(kind)) => odd.add(name, &format!("line {line}, {name}: {value} is not of type {kind:?}")),
                (None, None) => {
                    odd.add(
                        name,
                        &format!("line {line}, {name}: {value} is not a text, number, bool or list of texts"),
                    );
                }
            }
        }
        keep(&mut named, id, attributes, line)?;
    }
    let understood = Some(understood(&named, as_text)).filter(|text| !text.is_empty());
    Ok(Table {
        first_odd_values: odd.first_by_attribute(),
        odd: odd.summarise(&named)?,
        named,
        understood,
    })
}

/// One sentence on the types of each attribute.
fn understood(named: &[(String, Attributes)], as_text: &AsText) -> String {
    let mut types: BTreeMap<&str, BTreeSet<&str>> = BTreeMap::new();
    for (name, value) in named.iter().flat_map(|(_, attributes)| attributes) {
        types.entry(name).or_default().insert(type_name(value));
    }
    let one = |(name, types): (&str, BTreeSet<&str>)| {
        let all: Vec<_> = types.into_iter().collect();
        let why = match (all.as_slice(), as_text.get(name)) {
            ([_, _, ..], _) => " (mixed)".to_owned(),
            (["string"], Some(why)) => format!(" ({why})"),
            _ => String::new(),
        };
        format!("{name} is {}{why}", all.join(" or "))
    };
    types.into_iter().map(one).collect::<Vec<_>>().join("; ")
}

fn from_json(json: &Value, kind: Option<Type>) -> Option<AttributeValue> {
    match (json, kind) {
        (Value::String(text), None) => value(text, CellFormat::String),
        (Value::String(text), Some(kind)) => kind.readings().into_iter().find_map(|reading| value(text, reading)),
        (Value::Bool(b), None | Some(Type::Bool)) => Some(boolean(*b)),
        (Value::Number(n), Some(Type::Float)) => n.as_f64().map(float),
        (Value::Number(n), Some(Type::String)) => Some(string(n.to_string())),
        (Value::Number(n), Some(Type::Integer)) => n.as_i64().map(integer),
        (Value::Number(n), None) if n.is_f64() => n.as_f64().map(float),
        (Value::Number(n), None) => n.as_i64().map(integer),
        (Value::Array(items), None | Some(Type::Strings)) => {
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

    fn parse(text: &str) -> Result<Table, String> {
        super::parse(text, &AsText::new())
    }

    fn of(pairs: &[(&str, AttributeValue)]) -> Attributes {
        pairs
            .iter()
            .map(|(name, value)| ((*name).to_owned(), value.clone()))
            .collect()
    }

    #[test]
    fn json_lines_have_json_types_unless_a_name_says_more() {
        let text = r#"
            {"id": "a", "s": "x", "n": 3, "x": 3.0, "b": false, "l": ["p", "q"], "none": null}
            {"id": "b", "t:timestamp": "1970-01-01 00:00:01", "f:float": 3, "odd:name": 1}"#;
        let table = parse(text).unwrap();
        assert!(
            table
                .understood
                .is_some_and(|text| text.starts_with("b is bool; f is float; l is strings; n is integer"))
        );
        let given: AttributesById = table.named.into_iter().collect();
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
            given,
            AttributesById::from([("a".to_owned(), of(&a)), ("b".to_owned(), of(&b))])
        );
    }

    #[test]
    fn numbers_may_be_text() {
        let table = super::parse(
            "{\"id\": \"a\", \"sku\": 417}",
            &[("sku".to_owned(), "as it was".to_owned())].into(),
        )
        .unwrap();
        assert_eq!(table.named[0].1, of(&[("sku", string("417"))]));
        assert_eq!(table.understood.unwrap(), "sku is string (as it was)");
        assert_eq!(
            parse("{\"id\": \"a\", \"n\": 1}\n{\"id\": \"b\", \"n\": \"x\"}")
                .unwrap()
                .understood
                .unwrap(),
            "n is integer or string (mixed)"
        );
    }

    #[test]
    fn one_odd_value_is_left_out() {
        let table = parse("{\"id\": \"a\", \"n:float\": 1}\n{\"id\": \"b\", \"n:float\": \"x\"}").unwrap();
        assert_eq!(
            (table.named.len(), table.odd.example.as_str()),
            (2, "line 2, n: \"x\" is not of type Float")
        );
    }

    #[test]
    fn errors_name_their_line() {
        for (text, says) in [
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
            assert!(error.contains(says), "{error}");
        }
    }
}
