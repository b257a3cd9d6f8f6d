//! The forms of numbers, bytes, times and enums.

use base64::Engine;
use base64::engine::general_purpose::STANDARD;
use prost_types::{Duration, Timestamp};
use schemars::JsonSchema;
use serde::{Deserialize, Deserializer, Serialize, Serializer};

use super::{parsed, schema};
use crate::attributes::parse_timestamp;

/// Bytes in base64.
pub struct Base64;
schema!(Base64, { "type": "string", "contentEncoding": "base64" });

impl Base64 {
    pub fn serialize<S: Serializer>(bytes: &[u8], to: S) -> Result<S::Ok, S::Error> {
        to.serialize_str(&STANDARD.encode(bytes))
    }

    pub fn deserialize<'de, D: Deserializer<'de>, T: From<Vec<u8>>>(from: D) -> Result<T, D::Error> {
        parsed(from, "base64", |text| STANDARD.decode(text).ok().map(T::from))
    }
}

/// A digest in lower-case hexadecimal.
pub struct Hex;
schema!(Hex, { "type": "string", "pattern": "^([0-9a-f]{2})*$" });

impl Hex {
    pub fn serialize<S: Serializer>(bytes: &[u8], to: S) -> Result<S::Ok, S::Error> {
        to.serialize_str(&bytes.iter().map(|byte| format!("{byte:02x}")).collect::<String>())
    }

    pub fn deserialize<'de, D: Deserializer<'de>>(from: D) -> Result<Vec<u8>, D::Error> {
        parsed(from, "hexadecimal digits", |text| {
            (0..text.len())
                .step_by(2)
                .map(|at| u8::from_str_radix(text.get(at..at + 2)?, 16).ok())
                .collect()
        })
    }
}

/// An id of 64 bits as a text, because many JSON parsers round large numbers.
pub struct Decimal;
schema!(Decimal, { "type": "string", "pattern": "^[0-9]+$" });

impl Decimal {
    pub fn serialize<S: Serializer>(id: &u64, to: S) -> Result<S::Ok, S::Error> {
        to.collect_str(id)
    }
}

/// A time as in RFC 3339.
pub struct Time;
schema!(Time, { "type": "string", "format": "date-time" });

impl Time {
    pub fn serialize<S: Serializer>(time: &Option<Timestamp>, to: S) -> Result<S::Ok, S::Error> {
        time.map(|time| time.to_string()).serialize(to)
    }

    pub fn deserialize<'de, D: Deserializer<'de>>(from: D) -> Result<Option<Timestamp>, D::Error> {
        parsed(from, "a time such as 2024-05-01T12:00:00Z", parse_timestamp).map(Some)
    }
}

/// A duration in seconds.
pub struct Seconds;
schema!(Seconds, { "type": "number", "format": "double" });

impl Seconds {
    pub fn serialize<S: Serializer>(duration: &Option<Duration>, to: S) -> Result<S::Ok, S::Error> {
        duration
            .map(|d| d.seconds as f64 + f64::from(d.nanos) / 1e9)
            .serialize(to)
    }

    pub fn deserialize<'de, D: Deserializer<'de>>(from: D) -> Result<Option<Duration>, D::Error> {
        let duration = std::time::Duration::try_from_secs_f64(f64::deserialize(from)?).ok();
        let duration = duration.and_then(|duration| duration.try_into().ok());
        duration
            .map(Some)
            .ok_or_else(|| serde::de::Error::custom("expected a number of seconds"))
    }
}

/// A value of the enum `E` by its name, such as `"catching_up"`. Those of a newer server are `"unspecified"`.
#[derive(JsonSchema)]
#[schemars(inline, description = "")]
pub struct Named<E>(pub E);

impl<E: Default + TryFrom<i32> + Into<i32> + Serialize + for<'de> Deserialize<'de>> Named<E> {
    pub fn serialize<S: Serializer>(number: &i32, to: S) -> Result<S::Ok, S::Error> {
        E::try_from(*number).unwrap_or_default().serialize(to)
    }

    pub fn deserialize<'de, D: Deserializer<'de>>(from: D) -> Result<i32, D::Error> {
        E::deserialize(from).map(Into::into)
    }
}

/// A list of values, each as in [`Named`].
#[derive(JsonSchema)]
#[schemars(inline, description = "")]
pub struct AllNamed<E>(pub Vec<E>);

impl<E: Default + TryFrom<i32> + Serialize> AllNamed<E> {
    pub fn serialize<S: Serializer>(numbers: &[i32], to: S) -> Result<S::Ok, S::Error> {
        to.collect_seq(numbers.iter().map(|number| E::try_from(*number).unwrap_or_default()))
    }
}
