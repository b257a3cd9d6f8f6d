//! File metadata, stored as the attributes of the built-in field `omma.file`. Filters can use them like any other
//! attribute. A user's attribute with the same name takes precedence.

mod dates;

use std::collections::BTreeMap;

use omma_proto::attributes::{boolean, float, integer, parse_timestamp, string, strings, timestamp};
use omma_proto::v1::attribute_value::Kind;
use omma_proto::v1::{AttributeValue, BoundingBox};
use prost::Message;
use prost_types::Timestamp;
use serde_json::{Map, Value};

pub(crate) use self::dates::differ_only_by_time_zone;
pub use self::dates::{SOURCE_CREATION_TIME, SOURCE_FILE_NAME, SOURCE_UTC, TAKEN_SOURCE};
use crate::boxes;
use crate::limits::{MAX_BOXES, MAX_EXTRACTED_TEXT_BYTES};

/// Attribute values by name.
pub type Attributes = BTreeMap<String, AttributeValue>;

/// An upper bound on the total size of file attributes that pass [`check`].
pub const MAX_BYTES: usize = 32 << 10;
/// The capture time.
pub const TAKEN_ATTRIBUTE: &str = "taken";
/// The text layer of a PDF page or an SVG.
pub const PAGE_TEXT: &str = "page_text";
const YEAR: &str = "year";
/// The bounding boxes of objects in the image, which define its regions.
pub const BOXES: &str = "boxes";
/// The prefix of the attributes that hold the GPS coordinates.
const LOCATION_PREFIX: &str = "place.";
/// The prefix of internal attributes that only serve to tell an original from its copies. They are hidden from
/// responses and filters.
const EVIDENCE_PREFIX: &str = "evidence.";
/// Identifies the file within its file system. Two links to the same file have the same value.
pub const FILE_SYSTEM_ID: &str = "evidence.identity";
/// The digests of the metadata that is embedded in the file. Each item has the form `NAME=DIGEST`.
pub const METADATA_DIGESTS: &str = "evidence.notes";
/// The digests of the metadata in the file's sidecars, in the same form as [`METADATA_DIGESTS`].
pub const SIDECAR_DIGESTS: &str = "evidence.sidecar_notes";
/// A marker that `omma index` adds to a write. It says that the attributes come from the file system and from sidecar
/// files, so the server need not preserve them when the image is renamed or re-encoded. The marker is not stored.
pub const FROM_INDEXER: &str = "evidence.from_indexer";
/// The BLAKE3 digest of the original file in hex, if the uploaded content is a downscaled copy or a part of it.
pub const FILE_DIGEST: &str = "file_digest";
/// The file was not there when its folder was last indexed.
pub const MISSING_FLAG: &str = "missing";
/// The file is a symbolic link.
pub const SYMLINK_FLAG: &str = "link";

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Type {
    /// True, or absent.
    Flag,
    String,
    LongString,
    /// The text of a document page.
    PageText,
    StringList,
    Integer,
    Float,
    Time,
    Boxes,
}

const ATTRIBUTE_TYPES: [(&str, Type); 39] = [
    ("body_part", Type::String),
    (BOXES, Type::Boxes),
    ("bytes", Type::Integer),
    ("camera", Type::String),
    ("caption", Type::LongString),
    (FROM_INDEXER, Type::Flag),
    (FILE_SYSTEM_ID, Type::Integer),
    // 1 if the image has the dimensions that its camera recorded.
    ("evidence.native", Type::Integer),
    (METADATA_DIGESTS, Type::StringList),
    // A hash of the pixels.
    ("evidence.pixels", Type::Integer),
    (SIDECAR_DIGESTS, Type::StringList),
    ("evidence.spectrum", Type::String),
    // The mean color.
    ("evidence.tint", Type::Integer),
    // Present if an orientation tag rotates the image.
    ("evidence.upright", Type::Integer),
    ("exposure", Type::String),
    (FILE_DIGEST, Type::String),
    ("folder", Type::String),
    ("format", Type::String),
    ("has_place", Type::Flag),
    ("height", Type::Integer),
    ("keywords", Type::StringList),
    (SYMLINK_FLAG, Type::Flag),
    (MISSING_FLAG, Type::Flag),
    ("modality", Type::String),
    ("page", Type::Integer),
    (PAGE_TEXT, Type::PageText),
    ("pages", Type::Integer),
    ("place.latitude", Type::Float),
    ("place.longitude", Type::Float),
    ("quality", Type::Integer),
    ("rating", Type::Integer),
    ("series", Type::String),
    ("software", Type::String),
    (TAKEN_ATTRIBUTE, Type::Time),
    (TAKEN_SOURCE, Type::String),
    ("title", Type::String),
    ("traits", Type::StringList),
    ("width", Type::Integer),
    (YEAR, Type::Integer),
];
const MAX_STRING_BYTES: usize = 256;
const MAX_LONG_STRING_BYTES: usize = 1024;
const MAX_BOX_BYTES: usize = 64;
const MAX_LIST_ITEMS: usize = 64;
const MAX_LIST_BYTES: usize = 2048;
/// The Unix timestamps of the years 1 to 9999.
const VALID_SECONDS: std::ops::RangeInclusive<i64> = -62_135_596_800..=253_402_300_799;

fn type_of(name: &str) -> Option<Type> {
    ATTRIBUTE_TYPES
        .iter()
        .find(|(known, _)| *known == name)
        .map(|(_, kind)| *kind)
}

/// Whether `name` is a file attribute.
pub fn is_known(name: &str) -> bool {
    type_of(name).is_some()
}

/// Whether an attribute is only used internally, for duplicate detection.
pub fn is_internal_attribute(name: &str) -> bool {
    name.starts_with(EVIDENCE_PREFIX)
}

/// Validates a file attribute.
///
/// # Errors
/// Fails if the name is unknown, or the value has the wrong type or size. The message is meant to follow the
/// attribute's name.
pub fn check(name: &str, value: &AttributeValue) -> Result<(), String> {
    let public_names = || {
        ATTRIBUTE_TYPES
            .iter()
            .map(|(name, _)| *name)
            .filter(|name| !is_internal_attribute(name))
            .collect::<Vec<_>>()
    };
    let unknown = || format!("is not a file attribute; use one of: {}", public_names().join(", "));

    let (is_valid, expected) = match (type_of(name).ok_or_else(unknown)?, &value.kind) {
        (Type::String, kind) => (
            matches!(kind, Some(Kind::StringValue(text)) if text.len() <= MAX_STRING_BYTES),
            "a string of at most 256 bytes",
        ),
        (Type::LongString, kind) => (
            matches!(kind, Some(Kind::StringValue(text)) if text.len() <= MAX_LONG_STRING_BYTES),
            "a string of at most 1,024 bytes",
        ),
        (Type::PageText, kind) => (
            matches!(kind, Some(Kind::StringValue(text)) if text.len() <= MAX_EXTRACTED_TEXT_BYTES),
            "a string of at most 8 KiB",
        ),
        (Type::Flag, kind) => (matches!(kind, Some(Kind::BoolValue(_))), "true or false"),
        (Type::StringList, kind) => (
            matches!(kind, Some(Kind::StringListValue(list))
                if list.values.len() <= MAX_LIST_ITEMS && list.encoded_len() <= MAX_LIST_BYTES),
            "a list of at most 64 strings and 2 KiB",
        ),
        (Type::Integer, kind) => (matches!(kind, Some(Kind::IntegerValue(_))), "an integer"),
        (Type::Float, kind) => (
            matches!(kind, Some(Kind::FloatValue(x)) if x.abs() <= 180.0),
            "a float in degrees",
        ),
        (Type::Time, kind) => (
            matches!(kind, Some(Kind::TimestampValue(time))
                if VALID_SECONDS.contains(&time.seconds) && (0..1_000_000_000).contains(&time.nanos)),
            "a time",
        ),
        (Type::Boxes, kind) => (
            matches!(kind, Some(Kind::StringListValue(list)) if list.values.len() <= MAX_BOXES
                && list.values.iter().all(|text| text.len() <= MAX_BOX_BYTES && boxes::parse(text).is_ok())),
            "a list of at most 16 strings of the form LEFT,TOP,WIDTH,HEIGHT",
        ),
    };
    if is_valid {
        Ok(())
    } else {
        Err(format!("must be {expected}"))
    }
}

/// Converts JSON to file attributes. Captions and lists are truncated to their limits, and other invalid values are
/// dropped. A time is either an RFC 3339 string or a Unix timestamp in seconds.
pub fn from_json(values: &Map<String, Value>) -> Attributes {
    let convert = |kind, value: &Value| match kind {
        Type::Flag => value.as_bool().map(boolean),
        Type::String | Type::PageText => value.as_str().map(string),
        Type::LongString => value
            .as_str()
            .map(|text| string(&text[..text.floor_char_boundary(MAX_LONG_STRING_BYTES)])),
        Type::Integer => value.as_i64().map(integer),
        Type::Float => value.as_f64().map(float),
        Type::Time if value.is_string() => parse_timestamp(value.as_str()?).map(timestamp),
        Type::Time => Some(timestamp(Timestamp {
            seconds: value.as_i64()?,
            nanos: 0,
        })),
        Type::StringList | Type::Boxes => {
            let texts = value.as_array()?.iter().filter_map(Value::as_str).take(MAX_LIST_ITEMS);
            let mut bytes = 0;
            Some(strings(texts.take_while(|text| {
                // Include the protobuf tag and length prefix.
                bytes += text.len() + 3;
                bytes <= MAX_LIST_BYTES
            })))
        }
    };

    let converted = values
        .iter()
        .filter_map(|(name, value)| Some((name.clone(), convert(type_of(name)?, value)?)));
    let mut file: Attributes = converted.filter(|(name, value)| check(name, value).is_ok()).collect();
    if !file.contains_key(TAKEN_ATTRIBUTE) {
        file.remove(TAKEN_SOURCE);
    }
    file
}

/// Merges the `incoming` attributes from a client into `file`. Incoming values take precedence, except that the more
/// reliable of the two capture times is kept. Flags that are false are removed.
pub fn merge(file: &mut Attributes, mut incoming: Attributes) {
    // A client sends `format` if it converted the original file before uploading it. The quality and the evidence
    // attributes that the server extracted then describe the converted file, and not the original.
    if incoming.contains_key("format") {
        file.retain(|name, _| !is_internal_attribute(name) && name != "quality");
    }

    let less_reliable = if dates::prefers_incoming_time(&incoming, file) {
        &mut *file
    } else {
        &mut incoming
    };
    less_reliable.retain(|name, _| name != TAKEN_ATTRIBUTE && name != TAKEN_SOURCE);

    file.extend(incoming);
    file.retain(|_, value| *value != boolean(false));
    if let Some(taken) = file.get(TAKEN_ATTRIBUTE).cloned() {
        set_year(file, &taken);
    }
}

/// Whether merging `incoming` would leave the visible attributes of a `file` unchanged.
pub fn is_up_to_date(file: &Attributes, incoming: &Attributes) -> bool {
    let mut before = file.clone();
    let mut after = file.clone();
    merge(&mut before, Attributes::new());
    merge(&mut after, incoming.clone());
    after.retain(|name, _| !is_internal_attribute(name));
    before == after
}

/// Removes the location and its digests, unless the collection keeps locations.
pub fn apply_gps_setting(file: &mut Attributes, keep_gps: bool) {
    if keep_gps {
        return;
    }
    file.retain(|name, _| !name.starts_with(LOCATION_PREFIX));

    // A location could be recovered from its digest by brute force.
    for name in [METADATA_DIGESTS, SIDECAR_DIGESTS] {
        if let Some(Kind::StringListValue(digests)) = file.get_mut(name).and_then(|value| value.kind.as_mut()) {
            digests.values.retain(|digest| !digest.starts_with("place="));
        }
    }
}

/// Returns the bounding boxes that the client provided for a `file`.
pub fn boxes(file: &Attributes) -> Vec<BoundingBox> {
    let Some(Kind::StringListValue(list)) = file.get(BOXES).and_then(|list| list.kind.as_ref()) else {
        return Vec::new();
    };
    list.values.iter().filter_map(|text| boxes::parse(text).ok()).collect()
}

/// Builds the attribute that [`boxes()`] reads. Returns `None` if there are no boxes.
pub fn boxes_attribute(regions: &[BoundingBox]) -> Option<(String, AttributeValue)> {
    (!regions.is_empty()).then(|| (BOXES.to_owned(), strings(regions.iter().copied().map(boxes::to_text))))
}

/// Whether `name` is a timestamp attribute of files. Such an attribute cannot be used as an expiration time.
pub fn is_timestamp_attribute(name: &str) -> bool {
    type_of(name) == Some(Type::Time)
}

/// Sets the attribute `year` from the capture time `taken`. Does nothing for an image without file attributes.
pub fn set_year(file: &mut Attributes, taken: &AttributeValue) {
    if !file.is_empty() {
        file.remove(YEAR);
        file.extend(year(taken).map(|year| (YEAR.to_owned(), integer(year))));
    }
}

fn year(value: &AttributeValue) -> Option<i64> {
    let Some(Kind::TimestampValue(time)) = value.kind else {
        return None;
    };
    time.to_string().get(..4)?.parse().ok()
}

#[cfg(test)]
mod tests;
