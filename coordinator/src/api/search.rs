//! The calls that search. Their work is in [`crate::search`].

use std::sync::Arc;

use futures::StreamExt;
use omma_common::error::{ApiError, Reason};
use omma_common::limits::MAX_PAGE_BYTES;
use omma_proto::v1 as pb;
use prost::Message;

use crate::access::Scope;
use crate::cluster_map::Collection;
use crate::context::Context;
use crate::metrics::{FAN_OUT_SECONDS, MERGE_SECONDS};
use crate::router::GroupReader;
use crate::scatter::freshness::Freshness;
use crate::search::{self, MAX_CONCURRENT_ENCODINGS, Options, PageToken, Plan};
use crate::validate::{self, filter};

/// Most values and bytes of all filters of a batch, with their parameters filled in. Each group gets them in one
/// message.
const MAX_BATCH_FILTER_VALUES: usize = 1 << 17;
const MAX_BATCH_FILTER_BYTES: usize = 4 << 20;

pub(super) async fn search_one(
    context: Context,
    collection: Arc<Collection>,
    request: Arc<pb::SearchRequest>,
) -> Result<pb::SearchResponse, ApiError> {
    let mut options = Options::new(
        request.include_attributes,
        &request.attribute_names,
        request.include_thumbnail,
    )?;
    options.allow_partial = request.allow_partial;
    let freshness = &validate::freshness(request.consistency, &request.session_tokens)?;
    let reader = GroupReader {
        context: &context,
        collection: &collection,
        freshness,
    };
    let query = request
        .query
        .as_ref()
        .ok_or_else(|| ApiError::field("query", "must be set"))?;
    let mut plan = search::plan(reader, "query", query).await?;
    let token = PageToken::first(&request.collection, &collection, query)
        .at(&request.page_token, &context.coordinator.limits)?;
    plan.query.shown.clone_from(&token.shown);
    let found = search::execute(reader, &[plan], options)
        .await?
        .pop()
        .unwrap_or_default();
    let response = Box::pin(found.page(reader, options, token, &mut { MAX_PAGE_BYTES })).await?;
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
    let mut options = Options::new(
        request.include_attributes,
        &request.attribute_names,
        request.include_thumbnail,
    )?;
    options.allow_partial = request.allow_partial;
    let freshness = &validate::freshness(request.consistency, &request.session_tokens)?;
    let reader = GroupReader {
        context: &context,
        collection: &collection,
        freshness,
    };
    let planned = plan_all(
        GroupReader {
            context: &context.with_deadline(context.deadline.for_parts()),
            ..reader
        },
        &request.queries,
    )
    .await?;
    Box::pin(check_collection(reader, &planned)).await?;

    let errors: Vec<_> = planned
        .iter()
        .map(|plan| plan.as_ref().err().map(ApiError::to_rpc_status))
        .collect();
    let mut found = search::execute(reader, &planned.into_iter().flatten().collect::<Vec<_>>(), options)
        .await?
        .into_iter();
    context
        .delay_rejected_items(
            request
                .queries
                .iter()
                .map(Message::encoded_len)
                .zip(errors.iter().map(Option::as_ref)),
        )
        .await;
    let mut results = Vec::new();
    let mut room = MAX_PAGE_BYTES;
    for (query, mut error) in request.queries.iter().zip(errors) {
        let mut response = None;
        if error.is_none()
            && let Some(found) = found.next()
        {
            // A text that no model encodes and no image matches fails only its own query.
            if let Some(rejection) = &found.rejection {
                results.push(pb::BatchSearchResult {
                    response: None,
                    error: Some(rejection.to_rpc_status()),
                });
                continue;
            }
            let before = room;
            let page = found
                .page(
                    reader,
                    options,
                    PageToken::first(&request.collection, &collection, query),
                    &mut room,
                )
                .await?;
            // Nobody expects a result of a batch to be cut short. After the first that would be, no more thumbnails are
            // read in vain.
            let left = before.checked_sub(page.encoded_len()).filter(|_| !page.truncated);
            (room, response, error) = (
                left.unwrap_or(0).min(room),
                left.map(|_| page),
                left.is_none().then(|| no_room().to_rpc_status()),
            );
        }
        results.push(pb::BatchSearchResult { response, error });
    }
    Ok(pb::BatchSearchResponse { results })
}

fn no_room() -> ApiError {
    let text = "the answer has no room for the hits of this query: send it to Search";
    ApiError::new(Reason::MessageTooLarge, text).with_limit("page bytes", MAX_PAGE_BYTES)
}

async fn plan_all(reader: GroupReader<'_>, queries: &[pb::Query]) -> Result<Vec<Result<Plan, ApiError>>, ApiError> {
    let plan = |(i, query)| async move {
        search::plan(reader, &format!("queries[{i}]"), query)
            .await
            .map_err(ApiError::unfinished_if_late)
    };
    let mut pending = futures::stream::iter(queries.iter().enumerate().map(plan).collect::<Vec<_>>())
        .buffered(MAX_CONCURRENT_ENCODINGS);
    let mut planned = Vec::new();
    let mut values = 0;
    let mut bytes = 0;
    while let Some(plan) = pending.next().await {
        if let Some(own) = plan.as_ref().ok().and_then(|plan| plan.query.filter.as_ref()) {
            (values, bytes) = (values + filter::list_value_count(own), bytes + own.encoded_len());
        }
        validate::at_most(
            "queries",
            ["have filters with at least", "values"],
            values,
            "batch filter values",
            MAX_BATCH_FILTER_VALUES,
        )?;
        validate::at_most(
            "queries",
            ["have filters of at least", "bytes"],
            bytes,
            "batch filter bytes",
            MAX_BATCH_FILTER_BYTES,
        )?;
        planned.push(plan);
    }
    Ok(planned)
}

/// Fails with the error of a query if that concerns the whole batch: its collection is gone, or has other fields than
/// this coordinator knew. The call is then repeated.
async fn check_collection<T>(reader: GroupReader<'_>, planned: &[Result<T, ApiError>]) -> Result<(), ApiError> {
    let error = |reasons: &[Reason]| {
        planned
            .iter()
            .filter_map(|plan| plan.as_ref().err())
            .find(|e| reasons.contains(&e.reason))
            .cloned()
    };
    if let Some(error) = error(&[Reason::CollectionNotFound]) {
        return Err(error);
    }
    let Some(error) = error(&[Reason::FieldNotFound, Reason::ModelNotReady]) else {
        return Ok(());
    };
    let scope = Scope::Pinned(&reader.collection.entry.name, reader.collection.entry.uid);
    reader
        .context
        .reload_collection(scope, reader.collection, error.clone())
        .await
        .map_or(Ok(()), |_| Err(error))
}

pub(super) async fn recommend(
    context: Context,
    collection: Arc<Collection>,
    request: Arc<pb::RecommendRequest>,
) -> Result<pb::RecommendResponse, ApiError> {
    let freshness = &validate::freshness(request.consistency, &request.session_tokens)?;
    search::recommend(
        GroupReader {
            context: &context,
            collection: &collection,
            freshness,
        },
        &request,
    )
    .await
}

pub(super) async fn embed(
    context: Context,
    collection: Arc<Collection>,
    request: Arc<pb::EmbedRequest>,
) -> Result<pb::EmbedResponse, ApiError> {
    let reader = GroupReader {
        context: &context,
        collection: &collection,
        freshness: &Freshness::linearizable(),
    };
    let (field, outcomes) = search::embed(
        GroupReader {
            context: &context.with_deadline(context.deadline.for_parts()),
            ..reader
        },
        &request,
    )
    .await?;
    Box::pin(check_collection(reader, &outcomes)).await?;
    let failed = |error: ApiError| pb::EmbedResult {
        error: Some(error.to_rpc_status()),
        ..Default::default()
    };
    let results: Vec<_> = outcomes
        .into_iter()
        .map(|outcome| outcome.unwrap_or_else(failed))
        .collect();
    let parts: Vec<_> = request
        .inputs
        .iter()
        .zip(&results)
        .map(|(input, result)| (input.encoded_len(), result.error.as_ref()))
        .collect();
    context.delay_rejected_items(parts.into_iter()).await;
    Ok(pb::EmbedResponse { results, field })
}

#[cfg(test)]
mod tests {
    use super::*;

    /// A future contains the futures that it awaits by value. Its size can multiply at each level, and it is copied
    /// when it starts.
    #[tokio::test]
    async fn a_search_takes_little_memory_while_it_waits() {
        use crate::api::call::{fuzzed, unary};
        let api = crate::api::Api(fuzzed::coordinator());
        let rpc = unary::Rpc {
            name: "Search",
            is_read: true,
        };
        let scope: unary::ScopeOf<pb::SearchRequest> = |_| crate::access::Scope::Cluster;
        let handler = |context, message| unary::in_collection(context, message, scope, search_one);
        let search = unary::serve(
            api,
            rpc,
            tonic::Request::new(pb::SearchRequest::default()),
            scope,
            handler,
        );
        assert!(size_of_val(&search) < 4 << 10, "{} bytes", size_of_val(&search));
    }
}
