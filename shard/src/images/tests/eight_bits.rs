//! Searches of an int8 graph, ranked by the exact embeddings, must find nearly what an exact search finds, for any
//! distribution of values.

use omma_common::vector::normalise;
use omma_proto::internal::v1::StoredSchema;
use omma_proto::v1::Quantization;
use rand::rngs::StdRng;
use rand::{RngExt, SeedableRng};

use super::*;

pub(super) const WIDE_DIMENSION: usize = 256;

/// A random vector near one of `centres`, modified by `change`.
pub(super) fn near(rng: &mut StdRng, centres: &[Vec<f32>], spread: f32, change: fn(f32, usize) -> f32) -> Vec<f32> {
    let centre = &centres[rng.random_range(0..centres.len())];
    let noisy = centre.iter().map(|x| x + spread * rng.random_range(-1.0..1.0f32));
    let mut v: Vec<f32> = noisy.enumerate().map(|(i, x)| change(x, i)).collect();
    normalise(&mut v, WIDE_DIMENSION).unwrap();
    v
}

pub(super) fn put_in_eight_bits(state: &ImageState, index: u64, items: &[(String, Vec<f32>)]) {
    let schema = one_vector(WIDE_DIMENSION).map(|schema| StoredSchema {
        quantization: Quantization::I8.into(),
        ..schema
    });
    apply(
        state,
        index,
        put_in(schema, items.iter().map(|(id, v)| embedded(id, v)).collect()),
    );
}

/// Recall@10 with most images in the graph, and more unindexed ones than candidates from the graph.
fn recall(spread: f32, change: fn(f32, usize) -> f32) -> f64 {
    let dir = tempfile::tempdir().unwrap();
    let mut rng = StdRng::seed_from_u64(seed());
    let centres: Vec<Vec<f32>> = (0..40)
        .map(|_| (0..WIDE_DIMENSION).map(|_| rng.random_range(-1.0..1.0)).collect())
        .collect();
    let items: Vec<_> = (0..3_300)
        .map(|i| (format!("i{i}"), near(&mut rng, &centres, spread, change)))
        .collect();
    let state = open(&dir);
    let (first, rest) = items.split_at(3_000);
    for (index, chunk) in (1..).zip(first.chunks(100)) {
        put_in_eight_bits(&state, index, chunk);
    }
    until("the graph has what came", || state.stats().unindexed == 0);
    put_in_eight_bits(&state, 31, rest);
    let (mut found, queries) = (0, 60);
    for _ in 0..queries {
        let query = near(&mut rng, &centres, spread, change);
        let mut exact: Vec<(f32, &String)> = items.iter().map(|(id, v)| (dot(&query, v), id)).collect();
        exact.sort_by(|a, b| b.0.total_cmp(&a.0));
        let hits = state.search(&query, 10).unwrap();
        found += hits
            .iter()
            .filter(|hit| exact[..10].iter().any(|(_, id)| **id == hit.id))
            .count();
    }
    found as f64 / (10 * queries) as f64
}

#[test]
fn random_embeddings() {
    let recall = recall(0.6, |x, _| x);
    assert!(recall >= 0.98, "{recall}");
}

/// The quantization clips this value, so that all scores of the graph are too low by far more than their error.
#[test]
fn embeddings_with_one_dominant_value() {
    let recall = recall(0.6, |x, i| if i == 3 { 12.0 + x } else { x });
    assert!(recall >= 0.98, "{recall}");
}

#[test]
fn embeddings_with_few_large_values() {
    let recall = recall(0.6, |x, _| x.powi(3));
    assert!(recall >= 0.98, "{recall}");
}

/// All values are rounded the same way.
#[test]
fn embeddings_with_two_distinct_values() {
    let recall = recall(0.6, |x, _| if x > 0.0 { 1.0 } else { 0.0 });
    assert!(recall >= 0.97, "{recall}");
}

/// Like frames of a film: their scores differ by less than the rounding error.
#[test]
fn nearly_equal_embeddings() {
    let recall = recall(0.05, |x, _| x);
    assert!(recall >= 0.95, "{recall}");
}
