//! Parses the facets of a search in REST requests.

use std::borrow::Cow;

use omma_proto::v1::Facet;
use schemars::{JsonSchema, Schema, SchemaGenerator, json_schema};
use serde::de::value::MapAccessDeserializer;
use serde::de::{Error, MapAccess, Visitor};
use serde::{Deserialize, Deserializer};

/// A facet, written as a JSON object or as the name of its attribute.
#[derive(Debug, PartialEq)]
pub(super) struct JsonFacet(pub(super) Facet);

impl JsonFacet {
    pub(super) fn from_attribute(attribute: &str) -> Self {
        Self(Facet {
            attribute: attribute.to_owned(),
            ..Facet::default()
        })
    }
}

/// Unlike an untagged enum, a visitor reports which field of an object is invalid.
struct FacetVisitor;

impl<'de> Visitor<'de> for FacetVisitor {
    type Value = JsonFacet;

    fn expecting(&self, formatter: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        formatter.write_str("an attribute name or a facet object")
    }

    fn visit_str<E: Error>(self, attribute: &str) -> Result<JsonFacet, E> {
        Ok(JsonFacet::from_attribute(attribute))
    }

    fn visit_map<A: MapAccess<'de>>(self, object: A) -> Result<JsonFacet, A::Error> {
        Facet::deserialize(MapAccessDeserializer::new(object)).map(JsonFacet)
    }
}

impl<'de> Deserialize<'de> for JsonFacet {
    fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<Self, D::Error> {
        deserializer.deserialize_any(FacetVisitor)
    }
}

impl JsonSchema for JsonFacet {
    fn inline_schema() -> bool {
        true
    }

    fn schema_name() -> Cow<'static, str> {
        "FacetOrAttribute".into()
    }

    fn json_schema(generator: &mut SchemaGenerator) -> Schema {
        let formats = [String::json_schema(generator), generator.subschema_for::<Facet>()];
        json_schema!({ "anyOf": formats })
    }
}
