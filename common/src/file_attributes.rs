//! What an image's file knows: the attributes of the built-in field `omma.file`. Filters see each one that the caller's
//! attributes do not have.

mod dates;

use std::collections::BTreeMap;

use omma_proto::attributes::{boolean, float, integer, parse_timestamp, string, strings, timestamp};
use omma_proto::v1::attribute_value::Kind;
use omma_proto::v1::{AttributeValue, BoundingBox};
use prost::Message;
use prost_types::Timestamp;
use serde_json::{Map, Value};

pub(crate) use self::dates::differ_by_zone;
pub use self::dates::{CREATED, GUESSED, SOURCE, UTC};
use crate::boxes;
use crate::limits::{MAX_BOXES, MAX_EXTRACTED_TEXT_BYTES};

/// Values by their names.
pub type Attributes = BTreeMap<String, AttributeValue>;

/// All that pass [`check`] have fewer bytes together.
pub const MAX_BYTES: usize = 32 << 10;
/// When the picture was taken.
pub const TAKEN: &str = "taken";
/// What a PDF or an SVG has as text rather than as pixels.
pub const TEXT: &str = "page_text";
const YEAR: &str = "year";
/// The things in the picture, of which its regions are made.
pub const BOXES: &str = "boxes";
const PLACE: &str = "place.";
/// Begins the names of what only serves to tell an original from its copies. Answers and filters lack these.
const EVIDENCE: &str = "evidence.";
/// The same for two names of one file.
pub const IDENTITY: &str = "evidence.identity";
/// The digests of the metadata that is embedded in the file. Each item has the form `NAME=DIGEST`.
pub const NOTES: &str = "evidence.notes";
/// The digests of the metadata in the file's sidecars, in the same form as [`NOTES`].
pub const SIDECAR_NOTES: &str = "evidence.sidecar_notes";
/// Marks the file attributes of a write as read from the file system and sidecars by `omma index`, which reads them again
/// when it renames or re-encodes the image. The marker itself is not stored.
pub const FROM_INDEXER: &str = "evidence.from_indexer";
/// The BLAKE3 digest of the whole file, in hex, if the image's picture is a smaller copy or a part of it.
pub const FILE_DIGEST: &str = "file_digest";
/// The file was not there when its folder was last indexed.
pub const MISSING: &str = "missing";
/// The file is a symbolic link.
pub const LINK: &str = "link";

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Type {
    /// True, or absent.
    Flag,
    Text,
    LongText,
    /// What a page says.
    Page,
    Texts,
    Integer,
    Float,
    Time,
    Boxes,
}

const KNOWN: [(&str, Type); 39] = [
    ("body_part", Type::Text),
    (BOXES, Type::Boxes),
    ("bytes", Type::Integer),
    ("camera", Type::Text),
    ("caption", Type::LongText),
    (FROM_INDEXER, Type::Flag),
    (IDENTITY, Type::Integer),
    ("evidence.native", Type::Integer),
    (NOTES, Type::Texts),
    ("evidence.pixels", Type::Integer),
    (SIDECAR_NOTES, Type::Texts),
    ("evidence.spectrum", Type::Text),
    ("evidence.tint", Type::Integer),
    ("evidence.upright", Type::Integer),
    ("exposure", Type::Text),
    (FILE_DIGEST, Type::Text),
    ("folder", Type::Text),
    ("format", Type::Text),
    ("has_place", Type::Flag),
    ("height", Type::Integer),
    ("keywords", Type::Texts),
    (LINK, Type::Flag),
    (MISSING, Type::Flag),
    ("modality", Type::Text),
    ("page", Type::Integer),
    (TEXT, Type::Page),
    ("pages", Type::Integer),
    ("place.latitude", Type::Float),
    ("place.longitude", Type::Float),
    ("quality", Type::Integer),
    ("rating", Type::Integer),
    ("series", Type::Text),
    ("software", Type::Text),
    (TAKEN, Type::Time),
    (SOURCE, Type::Text),
    ("title", Type::Text),
    ("traits", Type::Texts),
    ("width", Type::Integer),
    (YEAR, Type::Integer),
];
const MAX_TEXT_BYTES: usize = 256;
const MAX_LONG_TEXT_BYTES: usize = 1024;
const MAX_BOX_BYTES: usize = 64;
const MAX_KEYWORDS: usize = 64;
const MAX_KEYWORD_BYTES: usize = 2048;
/// The years 1 to 9999.
const SECONDS: std::ops::RangeInclusive<i64> = -62_135_596_800..=253_402_300_799;

fn type_of(name: &str) -> Option<Type> {
    KNOWN.iter().find(|(known, _)| *known == name).map(|(_, kind)| *kind)
}

/// Whether files may have an attribute of this name.
pub fn is_known(name: &str) -> bool {
    type_of(name).is_some()
}

/// Whether an attribute is only for the search for duplicates.
pub fn is_evidence(name: &str) -> bool {
    name.starts_with(EVIDENCE)
}

/// Checks name, type and size. An error continues the sentence "the attribute …".
pub fn check(name: &str, value: &AttributeValue) -> Result<(), String> {
    let public = || Vec::from_iter(KNOWN.iter().map(|(name, _)| *name).filter(|name| !is_evidence(name)));
    let unknown = || format!("is none of those that a file has: {}", public().join(", "));
    let (fits, expected) = match (type_of(name).ok_or_else(unknown)?, &value.kind) {
        (Type::Text, kind) => (
            matches!(kind, Some(Kind::StringValue(text)) if text.len() <= MAX_TEXT_BYTES),
            "a text of at most 256 bytes",
        ),
        (Type::LongText, kind) => (
            matches!(kind, Some(Kind::StringValue(text)) if text.len() <= MAX_LONG_TEXT_BYTES),
            "a text of at most 1,024 bytes",
        ),
        (Type::Page, kind) => (
            matches!(kind, Some(Kind::StringValue(text)) if text.len() <= MAX_EXTRACTED_TEXT_BYTES),
            "a text of at most 8 KiB",
        ),
        (Type::Flag, kind) => (matches!(kind, Some(Kind::BoolValue(_))), "true or false"),
        (Type::Texts, kind) => (
            matches!(kind, Some(Kind::StringListValue(list))
                if list.values.len() <= MAX_KEYWORDS && list.encoded_len() <= MAX_KEYWORD_BYTES),
            "a list of at most 64 texts and 2 KiB",
        ),
        (Type::Integer, kind) => (matches!(kind, Some(Kind::IntegerValue(_))), "an integer"),
        (Type::Float, kind) => (
            matches!(kind, Some(Kind::FloatValue(x)) if x.abs() <= 180.0),
            "a float of degrees",
        ),
        (Type::Time, kind) => (
            matches!(kind, Some(Kind::TimestampValue(time))
                if SECONDS.contains(&time.seconds) && (0..1_000_000_000).contains(&time.nanos)),
            "a time",
        ),
        (Type::Boxes, kind) => (
            matches!(kind, Some(Kind::StringListValue(list)) if list.values.len() <= MAX_BOXES
                && list.values.iter().all(|text| text.len() <= MAX_BOX_BYTES && boxes::parse(text).is_ok())),
            "a list of at most 16 texts LEFT,TOP,WIDTH,HEIGHT",
        ),
    };
    if fits {
        Ok(())
    } else {
        Err(format!("must be {expected}"))
    }
}

/// Those values that pass [`check`], and as many keywords as do. A time is a text of RFC 3339, or seconds since 1970.
pub fn from_json(values: &Map<String, Value>) -> Attributes {
    let convert = |kind, value: &Value| match kind {
        Type::Flag => value.as_bool().map(boolean),
        Type::Text | Type::Page => value.as_str().map(string),
        Type::LongText => value
            .as_str()
            .map(|text| string(&text[..text.floor_char_boundary(MAX_LONG_TEXT_BYTES)])),
        Type::Integer => value.as_i64().map(integer),
        Type::Float => value.as_f64().map(float),
        Type::Time if value.is_string() => parse_timestamp(value.as_str()?).map(timestamp),
        Type::Time => Some(timestamp(Timestamp {
            seconds: value.as_i64()?,
            nanos: 0,
        })),
        Type::Texts | Type::Boxes => {
            let texts = value.as_array()?.iter().filter_map(Value::as_str).take(MAX_KEYWORDS);
            let mut bytes = 0;
            Some(strings(texts.take_while(|text| {
                // With its tag and its length.
                bytes += text.len() + 3;
                bytes <= MAX_KEYWORD_BYTES
            })))
        }
    };
    let converted = values
        .iter()
        .filter_map(|(name, value)| Some((name.clone(), convert(type_of(name)?, value)?)));
    let mut file: Attributes = converted.filter(|(name, value)| check(name, value).is_ok()).collect();
    if !file.contains_key(TAKEN) {
        file.remove(SOURCE);
    }
    file
}

/// Adds what a sender knows to the attributes of a `file`. A time only replaces one that is no better, and a flag that is false goes.
pub fn add(file: &mut Attributes, mut sent: Attributes) {
    // The sender has made the picture of another file, so the marks of its own compression say nothing.
    if sent.contains_key("format") {
        file.retain(|name, _| !is_evidence(name) && name != "quality");
    }
    let loser = if dates::replaces(&sent, file) {
        &mut *file
    } else {
        &mut sent
    };
    loser.retain(|name, _| name != TAKEN && name != SOURCE);
    file.extend(sent);
    file.retain(|_, value| *value != boolean(false));
    if let Some(taken) = file.get(TAKEN).cloned() {
        set_year(file, &taken);
    }
}

/// Whether [`add`] would leave the attributes of a `file` as callers see them.
pub fn is_known_to(file: &Attributes, sent: &Attributes) -> bool {
    let [mut before, mut after] = [file.clone(), file.clone()];
    add(&mut before, Attributes::new());
    add(&mut after, sent.clone());
    after.retain(|name, _| !is_evidence(name));
    before == after
}

/// Removes the location and its digests, unless the collection keeps locations.
pub fn retain_kept(file: &mut Attributes, keep_gps: bool) {
    if keep_gps {
        return;
    }
    file.retain(|name, _| !name.starts_with(PLACE));

    // Trying the coordinates of a region would reveal the location from its digest.
    for name in [NOTES, SIDECAR_NOTES] {
        if let Some(Kind::StringListValue(digests)) = file.get_mut(name).and_then(|value| value.kind.as_mut()) {
            digests.values.retain(|digest| !digest.starts_with("place="));
        }
    }
}

/// The boxes that the sender of a `file` has named.
pub fn boxes(file: &Attributes) -> Vec<BoundingBox> {
    let Some(Kind::StringListValue(list)) = file.get(BOXES).and_then(|list| list.kind.as_ref()) else {
        return Vec::new();
    };
    list.values.iter().filter_map(|text| boxes::parse(text).ok()).collect()
}

/// The attribute that [`boxes()`] reads; none without boxes.
pub fn of_boxes(named: &[BoundingBox]) -> Option<(String, AttributeValue)> {
    (!named.is_empty()).then(|| (BOXES.to_owned(), strings(named.iter().copied().map(boxes::to_text))))
}

/// Whether files may have a time of this name. No image may expire by it.
pub fn is_time(name: &str) -> bool {
    type_of(name) == Some(Type::Time)
}

/// Gives the attributes of a `file` the year in which its picture was `taken`. An image without a file has none.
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
