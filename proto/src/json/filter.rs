//! The JSON representation of filters: an expression string, or one of the objects `{"text", "parameters"}`, `{"ids"}`,
//! `{"all_of"}`, `{"any_of"}` and `{"not"}`.

use std::borrow::Cow;
use std::cell::Cell;
use std::fmt;

use schemars::{JsonSchema, Schema, SchemaGenerator, json_schema};
use serde::de::{DeserializeSeed, Error, MapAccess, SeqAccess, Visitor};
use serde::ser::SerializeMap;
use serde::{Deserialize, Deserializer, Serialize, Serializer};

use super::attribute::AttributeVisitor;
use super::bounded::too_many_entries;
use crate::v1::filter::Condition;
use crate::v1::{AttributeValue, Filter, FilterList, IdCondition, ValueList};

/// The maximum number of parts (conditions and values) to parse. It is higher than the API's limits, so that a filter
/// that is only slightly too large reaches validation, which gives a better error message.
pub const MAX_PARTS: usize = 1 << 14;
const EXPECTED_SYNTAX: &str =
    "a filter: a string, or an object with one of text (and parameters), ids, all_of, any_of and not";

impl JsonSchema for Filter {
    fn schema_name() -> Cow<'static, str> {
        "Filter".into()
    }

    fn json_schema(generator: &mut SchemaGenerator) -> Schema {
        let filters = generator.subschema_for::<Vec<Self>>();
        let value = generator.subschema_for::<AttributeValue>();
        json_schema!({
            "description": "A filter expression, or an object with one of text, ids, all_of, any_of and not. \
                            parameters holds the value of each $name in text.",
            "anyOf": [
                { "type": "string", "examples": ["color = 'red' and price < 10"] },
                { "type": "object", "additionalProperties": false, "properties": {
                    "text": { "type": "string" },
                    "parameters": { "type": "object", "additionalProperties": { "anyOf": [value, { "type": "array", "items": value }] } },
                    "ids": { "type": "array", "items": { "type": "string" } },
                    "all_of": filters,
                    "any_of": filters,
                    "not": generator.subschema_for::<Self>(),
                } },
            ],
        })
    }
}

/// The value of a `$name` placeholder in a filter expression.
#[derive(Serialize)]
#[serde(untagged)]
enum Parameter {
    One(AttributeValue),
    List(Vec<AttributeValue>),
}

impl Serialize for Filter {
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        match &self.condition {
            Some(Condition::Text(text)) if self.parameters.is_empty() && self.list_parameters.is_empty() => {
                serializer.serialize_str(text)
            }
            Some(Condition::Text(text)) => {
                let single_values = self
                    .parameters
                    .iter()
                    .map(|(name, value)| (name, Parameter::One(value.clone())));
                let lists = self
                    .list_parameters
                    .iter()
                    .map(|(name, list)| (name, Parameter::List(list.values.clone())));
                let parameters: std::collections::BTreeMap<_, _> = single_values.chain(lists).collect();

                let mut object = serializer.serialize_map(Some(2))?;
                object.serialize_entry("text", text)?;
                object.serialize_entry("parameters", &parameters)?;
                object.end()
            }
            Some(Condition::Ids(list)) => serializer.collect_map([("ids", &list.ids)]),
            Some(Condition::AllOf(list)) => serializer.collect_map([("all_of", &list.filters)]),
            Some(Condition::AnyOf(list)) => serializer.collect_map([("any_of", &list.filters)]),
            Some(Condition::Not(part)) => serializer.collect_map([("not", part)]),
            // The remaining conditions can only be built with gRPC. They have no JSON form, so show a placeholder.
            _ => serializer.serialize_str("(structured filter)"),
        }
    }
}

impl<'de> Deserialize<'de> for Filter {
    fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<Self, D::Error> {
        deserializer.deserialize_any(FilterVisitor(&Cell::new(0)))
    }
}

/// The number of conditions and values parsed so far. It is limited because a parsed condition or value takes far more
/// memory than its JSON text.
type PartCounter<'a> = &'a Cell<usize>;

/// Wraps a visitor, and counts its value toward [`MAX_PARTS`].
#[derive(Clone, Copy)]
struct CountingSeed<'a, V>(PartCounter<'a>, V);

impl<'de, V: Visitor<'de>> DeserializeSeed<'de> for CountingSeed<'_, V> {
    type Value = V::Value;

    fn deserialize<D: Deserializer<'de>>(self, deserializer: D) -> Result<V::Value, D::Error> {
        let Self(counter, visitor) = self;
        let count = counter.get() + 1;
        counter.set(count);
        if count > MAX_PARTS {
            return Err(too_many_entries(MAX_PARTS));
        }
        deserializer.deserialize_any(visitor)
    }
}

/// Deserializes a list, using the seed `S` for each element.
struct ListVisitor<S>(S);

impl<'de, S: DeserializeSeed<'de> + Copy> Visitor<'de> for ListVisitor<S> {
    type Value = Vec<S::Value>;

    fn expecting(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("a list")
    }

    fn visit_seq<A: SeqAccess<'de>>(self, mut list: A) -> Result<Self::Value, A::Error> {
        std::iter::from_fn(|| list.next_element_seed(self.0).transpose()).collect()
    }
}

#[derive(Deserialize)]
struct Ids(#[serde(deserialize_with = "super::list_of::<_, _, MAX_PARTS>")] Vec<String>);

#[derive(Clone, Copy)]
struct FilterVisitor<'a>(PartCounter<'a>);

impl<'de> Visitor<'de> for FilterVisitor<'_> {
    type Value = Filter;

    fn expecting(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(EXPECTED_SYNTAX)
    }

    fn visit_str<E>(self, text: &str) -> Result<Filter, E> {
        Ok(Condition::Text(text.to_owned()).into())
    }

    fn visit_map<A: MapAccess<'de>>(self, mut object: A) -> Result<Filter, A::Error> {
        let mut filter = Filter::default();
        let nested_filter_seed = CountingSeed(self.0, self);
        let read_filter_list = |object: &mut A| {
            object
                .next_value_seed(CountingSeed(self.0, ListVisitor(nested_filter_seed)))
                .map(|filters| FilterList { filters })
        };
        // An object may have only one condition. The `None` patterns reject a second condition.
        while let Some(name) = object.next_key::<String>()? {
            filter.condition = Some(match (name.as_str(), &filter.condition) {
                ("parameters", _) => {
                    object.next_value_seed(CountingSeed(self.0, ParametersVisitor(self.0, &mut filter)))?;
                    continue;
                }
                ("text", None) => Condition::Text(object.next_value()?),
                ("ids", None) => Condition::Ids(IdCondition {
                    ids: object.next_value::<Ids>()?.0,
                }),
                ("all_of", None) => Condition::AllOf(read_filter_list(&mut object)?),
                ("any_of", None) => Condition::AnyOf(read_filter_list(&mut object)?),
                ("not", None) => Condition::Not(Box::new(object.next_value_seed(nested_filter_seed)?)),
                _ => {
                    return Err(A::Error::custom(format!(
                        "\"{name:.40}\" does not belong here; expected {EXPECTED_SYNTAX}"
                    )));
                }
            });
        }
        Ok(filter)
    }
}

/// Adds parameters to a filter.
struct ParametersVisitor<'a>(PartCounter<'a>, &'a mut Filter);

impl<'de> Visitor<'de> for ParametersVisitor<'_> {
    type Value = ();

    fn expecting(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("an object with values and lists of values")
    }

    fn visit_map<A: MapAccess<'de>>(self, mut object: A) -> Result<(), A::Error> {
        let Self(counter, filter) = self;
        while let Some(name) = object.next_key()? {
            match object.next_value_seed(CountingSeed(counter, ParameterVisitor(counter)))? {
                Parameter::One(value) => {
                    filter.parameters.insert(name, value);
                }
                Parameter::List(values) => {
                    filter.list_parameters.insert(name, ValueList { values });
                }
            }
        }
        Ok(())
    }
}

/// Deserializes the value of one parameter: an attribute value, or a list of attribute values.
struct ParameterVisitor<'a>(PartCounter<'a>);

macro_rules! forward_to_attribute_visitor {
    ($($visit:ident($type:ty)),*) => {$(
        fn $visit<E: Error>(self, value: $type) -> Result<Parameter, E> {
            AttributeVisitor.$visit(value).map(Parameter::One)
        }
    )*};
}

impl<'de> Visitor<'de> for ParameterVisitor<'_> {
    type Value = Parameter;

    fn expecting(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("a value like an attribute's, or a list of such values")
    }

    forward_to_attribute_visitor!(
        visit_bool(bool),
        visit_i64(i64),
        visit_u64(u64),
        visit_f64(f64),
        visit_str(&str)
    );

    /// Parses a timestamp, `{"time": "…"}`, which is the only kind of value that is written as an object.
    fn visit_map<A: MapAccess<'de>>(self, time: A) -> Result<Parameter, A::Error> {
        AttributeVisitor.visit_map(time).map(Parameter::One)
    }

    fn visit_seq<A: SeqAccess<'de>>(self, list: A) -> Result<Parameter, A::Error> {
        ListVisitor(CountingSeed(self.0, AttributeVisitor))
            .visit_seq(list)
            .map(Parameter::List)
    }
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    #[test]
    fn filters_round_trip_and_invalid_ones_are_rejected() {
        let text =
            json!({ "text": "a", "parameters": { "n": 1, "l": [1.5, "x"], "t": { "time": "2024-05-01T12:00:00Z" } } });
        let original = json!({ "all_of": [text, { "not": { "ids": ["a"] } }, { "any_of": ["b = 1"] }] });
        assert_eq!(json!(Filter::deserialize(&original).unwrap()), original);
        let half_of_limit = json!({ "text": "a", "parameters": { "l": vec![1; MAX_PARTS / 2] } });
        for bad in [
            json!({ "text": "a", "ids": [] }),
            json!({ "allOf": [] }),
            json!({ "any_of": [half_of_limit, half_of_limit] }),
        ] {
            assert!(Filter::deserialize(&bad).is_err());
        }
    }
}
