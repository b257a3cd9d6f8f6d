//! Attributes as plain JSON: `"red"`, `5`, `0.5`, `true`, `["cat", "dog"]`, and a time as
//! `{"time": "2024-05-01T12:00:00Z"}`.

use std::borrow::Cow;
use std::collections::BTreeMap;
use std::fmt;

use schemars::{JsonSchema, Schema, SchemaGenerator, json_schema};
use serde::de::value::SeqAccessDeserializer;
use serde::de::{Deserialize, Deserializer, Error, MapAccess, SeqAccess, Visitor};
use serde::{Serialize, Serializer};

use super::bounded::{BoundedMap, list};
use crate::attributes::{boolean, float, integer, parse_timestamp, string, strings, timestamp};
use crate::v1::AttributeValue;
use crate::v1::attribute_value::Kind;

/// Bounds the memory for parsing. It is higher than the API's limit on attributes, so that a request that is only
/// slightly too large reaches validation, which gives a better error message.
const MAX_ATTRIBUTES: usize = 128;

/// Deserializes the attributes of an image, for serde's `deserialize_with`.
pub fn attributes<'de, D: Deserializer<'de>>(deserializer: D) -> Result<BTreeMap<String, AttributeValue>, D::Error> {
    deserializer.deserialize_map(BoundedMap::<_, MAX_ATTRIBUTES>(std::marker::PhantomData))
}

impl JsonSchema for AttributeValue {
    fn schema_name() -> Cow<'static, str> {
        "AttributeValue".into()
    }

    fn json_schema(_: &mut SchemaGenerator) -> Schema {
        json_schema!({ "description": "A string, a number, a boolean, a list of strings, or a timestamp.", "anyOf": [
            { "type": "string" },
            { "type": "integer" },
            { "type": "number" },
            { "type": "boolean" },
            { "type": "array", "items": { "type": "string" } },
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
        f.write_str(r#"a string, a number, a boolean, a list of strings, or {"time": "2024-05-01T12:00:00Z"}"#)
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

    fn visit_seq<A: SeqAccess<'de>>(self, texts: A) -> Result<AttributeValue, A::Error> {
        list::<_, String>(SeqAccessDeserializer::new(texts)).map(strings)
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
            r#"{"time":"2024-05-01T12:00:00Z"}"#,
        ] {
            let attribute: AttributeValue = serde_json::from_str(text).unwrap();
            assert_eq!(serde_json::to_string(&attribute).unwrap(), text);
        }
        for bad in [
            "null",
            "[1]",
            r#"{"time":"now"}"#,
            r#"{"date":"2024-05-01"}"#,
            "{}",
            "9223372036854775808",
        ] {
            assert!(serde_json::from_str::<AttributeValue>(bad).is_err(), "{bad}");
        }
    }
}
