//! Searches the growing segment.
//!
//! A beam search of the graph and a scan of the remaining rows both add to one list of *pending* rows, each with a
//! cheap upper bound on its score. Every round turns the best pending rows into candidates.
//!
//! When no pending row can reach the threshold, the beam search either stops or continues with a larger `ef`. It stops
//! once the worst node in its beam is farther from the query than the k-th hit by a given ratio (distance-adaptive beam
//! search; Al-Jazzazi et al., 2025). If `ef` grows so large that a scan is cheaper, the graph's rows are scanned too.

use std::ops::Range;
use std::sync::Arc;

use super::beam_search::{BeamSearch, MIN_EF, ScoredRow};
use super::graph::Graph;
use super::scalar::{QuantizedVector, Scorer};
use super::{HnswSegment, pursuit};
use crate::search::{Candidate, Request, SegmentSearch, Threshold};
use crate::segment::Segment;

/// Increasing `ef` by one costs about as much as scanning this many rows.
const SCANNED_ROWS_PER_EF: usize = 40;
/// Each batch of candidates is up to this many times as large as the one before.
const BATCH_GROWTH: usize = 4;
/// A scan uses pre-filtering if the filter allows less than this fraction of the rows, and post-filtering otherwise.
const MAX_PREFILTER_SELECTIVITY: f64 = 0.25;
/// The number of rows by which prefetching runs ahead of scoring.
const PREFETCH_DISTANCE: usize = 8;

/// The immutable inputs of a search, which [`HnswSearch`] borrows.
pub(crate) struct HnswQuery<'a> {
    segment: &'a HnswSegment,
    request: &'a Request<'a>,
    graph: Arc<Graph>,
    scorer: Scorer,
    /// The number of rows when the search began.
    row_count: usize,
    /// The approximate fraction of the rows that pass the filter.
    selectivity: f64,
}

impl<'a> HnswQuery<'a> {
    pub(crate) fn new(segment: &'a HnswSegment, request: &'a Request<'a>) -> Self {
        // The graph is read first, so that it cannot cover more than `row_count` rows.
        let graph = segment.graph();
        let row_count = segment.len();
        let allowed_count = segment.count_allowed(request.options.allowed).min(row_count);
        Self {
            segment,
            request,
            graph,
            scorer: Scorer::new(request.query),
            row_count,
            selectivity: allowed_count as f64 / row_count.max(1) as f64,
        }
    }

    /// Estimates how many of `row_count` rows pass the filter.
    fn allowed_among(&self, row_count: usize) -> usize {
        (self.selectivity * row_count as f64).round() as usize
    }

    /// Whether to scan the graph's rows instead of running a beam search with `ef`.
    fn prefers_scan(&self, ef: usize) -> bool {
        let full_scan_threshold = self.request.full_scan_threshold;
        // Tests force the use of the graph with a threshold of 0 or 1.
        let cost_per_ef = full_scan_threshold.clamp(1, SCANNED_ROWS_PER_EF);
        let allowed_count = self.allowed_among(self.graph.len());
        self.request.options.is_exact()
            || allowed_count < full_scan_threshold
            || ef.saturating_mul(cost_per_ef) > allowed_count
    }

    fn start_beam_search(&self, ef: usize) -> BeamSearch<'_> {
        let rows = &self.segment.rows;
        let held_out_key = self.request.options.held_out_key;
        let held_out_rows = held_out_key.map_or(0..0, |key| self.segment.find(key));
        let stored_query = QuantizedVector::new(self.request.rounded_query());

        let mut search = BeamSearch::new(&self.graph, rows, &self.scorer, held_out_rows);
        search.seed(self.graph.look_up(rows, stored_query.as_row().high));
        search.run(ef);
        pursuit::search_residuals(&mut search, ef, rows, self.request.query, &self.scorer);
        search
    }

    /// Whether the beam search may stop. `search` must have at least `ef` results, and `ef` must be at least k.
    fn has_converged(&self, search: &BeamSearch, ef: usize, threshold: f32) -> bool {
        // The threshold may be the caller's `min_score`, which must not stop a search that is in the wrong cluster.
        let kth_score = threshold.min(search.score_at_rank(self.request.options.k));
        distance(search.score_at_rank(ef)) >= self.request.margins.graph_distance_ratio * distance(kth_score)
    }
}

/// The Euclidean distance between two unit vectors whose inner product is `score`.
fn distance(score: f32) -> f32 {
    (2.0 - 2.0 * score).max(0.0).sqrt()
}

/// The state of one search in the growing segment.
pub(crate) struct HnswSearch<'a> {
    query: &'a HnswQuery<'a>,
    has_started: bool,
    /// Present while the graph may yield further rows. It has at least `ef` results.
    beam_search: Option<BeamSearch<'a>>,
    ef: usize,
    /// The rows that are not candidates yet, with upper bounds on their scores.
    pending: Vec<ScoredRow>,
    batch_size: usize,
    scanned_count: usize,
    /// The number of vectors that the beam search has compared.
    visited_count: usize,
}

impl<'a> HnswSearch<'a> {
    pub(crate) fn new(query: &'a HnswQuery<'a>) -> Self {
        let k = query.request.options.k;
        // If the selectivity is 0, the cast saturates, which selects a scan.
        let ef = (1.5 * k as f64 / query.selectivity) as usize;
        Self {
            query,
            has_started: false,
            beam_search: None,
            ef: ef.max(MIN_EF),
            pending: Vec::new(),
            batch_size: k.saturating_mul(2),
            scanned_count: 0,
            visited_count: 0,
        }
    }

    /// Runs the first beam search, and scans the rows that it does not cover.
    fn start(&mut self, threshold: f32) {
        let uses_graph = self.try_search_graph(threshold);
        let first_scanned_row = if uses_graph { self.query.graph.len() } else { 0 };
        self.scan(first_scanned_row..self.query.row_count, threshold);
    }

    /// Increases `ef` and continues the search. Returns `false` if the search is complete instead.
    fn widen(&mut self, threshold: f32) -> bool {
        let Some(search) = &self.beam_search else {
            return false;
        };
        if self.query.has_converged(search, self.ef, threshold) {
            return false;
        }

        self.ef += self.ef / 2;
        if !self.try_search_graph(threshold) {
            // Some rows become candidates a second time, but no key is rescored twice.
            self.scan(0..self.query.graph.len(), threshold);
        }
        true
    }

    /// Starts or resumes the beam search with the current `ef`, and adds its new results to the pending rows. Returns
    /// `false`, and discards the beam search, if the graph's rows must be scanned instead.
    fn try_search_graph(&mut self, threshold: f32) -> bool {
        let query = self.query;
        let previous_search = self.beam_search.take();
        if query.prefers_scan(self.ef) {
            return false;
        }

        let previous_result_count = previous_search.as_ref().map_or(0, |search| search.results().len());
        let search = match previous_search {
            Some(mut search) => {
                search.run(self.ef);
                search
            }
            None => query.start_beam_search(self.ef),
        };
        self.visited_count = search.compared_vectors();
        if search.results().len() < self.ef {
            return false;
        }

        for node in &search.results()[previous_result_count..] {
            let vector = query.segment.rows.get(node.row());
            let upper_bound = node.score() + query.scorer.coarse_error_bound(&vector);
            if upper_bound >= threshold {
                let identical_rows = std::iter::successors(Some(node.row()), |row| query.graph.next_duplicate(*row));
                self.pending
                    .extend(identical_rows.map(|row| ScoredRow::new(row, upper_bound)));
            }
        }
        self.beam_search = Some(search);
        true
    }

    /// Adds the rows in `range` that may reach `threshold` to the pending rows.
    fn scan(&mut self, range: Range<usize>, threshold: f32) {
        let query = self.query;
        // Pre-filtering lists the allowed rows of the whole segment, which does not pay off for a short range.
        if let Some(allowed) = query.request.options.allowed
            && query.selectivity < MAX_PREFILTER_SELECTIVITY
            && query.allowed_among(query.row_count) < range.len()
        {
            let mut allowed_rows = query.segment.allowed_rows(allowed);
            allowed_rows.retain(|row| range.contains(&(*row as usize)));
            self.scan_rows(allowed_rows.iter().map(|row| *row as usize), threshold);
        } else {
            self.scan_rows(range, threshold);
        }
    }

    fn scan_rows(&mut self, row_numbers: impl ExactSizeIterator<Item = usize> + Clone, threshold: f32) {
        let query = self.query;
        let rows = &*query.segment.rows;
        let scorer = &query.scorer;
        let is_exact = query.request.options.is_exact();
        self.scanned_count += row_numbers.len();

        let mut upcoming_rows = row_numbers.clone().skip(PREFETCH_DISTANCE);
        for row in row_numbers {
            if let Some(upcoming_row) = upcoming_rows.next() {
                rows.prefetch_high(upcoming_row);
            }
            let vector = rows.get(row);
            let upper_bound = if is_exact {
                scorer.score(&vector) + scorer.error_bound(&vector)
            } else {
                scorer.coarse_score(&vector) + scorer.coarse_error_bound(&vector)
            };
            if upper_bound >= threshold {
                self.pending.push(ScoredRow::new(row, upper_bound));
            }
        }
    }

    /// Takes the best pending rows, and appends those that the search may return to `candidates`.
    fn emit_batch(&mut self, candidates: &mut Vec<Candidate>) {
        let query = self.query;
        let rows = &*query.segment.rows;
        let batch_start = self.pending.len().saturating_sub(self.batch_size);
        if batch_start > 0 {
            self.pending.select_nth_unstable(batch_start);
            self.batch_size = self.batch_size.saturating_mul(BATCH_GROWTH);
        }
        let mut batch: Vec<usize> = self.pending.drain(batch_start..).map(ScoredRow::row).collect();
        batch.retain(|row| !rows.is_removed(*row) && query.request.options.allows(rows.key(*row)));

        for row in &batch {
            rows.prefetch_low(*row);
        }
        for row in batch {
            let vector = rows.get(row);
            let estimate = query.scorer.score(&vector);
            candidates.push(Candidate {
                key: rows.key(row),
                estimate,
                upper_bound: estimate + query.scorer.error_bound(&vector),
                standard_error: 0.0,
            });
        }
    }
}

impl SegmentSearch for HnswSearch<'_> {
    // Every round after the first takes pending rows or increases `ef`, so the search ends even if scores are NaN.
    fn advance(&mut self, threshold: Threshold, candidates: &mut Vec<Candidate>) -> bool {
        let threshold = threshold.score;
        self.pending.retain(|row| row.score() >= threshold);
        if !self.has_started {
            self.has_started = true;
            self.start(threshold);
        } else if self.pending.is_empty() && !self.widen(threshold) {
            return false;
        }
        self.emit_batch(candidates);
        true
    }

    fn compared_vectors(&self) -> usize {
        self.scanned_count + self.visited_count
    }
}
