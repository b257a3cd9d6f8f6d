//! Measures the recall@10 of a set of queries against exact search, for calibration.

use std::collections::HashMap;
use std::collections::hash_map::Entry;

use rand::rngs::SmallRng;
use rand::seq::{IteratorRandom, SliceRandom};
use rand::{RngExt, SeedableRng};

use super::segments::Segments;
use crate::matrix::add_scaled;
use crate::search::Request;
use crate::simd::dot::normalize;
use crate::task::Task;
use crate::{Hit, IndexConfig, QuerySample, SearchOptions, dot};

const K: usize = 10;
/// The size of a query set. The measured recall then has a standard error of about 0.004.
const MAX_QUERIES: usize = 300;
/// A set stops growing once its exact searches have read this many keys, unless it has fewer than [`MIN_QUERIES`].
/// Among near-duplicates, a single exact search can read thousands.
const MAX_READS: usize = 1_000_000;
const MIN_QUERIES: usize = 30;
/// Limits the reads among copies of one vector. Recall compares scores, so it does not matter which copies are found.
const MAX_TIES: usize = 200;
/// Real queries are assumed to miss up to this fraction more neighbors than the calibration queries.
const EXTRA_MISS_FRACTION: f32 = 0.67;
/// Scores that differ by less than this count as a tie.
const SCORE_TOLERANCE: f32 = 1e-6;
/// The seed is fixed, so that calibrating the same index twice gives the same result.
const SEED: u64 = 0x6361_6c69;

/// The measured recall of a query set.
#[derive(Debug, Clone, Copy)]
pub(super) struct Recall {
    pub(super) mean: f32,
    /// A conservative estimate for other queries. It allows for a lucky sample (two standard errors) or for somewhat
    /// harder queries ([`EXTRA_MISS_FRACTION`]), whichever is more.
    pub(super) lower_bound: f32,
}

/// Queries with their true nearest neighbors.
pub(super) struct QuerySet<'a> {
    searcher: Searcher<'a>,
    queries: Vec<TestQuery>,
}

struct TestQuery {
    vector: Vec<f32>,
    /// The key of the query, if it is a stored vector.
    held_out_key: Option<u64>,
    ground_truth: Vec<Hit>,
    /// The smallest margin at which the query has found all its neighbors. It is not repeated with larger margins.
    sufficient_margin: f32,
    /// Caches the exact scores, because the query is repeated with several margins.
    exact_scores: HashMap<u64, Option<f32>>,
}

impl TestQuery {
    fn new(vector: Vec<f32>, held_out_key: Option<u64>) -> Self {
        Self {
            vector,
            held_out_key,
            ground_truth: Vec::new(),
            sufficient_margin: f32::INFINITY,
            exact_scores: HashMap::new(),
        }
    }
}

impl<'a> QuerySet<'a> {
    /// Uses a random sample of the indexed vectors, each of which is excluded from its own results.
    pub(super) fn from_stored_vectors(segments: &'a Segments, config: &IndexConfig, task: &mut Task) -> Option<Self> {
        let mut rng = SmallRng::seed_from_u64(SEED);
        let live_keys = segments.iter().flat_map(|segment| {
            let live_rows = (0..segment.len()).filter(|row| !segment.is_removed(*row));
            live_rows.map(|row| segment.key(row))
        });
        let mut queries = Vec::new();
        for key in live_keys.sample(&mut rng, MAX_QUERIES) {
            if let Some(vector) = task.read_vectors(key)?.into_iter().choose(&mut rng) {
                queries.push(TestQuery::new(vector, Some(key)));
            }
        }
        Self::new(queries, segments, config, task)
    }

    /// Uses sums of three vectors of `stored`, which stand for queries with several example images.
    pub(super) fn from_sums(stored: &Self, config: &IndexConfig, task: &mut Task) -> Option<Self> {
        let queries = stored.queries.windows(3).map(|terms| {
            let mut sum = vec![0.0; config.dimension];
            for term in terms {
                add_scaled(&mut sum, 1.0, &term.vector);
            }
            normalize(&mut sum);
            TestQuery::new(sum, None)
        });
        Self::new(queries.collect(), stored.searcher.segments, config, task)
    }

    pub(super) fn from_random_directions(
        segments: &'a Segments,
        config: &IndexConfig,
        task: &mut Task,
    ) -> Option<Self> {
        let mut rng = SmallRng::seed_from_u64(SEED);
        let queries = (0..MAX_QUERIES).map(|_| {
            let mut vector: Vec<f32> = (0..config.dimension).map(|_| rng.random_range(-1.0..1.0)).collect();
            normalize(&mut vector);
            TestQuery::new(vector, None)
        });
        Self::new(queries.collect(), segments, config, task)
    }

    pub(super) fn from_sample(
        sample: &QuerySample,
        segments: &'a Segments,
        config: &IndexConfig,
        task: &mut Task,
    ) -> Option<Self> {
        let queries = sample.holdout.rows().map(|query| TestQuery::new(query.to_vec(), None));
        Self::new(queries.collect(), segments, config, task)
    }

    /// Computes the ground truth for as many of `candidates` as the limits allow.
    fn new(
        mut candidates: Vec<TestQuery>,
        segments: &'a Segments,
        config: &IndexConfig,
        task: &mut Task,
    ) -> Option<Self> {
        let searcher = Searcher {
            segments,
            full_scan_threshold: config.full_scan_threshold,
            watermark: segments.watermark(),
        };
        candidates.shuffle(&mut SmallRng::seed_from_u64(SEED));

        let mut queries = Vec::new();
        let mut read_count = 0;
        for mut query in candidates.into_iter().take(MAX_QUERIES) {
            if read_count > MAX_READS && queries.len() >= MIN_QUERIES {
                break;
            }
            query.ground_truth = searcher.search(&mut query, None, task)?;
            // An exact search reads far more keys than the later searches need, so its cache is not kept.
            read_count += std::mem::take(&mut query.exact_scores).len();
            queries.push(query);
        }
        Some(Self { searcher, queries })
    }

    /// Runs all queries with the given search margin.
    pub(super) fn recall(&mut self, margin: f32, task: &mut Task) -> Option<Recall> {
        let mut recalls = Vec::new();
        for query in &mut self.queries {
            if margin >= query.sufficient_margin {
                recalls.push(1.0);
                continue;
            }

            let hits = self.searcher.search(query, Some(margin), task)?;
            // A neighbor that was deleted after the exact search is not a miss.
            query.ground_truth.retain(|hit| {
                let is_gone_from_store = query.exact_scores.get(&hit.key) == Some(&None);
                !is_gone_from_store && !self.searcher.segments.is_removed(hit.key)
            });
            if let Some(last_neighbor) = query.ground_truth.last() {
                let min_score = last_neighbor.score - SCORE_TOLERANCE;
                let found_count = hits.iter().filter(|hit| hit.score >= min_score).count();
                if found_count >= query.ground_truth.len() {
                    query.sufficient_margin = margin;
                }
                recalls.push((found_count as f32 / query.ground_truth.len() as f32).min(1.0));
            }
        }
        Some(summarize(&recalls))
    }
}

/// Computes the mean of per-query recalls, and its confidence bound. An empty set has a recall of 1.
fn summarize(recalls: &[f32]) -> Recall {
    let count = recalls.len().max(1) as f32;
    let mean = 1.0 - recalls.iter().map(|recall| 1.0 - recall).sum::<f32>() / count;
    let variance = recalls.iter().map(|recall| (recall - mean).powi(2)).sum::<f32>() / count;
    let standard_error = (variance / count).sqrt();
    Recall {
        mean,
        lower_bound: mean - (2.0 * standard_error).max(EXTRA_MISS_FRACTION * (1.0 - mean)),
    }
}

struct Searcher<'a> {
    segments: &'a Segments,
    full_scan_threshold: usize,
    /// Greater keys were inserted after the measurement began, and are ignored.
    watermark: u64,
}

impl Searcher<'_> {
    /// Returns the top [`K`] hits at the given search margin. Without a margin, the search is exact.
    fn search(&self, query: &mut TestQuery, margin: Option<f32>, task: &mut Task) -> Option<Vec<Hit>> {
        task.yield_now()?;
        let options = SearchOptions {
            accuracy: if margin.is_some() { 1.0 } else { SearchOptions::EXACT },
            held_out_key: query.held_out_key,
            max_ties: MAX_TIES,
            ..SearchOptions::new(K)
        };
        let request = Request::new(
            &query.vector,
            options,
            margin.unwrap_or_default(),
            self.full_scan_threshold,
        );

        let mut rescore = |keys: &[u64]| {
            let mut scores = Vec::new();
            for &key in keys {
                scores.push(match query.exact_scores.entry(key) {
                    _ if key > self.watermark => None,
                    Entry::Occupied(entry) => *entry.get(),
                    Entry::Vacant(entry) => {
                        let vectors = task.read_vectors(key)?;
                        *entry.insert(vectors.iter().map(|vector| dot(&query.vector, vector)).reduce(f32::max))
                    }
                });
            }
            Some(scores)
        };
        let mut hits = self.segments.search(&request, &mut rescore)?.hits;
        hits.truncate(K);
        Some(hits)
    }
}
