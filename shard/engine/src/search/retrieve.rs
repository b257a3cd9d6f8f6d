//! The state that all steps of a search share, and the choice of the algorithm that finds its hits.
//!
//! A *retriever* finds and scores images by vector similarity, by keywords or by a filter. It is identified by its
//! position in the query. [`fusion`] combines the retrievers' scores, and the boosts are added to the result.

use std::borrow::Cow;

use bytes::Bytes;
use omma_cluster::plan::fusion::{self, Score};
use omma_cluster::plan::previous_pages::PreviousPageIds;
use omma_common::ids::FieldId;
use omma_common::limits::EXACT_ACCURACY;
use omma_common::topk::compare_by_rank;
use omma_common::vector;
use omma_index::AllowList;
use omma_index::attributes::Selection;
use omma_proto_internal::v1::retriever::Kind;
use omma_proto_internal::v1::{Fusion, GroupQuery};

use super::select::FilterResults;
use crate::error::StateError;
use crate::images::{DocId, KnnQuery, ReadSnapshot, SearchScope};

/// An upper bound on the rounding error in a sum of scores.
pub(super) const SCORE_EPSILON: f32 = 1e-5;

/// An image that a retriever has found.
#[derive(Clone)]
pub(super) struct Candidate {
    pub(super) doc: DocId,
    pub(super) id: String,
    /// The score from each retriever, in the order of the query's retrievers. Empty for an estimate.
    pub(super) scores: Vec<Option<Score>>,
    /// The fused score before boosting.
    pub(super) unboosted: Score,
    pub(super) boost: f32,
    /// Hashes of the image's group-by attribute values. Field collapsing limits the number of hits that share a hash.
    pub(super) collapse_fingerprints: Bytes,
}

impl Candidate {
    /// The score by which hits are ranked.
    pub(super) fn score(&self) -> f32 {
        self.unboosted.value + self.boost
    }

    /// Whether the score is an estimate from a vector index. Such a candidate can only become a summary.
    pub(super) fn is_estimate(&self) -> bool {
        self.scores.is_empty()
    }
}

/// Which candidates to retrieve.
#[derive(Debug, Clone, Copy)]
pub(super) struct Goal {
    /// The maximum number of candidates.
    pub(super) limit: usize,
    /// The number of top candidates that need exact scores and ranks, from 1 to `limit`.
    pub(super) exact_count: usize,
    /// See [`super::SearchOptions::min_score`].
    pub(super) min_score: Option<f32>,
}

/// How the candidates of a query are retrieved. Each algorithm has a module of the same name.
#[derive(Debug, Clone, Copy)]
pub(super) enum Algorithm {
    Nearest,
    InMemory,
    Hybrid,
}

impl Algorithm {
    /// Returns the name that traces show.
    pub(super) fn name(self) -> &'static str {
        match self {
            Self::Nearest => "nearest",
            Self::InMemory => "in_memory",
            Self::Hybrid => "hybrid",
        }
    }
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
    pub(super) fusion: Cow<'a, Fusion>,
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

    /// Returns the goal of retrieving the top `limit` candidates.
    pub(super) fn goal(&self, limit: usize) -> Goal {
        let exact_count = match &self.query.summaries {
            // With several signals, no single index can estimate a score.
            Some(summaries) if !self.is_exact() && self.fusion.signals.len() == 1 => {
                limit.min(summaries.exact_hits.max(1) as usize + self.previous_hits.count())
            }
            _ => limit,
        };
        Goal {
            limit,
            exact_count,
            min_score: None,
        }
    }

    pub(super) fn algorithm(&self) -> Algorithm {
        if self.filters.doc_values.is_none() {
            Algorithm::Nearest
        } else if self.vector_fields().next().is_none() {
            Algorithm::InMemory
        } else {
            Algorithm::Hybrid
        }
    }

    /// Returns the images in `scope` with the highest scores, best first.
    pub(super) fn top_candidates(&self, scope: &SearchScope, goal: Goal) -> Result<Vec<Candidate>, StateError> {
        let mut candidates = match self.algorithm() {
            _ if goal.limit == 0 => Vec::new(),
            Algorithm::Nearest => self.search_nearest(scope, goal)?,
            Algorithm::InMemory => self.search_in_memory(scope, goal),
            Algorithm::Hybrid => self.search_hybrid(scope, goal)?,
        };

        let min_score = goal.min_score.unwrap_or(f32::MIN);
        candidates.retain(|candidate| self.meets_minimum(candidate.unboosted.value) && candidate.score() >= min_score);
        sort(&mut candidates);
        candidates.truncate(goal.limit);
        Ok(candidates)
    }

    pub(super) fn accuracy(&self) -> f32 {
        self.query.accuracy.unwrap_or(1.0)
    }

    pub(super) fn is_exact(&self) -> bool {
        self.accuracy() >= EXACT_ACCURACY
    }

    /// Whether an unboosted score reaches the query's minimum.
    pub(super) fn meets_minimum(&self, unboosted: f32) -> bool {
        self.query.min_unboosted_score.is_none_or(|min| unboosted >= min)
    }

    /// Returns the query for the top `k` images of a retriever, or `None` if it is not a k-NN retriever.
    pub(super) fn knn_query(&self, retriever: usize, k: usize) -> Option<KnnQuery<'_>> {
        let (field, embedding) = self.knn.get(retriever)?.as_ref()?;
        Some(KnnQuery {
            field: *field,
            embedding,
            k,
            min_score: f32::MIN,
            accuracy: self.accuracy(),
        })
    }

    /// Iterates over the retrievers that are inputs of signals.
    pub(super) fn signal_retrievers(&self) -> impl Iterator<Item = usize> {
        let inputs = self.fusion.signals.iter().flat_map(|signal| &signal.inputs);
        inputs.map(|input| input.retriever as usize)
    }

    /// Iterates over the vector fields that contribute to the fused score.
    pub(super) fn vector_fields(&self) -> impl Iterator<Item = FieldId> {
        self.signal_retrievers()
            .filter_map(|retriever| self.knn.get(retriever)?.as_ref())
            .map(|(field, _)| *field)
    }

    /// The images that satisfy the soft constraint, if the query has one.
    pub(super) fn preferred_images(&self) -> Option<&'a Selection> {
        self.filters.conditions.get(&(self.fusion.soft_constraint? as usize))
    }

    /// Looks up a document's image ID in memory. Returns `None` if it is outside `scope` or the requested hash slots.
    pub(super) fn eligible_id(&self, scope: &SearchScope, doc: DocId) -> Option<&'a str> {
        if scope.excluded_docs.contains(&doc) || !self.filters.allow_list(scope)?.contains(doc) {
            return None;
        }
        let id = self.filters.doc_values.as_ref()?.id(doc)?;
        self.snapshot.is_in_requested_slots(id).then_some(id)
    }

    /// Creates a candidate with all parts of its score that need no vectors.
    pub(super) fn new_candidate(&self, doc: DocId, id: &str) -> Candidate {
        let scores: Vec<_> = (0..self.knn.len())
            .map(|retriever| self.filters.score(retriever, doc).map(whole_image_score))
            .collect();
        Candidate {
            doc,
            id: id.to_owned(),
            unboosted: fusion::fuse(&self.fusion, &scores),
            scores,
            boost: self.filters.boost(doc),
            collapse_fingerprints: Bytes::new(),
        }
    }

    /// Computes the candidates' missing scores for the k-NN retrievers among `retrievers`, and then their fused scores.
    pub(super) fn score_and_fuse(
        &self,
        candidates: &mut [Candidate],
        retrievers: impl Iterator<Item = usize>,
    ) -> Result<(), StateError> {
        for retriever in retrievers {
            let Some(Some((field, embedding))) = self.knn.get(retriever) else {
                continue;
            };
            let unscored: Vec<_> = candidates
                .iter_mut()
                .filter(|candidate| candidate.scores[retriever].is_none())
                .collect();
            let docs: Vec<_> = unscored.iter().map(|candidate| candidate.doc).collect();
            let scores = self.snapshot.score_documents(*field, embedding, &docs)?;
            for (candidate, score) in unscored.into_iter().zip(scores) {
                candidate.scores[retriever] = score;
            }
        }

        for candidate in candidates {
            candidate.unboosted = fusion::fuse(&self.fusion, &candidate.scores);
        }
        Ok(())
    }
}

pub(super) fn whole_image_score(value: f32) -> Score {
    Score { value, region: None }
}

/// Sorts by descending score, and breaks ties by ID.
pub(super) fn sort(candidates: &mut [Candidate]) {
    candidates.sort_by(|a, b| compare_by_rank(a.score(), &a.id, b.score(), &b.id));
}
