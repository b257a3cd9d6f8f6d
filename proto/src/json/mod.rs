//! The JSON form of the public API, which the REST API and `omma --json` share. The generated messages derive it.
//!
//! Fields have their names in the protocol, without `include_`. Absent fields are left out, and an answer that is one
//! collection, alias or image has its fields directly. The types here are the forms of single fields, for serde's `with`.

mod attribute;
mod bounded;
mod failure;
mod filter;
mod scalars;

use std::collections::BTreeMap;

pub use attribute::attributes;
pub use bounded::{labels, list, list_of, map};
pub use failure::{Failure, FieldFailure};
pub use scalars::{AllNamed, Base64, Decimal, Hex, Named, Seconds, Time};
use schemars::JsonSchema;
use serde::de::Error;
use serde::{Deserialize, Deserializer, Serialize, Serializer};

use crate::v1::{AttributeCounts, Embedding, SessionToken};

/// Gives a type a schema, which documents have in place.
macro_rules! schema {
    ($type:ty, $schema:tt) => {
        impl schemars::JsonSchema for $type {
            fn inline_schema() -> bool {
                true
            }

            fn schema_name() -> std::borrow::Cow<'static, str> {
                stringify!($type).into()
            }

            fn json_schema(_: &mut schemars::SchemaGenerator) -> schemars::Schema {
                schemars::json_schema!($schema)
            }
        }
    };
}
use schema;

pub(crate) fn is_default<T: Default + PartialEq>(value: &T) -> bool {
    *value == T::default()
}

schema!(Embedding, { "type": "array", "items": { "type": "number" } });

impl Serialize for Embedding {
    fn serialize<S: Serializer>(&self, to: S) -> Result<S::Ok, S::Error> {
        self.values.serialize(to)
    }
}

impl<'de> Deserialize<'de> for Embedding {
    fn deserialize<D: Deserializer<'de>>(from: D) -> Result<Self, D::Error> {
        Ok(Self {
            values: Vec::deserialize(from)?,
        })
    }
}

schema!(SessionToken, { "type": "string", "contentEncoding": "base64" });

impl Serialize for SessionToken {
    fn serialize<S: Serializer>(&self, to: S) -> Result<S::Ok, S::Error> {
        Base64::serialize(&self.value, to)
    }
}

impl<'de> Deserialize<'de> for SessionToken {
    fn deserialize<D: Deserializer<'de>>(from: D) -> Result<Self, D::Error> {
        Ok(Self {
            value: Base64::deserialize(from)?,
        })
    }
}

/// The counts of attributes, by their names.
#[derive(JsonSchema)]
#[schemars(inline)]
pub struct CountsByName(pub BTreeMap<String, AttributeCounts>);

impl CountsByName {
    pub fn serialize<S: Serializer>(all: &[AttributeCounts], to: S) -> Result<S::Ok, S::Error> {
        to.collect_map(all.iter().map(|counts| (&counts.attribute, counts)))
    }
}

/// Reads a text, and makes a value of it.
fn parsed<'de, D: Deserializer<'de>, T>(from: D, what: &str, parse: impl Fn(&str) -> Option<T>) -> Result<T, D::Error> {
    parse(&String::deserialize(from)?).ok_or_else(|| D::Error::custom(format!("expected {what}")))
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use crate::v1::*;

    #[test]
    fn answers_have_names_for_enums_and_texts_for_what_numbers_cannot_hold() {
        let replica = ReplicaStatus {
            node_id: u64::MAX,
            digest: vec![1, 255],
            ..Default::default()
        };
        let group = GroupStatus {
            sync_state: SyncState::CatchingUp.into(),
            replicas: vec![replica],
            ..Default::default()
        };
        let group = json!(group);
        let took = Some(prost_types::Duration {
            seconds: 1,
            nanos: 500_000_000,
        });
        assert_eq!(group["agreement"], "catching_up");
        assert_eq!(
            [&group["replicas"][0]["node_id"], &group["replicas"][0]["digest"]],
            ["18446744073709551615", "01ff"]
        );
        assert_eq!(
            json!(SearchTimings {
                total: took,
                ..Default::default()
            }),
            json!({ "total": 1.5 })
        );
        let embeddings = [("own".into(), Embedding { values: vec![0.5] })].into();
        let image = Image {
            id: "a".into(),
            embeddings,
            ..Default::default()
        };
        let expected = json!({ "id": "a", "attributes": {}, "file_attributes": {}, "content_digest": "", "etag": "", "embeddings": { "own": [0.5] } });
        assert_eq!(json!(GetImageResponse { image: Some(image) }), expected);
    }

    #[test]
    fn what_a_backup_returns_can_be_restored() {
        let image = BackupImage {
            id: "a".into(),
            values: vec![BackupValue {
                field: "own".into(),
                value: vec![0, 0, 128, 191].into(),
            }],
            content_digest: vec![7, 255],
            create_time: Some(prost_types::Timestamp {
                seconds: 5,
                nanos: 1000,
            }),
        };
        assert_eq!(
            serde_json::from_str::<BackupImage>(&json!(image).to_string()).unwrap(),
            image
        );
    }
}
