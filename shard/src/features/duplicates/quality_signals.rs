//! Ranks images as potential group representatives, using the evidence in their matches.

use std::cmp::Reverse;

use omma_common::duplicates::FileQuality;
use omma_common::duplicates::relation::is_plain_copy;
use omma_proto::v1::{DuplicateKind, Relation};

/// An edited copy is still preferred if it has more than this many times the pixels, and has not lost the camera data.
/// Rotating an image can double its pixels.
const EDITED_PIXEL_RATIO: u64 = 3;

/// The evidence from an image's matches about whether it is the original.
#[derive(Debug, Clone, Copy, Default)]
pub(super) struct QualitySignals {
    is_cropped: bool,
    is_edited: bool,
    /// An unaltered copy is clearly better: this image is downscaled, upscaled or damaged.
    is_inferior: bool,
    /// Between an image and its mirrored copy, the one that has unaltered copies is more likely the original.
    has_plain_copy: bool,
}

impl QualitySignals {
    /// Records one match. `relation` says how the image with this `quality` relates to the `other` one.
    pub(super) fn add(&mut self, quality: &FileQuality, other: &FileQuality, relation: &Relation) {
        // Damage looks like an edit of the whole image.
        if !other.is_intact {
            return;
        }

        // A photo is not considered a crop of a smaller collage that contains it.
        let is_part = relation.kind() == DuplicateKind::PartOf && !relation.is_whole;
        self.is_cropped |= is_part && quality.pixels <= other.pixels;

        let is_far_larger =
            quality.pixels / EDITED_PIXEL_RATIO > other.pixels && quality.has_camera_data >= other.has_camera_data;
        self.is_edited |= relation.is_edited && !relation.other_is_edited && !is_far_larger;

        self.is_inferior |= is_plain_copy(relation) && other.advantage_over(quality).is_some();
        self.has_plain_copy |= is_plain_copy(relation);
    }

    /// Returns a key that is lower for a better representative.
    pub(super) fn rank(self, quality: FileQuality) -> impl Ord {
        let drawbacks = [!quality.is_intact, self.is_cropped, self.is_edited, self.is_inferior];
        let signs_of_original = (
            quality.is_whole_file,
            quality.pixels,
            quality.has_camera_data,
            quality.is_unedited,
            quality.has_orientation,
            self.has_plain_copy,
        );
        (drawbacks, Reverse((signs_of_original, quality)))
    }
}
