//! Parses bounding boxes in REST requests.

use std::borrow::Cow;

use omma_common::boxes;
use omma_proto::v1::BoundingBox;
use schemars::{JsonSchema, Schema, SchemaGenerator, json_schema};
use serde::de::value::{MapAccessDeserializer, SeqAccessDeserializer};
use serde::de::{Error, MapAccess, SeqAccess, Visitor};
use serde::{Deserialize, Deserializer};

const ACCEPTED_FORMATS: &str =
    "left, top, width and height as fractions of the image size, in an object, a list or a comma-separated string";

/// A bounding box, written as a JSON object, a list of four numbers, or a comma-separated string for query strings.
#[derive(Debug, Clone, Copy, PartialEq)]
pub(super) struct JsonBox(pub(super) BoundingBox);

#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
struct BoxObject {
    left: f32,
    top: f32,
    width: f32,
    height: f32,
}

struct BoxVisitor;

impl<'de> Visitor<'de> for BoxVisitor {
    type Value = BoundingBox;

    fn expecting(&self, formatter: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        formatter.write_str(ACCEPTED_FORMATS)
    }

    fn visit_str<E: Error>(self, text: &str) -> Result<BoundingBox, E> {
        boxes::parse(text).map_err(|error| E::custom(format!("the box {error}")))
    }

    fn visit_seq<A: SeqAccess<'de>>(self, list: A) -> Result<BoundingBox, A::Error> {
        Deserialize::deserialize(SeqAccessDeserializer::new(list)).map(boxes::from_array)
    }

    fn visit_map<A: MapAccess<'de>>(self, object: A) -> Result<BoundingBox, A::Error> {
        let BoxObject {
            left,
            top,
            width,
            height,
        } = BoxObject::deserialize(MapAccessDeserializer::new(object))?;
        Ok(BoundingBox {
            left,
            top,
            width,
            height,
        })
    }
}

impl<'de> Deserialize<'de> for JsonBox {
    fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<Self, D::Error> {
        deserializer.deserialize_any(BoxVisitor).map(Self)
    }
}

impl JsonSchema for JsonBox {
    fn schema_name() -> Cow<'static, str> {
        "Box".into()
    }

    fn json_schema(generator: &mut SchemaGenerator) -> Schema {
        let formats = [
            generator.subschema_for::<BoundingBox>(),
            <[f32; 4]>::json_schema(generator),
            String::json_schema(generator),
        ];
        json_schema!({ "description": format!("The box's {ACCEPTED_FORMATS}."), "anyOf": formats })
    }
}
