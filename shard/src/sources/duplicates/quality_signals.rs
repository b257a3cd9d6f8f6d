//! Ranks the images of a duplicate group by how likely each is the original. The best image becomes the group's
//! representative: the image with which all other members are compared.

use std::cmp::Reverse;

use omma_cluster::duplicates::FileQuality;
use omma_cluster::duplicates::relation::is_unedited_copy;
use omma_proto::v1::{DuplicateKind, Relation};

/// An edited copy normally ranks below the unedited image. This penalty is waived if the copy has more than this many
/// times as many pixels, and has not lost the camera metadata. The ratio exceeds 2 because rotating an image can double
/// its pixel count.
const MIN_PIXEL_RATIO_TO_IGNORE_EDITS: u64 = 3;

/// The evidence about whether an image is the original, collected from its comparisons with its duplicates.
///
/// An *unedited copy* is a duplicate that differs from the image only in size and compression.
#[derive(Debug, Clone, Copy, Default)]
pub(super) struct QualitySignals {
    is_cropped: bool,
    is_edited: bool,
    /// Whether an unedited copy has an advantage, because this image is smaller, upscaled or damaged.
    is_inferior: bool,
    /// Whether the image has an unedited copy. Comparing an image with its mirrored version cannot show which is the
    /// original, so the one that has such a copy is preferred.
    has_unedited_copy: bool,
}

impl QualitySignals {
    /// Records the comparison with one duplicate. `quality` describes this image's file, and `other_quality` the
    /// duplicate's. `relation` says how this image relates to the duplicate.
    pub(super) fn add(&mut self, quality: &FileQuality, other_quality: &FileQuality, relation: &Relation) {
        // Ignore a damaged file, because its damage would be mistaken for an edit.
        if !other_quality.is_intact {
            return;
        }

        // This image counts as cropped if it is contained in the duplicate, unless it has more pixels than the
        // duplicate. That exception keeps a photo from ranking below a small collage that contains it.
        // `PartOf` covers both directions. `is_whole` is set if this image is the one that contains the other.
        let is_part = relation.kind() == DuplicateKind::PartOf && !relation.is_whole;
        self.is_cropped |= is_part && quality.pixel_count <= other_quality.pixel_count;

        let has_lost_camera_data = other_quality.has_camera_data && !quality.has_camera_data;
        let is_far_larger = quality.pixel_count / MIN_PIXEL_RATIO_TO_IGNORE_EDITS > other_quality.pixel_count;
        let ignores_edits = is_far_larger && !has_lost_camera_data;
        self.is_edited |= relation.is_edited && !relation.other_is_edited && !ignores_edits;

        self.is_inferior |= is_unedited_copy(relation) && other_quality.advantage_over(quality).is_some();
        self.has_unedited_copy |= is_unedited_copy(relation);
    }

    /// Returns a sort key that is lower for a better representative. The criteria are compared lexicographically, so
    /// they are listed in order of importance.
    pub(super) fn rank(self, quality: FileQuality) -> impl Ord {
        let drawbacks = [!quality.is_intact, self.is_cropped, self.is_edited, self.is_inferior];
        let signs_of_original = (
            // False for a page of a document or a frame of a video.
            quality.is_whole_file,
            quality.pixel_count,
            quality.has_camera_data,
            quality.is_unedited,
            quality.has_orientation,
            self.has_unedited_copy,
        );
        (drawbacks, Reverse((signs_of_original, quality)))
    }
}
