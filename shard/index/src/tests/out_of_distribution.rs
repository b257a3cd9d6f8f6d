//! Recall for queries that do not resemble the stored vectors, in indexes without a query sample.

use super::data::{blend, random_directions, subjects, video_frames};
use super::report::Report;
use super::*;

#[test]
#[ignore = "slow: builds and calibrates two indexes of 13,400 vectors"]
fn many_kinds_of_queries_keep_recall_among_subjects_of_varying_density() {
    let rng = &mut seeded_rng(20);
    let mut vectors = subjects(rng, 300, 67, 64);
    let new_subjects: Vec<_> = vectors.drain(13_400..).step_by(22).collect();
    let noise = random_directions(rng, 300, 64);
    let noisy_images: Vec<_> = (0..300).map(|i| blend(&noise[i], 1.0, &vectors[i * 43])).collect();
    let pairs: Vec<_> = (0..800)
        .map(|i| blend(&vectors[i * 16], 1.0, &vectors[i * 7_919 % 13_400]))
        .collect();
    let near_images: Vec<_> = (0..300)
        .map(|i| blend(&vectors[3 * i], 1.0, &vectors[3 * i + i % 2]))
        .collect();
    let first_half = KeyFilter::new(0..6_700);
    let excluded_images: Vec<_> = vectors[6_700..].iter().step_by(33).cloned().collect();

    let mut report = Report::default();
    for config in both_configs(64, 8) {
        let fixture = Fixture::calibrated(&vectors, config);
        report.check_queries(&fixture, "noisy images", &noisy_images);
        report.check_queries(&fixture, "random directions", &noise);
        report.check_queries(&fixture, "new subjects", &new_subjects);
        report.check_queries(&fixture, "stored and slightly changed images", &near_images);
        report.check_recall(&fixture, "sums of two images", fixture.measure(&pairs), 0.97);
        let measured = fixture.measure_with(&excluded_images, &first_half.options());
        report.check_recall(&fixture, "subjects that the filter excludes", measured, MIN_RECALL);
    }
}

#[test]
fn a_sum_of_three_images_finds_the_neighbors_of_all_three() {
    let rng = &mut seeded_rng(30);
    let mean = random_directions(rng, 1, 128).remove(0);
    let vectors: Vec<_> = video_frames(rng, 9_000, 128, 150, 0.9)
        .iter()
        .map(|frame| blend(frame, 1.3, &mean))
        .collect();
    let sum_of_three = |i: usize| {
        let pair = blend(&vectors[i * 7_919 % 8_999], 1.0, &vectors[i * 5_003 % 8_971]);
        blend(&vectors[i * 31], 1.8, &pair)
    };
    let queries: Vec<_> = (0..290).map(sum_of_three).collect();

    let mut report = Report::default();
    for config in both_configs(128, 8) {
        report.check_queries(&Fixture::calibrated(&vectors, config), "sums of three images", &queries);
    }
}

#[test]
fn noisy_sums_of_two_images_keep_recall() {
    let rng = &mut seeded_rng(28);
    let vectors = subjects(rng, 100, 50, 64);
    let noise = random_directions(rng, 400, 64);
    let noisy_sum = |i: usize| {
        let pair = blend(&vectors[i * 12], 1.0, &vectors[i * 7_919 % 5_000]);
        blend(&pair, 0.9, &noise[i])
    };
    let queries: Vec<_> = (0..400).map(noisy_sum).collect();

    let mut report = Report::default();
    for config in both_configs(64, 6) {
        report.check_queries(
            &Fixture::calibrated(&vectors, config).restarted(),
            "noisy sums",
            &queries,
        );
    }
}

/// The first hits of such a query have very high scores, but its other neighbors are hard to find.
#[test]
fn a_query_near_an_outlier_also_finds_its_distant_neighbors() {
    let rng = &mut seeded_rng(25);
    let outliers = random_directions(rng, 100, 64);
    let noise = random_directions(rng, 100, 64);
    let vectors = [
        &video_frames(rng, 9_000, 64, 300, 0.6)[..],
        &outliers[..],
        &outliers[..50],
    ]
    .concat();
    let [most, half] = [50, 2].map(|interval: usize| {
        KeyFilter::new((0..vectors.len()).filter(|record| !record.is_multiple_of(interval) || *record >= 9_000))
    });
    let cases = [
        ("exact copies", 0.0, SearchOptions::new(10)),
        ("close copies", 0.1, SearchOptions::new(10)),
        ("distant copies", 0.5, SearchOptions::new(10)),
        ("close copies, 98% allowed", 0.1, most.options()),
        ("close copies, 50% allowed", 0.1, half.options()),
    ];

    let mut report = Report::default();
    for config in both_configs(64, 8) {
        let fixture = Fixture::calibrated(&vectors, config);
        for (label, noise_weight, options) in cases {
            let queries: Vec<_> = (0..100).map(|i| blend(&outliers[i], noise_weight, &noise[i])).collect();
            report.check_recall(&fixture, label, fixture.measure_with(&queries, &options), MIN_RECALL);
        }
    }
}
