//! Inserts and removals stay in effect through indexing, sealing, merging and failures.

use std::cell::Cell;

use super::data::{clustered, overlapping};
use super::*;

const DIMENSION: usize = 16;

fn test_vectors(count: usize) -> Vec<Vec<f32>> {
    clustered(&mut seeded_rng(21), count, DIMENSION, 10)
}

/// Loads the first 400 vectors into two IVF segments that are due to be merged.
fn two_segments(vectors: &[Vec<f32>]) -> Fixture<'_> {
    let fixture = Fixture::empty(vectors, ivf_config(DIMENSION));
    fixture.load(0..200);
    fixture.load(200..400);
    assert_eq!(fixture.index.stats().sealed_segments, 2);
    assert!(fixture.is_rebuild_due());
    fixture
}

#[test]
fn vectors_are_found_before_and_after_indexing_until_they_are_removed() {
    let vectors = test_vectors(500);
    let fixture = Fixture::empty(&vectors, hnsw_config(DIMENSION));
    fixture.insert(0..500);
    for indexed_count in [0, 200, 400, 500] {
        let unknown_record = 1 << 30;
        fixture.remove([indexed_count / 2, 499 - indexed_count / 10, unknown_record]);
        assert!(fixture.index.is_removed(key(indexed_count / 2)));
        assert!(!fixture.index.is_removed(key(1)));

        let stats = fixture.index.stats();
        assert_eq!((stats.indexed, stats.unindexed), (indexed_count, 500 - indexed_count));
        fixture.assert_finds_only_live(0..500);
        fixture.index_pending(200);
    }
    assert_eq!(fixture.index.stats().removed, 8);
    assert_eq!(fixture.top_keys(&vectors[0], 10_000).len(), 492);
    assert!(fixture.top_keys(&vectors[0], 0).is_empty());
}

#[test]
fn a_rebuild_drops_removed_vectors_and_keeps_concurrent_writes() {
    let vectors = test_vectors(500);
    for config in both_configs(DIMENSION, 16) {
        let fixture = Fixture::empty(&vectors, config);
        fixture.load(0..400);
        fixture.remove(0..99);
        assert!(!fixture.is_rebuild_due());
        fixture.remove([99]);
        assert!(!fixture.rebuild(|| false));
        assert!(fixture.is_rebuild_due());

        let mut call_count = 0;
        assert!(fixture.rebuild(|| {
            fixture.insert([400 + call_count]);
            fixture.remove([100 + call_count]);
            call_count += 1;
            true
        }));
        assert!(call_count > 1);
        assert!(!fixture.is_rebuild_due());
        assert_eq!(fixture.live_count(), 300);
        fixture.assert_finds_only_live(0..400 + call_count);
    }
}

#[test]
fn the_switch_from_hnsw_to_ivf_loses_nothing() {
    let vectors = overlapping(&mut seeded_rng(49), 6_000, 200, 30);
    let config = IndexConfig {
        ivf_threshold: 1_900,
        max_segment_size: 1_500,
        ..ivf_config(200)
    };
    let fixture = Fixture::empty(&vectors, config);
    for end in (500..=6_000).step_by(500) {
        fixture.insert(end - 500..end);
        fixture.remove([end - 251]);
        while fixture.index_pending(500) {}
        assert_eq!(fixture.index.has_sealed_segments(), end >= 1_900);
        assert_eq!(fixture.index.stats().unindexed, 0);
        fixture.assert_finds_only_live((0..end).step_by(83));
    }
    fixture.rebuild_all();
    assert!(fixture.index.memory_bytes() < 300 * vectors.len());
    fixture.assert_finds_only_live(0..6_000);
}

#[test]
fn writes_during_a_seal_are_kept() {
    let vectors = test_vectors(500);
    let fixture = Fixture::empty(&vectors, ivf_config(DIMENSION));
    fixture.insert(0..400);
    fixture.remove([3]);

    let has_written = Cell::new(false);
    let read_vectors = |requested_key| {
        if requested_key == key(200) && !has_written.replace(true) {
            fixture.insert(400..500);
            fixture.remove([7, 399, 450]);
            fixture.assert_finds_only_live(0..500);
        }
        fixture.read_vectors(requested_key)
    };
    assert_eq!(
        fixture.index.seal_if_full(&MaintenanceContext::new(&read_vectors)),
        Ok(true)
    );

    let stats = fixture.index.stats();
    assert_eq!((stats.sealed_segments, stats.unindexed, stats.removed), (1, 99, 2));
    fixture.assert_finds_only_live(0..500);
}

#[test]
fn writes_and_seals_during_a_merge_are_kept() {
    let vectors = test_vectors(500);
    let fixture = two_segments(&vectors);
    fixture.remove([3]);

    let mut call_count = 0;
    assert!(fixture.rebuild(|| {
        call_count += 1;
        if call_count == 2 {
            fixture.load(400..490);
            fixture.insert(490..500);
            fixture.remove([7, 399, 450, 495]);
            fixture.assert_finds_only_live(0..500);
        }
        true
    }));

    let stats = fixture.index.stats();
    assert_eq!((stats.sealed_segments, stats.removed), (2, 4));
    fixture.assert_finds_only_live(0..500);
}

/// A search on an older snapshot of the store must find a deleted key until it is removed from the index.
#[test]
fn a_key_that_is_missing_from_the_store_survives_a_seal_and_a_merge() {
    let vectors = test_vectors(500);
    let fixture = two_segments(&vectors);
    fixture.insert(400..500);
    let missing_records = [7, 450];
    let read_vectors = |requested_key: u64| {
        if missing_records.map(key).contains(&requested_key) {
            return Ok(Vec::new());
        }
        fixture.read_vectors(requested_key)
    };
    let context = MaintenanceContext::new(&read_vectors);
    assert_eq!(fixture.index.seal_if_full(&context), Ok(true));
    assert_eq!(fixture.index.rebuild(&context, || true), Ok(true));

    assert_eq!(fixture.index.stats().sealed_segments, 1);
    fixture.assert_finds_only_live(0..500);
    fixture.remove(missing_records);
    fixture.assert_finds_only_live(missing_records);
}

#[test]
fn a_read_error_or_a_cancellation_leaves_the_index_unchanged() {
    let vectors = test_vectors(800);
    let fixture = two_segments(&vectors);
    fixture.insert(400..800);
    let index = &fixture.index;
    let checkpoint = Checkpoint::new(index);
    let error = IndexError::Engine("injected read error".to_owned());

    // These intervals interrupt a build in each of its four passes over the store.
    for error_interval in [1, 500, 800, 1_300] {
        let read_count = Cell::new(0_usize);
        let read_vectors = |key| {
            read_count.set(read_count.get() + 1);
            if read_count.get().is_multiple_of(error_interval) {
                return Err(error.clone());
            }
            fixture.read_vectors(key)
        };
        let context = MaintenanceContext::new(&read_vectors);
        assert_eq!(index.seal_if_full(&context), Err(error.clone()));
        assert_eq!(index.rebuild(&context, || true), Err(error.clone()));
        assert_eq!(index.calibrate(&context, TARGET_RECALL, || true), Err(error.clone()));
        assert!(Checkpoint::new(index) == checkpoint);
    }

    let cancel_after = |call_count: usize| {
        let mut remaining_calls = 0..call_count;
        move || remaining_calls.next().is_some()
    };
    for call_count in [0, 400, 700] {
        let result = fixture.with_context(|context| index.calibrate(context, TARGET_RECALL, cancel_after(call_count)));
        assert_eq!(result, Ok(false));
    }
    // Cancel the merge at every possible point, until it completes.
    let mut call_count = 0;
    while !fixture.rebuild(cancel_after(call_count)) {
        assert!(Checkpoint::new(index) == checkpoint);
        call_count += 1;
    }
    assert!(call_count > 1);
    assert!(fixture.index_pending(0));
    fixture.assert_finds_only_live(0..800);
}

#[test]
fn an_index_stays_bounded_while_its_oldest_keys_expire() {
    const RETAINED_COUNT: usize = 2_000;
    let vectors = overlapping(&mut seeded_rng(50), 10_000, 24, 30);
    // A segment is rebuilt when a quarter of it is removed, so a single large one accumulates more removed vectors.
    for (config, max_overhead) in [(hnsw_config(24), 800), (ivf_config(24), 400)] {
        let config = IndexConfig {
            max_segment_size: 500,
            ef_construction: 32,
            ..config
        };
        let mut fixture = Fixture::empty(&vectors, config);
        for end in (450..vectors.len()).step_by(450) {
            fixture.insert(end - 450..end);
            fixture.index_pending(400);
            fixture = fixture.restarted();
            // A few records never expire, so that no segment becomes empty.
            fixture.remove((0..end.saturating_sub(RETAINED_COUNT)).filter(|record| !record.is_multiple_of(100)));
            fixture.rebuild_all();

            fixture.assert_finds_only_live((0..end).step_by(25));
            let stats = fixture.index.stats();
            assert!(stats.sealed_segments <= 8, "{stats:?}");
            assert!(
                stats.indexed + stats.unindexed < RETAINED_COUNT + max_overhead,
                "{stats:?}"
            );
        }
    }
}

#[test]
fn a_key_with_several_vectors_is_returned_once_and_removed_entirely() {
    let vectors = test_vectors(600);
    for config in both_configs(DIMENSION, 16) {
        let mut fixture = Fixture::empty(&vectors, config);
        fixture.vectors_per_record = 20;
        fixture.load(0..7);
        fixture.insert([7]);
        let fixture = fixture.restarted();
        // Inserting records 6 and 7 again must have no effect.
        fixture.load(6..30);
        fixture.remove((0..30).step_by(3));

        for indexed_count in [600, 400] {
            assert_eq!(fixture.index.stats().indexed, indexed_count);
            assert!(vectors.iter().all(|vector| fixture.top_keys(vector, 20).len() == 20));
            fixture.assert_finds_only_live(0..600);
            fixture.rebuild_all();
        }
    }
}

#[test]
fn small_segments_are_merged_while_another_merge_runs() {
    let vectors = clustered(&mut seeded_rng(1), 1_900, DIMENSION, 20);
    let fixture = Fixture::empty(&vectors, ivf_config(DIMENSION));
    fixture.load(0..100);
    fixture.load(100..200);

    let mut batch_starts = (200..1_900).step_by(25);
    assert!(fixture.rebuild(|| {
        for start in batch_starts.by_ref() {
            fixture.load(start..start + 25);
            fixture.merge_small_segments();
            assert!(fixture.index.stats().sealed_segments <= 16);
        }
        fixture.remove([0, 150, 500]);
        true
    }));
    // The outer merge left one segment. Of the 68 new ones, 64 were merged into one.
    assert_eq!(fixture.index.stats().sealed_segments, 6);
    fixture.assert_finds_only_live(0..1_900);
}

#[test]
fn a_merge_takes_the_memory_for_its_result_before_writes_can_use_it() {
    const DIMENSION: usize = 512;

    let vectors = data::clustered(&mut seeded_rng(40), 2_000, DIMENSION, 10);
    let fixture = Fixture::empty(&vectors, ivf_config(DIMENSION));
    fixture.load(0..1_000);
    fixture.load(1_000..2_000);
    let estimated_bytes = fixture
        .with_context(|context| fixture.index.rebuild_memory_bytes(context))
        .unwrap();

    let baseline = allocator::ALLOCATED.get();
    let mut bytes_at_each_yield = Vec::new();
    assert!(fixture.rebuild(|| {
        bytes_at_each_yield.push((allocator::ALLOCATED.get() - baseline) as usize);
        true
    }));

    let code_bytes = vectors.len() * DIMENSION / 4;
    for bytes in bytes_at_each_yield {
        assert!(
            (code_bytes..estimated_bytes).contains(&bytes),
            "{bytes} of {estimated_bytes} bytes"
        );
    }
}
