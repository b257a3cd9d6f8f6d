//! Compares a copy with an image that is being kept, where the two differ at most in size and compression. The copy is
//! redundant only with proof that deleting it loses nothing: the same bytes or pixels, and no other data of its own.

use omma_cluster::duplicates::{FileAttributesView, find_extra_data, has_unknown_location, metadata_item_count};
use omma_common::file_attributes::{BOXES, FILE_DIGEST, MISSING_FLAG, SYMLINK_FLAG};
use omma_common::ids::video_of;
use omma_proto::v1::{Decision, DuplicateImage, KeepReason, ReviewReason, Verdict};

use super::Candidate;

/// The attributes that only locate a frame in its video, or a file in its archive.
const LOCATOR_ATTRIBUTES: [&str; 3] = ["video", "second", "archive"];

/// Returns a `Review` verdict for a copy, which names `kept` as the preferred image.
pub(super) fn review_verdict(kept: &Candidate<'_>, reason: ReviewReason) -> DuplicateImage {
    DuplicateImage {
        verdict: Verdict::Review.into(),
        review_reason: reason.into(),
        preferred_id: kept.image.id.clone(),
        ..DuplicateImage::default()
    }
}

/// Returns the verdict for `copy`, assuming that `kept` is not deleted.
pub(super) fn compare(copy: &Candidate<'_>, kept: &Candidate<'_>) -> DuplicateImage {
    let is_identical = has_identical_content(copy, kept);
    // The pixels of one frame or page prove nothing about the others, or about a video's sound.
    let has_same_pixels = is_identical || (!copy.is_whole_file() && kept.quality.has_same_pixels(&copy.quality));
    let losses = data_lost_by_deleting(copy, kept, is_identical);

    // `shares_file` means that another image refers to the same file on disk, so deleting the copy would free no space
    // or would break a link. `MISSING_FLAG` marks an image whose file is no longer on disk.
    let is_link = copy.shares_file || copy.file().flag(SYMLINK_FLAG);
    let mut image = if is_link && !copy.file().flag(MISSING_FLAG) {
        review_verdict(kept, ReviewReason::SameFile)
    } else if !losses.is_empty() {
        DuplicateImage {
            extras: losses,
            ..review_verdict(kept, ReviewReason::ExtraData)
        }
    } else if !has_same_pixels && (has_fine_detail(copy.file()) || has_fine_detail(kept.file())) {
        review_verdict(kept, ReviewReason::FineDetail)
    } else if !is_identical && !kept.quality.is_intact {
        // The kept file is missing or damaged, so `copy` may be the last intact version.
        review_verdict(kept, ReviewReason::LastCopy)
    } else if !has_same_pixels {
        review_verdict(kept, ReviewReason::Ambiguous)
    } else if has_unknown_location(copy.file(), is_identical) {
        // This reason comes last, because it tells `omma duplicates clean` that the location is the only doubt.
        review_verdict(kept, ReviewReason::UnknownLocation)
    } else {
        DuplicateImage {
            verdict: Verdict::Redundant.into(),
            preferred_id: kept.image.id.clone(),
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

/// Returns whether the image may have important details, such as text, that a comparison of thumbnails cannot see.
fn has_fine_detail(file: FileAttributesView<'_>) -> bool {
    file.has_detected_property("text") || file.string("format") == Some("DICOM")
}

/// Returns whether both images come from byte-identical files, and from the same page or frame of them.
fn has_identical_content(copy: &Candidate<'_>, kept: &Candidate<'_>) -> bool {
    let is_equal = |name: &str| copy.image.file_attributes.get(name) == kept.image.file_attributes.get(name);
    let is_page_or_frame =
        |candidate: &Candidate<'_>| candidate.file().is_later_page() || video_of(&candidate.image.id).is_some();
    // The `content_digest` of a frame or a page does not cover the rest of its file. Such files are only known to be
    // identical if they also have a `FILE_DIGEST`, which covers the whole file.
    let is_whole_file_covered =
        copy.file().string(FILE_DIGEST).is_some() || !(is_page_or_frame(copy) || is_page_or_frame(kept));

    // The content key is a short hash that duplicate detection recorded when it grouped the images. Short hashes can
    // collide, so the current `content_digest` of both images must match as well.
    copy.content_key() == kept.content_key()
        && copy.image.content_digest == kept.image.content_digest
        && [FILE_DIGEST, "bytes", "page"].into_iter().all(is_equal)
        && is_whole_file_covered
}

/// Returns why `kept` is preferred to a copy with the same pixels.
fn preference_among_equals(copy: &Candidate<'_>, kept: &Candidate<'_>) -> KeepReason {
    if copy.file().flag(MISSING_FLAG) {
        KeepReason::NotMissing
    } else if kept.decision == Decision::Kept {
        KeepReason::Decided
    } else if metadata_item_count(kept.file()) > metadata_item_count(copy.file())
        || kept.name.has_terms_missing_from(&copy.name)
    {
        KeepReason::MoreMetadata
    } else {
        // The images are equally good, so their IDs broke the tie.
        KeepReason::FirstId
    }
}

/// Returns the sorted names of everything that `copy` has and `kept` lacks.
fn data_lost_by_deleting(copy: &Candidate<'_>, kept: &Candidate<'_>, is_identical: bool) -> Vec<String> {
    let mut losses = find_extra_data(copy.file(), kept.file(), is_identical);

    // Names such as `Boot A` and `Boot B` suggest different items. This only counts if the files are identical, because
    // resizing tools add similar suffixes, such as `_s` and `_l`.
    let denotes_different_item = is_identical && copy.name.denotes_different_item(&kept.name);
    let boxes = copy.file().string_list(BOXES);

    // Each entry names a kind of data, and says whether deleting the copy would lose it.
    let checks = [
        // The bounding boxes of objects in the image.
        (BOXES, !boxes.is_empty() && boxes != kept.file().string_list(BOXES)),
        (
            "pixels",
            !is_identical && copy.quality.pixel_count > kept.quality.pixel_count,
        ),
        // The copy is only a part of its file, and the other pages or frames were not compared.
        ("pages", !is_identical && !copy.quality.is_whole_file),
        (
            "sensor_data",
            !is_identical && copy.file().string("format") == Some("RAW"),
        ),
        // Ignore the name if the copy's file is missing from disk. It has usually been renamed, so the name is
        // obsolete.
        (
            "name",
            !copy.file().flag(MISSING_FLAG) && (denotes_different_item || copy.name.has_terms_missing_from(&kept.name)),
        ),
        (
            "supplied_values",
            copy.image
                .supplied_values
                .iter()
                .any(|(field, digest)| kept.image.supplied_values.get(field) != Some(digest)),
        ),
        // The kept image would expire, and be deleted, earlier than the copy.
        ("lifetime", copy.expiry_seconds() > kept.expiry_seconds()),
    ];
    losses.extend(checks.into_iter().filter_map(|(name, is_lost)| is_lost.then_some(name)));

    for (name, value) in &copy.image.attributes {
        let is_exempt = name == copy.expiry_attribute || LOCATOR_ATTRIBUTES.contains(&name.as_str());
        if !is_exempt && kept.image.attributes.get(name) != Some(value) {
            losses.push(name);
        }
    }

    if copy.is_whole_file() {
        losses.retain(|name| *name != "pages");
    }
    losses.sort_unstable();
    losses.dedup();
    losses.into_iter().map(str::to_owned).collect()
}
