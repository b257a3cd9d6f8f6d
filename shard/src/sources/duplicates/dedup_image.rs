//! The data that duplicate detection needs about an image.
//!
//! A [`Relation`] describes how one image relates to another, for example as a resized copy or a crop. *Separate shots*
//! are different photos that may look the same, and must not be treated as copies.

use bytes::Bytes;
use omma_cluster::duplicates::FileAttributesView;
use omma_cluster::duplicates::relation::{is_copy, reversed};
use omma_cluster::duplicates::state::HAS_MATCHES_ATTRIBUTE;
use omma_cluster::file_parts::file_key;
use omma_cluster::schema::built_in::{DUPLICATE_MATCHES, FILE_ATTRIBUTES, THUMBNAIL};
use omma_cluster::schema::values::{self, Values};
use omma_common::file_attributes::{Attributes, PAGE_TEXT, TAKEN_ATTRIBUTE, TAKEN_SOURCE};
use omma_common::frames::PAGE;
use omma_common::ids::{FieldId, file_of, namespace_prefix};
use omma_common::vector::to_bytes;
use omma_proto::v1::{DuplicateKind, Relation};
use omma_proto_internal::v1::GroupImage;

/// Photos taken up to this many seconds apart are separate shots of a burst, no matter how similar they look. Photos
/// that the same camera took at different times are always separate shots.
const BURST_SECONDS: u64 = 60;

/// A 16-byte hash of an image's content, which is equal for identical images.
pub(super) type ContentHash = [u8; 16];

/// An image whose duplicates are being searched, or a candidate for being a duplicate.
#[derive(Debug, Clone, Default)]
pub(crate) struct DedupImage {
    /// The image ID. Empty if the image is not stored in the searched collection.
    pub(crate) id: String,
    /// The ID prefix of the image's namespace, in case that the searched collection has namespaces. `None` if the image
    /// has no owner, like a file that is only a query. It is then compared with the images of all namespaces.
    pub(crate) namespace: Option<String>,
    pub(super) content_hash: ContentHash,
    /// Whether the image was stored with an image file, rather than only with an embedding.
    pub(super) has_image_file: bool,
    /// The encoded embedding. Empty if the image has no value in the vector field that is searched for candidates.
    pub(super) embedding: Bytes,
    /// The thumbnail. Empty if the image has none.
    pub(super) thumbnail: Bytes,
    /// Whether a duplicate detection job has found and stored related images for this image.
    pub(super) has_matches: bool,
    /// Whether the image is an animation, and its other frames are not searched for.
    pub(super) has_unseen_frames: bool,
    /// Whether the image is one of the further frames of an animation.
    pub(super) is_frame: bool,
    /// Whether the image is numbered as a page or frame. The ID of a first page does not show that.
    has_page_number: bool,
    /// The file metadata that distinguishes separate shots.
    shot_metadata: Attributes,
}

impl DedupImage {
    /// Extracts the data from an image's field values. `field` is the vector field that is searched for candidates.
    pub(crate) fn new(id: &str, digest: &[u8], values: &Values, field: FieldId) -> Self {
        let embedding = values::whole_image_embedding(values, field)
            .map(|whole| to_bytes(&whole))
            .unwrap_or_default();
        let thumbnail = values.get(&THUMBNAIL).cloned().unwrap_or_default();

        // Normally, the content hash is a prefix of the image file's digest. An image without a file is hashed by its
        // embedding. If it has no embedding either, it is hashed by its ID, and is thus identical to no other image.
        let fallback_hash = || {
            blake3::hash(if embedding.is_empty() {
                id.as_bytes()
            } else {
                &embedding
            })
        };
        let content_hash = digest
            .first_chunk()
            .copied()
            .or_else(|| fallback_hash().as_bytes().first_chunk().copied());

        let mut shot_metadata = values::decode_attributes(values, FILE_ATTRIBUTES).attributes;
        let has_unseen_frames = is_animation(&shot_metadata);
        let has_page_number = shot_metadata.contains_key(PAGE);
        shot_metadata
            .retain(|name, _| [TAKEN_ATTRIBUTE, TAKEN_SOURCE, "camera", "exposure", "format"].contains(&name.as_str()));
        let has_matches = values::decode_attributes(values, DUPLICATE_MATCHES)
            .attributes
            .contains_key(HAS_MATCHES_ATTRIBUTE);
        Self {
            id: id.to_owned(),
            namespace: (!id.is_empty()).then(|| namespace_prefix(id).to_owned()),
            content_hash: content_hash.unwrap_or_default(),
            has_image_file: !digest.is_empty(),
            embedding,
            thumbnail,
            has_matches,
            has_unseen_frames,
            is_frame: false,
            has_page_number,
            shot_metadata,
        }
    }

    pub(crate) fn from_image(image: &GroupImage, field: FieldId) -> Self {
        Self::new(&image.id, &image.content_digest, &image.values, field)
    }

    /// Returns the query for one frame of an animation that is not stored.
    pub(super) fn from_frame(thumbnail: Bytes) -> Self {
        // No file has this hash, so that the animation is never reported as identical to a still image.
        let hash = blake3::derive_key("omma animation frame", &thumbnail);
        Self {
            content_hash: hash.first_chunk().copied().unwrap_or_default(),
            has_image_file: true,
            is_frame: true,
            thumbnail,
            ..Self::default()
        }
    }

    /// Returns the ID of the stored video or document that this image is a frame or page of.
    pub(super) fn file_id(&self) -> Option<&str> {
        let file = file_of(&self.id);
        (!file.is_empty() && (self.has_page_number || file != self.id)).then_some(file)
    }

    /// Whether a search for this image may miss duplicates, because a part of the image is not available.
    pub(super) fn lacks_input(&self) -> bool {
        self.thumbnail.is_empty() || self.embedding.is_empty() || self.has_unseen_frames
    }

    /// Refines a relation between two thumbnails using file metadata. Burst shots, DICOM slices and RAW+JPEG pairs can
    /// look identical, but are not redundant.
    pub(super) fn refine_relation(&self, other: &Self, relation: Relation) -> Relation {
        if !is_copy(relation.kind()) {
            return relation;
        }

        let files = [
            FileAttributesView(&self.shot_metadata),
            FileAttributesView(&other.shot_metadata),
        ];
        let count_format = |format| {
            files
                .iter()
                .filter(|file| file.string("format") == Some(format))
                .count()
        };
        let kind = if count_format("DICOM") == 2 || are_separate_shots(files) {
            DuplicateKind::SimilarShot
        } else if count_format("RAW") == 1 {
            DuplicateKind::RawPair
        } else {
            return relation;
        };
        Relation {
            kind: kind.into(),
            // These two fields describe how one image contains the other, which does not apply to the new kind.
            is_whole: false,
            r#box: None,
            ..relation
        }
    }
}

/// Whether these file attributes describe an animation.
pub(crate) fn is_animation(file_attributes: &Attributes) -> bool {
    FileAttributesView(file_attributes).has_detected_property("animation")
}

/// Returns a hash of a page's text layer, without white space. Thumbnails are too small to show that words differ.
pub(super) fn text_hash(file_attributes: &Attributes) -> Option<u64> {
    let text = FileAttributesView(file_attributes).string(PAGE_TEXT)?;
    Some(file_key(&text.split_whitespace().collect::<String>()))
}

/// Returns whether the capture times and camera settings show that two files are separate shots.
fn are_separate_shots(files: [FileAttributesView<'_>; 2]) -> bool {
    // Only capture times from the camera's own clock are comparable. The attribute `taken_source` is set if the time
    // came from anywhere else, so ignore the time of a file that has this attribute.
    let camera_timestamps = files.map(|file| file.capture_time().filter(|_| file.string(TAKEN_SOURCE).is_none()));
    let [Some(first), Some(second)] = camera_timestamps else {
        return false;
    };
    // Returns `None` if either file lacks the attribute.
    let attribute_is_equal = |name| {
        files[0]
            .string(name)
            .zip(files[1].string(name))
            .map(|(first, second)| first == second)
    };
    match first.seconds.abs_diff(second.seconds) {
        0 => {
            // Many programs drop the fraction of a second, so a fraction of zero proves nothing.
            let fractions_differ = first.nanos != second.nanos && first.nanos.min(second.nanos) > 0;
            fractions_differ || attribute_is_equal("exposure") == Some(false)
        }
        seconds => seconds <= BURST_SECONDS || attribute_is_equal("camera") == Some(true),
    }
}

/// Returns how the image `from` relates to the image `to`.
///
/// Relations are directional ("A is a crop of B"), and are always stored from the point of view of the image with the
/// smaller hash. `stored_relation` is therefore reversed if `from` is the larger hash.
pub(super) fn directed_relation(from: ContentHash, to: ContentHash, stored_relation: &Relation) -> Relation {
    if from <= to {
        stored_relation.clone()
    } else {
        reversed(stored_relation)
    }
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    #[test]
    fn burst_shots_and_raw_pairs_are_not_duplicates() {
        let image_with = |file: serde_json::Value| {
            let file = omma_common::file_attributes::from_json(file.as_object().unwrap());
            DedupImage::new(
                "",
                &[],
                &[(FILE_ATTRIBUTES, values::encode_attributes(file, Bytes::new()))].into(),
                0,
            )
        };
        let shot = image_with(json!({ "taken": "2020-01-01T10:00:00.2Z", "camera": "X", "exposure": "f/2.0" }));
        let same_image_relation = Relation {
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
                shot.refine_relation(&image_with(other.clone()), same_image_relation.clone())
                    .kind(),
                expected,
                "{other}"
            );
        }
    }
}
