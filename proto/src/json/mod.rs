//! The JSON representation of the public API, which the REST API and `omma --json` share.
//!
//! The generated messages derive serde's traits. Fields keep their protobuf names, and absent fields are omitted. A
//! response that wraps one collection, alias or image is flattened. The types in this module are adapters for
//! individual fields, to be used with serde's `with` attribute.

mod attribute;
mod bounded;
mod failure;
mod filter;
mod scalars;

use std::collections::BTreeMap;

pub use attribute::{TypesByName, attributes};
pub use bounded::{MAX_ENTRIES, exceeded_limit, labels, list, list_of, map};
pub use failure::{Failure, FieldFailure};
pub use filter::MAX_PARTS as MAX_FILTER_PARTS;
pub use scalars::{Base64, Decimal, EnumName, EnumNames, Hex, Seconds, Time};
use schemars::JsonSchema;
use serde::de::Error;
use serde::{Deserialize, Deserializer, Serialize, Serializer};

use crate::v1::{AttributeCounts, Embedding, SessionToken};

/// Implements `JsonSchema` with an inlined schema.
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
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        self.values.serialize(serializer)
    }
}

impl<'de> Deserialize<'de> for Embedding {
    fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<Self, D::Error> {
        Ok(Self {
            values: Vec::deserialize(deserializer)?,
        })
    }
}

schema!(SessionToken, { "type": "string", "contentEncoding": "base64" });

impl Serialize for SessionToken {
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        Base64::serialize(&self.value, serializer)
    }
}

impl<'de> Deserialize<'de> for SessionToken {
    fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<Self, D::Error> {
        Ok(Self {
            value: Base64::deserialize(deserializer)?,
        })
    }
}

/// Facet counts, by attribute name.
#[derive(JsonSchema)]
#[schemars(inline)]
pub struct CountsByName(pub BTreeMap<String, AttributeCounts>);

impl CountsByName {
    pub fn serialize<S: Serializer>(facets: &[AttributeCounts], serializer: S) -> Result<S::Ok, S::Error> {
        serializer.collect_map(facets.iter().map(|counts| (&counts.attribute, counts)))
    }
}

/// Deserializes a string and parses it. `expected` describes the format for the error message.
fn parse_string<'de, D: Deserializer<'de>, T>(
    deserializer: D,
    expected: &str,
    parse: impl Fn(&str) -> Option<T>,
) -> Result<T, D::Error> {
    parse(&String::deserialize(deserializer)?).ok_or_else(|| D::Error::custom(format!("expected {expected}")))
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use crate::v1::*;

    #[test]
    fn enums_and_large_ids_are_serialized_as_strings() {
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
        let duration = Some(prost_types::Duration {
            seconds: 1,
            nanos: 500_000_000,
        });
        assert_eq!(group["sync_state"], "catching_up");
        assert_eq!(
            [&group["replicas"][0]["node_id"], &group["replicas"][0]["digest"]],
            ["18446744073709551615", "01ff"]
        );
        assert_eq!(
            json!(SearchTimings {
                total: duration,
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
    fn backup_images_round_trip() {
        let image = BackupImage {
            id: "a".into(),
            values: vec![BackupValue {
                field: "own".into(),
                value: vec![0, 0, 128, 191].into(),
            }],
            content_digest: vec![7, 255],
            external_version: Some(0),
            is_tombstone: false,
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
