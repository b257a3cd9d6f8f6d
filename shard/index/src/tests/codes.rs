//! An index that changes over to codes keeps its promises.

use rand::SeedableRng;
use rand::rngs::SmallRng;

use super::recall::{Allowed, exact, key, overlapping, recall};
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
