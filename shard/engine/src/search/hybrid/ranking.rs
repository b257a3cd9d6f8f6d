//! The best images that the passes of a search have found so far. An image has an estimated score until it is
//! *rescored* with its stored embeddings. That may cost a disk read, so it happens only if the result depends on it.
//!
//! The first `Goal::exact_count` hits are the *exact top hits*. The others are *summaries* for totals, facets and
//! sorting, and may keep their estimated scores. The *query's minimum* is its `min_unboosted_score`.

use std::collections::{HashMap, HashSet};

use bytes::Bytes;
use omma_index::Threshold;

use super::bounds::{Prior, bisect_threshold, score_at_rank};
use crate::error::StateError;
use crate::images::{DocId, SearchScope};
use crate::search::retrieve::{Candidate, Goal, SCORE_EPSILON, Search, sort, whole_image_score};

/// The minimum batch size of the final rescoring. The embeddings of a batch can be read in parallel.
const MIN_BATCH_SIZE: usize = 16;
/// The maximum number of near ties that are read at the default accuracy. A *near tie* is a candidate that must be
/// rescored because its estimate is too close to the top hits to rule it out.
const MAX_NEAR_TIES: usize = 2_000;
/// Once the result is full, the passes stop this many standard errors above the score of its last summary. Estimates
/// are too imprecise to tell whether an image below that level would rank higher.
const SUMMARY_TOLERANCE: f32 = 4.0;

/// What a vector index knows about the similarity of an image.
#[derive(Debug, Clone, Copy)]
pub(super) struct Similarity {
    pub(super) estimate: f32,
    pub(super) upper_bound: f32,
    pub(super) standard_error: f32,
}

/// How sure it is that an image reaches the query's minimum for the unboosted score.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
enum Confidence {
    /// The upper bound reaches the minimum.
    Possible,
    /// The estimate exceeds the minimum by half its error margin. More images lie just below a minimum than just above
    /// it, so counting all estimates that reach it would overstate the total.
    Likely,
    /// The estimate exceeds the minimum by its error margin plus two standard errors.
    Certain,
}

/// The score of an image that has not been rescored.
#[derive(Debug, Clone, Copy)]
struct Estimate {
    score: f32,
    boost: f32,
    upper_bound: f32,
    standard_error: f32,
    confidence: Confidence,
}

impl Estimate {
    /// Whether the image may become one of the exact top hits, or else a summary.
    fn may_be_hit(&self, exact_threshold: Threshold, min_hit_score: f32) -> bool {
        self.score >= min_hit_score || exact_threshold.admits(self.upper_bound, self.standard_error)
    }
}

/// The candidates of one search.
pub(super) struct Ranking<'a> {
    pub(super) search: &'a Search<'a>,
    pub(super) goal: Goal,
    scope: &'a SearchScope,
    /// The rescored images that reach the query's minimum, best first.
    exact: Vec<Candidate>,
    rescored_docs: HashSet<DocId>,
    estimates: HashMap<DocId, Estimate>,
    /// The lowest confidence at which an estimate counts as a hit.
    min_confidence: Confidence,
    min_hit_score: f32,
    /// The highest mean standard error of any batch of estimates.
    standard_error: f32,
}

impl<'a> Ranking<'a> {
    pub(super) fn new(search: &'a Search<'a>, scope: &'a SearchScope, goal: Goal) -> Self {
        Self {
            search,
            goal,
            scope,
            exact: Vec::new(),
            rescored_docs: HashSet::new(),
            estimates: HashMap::new(),
            // A total below the limit must be accurate, and collapsing can reduce a full result to such a total.
            min_confidence: match search.query.collapse {
                Some(_) => Confidence::Certain,
                None => Confidence::Likely,
            },
            min_hit_score: goal.min_score.unwrap_or(f32::MIN),
            standard_error: 0.0,
        }
    }

    /// The score that an image needs to become a hit. It never falls.
    pub(super) fn min_hit_score(&self) -> f32 {
        self.min_hit_score
    }

    /// The score down to which the passes must search. It never falls.
    pub(super) fn threshold(&self) -> f32 {
        let tolerance = SUMMARY_TOLERANCE * self.standard_error;
        self.exact_threshold().score.min(self.min_hit_score + tolerance)
    }

    /// The pruning threshold for the exact top hits.
    pub(super) fn exact_threshold(&self) -> Threshold {
        let score_at = |rank: usize| {
            self.exact
                .get(rank)
                .map_or(f32::MIN, Candidate::score)
                .max(self.min_hit_score)
        };
        Threshold {
            score: score_at(self.goal.exact_count - 1),
            median_score: score_at(self.goal.exact_count / 2),
        }
    }

    /// Whether an image with this prior and similarity would be a hit.
    pub(super) fn is_competitive(&self, prior: Prior, similarity: f32) -> bool {
        self.reaches(prior, similarity, self.threshold())
    }

    /// Returns the similarity that an image with `prior` must exceed to reach both `score` and the query's minimum.
    pub(super) fn required_similarity(&self, prior: Prior, score: f32) -> f32 {
        bisect_threshold(|similarity| self.reaches(prior, similarity, score))
    }

    fn reaches(&self, prior: Prior, similarity: f32, score: f32) -> bool {
        let unboosted = prior.unboosted_score(&self.search.fusion, similarity);
        self.search.meets_minimum(unboosted) && unboosted + prior.boost >= score
    }

    /// Adds the images that a vector index has found, if they may become hits.
    pub(super) fn add_estimates(&mut self, docs: &[DocId], similarities: &[Similarity]) {
        let total_error: f32 = similarities.iter().map(|similarity| similarity.standard_error).sum();
        self.standard_error = self.standard_error.max(total_error / docs.len() as f32);

        let exact_threshold = self.exact_threshold();
        for ((doc, similarity), prior) in docs.iter().zip(similarities).zip(self.search.priors(docs)) {
            if let Some(estimate) = self.estimate(prior, *similarity)
                && estimate.may_be_hit(exact_threshold, self.min_hit_score)
            {
                self.insert_estimate(*doc, estimate);
            }
        }
    }

    /// Records the estimate of an image. If the image has several vectors, the best one counts.
    fn insert_estimate(&mut self, doc: DocId, estimate: Estimate) {
        let search = self.search;
        let is_in_other_slot = search.snapshot.has_slot_filter() && search.eligible_id(self.scope, doc).is_none();
        if is_in_other_slot || self.rescored_docs.contains(&doc) {
            return;
        }

        let best = self.estimates.entry(doc).or_insert(estimate);
        best.score = best.score.max(estimate.score);
        best.upper_bound = best.upper_bound.max(estimate.upper_bound);
        best.confidence = best.confidence.max(estimate.confidence);
    }

    /// Estimates the score of an image. Returns `None` if it cannot reach the query's minimum.
    fn estimate(&self, prior: Prior, similarity: Similarity) -> Option<Estimate> {
        let unboosted = |similarity| prior.unboosted_score(&self.search.fusion, similarity);
        let max_unboosted = unboosted(similarity.upper_bound);
        if !self.search.meets_minimum(max_unboosted) {
            return None;
        }

        let margin = similarity.upper_bound - similarity.estimate;
        let meets_minimum_despite = |error: f32| self.search.meets_minimum(unboosted(similarity.estimate - error));
        let confidence = if meets_minimum_despite(margin + 2.0 * similarity.standard_error) {
            Confidence::Certain
        } else if meets_minimum_despite(margin / 2.0) {
            Confidence::Likely
        } else {
            Confidence::Possible
        };
        Some(Estimate {
            score: unboosted(similarity.estimate) + prior.boost,
            boost: prior.boost,
            upper_bound: max_unboosted + prior.boost,
            standard_error: similarity.standard_error,
            confidence,
        })
    }

    /// Adds images with exact scores.
    pub(super) fn add_exact(&mut self, candidates: Vec<Candidate>) {
        for candidate in candidates {
            if self.rescored_docs.insert(candidate.doc) && self.search.meets_minimum(candidate.unboosted.value) {
                self.exact.push(candidate);
            }
        }
        sort(&mut self.exact);
        if let Some(last) = self.exact.get(self.goal.limit - 1) {
            self.min_hit_score = self.min_hit_score.max(last.score());
        }
    }

    /// Computes the exact scores of `docs`, and adds those that have an embedding.
    pub(super) fn rescore(&mut self, docs: Vec<DocId>) -> Result<(), StateError> {
        let search = self.search;
        let mut candidates = Vec::new();
        for doc in docs {
            self.estimates.remove(&doc);
            if !self.rescored_docs.contains(&doc)
                && let Some(id) = search.eligible_id(self.scope, doc)
            {
                candidates.push(search.new_candidate(doc, id));
            }
        }

        search.score_and_fuse(&mut candidates, search.signal_retrievers())?;
        candidates.retain(|candidate| {
            let mut retrievers = search.signal_retrievers();
            retrievers.any(|retriever| matches!(candidate.scores.get(retriever), Some(Some(_))))
        });
        self.add_exact(candidates);
        Ok(())
    }

    /// Rescores the `size` best estimates that satisfy `predicate`. Returns how many there were.
    fn rescore_batch(&mut self, size: usize, predicate: impl Fn(&Estimate) -> bool) -> Result<usize, StateError> {
        let docs = self.best_estimates(size, predicate);
        let count = docs.len();
        if count > 0 {
            self.rescore(docs)?;
        }
        Ok(count)
    }

    /// Returns the documents of the `count` best estimates that satisfy `predicate`, in ascending order.
    fn best_estimates(&self, count: usize, predicate: impl Fn(&Estimate) -> bool) -> Vec<DocId> {
        let matching = self.estimates.iter().filter(|(_, estimate)| predicate(estimate));
        let mut best: Vec<_> = matching.map(|(doc, estimate)| (*doc, estimate.score)).collect();
        if count < best.len() {
            best.select_nth_unstable_by(count, |(a_doc, a), (b_doc, b)| b.total_cmp(a).then(a_doc.cmp(b_doc)));
            best.truncate(count);
        }

        let mut docs: Vec<_> = best.into_iter().map(|(doc, _)| doc).collect();
        docs.sort_unstable();
        docs
    }

    /// Raises the threshold with few reads, by rescoring the estimates that are expected among the exact top hits.
    pub(super) fn raise_threshold(&mut self) -> Result<(), StateError> {
        let Goal { limit, exact_count, .. } = self.goal;
        // The first half often raises the threshold so far that the second half is not needed.
        for _ in 0..2 {
            let min_score = self.exact_threshold().score;
            self.rescore_batch(exact_count.div_ceil(2), |estimate| {
                estimate.score > min_score && estimate.confidence >= Confidence::Likely
            })?;
        }

        if exact_count < limit {
            // Keep `exact_count` extra hits, to replace those that rescoring may still reject.
            let last_score = score_at_rank(&mut self.hit_scores(), limit + exact_count);
            self.min_hit_score = self.min_hit_score.max(last_score.min(self.exact_threshold().score));
        }
        let exact_threshold = self.exact_threshold();
        self.estimates
            .retain(|_, estimate| estimate.may_be_hit(exact_threshold, self.min_hit_score));
        Ok(())
    }

    /// Returns the scores of all images that count as hits, in any order.
    fn hit_scores(&self) -> Vec<f32> {
        let estimates = self.estimates.values();
        estimates
            .filter(|estimate| estimate.confidence >= self.min_confidence)
            .map(|estimate| estimate.score)
            .chain(self.exact.iter().map(Candidate::score))
            .collect()
    }

    /// Rescores all estimates on which the result depends, and returns at least the top images, in any order.
    pub(super) fn finish(mut self) -> Result<Vec<Candidate>, StateError> {
        self.rescore_top_hits()?;
        if self.goal.exact_count == self.goal.limit {
            return Ok(self.exact);
        }
        self.rescore_near_minimum()?;

        // If rescoring was cut short, an estimate must still not displace an exact top hit.
        let last_exact_hit = self.exact.get(self.goal.exact_count - 1);
        let max_score = last_exact_hit.map_or(f32::MAX, |hit| hit.score() - SCORE_EPSILON);
        let min_unboosted = self.search.query.min_unboosted_score.unwrap_or(f32::MIN);
        let docs = self.best_estimates(self.goal.limit, |estimate| estimate.confidence >= Confidence::Likely);
        let doc_values = self.search.filters.doc_values.iter();
        let ids = doc_values.flat_map(|values| values.ids(&values.batch(&docs)));
        for (&doc, id) in docs.iter().zip(ids) {
            let Estimate { score, boost, .. } = self.estimates[&doc];
            if let Some(id) = id {
                let unboosted = (score.min(max_score) - boost).max(min_unboosted);
                self.exact.push(Candidate {
                    doc,
                    id: id.to_owned(),
                    scores: Vec::new(),
                    unboosted: whole_image_score(unboosted),
                    boost,
                    collapse_fingerprints: Bytes::new(),
                });
            }
        }
        Ok(self.exact)
    }

    /// The number of images that each stage of [`Self::finish`] may rescore in addition to the top hits.
    fn read_budget(&self) -> usize {
        (MAX_NEAR_TIES.max(4 * self.goal.limit) as f32 * self.search.accuracy()) as usize
    }

    /// Rescores the estimates that may be among the exact top hits. Stops early after too many ties or near ties.
    fn rescore_top_hits(&mut self) -> Result<(), StateError> {
        let mut read_count = 0;
        loop {
            let threshold = self.exact_threshold();
            let hit_count = self.exact.partition_point(|hit| hit.score() >= threshold.score);
            let has_too_many_ties = hit_count > self.goal.exact_count + self.scope.tie_limit();
            if has_too_many_ties || read_count > hit_count + self.read_budget() {
                return Ok(());
            }

            let may_be_hit = |estimate: &Estimate| threshold.admits(estimate.upper_bound, estimate.standard_error);
            match self.rescore_batch(MIN_BATCH_SIZE.max(read_count / 2), may_be_hit)? {
                0 => return Ok(()),
                count => read_count += count,
            }
        }
    }

    /// Rescores the estimates that may lie on either side of the query's minimum, until the result is full. A total
    /// below the limit then does not depend on estimates.
    fn rescore_near_minimum(&mut self) -> Result<(), StateError> {
        // A minimum score means that other shard groups have already filled the result.
        if self.goal.min_score.is_some() {
            return Ok(());
        }
        let mut read_count = 0;
        for confidence in [Confidence::Possible, Confidence::Likely] {
            while read_count < self.read_budget() {
                let missing_count = self.goal.limit.saturating_sub(self.hit_scores().len());
                if missing_count == 0 && self.min_confidence < Confidence::Certain {
                    return Ok(());
                }

                let min_score = score_at_rank(&mut self.hit_scores(), self.goal.limit - 1);
                let size = MIN_BATCH_SIZE.max(missing_count).max(read_count / 2);
                let is_uncertain =
                    |estimate: &Estimate| estimate.confidence == confidence && estimate.score >= min_score;
                match self.rescore_batch(size, is_uncertain)? {
                    0 => break,
                    count => read_count += count,
                }
            }
        }
        Ok(())
    }
}
