//! Recall on many kinds of data. Most of these data sets have exposed a bug in some version of the index.

use super::data::{blend, clustered, normalized, overlapping, random_directions, video_frames};
use super::report::{Measurement, Report};
use super::*;
use crate::Quantization;

fn check_target_on_four_data_sets(configs: &[IndexConfig], target_recall: f32, min_recall: f32) {
    let rng = &mut seeded_rng(12);
    let data_sets = [
        ("separate clusters", clustered(rng, 6_400, 128, 40)),
        ("overlapping clusters", overlapping(rng, 6_400, 128, 40)),
        ("random directions", random_directions(rng, 6_400, 128)),
        ("video frames", video_frames(rng, 6_400, 128, 9, 0.3)),
    ];
    let mut report = Report::default();
    for (label, vectors) in &data_sets {
        let (vectors, queries) = vectors.split_at(6_000);
        for config in configs {
            let fixture = Fixture::loaded(vectors, config.clone());
            assert_eq!(fixture.index.recall(), None);
            assert!(fixture.calibrate(target_recall));
            let measured = fixture.measure(queries);
            report.check_recall(&fixture, label, measured, min_recall);
            report.check_reported_recall(&fixture, measured);
        }
    }
}

/// Configures one index for each way of quantizing vectors.
fn all_quantizations(dimension: usize) -> [IndexConfig; 3] {
    let one_byte = IndexConfig {
        quantization: Quantization::I8,
        ..hnsw_config(dimension)
    };
    [hnsw_config(dimension), one_byte, ivf_config(dimension)]
}

#[test]
fn an_ivf_index_reaches_its_target_and_reports_its_recall() {
    let [_, ivf] = difficult_configs(128);
    check_target_on_four_data_sets(&[ivf], TARGET_RECALL, MIN_RECALL);
}

#[test]
#[ignore = "slow: builds four graphs"]
fn an_hnsw_index_reaches_its_target_and_reports_its_recall() {
    let [hnsw, _] = difficult_configs(128);
    check_target_on_four_data_sets(&[hnsw], TARGET_RECALL, MIN_RECALL);
}

#[test]
#[ignore = "nightly: repeats the two tests above with a higher recall target"]
fn nightly_an_index_reaches_a_high_target() {
    check_target_on_four_data_sets(&difficult_configs(128), 0.99, 0.978);
}

/// Stored vectors that have near-duplicates are easy queries, so calibrating on them alone would be too optimistic.
#[test]
#[ignore = "slow: builds and calibrates ten indexes"]
fn near_duplicates_do_not_hide_the_misses_of_new_images() {
    let rng = &mut seeded_rng(16);
    let mut report = Report::default();
    for (scenes, unique_count) in [(100, 2_400), (150, 2_000), (200, 1_200), (1_400, 300), (3_000, 0)] {
        let mut vectors = video_frames(rng, 6_000 - unique_count, 64, scenes, 0.05);
        vectors.extend(random_directions(rng, unique_count, 64));
        let queries = [random_directions(rng, 300, 64), random_directions(rng, 300, 64)].concat();
        for config in both_configs(64, 8) {
            let fixture = Fixture::calibrated(&vectors, config);
            let measured = report.check_queries(&fixture, &format!("{scenes} scenes"), &queries);
            report.check_reported_error(&fixture, measured, -1.0..0.015);
        }
    }
}

#[test]
#[ignore = "slow: builds and calibrates four indexes of 16,000 vectors"]
fn recall_does_not_depend_on_the_insertion_order_of_clusters() {
    let mut interleaved = overlapping(&mut seeded_rng(18), 16_300, 128, 130);
    let queries = interleaved.split_off(16_000);
    let sorted: Vec<_> = (0..130)
        .flat_map(|cluster| interleaved[cluster..].iter().step_by(130).cloned())
        .collect();
    let mut report = Report::default();
    for (label, vectors) in [("interleaved", &interleaved), ("sorted by cluster", &sorted)] {
        for config in difficult_configs(128) {
            let fixture = Fixture::calibrated(
                vectors,
                IndexConfig {
                    connectivity: 20,
                    ..config
                },
            );
            report.check_queries(&fixture, label, &queries);
        }
    }
}

#[test]
#[ignore = "slow: builds and calibrates six indexes"]
fn recall_holds_while_an_index_grows_between_calibrations() {
    let mut vectors = random_directions(&mut seeded_rng(19), 8_400, 32);
    let queries = vectors.split_off(8_000);
    let mut report = Report::default();
    for (calibrated_size, connectivity) in [(4_100, 4), (3_000, 4), (200, 8)] {
        for config in difficult_configs(32) {
            let fixture = Fixture::empty(&vectors, IndexConfig { connectivity, ..config });
            fixture.load(0..calibrated_size);
            assert!(fixture.calibrate(TARGET_RECALL));
            fixture.load(calibrated_size..8_000);

            let label = format!("calibrated at {calibrated_size} vectors");
            report.check_recall(&fixture, &label, fixture.measure(&queries), TARGET_RECALL);
            let has_tripled = 3 * calibrated_size <= vectors.len();
            assert_eq!(fixture.index.recall().is_none(), has_tripled);
        }
    }
}

#[test]
fn recall_holds_after_replacing_a_third_of_the_vectors() {
    let rng = &mut seeded_rng(31);
    let mut vectors = overlapping(rng, 6_200, 48, 40);
    let image_queries = vectors.split_off(6_000);
    let random_queries = random_directions(rng, 200, 48);
    let mut report = Report::default();
    for config in both_configs(48, 8) {
        let fixture = Fixture::empty(
            &vectors,
            IndexConfig {
                ef_construction: 48,
                ..config
            },
        );
        fixture.load(0..4_500);
        assert!(fixture.calibrate(TARGET_RECALL));
        fixture.remove((0..4_500).step_by(3));
        fixture.load(4_500..6_000);
        report.check_queries(&fixture, "images before maintenance", &image_queries);
        report.check_queries(&fixture, "random directions before maintenance", &random_queries);

        fixture.rebuild_all();
        assert_eq!(fixture.index.stats().removed, 0);
        assert!(fixture.calibrate(TARGET_RECALL));
        let measured = report.check_queries(&fixture, "images after maintenance", &image_queries);
        report.check_reported_recall(&fixture, measured);
        report.check_queries(&fixture, "random directions after maintenance", &random_queries);
    }
}

#[test]
fn vectors_removed_during_calibration_do_not_count_as_misses() {
    let vectors = random_directions(&mut seeded_rng(17), 3_000, 32);
    let mut report = Report::default();
    for config in difficult_configs(32) {
        let fixture = Fixture::loaded(&vectors, config);
        let mut call_count = 0;
        let remove_some = || {
            fixture.remove([call_count / 5]);
            call_count += 1;
            true
        };
        assert!(
            fixture
                .with_context(|context| fixture.index.calibrate(context, TARGET_RECALL, remove_some))
                .unwrap()
        );
        let reported = fixture.index.recall().unwrap();
        report.check(
            &fixture,
            reported > TARGET_RECALL,
            &format!("reported recall {reported}"),
        );
    }
}

#[test]
fn continuous_writes_postpone_only_recalibrations_for_ordinary_drift() {
    let vectors = random_directions(&mut seeded_rng(23), 4_000, 32);
    let fixture = Fixture::empty(&vectors, hnsw_config(32));
    let calibrate_during_writes = |target_recall: f32| {
        // A calibration of at least a second is followed by a pause that outlasts the next step of the test.
        let delay = std::sync::Once::new();
        let should_continue = || {
            delay.call_once(|| std::thread::sleep(std::time::Duration::from_secs(1)));
            true
        };
        fixture.with_context(|context| {
            let context = MaintenanceContext {
                is_receiving_writes: true,
                ..*context
            };
            fixture
                .index
                .calibrate(&context, target_recall, should_continue)
                .unwrap()
        })
    };

    fixture.load(0..1_000);
    assert!(calibrate_during_writes(TARGET_RECALL), "the first calibration");

    fixture.remove(0..200);
    assert!(!calibrate_during_writes(TARGET_RECALL), "ordinary drift");
    assert!(fixture.calibrate(TARGET_RECALL), "the writes have stopped");

    assert!(calibrate_during_writes(0.9), "a new target");
    fixture.load(1_000..4_000);
    assert!(calibrate_during_writes(0.9), "the index has more than tripled");
}

#[test]
fn all_quantizations_cope_with_unevenly_distributed_values() {
    let original = clustered(&mut seeded_rng(14), 2_100, 256, 40);
    let mut report = Report::default();
    let mut check = |label: &str, distort: fn((usize, f32)) -> f32| {
        let distorted: Vec<_> = original
            .iter()
            .map(|vector| normalized(vector.iter().copied().enumerate().map(distort).collect()))
            .collect();
        let (vectors, queries) = distorted.split_at(2_000);
        for config in all_quantizations(256) {
            let fixture = Fixture::loaded(vectors, config);
            report.check_recall(&fixture, label, fixture.measure(queries), 0.98);
        }
    };
    check(
        "one dominant dimension",
        |(index, value)| if index == 3 { value + 0.7 } else { value },
    );
    check("heavy tails", |(_, value)| value.powi(3));
    check("no negative values", |(_, value)| value.max(0.0));
}

/// The estimated scores of the near-duplicates are far more precise than those of the true neighbors.
#[test]
fn thousands_of_near_duplicates_just_behind_the_hits_hide_none_of_them() {
    let rng = &mut seeded_rng(22);
    let vectors = [video_frames(rng, 2_700, 128, 1, 0.2), random_directions(rng, 300, 128)].concat();
    let queries: Vec<_> = random_directions(rng, 200, 128)
        .iter()
        .map(|query| blend(query, 0.13 - dot(query, &vectors[0]), &vectors[0]))
        .collect();
    let mut report = Report::default();
    for config in all_quantizations(128) {
        let fixture = Fixture::loaded(&vectors, with_full_scans(config, vectors.len()));
        report.check_recall(&fixture, "full scan", fixture.measure(&queries), 0.98);
        report.check_recall(
            &fixture,
            "exact search",
            fixture.measure_with(&queries, &exact_options()),
            1.0,
        );
    }
    report.check_queries(&Fixture::loaded(&vectors, ivf_config(128)), "with routing", &queries);
}

/// Makes searches scan all vectors, so that only quantization can lose hits. An IVF index must keep at least
/// `min_vector_count` vectors, or its searches would be exact.
fn with_full_scans(config: IndexConfig, min_vector_count: usize) -> IndexConfig {
    let full_scan_threshold = match config.kind {
        IndexKind::Hnsw => usize::MAX,
        IndexKind::Auto => min_vector_count,
    };
    IndexConfig {
        full_scan_threshold,
        max_segment_size: min_vector_count * 3 / 4,
        ..config
    }
}

#[test]
fn rebuilt_segments_are_as_precise_as_new_ones() {
    let rng = &mut seeded_rng(24);
    let frames = video_frames(rng, 820, 256, 1, 0.1);
    let (queries, frames) = frames.split_at(20);
    let others = random_directions(rng, 800, 256);
    let vectors: Vec<_> = frames
        .iter()
        .zip(others)
        .flat_map(|(frame, other)| [frame.clone(), other])
        .collect();
    let mut report = Report::default();
    for config in both_configs(256, 16) {
        let fixture = Fixture::loaded(&vectors, with_full_scans(config, frames.len()));
        for label in ["new", "rebuilt"] {
            report.check_recall(&fixture, label, fixture.measure(queries), 0.97);
            report.check_recall(&fixture, label, fixture.measure_with(queries, &exact_options()), 1.0);
            fixture.remove((1..1_600).step_by(2));
            fixture.rebuild_all();
        }
    }
}

/// The scene has more candidates with nearly equal scores than a search may rescore. The index may miss its target, but
/// must then report that.
#[test]
#[ignore = "slow: builds and calibrates two indexes of 29,000 vectors"]
fn the_reported_recall_includes_misses_in_a_very_dense_scene() {
    let rng = &mut seeded_rng(23);
    let mut frames = video_frames(rng, 13_040, 32, 1, 0.01);
    let mut others = clustered(rng, 16_080, 32, 30);
    let queries = [frames.split_off(13_000), others.split_off(16_000)].concat();
    let vectors = [others, frames].concat();
    let mut report = Report::default();
    for config in both_configs(32, 8) {
        let fixture = Fixture::calibrated(&vectors, config);
        report.check_reported_error(&fixture, fixture.measure(&queries), -0.05..0.05);
    }
}

#[test]
#[ignore = "slow: builds and calibrates eight indexes"]
fn every_image_is_found_by_its_own_embedding() {
    let rng = &mut seeded_rng(52);
    let mut with_duplicates = clustered(rng, 1_500, 200, 10);
    with_duplicates.extend(vec![with_duplicates[3].clone(); 700]);
    let data_sets = [
        ("small clusters", clustered(rng, 6_000, 200, 400)),
        ("video frames", video_frames(rng, 2_000, 200, 4, 0.08)),
        ("nearly identical frames", video_frames(rng, 1_200, 200, 8, 0.01)),
        ("duplicates", with_duplicates),
    ];
    let mut report = Report::default();
    for (label, vectors) in &data_sets {
        for config in both_configs(200, 8) {
            let fixture = Fixture::calibrated(
                vectors,
                IndexConfig {
                    ef_construction: 48,
                    ..config
                },
            );
            let missed_count = (0..vectors.len()).filter(|index| !fixture.finds(*index)).count();
            report.check(&fixture, missed_count == 0, &format!("{label}: {missed_count} missed"));
        }
    }
}

/// An anti-correlated filter allows only the vectors that are farthest from the query.
#[test]
fn random_selective_and_anti_correlated_filters_keep_recall() {
    let mut vectors = overlapping(&mut seeded_rng(5), 8_020, 24, 40);
    let queries = vectors.split_off(8_000);
    let mut shuffled: Vec<usize> = (0..8_000).collect();
    shuffled.sort_by_key(|record| record.wrapping_mul(0x9E37_79B9_7F4A_7C15) >> 20);

    let mut report = Report::default();
    let mut check_filters = |fixture: &Fixture, state: &str| {
        for allowed_count in [7_200, 4_000, 1_600, 80, 8] {
            let filter = KeyFilter::new(shuffled[..allowed_count].iter().copied());
            let label = format!("{state}, {allowed_count} random keys");
            report.check_recall(
                fixture,
                &label,
                fixture.measure_with(&queries, &filter.options()),
                MIN_RECALL,
            );

            let mut measurements = Vec::new();
            for query in &queries {
                let scores: Vec<f32> = vectors.iter().map(|vector| dot(query, vector)).collect();
                let mut records = shuffled.clone();
                records.select_nth_unstable_by(allowed_count, |a, b| scores[*a].total_cmp(&scores[*b]));
                let filter = KeyFilter::new(records.into_iter().take(allowed_count));
                measurements.push(fixture.measure_with(std::slice::from_ref(query), &filter.options()));
            }
            let label = format!("{state}, {allowed_count} farthest keys");
            report.check_recall(fixture, &label, Measurement::mean(&measurements), MIN_RECALL);
        }
    };
    for config in both_configs(24, 8) {
        let fixture = Fixture::empty(
            &vectors,
            IndexConfig {
                ef_construction: 48,
                ..config
            },
        );
        fixture.load(0..6_000);
        assert!(fixture.calibrate(TARGET_RECALL));
        fixture.insert(6_000..8_000);
        check_filters(&fixture, "partly indexed");
    }
    check_filters(&Fixture::calibrated(&vectors, ivf_config(24)), "fully indexed");
}

#[test]
fn neighbors_are_found_if_one_segment_has_them_all_or_many_nearer_vectors_are_removed() {
    let mut vectors = overlapping(&mut seeded_rng(49), 8_000, 24, 30);
    let queries = [vectors[0].clone()];
    vectors.sort_by(|a, b| dot(a, &queries[0]).total_cmp(&dot(b, &queries[0])));
    let small_segments = IndexConfig {
        max_segment_size: 500,
        ..ivf_config(24)
    };
    let mut report = Report::default();
    for (config, segment_count) in [(hnsw_config(24), 0), (ivf_config(24), 1), (small_segments, 16)] {
        let fixture = Fixture::loaded(&vectors, config);
        assert_eq!(fixture.index.stats().sealed_segments, segment_count);
        for removed_count in [0, 200, 2_500] {
            fixture.remove(8_000 - removed_count..8_000);
            for k in [10, 300] {
                let label = format!("{segment_count} sealed segments, {removed_count} removed, k = {k}");
                report.check_recall(
                    &fixture,
                    &label,
                    fixture.measure_with(&queries, &SearchOptions::new(k)),
                    0.98,
                );
            }
        }
    }
}
