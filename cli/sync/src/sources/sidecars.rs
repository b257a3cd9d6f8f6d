//! Finds and reads the files that describe a picture beside it: XMP, and the JSON of Google Takeout.

use std::io::Read;
use std::path::{Path, PathBuf};

use omma_client::attributes::strings;
use omma_common::duplicates::File;
use omma_common::file_attributes::{SIDECAR_NOTES, SOURCE, TAKEN, UTC, add, from_json};
use omma_decode::{DIGESTS_ATTRIBUTE, FileMetadata, MetadataDigests, location_metadata, read_xmp};
use serde_json::Value;

use crate::attributes::Attributes;
use crate::kind::extension;

/// Most bytes that are read of a sidecar.
pub(super) const MAX_BYTES: u64 = 1 << 20;
/// Takeout cuts names to so many characters, before the number of a copy and the extension.
const TAKEOUT_CHARACTERS: usize = 46;
const SUPPLEMENT: &str = ".supplemental-metadata";

/// What Takeout adds to the name of an edited picture, in the language of its owner.
const EDITED: [&str; 16] = [
    "-edited",
    "-bearbeitet",
    "-modifié",
    "-editado",
    "-ha editado",
    "-modificato",
    "-bewerkt",
    "-edytowane",
    "-redigerad",
    "-redigeret",
    "-redigert",
    "-muokattu",
    "-upraveno",
    "-измененный",
    "-編集済み",
    "-已修改",
];

pub(super) fn may_be_one(name: &Path) -> bool {
    ["xmp", "json"].contains(&extension(name).as_str())
}

/// The paths that the sidecars of a picture may have. Later ones win.
pub(crate) fn candidates(picture: &Path) -> Vec<PathBuf> {
    let name = picture.file_name().unwrap_or_default().to_string_lossy();
    let (stem, extension) = name.split_at(name.rfind('.').unwrap_or(name.len()));
    // The sidecar of "a(1).jpg" is "a.jpg(1).json", and an edited picture shares that of its original.
    let (original, number) = stem.split_at(stem.rfind('(').filter(|_| stem.ends_with(')')).unwrap_or(stem.len()));
    let original = EDITED
        .iter()
        .find_map(|suffix| original.strip_suffix(suffix))
        .unwrap_or(original);
    let mut originals = vec![(original, number), (stem, "")];
    originals.dedup();
    let takeout = originals.iter().flat_map(|(original, number)| {
        // A picture that was uploaded without an extension has got one, and its sidecar has not.
        [("", ""), ("", SUPPLEMENT), (extension, ""), (extension, SUPPLEMENT)].map(|(extension, suffix)| {
            let start: String = format!("{original}{extension}{suffix}")
                .chars()
                .take(TAKEOUT_CHARACTERS)
                .collect();
            format!("{start}{number}.json")
        })
    });
    // These are exact also if the name is no UTF-8.
    let whole = ["XMP", "xmp"].map(|end| picture.with_added_extension(end));
    let xmp = ["XMP", "xmp"]
        .map(|end| picture.with_extension(end))
        .into_iter()
        .chain(whole);
    let json = picture.to_str().is_none().then(|| picture.with_added_extension("json"));
    takeout
        .map(|name| picture.with_file_name(name))
        .chain(json)
        .chain(xmp)
        .collect()
}

/// What the sidecars say. One that cannot be read says nothing. Blocks.
pub(crate) fn read(paths: &[PathBuf]) -> Attributes {
    let read = |path: &PathBuf| {
        let mut bytes = Vec::new();
        std::fs::File::open(path)
            .ok()?
            .take(MAX_BYTES)
            .read_to_end(&mut bytes)
            .ok()?;
        parse(path, &bytes)
    };
    merged(paths.iter().filter_map(read))
}

/// Later ones win, unless they know less well when the picture was taken.
pub(crate) fn merged(all: impl IntoIterator<Item = Attributes>) -> Attributes {
    all.into_iter().fold(Attributes::new(), |mut known, more| {
        let notes = [File(&known).texts(SIDECAR_NOTES), File(&more).texts(SIDECAR_NOTES)].concat();
        add(&mut known, more);
        known.extend((!notes.is_empty()).then(|| (SIDECAR_NOTES.to_owned(), strings(notes))));
        known
    })
}

/// `None` if it is no sidecar.
pub(super) fn parse(name: &Path, bytes: &[u8]) -> Option<Attributes> {
    let mut facts = match extension(name).as_str() {
        "xmp" => read_xmp(bytes),
        "json" => takeout(&serde_json::from_slice(bytes).ok()?)?,
        _ => return None,
    };
    // It names the program that wrote the sidecar, which has not touched the picture.
    facts.remove("software");
    let notes = facts.remove(DIGESTS_ATTRIBUTE);
    facts.extend(notes.map(|notes| (SIDECAR_NOTES.to_owned(), notes)));
    Some(from_json(&facts))
}

fn takeout(json: &Value) -> Option<FileMetadata> {
    let seconds = &json.get("photoTakenTime")?["timestamp"];
    let seconds = seconds
        .as_i64()
        .or_else(|| seconds.as_str()?.parse().ok())
        .filter(|seconds| *seconds != 0);
    let caption = json["description"]
        .as_str()
        .map(str::trim)
        .filter(|text| !text.is_empty());
    let facts = [
        (TAKEN, seconds.into()),
        (SOURCE, UTC.into()),
        ("caption", caption.into()),
    ];
    let mut facts = FileMetadata::from_iter(facts.map(|(name, value): (&str, Value)| (name.to_owned(), value)));
    for name in ["geoDataExif", "geoData"] {
        facts.extend(location_metadata(
            json[name]["latitude"].as_f64(),
            json[name]["longitude"].as_f64(),
        ));
    }
    let mut notes = MetadataDigests::default();
    for name in ["people", "favorited", "sharedAlbumComments"]
        .into_iter()
        .filter(|name| !matches!(json[name], Value::Null | Value::Bool(false)))
    {
        notes.add(name, json[name].to_string().as_bytes());
    }
    facts.extend(notes.into_metadata());
    Some(facts)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn sidecars_are_found_under_the_names_that_programs_give_them() {
        for (picture, sidecar) in [
            ("a.CR3", "a.xmp"),
            ("a.jpg", "a.jpg.xmp"),
            ("a.jpg", "a.jpg.json"),
            ("a(1).jpg", "a.jpg.supplemental-metadata(1).json"),
            ("a (1).jpg", "a (1).jpg.json"),
            ("a-edited.jpg", "a.jpg.json"),
            ("a-bearbeitet(1).jpg", "a.jpg(1).json"),
            ("a.jpg", "a.supplemental-metadata.json"),
            (
                "PXL_20240501_123000123.PORTRAIT.jpg",
                "PXL_20240501_123000123.PORTRAIT.jpg.supplement.json",
            ),
        ] {
            let folder = Path::new("x");
            assert!(
                candidates(&folder.join(picture)).contains(&folder.join(sidecar)),
                "{picture}"
            );
        }
        assert!(!candidates(Path::new("a(1).jpg")).contains(&"a.jpg.json".into()));
    }

    #[test]
    fn only_takeouts_json_is_a_sidecar() {
        let names =
            |json: &str| parse(Path::new("a.json"), json.as_bytes()).map(|all| all.into_keys().collect::<Vec<_>>());
        let taken = r#"{"photoTakenTime": {"timestamp": "1714566600"}, "geoData": {"latitude": 0.0, "longitude": 0.0}"#;
        assert_eq!(names(&format!("{taken}}}")).unwrap(), ["taken", "taken_source"]);
        let with_place = format!(r#"{taken}, "geoDataExif": {{"latitude": 48.1, "longitude": 11}}}}"#);
        assert_eq!(
            names(&with_place).unwrap(),
            [
                "has_place",
                "place.latitude",
                "place.longitude",
                "taken",
                "taken_source"
            ]
        );
        assert_eq!([names(r#"{"caption": "a"}"#), names("[")], [None, None]);
    }
}
