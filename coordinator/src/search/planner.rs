//! Validates a query and compiles it into a plan.
//!
//! A query's targets are the weighted images, texts or embeddings to search with. A plan consists of retrievers, which
//! find and score images on each shard group, and of stages, which rerank or drop the merged hits on the coordinator.
//! A hit's relevance is its score, calibrated to the range from 0 to 1.

use omma_cluster::duplicates;
use omma_common::error::{ApiError, Reason};
use omma_common::filter::all_of;
use omma_proto::v1 as pb;
use omma_proto::v1::weighted_target::Target;
use omma_proto_internal::v1::{Collapse, GroupQuery};
use omma_validate as validate;
use omma_validate::{QueryTarget, ResultSetOptions, filter};
use prost::Message;

use super::hybrid::{self, HybridPlan};
use super::inputs::QueryInputs;
use super::plan::ResultSetPlan;
use super::stages::{Diversify, DropHidden, MergeMoments, QueryStages, Verify};
use super::statistics::StatisticsSource;
use super::{PageToken, Plan, SearchOptions, Threshold, boosts, keywords, plan_subscription};
use crate::reads::hidden;
use crate::router::GroupReader;

/// The minimum relevance of a result set if the query sets no minimum. Vector search gives every image a score, so
/// without a minimum, totals and facets would mostly count unrelated images. A search without a semantic part
/// returns only matches, so it needs no minimum.
const DEFAULT_RESULT_SET_RELEVANCE: f32 = 0.5;

/// Plans the page of a search that starts at `token`.
pub(crate) async fn plan_page(
    reader: GroupReader<'_>,
    options: SearchOptions<'_>,
    query: &pb::Query,
    token: &PageToken,
) -> Result<Plan, ApiError> {
    let mut plan = if query.as_subscription {
        Box::pin(plan_subscription(reader, "query", query)).await?
    } else {
        let inputs = QueryInputs::new(reader, "query", query)?;
        let statistics = StatisticsSource::new([&inputs], options).resume(token.keyword_statistics.as_deref());
        plan(reader, "query", query, &inputs, &statistics).await?
    };
    plan.start_at(token);
    Ok(plan)
}

/// Validates a query, encodes its targets, and builds its plan. `path` is the query's location in the request.
pub(crate) async fn plan(
    reader: GroupReader<'_>,
    path: &str,
    query: &pb::Query,
    inputs: &QueryInputs,
    statistics: &StatisticsSource<'_>,
) -> Result<Plan, ApiError> {
    let mut plan = Box::pin(build_plan(reader, path, query, inputs, statistics)).await?;

    // Deduplication keeps one copy of an image visible (the kept copy), and marks the other copies as hidden. If the
    // filter excludes hidden copies, rewrite it to exclude only those whose kept copy this search can return.
    let requirements = plan.kept_copy_requirements();
    plan.query.filter = Box::pin(hidden::rewrite_filter(reader, plan.query.filter.take(), &requirements)).await?;
    Ok(plan)
}

/// Builds a plan whose filter does not yet account for the kept copies of hidden duplicates.
pub(super) async fn build_plan(
    reader: GroupReader<'_>,
    path: &str,
    query: &pb::Query,
    inputs: &QueryInputs,
    statistics: &StatisticsSource<'_>,
) -> Result<Plan, ApiError> {
    let options = QueryOptions::new(reader, path, query)?;
    let mut hybrid_plan = hybrid::build(reader, path, query, inputs, statistics).await?;
    hybrid_plan.plan.query.collapse.clone_from(&options.collapse);

    // A plan has no retrievers if nothing in the query can be searched for. It then queries no shard group.
    let mut stages = QueryStages::default();
    if !hybrid_plan.plan.query.retrievers.is_empty() {
        hybrid_plan.plan.k = options.k;
        stages = options.select_stages(path, &inputs.targets, &mut hybrid_plan)?;
    }

    let mut plan = hybrid_plan.plan;
    let score_span = keywords::score_span(&plan);
    let filters = options.filter.into_iter().chain(plan.query.filter.take());
    let mut all_boosts = options.boosts;
    all_boosts.extend_from_slice(&inputs.text_boosts);
    plan.text_boost_count = inputs.text_boosts.len();
    plan.query = GroupQuery {
        filter: filters.reduce(|query_filter, date_filter| all_of([query_filter, date_filter])),
        accuracy: options.accuracy,
        excluded_ids: inputs.targets.iter().filter_map(stored_image_id).collect(),
        treat_as_unseen: query.treat_as_unseen,
        min_unboosted_score: stages.min_score_for_shard_groups(&all_boosts),
        boosts: all_boosts,
        explain: query.explain,
        ..plan.query
    };
    boosts::scale_weights(&mut plan.query.boosts, score_span);
    plan.stages = stages.to_list();

    let set_plan = |merge_moments| {
        Box::new(ResultSetPlan {
            options: options.result_set.clone(),
            stages: stages.clone(),
            merge_moments,
        })
    };
    plan.result_set = options.needs_result_set.then(|| set_plan(None));
    plan.moments = query.moments.then(|| set_plan(Some(MergeMoments::new(score_span))));
    Ok(plan)
}

/// The validated options of a query that restrict and order its hits.
struct QueryOptions {
    k: usize,
    filter: Option<pb::Filter>,
    min_score: Option<f32>,
    min_relevance: Option<f32>,
    accuracy: Option<f32>,
    diversity: f32,
    collapse: Option<Collapse>,
    include_hidden: bool,
    as_subscription: bool,
    boosts: Vec<pb::Boost>,
    result_set: ResultSetOptions,
    /// Whether the query asks for a total, facets or sorting.
    needs_result_set: bool,
}

impl QueryOptions {
    fn new(reader: GroupReader<'_>, path: &str, query: &pb::Query) -> Result<Self, ApiError> {
        let field_path = |name: &str| format!("{path}.{name}");
        let types = &reader.collection.entry.attribute_types;
        let options = Self {
            filter: filter::validate(&field_path("filter"), query.filter.as_ref(), types)?,
            k: validate::k(&field_path("k"), query.k, &reader.context.coordinator.limits)?,
            min_score: validate::min_score(&field_path("min_score"), query.min_score)?,
            min_relevance: validate::min_relevance(&field_path("min_relevance"), query.min_relevance)?,
            accuracy: validate::accuracy(&field_path("accuracy"), query.accuracy)?,
            diversity: validate::diversity(&field_path("diversity"), query.diversity)?,
            collapse: resolve_collapse(reader, path, query)?,
            include_hidden: query.include_hidden,
            as_subscription: query.as_subscription,
            boosts: validate::boosts(&field_path("boosts"), &query.boosts, types)?,
            result_set: validate::result_set(path, query)?,
            needs_result_set: ResultSetOptions::are_requested_by(query),
        };

        // Substituting parameters can make a filter much larger than the request.
        let boost_filters = options.boosts.iter().filter_map(|boost| boost.filter.as_ref());
        for parsed_filter in options.filter.iter().chain(boost_filters) {
            let value_bytes = filter::list_value_count(parsed_filter) * size_of::<pb::AttributeValue>();
            reader
                .context
                .memory
                .reserve(parsed_filter.encoded_len() + value_bytes)?;
        }
        Ok(options)
    }

    /// Selects the stages of the query, and adds the retrievers that they need to `hybrid_plan`.
    fn select_stages(
        &self,
        path: &str,
        targets: &[QueryTarget],
        hybrid_plan: &mut HybridPlan<'_>,
    ) -> Result<QueryStages, ApiError> {
        let is_crop = targets.iter().any(|target| target.crop.is_some());
        let threshold = self.threshold(path, hybrid_plan)?;
        // A subscription judges each image by its score alone.
        if self.as_subscription {
            return Ok(QueryStages {
                threshold,
                ..QueryStages::default()
            });
        }

        let plan = &mut hybrid_plan.plan;
        Ok(QueryStages {
            drop_hidden: DropHidden::new(self.include_hidden, self.filter.as_ref()),
            verify: Verify::new(
                &mut plan.query,
                &hybrid_plan.encodings,
                hybrid_plan.with_regions,
                is_crop,
            ),
            threshold,
            diversify: hybrid_plan
                .primary_field
                .and_then(|field| Diversify::new(field, self.k, self.diversity)),
        })
    }

    /// Returns the minimum scores of the hits, or `None` if there is no minimum.
    fn threshold(&self, path: &str, hybrid_plan: &HybridPlan<'_>) -> Result<Option<Threshold>, ApiError> {
        let scale = hybrid_plan.plan.scale;
        let is_semantic = !hybrid_plan.encodings.is_empty();
        let needs_minimum = is_semantic && self.needs_result_set;
        let min_relevance = match (self.min_score, self.min_relevance) {
            (None, None) if needs_minimum && scale.is_some() => Some(DEFAULT_RESULT_SET_RELEVANCE),
            (None, None) => return Ok(None),
            _ => self.min_relevance,
        };
        let threshold = Threshold::new(self.min_score, min_relevance, scale).ok_or_else(|| {
            ApiError::invalid_field_with_reason(
                Reason::NotCalibrated,
                format!("{path}.min_relevance"),
                "cannot be used: the model is not calibrated for such a query",
            )
        })?;
        Ok(Some(threshold))
    }
}

fn stored_image_id(target: &QueryTarget) -> Option<String> {
    match &target.input {
        Target::ImageId(id) => Some(id.clone()),
        _ => None,
    }
}

/// Returns how to collapse the hits, that is, limit their number per attribute value. A request asks for this with
/// either `group_by` or `collapse_duplicates`.
fn resolve_collapse(reader: GroupReader<'_>, path: &str, query: &pb::Query) -> Result<Option<Collapse>, ApiError> {
    let group_by = validate::group_by(
        &format!("{path}.group_by"),
        query.group_by.clone(),
        &reader.context.coordinator.limits,
    )?;
    match (query.collapse_duplicates, group_by) {
        (true, Some(_)) => Err(ApiError::invalid_field(
            format!("{path}.collapse_duplicates"),
            "cannot be combined with group_by",
        )),
        (true, None) => Ok(Some(collapse_by_duplicate_group())),
        (false, group_by) => Ok(group_by.map(|pb::GroupBy { attribute, max_hits }| Collapse { attribute, max_hits })),
    }
}

/// Returns the collapse rule that keeps one hit of each duplicate group. See `Query.collapse_duplicates`.
pub(super) fn collapse_by_duplicate_group() -> Collapse {
    Collapse {
        attribute: duplicates::state::GROUP_ATTRIBUTE.to_owned(),
        max_hits: 1,
    }
}
