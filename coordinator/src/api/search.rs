//! Searches: finds the embedding of each query, then searches all groups: each gets one call with all queries, and
//! more for queries that need further rounds.

use std::sync::Arc;
use std::time::Instant;

use futures::{StreamExt, TryStreamExt};
use omma_common::duplicates::marks;
use omma_common::error::{ApiError, Reason};
use omma_proto::internal::v1 as node;
use omma_proto::v1 as pb;
use omma_proto::v1::weighted_target::Target;
use prost::Message;

use super::target::TargetResolver;
use super::{diversity, filter, fusion, second_look, unknown_attributes, validate};
use crate::access::Scope;
use crate::cluster_map::Collection;
use crate::context::Context;
use crate::metrics::{FAN_OUT_SECONDS, MERGE_SECONDS};
use crate::router::GroupReader;
use crate::scatter::coverage::time_for_groups;
use crate::scatter::merge::{Answers, EncodedQuery, Merge, RequestOptions};
use crate::scatter::relevance::lowest_score;

/// Most queries of one batch that are encoded or fetched at once.
const PREPARED_AT_ONCE: usize = 16;
/// Most of them whose hits get a second look at once, for which their thumbnails are in memory.
const LOOKS_AT_ONCE: usize = 2;

pub(super) async fn search_one(
    context: Context,
    collection: Arc<Collection>,
    request: Arc<pb::SearchRequest>,
) -> Result<pb::SearchResponse, ApiError> {
    let options = RequestOptions {
        begun: Instant::now(),
        freshness: validate::freshness(request.consistency, &request.session_tokens)?,
        allow_partial: request.allow_partial,
        include_attributes: request.include_attributes,
    };
    let query = request.query.clone().ok_or_else(|| ApiError::field("query", "must be set"))?;
    let queries = vec![("query".to_owned(), query)];
    let response = search(&context, &collection, queries, &options).await?.swap_remove(0)?;
    let timings = response.timings.unwrap_or_default();
    for (stage, took) in [(&FAN_OUT_SECONDS, timings.fan_out), (&MERGE_SECONDS, timings.merge)] {
        stage.observe_duration(took.unwrap_or_default().try_into().unwrap_or_default());
    }
    Ok(response)
}

pub(super) async fn search_many(
    context: Context,
    collection: Arc<Collection>,
    request: Arc<pb::BatchSearchRequest>,
) -> Result<pb::BatchSearchResponse, ApiError> {
    validate::query_count(request.queries.len(), &context.coordinator.limits)?;
    let options = RequestOptions {
        begun: Instant::now(),
        freshness: validate::freshness(request.consistency, &request.session_tokens)?,
        allow_partial: request.allow_partial,
        include_attributes: request.include_attributes,
    };
    let queries =
        request.queries.iter().enumerate().map(|(i, query)| (format!("queries[{i}]"), query.clone())).collect();
    let found = search(&context, &collection, queries, &options).await?;
    let results = found.into_iter().map(|found| match found {
        Ok(response) => pb::BatchSearchResult { response: Some(response), error: None },
        Err(error) => pb::BatchSearchResult { response: None, error: Some(error.to_rpc_status()) },
    });
    let results: Vec<_> = results.collect();
    let errors = results.iter().map(|result| result.error.as_ref());
    context.delay_refused_parts(request.queries.iter().map(Message::encoded_len).zip(errors)).await;
    Ok(pb::BatchSearchResponse { results })
}

/// Finds the embedding of each query, then searches all groups for those that have one. Each query comes with its field
/// in the request.
async fn search(
    context: &Context,
    collection: &Collection,
    queries: Vec<(String, pb::Query)>,
    options: &RequestOptions,
) -> Result<Vec<Result<pb::SearchResponse, ApiError>>, ApiError> {
    let reader = GroupReader { context, collection, freshness: &options.freshness };
    let jobs: Vec<_> = queries.into_iter().map(|(path, query)| prepare(reader, path, query)).collect();
    let prepared: Vec<_> = futures::stream::iter(jobs).buffered(PREPARED_AT_ONCE).collect().await;
    let error = |reasons: &[Reason]| {
        prepared.iter().filter_map(|p| p.as_ref().err()).find(|e| reasons.contains(&e.reason)).cloned()
    };
    if let Some(error) = error(&[Reason::CollectionNotFound]) {
        return Err(error);
    }
    // If the collection has other vectors than this coordinator knew, the whole call is repeated.
    if let Some(error) = error(&[Reason::VectorNotFound, Reason::ModelNotReady]) {
        let scope = Scope::Pinned(&collection.entry.name, collection.entry.uid);
        if Box::pin(context.changed_collection(scope, collection, error.clone())).await.is_ok() {
            return Err(error);
        }
    }
    let candidates: Vec<_> = prepared.iter().flatten().map(diversity::widened).collect();
    let ready: Vec<_> = candidates.iter().map(second_look::widened).collect();
    let mut found = if ready.is_empty() { Vec::new() } else { search_groups(reader, &ready, options).await? };
    let of_pictures = candidates.iter().zip(&mut found).filter(|(query, _)| !query.thumbnail.is_empty());
    let looks: Vec<_> =
        of_pictures.map(|(query, answer)| Box::pin(second_look::take(reader, options, query, answer))).collect();
    futures::stream::iter(looks).buffer_unordered(LOOKS_AT_ONCE).try_collect::<()>().await?;
    for (query, answer) in prepared.iter().flatten().zip(&mut found).filter(|(query, _)| query.diversity > 0.0) {
        Box::pin(diversity::choose(reader, query, &mut answer.hits)).await?;
        answer.timings.get_or_insert_default().total = options.begun.elapsed().try_into().ok();
    }
    if found.iter().any(|response| response.hits.is_empty()) {
        Box::pin(explain_empty(reader, &ready, &mut found)).await;
    }
    let mut found = found.into_iter();
    Ok(prepared.into_iter().map(|prepared| prepared.map(|_| found.next().unwrap_or_default())).collect())
}

/// Names the unknown attributes in the filters of those queries for which all groups have found nothing.
async fn explain_empty(reader: GroupReader<'_>, queries: &[EncodedQuery], found: &mut [pb::SearchResponse]) {
    let mut unmet = Vec::new();
    for (query, response) in queries.iter().zip(found) {
        let is_empty = response.hits.is_empty() && response.coverage.as_ref().is_some_and(|c| c.failures.is_empty());
        unmet.extend(query.filter.as_ref().filter(|_| is_empty).zip(Some(response)));
    }
    let filters: Vec<_> = unmet.iter().map(|(filter, _)| *filter).collect();
    let unknown = unknown_attributes::find(reader, &filters).await;
    for (filter, response) in unmet {
        let needed = filter::attributes(filter, false);
        response.unknown_attributes = unknown.iter().filter(|name| needed.contains(name.as_str())).cloned().collect();
    }
}

/// Checks a query and finds its embedding.
pub(super) async fn prepare(reader: GroupReader<'_>, path: String, query: pb::Query) -> Result<EncodedQuery, ApiError> {
    let limits = &reader.context.coordinator.limits;
    let filter = filter::read(&format!("{path}.filter"), query.filter.as_ref())?;
    let k = validate::k(&format!("{path}.k"), query.k, limits)?;
    let min_score = validate::min_score(&format!("{path}.min_score"), query.min_score)?;
    let min_relevance = validate::min_relevance(&format!("{path}.min_relevance"), query.min_relevance)?;
    let accuracy = validate::accuracy(&format!("{path}.accuracy"), query.accuracy)?;
    let diversity = validate::diversity(&format!("{path}.diversity"), query.diversity)?;
    let by = validate::group_by(&format!("{path}.group_by"), query.group_by, limits)?;
    let by = match (query.distinct, by) {
        (true, Some(_)) => return Err(ApiError::field(format!("{path}.distinct"), "cannot be combined with group_by")),
        (true, None) => Some(pb::GroupBy { attribute: marks::GROUP.to_owned(), max_hits: 1 }),
        (false, by) => by,
    };
    let parts = validate::target_parts(&path, query.target, query.r#box, limits)?;
    let has_box = parts.iter().any(|part| part.crop.is_some());
    // Words find no more with regions, and their calibration is that of whole pictures.
    let with_regions =
        !query.without_regions && parts.iter().any(|part| part.weight > 0.0 && !matches!(part.target, Target::Text(_)));
    let encoded = encode(reader, &path, &query.vectors, parts, with_regions).await?;
    let relevant = min_relevance
        .map(|least| encoded.scale.map(|scale| lowest_score(scale, least)).ok_or_else(|| not_calibrated(&path)));
    let min_score = min_score.into_iter().chain(relevant.transpose()?).reduce(f32::max);
    Ok(EncodedQuery {
        k,
        min_score,
        accuracy,
        diversity,
        by,
        filter,
        has_box,
        include_hidden: query.include_hidden,
        ..encoded
    })
}

/// Finds the query's embedding for each of its vectors.
async fn encode(
    reader: GroupReader<'_>,
    path: &str,
    named: &[pb::WeightedVector],
    parts: Vec<validate::QueryTerm>,
    with_regions: bool,
) -> Result<EncodedQuery, ApiError> {
    let takes_words = |vector: &_| reader.context.cluster().traits(vector).is_none_or(|traits| traits.takes_words);
    let chosen = fusion::choose(path, reader.collection, named, &parts, takes_words)?;
    if let [(vector, _)] = chosen[..] {
        return TargetResolver { reader, vector, with_regions }.resolve(path, parts).await;
    }
    let resolve = |&(vector, weight)| {
        let parts = parts.clone();
        async move {
            Ok::<_, ApiError>((TargetResolver { reader, vector, with_regions }.resolve(path, parts).await?, weight))
        }
    };
    let mut encoded = futures::future::join_all(chosen.iter().map(resolve).collect::<Vec<_>>()).await;
    // A model that knows none of the words is left out, like one that takes no words.
    if encoded.iter().any(Result::is_ok) {
        encoded.retain(|query| !query.as_ref().is_err_and(|error| error.reason == Reason::InvalidArgument));
    }
    Ok(fusion::join(encoded.into_iter().collect::<Result<_, _>>()?))
}

fn not_calibrated(path: &str) -> ApiError {
    let problem = "cannot be used: the model is not calibrated for such a query";
    ApiError::bad_field(Reason::NotCalibrated, format!("{path}.min_relevance"), problem)
}

pub(super) async fn search_groups(
    reader: GroupReader<'_>,
    queries: &[EncodedQuery],
    options: &RequestOptions,
) -> Result<Vec<pb::SearchResponse>, ApiError> {
    let (begun, mut merge) = (Instant::now(), Merge::new(queries, options));
    loop {
        let round = merge.next_round();
        if round.is_empty() {
            return Ok(merge.into_responses(begun.elapsed()));
        }
        merge.add(ask_groups(reader, &round, options).await?)?;
    }
}

/// Sends queries to all groups.
async fn ask_groups(
    reader: GroupReader<'_>,
    sent: &[EncodedQuery],
    options: &RequestOptions,
) -> Result<Answers<node::SearchGroupResponse>, ApiError> {
    let deadline = reader.context.deadline;
    let context =
        &reader.context.with_deadline(deadline.within(time_for_groups(deadline.left(), options.allow_partial)));
    let request = node::SearchGroupRequest {
        queries: sent.iter().map(EncodedQuery::for_groups).collect(),
        include_attributes: options.include_attributes,
        ..Default::default()
    };
    let mut answers = GroupReader { context, ..reader }.all(&request, options.allow_partial).await?;
    for (group, answer) in &mut answers {
        if let Some(count) = answer.as_ref().ok().map(|answer| answer.hits.len()).filter(|count| *count != sent.len()) {
            let text = format!("shard group {group} gave {count} answers to {} queries", sent.len());
            *answer = Err(ApiError::new(Reason::Internal, text));
        }
    }
    Ok(answers)
}

#[cfg(test)]
mod tests {
    use super::*;

    /// A future contains the futures that it awaits by value. Its size can multiply at each level, and it is copied
    /// when it starts.
    #[tokio::test]
    async fn a_search_takes_little_memory_while_it_waits() {
        use super::super::{fuzzing, unary};
        let (api, rpc) = (crate::api::Api(fuzzing::coordinator()), unary::Rpc { name: "Search", is_read: true });
        let scope: unary::ScopeOf<pb::SearchRequest> = |_| crate::access::Scope::Cluster;
        let handler = |context, message| unary::in_collection(context, message, scope, search_one);
        let search = unary::serve(api, rpc, tonic::Request::new(pb::SearchRequest::default()), scope, handler);
        assert!(size_of_val(&search) < 4 << 10, "{} bytes", size_of_val(&search));
    }
}
