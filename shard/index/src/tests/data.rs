//! Vectors of several kinds.

use rand::RngExt;
use rand::rngs::SmallRng;

/// Nearly normal, with variance 2.
fn normal(rng: &mut SmallRng) -> f32 {
    (0..6).map(|_| rng.random_range(-1.0f32..1.0)).sum()
}

pub(crate) fn of_unit_length(mut vector: Vec<f32>) -> Vec<f32> {
    let dimension = vector.len();
    omma_common::vector::normalize(&mut vector, dimension).unwrap();
    vector
}

/// `count` unit vectors around `clusters` centers, well apart from each other.
pub(crate) fn clustered(rng: &mut SmallRng, count: usize, dimension: usize, clusters: usize) -> Vec<Vec<f32>> {
    let centers: Vec<Vec<f32>> = (0..clusters)
        .map(|_| (0..dimension).map(|_| normal(rng)).collect())
        .collect();
    let point = |i: usize| of_unit_length(centers[i % clusters].iter().map(|x| x + 0.5 * normal(rng)).collect());
    (0..count).map(point).collect()
}

/// `count` unit vectors like embeddings of pictures: clusters overlap, and each differs in few directions, half of which all
/// clusters share.
pub(crate) fn overlapping(rng: &mut SmallRng, count: usize, dimension: usize, clusters: usize) -> Vec<Vec<f32>> {
    const RANK: usize = 16;
    let mut rows = |count: usize| {
        (0..count)
            .map(|_| (0..dimension).map(|_| normal(rng)).collect())
            .collect()
    };
    let centers: Vec<Vec<f32>> = rows(clusters);
    let shared: Vec<Vec<f32>> = rows(RANK);
    let own: Vec<Vec<f32>> = rows(clusters * RANK);
    let point = |i: usize| {
        let cluster = i % clusters;
        let spread = 2.0 / (2.0 * RANK as f32).sqrt();
        let mut row: Vec<f32> = centers[cluster].iter().map(|x| x + 0.2 * normal(rng)).collect();
        for direction in own[cluster * RANK..][..RANK].iter().chain(&shared) {
            let by = spread * normal(rng) / 2f32.sqrt();
            row.iter_mut().zip(direction).for_each(|(x, y)| *x += by * y);
        }
        of_unit_length(row)
    };
    (0..count).map(point).collect()
}

/// `count` frames of some `scenes` that take turns, each about `apart` from its scene.
pub(crate) fn frames(rng: &mut SmallRng, count: usize, dimension: usize, scenes: usize, apart: f32) -> Vec<Vec<f32>> {
    let scenes = clustered(rng, scenes, dimension, scenes);
    let noise = apart / (2.0 * dimension as f32).sqrt();
    (0..count)
        .map(|i| {
            of_unit_length(
                scenes[i % scenes.len()]
                    .iter()
                    .map(|x| x + noise * normal(rng))
                    .collect(),
            )
        })
        .collect()
}

/// `count` unit vectors that are far from all others, as words are from pictures.
pub(crate) fn far(rng: &mut SmallRng, count: usize, dimension: usize) -> Vec<Vec<f32>> {
    clustered(rng, count, dimension, count)
}

/// `each` unit vectors of one subject after the other. Subjects share a direction, and some are much denser than others.
pub(crate) fn subjects(rng: &mut SmallRng, subjects: usize, each: usize, dimension: usize) -> Vec<Vec<f32>> {
    let centers = far(rng, subjects + 1, dimension);
    let mut all = Vec::new();
    for center in &centers[1..] {
        let spread = rng.random_range(0.25..1.1) / (2.0 * dimension as f32).sqrt();
        let mut point = || {
            center
                .iter()
                .zip(&centers[0])
                .map(|(own, mean)| own + mean + spread * normal(rng))
                .collect()
        };
        all.extend((0..each).map(|_| of_unit_length(point())));
    }
    all
}
