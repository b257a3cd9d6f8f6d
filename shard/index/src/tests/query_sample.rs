//! A query sample makes similar queries cheaper, and does not lower the recall of other queries.

use super::data::{blend, clustered, overlapping, random_directions, video_frames};
use super::report::Report;
use super::*;

/// Simulates text embeddings, which all share a direction that image embeddings lack (the modality gap).
fn text_queries(contents: &[Vec<f32>], gap: &[f32]) -> Vec<Vec<f32>> {
    contents.iter().map(|content| blend(content, 1.5, gap)).collect()
}

#[test]
fn a_sample_lowers_the_work_of_text_queries_and_keeps_their_recall() {
    let rng = &mut seeded_rng(32);
    let mut vectors = overlapping(rng, 8_600, 128, 80);
    let gap = random_directions(rng, 1, 128).remove(0);
    let texts = text_queries(&vectors.split_off(8_000), &gap);
    let (sample, queries) = texts.split_at(300);

    let mut report = Report::default();
    let mut fixture = Fixture::calibrated(&vectors, ivf_config(128));
    let before = report.check_queries(&fixture, "without a sample", queries);
    fixture.optimize_for(sample);
    let after = report.check_queries(&fixture, "with a sample", queries);
    report.check_reported_recall(&fixture, after);
    report.check(
        &fixture,
        after.compared_vectors < before.compared_vectors,
        "fewer compared vectors",
    );
    report.check(
        &fixture,
        after.rescored_keys < before.rescored_keys,
        "fewer rescored keys",
    );
}

#[test]
fn only_a_new_sample_triggers_a_rebuild_and_a_calibration() {
    let rng = &mut seeded_rng(33);
    let vectors = clustered(rng, 300, 16, 10);
    let queries = random_directions(rng, 60, 16);
    let assert_nothing_is_due = |fixture: &Fixture| {
        assert!(!fixture.is_rebuild_due());
        assert!(!fixture.calibrate(TARGET_RECALL));
    };
    for config in both_configs(16, 16) {
        let mut fixture = Fixture::calibrated(&vectors, config);
        for sample in queries.chunks(30) {
            let old_digest = fixture.index.layout_digest();
            fixture.set_query_sample(sample);
            assert!(fixture.calibrate(TARGET_RECALL));
            assert_eq!(fixture.is_rebuild_due(), fixture.is_ivf());
            fixture.rebuild_all();
            assert_eq!(
                fixture.calibrate(TARGET_RECALL),
                fixture.is_ivf(),
                "new segments need a calibration"
            );
            assert_ne!(fixture.index.layout_digest(), old_digest);
            assert_nothing_is_due(&fixture);

            fixture = fixture.restarted();
            assert!(fixture.query_sample.is_none());
            assert_nothing_is_due(&fixture);
            fixture.set_query_sample(sample);
            assert_nothing_is_due(&fixture);
        }
    }
}

#[test]
#[ignore = "slow: calibrates two indexes twice"]
fn random_queries_keep_recall_with_and_without_a_sample() {
    let rng = &mut seeded_rng(13);
    let vectors = overlapping(rng, 6_000, 256, 100);
    let directions = random_directions(rng, 800, 256);
    let (sample, queries) = directions.split_at(400);

    let mut report = Report::default();
    for config in difficult_configs(256) {
        let mut fixture = Fixture::calibrated(&vectors, config);
        report.check_queries(&fixture, "without a sample", sample);
        fixture.optimize_for(sample);
        let measured = report.check_queries(&fixture, "with a sample", queries);
        report.check_reported_recall(&fixture, measured);
    }
}

#[test]
#[ignore = "slow: calibrates two indexes twice"]
fn clustered_queries_keep_recall_with_and_without_a_sample() {
    let rng = &mut seeded_rng(26);
    let vectors = overlapping(rng, 8_000, 256, 60);
    let noise = video_frames(rng, 600, 256, 10, 0.8);
    let texts: Vec<_> = (0..600).map(|i| blend(&vectors[i], 1.7, &noise[i])).collect();
    let (sample, queries) = texts.split_at(300);
    let random_queries = random_directions(rng, 60, 256);

    let mut report = Report::default();
    for config in both_configs(256, 6) {
        let mut fixture = Fixture::calibrated(&vectors, config);
        report.check_queries(&fixture, "without a sample", queries);
        fixture.optimize_for(sample);
        report.check_queries(&fixture, "with a sample", queries);
        report.check_queries(&fixture, "queries unlike the sample", &random_queries);
    }
}

#[test]
#[ignore = "slow: calibrates two indexes three times"]
fn an_easy_sample_keeps_the_recall_of_texts_whose_subject_is_absent_or_filtered_out() {
    let rng = &mut seeded_rng(27);
    let mut vectors = overlapping(rng, 8_700, 256, 80);
    let gap = random_directions(rng, 1, 256).remove(0);
    let easy = text_queries(&vectors.split_off(8_000), &gap);
    let hard = text_queries(&random_directions(rng, 200, 256), &gap);
    let even_clusters = KeyFilter::new((0..8_000).step_by(2));
    let odd_cluster_texts: Vec<_> = easy[401..].iter().step_by(2).cloned().collect();

    let mut report = Report::default();
    for config in both_configs(256, 6) {
        let mut check_hard_queries = |fixture: &Fixture, state: &str| {
            report.check_queries(fixture, &format!("{state}, absent subjects"), &hard[..100]);
            let measured = fixture.measure_with(&odd_cluster_texts, &even_clusters.options());
            report.check_recall(fixture, &format!("{state}, excluded subjects"), measured, MIN_RECALL);
        };
        let mut fixture = Fixture::calibrated(&vectors, config);
        check_hard_queries(&fixture, "no sample");
        fixture.optimize_for(&easy[..300]);
        check_hard_queries(&fixture, "easy sample");

        fixture.optimize_for(&[&easy[..200], &hard[..100]].concat());
        let measured = report.check_queries(&fixture, "mixed sample", &[&easy[300..500], &hard[100..]].concat());
        report.check_reported_recall(&fixture, measured);
    }
}

#[test]
#[ignore = "slow: calibrates two indexes twice"]
fn a_sample_of_texts_about_one_subject_keeps_the_recall_of_texts_about_two() {
    let mut vectors = overlapping(&mut seeded_rng(29), 8_600, 255, 40);
    for vector in &mut vectors {
        vector.push(0.0);
    }
    let contents = vectors.split_off(8_000);
    let gap = [vec![0.0; 255], vec![1.0]].concat();
    // The weights of the gap give both kinds of text similar top scores.
    let sample: Vec<_> = (0..300)
        .map(|i| blend(&contents[i], 1.5 + i as f32 / 200.0, &gap))
        .collect();
    let two_subjects = |i: usize| blend(&contents[i], 1.0, &contents[i + 150 - i % 3]);
    let queries: Vec<_> = (300..450).map(|i| blend(&two_subjects(i), 1.7, &gap)).collect();

    let mut report = Report::default();
    for config in both_configs(256, 8) {
        let mut fixture = Fixture::calibrated(&vectors, config);
        report.check_queries(&fixture, "without a sample", &queries);
        fixture.optimize_for(&sample);
        report.check_queries(&fixture, "with a sample", &queries);
    }
}
