//! Validates a query and compiles it into a plan.
//!
//! A query's targets are the weighted images, texts or embeddings to search with. A plan consists of retrievers, which
//! find and score images on each shard group, and of stages, which rerank or drop the merged hits on the coordinator.
//! A hit's relevance is its score, calibrated to the range from 0 to 1.

use futures::future::join_all;
use omma_common::error::{ApiError, Reason};
use omma_common::filter::{all_of, any_has_words, any_of};
use omma_common::schema::FieldView;
use omma_common::{duplicates, plan};
use omma_proto::internal::v1::{Collapse, GroupQuery, ScoreScale};
use omma_proto::v1 as pb;
use omma_proto::v1::weighted_target::Target;
use prost::Message;

use super::encode::{EncodedQuery, QueryEncoder};
use super::field_selection::select_fields;
use super::keywords::{self, KeywordQuery};
use super::plan::Stage;
use super::stages::{Diversify, DropHidden, Verify};
use super::{Plan, Threshold, query_parser, retrievers};
use crate::reads::hidden;
use crate::router::GroupReader;
use crate::validate::{self, QueryTarget, filter};

/// Converts scores to relevance for a query that consists only of a date. All of its hits score 1. That is so far above
/// this match threshold that their relevance is 1 too.
const DATE_ONLY_SCALE: ScoreScale = ScoreScale {
    unrelated_score: 0.0,
    match_threshold: 0.1,
};

/// Validates a query, encodes its targets, and builds its plan. `path` is the query's location in the request.
pub(crate) async fn plan(reader: GroupReader<'_>, path: &str, query: &pb::Query) -> Result<Plan, ApiError> {
    let mut targets = validate::targets(path, query, &reader.context.coordinator.limits)?;
    let (parsed_query, date_filter) = query_parser::parse_targets(&mut targets, query.parse_dates);
    let text_weight = validate::text_weight(&format!("{path}.text_weight"), query.text_weight)?;

    // Also accept the date as keywords: scans and screenshots have no capture time, and "2019" may mean IMG_2019.
    let date_keyword_filter = parsed_query
        .iter()
        .filter(|_| text_weight > 0.0)
        .filter_map(query_parser::date_keywords)
        .map(|date| any_has_words(&keywords::searched_attributes(reader.collection), date));
    let date_filter = date_filter.map(|time_filter| any_of(date_keyword_filter.chain([time_filter])));

    let mut plan = build_plan(reader, path, query, targets, date_filter, text_weight).await?;
    plan.parsed_query = parsed_query;

    // Deduplication keeps one copy of an image visible (the kept copy), and marks the other copies as hidden. If the
    // filter excludes hidden copies, rewrite it to exclude only those whose kept copy this search can return.
    let requirements = plan.kept_copy_requirements();
    plan.query.filter = Box::pin(hidden::rewrite_filter(reader, plan.query.filter.take(), &requirements)).await?;
    Ok(plan)
}

/// Builds a plan for semantic search only, without date parsing, keyword search or lookups of hidden duplicates.
/// It is used for subscriptions, which are stored queries that future images are matched against. Their plans must not
/// depend on the collection's current contents.
pub(crate) async fn plan_semantic_only(
    reader: GroupReader<'_>,
    path: &str,
    query: &pb::Query,
) -> Result<Plan, ApiError> {
    let targets = validate::targets(path, query, &reader.context.coordinator.limits)?;
    let date_filter = None;
    let text_weight = 0.0;
    build_plan(reader, path, query, targets, date_filter, text_weight).await
}

/// Builds the plan for validated `targets`, which may only be empty if a `date_filter` was parsed from the query text.
async fn build_plan(
    reader: GroupReader<'_>,
    path: &str,
    query: &pb::Query,
    targets: Vec<QueryTarget>,
    date_filter: Option<pb::Filter>,
    text_weight: f32,
) -> Result<Plan, ApiError> {
    let limits = &reader.context.coordinator.limits;
    let field_path = |name: &str| format!("{path}.{name}");
    let filter = validate_filter(reader, &field_path("filter"), query)?;
    let k = validate::k(&field_path("k"), query.k, limits)?;
    let min_score = validate::min_score(&field_path("min_score"), query.min_score)?;
    let min_relevance = validate::min_relevance(&field_path("min_relevance"), query.min_relevance)?;
    let accuracy = validate::accuracy(&field_path("accuracy"), query.accuracy)?;
    let diversity = validate::diversity(&field_path("diversity"), query.diversity)?;
    let collapse = resolve_collapse(reader, path, query)?;

    let drop_hidden = DropHidden::new(query.include_hidden, filter.as_ref()).map(boxed);
    let filter = [filter, date_filter.clone()]
        .into_iter()
        .flatten()
        .reduce(|query_filter, date_filter| all_of([query_filter, date_filter]));
    // The query text was only a date, so there is nothing to embed. Return the images from that period.
    if targets.is_empty()
        && let Some(date_filter) = &date_filter
    {
        let date_query = GroupQuery {
            filter,
            collapse,
            ..plan::single_retriever_query(plan::filter_retriever(date_filter.clone()), Plan::UNSET_LIMIT)
        };
        return Ok(Plan {
            query: date_query,
            k,
            scale: Some(DATE_ONLY_SCALE),
            stages: drop_hidden.into_iter().collect(),
            ..Plan::default()
        });
    }

    // Regions are parts of a stored image that have their own embeddings. A query that has only text ignores them: they
    // do not improve its results, and text scores are calibrated on whole images.
    let with_regions = !query.without_regions
        && targets
            .iter()
            .any(|target| target.weight > 0.0 && !matches!(target.input, Target::Text(_)));
    let supports_text = |field: FieldView| {
        reader
            .context
            .cluster()
            .model_traits(field)
            .is_none_or(|traits| traits.supports_text)
    };
    let fields = select_fields(path, reader.collection, &query.fields, &targets, supports_text)?;
    let encodings = encode(reader, path, &fields, &targets, with_regions).await;

    // The query words that a text encoder considers everyday vocabulary. Keyword search scores them lower in file
    // names, and allows no typos in them.
    let common_words: Vec<_> = encodings
        .iter()
        .flatten()
        .flat_map(|encoding| &encoding.details.common_words)
        .cloned()
        .collect();
    let keyword_query = KeywordQuery::new(reader.collection, &targets, &common_words, text_weight);
    let (mut plan, encodings) = hybrid_plan(encodings, keyword_query, &targets, with_regions)?;
    if plan.query.retrievers.is_empty() {
        return Ok(plan);
    }

    let stored_image_id = |target: &QueryTarget| match &target.input {
        Target::ImageId(id) => Some(id.clone()),
        _ => None,
    };
    plan.query = GroupQuery {
        filter,
        collapse,
        accuracy,
        excluded_ids: targets.iter().filter_map(stored_image_id).collect(),
        treat_as_unseen: query.treat_as_unseen,
        ..plan.query
    };

    let is_crop = targets.iter().any(|target| target.crop.is_some());
    let verify = Verify::new(&mut plan.query, &encodings, with_regions, is_crop);
    let threshold = Threshold::new(min_score, min_relevance, plan.scale).ok_or_else(|| {
        ApiError::invalid_field_with_reason(
            Reason::NotCalibrated,
            field_path("min_relevance"),
            "cannot be used: the model is not calibrated for such a query",
        )
    })?;
    let (first_field, _weight) = fields[0];
    let primary_field = encodings.first().map_or(first_field, |encoding| encoding.field);
    let diversify = Diversify::new(primary_field, k, diversity);
    let stages = [
        drop_hidden,
        verify.map(boxed),
        Some(boxed(threshold)),
        diversify.map(boxed),
    ];
    Ok(Plan {
        k,
        stages: stages.into_iter().flatten().collect(),
        ..plan
    })
}

fn validate_filter(reader: GroupReader<'_>, path: &str, query: &pb::Query) -> Result<Option<pb::Filter>, ApiError> {
    let Some(filter) = filter::validate(path, query.filter.as_ref())? else {
        return Ok(None);
    };
    // Substituting parameters can make the filter much larger than the request.
    reader
        .context
        .memory
        .reserve(filter.encoded_len() + filter::list_value_count(&filter) * size_of::<pb::AttributeValue>())?;
    Ok(Some(filter))
}

/// Combines the semantic and keyword retrievers into a hybrid plan. Falls back to keyword search if no model
/// understands the text. Also returns the encodings that the plan uses. The plan has no retrievers if nothing can be
/// searched.
fn hybrid_plan<'a>(
    encodings: Result<Vec<EncodedQuery<'a>>, ApiError>,
    keyword_query: Option<KeywordQuery>,
    targets: &[QueryTarget],
    with_regions: bool,
) -> Result<(Plan, Vec<EncodedQuery<'a>>), ApiError> {
    const TEXT_UNSUPPORTED_REASONS: [Reason; 3] =
        [Reason::NoEncoder, Reason::VectorSpaceMismatch, Reason::InvalidArgument];

    let encodings = match encodings {
        Ok(encodings) => encodings,
        Err(error) => {
            let is_text_only = targets
                .iter()
                .all(|target| matches!(target.input, Target::Text(_)) && target.weight > 0.0);
            if !is_text_only || !TEXT_UNSUPPORTED_REASONS.contains(&error.reason) {
                return Err(error);
            }
            let Some(keyword_query) = keyword_query else {
                return Err(error);
            };
            let plan = Plan {
                encoding_error: Some(error),
                ..keyword_query.into_plan()
            };
            return Ok((plan, Vec::new()));
        }
    };

    let mut plan = retrievers::semantic_plan(&encodings, with_regions);
    if encodings.iter().all(EncodedQuery::has_only_unknown_words) {
        let keyword_plan = Plan {
            unknown_words: plan.unknown_words,
            timings: plan.timings,
            ..keyword_query.map(KeywordQuery::into_plan).unwrap_or_default()
        };
        return Ok((keyword_plan, Vec::new()));
    }

    if let Some(keyword_query) = keyword_query {
        keyword_query.add_to(&mut plan);
    }
    Ok((plan, encodings))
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

pub(super) fn boxed(stage: impl Stage + 'static) -> Box<dyn Stage> {
    Box::new(stage)
}

/// Encodes the query for each of `fields`. Returns at least one encoding.
async fn encode<'a>(
    reader: GroupReader<'a>,
    path: &str,
    fields: &[(FieldView<'a>, f32)],
    targets: &[QueryTarget],
    with_regions: bool,
) -> Result<Vec<EncodedQuery<'a>>, ApiError> {
    let encoders: Vec<_> = fields
        .iter()
        .map(|&(field, weight)| QueryEncoder {
            reader,
            field,
            weight,
            with_regions,
        })
        .collect();
    let pending_encodings: Vec<_> = encoders.iter().map(|encoder| encoder.encode(path, targets)).collect();
    let mut encodings = join_all(pending_encodings).await;

    // If any model understands the query, skip the models that know none of its words or have no text encoder. A model
    // without a text encoder fails with `InvalidArgument`.
    if encodings
        .iter()
        .flatten()
        .any(|encoding| !encoding.has_only_unknown_words())
    {
        encodings.retain(|result| match result {
            Ok(encoding) => !encoding.has_only_unknown_words(),
            Err(error) => error.reason != Reason::InvalidArgument,
        });
    }
    encodings.into_iter().collect()
}
