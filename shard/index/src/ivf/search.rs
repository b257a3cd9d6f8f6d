//! Searches one IVF segment.
//!
//! Each round scans the next posting lists in two stages. All vectors are scored with the first bit of their codes.
//! Those that may reach the threshold (the k-th best score so far) are scored again with both bits, and become
//! candidates if they still may reach it.

use std::ops::Range;
use std::slice;

use super::IvfSegment;
use super::bit_planes::{LaneMask, blocks};
use super::centroids::CentroidScore;
use super::filter::PositionBitmap;
use super::rabitq::{Estimate, Estimator};
use super::routing::{ListState, Router};
use crate::search::{Candidate, Request, SegmentSearch, Threshold};
use crate::segment::Segment;
use crate::simd::fast_scan::BLOCK_SIZE;
use crate::simd::int8::prefetch;

/// The number of lists in the first round, which has no threshold yet and makes every vector a candidate.
const FIRST_ROUND_LISTS: usize = 3;
/// Each round scans up to this many times as many lists as the round before.
const ROUND_GROWTH: usize = 8;
/// The second stage runs whenever this many vectors wait for it, while their data is still in the CPU cache.
const SHORTLIST_SIZE: usize = 96;
/// The spread of a query's scores is estimated from this many of the best lists, and this many vectors of each.
const SPREAD_SAMPLE_LISTS: usize = 16;
const SPREAD_SAMPLE_PER_LIST: usize = 24;
/// A search uses pre-filtering from the start if the filter allows less than this fraction of the vectors.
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

/// One step of the first stage: the vectors within one block that belong to `list` and pass the pre-filter.
struct ScanStep {
    list: usize,
    block: usize,
    lanes: LaneMask,
    /// The block of the following step, to prefetch.
    next_block: usize,
}

/// The vectors that have passed the first stage. They come from several lists, so that they fill the SIMD registers.
#[derive(Default)]
struct Shortlist {
    positions: Vec<u32>,
    /// For each position, the query's inner product with the first bits of the code.
    first_products: Vec<f32>,
    /// Each list, with the part of `positions` that belongs to it.
    lists: Vec<(usize, Range<usize>)>,
}

impl Shortlist {
    /// Appends the given `lanes` of `block`.
    fn push(&mut self, block: usize, mut lanes: LaneMask, first_products: &[f32; BLOCK_SIZE]) {
        while lanes != 0 {
            let lane = lanes.trailing_zeros() as usize;
            self.positions.push((block * BLOCK_SIZE + lane) as u32);
            self.first_products.push(first_products[lane]);
            lanes &= !(1 << lane);
        }
    }

    fn clear(&mut self) {
        self.positions.clear();
        self.first_products.clear();
        self.lists.clear();
    }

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

        // Always scan the lists that may hold the query's own vector, except in a leave-one-out recall measurement.
        if request.options.held_out_key.is_none() {
            let stored_query = segment.transform.apply(request.rounded_query());
            for list in segment.signatures.lists_for(&stored_query) {
                search.router.states[list] = ListState::Required;
            }
        }
        Some(search)
    }

    /// Estimates [`Router::score_spread`] from a sample of the vectors in the best lists.
    fn estimate_score_spread(&self) -> f32 {
        let mut sample = Shortlist::default();
        for list in self.router.best_lists(SPREAD_SAMPLE_LISTS) {
            let positions = self.segment.lists.positions(list);
            let step = positions.len().div_ceil(SPREAD_SAMPLE_PER_LIST).max(1);
            let sampled_positions: Vec<usize> = positions.step_by(step).map(|position| position as usize).collect();
            for block_positions in sampled_positions.chunk_by(|a, b| a / BLOCK_SIZE == b / BLOCK_SIZE) {
                let block = block_positions[0] / BLOCK_SIZE;
                let lanes = block_positions.iter().map(|position| 1 << (position % BLOCK_SIZE));
                sample.push(block, lanes.sum(), &self.estimator.first_bit_products(block, block));
            }
            sample.finish_list(list);
        }

        let estimates = self.two_bit_estimates(&sample);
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

    /// Returns the steps that scan `lists`, and marks the lists as scanned.
    fn plan_scan(&mut self, lists: &[usize]) -> Vec<ScanStep> {
        let mut steps: Vec<ScanStep> = Vec::new();
        for &list in lists {
            let mut state = ListState::FilteredOut;
            for (block, mut lanes) in blocks(self.segment.lists.positions(list)) {
                if let Some(prefilter) = &self.prefilter {
                    lanes &= prefilter.allowed_lanes(block);
                }
                if lanes == 0 {
                    continue;
                }

                state = ListState::Scanned;
                self.compared_vectors += lanes.count_ones() as usize;
                if let Some(previous) = steps.last_mut() {
                    previous.next_block = block;
                }
                steps.push(ScanStep {
                    list,
                    block,
                    lanes,
                    next_block: block,
                });
            }
            self.router.states[list] = state;
        }
        steps
    }

    /// The first stage: scores the vectors of one list with one bit per dimension, and adds those that may reach
    /// `threshold` to `shortlist`.
    fn scan_list(&self, steps: &[ScanStep], threshold: Threshold, shortlist: &mut Shortlist) {
        let estimator = &self.estimator;
        let list = steps[0].list;
        let terms = estimator.list_terms(self.centroids[list]);
        let margin = self.request.margins.refine;
        for step in steps {
            let products = estimator.first_bit_products(step.block, step.next_block);
            let upper_bounds = estimator.one_bit_upper_bounds(&terms, step.block, &products, margin);
            let mut promising_lanes = 0;
            for (lane, upper_bound) in upper_bounds.iter().enumerate() {
                promising_lanes |= LaneMask::from(*upper_bound >= threshold.score) << lane;
            }
            shortlist.push(step.block, step.lanes & promising_lanes, &products);
        }
        shortlist.finish_list(list);
    }

    fn two_bit_estimates(&self, shortlist: &Shortlist) -> Vec<Estimate> {
        let second_products = self.estimator.second_bit_products(&shortlist.positions);
        let mut estimates = Vec::with_capacity(shortlist.positions.len());
        for (list, range) in &shortlist.lists {
            let terms = self.estimator.list_terms(self.centroids[*list]);
            for index in range.clone() {
                let position = shortlist.positions[index];
                let products = [shortlist.first_products[index], second_products[index]];
                estimates.push(self.estimator.two_bit_estimate(&terms, position, products));
            }
        }
        estimates
    }

    /// The second stage: scores `shortlist` with two bits per dimension, and appends the vectors that pass the filter
    /// and still may reach `threshold` to `candidates`.
    fn refine(&mut self, shortlist: &Shortlist, threshold: Threshold, candidates: &mut Vec<Candidate>) {
        let row_at_position = &self.segment.lists.row_at_position;
        for position in &shortlist.positions {
            prefetch(slice::from_ref(&row_at_position[*position as usize]));
        }
        let estimates = self.two_bit_estimates(shortlist);
        for (position, estimate) in shortlist.positions.iter().zip(&estimates) {
            if estimate.upper_bound(self.request.margins.rescore) >= threshold.score {
                let row = row_at_position[*position as usize];
                prefetch(slice::from_ref(&self.segment.keys[row as usize]));
            }
        }

        for (list, range) in shortlist.lists.iter().cloned() {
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
        let is_allowed = match self.prefilter {
            Some(_) => self.request.options.held_out_key != Some(key),
            None => self.request.options.allows(key),
        };
        (is_allowed && !self.segment.is_removed(row)).then_some(key)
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

        let mut shortlist = Shortlist::default();
        for list_steps in self.plan_scan(&lists).chunk_by(|a, b| a.list == b.list) {
            self.scan_list(list_steps, threshold, &mut shortlist);
            if shortlist.positions.len() >= SHORTLIST_SIZE {
                self.refine(&shortlist, threshold, candidates);
                shortlist.clear();
            }
        }
        self.refine(&shortlist, threshold, candidates);
        !lists.is_empty()
    }

    fn compared_vectors(&self) -> usize {
        self.compared_vectors
    }
}
