//! What one file has beside its pixels, and another one lacks.

use super::File;
use crate::file_attributes::{SIDECAR_NOTES, SOURCE, UTC, differ_by_zone};

/// What people write, and what a camera notes.
const TEXTS: [&str; 4] = ["title", "caption", "camera", "exposure"];
/// Traits that say that a file has more than the pixels that were compared.
const CONTENTS: [&str; 6] = [
    "animation",
    "document",
    "film",
    "attachments",
    "transparency",
    "high_depth",
];
/// Places are the same within so many degrees: about ten metres.
const SAME_PLACE: f64 = 1e-4;

/// The names of what would be lost with `copy`, if `kept` stayed. `is_identical`: they have the same bytes, though perhaps other sidecars.
pub fn extras<'a>(copy: File<'a>, kept: File<'_>, is_identical: bool) -> Vec<&'a str> {
    let is_elsewhere = |name| {
        copy.float(name)
            .is_some_and(|own| kept.float(name).is_none_or(|other| (own - other).abs() > SAME_PLACE))
    };
    let has_place = copy.flag("has_place") && !kept.flag("has_place");
    let found = [
        ("taken", lacks_time(copy, kept)),
        (
            "place",
            has_place || is_elsewhere("place.latitude") || is_elsewhere("place.longitude"),
        ),
        (
            "keywords",
            copy.texts("keywords")
                .iter()
                .any(|keyword| !kept.texts("keywords").contains(keyword)),
        ),
        (
            "rating",
            copy.integer("rating")
                .is_some_and(|stars| stars != 0 && kept.integer("rating") != Some(stars)),
        ),
        // A photo is not replaced by a document that shows it.
        ("format", kept.has("document") && !copy.has("document")),
        ("pages", !is_identical && copy.integer("page").is_some()),
    ];
    let texts = TEXTS.map(|name| (name, copy.text(name).is_some_and(|own| kept.text(name) != Some(own))));
    // Nothing has compared these, so it is not enough that the other has some, too.
    let contents = CONTENTS.map(|name| (name, !is_identical && copy.has(name)));
    let unread = notes(copy)
        .filter(|note| notes(kept).all(|other| other != *note))
        .filter_map(|note| note.split('=').next());
    found
        .into_iter()
        .chain(texts)
        .chain(contents)
        .filter_map(|(name, is_so)| is_so.then_some(name))
        .chain(unread)
        .collect()
}

fn notes(file: File<'_>) -> impl Iterator<Item = &String> {
    file.texts("evidence.notes").iter().chain(file.texts(SIDECAR_NOTES))
}

fn lacks_time(copy: File<'_>, kept: File<'_>) -> bool {
    match (copy.taken(), kept.taken()) {
        (None, _) => false,
        (Some(_), None) => true,
        (Some(own), Some(other)) if copy.text(SOURCE) == Some(UTC) => !differ_by_zone(own.seconds, other.seconds),
        // The day on which a copy was made or sent is worth nothing beside that of the photo.
        (Some(own), Some(other)) if copy.text(SOURCE).is_some() && own.seconds >= other.seconds => false,
        (Some(own), Some(other)) if !copy.has_date() => !kept.has_date() && own.seconds != other.seconds,
        (Some(own), Some(other)) => own.seconds != other.seconds || ![0, other.nanos].contains(&own.nanos),
    }
}

/// How much a file has that another one could lack.
pub fn description_count(file: File<'_>) -> usize {
    extras(file, File(&Default::default()), false).len() + file.texts("keywords").len()
}

#[cfg(test)]
mod tests {
    use serde_json::{Value, json};

    use super::*;
    use crate::file_attributes::from_json;

    #[test]
    fn nothing_is_extra_that_the_kept_file_has() {
        let of = |values: Value| from_json(values.as_object().unwrap());
        let kept =
            of(json!({ "taken": "2020-01-01T10:00:00.5Z", "keywords": ["a", "b"], "rating": 3, "traits": ["film"] }));
        for (copy, expected) in [
            (
                json!({ "taken": "2020-01-01T10:00:00Z", "keywords": ["b"], "rating": 0, "traits": ["text"] }),
                &[][..],
            ),
            (json!({ "taken": "2021-01-01", "taken_source": "created" }), &[]),
            (json!({ "taken": "2020-01-01T17:00:00Z", "taken_source": "utc" }), &[]),
            (
                json!({ "taken": "2022-01-01", "taken_source": "utc", "evidence.notes": ["people=1"] }),
                &["taken", "people"],
            ),
            (json!({ "taken": "2019-01-01", "taken_source": "guessed" }), &[]),
            (
                json!({ "taken": "2020-01-01T10:00:00.7Z", "has_place": true }),
                &["taken", "place"],
            ),
            (
                json!({ "keywords": ["c"], "rating": 5, "caption": "x", "traits": ["film"] }),
                &["keywords", "rating", "caption", "film"],
            ),
        ] {
            assert_eq!(extras(File(&of(copy)), File(&kept), false), expected);
        }
    }
}
