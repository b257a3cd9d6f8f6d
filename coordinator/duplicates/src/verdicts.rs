//! Decides for each image in a duplicate group whether it is kept, is redundant, or needs a review.
//!
//! Users delete redundant images, so the rules are conservative. Images are visited from best to worst. An image is
//! only redundant if a better image is kept, has the same bytes or pixels, and has all of its metadata.
//!
//! Each group has one representative, with which every other member was compared. A member's relation is the result of
//! that comparison, such as being a crop. An unedited copy differs from an image only in size and compression. Images
//! with the same bytes share a content key. A hidden image is one that a user has hidden from searches.

mod file_name;
mod pair;
#[cfg(test)]
mod tests;
mod ties;

use std::cmp::Reverse;
use std::collections::{BTreeSet, HashMap, HashSet};

use omma_cluster::duplicates::relation::is_unedited_copy;
use omma_cluster::duplicates::{FileAttributesView, FileQuality, metadata_item_count};
use omma_common::file_attributes::{FILE_SYSTEM_ID, MISSING_FLAG, SYMLINK_FLAG};
use omma_proto::v1::attribute_value::Kind;
use omma_proto::v1::{Decision, DuplicateImage, DuplicateKind, KeepReason, Relation, ReviewReason, Verdict};
use omma_proto_internal::v1::Membership;

use self::file_name::FileName;
use super::stored_image::StoredImage;

/// The maximum number of kept images that one image is compared with.
const MAX_COMPARISONS: usize = 8;

/// A member of the group, with the properties that determine its verdict.
pub(super) struct Candidate<'a> {
    pub(super) image: &'a StoredImage,
    pub(super) membership: &'a Membership,
    /// The user's decision. A hidden image counts as undecided if the copy that was kept in its place no longer exists.
    pub(super) decision: Decision,
    quality: FileQuality,
    name: FileName,
    /// The name of the collection's expiry attribute, or an empty string.
    expiry_attribute: &'a str,
    /// Whether another image refers to the same file on disk. Deleting this image would then free no space, or would
    /// break a link.
    shares_file: bool,
}

impl<'a> Candidate<'a> {
    /// Returns a candidate for each of the `members` that is still in the group.
    pub(super) fn from_members(members: &'a [StoredImage], expiry_attribute: &'a str) -> Vec<Self> {
        let visible_content_keys: HashSet<i64> = members.iter().filter_map(StoredImage::visible_content_key).collect();
        let mut file_reference_counts = HashMap::<_, usize>::new();
        for key in members.iter().filter_map(file_key) {
            *file_reference_counts.entry(key).or_default() += 1;
        }

        let mut candidates = Vec::new();
        for image in members {
            let Some(membership) = &image.duplicate_state.membership else {
                continue;
            };
            let decision = match image.duplicate_state.decision() {
                Decision::Hidden if !visible_content_keys.contains(&image.duplicate_state.kept_copy_key) => {
                    Decision::Unspecified
                }
                decision => decision,
            };
            candidates.push(Self {
                image,
                membership,
                decision,
                quality: FileQuality::new(&image.id, &image.file_attributes),
                name: FileName::from_id(&image.id),
                expiry_attribute,
                shares_file: file_key(image).is_some_and(|key| file_reference_counts[&key] > 1),
            });
        }
        candidates
    }

    fn file(&self) -> FileAttributesView<'a> {
        FileAttributesView(&self.image.file_attributes)
    }

    /// Whether the image is a frame or page that stands for its file, all parts of which were compared.
    pub(super) fn is_whole_file(&self) -> bool {
        !self.membership.file_group_id.is_empty()
    }

    /// Returns the key that all images with the same bytes share.
    fn content_key(&self) -> i64 {
        self.membership.content_key
    }

    /// Returns when the image expires, in seconds since 1970, or `i64::MAX` if it never does.
    fn expiry_seconds(&self) -> i64 {
        let value = self.image.attributes.get(self.expiry_attribute);
        match value.and_then(|value| value.kind.as_ref()) {
            Some(Kind::TimestampValue(time)) => time.seconds,
            _ => i64::MAX,
        }
    }

    /// Whether the image shows something that the group's representative does not: it is another shot of the scene, or
    /// the representative is a crop of it (`is_whole`).
    fn has_extra_content(&self) -> bool {
        let relation = self.membership.relation.as_ref();
        relation.is_some_and(|relation| relation.kind() == DuplicateKind::SimilarShot || relation.is_whole)
    }

    /// Whether the image is visible and its file exists, so that it can make others redundant.
    fn is_available(&self) -> bool {
        self.decision != Decision::Hidden && !self.file().flag(MISSING_FLAG)
    }

    /// Returns a sort key that is lowest for the best image to keep. `is_inferior` means that an unedited copy has
    /// an advantage over this image.
    fn sort_key(&self, is_inferior: bool) -> impl Ord + use<'a> {
        let id = self.image.id.as_str();
        let relation = self.membership.relation.as_ref();
        let kind = relation.map_or(DuplicateKind::Identical, Relation::kind);
        // The ID of an image inside a document, video or archive has a fragment, as in `report.pdf#page=2`.
        let is_in_container = id.contains('#');

        // The criteria are compared in order, and `false` sorts before `true`.
        let drawbacks = [
            !self.is_available(),
            self.decision != Decision::Kept,
            is_inferior,
            self.file().flag(SYMLINK_FLAG),
            is_in_container,
        ];
        // Less altered images sort first. Unedited copies rank equally with the representative (which has no
        // relation), so that the copy with the most metadata is kept even if it is not the representative.
        let alteration = if relation.is_none_or(is_unedited_copy) {
            DuplicateKind::Identical
        } else {
            kind
        };
        // Higher values are better. A file that other images link to is preferred, as deleting it could break a link.
        let merits = (
            self.quality.pixel_count,
            self.shares_file,
            self.expiry_seconds(),
            metadata_item_count(self.file()) + self.image.attributes.len(),
            self.quality.jpeg_quality,
        );
        // Prefer a file in a permanent folder, whose name has more descriptive words and no mark such as "copy".
        let naming = (
            self.name.is_in_temporary_folder,
            Reverse(self.name.term_count()),
            self.name.is_marked_as_copy,
        );

        (drawbacks, alteration, Reverse(merits), naming, kind, id.len(), id)
    }
}

/// Returns a key that is equal for images that refer to the same page of the same file on disk.
fn file_key(image: &StoredImage) -> Option<impl Eq + std::hash::Hash> {
    let file = FileAttributesView(&image.file_attributes);
    if file.flag(MISSING_FLAG) {
        return None;
    }
    Some((
        file.integer(FILE_SYSTEM_ID)?,
        file.integer("page"),
        &image.content_digest,
    ))
}

/// Maps each content key to the keys of images that were verified to differ from it only in size and compression.
struct UneditedCopies(HashMap<i64, BTreeSet<i64>>);

impl UneditedCopies {
    fn new(group: &[Candidate<'_>]) -> Self {
        // Relations are relative to the representative, so it is the only member without one.
        let representative = group.iter().find(|candidate| candidate.membership.relation.is_none());

        let mut copies = HashMap::<i64, BTreeSet<i64>>::new();
        for candidate in group {
            let content_key = candidate.content_key();
            let mut copy_keys = candidate.membership.unedited_copies.clone();
            if candidate.membership.relation.as_ref().is_some_and(is_unedited_copy)
                && let Some(representative) = representative
            {
                copy_keys.push(representative.content_key());
            }

            for other in copy_keys.into_iter().filter(|other| *other != content_key) {
                copies.entry(content_key).or_default().insert(other);
                copies.entry(other).or_default().insert(content_key);
            }
        }
        Self(copies)
    }

    fn get(&self, content_key: i64) -> impl Iterator<Item = &i64> {
        self.0.get(&content_key).into_iter().flatten()
    }
}

/// A candidate and its position in the order of preference.
#[derive(Clone, Copy)]
struct RankedCandidate<'g, 'a> {
    candidate: &'g Candidate<'a>,
    rank: usize,
}

/// Sorts the group from the best image to the worst.
fn rank<'g, 'a>(group: &'g [Candidate<'a>], copies: &UneditedCopies) -> Vec<RankedCandidate<'g, 'a>> {
    let mut best_quality = HashMap::<i64, FileQuality>::new();
    for candidate in group.iter().filter(|candidate| candidate.is_available()) {
        let best = best_quality.entry(candidate.content_key()).or_insert(candidate.quality);
        *best = candidate.quality.max(*best);
    }

    let mut sorted_candidates = Vec::new();
    for candidate in group {
        let mut copy_qualities = copies
            .get(candidate.content_key())
            .filter_map(|other| best_quality.get(other));
        let is_inferior = copy_qualities.any(|other| other.advantage_over(&candidate.quality).is_some());
        sorted_candidates.push((candidate, is_inferior));
    }
    sorted_candidates.sort_by_cached_key(|(candidate, is_inferior)| candidate.sort_key(*is_inferior));

    sorted_candidates
        .into_iter()
        .enumerate()
        .map(|(rank, (candidate, _))| RankedCandidate { candidate, rank })
        .collect()
}

/// Returns the candidates from the best to the worst, each with a [`DuplicateImage`] that has its ID and its verdict.
pub(super) fn assign_verdicts<'g, 'a>(group: &'g [Candidate<'a>]) -> Vec<(&'g Candidate<'a>, DuplicateImage)> {
    let copies = UneditedCopies::new(group);
    let mut kept_by_content = HashMap::<i64, Vec<RankedCandidate<'g, 'a>>>::new();
    let mut best_kept = None;
    let mut results = Vec::new();

    for entry in rank(group, &copies) {
        let candidate = entry.candidate;
        let kept_with_content = |content_key: i64| {
            kept_by_content
                .get(&content_key)
                .into_iter()
                .flatten()
                .take(MAX_COMPARISONS)
        };
        let unedited_copies = copies
            .get(candidate.content_key())
            .flat_map(|content_key| kept_with_content(*content_key));
        let mut replacements: Vec<RankedCandidate<'g, 'a>> = kept_with_content(candidate.content_key())
            .chain(unedited_copies)
            .copied()
            .collect();
        // Only the copies with the same bytes or pixels can make this image redundant, so they must not be cut off.
        replacements.sort_unstable_by_key(|kept| {
            let has_same_pixels = kept.candidate.content_key() == candidate.content_key()
                || kept.candidate.quality.has_same_pixels(&candidate.quality);
            (!has_same_pixels, kept.rank)
        });
        replacements.truncate(MAX_COMPARISONS);

        let mut image = decide_verdict(candidate, &replacements, best_kept);
        image.id = candidate.image.id.clone();

        if image.verdict() != Verdict::Redundant && candidate.is_available() {
            kept_by_content.entry(candidate.content_key()).or_default().push(entry);
            if best_kept.is_none() && !candidate.has_extra_content() {
                best_kept = Some(candidate);
            }
        }
        results.push((candidate, image));
    }

    ties::mark_for_review(&mut results);
    results
}

/// Returns the verdict for one image. `replacements` are its unedited copies that are kept, and `best_kept` is the
/// best kept copy of any kind.
fn decide_verdict(
    candidate: &Candidate<'_>,
    replacements: &[RankedCandidate<'_, '_>],
    best_kept: Option<&Candidate<'_>>,
) -> DuplicateImage {
    let keep = DuplicateImage {
        verdict: Verdict::Keep.into(),
        ..DuplicateImage::default()
    };
    if candidate.decision == Decision::Kept {
        return keep;
    }

    // The image is redundant if any replacement makes it so. Otherwise, use the comparison with the best replacement.
    let mut comparisons = replacements.iter().map(|kept| pair::compare(candidate, kept.candidate));
    if let Some(first_comparison) = comparisons.next() {
        if first_comparison.verdict() == Verdict::Redundant {
            return first_comparison;
        }
        return comparisons
            .find(|image| image.verdict() == Verdict::Redundant)
            .unwrap_or(first_comparison);
    }

    // No kept image can replace this one. Keep it if it shows something extra, or if it is the best available image.
    if candidate.is_available() && (candidate.has_extra_content() || best_kept.is_none()) {
        return keep;
    }
    match best_kept {
        Some(kept) => DuplicateImage {
            reason: reason_to_prefer_representative(candidate).into(),
            ..pair::review_verdict(kept, ReviewReason::Edited)
        },
        // This image is hidden or its file is missing, and no other copy is available either.
        None => DuplicateImage {
            verdict: Verdict::Review.into(),
            review_reason: ReviewReason::LastCopy.into(),
            ..keep
        },
    }
}

/// Returns why the representative is preferred to an edited, cropped or damaged copy.
fn reason_to_prefer_representative(candidate: &Candidate<'_>) -> KeepReason {
    if candidate.file().has_detected_property("damage") {
        return KeepReason::NotDamaged;
    }
    match &candidate.membership.relation {
        Some(relation) if relation.kind() == DuplicateKind::PartOf && !relation.is_whole => KeepReason::NotCropped,
        Some(relation) if relation.is_edited => KeepReason::NotEdited,
        _ => KeepReason::Unspecified,
    }
}
