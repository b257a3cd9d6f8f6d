//! What searches must find for queries that are unlike the stored embeddings, and what that may cost.

use rand::SeedableRng;
use rand::rngs::SmallRng;

use super::data::{far, frames, of_unit_length, overlapping, subjects};
use super::recall::sparse;
use super::*;
use crate::live::tuning::Tuned;
use crate::search::effort::Efforts;

/// `a`, and `by` times `b`.
fn sum(a: &[f32], by: f32, b: &[f32]) -> Vec<f32> {
    of_unit_length(a.iter().zip(b).map(|(a, b)| a + by * b).collect())
}

#[test]
fn an_index_learns_the_effort_for_far_queries_from_those_that_it_gets() {
    let rng = &mut SmallRng::seed_from_u64(13);
    let vectors = overlapping(rng, 6_000, 256, 100);
    let words = far(rng, 800, 256);
    let all = Indexed::of(&vectors, sparse(of_codes(256)));
    assert!(all.tune(GOAL));
    let before = all.index.efforts();
    let first = all.recall(&words[..400], &SearchOptions::new(10));
    assert!(all.tune(GOAL) && !all.tune(GOAL) && all.index.efforts().near == before.near);
    let recall = all.recall(&words[400..], &SearchOptions::new(10));
    let reported = all.index.recall().unwrap();
    assert!(
        first >= 0.94 && recall >= 0.96 && (recall - reported).abs() < 0.015,
        "{first}, {recall}, {reported}"
    );
}

#[test]
fn far_queries_that_are_like_each_other_get_less_effort_once_they_are_measured_and_others_keep_theirs() {
    let rng = &mut SmallRng::seed_from_u64(26);
    let vectors = overlapping(rng, 8_000, 256, 60);
    let noise = frames(rng, 600, 256, 10, 0.8);
    let word = |i: usize| sum(&vectors[i], 1.7, &noise[i]);
    let words = Vec::from_iter((0..600).map(word));
    let others = far(rng, 60, 256);
    let all = Indexed::of(
        &vectors,
        IndexConfig {
            threads: 1,
            connectivity: 6,
            ..IndexConfig::new(256)
        },
    );
    assert!(all.tune(GOAL));
    let work = |queries: &[Vec<f32>]| queries.iter().map(|query| all.work(query)).sum::<usize>();
    let before = [work(&words[300..]), work(&others)];
    words[..300].iter().for_each(|query| drop(all.search(query, 10)));
    assert!(all.tune(GOAL));
    let after = [work(&words[300..]), work(&others)];
    let recall = all.recall(&words[300..], &SearchOptions::new(10));
    assert!(
        4 * after[0] < 3 * before[0] && after[1] == before[1] && recall >= 0.96,
        "{before:?}, {after:?}, {recall}"
    );
}

#[test]
fn queries_that_are_unlike_the_stored_embeddings_reach_the_goal_whatever_came_before() {
    let rng = &mut SmallRng::seed_from_u64(20);
    let mut vectors = subjects(rng, 300, 67, 64);
    let strangers = Vec::from_iter(vectors.drain(13_400..).step_by(22));
    let all = Indexed::of(
        &vectors,
        IndexConfig {
            threads: 1,
            connectivity: 8,
            ..IndexConfig::new(64)
        },
    );
    assert!(all.tune(GOAL));
    let sum = |a: &[f32], b: &[f32]| sum(a, 1.0, b);
    let noise = far(rng, 300, 64);
    let noisy = Vec::from_iter(noise.iter().zip(vectors.iter().step_by(43)).map(|(a, b)| sum(a, b)));
    let pairs = Vec::from_iter((0..800).map(|i| sum(&vectors[i * 16], &vectors[i * 7_919 % 13_400])));
    let recall = |queries: &[Vec<f32>]| all.recall(queries, &SearchOptions::new(10));
    let mut recalls = vec![recall(&noisy)];
    assert!(all.tune(GOAL));
    let allowed = Allowed((0..6_700).map(key).collect());
    let forbidden = Vec::from_iter(vectors[6_700..].iter().step_by(33).cloned());
    recalls.push(all.recall(
        &forbidden,
        &SearchOptions {
            allowed: Some(&allowed),
            ..SearchOptions::new(10)
        },
    ));
    recalls.extend([recall(&noise), recall(&strangers)]);
    let first = recall(&pairs[..400]);
    assert!(
        first >= 0.97,
        "sums have hits near each of their pictures, and get {first}"
    );
    assert!(all.tune(GOAL));
    // The stored embeddings and slightly other ones are easy.
    let easy = Vec::from_iter((0..3_000).map(|i| sum(&vectors[3 * i], &vectors[3 * i + i % 2])));
    easy.iter().for_each(|query| drop(all.search(query, 10)));
    assert!(all.tune(GOAL));
    recalls.push(recall(&pairs[400..]));
    assert!(recalls.iter().all(|recall| *recall >= 0.95), "{recalls:?}");
}

#[test]
fn a_walk_that_has_found_two_pictures_of_a_sum_still_looks_for_the_third() {
    let rng = &mut SmallRng::seed_from_u64(30);
    let mean = far(rng, 1, 128).remove(0);
    let vectors = Vec::from_iter(frames(rng, 9_000, 128, 150, 0.9).iter().map(|own| sum(own, 1.3, &mean)));
    let three = |i: usize| {
        sum(
            &vectors[i * 31],
            1.8,
            &sum(&vectors[i * 7_919 % 8_999], 1.0, &vectors[i * 5_003 % 8_971]),
        )
    };
    let all = Indexed::of(
        &vectors,
        IndexConfig {
            threads: 1,
            connectivity: 8,
            ..IndexConfig::new(128)
        },
    );
    assert!(all.tune(GOAL));
    let recall = all.recall(&Vec::from_iter((0..290).map(three)), &SearchOptions::new(10));
    assert!(recall >= 0.95, "{recall}");
}

#[test]
fn copies_of_a_picture_without_other_neighbors_do_not_make_it_look_easy() {
    let rng = &mut SmallRng::seed_from_u64(25);
    let lone = far(rng, 100, 64);
    let noise = far(rng, 100, 64);
    let vectors = [&frames(rng, 9_000, 64, 300, 0.6)[..], &lone, &lone[..50]].concat();
    let all = Indexed::of(
        &vectors,
        IndexConfig {
            threads: 1,
            connectivity: 8,
            ..IndexConfig::new(64)
        },
    );
    assert!(all.tune(GOAL));
    let [most, half] = [50, 2].map(|n| Allowed((0..9_150).filter(|i| i % n > 0 || *i >= 9_000).map(key).collect()));
    for (by, allowed) in [
        (0.0, None),
        (0.1, None),
        (0.5, None),
        (0.1, Some(&most as _)),
        (0.1, Some(&half as _)),
    ] {
        let copy = |i: usize| sum(&lone[i], by, &noise[i]);
        let options = SearchOptions {
            allowed,
            ..SearchOptions::new(10)
        };
        let recall = all.recall(&Vec::from_iter((0..100).map(copy)), &options);
        assert!(recall >= 0.96, "{by}, filtered: {}: {recall}", allowed.is_some());
    }
}

/// All words of a model share a direction that its pictures lack, whether or not the collection has what they name.
#[test]
fn easy_words_lower_the_effort_neither_for_words_without_a_match_nor_under_a_filter_that_forbids_theirs() {
    let rng = &mut SmallRng::seed_from_u64(27);
    let mut vectors = overlapping(rng, 8_700, 256, 80);
    let gap = far(rng, 1, 256).remove(0);
    let words = |contents: Vec<Vec<f32>>| Vec::from_iter(contents.iter().map(|content| sum(content, 1.5, &gap)));
    let easy = words(vectors.split_off(8_000));
    let hard = words(far(rng, 200, 256));
    let all = Indexed::of(
        &vectors,
        IndexConfig {
            threads: 1,
            connectivity: 6,
            ..IndexConfig::new(256)
        },
    );
    assert!(all.tune(GOAL));
    let allowed = Allowed((0..8_000).filter(|i| i % 2 == 0).map(key).collect());
    let forbidden = Vec::from_iter(easy[401..].iter().step_by(2).cloned());
    easy[..300].iter().for_each(|query| drop(all.search(query, 10)));
    assert!(all.tune(GOAL) && !all.index.familiar().queries.is_empty());
    let filtered = SearchOptions {
        allowed: Some(&allowed),
        ..SearchOptions::new(10)
    };
    let recalls = [
        all.recall(&hard[..100], &SearchOptions::new(10)),
        all.recall(&forbidden, &filtered),
    ];
    assert!(recalls.iter().all(|recall| *recall >= 0.96), "{recalls:?}");
    // The margin of the easy ones must not pay for the hard ones as well.
    let all = all.restored();
    let mixed = |from: usize| [&easy[3 * from..][..200], &hard[from..][..100]].concat();
    mixed(0).iter().for_each(|query| drop(all.search(query, 10)));
    assert!(all.tune(GOAL));
    let recall = all.recall(&mixed(100), &SearchOptions::new(10));
    let reported = all.index.recall().unwrap();
    assert!(
        recall >= 0.96 && (recall - reported).abs() < 0.015,
        "{recall}, {reported}"
    );
}

#[test]
fn words_for_one_subject_do_not_lower_the_effort_for_words_for_two() {
    let rng = &mut SmallRng::seed_from_u64(29);
    let mut vectors = Vec::from_iter(
        overlapping(rng, 8_600, 255, 40)
            .into_iter()
            .map(|own| [own, vec![0.0]].concat()),
    );
    let contents = vectors.split_off(8_000);
    let gap = [vec![0.0; 255], vec![1.0]].concat();
    // With less of the gap, those for two are as close to their hits.
    let one = Vec::from_iter((0..300).map(|i| sum(&contents[i], 1.5 + i as f32 / 200.0, &gap)));
    let two = Vec::from_iter((300..450).map(|i| sum(&sum(&contents[i], 1.0, &contents[i + 150 - i % 3]), 1.7, &gap)));
    let all = Indexed::of(
        &vectors,
        IndexConfig {
            threads: 1,
            connectivity: 8,
            ..IndexConfig::new(256)
        },
    );
    assert!(all.tune(GOAL));
    one.iter().for_each(|query| drop(all.search(query, 10)));
    assert!(all.tune(GOAL) && !all.index.familiar().queries.is_empty());
    let recall = all.recall(&two, &SearchOptions::new(10));
    assert!(recall >= 0.96, "{recall}");
}

#[test]
fn queries_that_are_only_just_far_reach_the_goal_without_making_the_other_far_ones_dearer() {
    let rng = &mut SmallRng::seed_from_u64(28);
    let vectors = subjects(rng, 100, 50, 64);
    let noise = far(rng, 400, 64);
    let queries =
        Vec::from_iter((0..400).map(|i| sum(&sum(&vectors[i * 12], 1.0, &vectors[i * 7_919 % 5_000]), 0.9, &noise[i])));
    let all = Indexed::of(
        &vectors,
        IndexConfig {
            threads: 1,
            connectivity: 6,
            ..IndexConfig::new(64)
        },
    );
    // As among millions with many copies: the efforts are wide apart, and so are the scores.
    let efforts = Efforts {
        near: 10.0,
        fringe: 10.0,
        far: 200.0,
        far_below: 0.85,
        unrelated: -1.0,
        ..all.index.efforts()
    };
    let tuned = Tuned {
        efforts,
        share: 1.0,
        recalls: [0.97, 0.0],
    };
    let config = all.index.config();
    let mut bytes = Vec::new();
    checkpoint::write(&all.index.segments(), config, (tuned, 0), &mut bytes).unwrap();
    let all = Indexed {
        index: LiveIndex::restore(config.clone(), &bytes[..]).unwrap(),
        ..all
    };
    let first = all.recall(&queries[..200], &SearchOptions::new(10));
    assert!(all.tune(GOAL));
    let all = all.restored();
    let recall = all.recall(&queries[200..], &SearchOptions::new(10));
    let after = all.index.efforts();
    assert!(
        first < 0.95 && recall >= 0.96 && after.far == efforts.far,
        "{first}, {recall}, {after:?}"
    );
}
