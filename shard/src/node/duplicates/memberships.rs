//! Turns groups into changes of marks. Pure.

use std::collections::{BTreeSet, HashMap, HashSet};

use omma_proto::internal::v1::{MarkChange, Match, Membership, PutRecord};
use omma_proto::v1::{CopyKind, Decision};

use super::grouping::{Entry, Graph, pair};

/// The records that give each image the membership that `centres` say, if it has another one. No picture stays hidden without
/// a copy that searches find.
pub(super) fn changes(graph: &Graph, centres: &[Option<usize>]) -> Vec<PutRecord> {
    let (memberships, mut shown, mut unseen) = (memberships(graph, centres), HashSet::new(), HashSet::new());
    let old_group = |image: &Entry| image.marks.membership.as_ref().map(|old| old.group_id.clone());
    for ((image, centre), own) in graph.images.iter().zip(centres).zip(&memberships) {
        let (Some(centre), Some(own)) = (*centre, own) else { continue };
        let shows_all = own.relation.as_ref().is_none_or(|to| to.is_whole || to.kind <= CopyKind::SamePicture as i32);
        // Whoever hides a centre has chosen one of the others, be it a crop or another shot.
        let was_centre = graph.images[centre].marks.membership.as_ref().is_some_and(|old| old.relation.is_none());
        let decision = image.marks.decision;
        if decision == Decision::Kept || (decision != Decision::Hidden && (shows_all || was_centre)) {
            shown.insert(centre);
        }
        // A choice among other images does not count against a better one that comes later.
        if decision == Decision::Kept && old_group(image) != old_group(&graph.images[centre]) {
            unseen.insert(centre);
        }
    }
    let change = |(at, (image, membership)): (usize, (&Entry, Option<Membership>))| {
        let is_lost = centres[at].is_none_or(|centre| centre == at && !shown.contains(&centre));
        let decision = match image.marks.decision {
            Decision::Hidden if is_lost => Some(Decision::Unspecified.into()),
            Decision::Unspecified if unseen.contains(&at) => Some(Decision::Kept.into()),
            _ => None,
        };
        (membership != image.marks.membership || decision.is_some()).then(|| {
            let mark = MarkChange { membership: Some(membership.unwrap_or_default()), decision, ..Default::default() };
            let (id, expected_etag) = (image.id.clone(), Some(image.etag.clone()));
            PutRecord { id, expected_etag, mark: Some(mark), ..Default::default() }
        })
    };
    graph.images.iter().zip(memberships).enumerate().filter_map(change).collect()
}

fn memberships(graph: &Graph, centres: &[Option<usize>]) -> Vec<Option<Membership>> {
    let (mut seen, mut kinds) = (HashSet::new(), HashMap::<_, BTreeSet<_>>::new());
    let of = |(at, image): (usize, &Entry)| {
        let centre = centres[at]?;
        let Entry { id, identity, .. } = &graph.images[centre];
        if centre == at {
            return Some(Membership { group_id: id.clone(), ..Membership::default() });
        }
        let (relation, is_twin) = (graph.relation(at, centre)?, !seen.insert((image.identity, centre)));
        kinds.entry(centre).or_default().insert(if is_twin { CopyKind::Identical.into() } else { relation.kind });
        let stored = graph.relations.get(&pair(image.identity, *identity)).cloned().flatten();
        let stored = stored.filter(|_| image.identity != *identity);
        let centre = Some(Match { id: String::new(), identity: identity.to_vec().into(), relation: stored });
        Some(Membership { group_id: id.clone(), centre, relation: Some(relation), is_twin, kinds: Vec::new() })
    };
    let mut all: Vec<_> = graph.images.iter().enumerate().map(of).collect();
    for (centre, kinds) in kinds {
        all[centre].iter_mut().for_each(|membership| membership.kinds.extend(&kinds));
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
        let mut images = ["a", "chosen"].map(|id| Entry { id: id.into(), ..Entry::default() });
        (images[1].marks.decision, images[1].marks.membership) = (Decision::Kept, Some(Membership::default()));
        let first = changes(&Graph::new(images.into()), &[Some(0); 2]).remove(0).mark.unwrap();
        assert_eq!(first.decision(), Decision::Kept);
    }

    #[test]
    fn another_shot_does_not_stand_in_for_a_copy_whose_original_is_gone() {
        for was_centre in [false, true] {
            let mut images = [1, 2].map(|n| Entry { id: n.to_string(), identity: [n; 16], ..Entry::default() });
            images[0].marks.decision = Decision::Hidden;
            images[0].marks.membership =
                Some(Membership { relation: (!was_centre).then(identical), ..Default::default() });
            let mut graph = Graph::new(images.into());
            graph
                .relations
                .insert(([1; 16], [2; 16]), Some(Relation { kind: CopyKind::AnotherShot.into(), ..identical() }));
            let first = changes(&graph, &[Some(0); 2]).remove(0).mark.unwrap();
            assert_eq!(first.decision.is_some(), !was_centre);
        }
    }
}
