//! An index of many parts finds what one of a single part finds, and stays small while its keys come and go.

use rand::SeedableRng;
use rand::rngs::SmallRng;

use super::recall::{Allowed, exact, key, overlapping, recall};
use crate::*;

const DIMENSION: usize = 24;

fn empty() -> LiveIndex {
    LiveIndex::new(IndexConfig { part_rows: 500, ..IndexConfig::new(DIMENSION) }).unwrap()
}

#[test]
fn the_nearest_are_found_even_if_one_part_has_all_of_them() {
    let mut vectors = overlapping(&mut SmallRng::seed_from_u64(49), 8_050, DIMENSION, 30);
    let mut queries = vectors.split_off(8_000);
    // The nearest of the last query are the last rows.
    queries.push(vectors[0].clone());
    vectors.sort_by(|a, b| dot(a, &queries[50]).total_cmp(&dot(b, &queries[50])));
    let index = empty();
    vectors.iter().enumerate().for_each(|(i, vector)| index.insert(key(i), vector));
    index.link(7_900).unwrap();
    assert_eq!(index.stats().parts, 11, "parts grow with the index");
    assert!(recall(&index, &vectors, &queries, 10) > 0.99 && recall(&index, &vectors, &queries[50..], 300) > 0.99);
    let allowed = Allowed((0..8_000).step_by(7).map(key).collect());
    let options = SearchOptions { k: 40, accuracy: 1.0, corpus_share: 1.0, allowed: Some(&allowed) };
    for query in &queries {
        let found: Vec<u64> = index.search_with(query, &options).unwrap().iter().map(|hit| hit.key).collect();
        assert!(exact(&vectors, query, 40, |key| allowed.contains(key)).iter().all(|key| found.contains(key)));
    }
}

#[test]
fn parts_are_merged_and_dropped_while_the_oldest_keys_expire() {
    const KEPT: usize = 2_000;
    let vectors = overlapping(&mut SmallRng::seed_from_u64(50), 10_000, DIMENSION, 30);
    let mut index = empty();
    // A few never expire, so that no part becomes empty by itself.
    let lives = |i: usize, newest: usize| i.is_multiple_of(100) || i + KEPT > newest;
    for (newest, vector) in vectors.iter().enumerate() {
        index.insert(key(newest), vector);
        newest.checked_sub(KEPT).filter(|i| !lives(*i, newest)).into_iter().for_each(|i| index.remove(key(i)));
        if newest % 450 != 449 {
            continue;
        }
        index.link(400).unwrap();
        while index.needs_rebuild() {
            index.rebuild(|| true).unwrap();
        }
        // A restart.
        let export = index.exported();
        index = LiveIndex::restore(index.config().clone(), &export.bytes[..]).unwrap();
        (0..=newest).filter(|i| !lives(*i, newest)).for_each(|i| index.remove(key(i)));
        let missing = (0..=newest).filter(|i| lives(*i, newest) && key(*i) >= export.watermark);
        missing.for_each(|i| index.insert(key(i), &vectors[i]));
        let has = |i: usize| index.search(&vectors[i], 1).unwrap()[0].key == key(i);
        assert!((0..=newest).step_by(25).all(|i| has(i) == lives(i, newest)), "at {newest}");
        let stats = index.stats();
        assert!(stats.parts <= 7 && stats.graph + stats.unindexed < KEPT + 400, "{stats:?}");
    }
}
