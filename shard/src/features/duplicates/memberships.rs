//! Converts computed duplicate groups into changes to the stored state of their images.
//!
//! A group's *representative* is its best image. A user can decide to keep or to hide each member. A hidden image
//! refers to its *kept copy*, the image that is shown instead, by a hash that is called the *content key*.

use std::collections::{BTreeSet, HashMap, HashSet};

use omma_common::duplicates::state::MAX_UNEDITED_COPIES;
use omma_proto::internal::v1::{DuplicateChange, Match, Membership};
use omma_proto::v1::{Decision, DuplicateKind};

use super::grouping::{Graph, MatchedImage, sorted_pair};

/// The value of `DuplicateChange.kept_copy_key` in a change that does not hide the image.
const NO_KEPT_COPY: i64 = 0;

/// Returns a change for each image whose stored membership differs from `representatives`. A hidden image stays hidden
/// only if its new group has a kept copy for it.
pub(super) fn membership_changes(graph: &Graph, representatives: &[Option<usize>]) -> Vec<DuplicateChange> {
    let memberships = memberships(graph, representatives);
    let mut visible_keys = HashSet::new();
    let mut best_kept_copies = HashMap::new();
    let mut unreviewed_representatives = HashSet::new();
    let old_group = |image: &MatchedImage| image.state.membership.as_ref().map(|old| old.group_id.clone());
    for ((image, representative), membership) in graph.images.iter().zip(representatives).zip(&memberships) {
        let Some(group) = *representative else { continue };
        let Some(membership) = membership else {
            continue;
        };
        let decision = image.state.decision();
        let shows_whole_image = membership
            .relation
            .as_ref()
            .is_none_or(|relation| relation.is_whole || relation.kind <= DuplicateKind::SameImage as i32);
        // Normally, a kept copy must show the whole image. But a user who hid the representative has deliberately
        // chosen another member, which then qualifies even if it is a crop or a similar shot.
        let was_representative = graph.images[group]
            .state
            .membership
            .as_ref()
            .is_some_and(|old| old.relation.is_none());

        if decision != Decision::Hidden {
            visible_keys.insert((group, membership.content_key));
        }
        if decision == Decision::Kept || (decision != Decision::Hidden && (shows_whole_image || was_representative)) {
            best_kept_copies.entry(group).or_insert(membership.content_key);
        }
        // The user reviewed this group before its representative joined it. The representative is then marked as kept
        // too, because it would otherwise look as if the user had rejected it.
        if decision == Decision::Kept && old_group(image) != old_group(&graph.images[group]) {
            unreviewed_representatives.insert(group);
        }
    }

    let change = |(index, (image, membership)): (usize, (&MatchedImage, Option<Membership>))| {
        let (decision, kept_copy) = match (image.state.decision(), representatives[index]) {
            // The kept copy is still visible.
            (Decision::Hidden, Some(group)) if visible_keys.contains(&(group, image.state.kept_copy_key)) => {
                (None, NO_KEPT_COPY)
            }
            // Otherwise, refer to the best visible member, or else to the representative.
            (Decision::Hidden, Some(group)) if let Some(best) = best_kept_copies.get(&group) => {
                (Some(Decision::Hidden), *best)
            }
            (Decision::Hidden, Some(group)) if group != index => {
                (Some(Decision::Hidden), content_key(&graph.images[group]))
            }
            // No other image can be shown instead, so unhide this image.
            (Decision::Hidden, _) => (Some(Decision::Unspecified), NO_KEPT_COPY),
            (Decision::Unspecified, _) if unreviewed_representatives.contains(&index) => {
                (Some(Decision::Kept), NO_KEPT_COPY)
            }
            _ => (None, NO_KEPT_COPY),
        };
        (membership != image.state.membership || decision.is_some()).then(|| DuplicateChange {
            id: image.id.clone(),
            expected_etag: Some(image.etag.clone()),
            membership: Some(membership.unwrap_or_default()),
            decision: decision.map(Into::into),
            kept_copy_key: kept_copy,
            ..DuplicateChange::default()
        })
    };
    graph
        .images
        .iter()
        .zip(memberships)
        .enumerate()
        .filter_map(change)
        .collect()
}

/// Returns the nonzero key by which hidden images refer to this image's content.
fn content_key(image: &MatchedImage) -> i64 {
    image
        .content_hash
        .first_chunk()
        .map_or(0, |bytes| i64::from_le_bytes(*bytes))
        | 1
}

/// Returns the new membership of each image, or `None` if it is in no group.
fn memberships(graph: &Graph, representatives: &[Option<usize>]) -> Vec<Option<Membership>> {
    let mut seen_content_hashes = HashSet::new();
    let mut kinds = HashMap::<_, BTreeSet<_>>::new();
    let build_membership = |(index, image): (usize, &MatchedImage)| {
        let representative = representatives[index]?;
        let MatchedImage { id, content_hash, .. } = &graph.images[representative];
        let mut copy_indexes: Vec<_> = graph
            .unedited_copies(index)
            .filter(|other| representatives[*other] == Some(representative))
            .collect();
        copy_indexes.sort_unstable();
        let unedited_copies = copy_indexes
            .iter()
            .take(MAX_UNEDITED_COPIES)
            .map(|other| content_key(&graph.images[*other]))
            .collect();
        if representative == index {
            return Some(Membership {
                group_id: id.clone(),
                content_key: content_key(image),
                unedited_copies,
                ..Membership::default()
            });
        }

        let relation = graph.relation(index, representative)?;
        let has_identical_copy = !seen_content_hashes.insert((image.content_hash, representative));
        let kind = if has_identical_copy {
            DuplicateKind::Identical.into()
        } else {
            relation.kind
        };
        kinds.entry(representative).or_default().insert(kind);

        let stored_relation = graph
            .relations
            .get(&sorted_pair(image.content_hash, *content_hash))
            .cloned()
            .flatten();
        let stored_relation = stored_relation.filter(|_| image.content_hash != *content_hash);
        let representative = Some(Match {
            id: String::new(),
            content_hash: content_hash.to_vec().into(),
            relation: stored_relation,
        });
        Some(Membership {
            group_id: id.clone(),
            representative_match: representative,
            relation: Some(relation),
            has_identical_copy,
            kinds: Vec::new(),
            content_key: content_key(image),
            unedited_copies,
        })
    };

    let mut memberships: Vec<_> = graph.images.iter().enumerate().map(build_membership).collect();
    for (representative, kinds) in kinds {
        if let Some(membership) = &mut memberships[representative] {
            membership.kinds.extend(&kinds);
        }
    }
    memberships
}

#[cfg(test)]
mod tests {
    use omma_common::duplicates::relation::identical;
    use omma_proto::v1::Relation;

    use super::*;

    #[test]
    fn a_better_image_that_is_added_after_a_review_is_kept_too() {
        let mut images = ["a", "chosen"].map(|id| MatchedImage {
            id: id.into(),
            ..MatchedImage::default()
        });
        images[1].state.decision = Decision::Kept.into();
        images[1].state.membership = Some(Membership::default());
        let first = membership_changes(&Graph::new(images.into()), &[Some(0); 2]).remove(0);
        assert_eq!(first.decision(), Decision::Kept);
    }

    #[test]
    fn a_similar_shot_does_not_replace_a_deleted_kept_copy() {
        for was_representative in [false, true] {
            let mut images = [1, 2].map(|n| MatchedImage {
                id: n.to_string(),
                content_hash: [n; 16],
                ..MatchedImage::default()
            });
            images[0].state.set_decision(Decision::Hidden);
            images[0].state.membership = Some(Membership {
                relation: (!was_representative).then(identical),
                ..Default::default()
            });
            let mut graph = Graph::new(images.into());
            graph.relations.insert(
                ([1; 16], [2; 16]),
                Some(Relation {
                    kind: DuplicateKind::SimilarShot.into(),
                    ..identical()
                }),
            );
            let first = membership_changes(&graph, &[Some(0); 2]).remove(0);
            assert_eq!(first.decision() == Decision::Hidden, was_representative);
        }
    }
}
