//! Degenerate data and invalid input.

use std::cell::Cell;

use proptest::{prop_assert_eq, proptest};

use super::data::{clustered, random_directions};
use super::report::Report;
use super::*;
use crate::hnsw::HnswSegment;
use crate::segment::Segment;

#[test]
fn tiny_dimensions_keep_recall() {
    let mut report = Report::default();
    for dimension in [1, 2, 3] {
        let mut vectors = random_directions(&mut seeded_rng(36), 1_100, dimension);
        let queries = vectors.split_off(1_000);
        let (sample, queries) = queries.split_at(30);
        for config in both_configs(dimension, 16) {
            let label = format!("dimension {dimension}");
            let mut fixture = Fixture::loaded(&vectors, config);
            report.check_queries(&fixture, &label, queries);
            fixture.optimize_for(sample);
            report.check_queries(&fixture.restarted(), &format!("{label} with a sample"), queries);
            report.check_recall(&fixture, &label, fixture.measure_with(queries, &exact_options()), 1.0);
        }
    }
}

#[test]
fn identical_vectors_are_all_returned_unless_the_caller_limits_ties() {
    let rng = &mut seeded_rng(1);
    let vectors = vec![random_directions(rng, 1, 16).remove(0); 5_000];
    let other_queries = random_directions(rng, 5, 16);
    for config in both_configs(16, 16) {
        let fixture = Fixture::loaded(&vectors, config.clone());
        for k in [3, 4_000] {
            assert_eq!(fixture.top_keys(&vectors[0], k).len(), 5_000, "{}", fixture.name());
        }
        let result = fixture.search(
            &vectors[0],
            &SearchOptions {
                max_ties: 20,
                ..SearchOptions::new(10)
            },
        );
        assert_eq!(result.hits[0].key, key(0));
        assert!(result.work.rescored_keys < 50, "{}: {:?}", fixture.name(), result.work);

        let mut fixture = Fixture::loaded(&vectors[..200], config);
        fixture.optimize_for(&other_queries);
        assert_eq!(fixture.index.recall(), Some(1.0));
        assert_eq!(fixture.restarted().measure(&other_queries).recall, 1.0);
    }
}

#[test]
fn an_index_is_usable_after_everything_is_removed() {
    let vectors = clustered(&mut seeded_rng(21), 600, 16, 10);
    for config in both_configs(16, 16) {
        let fixture = Fixture::empty(&vectors, config);
        fixture.load(0..200);
        fixture.load(200..400);
        assert!(fixture.calibrate(TARGET_RECALL));
        fixture.remove(0..400);
        assert!(fixture.top_keys(&vectors[0], 10).is_empty());
        assert!(!fixture.calibrate(TARGET_RECALL));

        fixture.rebuild_all();
        let fixture = fixture.restarted();
        assert_eq!(fixture.index.stats(), crate::IndexStats::default());
        assert!(fixture.top_keys(&vectors[0], 10).is_empty());

        fixture.load(400..600);
        fixture.assert_finds_only_live(0..600);
    }
}

#[test]
fn invalid_vectors_and_keys_are_rejected() {
    let index = LiveIndex::new(hnsw_config(4)).unwrap();
    index.insert(2, [0.5; 4]);
    let stats = index.stats();
    index.insert(1, [0.5; 4]);
    index.insert(3, [f32::NAN; 4]);
    index.insert(3, [1.0; 3]);
    assert_eq!(index.stats(), stats);

    let search = |query: &[f32]| index.search::<IndexError>(query, &SearchOptions::new(1), |_| Ok(Vec::new()));
    assert_eq!(search(&[1.0; 3]), Err(IndexError::Dimension { expected: 4, actual: 3 }));
    assert_eq!(search(&[f32::NAN; 4]), Err(IndexError::NotFinite));
}

#[test]
fn invalid_configurations_and_query_samples_are_rejected() {
    let configs = [
        hnsw_config(0),
        IndexConfig {
            connectivity: 1,
            ..hnsw_config(4)
        },
        IndexConfig {
            ivf_threshold: 0,
            ..ivf_config(4)
        },
    ];
    for config in configs {
        assert!(matches!(LiveIndex::new(config), Err(IndexError::Config(_))));
    }

    assert!(matches!(QuerySample::new(4, &[0.5; 4]), Err(IndexError::Config(_))));
    assert!(matches!(
        QuerySample::new(4, &[0.5; 9]),
        Err(IndexError::Dimension { .. })
    ));
    assert_eq!(QuerySample::new(4, &[f32::NAN; 8]), Err(IndexError::NotFinite));
}

proptest! {
    #[test]
    fn find_near_agrees_with_a_linear_search(
        mut keys in proptest::collection::vec(1..60_u64, 0..100),
        guessed_row in 0..120_usize,
    ) {
        keys.sort_unstable();
        let segment = HnswSegment::new(&hnsw_config(1));
        for key in &keys {
            segment.push(*key, &[1.0]);
        }
        for wanted in 0..=60_u64 {
            let start = keys.iter().filter(|key| **key < wanted).count();
            let end = keys.iter().filter(|key| **key <= wanted).count();
            for guess in [0, guessed_row, usize::MAX] {
                prop_assert_eq!(segment.find_near(wanted, guess), start..end);
            }
        }
    }
}

#[test]
fn calibration_does_not_read_every_copy_of_a_vector() {
    const COPIES: usize = 3_000;

    let vectors = vec![random_directions(&mut seeded_rng(37), 2, 8); COPIES].concat();
    let fixture = Fixture::loaded(&vectors, ivf_config(8));
    let reads = Cell::new(0);
    let read_vectors = |key| {
        reads.set(reads.get() + 1);
        fixture.read_vectors(key)
    };
    // The calibration calls this before each of its searches.
    let check_reads = || {
        assert!(reads.replace(0) < COPIES / 3);
        true
    };

    let context = MaintenanceContext::new(&read_vectors);
    assert_eq!(fixture.index.calibrate(&context, TARGET_RECALL, check_reads), Ok(true));
    assert_eq!(fixture.index.recall(), Some(1.0));
}

#[test]
fn an_index_that_shrinks_is_searched_exactly_again() {
    let mut vectors = random_directions(&mut seeded_rng(38), 1_100, 32);
    let queries = vectors.split_off(1_000);
    for config in both_configs(32, 4) {
        let config = IndexConfig {
            full_scan_threshold: 500,
            ..config
        };
        let fixture = Fixture::loaded(&vectors, config);
        assert!(fixture.calibrate(0.5));
        fixture.remove(0..600);

        assert_eq!(fixture.index.recall(), Some(1.0));
        for (query, result) in queries.iter().zip(fixture.search_all(&queries)) {
            assert_eq!(result.hits, fixture.search(query, &exact_options()).hits);
        }
    }
}
