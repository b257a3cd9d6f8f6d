//! Measures recall against a ground truth from brute-force search.

use std::collections::HashSet;

use omma_common::cpu::core_count;
use omma_common::topk::TopK;
use omma_index::dot;
use parking_lot::Mutex;
use serde_json::{Value, json};

use crate::vectors::{VectorSource, Vectors};

/// The number of rows that are compared with all queries at a time, so that they stay in the CPU cache.
const BLOCK_ROWS: usize = 8;
/// Scores that differ by less than this are treated as equal, because the cluster may round differently.
const SCORE_TOLERANCE: f32 = 1e-5;

/// A row's index in the dataset, and its similarity to a query.
type ScoredRow = (u32, f32);

/// Compares search results with the ground truth.
#[derive(Debug)]
pub(crate) struct RecallTracker {
    k: usize,
    dataset: VectorSource,
    /// The rows of `dataset` that match the filter, in ascending order.
    allowed_rows: Vec<usize>,
    queries: Vectors,
    /// The score of each query's `k`-th nearest neighbor, or of its last one if there are fewer than `k`.
    kth_scores: Vec<f32>,
    /// The recall of each search so far.
    recalls: Mutex<Vec<f64>>,
}

impl RecallTracker {
    /// Computes the ground truth over `allowed_rows`, which must be sorted. Blocks, and uses all cores.
    pub(crate) fn new(dataset: VectorSource, allowed_rows: Vec<usize>, queries: Vectors, k: usize) -> Self {
        let cores = core_count();
        // Each worker thread scans one chunk of the rows, and returns that chunk's top `k` for every query.
        let top_k_by_worker: Vec<Vec<Vec<ScoredRow>>> = std::thread::scope(|scope| {
            let dataset = &dataset;
            let queries = &queries;
            let spawn_worker = |rows| scope.spawn(move || exact_top_k(dataset, rows, queries, k));
            let threads: Vec<_> = allowed_rows
                .chunks(allowed_rows.len().div_ceil(cores).max(1))
                .map(spawn_worker)
                .collect();
            threads.into_iter().flat_map(|thread| thread.join()).collect()
        });

        let kth_score = |query: usize| {
            let mut top_k = TopK::new(k);
            for candidate in top_k_by_worker.iter().flat_map(|top_k_by_query| &top_k_by_query[query]) {
                top_k.push(*candidate);
            }
            top_k
                .into_sorted()
                .last()
                .map_or(f32::NEG_INFINITY, |(_, score)| *score)
        };
        Self {
            k,
            kth_scores: (0..queries.len()).map(kth_score).collect(),
            dataset,
            allowed_rows,
            queries,
            recalls: Mutex::default(),
        }
    }

    /// Records the hits of one query. A hit is correct if it scores at least as high as the true `k`-th neighbor.
    pub(crate) fn record_hits<'a>(&self, query: usize, ids: impl Iterator<Item = &'a str>) {
        let is_correct = |row: &usize| {
            self.allowed_rows.binary_search(row).is_ok()
                && dot(self.queries.row(query), &self.dataset.row(*row)) >= self.kth_scores[query] - SCORE_TOLERANCE
        };
        // Row `i` is stored under the ID `v<i>`.
        let rows = ids.filter_map(|id| id.strip_prefix('v')?.parse().ok());
        let correct_count = rows.filter(is_correct).collect::<HashSet<usize>>().len();
        let expected_count = self.k.min(self.allowed_rows.len());
        self.recalls
            .lock()
            .push(correct_count.min(expected_count) as f64 / expected_count.max(1) as f64);
    }

    pub(crate) fn clear(&self) {
        self.recalls.lock().clear();
    }

    /// Returns the mean and the worst recall as JSON, or null if nothing was recorded.
    pub(crate) fn report(&self) -> Value {
        let recalls = self.recalls.lock();
        let mean = recalls.iter().sum::<f64>() / recalls.len() as f64;
        let worst = recalls.iter().copied().min_by(f64::total_cmp);
        let Some(worst) = worst else { return Value::Null };
        json!({ "k": self.k, "mean": mean, "worst": worst, "searches": recalls.len() })
    }
}

/// Returns the top `k` of `rows` for each query, with their scores.
fn exact_top_k(dataset: &VectorSource, rows: &[usize], queries: &Vectors, k: usize) -> Vec<Vec<ScoredRow>> {
    let mut top_k: Vec<TopK<ScoredRow>> = (0..queries.len()).map(|_| TopK::new(k)).collect();
    for rows in rows.chunks(BLOCK_ROWS) {
        let block: Vec<_> = rows.iter().map(|row| (*row as u32, dataset.row(*row))).collect();
        for (query, top_k) in top_k.iter_mut().enumerate() {
            for (row, vector) in &block {
                top_k.push((*row, dot(queries.row(query), vector)));
            }
        }
    }
    top_k.into_iter().map(TopK::into_sorted).collect()
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::generate::GeneratorConfig;

    #[test]
    fn recall_is_the_fraction_of_true_neighbors_found() {
        let config = GeneratorConfig {
            dimension: 16,
            clusters: 7,
            spread: 0.5,
            rank: 0,
            seed: 1,
        };
        let dataset = config.dataset(700);
        let queries = config.queries(9);
        let recall = RecallTracker::new(
            VectorSource::InMemory(dataset.clone()),
            (0..700).collect(),
            queries.clone(),
            10,
        );
        for query in 0..9 {
            let score = |row: &usize| dot(queries.row(query), dataset.row(*row));
            let mut rows: Vec<usize> = (0..700).collect();
            rows.sort_by(|a, b| score(b).total_cmp(&score(a)));
            let ids: Vec<String> = rows.iter().map(|row| format!("v{row}")).collect();
            for range in [0..10, 0..7, 5..15, 300..310] {
                recall.record_hits(query, ids[range].iter().map(String::as_str));
            }
            recall.record_hits(query, std::iter::repeat_n(ids[0].as_str(), 10));
            assert_eq!(*recall.recalls.lock(), [1.0, 0.7, 0.5, 0.0, 0.1], "query {query}");
            recall.clear();
        }
        assert_eq!(recall.report(), Value::Null);
    }

    #[test]
    fn recall_allows_for_ties_and_for_datasets_smaller_than_k() {
        let dataset = Vectors {
            dimension: 2,
            values: vec![1.0, 0.0, 1.0, 0.0, 0.0, 1.0],
        };
        let query = Vectors {
            dimension: 2,
            values: vec![1.0, 0.0],
        };
        let recall = RecallTracker::new(VectorSource::InMemory(dataset.clone()), vec![0, 1, 2], query.clone(), 1);
        recall.record_hits(0, ["v1"].into_iter());
        recall.record_hits(0, ["v2"].into_iter());
        assert_eq!(
            recall.report(),
            json!({ "k": 1, "mean": 0.5, "worst": 0.0, "searches": 2 })
        );

        let recall = RecallTracker::new(
            VectorSource::InMemory(dataset.clone()),
            vec![0, 1, 2],
            query.clone(),
            10,
        );
        recall.record_hits(0, ["v0", "v1", "v2", "v3", "unknown"].into_iter());
        assert_eq!(recall.report()["mean"], 1.0);
        let filtered = RecallTracker::new(VectorSource::InMemory(dataset), vec![1, 2], query, 10);
        filtered.record_hits(0, ["v0", "v1", "v2"].into_iter());
        filtered.record_hits(0, ["v0", "v1"].into_iter());
        assert_eq!(filtered.report()["mean"], 0.75, "v0 does not satisfy the filter");
    }
}
