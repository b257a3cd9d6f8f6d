//! Images with several embeddings: searches agree with brute force, whatever the state has gone through.

use omma_common::vector::to_bytes;
use omma_common::{boxes, regions};
use omma_proto::v1::BoundingBox;

use super::vectors::{find, put_in};
use super::*;

const IMAGES: u64 = 400;
const UNRELATED: f32 = 0.5;

/// The embeddings of a picture, which is a number here. Every fifth has views, and each has 1 to 12 regions that are alike.
fn embeddings(picture: u64) -> [Vec<f32>; 2] {
    let rng = &mut StdRng::seed_from_u64(picture);
    let (mut whole, mut parts, theme) = (unit(rng), Vec::new(), unit(rng));
    let mut part = |into: &mut Vec<f32>, n: u64| {
        let mut near: Vec<_> = unit(rng).iter().zip(&theme).map(|(own, common)| own + 2.0 * common).collect();
        omma_common::vector::normalise(&mut near, DIMENSION).unwrap();
        regions::push(into, BoundingBox { width: 1.0 / (n + 2) as f32, ..boxes::WHOLE }, &near);
    };
    (0..if picture.is_multiple_of(5) { 3 } else { 0 }).for_each(|n| part(&mut whole, 20 + n));
    (0..=picture % 12).for_each(|n| part(&mut parts, n));
    [whole, parts]
}

fn record(id: &str, picture: u64) -> PutRecord {
    PutRecord {
        id: id.to_owned(),
        embeddings: (1..).zip(embeddings(picture).map(|numbers| to_bytes(&numbers))).collect(),
        attributes: [("odd".to_owned(), omma_proto::attributes::float((picture % 2) as f64))].into(),
        ..PutRecord::default()
    }
}

fn brute_force(pictures: &BTreeMap<String, u64>, query: &[f32], only_odd: bool) -> Vec<GroupHit> {
    let best = |(id, picture): (&String, &u64)| {
        let [whole, parts] = embeddings(*picture);
        let scores = |numbers| regions::embeddings(numbers, DIMENSION).map(|(place, one)| (dot(query, one), place));
        let discounted = scores(&parts).map(|(score, place)| (UNRELATED + 0.7 * (score - UNRELATED), place));
        let (score, place) = scores(&whole).chain(discounted).max_by(|a, b| a.0.total_cmp(&b.0)).unwrap();
        GroupHit { id: id.clone(), score, r#box: place, ..GroupHit::default() }
    };
    let mut hits: Vec<_> = pictures.iter().filter(|(_, picture)| !only_odd || *picture % 2 == 1).map(best).collect();
    hits.sort_by(|a, b| b.score.total_cmp(&a.score));
    hits
}

/// The graph may miss a few; but k hits are k images, and each has the score and the box of its best part.
fn check(state: &ImageState, pictures: &BTreeMap<String, u64>, rng: &mut StdRng) {
    let (mut wanted, mut missed) = (0, 0);
    for (k, filter) in [1, 10, 150, 1000].into_iter().flat_map(|k| [(k, None), (k, Some("odd = 1"))]) {
        let term = VectorTerm { id: 1, embedding: unit(rng), weight: 1.0, missing_score: UNRELATED, regions: Some(2) };
        let all = brute_force(pictures, &term.embedding, filter.is_some());
        let (found, best) = (find(state, &[term], k, filter).unwrap(), &all[..k.min(all.len())]);
        assert!(found.len() == best.len() && found.windows(2).all(|pair| pair[0].id != pair[1].id), "{k} {filter:?}");
        (wanted, missed) = (wanted + best.len(), missed + best.iter().filter(|hit| !found.contains(hit)).count());
    }
    assert!(missed * 100 <= wanted, "{missed} of {wanted}");
}

#[test]
fn the_best_part_counts_and_an_image_is_a_hit_once() {
    let (dir, rng) = (tempfile::tempdir().unwrap(), &mut StdRng::seed_from_u64(seed()));
    let mut pictures: BTreeMap<_, _> = (0..IMAGES).map(|n| (format!("i{n}"), n)).collect();
    let mut state = open(&dir);
    apply(&state, 1, put_in(2, &[1, 2], pictures.iter().map(|(id, n)| record(id, *n)).collect()));
    check(&state, &pictures, rng);
    for round in 1..=3 {
        until("there is a checkpoint", || {
            state.stats().unindexed == 0 && (round > 1 || state.stats().checkpoint_age.is_some())
        });
        let mut some = || (0..60).map(|_| format!("i{}", rng.random_range(0..IMAGES))).collect::<Vec<_>>();
        let (replaced, ids) = (some().into_iter().zip(round * 1000..).collect::<BTreeMap<_, _>>(), some());
        apply(&state, 2 * round, put_in(2, &[1, 2], replaced.iter().map(|(id, n)| record(id, *n)).collect()));
        pictures.extend(replaced);
        pictures.retain(|id, _| !ids.contains(id));
        apply(&state, 2 * round + 1, Command::Delete(DeleteRecords { ids, ..Default::default() }));
        check(&state, &pictures, rng);
        state.flush().unwrap();
        drop(state);
        state = open(&dir);
        check(&state, &pictures, rng);
    }
    let other = tempfile::tempdir().unwrap();
    let (follower, (raft, chunks)) = (open(&other), state.snapshot().unwrap());
    follower.install(raft, chunks).unwrap();
    assert_eq!(follower.stats().collections, state.stats().collections);
    check(&follower, &pictures, rng);
    let (id, picture) = pictures.iter().find(|(_, picture)| *picture % 5 == 0).unwrap();
    let returned = state.get(UID, id, WITH_EMBEDDING).unwrap().unwrap().embedding.unwrap();
    assert_eq!(returned.values, embeddings(*picture)[0][..DIMENSION], "only that of the whole image is returned");
}
