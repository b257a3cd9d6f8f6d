//! The plan of a search, and the interface of its stages.
//!
//! Each shard group runs the plan's retrievers, which score images by vector similarity, keywords or a filter, and
//! fuses their scores. The coordinator merges the hits of all groups, and passes them through the stages, which are
//! post-processing steps that rerank or drop hits.

use std::collections::{HashMap, HashSet};
use std::time::Duration;

use futures::future::BoxFuture;
use omma_cluster::plan::by_rank;
use omma_common::error::ApiError;
use omma_common::ids::FieldId;
use omma_proto::v1::{Filter, Moment, ParsedQuery, SearchStep, SearchTimings};
use omma_proto_internal::v1::retriever::Kind;
use omma_proto_internal::v1::{GetKeptCopiesRequest, GroupHit, GroupQuery, Knn, ScoreScale, Signal};
use omma_validate::ResultSetOptions;

use super::report::FanOutReport;
use super::stages::{MergeMoments, QueryStages};
use super::statistics::QueryStatistics;
use super::steps::Steps;
use super::{PageToken, SearchOptions, boosts, keywords};
use crate::router::{GroupReader, ScatterRequest};

/// Everything that is needed to execute one query.
#[derive(Debug, Default)]
pub(crate) struct Plan {
    /// The part that each shard group evaluates. The executor sets `limit` and `excluded` from a [`Retrieval`].
    pub(crate) query: GroupQuery,
    /// The stages that process the merged hits, in order.
    pub(super) stages: Vec<Box<dyn Stage>>,
    /// The maximum number of hits in the response. With 0, no group is queried.
    pub(super) k: usize,
    /// Converts model-specific scores to a relevance from 0 to 1. `None` if the model is not calibrated for the query.
    pub(crate) scale: Option<ScoreScale>,
    /// Whether the plan has a keyword bonus, and nearly all images have a text. See [`super::match_threshold`].
    pub(crate) has_complete_text: bool,
    /// The words of the query that the model does not know.
    pub(crate) unknown_words: Vec<String>,
    /// The date ("in 2019") and the negation ("without a hat") that were parsed from the query text.
    pub(crate) parsed_query: Option<ParsedQuery>,
    /// The number of boosts at the end of `query.boosts` that follow from the query text. See [`super::text_boosts`].
    pub(super) text_boost_count: usize,
    /// The BM25 statistics with which the keywords are scored, for the token of the next page.
    pub(super) keyword_statistics: Option<Box<QueryStatistics>>,
    /// Why no model could encode the query text. The search fails with this error unless keyword search finds
    /// something.
    pub(super) encoding_error: Option<ApiError>,
    /// The timings of the query image or text that took longest to encode.
    pub(super) timings: SearchTimings,
    /// The planning steps other than encoding, for `Query.explain`.
    pub(super) steps: Vec<SearchStep>,
    /// Set if the requested page needs a total, facets or sorting.
    pub(super) result_set: Option<Box<ResultSetPlan>>,
    /// Set if the query asks for moments. If the ordinary search finds a video frame, it is repeated with this plan.
    pub(super) moments: Option<Box<ResultSetPlan>>,
}

impl Plan {
    /// A placeholder for `query.limit`, which the executor sets for each retrieval.
    pub(super) const UNSET_LIMIT: usize = 0;

    /// Makes the plan return the page that starts at `token`.
    pub(crate) fn start_at(&mut self, token: &PageToken) {
        self.query.previous_pages.clone_from(&token.previous_pages);
        boosts::set_default_origin(&mut self.query.boosts, token.decay_origin.unwrap_or_default());

        // Only the first page has a total and facets, so later pages need the result set only for sorting.
        let is_sorted = self
            .result_set
            .as_ref()
            .is_some_and(|set| set.options.order_by.is_some());
        if token.previous_pages.is_some() && !is_sorted {
            self.result_set = None;
        }
    }

    /// Returns the query's filter, and the filters of its boosts.
    pub(crate) fn filters(&self) -> impl Iterator<Item = &Filter> {
        let boost_filters = self.query.boosts.iter().filter_map(|boost| boost.filter.as_ref());
        self.query.filter.iter().chain(boost_filters)
    }

    /// Returns the maximum size of the result set, or 0 if the plan has none.
    pub(crate) fn max_total(&self) -> usize {
        let set_plan = self.result_set.as_ref().or(self.moments.as_ref());
        set_plan.map_or(0, |set| set.options.max_total)
    }

    /// Returns the steps that ran while the plan was built.
    pub(super) fn planning_steps(&self) -> Vec<SearchStep> {
        let encode = self.timings.encode.map(|duration| SearchStep {
            name: "encode".to_owned(),
            duration: Some(duration),
            ..SearchStep::default()
        });
        encode.into_iter().chain(self.steps.iter().cloned()).collect()
    }

    /// Returns how many hits must be retrieved, so that the last stage can output `k` hits.
    pub(super) fn candidate_count(&self) -> usize {
        self.stages
            .iter()
            .rev()
            .fold(self.k, |output_count, stage| stage.candidate_count(output_count))
    }

    pub(super) fn first_retrieval(&self) -> Retrieval {
        Retrieval {
            limit: self.candidate_count(),
            excluded: None,
        }
    }

    /// Returns the retriever at `position`, if it is a k-NN retriever.
    pub(super) fn knn(&self, position: u32) -> Option<&Knn> {
        match &self.query.retrievers.get(position as usize)?.kind {
            Some(Kind::Knn(knn)) => Some(knn),
            _ => None,
        }
    }

    /// Returns each signal (a weighted term of the fused score), with the k-NN retriever of its vector field.
    pub(crate) fn vector_signals(&self) -> impl Iterator<Item = (&Signal, &Knn)> {
        let signals = self.query.fusion.iter().flat_map(|fusion| &fusion.signals);
        signals.filter_map(|signal| Some((signal, self.knn(signal.inputs.first()?.retriever)?)))
    }

    /// Returns the keywords and the vector fields that this plan searches. Together with the filter, they are the
    /// conditions that decide whether the search can find an image.
    ///
    /// Deduplication keeps one copy of an image visible (the kept copy), and marks the other copies as hidden. A search
    /// only drops a hidden copy if the kept copy meets these conditions, and can thus be returned instead.
    pub(super) fn kept_copy_requirements(&self) -> GetKeptCopiesRequest {
        GetKeptCopiesRequest {
            keywords: keywords::from_plan(self).cloned(),
            excluded_keywords: self.query.excluded_keywords.clone(),
            required_keywords: self.query.required_keywords.clone(),
            field_ids: self.vector_signals().map(|(_, knn)| knn.field_id).collect(),
            ..Default::default()
        }
    }

    /// Returns the condition that ranks matching images above others, if the plan has one.
    pub(crate) fn soft_constraint(&self) -> Option<&Filter> {
        let position = self.query.fusion.as_ref()?.soft_constraint?;
        match &self.query.retrievers.get(position as usize)?.kind {
            Some(Kind::Condition(filter)) => Some(filter),
            _ => None,
        }
    }
}

/// The part of a plan that computes the total, facets and sort order. See [`super::result_set`].
#[derive(Debug)]
pub(super) struct ResultSetPlan {
    pub(super) options: ResultSetOptions,
    /// The plan's stages. Some decide which hits belong to the result set, and others only reorder a page.
    pub(super) stages: QueryStages,
    /// Turns the frames of the result set into moments before it is counted and sorted.
    pub(super) merge_moments: Option<MergeMoments>,
}

/// One evaluation of a plan's query by all shard groups.
#[derive(Debug, Clone, Default, PartialEq)]
pub(super) struct Retrieval {
    /// The maximum number of merged hits.
    pub(super) limit: usize,
    /// Images that satisfy this filter are left out.
    pub(super) excluded: Option<Filter>,
}

/// A step after the merge that reorders or drops hits. Stages never change scores.
pub(super) trait Stage: std::fmt::Debug + Send + Sync {
    /// The stage's name in `SearchResponse.steps`.
    fn name(&self) -> &'static str;

    /// Returns how many hits the stage needs in order to output `output_count` hits.
    fn candidate_count(&self, output_count: usize) -> usize {
        output_count
    }

    /// The fields whose values the stage reads from [`GroupHit::values`].
    fn field_ids(&self) -> &[FieldId] {
        &[]
    }

    fn run<'a>(&'a self, context: &'a mut StageContext<'_>, ranking: &'a mut Ranking) -> StageRun<'a>;
}

/// A running [`Stage`].
pub(super) type StageRun<'a> = BoxFuture<'a, Result<StageOutcome, ApiError>>;

/// What the executor does after a stage.
#[derive(Debug)]
pub(super) enum StageOutcome {
    /// Continue with the next stage.
    Done,
    /// The hits do not suffice. Replace them with those of this retrieval, and start again with the first stage.
    Retrieve(Retrieval),
}

/// The search in which a stage runs.
pub(super) struct StageContext<'a> {
    pub(super) reader: GroupReader<'a>,
    pub(super) options: SearchOptions<'a>,
    pub(super) plan: &'a Plan,
    /// The number of retrievals so far, starting at 1.
    pub(super) retrieval_number: usize,
    pub(super) report: &'a mut FanOutReport,
}

impl StageContext<'_> {
    /// Sends `request` to all shard groups, and returns their responses. A group that fails is reported to the client
    /// in `SearchResponse.coverage`.
    ///
    /// # Errors
    /// Fails if a group fails and the search does not allow partial results.
    pub(super) async fn fan_out<R: ScatterRequest>(&mut self, request: &R) -> Result<Vec<R::Response>, ApiError> {
        let context = self.options.fan_out_context(self.reader.context);
        let reader = GroupReader {
            context: &context,
            ..self.reader
        };
        let results = reader.scatter(request, self.options.allow_partial).await?;
        self.report.record(results)
    }
}

/// The hits of one query, as they pass through the stages.
#[derive(Debug, Default)]
pub(super) struct Ranking {
    /// The hits, best first.
    pub(super) hits: Vec<GroupHit>,
    /// Whether the retrieval reached its limit, so that more images may match.
    pub(super) reached_limit: bool,
    /// Images that rank high for a single retriever, but not by fused score. A stage may promote them to hits.
    pub(super) extra_candidates: Vec<GroupHit>,
    /// The IDs of the hits that passed geometric verification: a comparison of pixels found the query image in them.
    pub(super) verified_ids: HashSet<String>,
    /// The moments (runs of matching video frames), by the ID of their best frame.
    pub(super) moments: HashMap<String, Moment>,
    /// The time that geometric verification took, if it ran.
    pub(super) rerank_time: Option<Duration>,
    /// The steps of the retrieval, for `Query.explain`.
    pub(super) steps: Steps,
}

impl Ranking {
    /// Sorts the hits by score, except that verified hits come before all others.
    pub(super) fn sort_verified_first(&mut self) {
        let is_verified = |hit: &GroupHit| self.verified_ids.contains(&hit.id);
        self.hits
            .sort_by(|a, b| is_verified(b).cmp(&is_verified(a)).then_with(|| by_rank(a, b)));
    }

    /// Returns the IDs of the first `limit` hits.
    pub(super) fn top_ids(&self, limit: usize) -> Vec<String> {
        self.hits.iter().take(limit).map(|hit| hit.id.clone()).collect()
    }
}
