//! Generates reproducible embeddings for the benchmarks.

use rand::rngs::SmallRng;
use rand::{RngExt, SeedableRng};

/// Returns `count` unit vectors that are clustered around 100 random centers.
pub(crate) fn clustered(seed: u64, count: usize, dimension: usize) -> Vec<Vec<f32>> {
    const CLUSTERS: usize = 100;
    let mut rng = SmallRng::seed_from_u64(seed);
    let mut normal = || (0..4).map(|_| rng.random_range(-1.0f32..1.0)).sum::<f32>();
    let centers: Vec<Vec<f32>> = (0..CLUSTERS)
        .map(|_| (0..dimension).map(|_| normal()).collect())
        .collect();
    let point = |i: usize| {
        let mut vector: Vec<f32> = centers[i % CLUSTERS].iter().map(|x| x + 0.5 * normal()).collect();
        omma_common::vector::normalize(&mut vector, dimension).expect("a nonzero vector");
        vector
    };
    (0..count).map(point).collect()
}
