//! Builds the public form of a duplicate group, with a verdict (keep, redundant or review) for each image.
//!
//! Each group has one representative, with which every other member was compared. A member's *relation* is the result
//! of that comparison, such as "identical" or "a crop". The representative is thus the member without a relation.
//!
//! Images with the same bytes share a *content key*. An image that a user has hidden from searches stores the content
//! key of its *kept copy*, the visible image that is shown in its place.

use std::collections::HashMap;

use omma_cluster::duplicates::FileAttributesView;
use omma_common::file_attributes::MISSING_FLAG;
use omma_common::ids::file_of;
use omma_proto::v1::{Decision, DuplicateGroup, DuplicateImage, DuplicateKind, KeepReason, Relation, Verdict};

use super::stored_image::StoredImage;
use super::verdicts::{Candidate, assign_verdicts};

/// The file metadata that helps a user choose which copy to keep.
const REPORTED_FILE_ATTRIBUTES: [&str; 10] = [
    "bytes",
    "camera",
    "folder",
    "format",
    "height",
    MISSING_FLAG,
    "page",
    "pages",
    "taken",
    "width",
];

/// Builds the group from its members. Returns `None` if the representative is missing, or is the only member.
pub fn build_group(members: &[StoredImage], expiry_attribute: &str) -> Option<DuplicateGroup> {
    // Each member is a candidate for the copy to keep. `assign_verdicts` ranks the candidates, best first.
    let candidates = Candidate::from_members(members, expiry_attribute);
    let ranked_images = assign_verdicts(&candidates);

    // The ID of the best visible image with each content key.
    let mut kept_copy_ids = HashMap::new();
    for (candidate, _) in &ranked_images {
        if candidate.decision != Decision::Hidden {
            kept_copy_ids
                .entry(candidate.membership.content_key)
                .or_insert(&candidate.image.id);
        }
    }

    let mut has_representative = false;
    let mut best_id_by_content = HashMap::new();
    let mut images = Vec::new();
    for (candidate, mut image) in ranked_images {
        let Candidate {
            image: stored_image,
            membership,
            decision,
            ..
        } = candidate;
        image.relation = membership.relation.clone();
        if image.relation.is_none() {
            // While the representative is being renamed, it exists under its old and its new ID. Report the
            // lower-ranked of these images as an identical copy.
            if has_representative {
                image.relation = Some(Relation {
                    kind: DuplicateKind::Identical.into(),
                    ..Relation::default()
                });
            }
            has_representative = true;
        }
        link_identical(
            &mut image,
            best_id_by_content
                .entry(membership.content_key)
                .or_insert(&stored_image.id),
        );

        if candidate.is_whole_file() {
            file_of(&stored_image.id).clone_into(&mut image.file_id);
        }
        image.file_attributes = stored_image.file_attributes.clone();
        image
            .file_attributes
            .retain(|name, _| REPORTED_FILE_ATTRIBUTES.contains(&name.as_str()));

        // The verdict is Omma's recommendation, and the decision is the user's choice. `keep` combines the two.
        image.set_decision(*decision);
        image.keep = image.verdict() != Verdict::Redundant && *decision != Decision::Hidden;
        if *decision == Decision::Hidden {
            image.kept_copy_id = kept_copy_ids
                .get(&stored_image.duplicate_state.kept_copy_key)
                .map(|id| (*id).clone())
                .unwrap_or_default();
        }
        // `reason` explains why the *other* copy is the one to keep. If this image is not redundant, the only possible
        // reason is that the user decided to hide it.
        if !image.keep && image.verdict() != Verdict::Redundant {
            image.set_reason(KeepReason::Decided);
        }
        images.push(image);
    }

    // The representative sorts first, because it has no relation. Its ID is also the ID of the group.
    images.sort_by_cached_key(|image| (image.relation.as_ref().map(Relation::kind), image.id.clone()));
    if !has_representative || images.len() < 2 {
        return None;
    }
    let group_id = images.first()?.id.clone();
    Some(DuplicateGroup { group_id, images })
}

/// Marks `image` as identical to `best_id`, the best image with the same bytes. Among images with the same bytes, only
/// the best one shows its relation to the representative. The others are shown as identical copies of the best one.
fn link_identical(image: &mut DuplicateImage, best_id: &String) {
    if let Some(relation) = &mut image.relation
        && relation.kind() != DuplicateKind::Identical
        && *best_id != image.id
    {
        *relation = Relation {
            kind: DuplicateKind::Identical.into(),
            transform: std::mem::take(&mut relation.transform),
            ..Relation::default()
        };
        image.identical_to.clone_from(best_id);
    }
}

/// Returns whether a group only repeats what another group reports. Older scans formed one group for each frame or page
/// of identical files, and the groups after the first page add no information.
pub fn is_implied_by_first_page(group: &DuplicateGroup) -> bool {
    let is_identical = |image: &DuplicateImage| {
        image
            .relation
            .as_ref()
            .is_none_or(|relation| relation.kind() == DuplicateKind::Identical)
    };
    group.images.iter().all(|image| {
        image.file_id.is_empty() && FileAttributesView(&image.file_attributes).is_later_page() && is_identical(image)
    }) && group.images.iter().any(|image| image.verdict() == Verdict::Redundant)
}
