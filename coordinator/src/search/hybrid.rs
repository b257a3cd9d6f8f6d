//! Builds the retrievers of a plan: embeds the query's targets, and combines the result with its keywords.

use futures::future::{join, join_all};
use omma_cluster::plan;
use omma_cluster::schema::FieldView;
use omma_common::error::{ApiError, Reason};
use omma_proto::v1 as pb;
use omma_proto::v1::weighted_target::Target;
use omma_proto_internal::v1::{KeywordQuery, ScoreScale};
use omma_query::positive_text;
use omma_validate::QueryTarget;

use super::encode::{EncodedQuery, QueryEncoder};
use super::field_selection::select_fields;
use super::keywords::Keywords;
use super::match_threshold::{self, Evidence};
use super::projection::{is_uncalibrated_projection, prefer_calibrated};
use super::{Plan, QueryInputs, StatisticsSource, retrievers};
use crate::router::GroupReader;

/// Converts scores to relevance for a query that has only a date or exclusions. All of its hits score 1. That is so far
/// above this match threshold that their relevance is 1 too.
const MATCH_ALL_SCALE: ScoreScale = ScoreScale {
    unrelated_score: 0.0,
    match_threshold: 0.1,
};
/// The errors with which a field reports that it cannot embed a text.
const TEXT_UNSUPPORTED_REASONS: [Reason; 3] = [Reason::NoEncoder, Reason::VectorSpaceMismatch, Reason::InvalidArgument];

/// A plan that has its retrievers, and what the planner needs in order to add the stages.
pub(super) struct HybridPlan<'a> {
    /// The plan has no retrievers if nothing can be searched. Its filter covers only the date in the query text.
    pub(super) plan: Plan,
    /// The query as embedded for each searched field. Empty if the plan has no semantic part.
    pub(super) encodings: Vec<EncodedQuery<'a>>,
    /// The field in which hits are compared with each other.
    pub(super) primary_field: Option<FieldView<'a>>,
    /// Whether the plan also searches regions: parts of the stored images that have their own embeddings.
    pub(super) with_regions: bool,
}

/// Embeds the targets while it collects the keyword statistics, and builds the retrievers from both. `path` is the
/// query's location in the request.
///
/// # Errors
/// Fails if the statistics are unavailable, or if a target cannot be embedded and keyword search cannot replace it.
pub(super) async fn build<'a>(
    reader: GroupReader<'a>,
    path: &str,
    query: &pb::Query,
    inputs: &QueryInputs,
    statistics: &StatisticsSource<'_>,
) -> Result<HybridPlan<'a>, ApiError> {
    let targets = &inputs.targets;
    // Regions do not improve the results of a text query, and text scores are calibrated on whole images.
    let with_regions = !query.without_regions && targets.iter().any(is_positive_example);
    let supports_text = |field: FieldView| {
        let traits = reader.context.cluster().model_traits(field);
        traits.is_none_or(|traits| traits.supports_text)
    };
    let mut fields = select_fields(path, reader.collection, &query.fields, targets, supports_text)?;
    for (field, _) in &mut fields {
        *field = prefer_calibrated(reader, query, *field);
    }

    let pending_encodings = encode(reader, path, &fields, targets, with_regions);
    let (encodings, keyword_statistics) = Box::pin(join(pending_encodings, statistics.get(reader, inputs))).await;
    let common_words = common_words(encodings.as_deref().unwrap_or_default());
    let keyword_statistics = keyword_statistics?;
    let keywords = match (&inputs.keywords, keyword_statistics) {
        (Some(keywords), Some(statistics)) => Some(keywords.clone().with_statistics(statistics, &common_words)),
        _ => None,
    };

    // If the model knows only "hat" in "Felix without a hat", nothing but the keywords can tell which images match.
    let needs_all_words = query.require_all_words
        || encodings.as_deref().is_ok_and(|encodings| {
            !encodings.is_empty() && encodings.iter().all(|encoding| encoding.details.knows_only_negations)
        });
    let required_keywords = keywords
        .as_ref()
        .filter(|_| needs_all_words)
        .and_then(|keywords| omma_text::required_terms(&keywords.query));
    check_upgraded(reader, required_keywords.as_ref(), inputs).await?;

    let complete_attributes = keywords
        .as_ref()
        .zip(keyword_statistics)
        .map(|(keywords, statistics)| match_threshold::complete_attributes(&keywords.query, statistics));
    let have_models = fields.iter().all(|(field, _)| field.base_field().has_model());
    let (mut plan, encodings) = match encodings {
        Ok(_) if targets.is_empty() => (plan_without_targets(inputs, keywords), Vec::new()),
        Ok(encodings) => combine(inputs, encodings, keywords, with_regions),
        // The fields could embed the text, so a node has the wrong model. Keywords alone would give other hits.
        Err(error) if error.reason == Reason::VectorSpaceMismatch && have_models => return Err(error),
        Err(error) => (fall_back_to_keywords(error, inputs, keywords)?, Vec::new()),
    };
    if encodings
        .iter()
        .any(|encoding| is_uncalibrated_projection(encoding.field))
    {
        plan.scale = None;
    }
    plan.query.required_keywords = required_keywords;
    plan.query.excluded_keywords.clone_from(&inputs.excluded_keywords);
    if plan.vector_signals().next().is_some() && !targets.iter().any(is_positive_example) {
        let evidence = Evidence {
            complete_attributes: complete_attributes.unwrap_or_default(),
            names_colored_object: encodings.iter().any(|encoding| encoding.details.names_colored_object),
        };
        Box::pin(match_threshold::adapt(
            reader,
            &mut plan,
            &evidence,
            statistics.allow_partial,
        ))
        .await?;
    }
    plan.query.filter.clone_from(&inputs.date_filter);
    plan.parsed_query.clone_from(&inputs.parsed_query);
    plan.keyword_statistics = statistics.for_page_token(inputs);
    if query.explain && inputs.keywords.is_some() {
        plan.steps.splice(..0, statistics.step());
    }

    let encoded_field = encodings.first().map(|encoding| encoding.field);
    Ok(HybridPlan {
        plan,
        encodings,
        primary_field: encoded_field.or(fields.first().map(|(field, _)| *field)),
        with_regions,
    })
}

/// Checks that the shard nodes understand the query's required and negated keywords. Older ones would ignore them.
async fn check_upgraded(
    reader: GroupReader<'_>,
    required_keywords: Option<&KeywordQuery>,
    inputs: &QueryInputs,
) -> Result<(), ApiError> {
    let mut excluded_terms = inputs.excluded_keywords.iter().flat_map(|query| &query.terms);
    if required_keywords.is_none() && excluded_terms.all(|term| term.exceptions.is_empty()) {
        return Ok(());
    }
    let map = reader.context.cluster().map().await?;
    map.check_upgraded("requiring or negating keywords")
}

fn is_positive_example(target: &QueryTarget) -> bool {
    target.weight > 0.0 && !matches!(target.input, Target::Text(_))
}

/// Returns the query words that a text encoder considers everyday vocabulary.
fn common_words(encodings: &[EncodedQuery]) -> Vec<String> {
    let words = encodings.iter().flat_map(|encoding| &encoding.details.common_words);
    words.cloned().collect()
}

/// Plans a query that has nothing to embed. Without keywords, it returns all images that its date and exclusions allow.
fn plan_without_targets(inputs: &QueryInputs, keywords: Option<Keywords>) -> Plan {
    let has_conditions = inputs.date_filter.is_some() || inputs.excluded_keywords.is_some();
    match keywords {
        Some(keywords) => keyword_plan(inputs, keywords),
        None if has_conditions => match_all_plan(),
        None => Plan::default(),
    }
}

/// Plans a search by keywords alone. A query such as "without Felix" matches all images that it does not exclude.
fn keyword_plan(inputs: &QueryInputs, keywords: Keywords) -> Plan {
    if !inputs.has_only_negations {
        return keywords.into_plan();
    }
    let mut plan = match_all_plan();
    keywords.add_to(&mut plan);
    plan
}

fn match_all_plan() -> Plan {
    let all_images = plan::filter_retriever(pb::Filter::default());
    Plan {
        query: plan::single_retriever_query(all_images, Plan::UNSET_LIMIT),
        scale: Some(MATCH_ALL_SCALE),
        ..Plan::default()
    }
}

/// Combines the semantic and keyword retrievers. Uses only the keywords if no model knows any word of the text. Also
/// returns the encodings that the plan uses.
fn combine<'a>(
    inputs: &QueryInputs,
    encodings: Vec<EncodedQuery<'a>>,
    keywords: Option<Keywords>,
    with_regions: bool,
) -> (Plan, Vec<EncodedQuery<'a>>) {
    let mut plan = retrievers::semantic_plan(&encodings, with_regions);
    if encodings.iter().all(EncodedQuery::has_only_unknown_words) {
        let plan_without_model = Plan {
            unknown_words: plan.unknown_words,
            timings: plan.timings,
            ..keywords
                .map(|keywords| keyword_plan(inputs, keywords))
                .unwrap_or_default()
        };
        return (plan_without_model, Vec::new());
    }

    if let Some(keywords) = keywords {
        keywords.add_to(&mut plan);
    }
    (plan, encodings)
}

/// Plans a keyword search for a text query that no model can embed. Returns `error` for any other query.
fn fall_back_to_keywords(error: ApiError, inputs: &QueryInputs, keywords: Option<Keywords>) -> Result<Plan, ApiError> {
    let is_query_text = |target: &QueryTarget| positive_text(target).is_some() || target.is_negated_phrase;
    let is_text_only = inputs.targets.iter().all(is_query_text);
    match keywords {
        Some(keywords) if is_text_only && TEXT_UNSUPPORTED_REASONS.contains(&error.reason) => Ok(Plan {
            encoding_error: Some(suggest_keywords(error)),
            ..keyword_plan(inputs, keywords)
        }),
        _ => Err(error),
    }
}

/// Adds advice to the error for a text query on a field without a model.
fn suggest_keywords(mut error: ApiError) -> ApiError {
    if error.reason == Reason::VectorSpaceMismatch {
        error
            .message
            .push_str("; to match only words, use `keywords` instead of `text`");
    }
    error
}

/// Encodes the query for each of `fields`. Returns at least one encoding, unless `targets` is empty.
async fn encode<'a>(
    reader: GroupReader<'a>,
    path: &str,
    fields: &[(FieldView<'a>, f32)],
    targets: &[QueryTarget],
    with_regions: bool,
) -> Result<Vec<EncodedQuery<'a>>, ApiError> {
    if targets.is_empty() {
        return Ok(Vec::new());
    }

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

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn keywords_are_suggested_for_a_field_without_a_model() {
        let message = |reason| suggest_keywords(ApiError::new(reason, "failed")).message;
        assert!(message(Reason::VectorSpaceMismatch).contains("use `keywords`"));
        assert_eq!(message(Reason::InvalidArgument), "failed");
    }
}
