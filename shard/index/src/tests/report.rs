//! Measures recall against brute-force search, and prints all figures of a test before it fails.

use super::*;

/// The maximum difference between the recall that an index reports and its recall on unseen queries.
const REPORTED_RECALL_TOLERANCE: f32 = 0.015;

/// The mean recall and work of some queries.
#[derive(Debug, Clone, Copy)]
pub(super) struct Measurement {
    pub(super) recall: f32,
    pub(super) compared_vectors: f32,
    pub(super) rescored_keys: f32,
}

impl Measurement {
    pub(super) fn mean(measurements: &[Self]) -> Self {
        let mean = |field: fn(&Self) -> f32| measurements.iter().map(field).sum::<f32>() / measurements.len() as f32;
        Self {
            recall: mean(|measurement| measurement.recall),
            compared_vectors: mean(|measurement| measurement.compared_vectors),
            rescored_keys: mean(|measurement| measurement.rescored_keys),
        }
    }
}

impl Fixture<'_> {
    /// Measures recall@10 without a filter.
    pub(super) fn measure(&self, queries: &[Vec<f32>]) -> Measurement {
        self.measure_with(queries, &SearchOptions::new(10))
    }

    /// Measures recall@k. All records must have been inserted.
    pub(super) fn measure_with(&self, queries: &[Vec<f32>], options: &SearchOptions) -> Measurement {
        let removed_records = self.removed_records.lock();
        let eligible_keys: Vec<u64> = (0..self.vectors.len() / self.vectors_per_record)
            .filter(|record| !removed_records.contains(record))
            .map(key)
            .filter(|key| options.allowed.is_none_or(|allowed| allowed.contains(*key)))
            .collect();
        let k = options.k.min(eligible_keys.len());

        let mut measurements = Vec::new();
        for query in queries {
            let SearchResult { hits, work } = self.search(query, options);
            assert!(hits.len() >= k, "{} returned {} of {k} hits", self.name(), hits.len());
            assert!(hits.iter().all(|hit| eligible_keys.binary_search(&hit.key).is_ok()));

            let mut scores: Vec<f32> = eligible_keys.iter().map(|key| self.exact_score(query, *key)).collect();
            let kth_score = *scores.select_nth_unstable_by(k - 1, |a, b| b.total_cmp(a)).1;
            // Hits that tie with the k-th neighbor are interchangeable, but do not make up for a missed better one.
            let better_count = scores.iter().filter(|score| **score > kth_score).count();
            let found_better = hits.iter().filter(|hit| hit.score > kth_score).count();
            let found_ties = hits.iter().filter(|hit| hit.score == kth_score).count();
            measurements.push(Measurement {
                recall: (found_better + found_ties.min(k - better_count)) as f32 / k as f32,
                compared_vectors: work.compared_vectors as f32,
                rescored_keys: work.rescored_keys as f32,
            });
        }
        Measurement::mean(&measurements)
    }
}

/// Prints the outcome of each check. When it is dropped, it fails the test if any check has failed.
#[derive(Default)]
pub(super) struct Report {
    failures: Vec<String>,
}

impl Report {
    pub(super) fn check(&mut self, fixture: &Fixture, is_ok: bool, message: &str) {
        let line = format!("{}, {message}", fixture.name());
        println!("{} {line}", if is_ok { "ok    " } else { "FAILED" });
        if !is_ok {
            self.failures.push(line);
        }
    }

    pub(super) fn check_recall(&mut self, fixture: &Fixture, label: &str, measured: Measurement, min_recall: f32) {
        let message = format!(
            "{label}: recall {:.4} (minimum {min_recall:.3}), {:.0} compared, {:.0} rescored",
            measured.recall, measured.compared_vectors, measured.rescored_keys
        );
        self.check(fixture, measured.recall >= min_recall, &message);
    }

    /// Checks that `queries` reach [`MIN_RECALL`] without a filter.
    pub(super) fn check_queries(&mut self, fixture: &Fixture, label: &str, queries: &[Vec<f32>]) -> Measurement {
        let measured = fixture.measure(queries);
        self.check_recall(fixture, label, measured, MIN_RECALL);
        measured
    }

    /// Checks that [`LiveIndex::recall`] is close to the measured recall.
    pub(super) fn check_reported_recall(&mut self, fixture: &Fixture, measured: Measurement) {
        self.check_reported_error(fixture, measured, -REPORTED_RECALL_TOLERANCE..REPORTED_RECALL_TOLERANCE);
    }

    /// Checks that [`LiveIndex::recall`] minus the measured recall is within `allowed_error`.
    pub(super) fn check_reported_error(&mut self, fixture: &Fixture, measured: Measurement, allowed_error: Range<f32>) {
        let reported = fixture.index.recall().unwrap();
        let message = format!("reported recall {reported:.4}, measured {:.4}", measured.recall);
        self.check(fixture, allowed_error.contains(&(reported - measured.recall)), &message);
    }
}

impl Drop for Report {
    fn drop(&mut self) {
        if !std::thread::panicking() {
            assert!(self.failures.is_empty(), "failed checks:\n{}", self.failures.join("\n"));
        }
    }
}
