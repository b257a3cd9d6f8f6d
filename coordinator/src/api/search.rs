//! The calls that search. Their work is in [`crate::search`].

use std::sync::Arc;
use std::time::Instant;

use futures::StreamExt;
use omma_common::error::{ApiError, Reason};
use omma_proto::v1 as pb;
use prost::Message;

use crate::access::Scope;
use crate::cluster_map::Collection;
use crate::context::Context;
use crate::metrics::{FAN_OUT_SECONDS, MERGE_SECONDS};
use crate::router::GroupReader;
use crate::search::{self, Options, Plan};
use crate::validate;

/// Most queries of one batch that are encoded or fetched at once.
const PLANNED_AT_ONCE: usize = 16;

pub(super) async fn search_one(
    context: Context,
    collection: Arc<Collection>,
    request: Arc<pb::SearchRequest>,
) -> Result<pb::SearchResponse, ApiError> {
    let options = Options {
        begun: Instant::now(),
        allow_partial: request.allow_partial,
        include_attributes: request.include_attributes,
    };
    let freshness = &validate::freshness(request.consistency, &request.session_tokens)?;
    let reader = GroupReader { context: &context, collection: &collection, freshness };
    let query = request.query.as_ref().ok_or_else(|| ApiError::field("query", "must be set"))?;
    let plan = search::plan(reader, "query", query).await?;
    let response = search::execute(reader, &[plan], options).await?.pop().unwrap_or_default();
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
    let options = Options {
        begun: Instant::now(),
        allow_partial: request.allow_partial,
        include_attributes: request.include_attributes,
    };
    let freshness = &validate::freshness(request.consistency, &request.session_tokens)?;
    let reader = GroupReader { context: &context, collection: &collection, freshness };
    let planning = GroupReader { context: &context.with_deadline(context.deadline.for_parts()), ..reader };
    let plan = |(i, query)| async move {
        search::plan(planning, &format!("queries[{i}]"), query).await.map_err(ApiError::unfinished_if_late)
    };
    let planned: Vec<_> = futures::stream::iter(Vec::from_iter(request.queries.iter().enumerate().map(plan)))
        .buffered(PLANNED_AT_ONCE)
        .collect()
        .await;
    Box::pin(check_collection(reader, &planned)).await?;

    let errors = Vec::from_iter(planned.iter().map(|plan| plan.as_ref().err().map(ApiError::to_rpc_status)));
    let mut responses =
        search::execute(reader, &Vec::from_iter(planned.into_iter().flatten()), options).await?.into_iter();
    context
        .delay_refused_parts(request.queries.iter().map(Message::encoded_len).zip(errors.iter().map(Option::as_ref)))
        .await;
    let result = |error: Option<_>| pb::BatchSearchResult {
        response: error.is_none().then(|| responses.next()).flatten(),
        error,
    };
    Ok(pb::BatchSearchResponse { results: errors.into_iter().map(result).collect() })
}

/// Fails with the error of a query if that concerns the whole batch: its collection is gone, or has other fields than this
/// coordinator knew. The call is then repeated.
async fn check_collection(reader: GroupReader<'_>, planned: &[Result<Plan, ApiError>]) -> Result<(), ApiError> {
    let error = |reasons: &[Reason]| {
        planned.iter().filter_map(|plan| plan.as_ref().err()).find(|e| reasons.contains(&e.reason)).cloned()
    };
    if let Some(error) = error(&[Reason::CollectionNotFound]) {
        return Err(error);
    }
    let Some(error) = error(&[Reason::FieldNotFound, Reason::ModelNotReady]) else { return Ok(()) };
    let scope = Scope::Pinned(&reader.collection.entry.name, reader.collection.entry.uid);
    reader.context.changed_collection(scope, reader.collection, error.clone()).await.map_or(Ok(()), |_| Err(error))
}

pub(super) async fn recommend(
    context: Context,
    collection: Arc<Collection>,
    request: Arc<pb::RecommendRequest>,
) -> Result<pb::RecommendResponse, ApiError> {
    let freshness = &validate::freshness(request.consistency, &request.session_tokens)?;
    search::recommend(GroupReader { context: &context, collection: &collection, freshness }, &request).await
}

#[cfg(test)]
mod tests {
    use super::*;

    /// A future contains the futures that it awaits by value. Its size can multiply at each level, and it is copied
    /// when it starts.
    #[tokio::test]
    async fn a_search_takes_little_memory_while_it_waits() {
        use crate::api::call::{fuzzed, unary};
        let (api, rpc) = (crate::api::Api(fuzzed::coordinator()), unary::Rpc { name: "Search", is_read: true });
        let scope: unary::ScopeOf<pb::SearchRequest> = |_| crate::access::Scope::Cluster;
        let handler = |context, message| unary::in_collection(context, message, scope, search_one);
        let search = unary::serve(api, rpc, tonic::Request::new(pb::SearchRequest::default()), scope, handler);
        assert!(size_of_val(&search) < 4 << 10, "{} bytes", size_of_val(&search));
    }
}
