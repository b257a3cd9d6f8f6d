//! A picture whose copies are looked for, or that may be one. Pure.

use bytes::Bytes;
use omma_common::duplicates::File;
use omma_common::duplicates::relation::{is_copy, reversed};
use omma_common::duplicates::state::MATCHED;
use omma_common::file_attributes::{Attributes, SOURCE, TAKEN};
use omma_common::ids::FieldId;
use omma_common::schema::built_in::{FILE, MATCHES, THUMBNAIL};
use omma_common::schema::values::{self, Values};
use omma_common::vector::to_bytes;
use omma_proto::internal::v1::GroupImage;
use omma_proto::v1::{DuplicateKind, Relation};

/// Pictures that were taken up to this many seconds apart are shots of a burst, however alike they look. So are all that one camera
/// took at different times.
const BURST_SECONDS: u64 = 60;

/// See `Match.identity`.
pub(super) type Identity = [u8; 16];

/// What a comparison needs of a picture.
#[derive(Debug, Clone, Default)]
pub(crate) struct Subject {
    /// The image that has it; empty if it is not of the collection.
    pub(crate) id: String,
    pub(super) identity: Identity,
    /// It is a picture, and not just an embedding.
    pub(super) has_digest: bool,
    /// Packed; empty if the image lacks the field.
    pub(super) embedding: Bytes,
    /// May be empty.
    pub(super) thumbnail: Bytes,
    /// Grouping finds it, even if no match of another image names it.
    pub(super) has_matches: bool,
    /// Those of its file's attributes that tell shots apart.
    shot: Attributes,
}

impl Subject {
    /// The image with these `values`. The embeddings of `field` name its candidates.
    pub(crate) fn new(id: &str, digest: &[u8], values: &Values, field: FieldId) -> Self {
        let embedding = values::whole_embedding(values, field)
            .map(|whole| to_bytes(&whole))
            .unwrap_or_default();
        let thumbnail = values.get(&THUMBNAIL).cloned().unwrap_or_default();
        let mut shot = values::attributes_value(values, FILE).attributes;
        // Images that have neither are not identical.
        let hash = || {
            blake3::hash(if embedding.is_empty() {
                id.as_bytes()
            } else {
                &embedding
            })
        };
        let identity = digest
            .first_chunk()
            .copied()
            .or_else(|| hash().as_bytes().first_chunk().copied());
        shot.retain(|name, _| [TAKEN, SOURCE, "camera", "exposure", "format"].contains(&name.as_str()));
        let has_matches = values::attributes_value(values, MATCHES)
            .attributes
            .contains_key(MATCHED);
        Self {
            id: id.to_owned(),
            identity: identity.unwrap_or_default(),
            has_digest: !digest.is_empty(),
            embedding,
            thumbnail,
            has_matches,
            shot,
        }
    }

    pub(crate) fn of(image: &GroupImage, field: FieldId) -> Self {
        Self::new(&image.id, &image.content_digest, &image.values, field)
    }

    /// Corrects what the thumbnails of two pictures show by what their files know.
    pub(super) fn corrected(&self, other: &Self, relation: Relation) -> Relation {
        let files = [File(&self.shot), File(&other.shot)];
        let are = |format| files.map(|file| file.text("format") == Some(format));
        let kind = match is_copy(relation.kind()) {
            true if are("DICOM") == [true; 2] || are_other_shots(files) => DuplicateKind::SimilarShot,
            true if are("RAW")[0] != are("RAW")[1] => DuplicateKind::RawPair,
            _ => return relation,
        };
        Relation {
            kind: kind.into(),
            is_whole: false,
            r#box: None,
            ..relation
        }
    }
}

fn are_other_shots(files: [File<'_>; 2]) -> bool {
    let [Some(one), Some(other)] = files.map(|file| file.taken().filter(|_| file.text(SOURCE).is_none())) else {
        return false;
    };
    let are_equal = |name| {
        files[0]
            .text(name)
            .zip(files[1].text(name))
            .map(|(one, other)| one == other)
    };
    match one.seconds.abs_diff(other.seconds) {
        // Many programs drop the fraction of a second.
        0 => (one.nanos != other.nanos && one.nanos.min(other.nanos) > 0) || are_equal("exposure") == Some(false),
        apart => apart <= BURST_SECONDS || are_equal("camera") == Some(true),
    }
}

/// How the picture `of` relates to the picture `to`, from the relation that a `Match` has.
pub(super) fn seen_from(of: Identity, to: Identity, stored: &Relation) -> Relation {
    if of <= to { stored.clone() } else { reversed(stored) }
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    #[test]
    fn bursts_and_raw_files_are_no_copies() {
        let of = |file: serde_json::Value| {
            let file = omma_common::file_attributes::from_json(file.as_object().unwrap());
            Subject::new("", &[], &[(FILE, values::of_attributes(file, Bytes::new()))].into(), 0)
        };
        let shot = of(json!({ "taken": "2020-01-01T10:00:00.2Z", "camera": "X", "exposure": "f/2.0" }));
        let same = Relation {
            kind: DuplicateKind::SameImage.into(),
            ..Relation::default()
        };
        for (other, expected) in [
            (json!({ "format": "PNG" }), DuplicateKind::SameImage),
            (
                json!({ "taken": "2020-01-01T10:00:00Z", "camera": "X" }),
                DuplicateKind::SameImage,
            ),
            (json!({ "taken": "2020-01-01T11:00:00Z" }), DuplicateKind::SameImage),
            (
                json!({ "taken": "2020-01-01T10:00:09Z", "taken_source": "guessed" }),
                DuplicateKind::SameImage,
            ),
            (json!({ "taken": "2020-01-01T10:00:01Z" }), DuplicateKind::SimilarShot),
            (json!({ "taken": "2020-01-01T10:00:00.6Z" }), DuplicateKind::SimilarShot),
            (
                json!({ "taken": "2020-01-01T10:00:00Z", "exposure": "f/2.0, +1.0 EV" }),
                DuplicateKind::SimilarShot,
            ),
            (
                json!({ "taken": "2020-01-01T11:00:00Z", "camera": "X" }),
                DuplicateKind::SimilarShot,
            ),
            (json!({ "format": "RAW" }), DuplicateKind::RawPair),
        ] {
            assert_eq!(
                shot.corrected(&of(other.clone()), same.clone()).kind(),
                expected,
                "{other}"
            );
        }
    }
}
