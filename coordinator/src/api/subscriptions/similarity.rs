//! Turns the query of a subscription into the test that shard groups apply to each written image.

use omma_cluster::plan::find_keyword_retriever;
use omma_common::error::{ApiError, Reason};
use omma_common::limits::MAX_WORDS;
use omma_proto::v1 as pb;
use omma_proto::v1::query::Target;
use omma_proto_internal::v1::{KeywordQuery, Knn, SubscriptionEntry};
use omma_validate as validate;
use prost::Message;

use crate::router::GroupReader;
use crate::search::{self, Threshold};

/// The default threshold. Relevance is a similarity score that is calibrated to the range from 0 to 1, where 0.5 is the
/// lowest relevance that counts as a match.
const DEFAULT_MIN_RELEVANCE: f32 = 0.5;
/// The maximum size of the analyzed keywords, with their synonyms.
const MAX_KEYWORD_BYTES: usize = 8 << 10;
/// The field path of the query from [`to_query`] in planner errors.
const QUERY_PATH: &str = "query";

/// Builds the parts of an entry that define its similarity test: the field, embedding, keywords, threshold and
/// filter.
pub(super) async fn build_entry(reader: GroupReader<'_>, query: &pb::Query) -> Result<SubscriptionEntry, ApiError> {
    let plan = search::plan_subscription(reader, QUERY_PATH, query)
        .await
        .map_err(translate_query_error)?;
    let no_field_error = || ApiError::new(Reason::Internal, "the plan of a subscription has no vector field");
    let (signal, Knn { field_id, embedding }) = plan.vector_signals().next().ok_or_else(no_field_error)?;
    let field = reader.collection.schema().get(*field_id).ok_or_else(no_field_error)?;

    let threshold = Threshold::new(query.min_score, query.min_relevance, plan.scale);
    let bonus = plan.query.fusion.as_ref().and_then(|fusion| fusion.bonus);
    let keyword_weight = bonus.map_or(0.0, |bonus| bonus.weight);
    let min_score = threshold.map_or(0.0, Threshold::min_unverified_score);
    let min_score = min_score.clamp(-1.0, 1.0 + keyword_weight);
    let keywords = find_keyword_retriever(&plan.query).map(|(_, keywords)| keywords.encode_to_vec());
    let keywords = keywords.unwrap_or_default();
    let excluded_keywords = plan.query.excluded_keywords.as_ref().map(Message::encode_to_vec);
    let excluded_keywords = excluded_keywords.unwrap_or_default();
    let bytes = keywords.len() + excluded_keywords.len();
    validate::bytes_at_most("text", bytes, "bytes of words and synonyms", MAX_KEYWORD_BYTES)?;

    let parsed_query = plan.parsed_query.clone().unwrap_or_default();
    // The box is only for display, so it need not wait for the nodes that would drop it.
    let is_upgraded = reader.context.cluster().map().await?.is_upgraded();
    Ok(SubscriptionEntry {
        subscription: Some(pb::Subscription {
            field: field.name.clone(),
            min_score,
            r#box: query.r#box.filter(|_| is_upgraded),
            parse_dates: !parsed_query.date.is_empty(),
            parse_negations: !parsed_query.negation.is_empty(),
            ..Default::default()
        }),
        field_id: field.id,
        embedding: embedding.clone(),
        baseline: signal.baseline,
        scale: plan.scale,
        keywords: keywords.into(),
        keyword_weight,
        excluded_keywords: excluded_keywords.into(),
        filter: plan.query.filter.clone().unwrap_or_default().encode_to_vec().into(),
        ..Default::default()
    })
}

/// Whether the keywords of an entry from a backup are within the bounds that [`build_entry`] keeps.
pub(super) fn has_valid_keywords(entry: &SubscriptionEntry) -> bool {
    let is_valid = |query: KeywordQuery| {
        let mut phrases = query
            .terms
            .iter()
            .flat_map(|term| term.alternatives.iter().chain(&term.exceptions).chain([&term.text]));
        query.terms.len() <= MAX_WORDS && phrases.all(|phrase| phrase.split(' ').all(|token| !token.is_empty()))
    };
    entry.keywords.len() + entry.excluded_keywords.len() <= MAX_KEYWORD_BYTES
        && entry.keyword_weight.is_finite()
        && KeywordQuery::decode(&entry.keywords[..]).is_ok_and(is_valid)
        && KeywordQuery::decode(&entry.excluded_keywords[..]).is_ok_and(is_valid)
}

/// Converts a request into the equivalent search query.
pub(super) fn to_query(request: &pb::CreateSubscriptionRequest) -> Result<pb::Query, ApiError> {
    let pb::CreateSubscriptionRequest {
        image,
        text,
        image_id,
        embedding,
        r#box,
        field,
        filter,
        min_score,
        min_relevance,
        ..
    } = request.clone();
    let targets = [
        (!image.is_empty()).then_some(Target::Image(image)),
        (!text.is_empty()).then_some(Target::Text(text)),
        (!image_id.is_empty()).then_some(Target::ImageId(image_id)),
        embedding.map(Target::Embedding),
    ];
    let mut targets = targets.into_iter().flatten();
    let target = targets.next();
    if targets.next().is_some() {
        return Err(ApiError::invalid_field(
            "image",
            "or text, image_id or embedding must be given, but only one of them",
        ));
    }

    let options = [
        ("box", r#box.is_some()),
        ("field", !field.is_empty()),
        ("min_score", min_score.is_some()),
        ("min_relevance", min_relevance.is_some()),
    ];
    if let Some((name, _)) = options.into_iter().find(|(_, is_set)| *is_set && target.is_none()) {
        return Err(ApiError::invalid_field(
            name,
            "needs an image, text, image_id or embedding to compare with",
        ));
    }

    let mut fields = Vec::new();
    if !field.is_empty() {
        fields.push(pb::WeightedField {
            name: field,
            weight: None,
        });
    }
    let min_relevance = match (min_score, min_relevance) {
        (None, None) => Some(DEFAULT_MIN_RELEVANCE),
        _ => min_relevance,
    };
    Ok(pb::Query {
        target,
        r#box,
        fields,
        filter,
        min_score,
        min_relevance,
        parse_dates: request.parse_dates,
        parse_negations: request.parse_negations,
        as_subscription: true,
        ..Default::default()
    })
}

/// Rewrites a planner error, so that it refers to the fields of the subscription request instead of the query.
fn translate_query_error(mut error: ApiError) -> ApiError {
    if error.reason == Reason::NotCalibrated {
        return ApiError::invalid_field_with_reason(
            error.reason,
            "min_score",
            "must be given instead of a relevance: the field is not calibrated for such a query",
        );
    }

    let rewrite = |text: &str| {
        text.replacen(&format!("{QUERY_PATH}.fields[0].name"), "field", 1)
            .replacen(&format!("{QUERY_PATH}."), "", 1)
    };
    for (field, _) in &mut error.fields {
        *field = rewrite(field);
    }
    ApiError {
        message: rewrite(&error.message),
        ..error
    }
}
