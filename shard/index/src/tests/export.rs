//! Exporting and restoring an index.

use rand::RngExt;

use super::data::{clustered, overlapping, random_directions};
use super::*;
use crate::{Quantization, fuzzing};

#[test]
fn a_restored_index_keeps_its_state_and_can_grow() {
    let mut vectors = clustered(&mut seeded_rng(21), 600, 16, 10);
    vectors[300] = vectors[9].clone();
    vectors[550] = vectors[9].clone();
    for config in both_configs(16, 16) {
        let fixture = Fixture::empty(&vectors, config);
        fixture.load(0..400);
        assert!(fixture.calibrate(TARGET_RECALL));
        assert!(!fixture.calibrate(TARGET_RECALL));
        fixture.insert(400..500);
        let export = fixture.index.export();
        assert_eq!((export.watermark, export.indexed_count), (key(499), 400));

        let restarted = fixture.restarted();
        assert_eq!(restarted.index.stats(), fixture.index.stats());
        assert_eq!(restarted.index.recall(), fixture.index.recall());
        assert_eq!(restarted.index.layout_digest(), fixture.index.layout_digest());

        restarted.load(500..600);
        // The two duplicates of this record must still be found.
        restarted.remove([9]);
        restarted.assert_finds_only_live(0..600);
    }
}

#[test]
fn hits_and_work_are_the_same_after_many_hard_queries_and_after_a_restart() {
    let rng = &mut seeded_rng(34);
    let mut vectors = overlapping(rng, 3_050, 32, 30);
    let queries = [vectors.split_off(3_000), random_directions(rng, 50, 32)].concat();
    let hard_queries = random_directions(rng, 2_000, 32);
    for config in difficult_configs(32) {
        let fixture = Fixture::empty(&vectors, config);
        fixture.load(0..2_600);
        fixture.load(2_600..2_980);
        assert!(fixture.calibrate(TARGET_RECALL));
        fixture.insert(2_980..3_000);
        fixture.remove((0..3_000).step_by(23));
        let expected = fixture.search_all(&queries);

        fixture.search_all(&hard_queries);
        for fixture in [&fixture, &fixture.restarted()] {
            assert!(!fixture.is_rebuild_due());
            assert!(!fixture.calibrate(TARGET_RECALL));
            for (actual, expected) in fixture.search_all(&queries).iter().zip(&expected) {
                assert_eq!(actual, expected, "{}", fixture.name());
            }
        }
    }
}

#[test]
fn a_sealed_segment_keeps_its_id_and_content_until_it_is_merged() {
    let vectors = clustered(&mut seeded_rng(21), 600, 16, 10);
    let fixture = Fixture::empty(&vectors, ivf_config(16));
    fixture.load(0..300);
    let (id, bytes) = Checkpoint::new(&fixture.index).segments.pop_first().unwrap();

    fixture.remove(0..50);
    fixture.load(300..600);
    for fixture in [&fixture, &fixture.restarted()] {
        let segments = Checkpoint::new(&fixture.index).segments;
        assert_eq!(segments.len(), 2);
        assert!(segments[&id] == bytes);
    }

    fixture.rebuild_all();
    assert!(!Checkpoint::new(&fixture.index).segments.contains_key(&id));
}

#[test]
fn an_ivf_vector_of_768_dimensions_takes_less_than_300_bytes() {
    let vectors = clustered(&mut seeded_rng(35), 2_000, 768, 40);
    let fixture = Fixture::loaded(&vectors, ivf_config(768));
    let exported_bytes: usize = Checkpoint::new(&fixture.index).segments.values().map(Vec::len).sum();
    let bytes_per_vector = [fixture.index.memory_bytes(), exported_bytes].map(|bytes| bytes / vectors.len());
    // The codes alone take 192 bytes.
    assert!(
        bytes_per_vector.iter().all(|bytes| (192..300).contains(bytes)),
        "{bytes_per_vector:?}"
    );
}

#[track_caller]
fn assert_rejected(checkpoint: &Checkpoint, config: IndexConfig) {
    assert!(matches!(checkpoint.restore(config), Err(IndexError::Checkpoint(_))));
}

#[test]
fn incomplete_exports_and_different_configurations_are_rejected() {
    let vectors = clustered(&mut seeded_rng(21), 200, 16, 10);
    for (config, other_kind) in [(hnsw_config(16), IndexKind::Auto), (ivf_config(16), IndexKind::Hnsw)] {
        let checkpoint = Checkpoint::new(&Fixture::calibrated(&vectors, config.clone()).index);
        for len in [0, 10, 25, 60, checkpoint.root.len() - 1] {
            let mut incomplete = checkpoint.clone();
            incomplete.root.truncate(len);
            assert_rejected(&incomplete, config.clone());
        }
        for (id, bytes) in &checkpoint.segments {
            let mut incomplete = checkpoint.clone();
            for len in [0, bytes.len() / 2, bytes.len() - 1] {
                incomplete.segments.insert(*id, bytes[..len].to_vec());
                assert_rejected(&incomplete, config.clone());
            }
            incomplete.segments.remove(id);
            assert_rejected(&incomplete, config.clone());
        }

        assert_rejected(
            &checkpoint,
            IndexConfig {
                dimension: 17,
                ..config.clone()
            },
        );
        assert_rejected(
            &checkpoint,
            IndexConfig {
                kind: other_kind,
                ..config.clone()
            },
        );
        assert_rejected(
            &checkpoint,
            IndexConfig {
                quantization: Quantization::I8,
                ..config
            },
        );
    }
}

#[test]
fn corrupt_exports_are_rejected_or_usable() {
    let rng = &mut seeded_rng(random_seed());
    // Most of an IVF segment consists of codes, in which any bytes are valid.
    for (config, min_rejected_count) in [(fuzzing::config(0), 100), (fuzzing::config(2), 50)] {
        let vectors = clustered(&mut seeded_rng(21), 200, config.dimension, 10);
        let fixture = Fixture::calibrated(
            &vectors,
            IndexConfig {
                max_segment_size: 150,
                ..config
            },
        );
        let input = fuzzing::encode(&fixture.index);
        assert_eq!(fuzzing::decode(&input).unwrap().stats(), fixture.index.stats());

        let mut rejected_count = 0;
        for _ in 0..600 {
            let mut corrupt = input.clone();
            let offset = rng.random_range(0..input.len());
            for byte in corrupt[offset..].iter_mut().take(rng.random_range(1..5)) {
                *byte = rng.random();
            }
            rejected_count += usize::from(fuzzing::decode(&corrupt).is_none());
            fuzzing::vector_index(&corrupt);
        }
        assert!(
            rejected_count > min_rejected_count,
            "{}: {rejected_count}",
            fixture.name()
        );
    }
}

#[test]
fn the_layout_digest_changes_when_more_vectors_are_indexed() {
    let vectors = data::clustered(&mut seeded_rng(39), 540, 16, 5);
    for config in both_configs(16, 4) {
        let fixture = Fixture::empty(&vectors, config);
        fixture.load(0..500);
        let old_digest = fixture.index.layout_digest();

        fixture.load(500..540);
        assert_ne!(fixture.index.layout_digest(), old_digest);
        assert_eq!(fixture.restarted().index.layout_digest(), fixture.index.layout_digest());
    }
}
