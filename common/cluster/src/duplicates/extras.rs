//! Finds the data that would be lost by deleting a duplicate file. Throughout this module, `copy` is the file that may
//! be deleted, and `kept` is the file that stays.
//!
//! The files are compared by their metadata attributes: `taken` is the capture time, `place` is the GPS location, and
//! `traits` lists properties such as `animation`. Metadata may also come from *sidecars*, XMP or JSON files next to the
//! image.

use omma_common::file_attributes::{
    Attributes, METADATA_DIGESTS, SIDECAR_DIGESTS, SOURCE_UTC, TAKEN_SOURCE, differ_only_by_time_zone,
};

use super::FileAttributesView;

/// String attributes that count as lost unless the kept file has the same value.
const STRING_ATTRIBUTES: [&str; 4] = ["title", "caption", "camera", "exposure"];
/// Values of the attribute `traits` for content that duplicate detection cannot see, because it only compares one
/// still image of each file.
const UNCOMPARED_CONTENT: [&str; 6] = [
    "animation",
    "document",
    "video",
    "attachments",
    "transparency",
    "high_depth",
];
/// Coordinates are equal if they differ by at most this many degrees, which is about ten meters.
const COORDINATE_TOLERANCE: f64 = 1e-4;

/// Returns the names of everything that would be lost by removing `copy` and keeping `kept`, sorted and without
/// repetitions.
///
/// `is_identical` says that both files have the same bytes. Their sidecar files may still differ.
pub fn find_extra_data<'a>(
    copy: FileAttributesView<'a>,
    kept: FileAttributesView<'_>,
    is_identical: bool,
) -> Vec<&'a str> {
    let kept_keywords = kept.string_list("keywords");
    let loses_keyword = copy
        .string_list("keywords")
        .iter()
        .any(|keyword| !kept_keywords.contains(keyword));
    let rating = copy.integer("rating").filter(|stars| *stars != 0);
    let checks = [
        ("taken", loses_capture_time(copy, kept)),
        ("place", loses_location(copy, kept)),
        ("keywords", loses_keyword),
        ("rating", rating.is_some() && rating != kept.integer("rating")),
        // A document, such as a PDF, that contains a photo is no substitute for the photo's own file.
        (
            "format",
            kept.has_detected_property("document") && !copy.has_detected_property("document"),
        ),
        // Only one page was compared, so the other pages of a multi-page file may differ.
        ("pages", !is_identical && copy.integer("page").is_some()),
    ];
    let mut lost_names: Vec<&str> = checks
        .into_iter()
        .filter_map(|(name, is_lost)| is_lost.then_some(name))
        .collect();

    for name in STRING_ATTRIBUTES {
        if copy.string(name).is_some() && copy.string(name) != kept.string(name) {
            lost_names.push(name);
        }
    }

    // Two animations, for example, may share only their first frame. Such content therefore counts as lost even if the
    // kept file has the same trait.
    if !is_identical {
        lost_names.extend(
            UNCOMPARED_CONTENT
                .into_iter()
                .filter(|name| copy.has_detected_property(name)),
        );
    }

    // Every other item of metadata is stored only as a hash of its value, in a string of the form `NAME=DIGEST`.
    // Report the name of each item that the kept file lacks, or has with a different value.
    for digest in metadata_digests(copy) {
        if !metadata_digests(kept).any(|kept_digest| kept_digest == digest) {
            lost_names.push(digest.rsplit_once('=').map_or(digest.as_str(), |(name, _)| name));
        }
    }

    lost_names.sort_unstable();
    lost_names.dedup();
    lost_names
}

/// Whether `copy` has a GPS location that [`find_extra_data`] cannot compare, because it was not stored.
///
/// `is_identical` says that the kept file has the same bytes, so that only a sidecar can hold another location.
pub fn has_unknown_location(copy: FileAttributesView<'_>, is_identical: bool) -> bool {
    let is_stored = copy.float("place.latitude").is_some();
    let has_sidecar = copy.0.contains_key(SIDECAR_DIGESTS);
    copy.flag("has_place") && !is_stored && (!is_identical || has_sidecar)
}

/// Counts the items of metadata in `file` that another copy could lack, by comparing `file` with a file that has no
/// metadata. Each keyword counts as an additional item.
pub fn metadata_item_count(file: FileAttributesView<'_>) -> usize {
    let empty = Attributes::new();
    let is_identical = false;
    find_extra_data(file, FileAttributesView(&empty), is_identical).len() + file.string_list("keywords").len()
}

/// Returns the digests of the metadata in the file and in its sidecars. Each has the form `NAME=DIGEST`.
fn metadata_digests(file: FileAttributesView<'_>) -> impl Iterator<Item = &String> {
    file.string_list(METADATA_DIGESTS)
        .iter()
        .chain(file.string_list(SIDECAR_DIGESTS))
}

fn loses_location(copy: FileAttributesView<'_>, kept: FileAttributesView<'_>) -> bool {
    let loses_coordinate = |name| match (copy.float(name), kept.float(name)) {
        (None, _) => false,
        (Some(_), None) => true,
        (Some(copy_degrees), Some(kept_degrees)) => (copy_degrees - kept_degrees).abs() > COORDINATE_TOLERANCE,
    };

    (copy.flag("has_place") && !kept.flag("has_place"))
        || loses_coordinate("place.latitude")
        || loses_coordinate("place.longitude")
}

/// Whether `copy` has a capture time that `kept` lacks. The attribute `TAKEN_SOURCE` says where a time comes from, and
/// is absent for a time from the camera's local clock.
fn loses_capture_time(copy: FileAttributesView<'_>, kept: FileAttributesView<'_>) -> bool {
    let Some(copy_time) = copy.capture_time() else {
        return false;
    };
    let Some(kept_time) = kept.capture_time() else {
        return true;
    };

    // The kept file may record the same moment in local time, so a UTC time is not lost if the two times differ only
    // by a time zone offset.
    if copy.string(TAKEN_SOURCE) == Some(SOURCE_UTC) {
        return !differ_only_by_time_zone(copy_time.seconds, kept_time.seconds);
    }
    // Any other `TAKEN_SOURCE` means that the time is the file's creation time, or a date in its name. Unless such a
    // time is earlier than the kept file's time, it only says when the copy was made.
    if copy.string(TAKEN_SOURCE).is_some() && copy_time.seconds >= kept_time.seconds {
        return false;
    }
    // A date that was guessed from the file name only matters if the kept file's date was guessed too.
    if !copy.has_recorded_date() {
        return !kept.has_recorded_date() && copy_time.seconds != kept_time.seconds;
    }
    // Compare fractions of a second only if the copy records them.
    copy_time.seconds != kept_time.seconds || (copy_time.nanos != 0 && copy_time.nanos != kept_time.nanos)
}

#[cfg(test)]
mod tests {
    use serde_json::{Value, json};

    use super::*;
    use omma_common::file_attributes::from_json;

    #[test]
    fn only_what_the_kept_file_lacks_is_extra() {
        let attributes = |values: Value| from_json(values.as_object().unwrap());
        let kept = attributes(json!({
            "taken": "2020-01-01T10:00:00.5Z", "keywords": ["a", "b"], "rating": 3, "traits": ["video"],
            "evidence.sidecar_notes": ["caption=1"],
        }));

        for (copy, expected) in [
            (
                json!({ "taken": "2020-01-01T10:00:00Z", "keywords": ["b"], "rating": 0, "traits": ["text"] }),
                &[][..],
            ),
            (json!({ "taken": "2021-01-01", "taken_source": "created" }), &[]),
            (json!({ "taken": "2020-01-01T17:00:00Z", "taken_source": "utc" }), &[]),
            (json!({ "taken": "2022-01-01", "taken_source": "utc" }), &["taken"]),
            (json!({ "taken": "2019-01-01", "taken_source": "guessed" }), &[]),
            (
                json!({ "taken": "2020-01-01T10:00:00.7Z", "has_place": true }),
                &["place", "taken"],
            ),
            (json!({ "evidence.notes": ["caption=1"] }), &[]),
            (
                json!({ "evidence.notes": ["caption=2", "people=1"] }),
                &["caption", "people"],
            ),
            (
                json!({ "keywords": ["c"], "rating": 5, "caption": "x", "traits": ["video"] }),
                &["caption", "keywords", "rating", "video"],
            ),
        ] {
            assert_eq!(
                find_extra_data(FileAttributesView(&attributes(copy)), FileAttributesView(&kept), false),
                expected
            );
        }
    }
}
