//! Attributes as plain JSON: `"red"`, `5`, `0.5`, `true`, `["cat", "dog"]`, `[38, 38.5]`, and a time as
//! `{"time": "2024-05-01T12:00:00Z"}`.

use std::borrow::Cow;
use std::collections::BTreeMap;
use std::fmt;

use schemars::{JsonSchema, Schema, SchemaGenerator, json_schema};
use serde::de::value::SeqAccessDeserializer;
use serde::de::{Deserialize, Deserializer, Error, MapAccess, SeqAccess, Visitor};
use serde::{Serialize, Serializer};

use super::bounded::{BoundedMap, list, map};
use crate::attributes::{
    boolean, exact_float, float, integer, number, numbers, parse_timestamp, string, strings, timestamp,
};
use crate::v1::attribute_value::Kind;
use crate::v1::{AttributeDeclaration, AttributeType, AttributeValue};

/// Bounds the memory for parsing. It is higher than the API's limit on attributes, so that a request that is only
/// slightly too large reaches validation, which gives a better error message.
const MAX_ATTRIBUTES: usize = 128;

/// Deserializes the attributes of an image, for serde's `deserialize_with`.
pub fn attributes<'de, D: Deserializer<'de>>(deserializer: D) -> Result<BTreeMap<String, AttributeValue>, D::Error> {
    deserializer.deserialize_map(BoundedMap::<_, MAX_ATTRIBUTES>(std::marker::PhantomData))
}

/// The declared type of each attribute, by name.
#[derive(JsonSchema)]
#[schemars(inline)]
pub struct TypesByName(pub BTreeMap<String, AttributeType>);

impl TypesByName {
    pub fn serialize<S: Serializer>(declarations: &[AttributeDeclaration], serializer: S) -> Result<S::Ok, S::Error> {
        serializer.collect_map(declarations.iter().map(|entry| (&entry.attribute, entry.r#type())))
    }

    pub fn deserialize<'de, D: Deserializer<'de>>(deserializer: D) -> Result<Vec<AttributeDeclaration>, D::Error> {
        let types: BTreeMap<String, AttributeType> = map(deserializer)?;
        let declarations = types.into_iter().map(|(attribute, declared)| AttributeDeclaration {
            attribute,
            r#type: declared.into(),
        });
        Ok(declarations.collect())
    }
}

impl JsonSchema for AttributeValue {
    fn schema_name() -> Cow<'static, str> {
        "AttributeValue".into()
    }

    fn json_schema(_: &mut SchemaGenerator) -> Schema {
        json_schema!({ "description": "A string, a number, a boolean, a list of strings or numbers, or a timestamp.", "anyOf": [
            { "type": "string" },
            { "type": "integer" },
            { "type": "number" },
            { "type": "boolean" },
            { "type": "array", "items": { "type": "string" } },
            { "type": "array", "items": { "type": "number" } },
            { "type": "object", "properties": { "time": { "type": "string", "format": "date-time" } }, "required": ["time"] },
        ] })
    }
}

impl Serialize for AttributeValue {
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        match &self.kind {
            None => serializer.serialize_none(),
            Some(Kind::StringValue(text)) => text.serialize(serializer),
            Some(Kind::IntegerValue(n)) => n.serialize(serializer),
            Some(Kind::FloatValue(x)) => x.serialize(serializer),
            Some(Kind::BoolValue(b)) => b.serialize(serializer),
            Some(Kind::TimestampValue(time)) => serializer.collect_map([("time", time.to_string())]),
            Some(Kind::StringListValue(list)) => list.values.serialize(serializer),
            Some(Kind::NumberListValue(list)) => serializer.collect_seq(list.values.iter().copied().map(number)),
        }
    }
}

impl<'de> Deserialize<'de> for AttributeValue {
    fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<Self, D::Error> {
        deserializer.deserialize_any(AttributeVisitor)
    }
}

#[derive(Clone, Copy)]
pub(super) struct AttributeVisitor;

impl<'de> Visitor<'de> for AttributeVisitor {
    type Value = AttributeValue;

    fn expecting(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(
            r#"a string, a number, a boolean, a list of strings or numbers, or {"time": "2024-05-01T12:00:00Z"}"#,
        )
    }

    fn visit_bool<E>(self, value: bool) -> Result<AttributeValue, E> {
        Ok(boolean(value))
    }

    fn visit_i64<E>(self, value: i64) -> Result<AttributeValue, E> {
        Ok(integer(value))
    }

    fn visit_u64<E: Error>(self, value: u64) -> Result<AttributeValue, E> {
        i64::try_from(value)
            .map(integer)
            .map_err(|_| E::custom(format!("{value} does not fit into a signed 64-bit integer")))
    }

    fn visit_f64<E>(self, value: f64) -> Result<AttributeValue, E> {
        Ok(float(value))
    }

    fn visit_str<E>(self, value: &str) -> Result<AttributeValue, E> {
        Ok(string(value))
    }

    fn visit_seq<A: SeqAccess<'de>>(self, members: A) -> Result<AttributeValue, A::Error> {
        list_from_members(list(SeqAccessDeserializer::new(members))?).map_err(A::Error::custom)
    }

    fn visit_map<A: MapAccess<'de>>(self, mut map: A) -> Result<AttributeValue, A::Error> {
        let (Some((key, text)), None) = (map.next_entry::<String, String>()?, map.next_key::<String>()?) else {
            return Err(A::Error::custom("an object must have exactly one key, \"time\""));
        };
        let time = if key == "time" { parse_timestamp(&text) } else { None };
        time.map(timestamp)
            .ok_or_else(|| A::Error::custom("expected a timestamp such as {\"time\": \"2024-05-01T12:00:00Z\"}"))
    }
}

/// A member of a list attribute. It cannot be another list, so that nesting does not evade the limit on the length.
enum Member {
    String(String),
    Number(f64),
}

impl<'de> Deserialize<'de> for Member {
    fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<Self, D::Error> {
        deserializer.deserialize_any(MemberVisitor)
    }
}

struct MemberVisitor;

impl Visitor<'_> for MemberVisitor {
    type Value = Member;

    fn expecting(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("a string or a number in a list")
    }

    fn visit_i64<E: Error>(self, value: i64) -> Result<Member, E> {
        exact_float(value)
            .map(Member::Number)
            .ok_or_else(|| rounding_error(value))
    }

    fn visit_u64<E: Error>(self, value: u64) -> Result<Member, E> {
        let member = i64::try_from(value).ok().and_then(exact_float);
        member.map(Member::Number).ok_or_else(|| rounding_error(value))
    }

    fn visit_f64<E>(self, value: f64) -> Result<Member, E> {
        Ok(Member::Number(value))
    }

    fn visit_str<E>(self, value: &str) -> Result<Member, E> {
        Ok(Member::String(value.to_owned()))
    }
}

fn rounding_error<E: Error>(value: impl fmt::Display) -> E {
    E::custom(format!(
        "{value} is too large for a list of numbers, which holds 64-bit floats: use a list of strings"
    ))
}

fn list_from_members(members: Vec<Member>) -> Result<AttributeValue, &'static str> {
    let mut texts = Vec::new();
    let mut floats = Vec::new();
    for member in members {
        match member {
            Member::String(text) => texts.push(text),
            Member::Number(x) => floats.push(x),
        }
    }

    if floats.is_empty() {
        Ok(strings(texts))
    } else if texts.is_empty() {
        Ok(numbers(floats))
    } else {
        Err("a list must have only strings or only numbers")
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn attributes_round_trip() {
        for text in [
            r#""red""#,
            "5",
            "-5",
            "0.5",
            "3.0",
            "true",
            r#"["cat","dog"]"#,
            "[38,-38.5,9007199254740992]",
            "[]",
            r#"{"time":"2024-05-01T12:00:00Z"}"#,
        ] {
            let attribute: AttributeValue = serde_json::from_str(text).unwrap();
            assert_eq!(serde_json::to_string(&attribute).unwrap(), text);
        }
        for bad in [
            "null",
            r#"[1,"2"]"#,
            "[[1]]",
            "[true]",
            "[9007199254740993]",
            r#"{"time":"now"}"#,
            r#"{"date":"2024-05-01"}"#,
            "{}",
            "9223372036854775808",
        ] {
            let json = format!(r#"{{"sizes": {bad}}}"#);
            let error = attributes(&mut serde_json::Deserializer::from_str(&json)).unwrap_err();
            assert!(error.to_string().contains("sizes"), "{error}");
        }
    }
}
