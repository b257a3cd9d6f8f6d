//! Ranks images by vector similarity, for a query without keyword matches, boosts or summaries (the compact hits from
//! which totals, facets and sorting are computed).
//!
//! The fused score is a weighted sum of *signals*. A signal takes its score from one or more retrievers, its *inputs*:
//! for example, one that searches the embeddings of whole images, and one that searches those of image regions. Every
//! signal contributes its top candidates, and every candidate is then scored by all signals. A hit must therefore rank
//! high for at least one signal.

use std::collections::BTreeMap;

use omma_cluster::plan::fusion;
use omma_proto_internal::v1::Signal;

use super::retrieve::{Candidate, Goal, SCORE_EPSILON, Search};
use crate::error::StateError;
use crate::images::{DocId, KnnQuery, SearchScope};

/// If there are several signals, each one retrieves twice the number of requested hits plus this many candidates.
const EXTRA_CANDIDATES: usize = 64;

impl Search<'_> {
    /// Returns at least the top images in `scope`, in any order.
    pub(super) fn search_nearest(&self, scope: &SearchScope, goal: Goal) -> Result<Vec<Candidate>, StateError> {
        let signals = &self.fusion.signals;
        let (candidate_limit, min_score) = match &signals[..] {
            [signal] => {
                // A soft constraint only lowers scores, so the signal alone must reach both `min_score` and
                // `min_unboosted_score`.
                let minimums = goal.min_score.into_iter().chain(self.query.min_unboosted_score);
                let min_score = minimums.reduce(f32::max);
                (goal.limit, min_score.map(|min| (min - SCORE_EPSILON) / signal.weight))
            }
            // A high score in one signal could compensate for a low score in another.
            _ => (2 * goal.limit + EXTRA_CANDIDATES, None),
        };

        // Run a second search over only the images that satisfy the soft constraint. Otherwise, equally similar
        // images that fail it could take up all candidates.
        let preferred_scope = self.preferred_images().map(|matches| scope.intersection(matches));
        let mut candidates_by_doc = BTreeMap::new();
        for scope in std::iter::once(scope).chain(&preferred_scope) {
            for signal in signals {
                self.collect_signal(signal, scope, candidate_limit, min_score, &mut candidates_by_doc)?;
            }
        }

        // With a single signal, a candidate already has the score of its best input.
        let missing_retrievers = self.signal_retrievers().filter(|_| signals.len() > 1);
        let mut candidates: Vec<_> = candidates_by_doc.into_values().collect();
        self.score_and_fuse(&mut candidates, missing_retrievers)?;
        Ok(candidates)
    }

    /// Adds the top `candidate_limit` images of one signal to `candidates_by_doc`, omitting those below `min_score`.
    fn collect_signal(
        &self,
        signal: &Signal,
        scope: &SearchScope,
        candidate_limit: usize,
        mut min_score: Option<f32>,
        candidates_by_doc: &mut BTreeMap<DocId, Candidate>,
    ) -> Result<(), StateError> {
        for input in &signal.inputs {
            let min_input_score = min_score.map_or(f32::MIN, |score| fusion::to_retriever_score(signal, input, score));
            let candidates = self.retrieve(input.retriever as usize, scope, candidate_limit, min_input_score)?;

            // Later inputs only need to find images that beat the last of these candidates.
            if min_score.is_none()
                && let Some(last) = candidates.get(candidate_limit.max(1) - 1)
            {
                min_score = Some(fusion::to_signal_score(signal, input, last.unboosted.value));
            }
            for candidate in candidates {
                insert_candidate(candidates_by_doc, candidate);
            }
        }
        Ok(())
    }

    /// Returns the top images of each retriever that sets `extra_hits`, ranked by that retriever alone. An image that
    /// is already in `hits` is not returned again, but gets the retriever's score.
    pub(super) fn per_retriever_hits(&self, hits: &mut [Candidate]) -> Result<Vec<Candidate>, StateError> {
        let mut candidates_by_doc = BTreeMap::new();
        for (index, retriever) in self.query.retrievers.iter().enumerate() {
            if retriever.extra_hits == 0 {
                continue;
            }
            let candidate_limit = retriever.extra_hits as usize + self.previous_hits.count();
            let candidates = self.retrieve(index, &self.filters.scope, candidate_limit, f32::MIN)?;
            for candidate in self.next_page(candidates, retriever.extra_hits) {
                insert_candidate(&mut candidates_by_doc, candidate);
            }
        }

        for hit in hits {
            if let Some(candidate) = candidates_by_doc.remove(&hit.doc) {
                merge_scores(hit, candidate);
            }
        }

        let mut candidates: Vec<_> = candidates_by_doc.into_values().collect();
        if !candidates.is_empty() {
            self.score_and_fuse(&mut candidates, 0..self.query.retrievers.len())?;
        }
        Ok(candidates)
    }

    /// Returns the top `k` images of a k-NN retriever, best first. Their fused score is set to the retriever's score.
    fn retrieve(
        &self,
        retriever: usize,
        scope: &SearchScope,
        k: usize,
        min_score: f32,
    ) -> Result<Vec<Candidate>, StateError> {
        let Some(query) = self.knn_query(retriever, k) else {
            return Ok(Vec::new());
        };
        let mut candidates = Vec::new();
        for neighbor in self.snapshot.search_nearest(KnnQuery { min_score, ..query }, scope)? {
            let mut candidate = self.new_candidate(neighbor.doc, &neighbor.record.id);
            candidate.scores[retriever] = Some(neighbor.score);
            candidate.unboosted = neighbor.score;
            candidates.push(candidate);
        }
        Ok(candidates)
    }
}

/// Inserts a candidate, or merges its scores into the existing candidate for the same image.
fn insert_candidate(candidates_by_doc: &mut BTreeMap<DocId, Candidate>, candidate: Candidate) {
    match candidates_by_doc.get_mut(&candidate.doc) {
        Some(existing) => merge_scores(existing, candidate),
        None => {
            candidates_by_doc.insert(candidate.doc, candidate);
        }
    }
}

fn merge_scores(existing: &mut Candidate, candidate: Candidate) {
    for (score, new_score) in existing.scores.iter_mut().zip(candidate.scores) {
        *score = score.or(new_score);
    }
}
