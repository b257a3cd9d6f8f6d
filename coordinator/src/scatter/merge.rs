//! What a search asks for, and how the groups' answers are merged.

use std::collections::BTreeMap;
use std::time::{Duration, Instant};

use omma_common::error::ApiError;
use omma_common::ids::{GroupId, VectorId};
use omma_proto::internal::v1::{GroupHit, GroupHitsBy, GroupQuery, ScoreScale, SearchGroupResponse, VectorQuery};
use omma_proto::v1::{Filter, GroupBy, Hit, SearchResponse, SearchTimings};

use super::best_hits::BestHits;
use super::coverage::{accept, coverage};
use super::freshness::Freshness;
use super::relevance::relevance;
use crate::metrics::PARTIAL;

/// A query whose embeddings are known.
#[derive(Debug, Clone, Default)]
pub(crate) struct EncodedQuery {
    pub(crate) vectors: Vec<VectorQuery>,
    /// The names of these vectors.
    pub(crate) names: Vec<String>,
    /// What its scores mean, if that is known.
    pub(crate) scale: Option<ScoreScale>,
    /// Timings of the part that took longest to encode.
    pub(crate) timings: SearchTimings,
    pub(crate) unknown_words: Vec<String>,
    /// The query's own images, which are not hits.
    pub(crate) without: Vec<String>,
    /// Images that satisfy it rank higher.
    pub(crate) preferred: Option<Filter>,
    pub(crate) filter: Option<Filter>,
    /// Most hits.
    pub(crate) k: usize,
    /// The lowest score of a hit.
    pub(crate) min_score: Option<f32>,
    /// Factor for the candidates that an index keeps; 1 if `None`.
    pub(crate) accuracy: Option<f32>,
    /// The limit of hits per value of an attribute.
    pub(crate) by: Option<GroupBy>,
    pub(crate) include_hidden: bool,
    /// That of its only picture, if its hits may get a second look; else empty.
    pub(crate) thumbnail: bytes::Bytes,
    /// See `Query.diversity`.
    pub(crate) diversity: f32,
    /// It is a part of a picture.
    pub(crate) has_box: bool,
}

impl EncodedQuery {
    /// The query as the groups get it.
    pub(crate) fn for_groups(&self) -> GroupQuery {
        let (vectors, filter) = (self.vectors.clone(), self.filter.clone());
        GroupQuery {
            vectors,
            k: self.group_k(),
            filter,
            group_by: self.group_by(),
            accuracy: self.accuracy,
            include_hidden: self.include_hidden,
        }
    }

    /// Hits to request from each group: more if some will be dropped.
    pub(crate) fn group_k(&self) -> u32 {
        let dropped = if self.by.is_some() { 0 } else { self.without.len() };
        (self.k + dropped) as u32
    }

    /// The limit of hits per value. The groups must apply `without` themselves, because excluded images would use up
    /// the limit.
    pub(crate) fn group_by(&self) -> Option<GroupHitsBy> {
        let GroupBy { attribute, max_hits } = self.by.clone()?;
        Some(GroupHitsBy { attribute, max_hits, without: self.without.clone() })
    }
}

/// What a search request asks for besides its queries.
#[derive(Debug)]
pub(crate) struct RequestOptions {
    pub(crate) begun: Instant,
    pub(crate) freshness: Freshness,
    pub(crate) allow_partial: bool,
    pub(crate) include_attributes: bool,
}

/// The answer of each group, or why there is none.
pub(crate) type Answers<T> = Vec<(GroupId, Result<T, ApiError>)>;

/// Merges the groups' answers to the queries of one request. A query that limits its hits per value may need several
/// rounds of answers; all others need one.
pub(crate) struct Merge<'a> {
    options: &'a RequestOptions,
    queries: Vec<(&'a EncodedQuery, BestHits<'a>)>,
    /// Most groups that were asked in one round.
    asked: usize,
    /// The groups that did not answer in some round.
    failures: Vec<(GroupId, ApiError)>,
    /// Number of images that lack each vector, in the latest round.
    unseen: BTreeMap<VectorId, u64>,
    /// Time that the merge itself has taken.
    merging: Duration,
}

impl<'a> Merge<'a> {
    pub(crate) fn new(queries: &'a [EncodedQuery], options: &'a RequestOptions) -> Self {
        let queries = queries.iter().map(|query| (query, BestHits::new(query))).collect();
        Self { options, queries, asked: 0, failures: Vec::new(), unseen: BTreeMap::new(), merging: Duration::ZERO }
    }

    /// The queries to send to all groups in the next round; none once all hits are known.
    pub(crate) fn next_round(&self) -> Vec<EncodedQuery> {
        self.queries.iter().flat_map(|(_, best)| best.next_queries()).collect()
    }

    /// Adds the answers to [`Merge::next_round`], if there are enough.
    pub(crate) fn add(&mut self, answers: Answers<SearchGroupResponse>) -> Result<(), ApiError> {
        let (begun, asked) = (Instant::now(), answers.len());
        let (mut failures, mut partials) = (Vec::new(), Vec::new());
        self.unseen.clear();
        for (group, answer) in answers {
            match answer {
                Ok(answer) => {
                    answer
                        .unseen_counts
                        .into_iter()
                        .for_each(|(id, count)| *self.unseen.entry(id).or_default() += count);
                    partials.push(answer.hits.into_iter());
                }
                Err(error) => failures.push((group, error)),
            }
        }
        if self.failures.is_empty() && !failures.is_empty() {
            PARTIAL.inc();
        }
        accept(asked, &failures, self.options.allow_partial)?;
        self.queries.iter_mut().for_each(|(_, best)| best.add(&mut partials));
        failures.retain(|(group, _)| self.failures.iter().all(|(known, _)| known != group));
        self.failures.extend(failures);
        self.asked = self.asked.max(asked).max(self.failures.len());
        self.merging += begun.elapsed();
        Ok(())
    }

    /// The response to each query. `searching` is the time of all rounds, including their merge.
    pub(crate) fn into_responses(self, searching: Duration) -> Vec<SearchResponse> {
        let coverage = coverage(self.asked, &self.failures);
        let responses = self.queries.into_iter().map(|(query, best)| {
            let hit = |GroupHit { id, score, attributes, r#box }| {
                let mut attributes = if self.options.include_attributes { attributes } else { BTreeMap::new() };
                omma_common::duplicates::marks::split(&mut attributes);
                let file_attributes = omma_common::file_attributes::split(&mut attributes);
                Hit {
                    id,
                    score,
                    relevance: query.scale.map(|scale| relevance(scale, score)),
                    attributes,
                    file_attributes,
                    r#box,
                    ..Hit::default()
                }
            };
            let hits = best.into_sorted().into_iter().map(hit).collect();
            let timings = SearchTimings {
                total: self.options.begun.elapsed().try_into().ok(),
                encode: Some(query.timings.encode.unwrap_or_default()),
                fan_out: searching.saturating_sub(self.merging).try_into().ok(),
                merge: self.merging.try_into().ok(),
                ..query.timings
            };
            let (coverage, unknown_words) = (Some(coverage.clone()), query.unknown_words.clone());
            let unseen = |id: fn(&VectorQuery) -> VectorId| {
                query.vectors.iter().filter_map(|vector| self.unseen.get(&id(vector)).copied()).max().unwrap_or(0)
            };
            SearchResponse {
                hits,
                coverage,
                timings: Some(timings),
                unknown_words,
                vectors: query.names.clone(),
                unseen_count: unseen(|vector| vector.vector_id),
                without_regions_count: unseen(|vector| vector.regions_id),
                ..Default::default()
            }
        });
        responses.collect()
    }
}
