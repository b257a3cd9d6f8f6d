//! Decides whether deleting a copy would lose anything, if it differs from a kept image only in size and compression.

use omma_common::duplicates::{File, description_count, extras};
use omma_common::file_attributes::{BOXES, FILE_DIGEST, LINK, MISSING};
use omma_proto::v1::{Decision, DuplicateImage, KeepReason, ReviewReason, Verdict};

use super::Candidate;

/// The attributes that only locate a frame in its video, or a file in its archive.
const LOCATOR_ATTRIBUTES: [&str; 3] = ["video", "second", "archive"];

/// Returns the verdict that a copy of `kept` needs a review.
pub(super) fn review(kept: &Candidate<'_>, reason: ReviewReason) -> DuplicateImage {
    DuplicateImage {
        verdict: Verdict::Review.into(),
        review_reason: reason.into(),
        preferred_id: kept.member.id.clone(),
        ..DuplicateImage::default()
    }
}

/// Returns the verdict for `copy`, assuming that `kept` is not deleted.
pub(super) fn compare(copy: &Candidate<'_>, kept: &Candidate<'_>) -> DuplicateImage {
    let is_identical = has_identical_content(copy, kept);
    let has_same_pixels = is_identical || kept.quality.has_same_pixels(&copy.quality);
    let losses = losses(copy, kept, is_identical);

    let is_link = copy.shares_file || copy.file().flag(LINK);
    let mut image = if is_link && !copy.file().flag(MISSING) {
        review(kept, ReviewReason::SameFile)
    } else if !has_same_pixels && may_be_edited(copy, kept) {
        review(kept, ReviewReason::Edited)
    } else if !losses.is_empty() {
        DuplicateImage {
            extras: losses,
            ..review(kept, ReviewReason::ExtraData)
        }
    } else if !has_same_pixels && (has_fine_detail(copy.file()) || has_fine_detail(kept.file())) {
        review(kept, ReviewReason::FineDetail)
    } else if !is_identical && !kept.quality.is_intact {
        review(kept, ReviewReason::LastCopy)
    } else if !is_identical && !kept.quality.replaces(&copy.quality) {
        review(kept, ReviewReason::Ambiguous)
    } else {
        DuplicateImage {
            verdict: Verdict::Redundant.into(),
            preferred_id: kept.member.id.clone(),
            ..DuplicateImage::default()
        }
    };

    image.set_reason(if has_same_pixels {
        preference_among_equals(copy, kept)
    } else {
        kept.quality.advantage_over(&copy.quality).unwrap_or_default()
    });
    image
}

/// Whether one of the two may be somebody's edit of the other.
///
/// Not all editors are known, so a copy that still has its capture time counts as edited if it names any other
/// software.
fn may_be_edited(copy: &Candidate<'_>, kept: &Candidate<'_>) -> bool {
    let software = copy.file().text("software");
    let has_other_software =
        software != kept.file().text("software") && (software.is_some() || kept.file().names_editor());

    (copy.file().has_date() && has_other_software) || copy.quality.has_different_colors(&kept.quality)
}

/// Whether differences that are too small for a thumbnail may matter.
fn has_fine_detail(file: File<'_>) -> bool {
    file.has_trait("text") || file.text("format") == Some("DICOM")
}

/// Whether both images are the same part of files with the same bytes.
fn has_identical_content(copy: &Candidate<'_>, kept: &Candidate<'_>) -> bool {
    let is_equal = |name: &str| copy.member.file_attributes.get(name) == kept.member.file_attributes.get(name);
    let is_part = |candidate: &Candidate<'_>| candidate.file().is_later_page() || candidate.member.id.contains("#t=");
    // The digest of a frame or a page does not cover the rest of its file.
    let is_whole_file_covered = copy.file().text(FILE_DIGEST).is_some() || !(is_part(copy) || is_part(kept));

    copy.content_id() == kept.content_id()
        && copy.member.digest == kept.member.digest
        && [FILE_DIGEST, "bytes", "page"].into_iter().all(is_equal)
        && is_whole_file_covered
}

/// Returns why `kept` is preferred to a copy with the same pixels.
fn preference_among_equals(copy: &Candidate<'_>, kept: &Candidate<'_>) -> KeepReason {
    if copy.file().flag(MISSING) {
        KeepReason::NotMissing
    } else if kept.decision == Decision::Kept {
        KeepReason::Decided
    } else if description_count(kept.file()) > description_count(copy.file())
        || kept.name.has_terms_missing_from(&copy.name)
    {
        KeepReason::MoreMetadata
    } else {
        KeepReason::FirstId
    }
}

/// Returns the sorted names of everything that `copy` has and `kept` lacks.
fn losses(copy: &Candidate<'_>, kept: &Candidate<'_>, is_identical: bool) -> Vec<String> {
    let mut losses = extras(copy.file(), kept.file(), is_identical);

    // Resizing tools add such labels as `_s` and `_l`, so they only count between identical files.
    let names_other_item = is_identical && copy.name.names_other_item_than(&kept.name);
    let boxes = copy.file().texts(BOXES);

    let checks = [
        (BOXES, !boxes.is_empty() && boxes != kept.file().texts(BOXES)),
        // This holds even for a copy that seems to be upscaled: that estimate is not reliable enough to remove a file.
        ("pixels", !is_identical && copy.quality.pixels > kept.quality.pixels),
        ("pages", !is_identical && !copy.quality.is_whole_file),
        (
            "sensor_data",
            !is_identical && copy.file().text("format") == Some("RAW"),
        ),
        // The name of a missing file is usually the old name of a renamed one.
        (
            "name",
            !copy.file().flag(MISSING) && (names_other_item || copy.name.has_terms_missing_from(&kept.name)),
        ),
        ("lifetime", copy.expiry_seconds() > kept.expiry_seconds()),
    ];
    losses.extend(checks.into_iter().filter_map(|(name, is_lost)| is_lost.then_some(name)));

    for (name, value) in &copy.member.attributes {
        let is_exempt = name == copy.expiry_attribute || LOCATOR_ATTRIBUTES.contains(&name.as_str());
        if !is_exempt && kept.member.attributes.get(name) != Some(value) {
            losses.push(name);
        }
    }

    losses.sort_unstable();
    losses.dedup();
    losses.into_iter().map(str::to_owned).collect()
}
