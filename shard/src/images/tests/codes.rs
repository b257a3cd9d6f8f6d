//! Tests indexes that are quantized to compact codes. A search rescores only its likely hits, and must still have high
//! recall.

use omma_common::vector::normalize;
use rand::rngs::StdRng;
use rand::{RngExt, SeedableRng};

use super::eight_bits::{WIDE_DIMENSION, near, upsert_in_eight_bits};
use super::*;

/// A vector with uniformly random values, not normalized.
fn random_vector(rng: &mut StdRng) -> Vec<f32> {
    (0..WIDE_DIMENSION).map(|_| rng.random_range(-1.0..1.0f32)).collect()
}

fn wait_until_quantized(state: &ImageState) {
    until("the index is quantized", || {
        let indexes = state.data().collections.indexes(UID).unwrap();
        indexes.vector_index(FIRST).unwrap().index.has_codes()
    });
}

#[test]
fn recall_is_high_for_image_and_text_queries() {
    let dir = tempfile::tempdir().unwrap();
    let rng = &mut StdRng::seed_from_u64(seed());

    let centers: Vec<_> = (0..20).map(|_| random_vector(rng)).collect();
    let items: Vec<_> = (0..4_000)
        .map(|i| (format!("i{i}"), near(rng, &centers, 1.0, |x, _| x)))
        .collect();
    // Disable the graph. Other tests measure the hits that it misses.
    let config = ImagesConfig {
        quantize_above_bytes: 0,
        full_scan_threshold: usize::MAX,
        ..ImagesConfig::default()
    };
    let state = ImageState::open(Store::open(dir.path(), 64 << 20).unwrap(), 1, &config).unwrap();
    for (index, chunk) in (1..).zip(items.chunks(1_000)) {
        upsert_in_eight_bits(&state, index, chunk);
    }
    wait_until_quantized(&state);

    // Text queries are out of distribution: they are far from all images, so many images have nearly the same score.
    for (kind, is_image_query) in [("image queries", true), ("text queries", false)] {
        let mut found = 0;
        for _ in 0..60 {
            let mut query = if is_image_query {
                near(rng, &centers, 1.0, |x, _| x)
            } else {
                random_vector(rng)
            };
            normalize(&mut query, WIDE_DIMENSION).unwrap();
            let mut exact: Vec<(f32, &String)> = items.iter().map(|(id, v)| (dot(&query, v), id)).collect();
            exact.sort_by(|a, b| b.0.total_cmp(&a.0));
            let hits = state.search(&query, 10).unwrap();
            found += hits
                .iter()
                .filter(|hit| exact[..10].iter().any(|(_, id)| **id == hit.id))
                .count();
        }
        assert!(found >= 570, "{kind}: {found} of 600");
    }
}

#[test]
fn an_image_among_thousands_of_nearly_equal_ones_is_found_by_its_embedding() {
    let dir = tempfile::tempdir().unwrap();
    let rng = &mut StdRng::seed_from_u64(seed());

    let scene = [random_vector(rng)];
    let others: Vec<_> = (0..200).map(|_| random_vector(rng)).collect();
    let config = ImagesConfig {
        quantize_above_bytes: 0,
        ..ImagesConfig::default()
    };
    let state = ImageState::open(Store::open(dir.path(), 64 << 20).unwrap(), 1, &config).unwrap();
    let mut generate = |first: usize, count: usize, centers: &[Vec<f32>]| -> Vec<_> {
        (first..first + count)
            .map(|i| (format!("i{i}"), near(rng, centers, 0.03, |x, _| x)))
            .collect()
    };
    upsert_in_eight_bits(&state, 1, &generate(0, 200, &others));
    wait_until_quantized(&state);

    let mut frames = generate(200, 4_000, &scene);
    // Round the values to 16 bits, as a leader does.
    for value in frames.iter_mut().flat_map(|(_, frame)| frame) {
        *value = (*value * 32_767.0).round() / 32_767.0;
    }
    for (index, chunk) in (2..).zip(frames.chunks(1_000)) {
        upsert_in_eight_bits(&state, index, chunk);
    }

    for (id, embedding) in frames.iter().rev().step_by(200) {
        assert_eq!(state.search(embedding, 1).unwrap()[0].id, *id);
    }
}

#[test]
fn a_small_index_is_dequantized_without_losing_concurrent_writes() {
    for segment_rows in [500, 5_000] {
        write_during_dequantization(segment_rows);
    }
}

fn write_during_dequantization(segment_rows: usize) {
    let dir = tempfile::tempdir().unwrap();
    let rng = &mut StdRng::seed_from_u64(seed());
    let center = [random_vector(rng)];
    let config = ImagesConfig {
        quantize_above_bytes: 10_000 * WIDE_DIMENSION,
        segment_rows,
        full_scan_threshold: usize::MAX,
        ..ImagesConfig::default()
    };
    let state = ImageState::open(Store::open(dir.path(), 64 << 20).unwrap(), 1, &config).unwrap();
    let vector = || {
        state
            .data()
            .collections
            .indexes(UID)
            .unwrap()
            .vector_index(FIRST)
            .unwrap()
    };
    let mut items: Vec<_> = (0..1_500)
        .map(|i| (format!("i{i}"), near(rng, &center, 1.0, |x, _| x)))
        .collect();
    upsert_in_eight_bits(&state, 1, &items);
    until("the index is quantized, as if memory were low", || {
        vector().index.shorten_if_due(true)
    });

    // Keep replacing images until the maintenance thread has dequantized the index.
    let started = Instant::now();
    for index in (2..).take_while(|_| vector().index.has_codes()) {
        assert!(
            started.elapsed() < Duration::from_secs(120),
            "the index keeps its codes"
        );
        let position = rng.random_range(0..items.len());
        items[position].1 = near(rng, &center, 1.0, |x, _| x);
        upsert_in_eight_bits(&state, index, &items[position..=position]);
    }
    until("the index has no other images", || {
        let stats = vector().index.stats();
        stats.graph + stats.unindexed - stats.removed == items.len()
    });
    for (id, embedding) in &items {
        assert_eq!(state.search(embedding, 1).unwrap()[0].id, *id);
    }
}
