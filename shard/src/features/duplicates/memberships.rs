//! Turns groups into changes of their images. Pure.

use std::collections::{BTreeSet, HashMap, HashSet};

use omma_common::duplicates::state::MAX_PLAIN_COPIES;
use omma_proto::internal::v1::{DuplicateChange, Match, Membership};
use omma_proto::v1::{Decision, DuplicateKind};

use super::grouping::{Entry, Graph, pair};

/// The changes that give each image the membership that `representatives` say, if it has another one. An image only stays hidden
/// if its group has one that stands in for it.
pub(super) fn changes(graph: &Graph, representatives: &[Option<usize>]) -> Vec<DuplicateChange> {
    let memberships = memberships(graph, representatives);
    let mut shown = HashSet::new();
    let mut best_shown = HashMap::new();
    let mut unseen = HashSet::new();
    let old_group = |image: &Entry| image.state.membership.as_ref().map(|old| old.group_id.clone());
    for ((image, representative), own) in graph.images.iter().zip(representatives).zip(&memberships) {
        let (Some(group), Some(own), decision) = (*representative, own, image.state.decision()) else {
            continue;
        };
        let shows_all = own
            .relation
            .as_ref()
            .is_none_or(|to| to.is_whole || to.kind <= DuplicateKind::SameImage as i32);
        // Whoever hides a representative has chosen one of the others, be it a crop or another shot.
        let was_representative = graph.images[group]
            .state
            .membership
            .as_ref()
            .is_some_and(|old| old.relation.is_none());
        if decision != Decision::Hidden {
            shown.insert((group, own.picture));
        }
        if decision == Decision::Kept || (decision != Decision::Hidden && (shows_all || was_representative)) {
            best_shown.entry(group).or_insert(own.picture);
        }
        // A choice among other images does not count against a better one that comes later.
        if decision == Decision::Kept && old_group(image) != old_group(&graph.images[group]) {
            unseen.insert(group);
        }
    }
    let change = |(at, (image, membership)): (usize, (&Entry, Option<Membership>))| {
        let (decision, stand_in) = match (image.state.decision(), representatives[at]) {
            (Decision::Hidden, Some(group)) if shown.contains(&(group, image.state.kept_copy)) => (None, 0),
            (Decision::Hidden, Some(group)) if let Some(best) = best_shown.get(&group) => {
                (Some(Decision::Hidden), *best)
            }
            (Decision::Hidden, Some(group)) if group != at => (Some(Decision::Hidden), picture(&graph.images[group])),
            (Decision::Hidden, _) => (Some(Decision::Unspecified), 0),
            (Decision::Unspecified, _) if unseen.contains(&at) => (Some(Decision::Kept), 0),
            _ => (None, 0),
        };
        (membership != image.state.membership || decision.is_some()).then(|| DuplicateChange {
            id: image.id.clone(),
            expected_etag: Some(image.etag.clone()),
            membership: Some(membership.unwrap_or_default()),
            decision: decision.map(Into::into),
            kept_copy: stand_in,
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

/// See `Membership.picture`.
fn picture(image: &Entry) -> i64 {
    image
        .identity
        .first_chunk()
        .map_or(0, |bytes| i64::from_le_bytes(*bytes))
        | 1
}

fn memberships(graph: &Graph, representatives: &[Option<usize>]) -> Vec<Option<Membership>> {
    let mut seen = HashSet::new();
    let mut kinds = HashMap::<_, BTreeSet<_>>::new();
    let of = |(at, image): (usize, &Entry)| {
        let representative = representatives[at]?;
        let Entry { id, identity, .. } = &graph.images[representative];
        let picture = picture(image);
        let mut plain = Vec::from_iter(
            graph
                .plain_copies(at)
                .filter(|other| representatives[*other] == Some(representative)),
        );
        plain.sort_unstable();
        let plain_copies = plain
            .iter()
            .take(MAX_PLAIN_COPIES)
            .map(|other| self::picture(&graph.images[*other]))
            .collect();
        if representative == at {
            return Some(Membership {
                group_id: id.clone(),
                picture,
                plain_copies,
                ..Membership::default()
            });
        }
        let relation = graph.relation(at, representative)?;
        let is_twin = !seen.insert((image.identity, representative));
        kinds.entry(representative).or_default().insert(if is_twin {
            DuplicateKind::Identical.into()
        } else {
            relation.kind
        });
        let stored = graph.relations.get(&pair(image.identity, *identity)).cloned().flatten();
        let stored = stored.filter(|_| image.identity != *identity);
        let representative = Some(Match {
            id: String::new(),
            identity: identity.to_vec().into(),
            relation: stored,
        });
        Some(Membership {
            group_id: id.clone(),
            representative,
            relation: Some(relation),
            is_twin,
            kinds: Vec::new(),
            picture,
            plain_copies,
        })
    };
    let mut all: Vec<_> = graph.images.iter().enumerate().map(of).collect();
    for (representative, kinds) in kinds {
        all[representative]
            .iter_mut()
            .for_each(|membership| membership.kinds.extend(&kinds));
    }
    all
}

#[cfg(test)]
mod tests {
    use omma_common::duplicates::relation::identical;
    use omma_proto::v1::Relation;

    use super::*;

    #[test]
    fn a_better_image_that_comes_after_a_choice_is_kept_too() {
        let mut images = ["a", "chosen"].map(|id| Entry {
            id: id.into(),
            ..Entry::default()
        });
        (images[1].state.decision, images[1].state.membership) = (Decision::Kept.into(), Some(Membership::default()));
        let first = changes(&Graph::new(images.into()), &[Some(0); 2]).remove(0);
        assert_eq!(first.decision(), Decision::Kept);
    }

    #[test]
    fn similar_shot_does_not_stand_in_for_a_copy_whose_original_is_gone() {
        for was_representative in [false, true] {
            let mut images = [1, 2].map(|n| Entry {
                id: n.to_string(),
                identity: [n; 16],
                ..Entry::default()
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
            let first = changes(&graph, &[Some(0); 2]).remove(0);
            assert_eq!(first.decision() == Decision::Hidden, was_representative);
        }
    }
}
