//! Plans the query of a subscription, which future images are matched against. The same plan can search the stored
//! images, so a preview (`Query.as_subscription`) agrees with the subscription.

use omma_cluster::schema::FieldView;
use omma_common::error::ApiError;
use omma_common::filter::all_of;
use omma_proto::v1 as pb;
use omma_proto::v1::query::Target;
use omma_validate::{self as validate, filter};

use super::inputs::find_exclusions;
use super::planner::build_plan;
use super::{Plan, QueryInputs, SearchOptions, StatisticsSource};
use crate::router::GroupReader;

/// Builds a plan that has one vector signal, and names none of the collection's current images.
///
/// It has keywords only if the collection is like a catalog. Elsewhere they would mostly find file names by chance, and
/// every write would have to analyze its text for each subscription.
///
/// # Errors
/// Fails if an image cannot be matched against the query while it is written.
pub(crate) async fn plan_subscription(
    reader: GroupReader<'_>,
    path: &str,
    query: &pb::Query,
) -> Result<Plan, ApiError> {
    let schema = reader.collection.schema();
    let text_error = |problem: &str| ApiError::invalid_field(format!("{path}.text"), problem);
    validate::subscription::query_options(path, query)?;
    let filter_path = format!("{path}.filter");
    let types = &reader.collection.entry.attribute_types;
    let client_filter = filter::validate(&filter_path, query.filter.as_ref(), types)?;
    validate::subscription::filter(&filter_path, client_filter.as_ref(), schema)?;
    if matches!(&query.target, Some(Target::Text(text)) if !find_exclusions(text).is_empty()) {
        return Err(text_error(
            "cannot exclude words in a subscription: use a filter such as not title has words '…'",
        ));
    }

    let mut inputs = QueryInputs::new(reader, path, query)?;
    if inputs.targets.iter().all(|target| target.weight < 0.0) {
        return Err(text_error(
            "must also describe an object or a scene that the images show",
        ));
    }
    inputs.text_boosts.clear();
    let keywords = inputs.keywords.take();
    let mut plan = Box::pin(build_plan(reader, path, query, &inputs, &StatisticsSource::default())).await?;

    // A minimum score is a similarity. Shard nodes of the first release would ignore the keywords, and match nothing.
    inputs.keywords = keywords.filter(|keywords| !keywords.query.attributes.is_empty());
    let may_use_keywords = inputs.keywords.is_some() && query.min_score.is_none() && plan.scale.is_some();
    if may_use_keywords && reader.context.cluster().map().await?.is_upgraded() {
        let statistics = StatisticsSource::new([&inputs], SearchOptions::new(false, &[], false)?);
        let hybrid_plan = Box::pin(build_plan(reader, path, query, &inputs, &statistics)).await?;
        if hybrid_plan.has_complete_text && hybrid_plan.query.required_keywords.is_none() {
            plan = hybrid_plan;
        }
    }

    // As in a search, a negated word that the model does not know still excludes the images whose text has it.
    let negation = plan
        .parsed_query
        .as_ref()
        .map(|parsed| omma_text::tokenize(&parsed.negation));
    let negation = negation.unwrap_or_default();
    let is_negated = |word: &&String| omma_text::tokenize(word).iter().all(|token| negation.contains(token));
    let unknown_word = plan.unknown_words.iter().find(|word| !is_negated(word));
    if let Some(word) = unknown_word.filter(|_| !plan.has_complete_text) {
        let advice = "in a subscription, match names and text with a filter such as keywords has words '…'";
        return Err(text_error(&format!(
            "has a word that the model does not know: {word:.40?}; {advice}"
        )));
    }

    // The plan has no vector signal if the text only names colors, which become an attribute condition.
    let field = plan.vector_signals().find_map(|(_, knn)| schema.get(knn.field_id));
    let field = field.ok_or_else(|| text_error("contains nothing but colors: also describe an object or a scene"))?;
    if field.is_background() {
        let name = &field.name;
        let problem = format!("is {name:?}, which is computed after an image is stored: choose another field");
        return Err(ApiError::invalid_field(format!("{path}.fields[0].name"), problem));
    }
    if field.regions_field().is_some_and(FieldView::is_background) {
        for signal in plan.query.fusion.iter_mut().flat_map(|fusion| &mut fusion.signals) {
            signal.inputs.truncate(1);
        }
    }

    // In a search, colors in the text only favor matching images. In a subscription, they become part of the filter.
    let filters = plan.query.filter.iter().chain(plan.soft_constraint());
    plan.query.filter = filters.cloned().reduce(|a, b| all_of([a, b]));
    plan.query.excluded_ids.clear();
    Ok(plan)
}
