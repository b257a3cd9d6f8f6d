//! Ranks images whose scores need no vectors: those of a query with only keywords or conditions, and keyword matches
//! that have no embedding.

use omma_cluster::plan::fusion;
use omma_common::topk::TopK;
use omma_index::attributes::Selection;

use super::retrieve::{Candidate, Goal, SCORE_EPSILON, Search, whole_image_score};
use crate::images::{DocId, SearchScope};

/// Ranking by boosts first tries the images in these top fractions of the range of boosts.
const BOOST_RANGE_FRACTIONS: [f32; 2] = [0.1, 0.5];

impl Search<'_> {
    /// Returns at least the top images in `scope` for a query without vectors, in any order.
    pub(super) fn search_in_memory(&self, scope: &SearchScope, goal: Goal) -> Vec<Candidate> {
        let mut candidates = self.top_keyword_matches(scope, goal, |_| true);

        let mut retrievers = self.signal_retrievers();
        let condition = retrievers.find_map(|retriever| self.filters.conditions.get(&retriever));
        let Some(mut matches) = condition.and_then(|matches| scope.intersection(matches).allowed) else {
            return candidates;
        };
        matches.remove_keys(scope.excluded_docs.iter().copied());
        if let Some(keywords) = &self.filters.keywords {
            matches.remove_all(&keywords.scores.select(..));
        }

        candidates.extend(self.top_by_boost(&matches, scope, goal));
        candidates
    }

    /// Returns the best of `matches`, which all have the same unboosted score.
    fn top_by_boost(&self, matches: &Selection, scope: &SearchScope, goal: Goal) -> Vec<Candidate> {
        let top_of =
            |docs: Vec<DocId>| self.top_documents(docs.into_iter().map(|doc| (doc, None)), scope, goal, |_| true);
        let Some(boosts) = &self.filters.boosts else {
            return top_of(self.snapshot.first_by_id(matches, goal.limit, |_| true));
        };

        let (min, max) = boosts.bounds().into_inner();
        for fraction in BOOST_RANGE_FRACTIONS {
            let min_boost = max - fraction * (max - min);
            let best = top_of(matches.intersection(&boosts.above(min_boost)).keys().collect());
            let last_hit = best.get(goal.limit - 1);
            if last_hit.is_some_and(|hit| hit.boost > min_boost + SCORE_EPSILON) {
                return best;
            }
        }
        top_of(matches.keys().collect())
    }

    /// Returns the top keyword matches in `scope` that satisfy `predicate`, scored as if they had no embeddings.
    pub(super) fn top_keyword_matches(
        &self,
        scope: &SearchScope,
        goal: Goal,
        predicate: impl Fn(DocId) -> bool,
    ) -> Vec<Candidate> {
        let matches = self.filters.keywords.iter().flat_map(|keywords| keywords.scores.iter());
        self.top_documents(matches.map(|(doc, score)| (doc, Some(score))), scope, goal, predicate)
    }

    /// Returns the best of `docs`, each of which is paired with its keyword score. Looks up the boost and the ID of a
    /// document only if it can still become a hit.
    fn top_documents(
        &self,
        docs: impl Iterator<Item = (DocId, Option<f32>)>,
        scope: &SearchScope,
        goal: Goal,
        predicate: impl Fn(DocId) -> bool,
    ) -> Vec<Candidate> {
        let max_boost = self.filters.max_boost();
        let mut scores = vec![None; self.query.retrievers.len()];
        let mut top: TopK<((&str, DocId), f32)> = TopK::new(goal.limit);
        for (doc, keyword_score) in docs {
            if let Some(keywords) = &self.filters.keywords {
                scores[keywords.retriever] = keyword_score.map(whole_image_score);
            }
            for &retriever in self.filters.conditions.keys() {
                scores[retriever] = self.filters.score(retriever, doc).map(whole_image_score);
            }
            let unboosted = fusion::fuse(&self.fusion, &scores).value;
            let threshold = top.score_threshold().or(goal.min_score).unwrap_or(f32::MIN);
            if !self.meets_minimum(unboosted) || unboosted + max_boost < threshold {
                continue;
            }

            let score = unboosted + self.filters.boost(doc);
            if score >= threshold
                && predicate(doc)
                && let Some(id) = self.eligible_id(scope, doc)
            {
                top.push(((id, doc), score));
            }
        }

        let best = top.into_sorted().into_iter();
        best.map(|((id, doc), _)| self.new_candidate(doc, id)).collect()
    }
}
