//! Searches one IVF segment.
//!
//! Each round scans the next posting lists in two stages. All vectors are scored with the first bit of their codes.
//! Those that may reach the threshold (the k-th best score so far) are scored again with both bits, and become
//! candidates if they still may reach it.

use std::ops::Range;

use super::IvfSegment;
use super::centroids::CentroidScore;
use super::filter::PositionBitmap;
use super::rabitq::{Estimate, Estimator};
use super::routing::{ListState, Router};
use crate::search::{Candidate, Request, SegmentSearch, Threshold};
use crate::segment::Segment;

/// The number of lists in the first round, which has no threshold yet and makes every vector a candidate.
const FIRST_ROUND_LISTS: usize = 3;
/// Each round scans up to this many times as many lists as the round before.
const ROUND_GROWTH: usize = 8;
/// Lists are scanned in batches of about this many vectors, whose codes fit into the CPU's L2 cache.
const BATCH_SIZE: usize = 1_024;
/// The spread of a query's scores is estimated from this many of the best lists, and this many vectors of each.
const SPREAD_SAMPLE_LISTS: usize = 16;
const SPREAD_SAMPLE_PER_LIST: usize = 24;
/// A filter that allows a smaller fraction of the vectors is applied before the scan, and others only to candidates.
const MAX_PREFILTER_SELECTIVITY: f32 = 0.03;
/// Checking one candidate against the filter costs about as much as adding this many keys to a bitmap.
const FILTER_CHECK_COST: usize = 8;
/// Listing the keys of a filter can have a high fixed cost, so up to this many rejections never cause pre-filtering.
const TOLERATED_REJECTIONS: usize = 4_096;

/// The state of one search in one IVF segment.
pub(crate) struct IvfSearch<'a> {
    segment: &'a IvfSegment,
    request: &'a Request<'a>,
    centroids: Vec<CentroidScore>,
    estimator: Estimator<'a>,
    router: Router<'a>,
    /// The approximate number of vectors that pass the filter.
    allowed_count: usize,
    prefilter: Option<PositionBitmap>,
    /// The number of promising vectors that turned out to be removed or not to pass the filter.
    rejected_count: usize,
    lists_per_round: usize,
    compared_vectors: usize,
}

/// Vectors from several lists that are scored together, so that short lists also fill the SIMD registers.
#[derive(Default)]
struct Batch {
    positions: Vec<u32>,
    /// Each list, with the part of `positions` that belongs to it.
    lists: Vec<(usize, Range<usize>)>,
}

impl Batch {
    /// Assigns the positions that were appended since the last call to `list`.
    fn finish_list(&mut self, list: usize) {
        let start = self.lists.last().map_or(0, |(_, range)| range.end);
        if start < self.positions.len() {
            self.lists.push((list, start..self.positions.len()));
        }
    }
}

impl<'a> IvfSearch<'a> {
    /// Prepares the search. Returns `None` if no vector of the segment passes the filter.
    pub(crate) fn new(segment: &'a IvfSegment, request: &'a Request<'a>) -> Option<Self> {
        let allowed_count = segment.count_allowed(request.options.allowed);
        if allowed_count == 0 {
            return None;
        }

        let query = segment.transform.apply(request.query);
        let centroids = segment.centroids.score_all(&query);
        // This would be the spread if the residuals pointed in random directions.
        let initial_spread = (request.query.len() as f32).sqrt().recip();
        let mut search = Self {
            segment,
            request,
            estimator: Estimator::new(&segment.codes, &query),
            router: Router::new(&centroids, &segment.radii, initial_spread),
            centroids,
            allowed_count,
            prefilter: None,
            rejected_count: 0,
            lists_per_round: FIRST_ROUND_LISTS,
            compared_vectors: 0,
        };
        search.router.score_spread = search.estimate_score_spread();

        if request.options.held_out_key.is_none() {
            for list in segment
                .signatures
                .lists_for(&segment.transform.apply(request.rounded_query()))
            {
                search.router.states[list] = ListState::Required;
            }
        }
        Some(search)
    }

    /// Estimates [`Router::score_spread`] from a sample of the vectors in the best lists.
    fn estimate_score_spread(&self) -> f32 {
        let mut sample = Batch::default();
        for list in self.router.best_lists(SPREAD_SAMPLE_LISTS) {
            let positions = self.segment.lists.positions(list);
            let step = positions.len().div_ceil(SPREAD_SAMPLE_PER_LIST).max(1);
            sample.positions.extend(positions.step_by(step));
            sample.finish_list(list);
        }

        let estimates = self.refine(&sample, &self.estimator.first_bit_products(&sample.positions));
        let mut sum_of_squares = 0.0;
        for (list, range) in sample.lists {
            for estimate in &estimates[range] {
                sum_of_squares += ((estimate.score - self.centroids[list].score) / self.segment.radii[list]).powi(2);
            }
        }
        (sum_of_squares / estimates.len() as f32).sqrt().max(1e-6)
    }

    /// Switches to pre-filtering if the filter is selective, or if checking candidates has already cost as much as
    /// building the bitmap would. The latter happens if the filter excludes the neighborhood of the query.
    fn prefilter_if_cheaper(&mut self) {
        let is_selective = (self.allowed_count as f32) < MAX_PREFILTER_SELECTIVITY * self.segment.len() as f32;
        if let Some(allowed) = self.request.options.allowed
            && self.prefilter.is_none()
            && (is_selective || self.rejected_count > TOLERATED_REJECTIONS.max(self.allowed_count / FILTER_CHECK_COST))
        {
            self.prefilter = Some(PositionBitmap::new(self.segment, allowed));
            // The lists are now effectively shorter, so a round can take more of them.
            self.lists_per_round = self.lists_per_round.saturating_mul(ROUND_GROWTH);
        }
    }

    /// Adds the vectors of `list` that pass the pre-filter to `batch`.
    fn add_list(&mut self, list: usize, batch: &mut Batch) {
        let previous_len = batch.positions.len();
        let positions = self.segment.lists.positions(list);
        match &self.prefilter {
            Some(bitmap) => bitmap.append_allowed(positions, &mut batch.positions),
            None => batch.positions.extend(positions),
        }
        batch.finish_list(list);
        self.router.states[list] = if batch.positions.len() > previous_len {
            ListState::Scanned
        } else {
            ListState::FilteredOut
        };
    }

    /// Scores `batch` with one bit per dimension. Returns the vectors that may reach `threshold`, and the query's inner
    /// products with their first bits.
    fn shortlist(&self, batch: &Batch, threshold: Threshold) -> (Batch, Vec<f32>) {
        let products = self.estimator.first_bit_products(&batch.positions);
        let margin = self.request.margins.refine;
        let mut shortlist = Batch::default();
        let mut shortlist_products = Vec::new();
        for (list, range) in &batch.lists {
            let terms = self.estimator.list_terms(self.centroids[*list]);
            for (position, product) in batch.positions[range.clone()].iter().zip(&products[range.clone()]) {
                let estimate = self.estimator.one_bit_estimate(&terms, *position, *product);
                if estimate.upper_bound(margin) >= threshold.score {
                    shortlist.positions.push(*position);
                    shortlist_products.push(*product);
                }
            }
            shortlist.finish_list(*list);
        }
        (shortlist, shortlist_products)
    }

    /// Scores `batch` with two bits per dimension, given the query's inner products with the first bits.
    fn refine(&self, batch: &Batch, first_products: &[f32]) -> Vec<Estimate> {
        let second_products = self.estimator.second_bit_products(&batch.positions);
        let mut estimates = Vec::with_capacity(batch.positions.len());
        for (list, range) in &batch.lists {
            let terms = self.estimator.list_terms(self.centroids[*list]);
            for index in range.clone() {
                let products = [first_products[index], second_products[index]];
                estimates.push(
                    self.estimator
                        .two_bit_estimate(&terms, batch.positions[index], products),
                );
            }
        }
        estimates
    }

    fn scan(&mut self, batch: &Batch, threshold: Threshold, candidates: &mut Vec<Candidate>) {
        self.compared_vectors += batch.positions.len();
        let (shortlist, first_products) = self.shortlist(batch, threshold);
        let estimates = self.refine(&shortlist, &first_products);

        for (list, range) in shortlist.lists {
            let previous_candidate_count = candidates.len();
            let previous_rejected_count = self.rejected_count;
            for index in range {
                let upper_bound = estimates[index].upper_bound(self.request.margins.rescore);
                let standard_error = estimates[index].standard_error;
                if !threshold.admits(upper_bound, standard_error) {
                    continue;
                }
                match self.allowed_key(shortlist.positions[index]) {
                    Some(key) => candidates.push(Candidate {
                        key,
                        estimate: estimates[index].score,
                        upper_bound,
                        standard_error,
                    }),
                    None => self.rejected_count += 1,
                }
            }
            if self.rejected_count > previous_rejected_count && candidates.len() == previous_candidate_count {
                self.router.states[list] = ListState::FilteredOut;
            }
        }
    }

    /// The key of the vector at `position`, unless it is removed or does not pass the filter.
    fn allowed_key(&self, position: u32) -> Option<u64> {
        let row = self.segment.lists.row_at_position[position as usize] as usize;
        let key = self.segment.key(row);
        (!self.segment.is_removed(row) && self.request.options.allows(key)).then_some(key)
    }
}

impl SegmentSearch for IvfSearch<'_> {
    fn advance(&mut self, threshold: Threshold, candidates: &mut Vec<Candidate>) -> bool {
        self.prefilter_if_cheaper();
        let margin = if self.allowed_count < self.request.full_scan_threshold {
            f32::INFINITY
        } else {
            self.request.margins.probe
        };
        let lists = self.router.next_lists(self.lists_per_round, threshold.score, margin);
        self.lists_per_round = self.lists_per_round.saturating_mul(ROUND_GROWTH);

        let mut batch = Batch::default();
        for list in &lists {
            self.add_list(*list, &mut batch);
            if batch.positions.len() >= BATCH_SIZE {
                self.scan(&batch, threshold, candidates);
                batch.positions.clear();
                batch.lists.clear();
            }
        }
        self.scan(&batch, threshold, candidates);
        !lists.is_empty()
    }

    fn compared_vectors(&self) -> usize {
        self.compared_vectors
    }
}
