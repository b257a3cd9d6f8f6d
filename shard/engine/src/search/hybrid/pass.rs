//! One pass of the threshold algorithm: searches each vector index for the images that could enter the ranking.
//!
//! An image's *prior* is the part of its score that is known without its vectors.

use omma_index::{Candidate, Collector, Threshold};

use super::bounds::{Prior, SimilarityBound, score_at_rank};
use super::ranking::{Ranking, Similarity};
use crate::error::StateError;
use crate::images::SearchScope;
use crate::search::retrieve::{Goal, SCORE_EPSILON};

/// Reading this many stored embeddings costs about as much as starting a search of a large index.
pub(in crate::search) const MAX_DIRECTLY_SCORED: usize = 24;
/// The base from which each [`Depth`] is computed. It is small in tests, so that a few images exercise all passes.
const BASE_DEPTH: usize = if cfg!(test) { 2 } else { 128 };

/// The maximum number of nearest vectors that a pass examines. Searching deeper would cost more than another pass with
/// a narrower filter.
#[derive(Debug, Clone, Copy)]
pub(super) struct Depth {
    /// The limit while any image may still become a hit.
    any_image: usize,
    /// The limit at similarities so low that only keyword matches can still become hits.
    keyword_matches: usize,
}

impl Depth {
    pub(super) const UNLIMITED: Self = Self::uniform(usize::MAX);

    const fn uniform(depth: usize) -> Self {
        Self {
            any_image: depth,
            keyword_matches: depth,
        }
    }

    /// Returns the depths of successive passes.
    pub(super) fn schedule(goal: Goal) -> [Self; 3] {
        let first = Self {
            any_image: 8 * BASE_DEPTH + 2 * goal.limit,
            keyword_matches: BASE_DEPTH + goal.exact_count,
        };
        [first, Self::uniform(4 * first.any_image), Self::UNLIMITED]
    }
}

/// The parameters of one pass.
#[derive(Debug, Clone, Copy)]
pub(super) struct Pass {
    /// A bound on the priors of the images that the pass must find.
    pub(super) max_prior: Prior,
    pub(super) depth: Depth,
}

impl Pass {
    /// Adds the competitive images in `scope` to `ranking`. If the pass stops early at its depth limit, returns its
    /// cutoff: the similarity down to which it has searched.
    pub(super) fn run(self, ranking: &mut Ranking, scope: &SearchScope) -> Result<Option<f32>, StateError> {
        let search = ranking.search;
        let exact_count = ranking.goal.exact_count;
        if let Some(allowed) = &scope.allowed
            && allowed.len() <= MAX_DIRECTLY_SCORED.max(exact_count)
        {
            ranking.rescore(allowed.keys().collect())?;
            return Ok(None);
        }

        let fusion = &*search.fusion;
        let mut cutoff = f32::MIN;
        for signal in &fusion.signals {
            for input in &signal.inputs {
                let Some(query) = search.knn_query(input.retriever as usize, exact_count) else {
                    continue;
                };
                let mut collector = PassCollector::new(self, ranking, SimilarityBound { fusion, signal, input });
                search.snapshot.collect_nearest(query, scope, &mut collector)?;
                collector.outcome?;
                cutoff = cutoff.max(collector.cutoff);
            }
        }
        let is_incomplete = cutoff > ranking.required_similarity(self.max_prior, ranking.threshold());
        Ok(is_incomplete.then_some(cutoff))
    }
}

/// Feeds the candidates of one vector index to the ranking.
struct PassCollector<'a, 'search> {
    pass: Pass,
    ranking: &'a mut Ranking<'search>,
    bound: SimilarityBound<'a>,
    /// The estimated similarities of all candidates so far.
    similarities: Vec<f32>,
    /// The similarity below which the index skips vectors. It never falls.
    cutoff: f32,
    outcome: Result<(), StateError>,
}

impl<'a, 'search> PassCollector<'a, 'search> {
    fn new(pass: Pass, ranking: &'a mut Ranking<'search>, bound: SimilarityBound<'a>) -> Self {
        Self {
            cutoff: ranking.required_similarity(pass.max_prior, ranking.threshold()),
            pass,
            ranking,
            bound,
            similarities: Vec::new(),
            outcome: Ok(()),
        }
    }

    fn add_batch(&mut self, candidates: &[Candidate]) -> Result<(), StateError> {
        let docs: Vec<_> = candidates.iter().map(|candidate| candidate.key).collect();
        let similarities: Vec<_> = candidates
            .iter()
            .map(|candidate| to_similarity(candidate, self.bound))
            .collect();
        self.similarities
            .extend(similarities.iter().map(|similarity| similarity.estimate));

        self.ranking.add_estimates(&docs, &similarities);
        self.ranking.raise_threshold()?;
        self.raise_cutoff();
        Ok(())
    }

    fn raise_cutoff(&mut self) {
        let Pass { max_prior, depth } = self.pass;
        let mut cutoff_for = |prior, depth| {
            let required = self.ranking.required_similarity(prior, self.ranking.threshold());
            required.max(score_at_rank(&mut self.similarities, depth))
        };
        let without_keywords = Prior {
            keyword_score: None,
            ..max_prior
        };
        let for_any_image = cutoff_for(without_keywords, depth.any_image);
        let for_keyword_matches = cutoff_for(max_prior, depth.keyword_matches);
        self.cutoff = for_any_image.min(for_keyword_matches);
    }
}

impl Collector for PassCollector<'_, '_> {
    fn threshold(&self) -> Threshold {
        let median_score = self.ranking.exact_threshold().median_score;
        let median = self.ranking.required_similarity(self.pass.max_prior, median_score);
        Threshold {
            score: self.bound.to_retriever_score(self.cutoff - SCORE_EPSILON),
            median_score: self.bound.to_retriever_score(median.max(self.cutoff)),
        }
    }

    fn collect(&mut self, mut candidates: Vec<Candidate>) -> Option<()> {
        // The best candidates raise the threshold, so that the priors of most others need not be looked up.
        let mut batch_size = BASE_DEPTH + 2 * self.ranking.goal.limit;
        while !candidates.is_empty() {
            let batch_start = candidates.len().saturating_sub(batch_size);
            candidates.select_nth_unstable_by(batch_start, |a, b| a.estimate.total_cmp(&b.estimate));
            self.outcome = self.add_batch(&candidates.split_off(batch_start));
            if self.outcome.is_err() {
                return None;
            }

            let threshold = self.threshold();
            candidates.retain(|candidate| threshold.admits(candidate.upper_bound, candidate.standard_error));
            batch_size *= 4;
        }
        Some(())
    }
}

/// Converts a candidate's estimate and its uncertainty from the retriever's scale to the scale of similarities.
fn to_similarity(candidate: &Candidate, bound: SimilarityBound<'_>) -> Similarity {
    let estimate = bound.to_similarity(candidate.estimate);
    Similarity {
        estimate,
        upper_bound: bound.to_similarity(candidate.upper_bound) + SCORE_EPSILON,
        standard_error: bound.to_similarity(candidate.estimate + candidate.standard_error) - estimate,
    }
}

#[cfg(test)]
mod tests {
    use omma_cluster::plan::fusion::region_input;
    use omma_proto_internal::v1::{Fusion, Signal};

    use super::*;

    #[test]
    fn the_standard_error_is_scaled_like_the_estimate() {
        let signal = Signal {
            weight: 0.5,
            ..Signal::default()
        };
        let fusion = Fusion {
            signals: vec![signal.clone()],
            ..Fusion::default()
        };
        let bound = SimilarityBound {
            fusion: &fusion,
            signal: &signal,
            input: &region_input(0),
        };
        let candidate = Candidate {
            key: 1,
            estimate: 0.5,
            upper_bound: 0.6,
            standard_error: 0.05,
        };

        let similarity = to_similarity(&candidate, bound);
        let relative_error = similarity.standard_error / similarity.estimate;
        assert!((relative_error - 0.1).abs() < 1e-4, "{similarity:?}");
    }
}
