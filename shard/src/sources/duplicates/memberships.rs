//! Converts computed duplicate groups into changes to the stored state of their images.
//!
//! A group's *representative* is its best image. A user can decide to keep or to hide each member. A hidden image
//! refers to its *kept copy*, the image that is shown instead, by a hash that is called the *content key*.

use std::collections::{BTreeSet, HashMap, HashSet};

use omma_cluster::duplicates::namespaces;
use omma_cluster::duplicates::state::MAX_UNEDITED_COPIES;
use omma_proto::v1::{Decision, DuplicateKind};
use omma_proto_internal::v1::{DuplicateChange, Match, Membership};

use super::grouping::{Graph, MatchedImage, sorted_pair};

/// The value of `DuplicateChange.kept_copy_key` in a change that does not hide the image.
const NO_KEPT_COPY: i64 = 0;

/// Returns a change for each image whose stored membership differs from `representatives`. A hidden image stays hidden
/// only if its new group has a kept copy for it.
///
/// For each image in `graph.images`, `representatives` holds the index of its group's representative, or `None` if it
/// is in no group. That index also identifies the group.
pub(super) fn membership_changes(graph: &Graph, representatives: &[Option<usize>]) -> Vec<DuplicateChange> {
    let memberships = build_memberships(graph, representatives);
    // The representative's index and the content key of every member that is not hidden.
    let mut visible_keys = HashSet::new();
    // For each group, the content key of the best member that can serve as a kept copy. Images are sorted best first.
    let mut best_kept_copies = HashMap::new();
    // The representatives that joined their group after a user had chosen which of its members to keep.
    let mut unreviewed_representatives = HashSet::new();
    let old_group_id = |image: &MatchedImage| Some(image.state.membership.as_ref()?.group_id.clone());
    for ((image, representative), membership) in graph.images.iter().zip(representatives).zip(&memberships) {
        let Some(representative_index) = *representative else {
            continue;
        };
        let Some(membership) = membership else {
            continue;
        };
        let decision = image.state.decision();
        // Only the representative has no relation. Another member shows the whole image if it contains the
        // representative, or if it is `Identical` or `SameImage`, which are the lowest values of `DuplicateKind`.
        let shows_whole_image = membership
            .relation
            .as_ref()
            .is_none_or(|relation| relation.is_whole || relation.kind <= DuplicateKind::SameImage as i32);
        // Normally, a kept copy must show the whole image. But a user who hid the representative has deliberately
        // chosen another member, which then qualifies even if it is a crop or a similar shot. This exception applies
        // only if the representative had that role before, in which case its stored membership has no relation.
        let representative_is_unchanged = graph.images[representative_index]
            .state
            .membership
            .as_ref()
            .is_some_and(|old_membership| old_membership.relation.is_none());

        if decision != Decision::Hidden {
            visible_keys.insert((representative_index, membership.content_key));
        }
        let can_be_kept_copy = decision != Decision::Hidden && (shows_whole_image || representative_is_unchanged);
        if decision == Decision::Kept || can_be_kept_copy {
            best_kept_copies
                .entry(representative_index)
                .or_insert(membership.content_key);
        }
        // The user reviewed this group before its representative joined it. The representative is then marked as kept
        // too, because it would otherwise look as if the user had rejected it.
        if decision == Decision::Kept && old_group_id(image) != old_group_id(&graph.images[representative_index]) {
            unreviewed_representatives.insert(representative_index);
        }
    }

    let build_change = |(index, (image, membership)): (usize, (&MatchedImage, Option<Membership>))| {
        // A `decision` of `None` leaves the stored decision and kept copy unchanged.
        let (decision, kept_copy_key) = match (image.state.decision(), representatives[index]) {
            // The kept copy is still visible.
            (Decision::Hidden, Some(representative_index))
                if visible_keys.contains(&(representative_index, image.state.kept_copy_key)) =>
            {
                (None, NO_KEPT_COPY)
            }
            // Otherwise, refer to the best visible member, or else to the representative.
            (Decision::Hidden, Some(representative_index))
                if let Some(best_key) = best_kept_copies.get(&representative_index) =>
            {
                (Some(Decision::Hidden), *best_key)
            }
            (Decision::Hidden, Some(representative_index)) if representative_index != index => {
                (Some(Decision::Hidden), content_key(&graph.images[representative_index]))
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
            // An empty membership removes the image from its group.
            membership: Some(membership.unwrap_or_default()),
            decision: decision.map(Into::into),
            kept_copy_key,
            ..DuplicateChange::default()
        })
    };
    graph
        .images
        .iter()
        .zip(memberships)
        .enumerate()
        .filter_map(build_change)
        .collect()
}

/// Returns the key by which hidden images refer to this image's content. It never equals [`NO_KEPT_COPY`].
fn content_key(image: &MatchedImage) -> i64 {
    namespaces::content_key(&image.content_hash, image.namespace.as_deref())
}

/// Returns the new membership of each image, or `None` if it is in no group.
fn build_memberships(graph: &Graph, representatives: &[Option<usize>]) -> Vec<Option<Membership>> {
    let mut seen_content_hashes = HashSet::new();
    // The kinds of duplicates in each group, which are stored in the membership of the group's representative.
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

        // Store the verified relation, so that later jobs need not compare this pair again. Identical images are never
        // compared.
        let stored_relation = if image.content_hash == *content_hash {
            None
        } else {
            let pair = sorted_pair(image.content_hash, *content_hash);
            graph.relations.get(&pair).cloned().flatten()
        };
        let representative_match = Some(Match {
            id: String::new(),
            content_hash: content_hash.to_vec().into(),
            relation: stored_relation,
        });
        Some(Membership {
            group_id: id.clone(),
            representative_match,
            relation: Some(relation),
            has_identical_copy,
            kinds: Vec::new(),
            content_key: content_key(image),
            unedited_copies,
            file_group_id: String::new(),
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
    use omma_cluster::duplicates::relation::identical;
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
        let first_change = membership_changes(&Graph::new(images.into()), &[Some(0); 2]).remove(0);
        assert_eq!(first_change.decision(), Decision::Kept);
    }

    #[test]
    fn a_similar_shot_does_not_replace_a_deleted_kept_copy() {
        for representative_is_unchanged in [false, true] {
            let mut images = [1, 2].map(|n| MatchedImage {
                id: n.to_string(),
                content_hash: [n; 16],
                ..MatchedImage::default()
            });
            images[0].state.set_decision(Decision::Hidden);
            images[0].state.membership = Some(Membership {
                relation: (!representative_is_unchanged).then(identical),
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
            let first_change = membership_changes(&graph, &[Some(0); 2]).remove(0);
            assert_eq!(first_change.decision() == Decision::Hidden, representative_is_unchanged);
        }
    }
}
