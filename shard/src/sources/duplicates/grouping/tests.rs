use std::collections::BTreeMap;

use omma_proto_internal::v1::{Match, Matches};
use proptest::prelude::*;

use super::*;
use crate::sources::duplicates::components::Components;

/// Returns the true relation of two test images. The images are points on a line: close ones are duplicates, and
/// slightly more distant ones are similar shots.
fn true_relation(a: ContentHash, b: ContentHash) -> Option<Relation> {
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

fn image(id: usize, point: u8, pixels: u64, neighbors: impl Iterator<Item = u8>) -> MatchedImage {
    let to_match = |other| Match {
        content_hash: vec![other; 16].into(),
        relation: true_relation([point; 16], [other; 16]),
        ..Match::default()
    };
    let mut entry = MatchedImage {
        id: id.to_string(),
        content_hash: [point; 16],
        ..MatchedImage::default()
    };
    entry.quality.is_intact = true;
    entry.quality.pixel_count = pixels;
    entry.matches = Matches {
        matches: neighbors.map(to_match).collect(),
        ..Matches::default()
    };
    entry
}

/// Groups the images, and maps the ID of each grouped image to the ID of its representative: the best image of its
/// group, with which the other members were compared.
fn form_groups(images: Vec<MatchedImage>) -> BTreeMap<usize, usize> {
    let mut graph = Graph::new(images);
    loop {
        let DuplicateGroups {
            representatives,
            unverified_pairs,
        } = graph.groups();
        if unverified_pairs.is_empty() {
            let id = |index: usize| graph.images[index].id.parse().unwrap();
            return representatives
                .iter()
                .enumerate()
                .filter_map(|(index, representative)| Some((id(index), id((*representative)?))))
                .collect();
        }
        for (representative, candidate) in unverified_pairs {
            let a = graph.images[representative].content_hash;
            let b = graph.images[candidate].content_hash;
            graph.relations.insert(sorted_pair(a, b), true_relation(a, b));
        }
    }
}

#[test]
fn similar_images_do_not_chain_and_indirect_matches_are_verified() {
    let sequence = (0..9).map(|index| {
        image(
            index,
            index as u8,
            if index == 4 { 2 } else { 1 },
            [index as u8 + 1].into_iter(),
        )
    });
    let expected = [0, 0, 4, 4, 4, 4, 4, 7, 7];
    assert_eq!(
        form_groups(sequence.collect()),
        expected.into_iter().enumerate().collect()
    );
}

#[test]
fn frames_are_grouped_only_with_the_corresponding_frames_of_other_videos() {
    let ids = ["a#t=0.0", "a#t=1.0", "a#t=2.0", "b#t=0.0", "b#t=2.0"];
    let points = [1, 2, 1, 1, 1];
    let frames = ids.into_iter().zip(points).map(|(id, point)| MatchedImage {
        id: id.to_owned(),
        ..image(0, point, 1, std::iter::empty())
    });
    let representatives = Graph::new(frames.collect()).groups().representatives;
    assert_eq!(representatives, [Some(0), None, Some(2), Some(0), Some(2)]);
}

#[test]
fn separated_images_are_in_different_groups_even_if_they_are_identical() {
    let mut images: Vec<_> = (0..4).map(|id| image(id, 1, 1, [].into_iter())).collect();
    for (id, separation) in [(0, "a"), (1, "a"), (2, "b"), (3, "b")] {
        images[id].state.separations.push(separation.into());
    }
    assert_eq!(form_groups(images), [(0, 0), (2, 0), (1, 1), (3, 1)].into());
}

#[test]
fn an_oversized_group_is_split_without_losing_images() {
    let groups = form_groups(
        (0..MAX_DUPLICATE_GROUP_SIZE + 2)
            .map(|id| image(id, 1, 1, [].into_iter()))
            .collect(),
    );
    assert_eq!(
        (groups.len(), groups[&(MAX_DUPLICATE_GROUP_SIZE + 1)]),
        (MAX_DUPLICATE_GROUP_SIZE + 2, MAX_DUPLICATE_GROUP_SIZE)
    );
}

#[test]
fn a_crop_is_the_representative_only_if_it_has_more_pixels() {
    for (pixels, representative) in [(100, 1), (101, 0)] {
        let mut part = image(0, 1, pixels, [2].into_iter());
        part.matches.matches[0]
            .relation
            .as_mut()
            .unwrap()
            .set_kind(DuplicateKind::PartOf);
        assert_eq!(
            form_groups(vec![part, image(1, 2, 100, [].into_iter())]),
            [(0, representative), (1, representative)].into()
        );
    }
}

proptest! {
    #[test]
    fn groups_are_stars_whatever_the_order(
        (points, order) in prop::collection::vec(0u8..60, 0..40)
            .prop_flat_map(|points| {
                let ids: Vec<usize> = (0..points.len()).collect();
                (Just(points), Just(ids).prop_shuffle())
            }),
    ) {
        // Only the image that is inserted later stores the match of a pair.
        let group_in_order = |order: &[usize]| {
            let entry = |(position, &id): (usize, &usize)| {
                let earlier_points = order[..position].iter().map(|earlier| points[*earlier]);
                image(id, points[id], u64::from(points[id]) * 7 % 11, earlier_points)
            };
            form_groups(order.iter().enumerate().map(entry).collect())
        };
        let groups = group_in_order(&order);
        let ascending: Vec<usize> = (0..points.len()).collect();
        prop_assert_eq!(&groups, &group_in_order(&ascending));

        let entry = |id: usize| image(id, points[id], u64::from(points[id]) * 7 % 11, points[..id].iter().copied());
        let mut components = Components::default();
        for id in &order {
            components.add(&entry(*id));
        }
        let in_batches = components.into_batches(1).into_iter().flat_map(|batch| {
            form_groups(batch.ids.iter().map(|id| entry(id.parse().unwrap())).collect())
        });
        prop_assert_eq!(&groups, &in_batches.collect());

        for (id, representative) in &groups {
            prop_assert!(groups[representative] == *representative);
            prop_assert!(points[*id].abs_diff(points[*representative]) <= 4);
        }
        let alone: Vec<_> = (0..points.len()).filter(|id| !groups.contains_key(id)).map(|id| points[id]).collect();
        prop_assert!(alone.iter().all(|a| alone.iter().filter(|b| a.abs_diff(**b) <= 4).count() == 1), "{alone:?}");
    }
}
