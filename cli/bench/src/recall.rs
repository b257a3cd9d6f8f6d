//! The exact answers, and the recall of the cluster's answers.

use std::collections::HashSet;

use omma_common::topk::TopK;
use omma_index::dot;
use parking_lot::Mutex;
use serde_json::{Value, json};

use crate::vectors::{Rows, Vectors};

/// Rows that are compared with all queries before the next ones, so that they stay in the processor's cache.
const BLOCK: usize = 8;
/// Scores with a smaller difference are equal: the cluster may round differently.
const EQUAL: f32 = 1e-5;

/// Compares answers with those of an exact search.
#[derive(Debug)]
pub(crate) struct Recall {
    k: usize,
    stored: Rows,
    /// The rows of `stored` that answers may have, ascending.
    allowed: Vec<usize>,
    queries: Vectors,
    /// For each query: the score of the `k`-th best vector, or of the worst if there are fewer.
    least: Vec<f32>,
    /// Recall of each answer so far.
    seen: Mutex<Vec<f64>>,
}

impl Recall {
    /// Compares all queries with the `allowed` rows of the stored vectors, which ascend, on all cores; blocks.
    pub(crate) fn new(stored: Rows, allowed: Vec<usize>, queries: Vectors, k: usize) -> Self {
        let cores = std::thread::available_parallelism().map_or(1, usize::from);
        let parts: Vec<Vec<Vec<(u32, f32)>>> = std::thread::scope(|scope| {
            let stored = &stored;
            let queries = &queries;
            let part = |rows| scope.spawn(move || best_rows(stored, rows, queries, k));
            let running: Vec<_> = allowed.chunks(allowed.len().div_ceil(cores).max(1)).map(part).collect();
            running.into_iter().flat_map(|thread| thread.join()).collect()
        });
        let least = |query: usize| {
            let mut best = TopK::new(k);
            parts
                .iter()
                .flat_map(|part| &part[query])
                .for_each(|row| best.push(*row));
            best.into_sorted().last().map_or(f32::NEG_INFINITY, |(_, score)| *score)
        };
        Self {
            k,
            least: (0..queries.len()).map(least).collect(),
            stored,
            allowed,
            queries,
            seen: Mutex::default(),
        }
    }

    /// Takes the answer to a query. A hit that scores as high as the worst of the exact answer is correct.
    pub(crate) fn add<'a>(&self, query: usize, ids: impl Iterator<Item = &'a str>) {
        let is_correct = |row: &usize| {
            self.allowed.binary_search(row).is_ok()
                && dot(self.queries.row(query), &self.stored.row(*row)) >= self.least[query] - EQUAL
        };
        let rows = ids.filter_map(|id| id.strip_prefix('v')?.parse().ok());
        let found = rows.filter(is_correct).collect::<HashSet<usize>>().len();
        let wanted = self.k.min(self.allowed.len());
        self.seen.lock().push(found.min(wanted) as f64 / wanted.max(1) as f64);
    }

    pub(crate) fn clear(&self) {
        self.seen.lock().clear();
    }

    /// The recall of all answers; null if there were none.
    pub(crate) fn report(&self) -> Value {
        let seen = self.seen.lock();
        let mean = seen.iter().sum::<f64>() / seen.len() as f64;
        let worst = seen.iter().copied().min_by(f64::total_cmp);
        worst.map_or(
            Value::Null,
            |worst| json!({ "k": self.k, "mean": mean, "worst": worst, "answers": seen.len() }),
        )
    }
}

/// For each query, the `k` best of `rows` with their scores.
fn best_rows(stored: &Rows, rows: &[usize], queries: &Vectors, k: usize) -> Vec<Vec<(u32, f32)>> {
    let mut best: Vec<TopK<(u32, f32)>> = (0..queries.len()).map(|_| TopK::new(k)).collect();
    for rows in rows.chunks(BLOCK) {
        let block: Vec<_> = rows.iter().map(|row| (*row as u32, stored.row(*row))).collect();
        for (query, best) in best.iter_mut().enumerate() {
            block
                .iter()
                .for_each(|(row, vector)| best.push((*row, dot(queries.row(query), vector))));
        }
    }
    best.into_iter().map(TopK::into_sorted).collect()
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::generate::Recipe;

    #[test]
    fn recall_is_the_share_of_the_best() {
        let recipe = Recipe {
            dimension: 16,
            clusters: 7,
            spread: 0.5,
            rank: 0,
            seed: 1,
        };
        let stored = recipe.stored(700);
        let queries = recipe.queries(9);
        let recall = Recall::new(Rows::Held(stored.clone()), (0..700).collect(), queries.clone(), 10);
        for query in 0..9 {
            let score = |row: &usize| dot(queries.row(query), stored.row(*row));
            let mut rows: Vec<usize> = (0..700).collect();
            rows.sort_by(|a, b| score(b).total_cmp(&score(a)));
            let ids: Vec<String> = rows.iter().map(|row| format!("v{row}")).collect();
            for range in [0..10, 0..7, 5..15, 300..310] {
                recall.add(query, ids[range].iter().map(String::as_str));
            }
            recall.add(query, std::iter::repeat_n(ids[0].as_str(), 10));
            assert_eq!(*recall.seen.lock(), [1.0, 0.7, 0.5, 0.0, 0.1], "query {query}");
            recall.clear();
        }
        assert_eq!(recall.report(), Value::Null);
    }

    #[test]
    fn ties_count_as_found_and_small_sets_can_be_complete() {
        let stored = Vectors {
            dimension: 2,
            numbers: vec![1.0, 0.0, 1.0, 0.0, 0.0, 1.0],
        };
        let query = Vectors {
            dimension: 2,
            numbers: vec![1.0, 0.0],
        };
        let recall = Recall::new(Rows::Held(stored.clone()), vec![0, 1, 2], query.clone(), 1);
        recall.add(0, ["v1"].into_iter());
        recall.add(0, ["v2"].into_iter());
        assert_eq!(
            recall.report(),
            json!({ "k": 1, "mean": 0.5, "worst": 0.0, "answers": 2 })
        );
        let recall = Recall::new(Rows::Held(stored.clone()), vec![0, 1, 2], query.clone(), 10);
        recall.add(0, ["v0", "v1", "v2", "v3", "unknown"].into_iter());
        assert_eq!(recall.report()["mean"], 1.0);
        let filtered = Recall::new(Rows::Held(stored), vec![1, 2], query, 10);
        filtered.add(0, ["v0", "v1", "v2"].into_iter());
        filtered.add(0, ["v0", "v1"].into_iter());
        assert_eq!(filtered.report()["mean"], 0.75, "v0 does not satisfy the filter");
    }
}
