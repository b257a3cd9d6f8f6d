//! Tests the recall of int8 scalar quantization with rescoring, for several distributions of embedding values.

use omma_common::vector::normalize;
use omma_proto::v1::Quantization;
use omma_proto_internal::v1::StoredSchema;
use rand::rngs::StdRng;
use rand::{RngExt, SeedableRng};

use super::*;

pub(super) const WIDE_DIMENSION: usize = 256;

/// A random unit vector near one of `centers`. Before normalization, `transform` maps each value and its dimension.
pub(super) fn near(rng: &mut StdRng, centers: &[Vec<f32>], spread: f32, transform: fn(f32, usize) -> f32) -> Vec<f32> {
    let center = &centers[rng.random_range(0..centers.len())];
    let noisy = center.iter().map(|x| x + spread * rng.random_range(-1.0..1.0f32));
    let mut embedding: Vec<f32> = noisy.enumerate().map(|(i, x)| transform(x, i)).collect();
    normalize(&mut embedding, WIDE_DIMENSION).unwrap();
    embedding
}

/// Writes `items` to a collection that uses int8 quantization.
pub(super) fn upsert_in_eight_bits(state: &ImageState, index: u64, items: &[(String, Vec<f32>)]) {
    let schema = one_vector(WIDE_DIMENSION).map(|schema| StoredSchema {
        quantization: Quantization::I8.into(),
        ..schema
    });
    apply(
        state,
        index,
        upsert_in(
            schema,
            items.iter().map(|(id, embedding)| embedded(id, embedding)).collect(),
        ),
    );
}

/// Measures recall@10. Most images are in the graph, but the unindexed ones still outnumber the graph's candidates.
fn recall(spread: f32, transform: fn(f32, usize) -> f32) -> f64 {
    let dir = tempfile::tempdir().unwrap();
    let mut rng = StdRng::seed_from_u64(seed());
    let centers: Vec<Vec<f32>> = (0..40)
        .map(|_| (0..WIDE_DIMENSION).map(|_| rng.random_range(-1.0..1.0)).collect())
        .collect();
    let items: Vec<_> = (0..3_300)
        .map(|i| (format!("i{i}"), near(&mut rng, &centers, spread, transform)))
        .collect();
    let state = open(&dir);
    let (first, rest) = items.split_at(3_000);
    for (index, chunk) in (1..).zip(first.chunks(100)) {
        upsert_in_eight_bits(&state, index, chunk);
    }
    until("the graph has all images", || state.stats().unindexed_count == 0);
    upsert_in_eight_bits(&state, 31, rest);

    let mut found = 0;
    let queries = 60;
    for _ in 0..queries {
        let query = near(&mut rng, &centers, spread, transform);
        let mut exact: Vec<(f32, &String)> = items
            .iter()
            .map(|(id, embedding)| (dot(&query, embedding), id))
            .collect();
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
fn recall_is_high_for_random_embeddings() {
    let recall = recall(0.6, |x, _| x);
    assert!(recall >= 0.98, "{recall}");
}

/// Quantization clips the dominant value, so all graph scores are too low by far more than the rounding error.
#[test]
fn recall_is_high_with_one_dominant_value() {
    let recall = recall(0.6, |x, i| if i == 3 { 12.0 + x } else { x });
    assert!(recall >= 0.98, "{recall}");
}

#[test]
fn recall_is_high_with_few_large_values() {
    let recall = recall(0.6, |x, _| x.powi(3));
    assert!(recall >= 0.98, "{recall}");
}

/// All values are rounded the same way.
#[test]
fn recall_is_high_with_two_distinct_values() {
    let recall = recall(0.6, |x, _| if x > 0.0 { 1.0 } else { 0.0 });
    assert!(recall >= 0.97, "{recall}");
}

/// Models the frames of a video, whose scores differ by less than the rounding error.
#[test]
fn recall_is_high_for_nearly_equal_embeddings() {
    let recall = recall(0.05, |x, _| x);
    assert!(recall >= 0.95, "{recall}");
}
