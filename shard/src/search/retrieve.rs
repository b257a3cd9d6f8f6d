//! Runs the retrievers of a query, and fuses their scores. A *retriever* finds and scores images by vector similarity,
//! by keywords or by a filter. It is identified by its position in the query.
//!
//! The fused score is a weighted sum of *signals*. A signal takes its score from one or more retrievers, its *inputs*:
//! for example, one that searches the embeddings of whole images, and one that searches those of image regions. Every
//! signal contributes its top candidates, and every candidate is then scored by all signals. A hit must therefore rank
//! high for at least one signal.
//!
//! A *boost* is a soft filter: it lowers the scores of the images that do not match it.
//!
//! In a hybrid search, keyword matches get a bonus. The images with the same keyword score form a *tier*, and each tier
//! is searched separately.

use std::borrow::Cow;
use std::collections::{BTreeMap, BTreeSet};

use bytes::Bytes;
use omma_common::ids::FieldId;
use omma_common::plan::fusion::{self, Score};
use omma_common::plan::previous_pages::PreviousPageIds;
use omma_common::topk::compare_by_rank;
use omma_common::vector;
use omma_proto::internal::v1::retriever::Kind;
use omma_proto::internal::v1::{Bonus, Fusion, GroupQuery, Signal};

use super::select::FilterResults;
use crate::group::state_machine::StateError;
use crate::images::{DocId, KnnQuery, ReadSnapshot, SearchScope};

/// If there are several signals, each one retrieves twice the number of requested hits plus this many candidates.
const EXTRA_CANDIDATES: usize = 64;
/// An upper bound on the rounding error in a sum of scores.
const SCORE_EPSILON: f32 = 1e-4;

/// An image that a retriever has found.
pub(super) struct Candidate {
    pub(super) doc: DocId,
    pub(super) id: String,
    /// The score from each retriever, in the order of the query's retrievers.
    pub(super) scores: Vec<Option<Score>>,
    pub(super) fused: Score,
    /// Hashes of the image's group-by attribute values. Field collapsing limits the number of hits that share a hash.
    pub(super) collapse_fingerprints: Bytes,
}

/// The execution of one query on one snapshot.
pub(super) struct Search<'a> {
    pub(super) snapshot: &'a ReadSnapshot,
    pub(super) filters: &'a FilterResults,
    /// The hits of previous pages.
    pub(super) previous_hits: PreviousPageIds,
    /// The number of top images to retrieve: the size of this page plus the hits of previous pages.
    pub(super) offset_plus_limit: usize,
    pub(super) query: &'a GroupQuery,
    fusion: Cow<'a, Fusion>,
    /// The field and the query embedding of each k-NN retriever, or `None` for other retrievers.
    knn: Vec<Option<(FieldId, Vec<f32>)>>,
}

impl<'a> Search<'a> {
    pub(super) fn new(snapshot: &'a ReadSnapshot, query: &'a GroupQuery, filters: &'a FilterResults) -> Self {
        let knn = query.retrievers.iter().map(|retriever| match &retriever.kind {
            Some(Kind::Knn(knn)) => Some((knn.field_id, vector::from_bytes(&knn.embedding).unwrap_or_default())),
            _ => None,
        });
        let fusion = query.fusion.as_ref().map(Cow::Borrowed).unwrap_or_default();
        let previous_hits = PreviousPageIds::new(query.previous_pages.as_ref());
        Self {
            snapshot,
            filters,
            offset_plus_limit: query.limit as usize + previous_hits.count(),
            previous_hits,
            query,
            fusion,
            knn: knn.collect(),
        }
    }

    /// Returns the first `limit` candidates that were not on a previous page.
    pub(super) fn next_page(&self, candidates: Vec<Candidate>, limit: u32) -> Vec<Candidate> {
        candidates
            .into_iter()
            .filter(|candidate| !self.previous_hits.contains(&candidate.id))
            .take(limit as usize)
            .collect()
    }

    /// Returns the `limit` images in `scope` with the highest fused scores, best first.
    pub(super) fn top_candidates(&self, scope: &SearchScope, limit: usize) -> Result<Vec<Candidate>, StateError> {
        self.top_candidates_above(scope, limit, None)
    }

    /// Like [`Self::top_candidates`], but omits images that score below `min_score`.
    pub(super) fn top_candidates_above(
        &self,
        scope: &SearchScope,
        limit: usize,
        min_score: Option<f32>,
    ) -> Result<Vec<Candidate>, StateError> {
        let mut candidates = match self.fusion.bonus {
            Some(bonus) => self.search_hybrid(bonus, scope, limit, min_score)?,
            // A boost never raises a score, so the signals alone must reach `min_score`.
            None => self.search_signals(scope, limit, min_score.map(|min_score| min_score - SCORE_EPSILON))?,
        };
        candidates.truncate(limit);
        candidates.retain(|candidate| min_score.is_none_or(|min_score| candidate.fused.value >= min_score));
        Ok(candidates)
    }

    /// Returns at least the top `limit` images of a hybrid search, best first.
    fn search_hybrid(
        &self,
        bonus: Bonus,
        scope: &SearchScope,
        limit: usize,
        min_score: Option<f32>,
    ) -> Result<Vec<Candidate>, StateError> {
        let retriever = bonus.retriever as usize;
        // The score that a new candidate must reach to enter the top `limit`.
        let threshold = |candidates: &[Candidate]| {
            let last_hit_score = candidates.get(limit.max(1) - 1).map(|last| last.fused.value);
            [last_hit_score, min_score].into_iter().flatten().reduce(f32::max)
        };

        let mut tiers = self.filters.tiers(scope, retriever).peekable();
        let mut candidates = match tiers.next() {
            Some((keyword_score, tier)) => self.search_tier(retriever, keyword_score, &tier, limit)?,
            None => Vec::new(),
        };

        // Next, search all images by their signals. An image outside the top tier gets at most the bonus of the second
        // tier, so its signals must make up the rest of the threshold. That minimum prunes the search, but is only used
        // if it exceeds the baseline, the typical score of an unrelated image.
        let next_keyword_score = tiers.peek().map_or(0.0, |(score, _)| *score);
        let baseline: f32 = self
            .fusion
            .signals
            .iter()
            .map(|signal| signal.weight * signal.baseline)
            .sum();
        let min_signal_score = threshold(&candidates)
            .map(|score| score - bonus.weight * next_keyword_score - SCORE_EPSILON)
            .filter(|score| *score > baseline);
        let signal_hits = self.search_signals(scope, limit, min_signal_score)?;
        // The signal score is the fused score without the keyword bonus. Missing scores default to the baselines.
        let signal_score = |scores: &[Option<Score>]| fusion::score_without_bonus(&self.fusion, scores).value;
        let max_signal_score = signal_hits
            .iter()
            .map(|candidate| signal_score(&candidate.scores))
            .fold(signal_score(&[]), f32::max);
        merge(&mut candidates, signal_hits);

        // Search the remaining tiers, until even the best signal score plus a tier's bonus cannot reach the threshold.
        for (keyword_score, tier) in tiers {
            let upper_bound = fusion::add_keyword_bonus(&self.fusion, max_signal_score, keyword_score);
            if threshold(&candidates).is_some_and(|score| score > upper_bound) {
                break;
            }
            merge(
                &mut candidates,
                self.search_tier(retriever, keyword_score, &tier, limit)?,
            );
        }
        Ok(candidates)
    }

    /// Returns at least the top `limit` images of a tier, best first. `retriever` gives all of them `keyword_score`.
    fn search_tier(
        &self,
        retriever: usize,
        keyword_score: f32,
        tier: &SearchScope,
        limit: usize,
    ) -> Result<Vec<Candidate>, StateError> {
        let mut candidates = self.search_signals(tier, limit, None)?;
        if candidates.len() < limit {
            // The vector search ran out of images, so any other images in the tier have no embedding. They match the
            // keywords, and must still be returned.
            let is_new = |doc| candidates.iter().all(|candidate| candidate.doc != doc);
            let mut keyword_hits = self.first_by_id(retriever, keyword_score, tier, limit, is_new)?;
            for candidate in &mut keyword_hits {
                candidate.fused = fusion::fuse(&self.fusion, &candidate.scores);
            }
            merge(&mut candidates, keyword_hits);
        }
        Ok(candidates)
    }

    /// Returns at least the top `limit` images in `scope` according to the signals, sorted by their full fused score.
    /// Images whose signals score below `min_score` may be omitted.
    fn search_signals(
        &self,
        scope: &SearchScope,
        limit: usize,
        min_score: Option<f32>,
    ) -> Result<Vec<Candidate>, StateError> {
        let signals = &self.fusion.signals;
        let boost = self.fusion.boost.map(|boost| boost as usize);
        // `min_score` implies a minimum for a signal only if the query has a single signal. With several signals, a
        // high score in one could compensate for a low score in another.
        let min_signal_score = |signal: &Signal| {
            min_score
                .filter(|_| signals.len() == 1)
                .map(|score| score / signal.weight)
        };
        let candidate_limit = if signals.len() > 1 {
            2 * limit + EXTRA_CANDIDATES
        } else {
            limit
        };

        // Also search the images that match the boost's filter on their own. Otherwise, equally similar images that do
        // not match it could take up all candidates.
        let boosted_scope = boost
            .and_then(|boost| self.filters.tiers(scope, boost).next())
            .map(|(_, boosted_scope)| boosted_scope);
        let mut candidates_by_doc = BTreeMap::new();
        for scope in std::iter::once(scope).chain(&boosted_scope) {
            for signal in signals {
                self.collect_signal(
                    signal,
                    scope,
                    candidate_limit,
                    min_signal_score(signal),
                    &mut candidates_by_doc,
                )?;
            }
        }

        // So far, a candidate only has scores from the retrievers that found it. It still needs the scores for the
        // boost, for the keyword bonus and, if there are several signals, for the inputs of all signals.
        let inputs = signals
            .iter()
            .flat_map(|signal| &signal.inputs)
            .map(|input| input.retriever as usize);
        let bonus = self.fusion.bonus.map(|bonus| bonus.retriever as usize);
        let retrievers_to_score: Vec<_> = inputs.filter(|_| signals.len() > 1).chain(boost).chain(bonus).collect();
        let mut candidates = candidates_by_doc
            .into_values()
            .map(|candidate| self.score_and_fuse(candidate, &retrievers_to_score))
            .collect::<Result<Vec<_>, _>>()?;
        sort(&mut candidates);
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
                min_score = Some(fusion::to_signal_score(signal, input, last.fused.value));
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

        let retrievers: Vec<usize> = (0..self.query.retrievers.len()).collect();
        candidates_by_doc
            .into_values()
            .map(|candidate| self.score_and_fuse(candidate, &retrievers))
            .collect()
    }

    /// Returns the top `k` images of one retriever, best first. Their fused score is set to the retriever's score.
    fn retrieve(
        &self,
        retriever: usize,
        scope: &SearchScope,
        k: usize,
        min_score: f32,
    ) -> Result<Vec<Candidate>, StateError> {
        if let Some(Some((field, embedding))) = self.knn.get(retriever) {
            let query = KnnQuery {
                field: *field,
                embedding,
                k,
                min_score,
                accuracy: self.query.accuracy.unwrap_or(1.0),
            };
            let nearest = self.snapshot.search_nearest(query, scope)?.into_iter();
            return Ok(nearest
                .map(|neighbor| self.new_candidate(retriever, neighbor.doc, neighbor.record.id.clone(), neighbor.score))
                .collect());
        }

        let mut candidates = Vec::new();
        let mut tiers = self.filters.tiers(scope, retriever);
        while candidates.len() < k
            && let Some((score, tier)) = tiers.next()
        {
            candidates.extend(self.first_by_id(retriever, score, &tier, k - candidates.len(), |_| true)?);
        }
        Ok(candidates)
    }

    /// Returns the first `k` images of a tier that satisfy `predicate`. They all have the same score, so they are
    /// ranked by ID.
    fn first_by_id(
        &self,
        retriever: usize,
        value: f32,
        tier: &SearchScope,
        k: usize,
        predicate: impl Fn(DocId) -> bool,
    ) -> Result<Vec<Candidate>, StateError> {
        let predicate = |doc| predicate(doc) && !tier.excluded_docs.contains(&doc);
        let docs = tier
            .allowed
            .iter()
            .flat_map(|allowed| self.snapshot.first_by_id(allowed, k, predicate));

        let mut candidates = Vec::new();
        for doc in docs {
            if let Some(id) = self.snapshot.image_id(doc)? {
                candidates.push(self.new_candidate(retriever, doc, id, Score { value, region: None }));
            }
        }
        Ok(candidates)
    }

    fn new_candidate(&self, retriever: usize, doc: DocId, id: String, score: Score) -> Candidate {
        let scores = (0..self.knn.len())
            .map(|other| (other == retriever).then_some(score))
            .collect();
        Candidate {
            doc,
            id,
            scores,
            fused: score,
            collapse_fingerprints: Bytes::new(),
        }
    }

    /// Computes the candidate's missing scores for `retrievers`, and then its fused score.
    fn score_and_fuse(&self, mut candidate: Candidate, retrievers: &[usize]) -> Result<Candidate, StateError> {
        for &retriever in retrievers {
            let Some(score @ None) = candidate.scores.get_mut(retriever) else {
                continue;
            };
            *score = match &self.knn[retriever] {
                Some((field, embedding)) => self.snapshot.score_document(*field, embedding, candidate.doc)?,
                None => self
                    .filters
                    .score(retriever, candidate.doc)
                    .map(|value| Score { value, region: None }),
            };
        }
        Ok(Candidate {
            fused: fusion::fuse(&self.fusion, &candidate.scores),
            ..candidate
        })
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

/// Adds `additions` to `candidates`, sorts them, and keeps only the best entry for each image.
fn merge(candidates: &mut Vec<Candidate>, additions: Vec<Candidate>) {
    candidates.extend(additions);
    sort(candidates);
    let mut seen_docs = BTreeSet::new();
    candidates.retain(|candidate| seen_docs.insert(candidate.doc));
}

/// Sorts by descending fused score, and breaks ties by ID.
pub(super) fn sort(candidates: &mut [Candidate]) {
    candidates.sort_by(|a, b| compare_by_rank(a.fused.value, &a.id, b.fused.value, &b.id));
}
