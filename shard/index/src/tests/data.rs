//! Generators of synthetic unit vectors.
//!
//! Many recall tests are counterexamples that were found with one particular seed. Changing the order in which a
//! generator draws random numbers would replace their data.

use rand::RngExt;
use rand::rngs::SmallRng;

use crate::matrix::add_scaled;

/// Draws from an approximately normal distribution with mean 0 and variance 2.
fn normal(rng: &mut SmallRng) -> f32 {
    (0..6).map(|_| rng.random_range(-1.0f32..1.0)).sum()
}

fn normal_vectors(rng: &mut SmallRng, count: usize, dimension: usize) -> Vec<Vec<f32>> {
    (0..count)
        .map(|_| (0..dimension).map(|_| normal(rng)).collect())
        .collect()
}

fn with_noise(rng: &mut SmallRng, center: &[f32], scale: f32) -> Vec<f32> {
    center.iter().map(|value| value + scale * normal(rng)).collect()
}

pub(crate) fn normalized(mut vector: Vec<f32>) -> Vec<f32> {
    let dimension = vector.len();
    omma_common::vector::normalize(&mut vector, dimension).unwrap();
    vector
}

/// Returns the unit vector in the direction of `base + weight × other`.
pub(crate) fn blend(base: &[f32], weight: f32, other: &[f32]) -> Vec<f32> {
    let mut sum = base.to_vec();
    add_scaled(&mut sum, weight, other);
    normalized(sum)
}

/// Generates well-separated clusters. Vector `i` belongs to cluster `i % clusters`.
pub(crate) fn clustered(rng: &mut SmallRng, count: usize, dimension: usize, clusters: usize) -> Vec<Vec<f32>> {
    let centers = normal_vectors(rng, clusters, dimension);
    (0..count)
        .map(|i| normalized(with_noise(rng, &centers[i % clusters], 0.5)))
        .collect()
}

/// Generates overlapping clusters that resemble image embeddings. Each cluster varies in a few directions, half of
/// which it shares with all other clusters. Vector `i` belongs to cluster `i % clusters`.
pub(crate) fn overlapping(rng: &mut SmallRng, count: usize, dimension: usize, clusters: usize) -> Vec<Vec<f32>> {
    const RANK: usize = 16;
    let centers = normal_vectors(rng, clusters, dimension);
    let shared_directions = normal_vectors(rng, RANK, dimension);
    let cluster_directions = normal_vectors(rng, clusters * RANK, dimension);
    let spread = 2.0 / (2.0 * RANK as f32).sqrt();

    let generate = |i: usize| {
        let cluster = i % clusters;
        let mut vector = with_noise(rng, &centers[cluster], 0.2);
        for direction in cluster_directions[cluster * RANK..][..RANK]
            .iter()
            .chain(&shared_directions)
        {
            add_scaled(&mut vector, spread * normal(rng) / 2f32.sqrt(), direction);
        }
        normalized(vector)
    };
    (0..count).map(generate).collect()
}

/// Generates groups of near-duplicates. Vector `i` is about `distance` from the center of scene `i % scenes`.
pub(crate) fn video_frames(
    rng: &mut SmallRng,
    count: usize,
    dimension: usize,
    scenes: usize,
    distance: f32,
) -> Vec<Vec<f32>> {
    let centers = random_directions(rng, scenes, dimension);
    let noise_scale = distance / (2.0 * dimension as f32).sqrt();
    (0..count)
        .map(|i| normalized(with_noise(rng, &centers[i % scenes], noise_scale)))
        .collect()
}

/// Generates vectors without any cluster structure.
pub(crate) fn random_directions(rng: &mut SmallRng, count: usize, dimension: usize) -> Vec<Vec<f32>> {
    clustered(rng, count, dimension, count)
}

/// Generates `per_subject` consecutive vectors for each subject. All subjects share a mean direction, and some are much
/// denser than others.
pub(crate) fn subjects(rng: &mut SmallRng, subjects: usize, per_subject: usize, dimension: usize) -> Vec<Vec<f32>> {
    let mut centers = random_directions(rng, subjects + 1, dimension);
    let mean = centers.remove(0);
    let mut vectors = Vec::new();
    for mut center in centers {
        add_scaled(&mut center, 1.0, &mean);
        let noise_scale = rng.random_range(0.25..1.1) / (2.0 * dimension as f32).sqrt();
        vectors.extend((0..per_subject).map(|_| normalized(with_noise(rng, &center, noise_scale))));
    }
    vectors
}
