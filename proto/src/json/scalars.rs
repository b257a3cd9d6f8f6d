//! JSON adapters for bytes, large integers, timestamps, durations and enums.

use base64::Engine;
use base64::engine::general_purpose::STANDARD;
use prost_types::{Duration, Timestamp};
use schemars::JsonSchema;
use serde::{Deserialize, Deserializer, Serialize, Serializer};

use super::{parse_string, schema};
use crate::attributes::parse_timestamp;

/// Bytes in base64.
pub struct Base64;
schema!(Base64, { "type": "string", "contentEncoding": "base64" });

impl Base64 {
    pub fn serialize<S: Serializer>(bytes: &[u8], serializer: S) -> Result<S::Ok, S::Error> {
        serializer.serialize_str(&STANDARD.encode(bytes))
    }

    pub fn deserialize<'de, D: Deserializer<'de>, T: From<Vec<u8>>>(deserializer: D) -> Result<T, D::Error> {
        parse_string(deserializer, "base64", |text| STANDARD.decode(text).ok().map(T::from))
    }
}

/// A digest in lower-case hexadecimal.
pub struct Hex;
schema!(Hex, { "type": "string", "pattern": "^([0-9a-f]{2})*$" });

impl Hex {
    pub fn serialize<S: Serializer>(bytes: &[u8], serializer: S) -> Result<S::Ok, S::Error> {
        serializer.serialize_str(&bytes.iter().map(|byte| format!("{byte:02x}")).collect::<String>())
    }

    pub fn deserialize<'de, D: Deserializer<'de>>(deserializer: D) -> Result<Vec<u8>, D::Error> {
        parse_string(deserializer, "hexadecimal digits", |text| {
            (0..text.len())
                .step_by(2)
                .map(|offset| u8::from_str_radix(text.get(offset..offset + 2)?, 16).ok())
                .collect()
        })
    }
}

/// A 64-bit ID as a decimal string, because many JSON parsers round large numbers.
pub struct Decimal;
schema!(Decimal, { "type": "string", "pattern": "^[0-9]+$" });

impl Decimal {
    pub fn serialize<S: Serializer>(id: &u64, serializer: S) -> Result<S::Ok, S::Error> {
        serializer.collect_str(id)
    }
}

/// An RFC 3339 timestamp.
pub struct Time;
schema!(Time, { "type": "string", "format": "date-time" });

impl Time {
    pub fn serialize<S: Serializer>(time: &Option<Timestamp>, serializer: S) -> Result<S::Ok, S::Error> {
        time.map(|time| time.to_string()).serialize(serializer)
    }

    pub fn deserialize<'de, D: Deserializer<'de>>(deserializer: D) -> Result<Option<Timestamp>, D::Error> {
        parse_string(deserializer, "a time such as 2024-05-01T12:00:00Z", parse_timestamp).map(Some)
    }
}

/// A duration in seconds.
pub struct Seconds;
schema!(Seconds, { "type": "number", "format": "double" });

impl Seconds {
    pub fn serialize<S: Serializer>(duration: &Option<Duration>, serializer: S) -> Result<S::Ok, S::Error> {
        duration
            .map(|d| d.seconds as f64 + f64::from(d.nanos) / 1e9)
            .serialize(serializer)
    }

    pub fn deserialize<'de, D: Deserializer<'de>>(deserializer: D) -> Result<Option<Duration>, D::Error> {
        let duration = std::time::Duration::try_from_secs_f64(f64::deserialize(deserializer)?).ok();
        let duration = duration.and_then(|duration| duration.try_into().ok());
        duration
            .map(Some)
            .ok_or_else(|| serde::de::Error::custom("expected a number of seconds"))
    }
}

/// A value of the enum `E` as its name, such as `"catching_up"`. Unknown values become `"unspecified"`.
#[derive(JsonSchema)]
#[schemars(inline, description = "")]
pub struct EnumName<E>(pub E);

impl<E: Default + TryFrom<i32> + Into<i32> + Serialize + for<'de> Deserialize<'de>> EnumName<E> {
    pub fn serialize<S: Serializer>(number: &i32, serializer: S) -> Result<S::Ok, S::Error> {
        E::try_from(*number).unwrap_or_default().serialize(serializer)
    }

    pub fn deserialize<'de, D: Deserializer<'de>>(deserializer: D) -> Result<i32, D::Error> {
        E::deserialize(deserializer).map(Into::into)
    }
}

/// A list of values, each as in [`EnumName`].
#[derive(JsonSchema)]
#[schemars(inline, description = "")]
pub struct EnumNames<E>(pub Vec<E>);

impl<E: Default + TryFrom<i32> + Serialize> EnumNames<E> {
    pub fn serialize<S: Serializer>(numbers: &[i32], serializer: S) -> Result<S::Ok, S::Error> {
        serializer.collect_seq(numbers.iter().map(|number| E::try_from(*number).unwrap_or_default()))
    }
}
