use std::collections::BTreeMap;

use omma_proto::internal::v1::{Match, Matches};
use proptest::prelude::*;

use super::*;
use crate::features::duplicates::components::Components;

/// Pictures lie on a line: neighbors are copies, and those a little further apart are other shots.
fn truth(a: Identity, b: Identity) -> Option<Relation> {
    let kind = match a[0].abs_diff(b[0]) {
        0..=2 => DuplicateKind::SameImage,
        3..=4 => DuplicateKind::SimilarShot,
        _ => return None,
    };
    Some(Relation {
        kind: kind.into(),
        ..identical()
    })
}

fn image(id: usize, place: u8, pixels: u64, linked: impl Iterator<Item = u8>) -> Entry {
    let found = |other| Match {
        identity: vec![other; 16].into(),
        relation: truth([place; 16], [other; 16]),
        ..Match::default()
    };
    let mut entry = Entry {
        id: id.to_string(),
        identity: [place; 16],
        ..Entry::default()
    };
    entry.quality.is_intact = true;
    (entry.quality.pixels, entry.matches) = (
        pixels,
        Matches {
            matches: linked.map(found).collect(),
            ..Matches::default()
        },
    );
    entry
}

/// The representative of each image that is in a group, by their ids.
fn grouped(images: Vec<Entry>) -> BTreeMap<usize, usize> {
    let mut graph = Graph::new(images);
    loop {
        let Groups {
            representatives,
            in_doubt,
        } = graph.groups();
        if in_doubt.is_empty() {
            let id = |at: usize| graph.images[at].id.parse().unwrap();
            return representatives
                .iter()
                .enumerate()
                .filter_map(|(at, representative)| Some((id(at), id((*representative)?))))
                .collect();
        }
        for (a, b) in in_doubt
            .into_iter()
            .map(|(a, b)| (graph.images[a].identity, graph.images[b].identity))
            .collect::<Vec<_>>()
        {
            graph.relations.insert(pair(a, b), truth(a, b));
        }
    }
}

#[test]
fn a_video_is_no_chain_and_a_representative_gets_copies_that_no_match_names() {
    let video = (0..9).map(|at| image(at, at as u8, if at == 4 { 2 } else { 1 }, [at as u8 + 1].into_iter()));
    let expected = [0, 0, 4, 4, 4, 4, 4, 7, 7];
    assert_eq!(grouped(video.collect()), expected.into_iter().enumerate().collect());
}

#[test]
fn separated_images_are_in_different_groups_even_if_they_are_identical() {
    let mut images: Vec<_> = (0..4).map(|id| image(id, 1, 1, [].into_iter())).collect();
    for (id, separation) in [(0, "a"), (1, "a"), (2, "b"), (3, "b")] {
        images[id].state.separations.push(separation.into());
    }
    assert_eq!(grouped(images), [(0, 0), (2, 0), (1, 1), (3, 1)].into());
}

#[test]
fn a_crowd_is_split_and_nobody_is_left_over() {
    let groups = grouped(
        (0..MAX_GROUP_IMAGES + 2)
            .map(|id| image(id, 1, 1, [].into_iter()))
            .collect(),
    );
    assert_eq!(
        (groups.len(), groups[&(MAX_GROUP_IMAGES + 1)]),
        (MAX_GROUP_IMAGES + 2, MAX_GROUP_IMAGES)
    );
}

#[test]
fn a_part_is_the_center_only_if_it_has_more_pixels_than_the_whole() {
    for (pixels, representative) in [(100, 1), (101, 0)] {
        let mut part = image(0, 1, pixels, [2].into_iter());
        part.matches.matches[0]
            .relation
            .as_mut()
            .unwrap()
            .set_kind(DuplicateKind::PartOf);
        assert_eq!(
            grouped(vec![part, image(1, 2, 100, [].into_iter())]),
            [(0, representative), (1, representative)].into()
        );
    }
}

proptest! {
    #[test]
    fn groups_are_stars_whatever_the_order(
        (places, order) in prop::collection::vec(0u8..60, 0..40)
            .prop_flat_map(|places| (Just(places.clone()), Just(Vec::from_iter(0..places.len())).prop_shuffle())),
    ) {
        // In the order of insertion, only the later image of a pair has their match.
        let inserted = |order: &[usize]| {
            let entry = |(turn, &id): (usize, &usize)| {
                image(id, places[id], u64::from(places[id]) * 7 % 11, order[..turn].iter().map(|earlier| places[*earlier]))
            };
            grouped(order.iter().enumerate().map(entry).collect())
        };
        let groups = inserted(&order);
        prop_assert_eq!(&groups, &inserted(&Vec::from_iter(0..places.len())));
        let entry = |id: usize| image(id, places[id], u64::from(places[id]) * 7 % 11, places[..id].iter().copied());
        let mut components = Components::default();
        order.iter().for_each(|id| components.add(&entry(*id)));
        let in_batches = components.into_batches(1).into_iter().flat_map(|batch| {
            grouped(batch.ids.iter().map(|id| entry(id.parse().unwrap())).collect())
        });
        prop_assert_eq!(&groups, &in_batches.collect());
        for (id, representative) in &groups {
            prop_assert!(groups[representative] == *representative && places[*id].abs_diff(places[*representative]) <= 4);
        }
        let alone: Vec<_> = (0..places.len()).filter(|id| !groups.contains_key(id)).map(|id| places[id]).collect();
        prop_assert!(alone.iter().all(|a| alone.iter().filter(|b| a.abs_diff(**b) <= 4).count() == 1), "{alone:?}");
    }
}
