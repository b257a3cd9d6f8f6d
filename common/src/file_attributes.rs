//! What an image's file knows: the attributes of the built-in field `omma.file`. Filters see each one that the caller's
//! attributes do not have.

use std::collections::BTreeMap;

use omma_proto::attributes::{float, integer, parse_timestamp, string, strings, timestamp};
use omma_proto::v1::attribute_value::Kind;
use omma_proto::v1::{AttributeValue, BoundingBox};
use prost::Message;
use prost_types::Timestamp;
use serde_json::{Map, Value};

use crate::boxes;
use crate::limits::MAX_BOXES;

/// Values by their names.
pub type Attributes = BTreeMap<String, AttributeValue>;

/// All that pass [`check`] have fewer bytes together.
pub const MAX_BYTES: usize = 8 << 10;
/// When the picture was taken.
pub const TAKEN: &str = "taken";
const YEAR: &str = "year";
/// The things in the picture, of which its regions are made.
pub const BOXES: &str = "boxes";
const PLACE: &str = "place.";

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Type {
    Text,
    Texts,
    Integer,
    Float,
    Time,
    Boxes,
}

const KNOWN: [(&str, Type); 18] = [
    ("body_part", Type::Text),
    (BOXES, Type::Boxes),
    ("bytes", Type::Integer),
    ("camera", Type::Text),
    ("folder", Type::Text),
    ("format", Type::Text),
    ("height", Type::Integer),
    ("keywords", Type::Texts),
    ("modality", Type::Text),
    ("page", Type::Integer),
    ("pages", Type::Integer),
    ("place.latitude", Type::Float),
    ("place.longitude", Type::Float),
    ("rating", Type::Integer),
    ("series", Type::Text),
    (TAKEN, Type::Time),
    ("width", Type::Integer),
    (YEAR, Type::Integer),
];
const MAX_TEXT_BYTES: usize = 256;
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

/// Checks name, type and size. An error continues the sentence "the attribute …".
pub fn check(name: &str, value: &AttributeValue) -> Result<(), String> {
    let unknown = || format!("is none of those that a file has: {}", KNOWN.map(|(name, _)| name).join(", "));
    let (fits, expected) = match (type_of(name).ok_or_else(unknown)?, &value.kind) {
        (Type::Text, kind) => (
            matches!(kind, Some(Kind::StringValue(text)) if text.len() <= MAX_TEXT_BYTES),
            "a text of at most 256 bytes",
        ),
        (Type::Texts, kind) => (
            matches!(kind, Some(Kind::StringListValue(list))
                if list.values.len() <= MAX_KEYWORDS && list.encoded_len() <= MAX_KEYWORD_BYTES),
            "a list of at most 64 texts and 2 KiB",
        ),
        (Type::Integer, kind) => (matches!(kind, Some(Kind::IntegerValue(_))), "an integer"),
        (Type::Float, kind) => (matches!(kind, Some(Kind::FloatValue(x)) if x.abs() <= 180.0), "a float of degrees"),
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
    if fits { Ok(()) } else { Err(format!("must be {expected}")) }
}

/// Those values that pass [`check`], and as many keywords as do. A time is a text of RFC 3339, or seconds since 1970.
pub fn from_json(values: &Map<String, Value>) -> Attributes {
    let convert = |kind, value: &Value| match kind {
        Type::Text => value.as_str().map(string),
        Type::Integer => value.as_i64().map(integer),
        Type::Float => value.as_f64().map(float),
        Type::Time if value.is_string() => parse_timestamp(value.as_str()?).map(timestamp),
        Type::Time => Some(timestamp(Timestamp { seconds: value.as_i64()?, nanos: 0 })),
        Type::Texts | Type::Boxes => {
            let (texts, mut bytes) = (value.as_array()?.iter().filter_map(Value::as_str).take(MAX_KEYWORDS), 0);
            Some(strings(texts.take_while(|text| {
                // With its tag and its length.
                bytes += text.len() + 3;
                bytes <= MAX_KEYWORD_BYTES
            })))
        }
    };
    let converted = values.iter().filter_map(|(name, value)| Some((name.clone(), convert(type_of(name)?, value)?)));
    converted.filter(|(name, value)| check(name, value).is_ok()).collect()
}

/// Adds what a sender knows to the attributes of a `file`.
pub fn add(file: &mut Attributes, sent: Attributes) {
    file.extend(sent);
    if let Some(taken) = file.get(TAKEN).cloned() {
        set_year(file, &taken);
    }
}

/// Leaves out the place, unless the collection keeps it.
pub fn retain_kept(file: &mut Attributes, keep_gps: bool) {
    file.retain(|name, _| keep_gps || !name.starts_with(PLACE));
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
    let Some(Kind::TimestampValue(time)) = value.kind else { return None };
    time.to_string().get(..4)?.parse().ok()
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;
    use crate::schema::built_in::{ATTRIBUTES, FILE};
    use crate::schema::values::{self, Values};

    fn of(values: Value) -> Attributes {
        from_json(values.as_object().unwrap())
    }

    #[test]
    fn the_users_attributes_win_and_nothing_is_lost() {
        let mut file = of(json!({ "taken": "2019-12-31T23:59:59Z", "camera": "X", "width": 4 }));
        let mut own = of(json!({ "taken": 1_700_000_000 }));
        own.insert("camera".to_owned(), integer(7));
        let taken = file[TAKEN].clone();
        set_year(&mut file, &taken);
        let stored = |own: &Attributes| {
            let both = [(ATTRIBUTES, own), (FILE, &file)];
            Values::from(both.map(|(id, some)| (id, values::of_attributes(some.clone(), Default::default()))))
        };
        let all = values::filterable(&Default::default(), &stored(&own));
        assert_eq!([&all["camera"], &all["width"], &all["year"]], [&integer(7), &integer(4), &integer(2023)]);
        let mut with_own_year = file.clone();
        with_own_year.insert("year".to_owned(), integer(2023));
        assert_eq!(values::own_and_file(&stored(&own)), (own, with_own_year));

        let all = values::filterable(&Default::default(), &stored(&Attributes::new()));
        assert_eq!((&all["camera"], &all["year"]), (&string("X"), &integer(2019)));
    }

    #[test]
    fn only_known_and_small_values_are_taken() {
        let (long, many) = ("x".repeat(257), vec!["y".repeat(100); 70]);
        let odd = json!({ "patient": "A", "camera": long, "width": "4", "taken": u64::MAX, "place.latitude": 1e9, "keywords": many });
        assert_eq!(of(odd), [("keywords".to_owned(), strings(&many[..19]))].into());
        let mut file = of(json!({ "place.latitude": 1, "taken": 5, "width": 4 }));
        retain_kept(&mut file, false);
        assert_eq!(file, of(json!({ "taken": 5, "width": 4 })));
    }
}
