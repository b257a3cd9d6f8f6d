//! Withdraws the recommendation to keep an image if another copy is just as likely to be the original.
//!
//! The ranking always puts some image first. But between an image and its mirrored or re-saved version, it may rest on
//! nothing more than the encoder settings, which do not reveal the original.

use omma_cluster::duplicates::metadata_item_count;
use omma_proto::v1::{Decision, DuplicateImage, KeepReason, ReviewReason, Verdict};

use super::Candidate;

/// A file with a JPEG quality below this has visible artifacts, so a less compressed copy is the better one to keep.
const MIN_ACCEPTABLE_QUALITY: u8 = 50;

/// Changes the verdict of the best image to `Review` if it ties with another one. `verdicts` is sorted best first.
pub(super) fn mark_for_review(verdicts: &mut [(&Candidate<'_>, DuplicateImage)]) {
    let Some(((best, best_image), others)) = verdicts.split_first_mut() else {
        return;
    };
    // The representative is the image with which all other members of the group were compared. An image that outranks
    // it does so for a reason, such as its metadata.
    let is_representative = best.membership.relation.is_none();
    // A redundant copy is only safe to delete if its replacement is kept. An image that is suggested instead of a
    // smaller copy stays the suggestion too.
    let replaces_a_copy = others.iter().any(|(_, image)| {
        let is_replaced = image.verdict() == Verdict::Redundant || image.reason() == KeepReason::MorePixels;
        is_replaced && image.preferred_id == best_image.id
    });
    if !is_representative || replaces_a_copy || best.decision == Decision::Kept {
        return;
    }

    for (other, image) in others {
        if image.preferred_id == best_image.id && is_inconclusive(image) && is_equally_plausible(other, best) {
            image.preferred_id.clear();
            best_image.set_verdict(Verdict::Review);
            best_image.set_review_reason(ReviewReason::Ambiguous);
        }
    }
}

/// Returns whether `image` differs from its preferred copy in a way that does not show which of them came first.
fn is_inconclusive(image: &DuplicateImage) -> bool {
    image.reason() == KeepReason::Unspecified
        && matches!(
            image.review_reason(),
            ReviewReason::Edited | ReviewReason::Ambiguous | ReviewReason::FineDetail
        )
}

/// Returns whether the file of `other` is at least as likely to be the original as the file of `best`. The signs of
/// an original are compared in order of importance, and the first difference decides.
fn is_equally_plausible(other: &Candidate<'_>, best: &Candidate<'_>) -> bool {
    let signs_of_original = |candidate: &Candidate<'_>| {
        (
            candidate.quality.is_whole_file,
            candidate.quality.pixel_count,
            candidate.quality.has_camera_data,
            candidate.quality.is_unedited,
            candidate.quality.has_orientation,
            metadata_item_count(candidate.file()),
            candidate.quality.jpeg_quality.min(MIN_ACCEPTABLE_QUALITY),
        )
    };
    other.is_available() && signs_of_original(other) >= signs_of_original(best)
}
