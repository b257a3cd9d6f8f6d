//! What searches must find, compared with exact search, on data of several kinds.

use omma_common::topk::TopK;
use rand::rngs::SmallRng;
use rand::{RngExt, SeedableRng};

use crate::*;

/// Nearly normal, with variance 2.
fn normal(rng: &mut SmallRng) -> f32 {
    (0..6).map(|_| rng.random_range(-1.0f32..1.0)).sum()
}

fn of_unit_length(mut vector: Vec<f32>) -> Vec<f32> {
    let dimension = vector.len();
    omma_common::vector::normalise(&mut vector, dimension).unwrap();
    vector
}

/// `count` unit vectors around `clusters` centres, well apart from each other.
pub(crate) fn clustered(rng: &mut SmallRng, count: usize, dimension: usize, clusters: usize) -> Vec<Vec<f32>> {
    let centres: Vec<Vec<f32>> = (0..clusters).map(|_| (0..dimension).map(|_| normal(rng)).collect()).collect();
    let point = |i: usize| of_unit_length(centres[i % clusters].iter().map(|x| x + 0.5 * normal(rng)).collect());
    (0..count).map(point).collect()
}

/// `count` unit vectors like embeddings of pictures: clusters overlap, and each differs in few directions, half of which all
/// clusters share.
pub(crate) fn overlapping(rng: &mut SmallRng, count: usize, dimension: usize, clusters: usize) -> Vec<Vec<f32>> {
    const RANK: usize = 16;
    let mut rows = |count: usize| (0..count).map(|_| (0..dimension).map(|_| normal(rng)).collect()).collect();
    let (centres, shared): (Vec<Vec<f32>>, Vec<Vec<f32>>) = (rows(clusters), rows(RANK));
    let own: Vec<Vec<f32>> = rows(clusters * RANK);
    let point = |i: usize| {
        let (cluster, spread) = (i % clusters, 2.0 / (2.0 * RANK as f32).sqrt());
        let mut row: Vec<f32> = centres[cluster].iter().map(|x| x + 0.2 * normal(rng)).collect();
        for direction in own[cluster * RANK..][..RANK].iter().chain(&shared) {
            let by = spread * normal(rng) / 2f32.sqrt();
            row.iter_mut().zip(direction).for_each(|(x, y)| *x += by * y);
        }
        of_unit_length(row)
    };
    (0..count).map(point).collect()
}

/// Keys like those of records.
pub(crate) fn key(i: usize) -> u64 {
    4096 * (i as u64 + 2)
}

/// The `k` best keys that `allow` accepts, by exact search.
pub(crate) fn exact(vectors: &[Vec<f32>], query: &[f32], k: usize, allow: impl Fn(u64) -> bool) -> Vec<u64> {
    let mut best = TopK::new(k);
    let all = vectors.iter().enumerate().filter(|(i, _)| allow(key(*i)));
    all.for_each(|(i, vector)| best.push((key(i), dot(query, vector))));
    best.into_sorted().into_iter().map(|(key, _)| key).collect()
}

/// The share of the exact `k` best that are among the candidates of the index.
pub(crate) fn recall(index: &LiveIndex, vectors: &[Vec<f32>], queries: &[Vec<f32>], k: usize) -> f64 {
    let found = queries.iter().map(|query| {
        let hits = index.search(query, k).unwrap();
        exact(vectors, query, k, |_| true).iter().filter(|key| hits.iter().any(|hit| hit.key == **key)).count()
    });
    found.sum::<usize>() as f64 / (queries.len() * k) as f64
}

pub(crate) fn indexed(vectors: &[Vec<f32>], config: IndexConfig) -> LiveIndex {
    let index = LiveIndex::new(config).unwrap();
    vectors.iter().enumerate().for_each(|(i, v)| index.insert(key(i), v));
    while index.link(1000).unwrap() > 0 {}
    index
}

#[test]
fn searches_have_high_recall() {
    type Data = fn(&mut SmallRng, usize, usize, usize) -> Vec<Vec<f32>>;
    let rng = || SmallRng::seed_from_u64(12);
    for (name, data, dimension, quantization, floor) in [
        ("clustered", clustered as Data, 64, Quantization::I16, 0.99),
        ("clustered", clustered, 256, Quantization::I16, 0.99),
        ("clustered, one byte", clustered, 256, Quantization::I8, 0.98),
        ("overlapping", overlapping, 256, Quantization::I16, 0.98),
        ("overlapping, one byte", overlapping, 256, Quantization::I8, 0.97),
    ] {
        let vectors = data(&mut rng(), 3060, dimension, 40);
        let (base, queries) = vectors.split_at(3000);
        let config = IndexConfig { quantization, ..IndexConfig::new(dimension) };
        let index = indexed(base, config.clone());
        let export = index.exported();
        for index in [&index, &LiveIndex::restore(config, export.bytes.as_slice()).unwrap()] {
            let recall = recall(index, base, queries, 10);
            assert!(recall >= floor, "{name}, {dimension}: recall {recall}");
        }
    }
}

/// In embeddings of some models one number is most of the length. Others have many numbers near zero and few large
/// ones.
#[test]
fn one_byte_per_number_suffices_for_uneven_embeddings() {
    type Change = fn(&mut Vec<f32>);
    let one_large: Change = |v| v[3] += 0.7;
    let few_large: Change = |v| v.iter_mut().for_each(|x| *x = x.powi(3) * 400.0);
    let none_negative: Change = |v| v.iter_mut().for_each(|x| *x = x.max(0.0));
    for (name, change) in [("one large", one_large), ("few large", few_large), ("none negative", none_negative)] {
        let mut vectors = clustered(&mut SmallRng::seed_from_u64(14), 3040, 256, 40);
        vectors.iter_mut().for_each(change);
        let vectors: Vec<_> = vectors.into_iter().map(of_unit_length).collect();
        let (base, queries) = vectors.split_at(3000);
        let index = indexed(base, IndexConfig { quantization: Quantization::I8, ..IndexConfig::new(256) });
        let recall = recall(&index, base, queries, 10);
        assert!(recall >= 0.97, "{name}: recall {recall}");
    }
}

/// Frames of a still film. They must not all count as unreachable, because each search begins at such vectors.
#[test]
fn nearly_equal_embeddings_stay_in_the_graph() {
    let mut rng = SmallRng::seed_from_u64(15);
    let scenes = clustered(&mut rng, 20, 256, 20);
    let mut frame =
        |scene: &Vec<f32>| of_unit_length(scene.iter().map(|x| x + 1e-3 * rng.random_range(-1.0..1.0f32)).collect());
    let frames: Vec<Vec<f32>> =
        scenes.iter().flat_map(|scene| (0..150).map(|_| frame(scene)).collect::<Vec<_>>()).collect();
    for quantization in [Quantization::I16, Quantization::I8] {
        let index = indexed(&frames, IndexConfig { quantization, ..IndexConfig::new(256) });
        let is_found =
            |(i, frame): (usize, &Vec<f32>)| index.search(frame, 1).unwrap().iter().any(|hit| hit.key == key(i));
        let found = frames.iter().enumerate().map(is_found).filter(|found| *found).count();
        // Rounding to one byte makes some frames equal.
        assert!(
            quantization == Quantization::I8 || found + frames.len() / 200 >= frames.len(),
            "only {found} frames are found"
        );
        while index.verify(1000).unwrap() > 0 {}
        let stats = index.stats();
        assert!(stats.extra_links <= frames.len() / 2, "{stats:?}");
        for scene in &scenes {
            let hits = index.search(scene, 10).unwrap();
            assert!(hits.len() >= 10 && hits.iter().take(10).all(|hit| hit.score > 0.98), "{hits:?}");
        }
    }
}

/// Some of the keys.
pub(crate) struct Allowed(pub(crate) std::collections::BTreeSet<u64>);

impl AllowList for Allowed {
    fn contains(&self, key: u64) -> bool {
        self.0.contains(&key)
    }
    fn count(&self, within: std::ops::RangeInclusive<u64>, _: usize) -> usize {
        self.0.range(within).count()
    }
    fn for_each(&self, within: std::ops::RangeInclusive<u64>, each: &mut dyn FnMut(usize, u64)) {
        // The positions need not be those of the index.
        self.0.range(within).enumerate().for_each(|(number, key)| each(number, *key));
    }
}

/// The allowed vectors are random ones, or the farthest from the query. Some are not indexed yet.
#[test]
fn filtered_searches_have_high_recall() {
    let mut vectors = overlapping(&mut SmallRng::seed_from_u64(5), 8_012, 24, 40);
    let queries = vectors.split_off(8_000);
    let index = LiveIndex::new(IndexConfig { connectivity: 8, expansion_add: 48, ..IndexConfig::new(24) }).unwrap();
    vectors.iter().enumerate().for_each(|(i, v)| index.insert(key(i), v));
    while index.unindexed() > 2_000 {
        index.link(1000).unwrap();
    }
    assert!(
        matches!(allow_list::search_method(7_200, 6_000, 192), allow_list::SearchMethod::Graph { .. }),
        "both methods are tested"
    );
    for share in [0.9, 0.5, 0.2, 0.01, 0.001] {
        for far in [false, true] {
            let (mut found, mut wanted) = (0, 0);
            for query in &queries {
                let mut order: Vec<usize> = (0..vectors.len()).collect();
                match far {
                    true => order.sort_by(|a, b| dot(query, &vectors[*a]).total_cmp(&dot(query, &vectors[*b]))),
                    false => order.sort_by_key(|i| i.wrapping_mul(0x9E37_79B9_7F4A_7C15) >> 20),
                }
                let count = (share * order.len() as f64) as usize;
                let allowed = Allowed(order[..count].iter().map(|i| key(*i)).collect());
                let options = SearchOptions { k: 10, accuracy: 1.0, corpus_share: 1.0, allowed: Some(&allowed) };
                let hits = index.search_with(query, &options).unwrap();
                assert!(hits.iter().all(|hit| allowed.contains(hit.key)) && hits.len() >= count.min(10));
                let best = exact(&vectors, query, 10, |key| allowed.contains(key));
                found += best.iter().filter(|key| hits.iter().any(|hit| hit.key == **key)).count();
                wanted += best.len();
            }
            let recall = found as f64 / wanted as f64;
            assert!(recall >= 0.97, "{share}, far: {far}: {recall}");
        }
    }
}

#[test]
fn invalid_configurations_are_refused() {
    let good = IndexConfig::new(4);
    for bad in [
        IndexConfig { dimension: 0, ..good.clone() },
        IndexConfig { threads: 0, ..good.clone() },
        IndexConfig { connectivity: 1, ..good },
    ] {
        assert!(matches!(LiveIndex::new(bad), Err(IndexError::Config(_))));
    }
}

/// An index that loads in spite of damage can be searched and extended.
#[test]
fn damaged_checkpoints_are_refused_or_usable() {
    let whole = IndexConfig { connectivity: 4, threads: 1, ..IndexConfig::new(8) };
    damage_checkpoints(IndexConfig { codes_above_bytes: 0, ..whole.clone() });
    damage_checkpoints(whole);
}

fn damage_checkpoints(config: IndexConfig) {
    let vectors = clustered(&mut SmallRng::seed_from_u64(3), 200, 8, 5);
    let bytes = indexed(&vectors, config.clone()).exported().bytes;
    let seed: u64 = rand::random();
    println!("seed {seed}");
    let mut rng = SmallRng::seed_from_u64(seed);
    let mut refused = 0;
    for _ in 0..600 {
        let mut bad = bytes.clone();
        let at = rng.random_range(0..bad.len());
        let end = (at + rng.random_range(1..5)).min(bad.len());
        bad[at..end].iter_mut().for_each(|byte| *byte = rng.random());
        match LiveIndex::restore(config.clone(), bad.as_slice()) {
            Err(IndexError::Checkpoint(_)) => refused += 1,
            Err(other) => panic!("{other}"),
            Ok(index) => {
                index.search(&vectors[0], 10).unwrap();
                index.insert(u64::MAX, &vectors[0]);
                index.link(10).unwrap();
            }
        }
    }
    assert!(refused > 100, "only {refused} refused");
    // Checkpoints of earlier versions are refused, so that the index is rebuilt.
    let mut old = bytes;
    old[4] = 6;
    assert!(matches!(LiveIndex::restore(config, old.as_slice()), Err(IndexError::Checkpoint(_))));
}
