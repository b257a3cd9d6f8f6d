//! What the matches of a picture say against making it the representative of its group. Pure.

use std::cmp::Reverse;

use omma_common::duplicates::Merits;
use omma_common::duplicates::relation::is_plain;
use omma_proto::v1::{DuplicateKind, Relation};

/// An edited copy is the better one if it has more than so many times the pixels, and has not lost the camera's data.
/// Turning a picture can double them.
const EDITED_PIXELS: u64 = 3;

#[derive(Debug, Clone, Copy, Default)]
pub(super) struct Marks {
    is_cropped: bool,
    is_edited: bool,
    /// The evidence says that another one is its original.
    is_derived: bool,
    /// Of a picture and its mirrored copy, the one with plain copies of its own is more likely the original.
    has_plain_copy: bool,
}

impl Marks {
    /// `relation`: of the picture with the merits `own` to the `other` one.
    pub(super) fn add(&mut self, own: &Merits, other: &Merits, relation: &Relation) {
        // Damage looks like an edit of the whole picture.
        if !other.is_sound {
            return;
        }
        // A photo is not the lesser copy of a small collage that shows it.
        self.is_cropped |= relation.kind() == DuplicateKind::PartOf && !relation.is_whole && own.pixels <= other.pixels;
        let is_far_larger = own.pixels / EDITED_PIXELS > other.pixels && own.has_camera_data >= other.has_camera_data;
        self.is_edited |= relation.is_edited && !relation.other_is_edited && !is_far_larger;
        self.is_derived |= is_plain(relation) && other.reason_over(own).is_some();
        self.has_plain_copy |= is_plain(relation);
    }

    /// Lower for a better representative.
    pub(super) fn rank(self, merits: Merits) -> impl Ord {
        let plainly = (
            merits.is_whole_file,
            merits.pixels,
            merits.has_camera_data,
            merits.is_untouched,
            merits.is_upright,
        );
        let flaws = [!merits.is_sound, self.is_cropped, self.is_edited, self.is_derived];
        (flaws, Reverse((plainly, self.has_plain_copy, merits)))
    }
}
