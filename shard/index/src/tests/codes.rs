//! An index that changes over to codes keeps its promises.

use rand::rngs::SmallRng;
use rand::{RngExt, SeedableRng};

use super::recall::{Allowed, clustered, exact, indexed, key, overlapping, recall};
use crate::*;

const DIMENSION: usize = 200;

#[test]
fn nothing_is_lost_by_the_change_to_codes_or_after_it() {
    let mut vectors = overlapping(&mut SmallRng::seed_from_u64(49), 6_050, DIMENSION, 30);
    let queries = vectors.split_off(6_000);
    let config = IndexConfig { codes_above_bytes: 1_900 * 344, part_rows: 1_500, ..IndexConfig::new(DIMENSION) };
    let mut index = LiveIndex::new(config.clone()).unwrap();
    let has = |index: &LiveIndex, i: usize| index.search(&vectors[i], 1).unwrap().iter().any(|hit| hit.key == key(i));
    for (i, vector) in vectors.iter().enumerate() {
        index.insert(key(i), vector);
        if i % 500 == 499 {
            index.remove(key(i - 250));
            index.link(400).unwrap();
            assert_eq!(index.has_codes(), i >= 1_900);
            assert!((0..=i).step_by(83).all(|i| has(&index, i) == (i % 500 != 249)), "at {i}");
        }
    }
    while index.link(1_000).unwrap() > 0 {}
    assert!(index.memory_bytes() < 300 * vectors.len());
    let before: Vec<_> = queries.iter().map(|query| index.search(query, 10).unwrap()).collect();
    index = LiveIndex::restore(config, &index.exported().bytes[..]).unwrap();
    (249..6_000).step_by(500).for_each(|i| index.remove(key(i)));
    assert!(queries.iter().map(|query| index.search(query, 10).unwrap()).eq(before));
    assert!(index.rebuild(|| true).unwrap() && index.has_codes());
    assert!((0..6_000).all(|i| has(&index, i) == (i % 500 != 249)));
    assert!(recall(&index, &vectors, &queries, 10) > 0.98);

    let allowed = Allowed((0..6_000).step_by(30).map(key).collect());
    let options = SearchOptions { k: 10, accuracy: 1.0, corpus_share: 1.0, allowed: Some(&allowed) };
    for query in &queries {
        let found = index.search_with(query, &options).unwrap();
        assert!(found.iter().all(|hit| allowed.contains(hit.key)));
        assert!(
            exact(&vectors, query, 10, |key| allowed.contains(key))
                .iter()
                .all(|key| found.iter().any(|hit| hit.key == *key))
        );
    }
}

fn of_codes(dimension: usize) -> IndexConfig {
    IndexConfig { codes_above_bytes: 0, ..IndexConfig::new(dimension) }
}

#[test]
fn the_change_to_codes_holds_no_writes_back() {
    let vectors = overlapping(&mut SmallRng::seed_from_u64(51), 5_000, DIMENSION, 30);
    let index =
        indexed(&vectors[..1_000], IndexConfig { codes_above_bytes: 8_000 * 344, ..IndexConfig::new(DIMENSION) });
    assert!(!index.shorten_if_large() && index.shorten_early() && !index.shorten_early());
    assert_eq!((index.unindexed(), index.backlog()), (1_000, 0));
    // A writer that keeps the backlog at 100 goes on all the time, and the graph still catches up.
    let mut next = 1_000;
    for _ in 0..25 {
        let room = 100 - index.backlog();
        assert!(room >= 50);
        (next..next + room).for_each(|i| index.insert(key(i), &vectors[i]));
        next += room;
        index.link(100).unwrap();
    }
    assert_eq!(index.unindexed(), 0);
}

/// Each search begins at the entry points, so that too many of them make the build quadratic.
#[test]
fn many_clusters_frames_and_duplicates_are_found_with_few_repairs() {
    let rng = &mut SmallRng::seed_from_u64(52);
    let scenes = clustered(rng, 4, DIMENSION, 4);
    let mut frame = |i: usize| {
        let mut frame: Vec<f32> = scenes[i / 700].iter().map(|x| x + rng.random_range(-0.01..0.01)).collect();
        omma_common::vector::normalise(&mut frame, DIMENSION).unwrap();
        frame
    };
    let frames: Vec<_> = (0..2_800).map(&mut frame).collect();
    let duplicates: Vec<_> = (0..3_000).map(|i| frames[i % 3 * 700].clone()).collect();
    for (name, vectors) in
        [("clusters", clustered(rng, 8_000, DIMENSION, 400)), ("frames", frames), ("same", duplicates)]
    {
        let index = indexed(&vectors, of_codes(DIMENSION));
        let (k, step) = if name == "same" { (1_000, 97) } else { (1, 1) };
        let has = |i: usize| index.search(&vectors[i], k).unwrap().iter().any(|hit| hit.key == key(i));
        let missed = (0..vectors.len()).step_by(step).filter(|i| !has(*i)).count();
        let extra = index.stats().extra_links;
        assert!(missed == 0 && extra < vectors.len() / 100, "{name}: {missed} are missed, {extra} extra links");
    }
}
