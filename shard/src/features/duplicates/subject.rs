//! The data that duplicate detection needs about an image.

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

/// Photos taken up to this many seconds apart are separate shots of a burst, no matter how similar they look. Photos
/// that the same camera took at different times are always separate shots.
const BURST_SECONDS: u64 = 60;

/// A 16-byte digest of an image's content. Identical images have the same identity.
pub(super) type Identity = [u8; 16];

/// An image whose duplicates are being searched, or a candidate for being a duplicate.
#[derive(Debug, Clone, Default)]
pub(crate) struct Subject {
    /// The image ID. Empty if the image is not stored in the searched collection.
    pub(crate) id: String,
    pub(super) identity: Identity,
    /// Whether the image was stored with an image file, rather than only with an embedding.
    pub(super) has_digest: bool,
    /// The encoded embedding. Empty if the image has no value for the field.
    pub(super) embedding: Bytes,
    /// The thumbnail. Empty if the image has none.
    pub(super) thumbnail: Bytes,
    /// Whether the image has stored matches. Grouping then finds it even if no other image refers to it.
    pub(super) has_matches: bool,
    /// The file metadata that distinguishes separate shots.
    shot_metadata: Attributes,
}

impl Subject {
    /// Creates a subject from an image's field values. `field` is the vector field that is searched for candidates.
    pub(crate) fn new(id: &str, digest: &[u8], values: &Values, field: FieldId) -> Self {
        let embedding = values::whole_embedding(values, field)
            .map(|whole| to_bytes(&whole))
            .unwrap_or_default();
        let thumbnail = values.get(&THUMBNAIL).cloned().unwrap_or_default();

        // Without a content digest, hash the embedding. Without either, hash the ID, which makes the identity unique.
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

        let mut shot_metadata = values::attributes_value(values, FILE).attributes;
        shot_metadata.retain(|name, _| [TAKEN, SOURCE, "camera", "exposure", "format"].contains(&name.as_str()));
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
            shot_metadata,
        }
    }

    pub(crate) fn from_image(image: &GroupImage, field: FieldId) -> Self {
        Self::new(&image.id, &image.content_digest, &image.values, field)
    }

    /// Refines a relation between two thumbnails using file metadata. Burst shots, DICOM slices and RAW+JPEG pairs can
    /// look identical, but are not redundant.
    pub(super) fn refine_relation(&self, other: &Self, relation: Relation) -> Relation {
        if !is_copy(relation.kind()) {
            return relation;
        }

        let files = [File(&self.shot_metadata), File(&other.shot_metadata)];
        let count_format = |format| files.iter().filter(|file| file.text("format") == Some(format)).count();
        let kind = if count_format("DICOM") == 2 || are_separate_shots(files) {
            DuplicateKind::SimilarShot
        } else if count_format("RAW") == 1 {
            DuplicateKind::RawPair
        } else {
            return relation;
        };
        Relation {
            kind: kind.into(),
            is_whole: false,
            r#box: None,
            ..relation
        }
    }
}

/// Returns whether the capture times and camera settings show that two files are separate shots.
fn are_separate_shots(files: [File<'_>; 2]) -> bool {
    let [Some(first), Some(second)] = files.map(|file| file.taken().filter(|_| file.text(SOURCE).is_none())) else {
        return false;
    };
    let are_equal = |name| {
        files[0]
            .text(name)
            .zip(files[1].text(name))
            .map(|(first, second)| first == second)
    };
    match first.seconds.abs_diff(second.seconds) {
        // Many programs drop the fraction of a second.
        0 => (first.nanos != second.nanos && first.nanos.min(second.nanos) > 0) || are_equal("exposure") == Some(false),
        seconds => seconds <= BURST_SECONDS || are_equal("camera") == Some(true),
    }
}

/// Returns the relation of `from` to `to`, given the `stored` relation of the lower identity to the higher one.
pub(super) fn directed_relation(from: Identity, to: Identity, stored: &Relation) -> Relation {
    if from <= to { stored.clone() } else { reversed(stored) }
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    #[test]
    fn burst_shots_and_raw_pairs_are_not_duplicates() {
        let subject_with = |file: serde_json::Value| {
            let file = omma_common::file_attributes::from_json(file.as_object().unwrap());
            Subject::new(
                "",
                &[],
                &[(FILE, values::encode_attributes(file, Bytes::new()))].into(),
                0,
            )
        };
        let shot = subject_with(json!({ "taken": "2020-01-01T10:00:00.2Z", "camera": "X", "exposure": "f/2.0" }));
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
                shot.refine_relation(&subject_with(other.clone()), same.clone()).kind(),
                expected,
                "{other}"
            );
        }
    }
}
