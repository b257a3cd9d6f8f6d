//! Tests indexes with IVF segments, which keep only RaBitQ codes in memory: their recall, merges and restarts.

use omma_common::vector::normalize;
use omma_raft::LogIndex;
use rand::rngs::StdRng;
use rand::{RngExt, SeedableRng};

use super::int8::{WIDE_DIMENSION, near, upsert_in_eight_bits};
use super::*;

/// A vector with uniformly random values, not normalized.
fn random_vector(rng: &mut StdRng) -> Vec<f32> {
    (0..WIDE_DIMENSION).map(|_| rng.random_range(-1.0..1.0f32)).collect()
}

fn wait_until_sealed(state: &ImageState) {
    until("the index has a sealed segment", || {
        let indexes = state.data().collections.indexes(UID).unwrap();
        indexes.vector_index(FIRST).unwrap().index.has_sealed_segments()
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
    // Every segment is small enough to be scanned in full, but the index is too large for exact search. Other tests
    // measure the hits that are lost by skipping posting lists.
    let config = IndexingConfig {
        ivf_threshold: 200,
        max_segment_size: 2_000,
        full_scan_threshold: 3_000,
        ..IndexingConfig::default()
    };
    let state = ImageState::open(Store::open(dir.path(), 64 << 20).unwrap(), 1, &config).unwrap();
    for (index, chunk) in (1..).zip(items.chunks(1_000)) {
        upsert_in_eight_bits(&state, index, chunk);
        until("the new images are sealed", || state.stats().unindexed_count == 0);
    }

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
    let config = IndexingConfig {
        ivf_threshold: 200,
        ..IndexingConfig::default()
    };
    let state = ImageState::open(Store::open(dir.path(), 64 << 20).unwrap(), 1, &config).unwrap();
    let mut generate = |first: usize, count: usize, centers: &[Vec<f32>]| -> Vec<_> {
        (first..first + count)
            .map(|i| (format!("i{i}"), near(rng, centers, 0.03, |x, _| x)))
            .collect()
    };
    upsert_in_eight_bits(&state, 1, &generate(0, 200, &others));
    wait_until_sealed(&state);

    let mut frames = generate(200, 4_000, &scene);
    // Round the values to 16 bits, as a leader does.
    for value in frames.iter_mut().flat_map(|(_, frame)| frame) {
        *value = (*value * 32_767.0).round() / 32_767.0;
    }
    for (index, chunk) in (2..).zip(frames.chunks(1_000)) {
        upsert_in_eight_bits(&state, index, chunk);
    }
    until("all images are sealed", || state.stats().unindexed_count == 0);

    for (id, embedding) in frames.iter().rev().step_by(200) {
        assert_eq!(state.search(embedding, 1).unwrap()[0].id, *id);
    }
}

#[test]
fn writes_during_merges_survive_restarts_and_the_loss_of_segments() {
    let dir = tempfile::tempdir().unwrap();
    let rng = &mut StdRng::seed_from_u64(seed());
    let config = IndexingConfig {
        ivf_threshold: 200,
        max_segment_size: 1_000,
        full_scan_threshold: usize::MAX,
        ..IndexingConfig::default()
    };
    let open = || ImageState::open(Store::open(dir.path(), 64 << 20).unwrap(), 1, &config).unwrap();
    let state = open();
    let mut items: Vec<_> = (0..2_200).map(|i| (format!("i{i}"), unit(rng))).collect();
    for (index, chunk) in (1..).zip(items.chunks(100)) {
        apply(&state, index, upsert(chunk));
        until("the new images are indexed", || state.stats().unindexed_count == 0);
    }
    until("a checkpoint is written", || {
        state.stats().checkpoint_log_index > LogIndex::ZERO
    });

    // Replace too few images for a regular checkpoint. Some are replaced again before they are sealed.
    let first_replacement = 100;
    for index in first_replacement..first_replacement + 600 {
        let position = rng.random_range(0..400);
        items[position].1 = unit(rng);
        apply(&state, index, upsert(&items[position..=position]));
    }
    until("the new segments are saved", || {
        state.stats().checkpoint_log_index > LogIndex(first_replacement)
    });

    let check_and_close = |state: ImageState| {
        until("the index has no other images", || {
            let stats = state.stats();
            stats.indexed_image_count + stats.unindexed_count == items.len() as u64 + stats.tombstone_count
        });
        for (id, embedding) in &items[..500] {
            assert_eq!(state.search(embedding, 1).unwrap()[0].id, *id);
        }
        state.flush().unwrap();
    };
    check_and_close(state);

    let state = open();
    assert!(state.stats().checkpoint_log_index > LogIndex(first_replacement));
    check_and_close(state);

    std::fs::remove_dir_all(dir.path().join("checkpoints/1.0/segments")).unwrap();
    check_and_close(open());
}
