//! A group as callers see it. Pure.

use std::collections::HashMap;

use omma_common::duplicates::File;
use omma_common::file_attributes::MISSING;
use omma_proto::v1::{Decision, DuplicateGroup, DuplicateImage, DuplicateKind, KeepReason, Relation, Verdict};

use super::member::Member;
use super::verdicts::{Candidate, verdicts};

/// The attributes of a file that help to choose.
const SHOWN: [&str; 10] = [
    "bytes", "camera", "folder", "format", "height", MISSING, "page", "pages", "taken", "width",
];

/// `None` if the representative is not among the members, or nothing else.
pub(super) fn group(members: &[Member], expiry_attribute: &str) -> Option<DuplicateGroup> {
    let candidates = Candidate::from_members(members, expiry_attribute);
    let judged = verdicts(&candidates);
    let shown = judged
        .iter()
        .map(|(one, _)| one)
        .filter(|one| one.decision != Decision::Hidden);
    let stand_ins: HashMap<_, _> = shown
        .rev()
        .map(|one| (one.membership.picture, &one.member.id))
        .collect();
    let mut has_representative = false;
    let mut firsts = HashMap::new();
    let mut images = Vec::new();
    for (
        Candidate {
            member,
            membership,
            decision,
            ..
        },
        mut image,
    ) in judged.iter().cloned()
    {
        image.relation = membership.relation.clone();
        // A representative that is being renamed is there twice.
        if image.relation.is_none() && std::mem::replace(&mut has_representative, true) {
            image.relation = Some(Relation {
                kind: DuplicateKind::Identical.into(),
                ..Relation::default()
            });
        }
        name_twin(&mut image, firsts.entry(membership.picture).or_insert(&member.id));
        image.file_attributes = member.file_attributes.clone();
        image.file_attributes.retain(|name, _| SHOWN.contains(&name.as_str()));
        image.set_decision(*decision);
        image.keep = image.verdict() != Verdict::Redundant && *decision != Decision::Hidden;
        if *decision == Decision::Hidden {
            image.kept_copy_id = stand_ins
                .get(&member.state.kept_copy)
                .map(|id| (*id).clone())
                .unwrap_or_default();
        }
        if !image.keep && image.verdict() != Verdict::Redundant {
            image.set_reason(KeepReason::Decided);
        }
        images.push(image);
    }
    images.sort_by_cached_key(|image| (image.relation.as_ref().map(Relation::kind), image.id.clone()));
    let group_id = images
        .first()
        .filter(|first| first.relation.is_none() && images.len() > 1)?
        .id
        .clone();
    Some(DuplicateGroup { group_id, images })
}

/// Of images with the same bytes, only the `first` keeps its relation to the representative.
fn name_twin(image: &mut DuplicateImage, first: &String) {
    let relation = image
        .relation
        .as_mut()
        .filter(|relation| relation.kind() != DuplicateKind::Identical);
    if let Some(relation) = relation.filter(|_| *first != image.id) {
        let kind = DuplicateKind::Identical.into();
        let transform = std::mem::take(&mut relation.transform);
        (*relation, image.identical_to) = (
            Relation {
                kind,
                transform,
                ..Relation::default()
            },
            first.clone(),
        );
    }
}

/// Whether a group only says again, of further frames or pages, that some files are identical.
pub(super) fn repeats_its_files(group: &DuplicateGroup) -> bool {
    let is_identical = |image: &DuplicateImage| {
        image
            .relation
            .as_ref()
            .is_none_or(|to| to.kind() == DuplicateKind::Identical)
    };
    group
        .images
        .iter()
        .all(|image| File(&image.file_attributes).is_further_part() && is_identical(image))
        && group.images.iter().any(|image| image.verdict() == Verdict::Redundant)
}
