//! File metadata, stored as the attributes of the built-in field `omma.file`. Filters can use them like any other
//! attribute. A user's attribute with the same name takes precedence.
//!
//! The server extracts these *file attributes* from the image file, and clients can send more, for example from a
//! *sidecar*: a metadata file next to the image. Attributes named `evidence.*` are internal. Duplicate detection uses
//! them to decide which of two copies is the original.

mod dates;

use std::collections::BTreeMap;

use omma_proto::attributes::{boolean, float, integer, parse_timestamp, string, strings, timestamp};
use omma_proto::v1::attribute_value::Kind;
use omma_proto::v1::{AttributeValue, BoundingBox};
use prost::Message;
use prost_types::Timestamp;
use serde_json::{Map, Value};

pub use self::dates::differ_only_by_time_zone;
pub use self::dates::{SOURCE_CREATION_TIME, SOURCE_FILE_NAME, SOURCE_UTC, TAKEN_SOURCE};
use crate::boxes;
use crate::frames::{self, MAX_SUBTITLE_BYTES};
use crate::limits::{MAX_BOXES, MAX_EXTRACTED_TEXT_BYTES};

/// Attribute values by name.
pub type Attributes = BTreeMap<String, AttributeValue>;

/// An upper bound on the total size of file attributes that pass [`check`].
pub const MAX_BYTES: usize = 40 << 10;
/// The capture time.
pub const TAKEN_ATTRIBUTE: &str = "taken";
/// The text layer of a PDF page or an SVG.
pub const PAGE_TEXT: &str = "page_text";
/// A document page has large raster images that its text layer does not cover, such as a scan.
pub const HAS_RASTER_CONTENT: &str = "has_raster_content";
/// What the decoder could not render or read in full, and why.
pub const WARNINGS: &str = "warnings";
const YEAR: &str = "year";
/// The bounding boxes of objects in the image, as sent by the client. Region search embeds each box separately.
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
/// A marker that `omma index`, the command that uploads a folder, adds to a write. It says that the attributes come
/// from the file system and from sidecars. The command can read them again, so the server need not preserve them when
/// the image is renamed or embedded again. An upsert stores the marker, so that the image is remembered once it
/// expires.
pub const FROM_INDEXER: &str = "evidence.from_indexer";
/// Present if the image has an orientation tag that must be applied to display it upright.
pub const HAS_ORIENTATION_TAG: &str = "evidence.upright";
/// The BLAKE3 digest of the original file in hex, if the uploaded content is a downscaled copy or a part of it.
pub const FILE_DIGEST: &str = "file_digest";
/// A message authentication code (MAC) of a video frame, with a key that is derived from the video file. It proves that
/// whoever stored the frame had that file. `omma serve` requires it before it plays the file.
pub const FRAME_MAC: &str = "file_proof";
/// The file was not there when its folder was last indexed.
pub const MISSING_FLAG: &str = "missing";
/// The file is a symbolic link.
pub const SYMLINK_FLAG: &str = "link";
/// The attributes with text about an image's content. Keyword search covers them unless a collection excludes them.
pub const SEARCHED_BY_DEFAULT: [&str; 5] = ["title", "caption", "keywords", PAGE_TEXT, frames::SUBTITLES];

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Type {
    /// True, or absent.
    Flag,
    String,
    LongString,
    /// The text of a document page.
    PageText,
    Subtitles,
    StringList,
    Integer,
    /// A latitude or longitude, as a float.
    Degrees,
    /// A position in a video or its length, as a number.
    Seconds,
    Time,
    Boxes,
}

const ATTRIBUTE_TYPES: &[(&str, Type)] = &[
    // `body_part`, `modality` and `series` come from medical images in the DICOM format.
    ("body_part", Type::String),
    (BOXES, Type::Boxes),
    ("bytes", Type::Integer),
    ("camera", Type::String),
    ("caption", Type::LongString),
    (frames::DURATION, Type::Seconds),
    (frames::END_SECOND, Type::Seconds),
    (FROM_INDEXER, Type::Flag),
    (FILE_SYSTEM_ID, Type::Integer),
    // 1 if the image has the dimensions that its camera recorded.
    ("evidence.native", Type::Integer),
    (METADATA_DIGESTS, Type::StringList),
    // A hash of the pixels.
    ("evidence.pixels", Type::Integer),
    (SIDECAR_DIGESTS, Type::StringList),
    // Unused. Images and backups of the first release have it.
    ("evidence.spectrum", Type::String),
    // The mean color.
    ("evidence.tint", Type::Integer),
    (HAS_ORIENTATION_TAG, Type::Integer),
    ("exposure", Type::String),
    (FILE_DIGEST, Type::String),
    (FRAME_MAC, Type::String),
    ("folder", Type::String),
    ("format", Type::String),
    // The file has a GPS location, even if the collection does not store it.
    ("has_place", Type::Flag),
    (HAS_RASTER_CONTENT, Type::Flag),
    ("height", Type::Integer),
    ("keywords", Type::StringList),
    (SYMLINK_FLAG, Type::Flag),
    (frames::LIVE, Type::Flag),
    (MISSING_FLAG, Type::Flag),
    ("modality", Type::String),
    ("page", Type::Integer),
    (PAGE_TEXT, Type::PageText),
    ("pages", Type::Integer),
    ("place.latitude", Type::Degrees),
    ("place.longitude", Type::Degrees),
    // The JPEG quality, or 100 for a lossless image.
    ("quality", Type::Integer),
    ("rating", Type::Integer),
    ("series", Type::String),
    ("software", Type::String),
    (frames::SUBTITLES, Type::Subtitles),
    (TAKEN_ATTRIBUTE, Type::Time),
    (TAKEN_SOURCE, Type::String),
    ("title", Type::String),
    // Special properties of the file, such as `animation` or `transparency`.
    ("traits", Type::StringList),
    (WARNINGS, Type::StringList),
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
        .find(|(known_name, _)| *known_name == name)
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
    let unknown_name_error = || format!("is not a file attribute; use one of: {}", public_names().join(", "));

    let (is_valid, expected) = match (type_of(name).ok_or_else(unknown_name_error)?, &value.kind) {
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
            "a string of at most 16 KiB",
        ),
        (Type::Subtitles, kind) => (
            matches!(kind, Some(Kind::StringValue(text)) if text.len() <= MAX_SUBTITLE_BYTES),
            "a string of at most 4 KiB",
        ),
        (Type::Seconds, kind) => (
            matches!(kind, Some(Kind::FloatValue(0.0..=f64::MAX) | Kind::IntegerValue(0..))),
            "a number of seconds, at least 0",
        ),
        (Type::Flag, kind) => (matches!(kind, Some(Kind::BoolValue(_))), "true or false"),
        (Type::StringList, kind) => (
            matches!(kind, Some(Kind::StringListValue(list))
                if list.values.len() <= MAX_LIST_ITEMS && list.encoded_len() <= MAX_LIST_BYTES),
            "a list of at most 64 strings and 2 KiB",
        ),
        (Type::Integer, kind) => (matches!(kind, Some(Kind::IntegerValue(_))), "an integer"),
        (Type::Degrees, kind) => (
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
        Type::String | Type::PageText | Type::Subtitles => value.as_str().map(string),
        Type::LongString => value
            .as_str()
            .map(|text| string(&text[..text.floor_char_boundary(MAX_LONG_STRING_BYTES)])),
        Type::Integer => value.as_i64().map(integer),
        Type::Degrees | Type::Seconds => value.as_f64().map(float),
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
    let mut attributes: Attributes = converted.filter(|(name, value)| check(name, value).is_ok()).collect();
    if !attributes.contains_key(TAKEN_ATTRIBUTE) {
        attributes.remove(TAKEN_SOURCE);
    }
    attributes
}

/// Merges the `incoming` attributes from a client into `attributes`. Incoming values take precedence, except that the
/// more reliable of the two capture times is kept. Flags that are false are removed.
pub fn merge(attributes: &mut Attributes, mut incoming: Attributes) {
    // A client sends `format` if it converted the original file before uploading it. The quality and the evidence
    // attributes that the server extracted then describe the converted file, and not the original.
    if incoming.contains_key("format") {
        attributes.retain(|name, _| !is_internal_attribute(name) && name != "quality");
    }

    // Remove the less reliable capture time from its map, so that only the other time remains after the merge.
    let less_reliable = if dates::prefers_incoming_time(&incoming, attributes) {
        &mut *attributes
    } else {
        &mut incoming
    };
    less_reliable.retain(|name, _| name != TAKEN_ATTRIBUTE && name != TAKEN_SOURCE);

    attributes.extend(incoming);
    attributes.retain(|_, value| *value != boolean(false));
    if let Some(taken) = attributes.get(TAKEN_ATTRIBUTE).cloned() {
        set_year(attributes, &taken);
    }
}

/// Whether merging `incoming` would leave `attributes` unchanged. `attributes` must come from a response, which omits
/// internal attributes, so the internal attributes in `incoming` are ignored.
pub fn is_up_to_date(attributes: &Attributes, incoming: &Attributes) -> bool {
    let mut before = attributes.clone();
    let mut after = attributes.clone();
    // Merging also removes false flags and derives `year`. An empty merge normalizes `before` in the same way.
    merge(&mut before, Attributes::new());
    merge(&mut after, incoming.clone());
    after.retain(|name, _| !is_internal_attribute(name));
    before == after
}

/// Removes the location and its digests, unless the collection keeps locations.
pub fn apply_gps_setting(attributes: &mut Attributes, keep_gps: bool) {
    if keep_gps {
        return;
    }
    attributes.retain(|name, _| !name.starts_with(LOCATION_PREFIX));

    // Also remove the item `place=DIGEST` from the lists of metadata digests, because a location could be recovered
    // from its digest by brute force.
    for name in [METADATA_DIGESTS, SIDECAR_DIGESTS] {
        if let Some(Kind::StringListValue(digests)) = attributes.get_mut(name).and_then(|value| value.kind.as_mut()) {
            digests.values.retain(|digest| !digest.starts_with("place="));
        }
    }
}

/// Returns the bounding boxes that the client provided in the attribute [`BOXES`].
pub fn boxes(attributes: &Attributes) -> Vec<BoundingBox> {
    let Some(Kind::StringListValue(list)) = attributes.get(BOXES).and_then(|list| list.kind.as_ref()) else {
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
pub fn set_year(attributes: &mut Attributes, taken: &AttributeValue) {
    if !attributes.is_empty() {
        attributes.remove(YEAR);
        if let Some(year) = year(taken) {
            attributes.insert(YEAR.to_owned(), integer(year));
        }
    }
}

fn year(value: &AttributeValue) -> Option<i64> {
    let Some(Kind::TimestampValue(time)) = value.kind else {
        return None;
    };
    // A timestamp is displayed in RFC 3339 format, which begins with the four digits of the year.
    time.to_string().get(..4)?.parse().ok()
}

#[cfg(test)]
mod tests;
