//! Boxes in requests.

use std::borrow::Cow;

use omma_common::boxes;
use omma_proto::v1::BoundingBox;
use schemars::{JsonSchema, Schema, SchemaGenerator, json_schema};
use serde::de::value::{MapAccessDeserializer, SeqAccessDeserializer};
use serde::de::{Error, MapAccess, SeqAccess, Visitor};
use serde::{Deserialize, Deserializer};

const FORMS: &str =
    "left, top, width and height in fractions of the picture: as an object, as a list, or as a text with commas";

/// A box as answers have it, as a list, or as a text, which fits into a query string.
#[derive(Debug, Clone, Copy)]
pub(super) struct JsonBox(pub(super) BoundingBox);

#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
struct Sides {
    left: f32,
    top: f32,
    width: f32,
    height: f32,
}

struct AnyForm;

impl<'de> Visitor<'de> for AnyForm {
    type Value = BoundingBox;

    fn expecting(&self, out: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        out.write_str(FORMS)
    }

    fn visit_str<E: Error>(self, text: &str) -> Result<BoundingBox, E> {
        boxes::parse(text).map_err(|problem| E::custom(format!("the box {problem}")))
    }

    fn visit_seq<A: SeqAccess<'de>>(self, list: A) -> Result<BoundingBox, A::Error> {
        Deserialize::deserialize(SeqAccessDeserializer::new(list)).map(boxes::from_array)
    }

    fn visit_map<A: MapAccess<'de>>(self, object: A) -> Result<BoundingBox, A::Error> {
        let Sides {
            left,
            top,
            width,
            height,
        } = Sides::deserialize(MapAccessDeserializer::new(object))?;
        Ok(BoundingBox {
            left,
            top,
            width,
            height,
        })
    }
}

impl<'de> Deserialize<'de> for JsonBox {
    fn deserialize<D: Deserializer<'de>>(input: D) -> Result<Self, D::Error> {
        input.deserialize_any(AnyForm).map(Self)
    }
}

impl JsonSchema for JsonBox {
    fn schema_name() -> Cow<'static, str> {
        "Box".into()
    }

    fn json_schema(generator: &mut SchemaGenerator) -> Schema {
        let forms = [
            generator.subschema_for::<BoundingBox>(),
            <[f32; 4]>::json_schema(generator),
            String::json_schema(generator),
        ];
        json_schema!({ "description": format!("The box's {FORMS}."), "anyOf": forms })
    }
}
