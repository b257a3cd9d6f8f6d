//! Handlers for search, recommendation and embedding. The logic is in [`crate::search`].

use std::sync::Arc;

use futures::StreamExt;
use omma_cluster::uid::HasUid;
use omma_common::error::{ApiError, Reason};
use omma_common::limits::{DEFAULT_MAX_TOTAL, MAX_PAGE_BYTES, MAX_QUERIES};
use omma_nodes::cluster_map::Collection;
use omma_nodes::scatter::read_consistency::ReadConsistency;
use omma_proto::v1 as pb;
use omma_validate as validate;
use omma_validate::filter;
use prost::Message;

use crate::access::Scope;
use crate::context::Context;
use crate::metrics::{FAN_OUT_SECONDS, MERGE_SECONDS};
use crate::router::GroupReader;
use crate::search::{self, MAX_CONCURRENT_ENCODINGS, PageToken, Plan, QueryInputs, SearchOptions, StatisticsSource};

/// Limits on the total size of all filters in a batch, after parameter substitution. They are needed because each shard
/// group receives all filters of the batch in one message.
const MAX_BATCH_FILTER_VALUES: usize = 1 << 17;
const MAX_BATCH_FILTER_BYTES: usize = 4 << 20;
/// The maximum sum of `Query.max_total` over the queries of a batch that have a total, facets or sorting.
const MAX_BATCH_TOTAL: usize = MAX_QUERIES * DEFAULT_MAX_TOTAL;

pub(super) async fn search_one(
    mut context: Context,
    collection: Arc<Collection>,
    request: Arc<pb::SearchRequest>,
) -> Result<pb::SearchResponse, ApiError> {
    let mut options = SearchOptions::new(
        request.include_attributes,
        &request.attribute_names,
        request.include_thumbnail,
    )?;
    options.allow_partial = request.allow_partial;
    context.skipped_groups = request.allow_partial.then(Arc::default);
    let read_consistency = &validate::read_consistency(request.consistency, &request.session_tokens)?;
    let reader = GroupReader {
        context: &context,
        collection: &collection,
        read_consistency,
    };
    let query = request
        .query
        .as_ref()
        .ok_or_else(|| ApiError::invalid_field("query", "must be set"))?;

    // Pagination is stateless: a later page repeats the search, and excludes the hits that the client's token lists.
    let token = PageToken::first_page(&request.collection, &collection, query)
        .resume(&request.page_token, &context.coordinator.limits)?;
    let plan = Box::pin(search::plan_page(reader, options, query, &token)).await?;
    let result = search::execute(reader, &[plan], options)
        .await?
        .pop()
        .unwrap_or_default();

    let mut remaining_bytes = MAX_PAGE_BYTES;
    let mut response = Box::pin(result.into_page(reader, options, token.clone(), &mut remaining_bytes)).await?;
    if query.objects.is_some() && request.page_token.is_empty() {
        Box::pin(search::objects::add_to_response(
            reader,
            options,
            query,
            &token,
            remaining_bytes,
            &mut response,
        ))
        .await?;
    }

    let timings = response.timings.unwrap_or_default();
    for (histogram, duration) in [(&FAN_OUT_SECONDS, timings.fan_out), (&MERGE_SECONDS, timings.merge)] {
        histogram.observe_duration(duration.unwrap_or_default().try_into().unwrap_or_default());
    }
    Ok(response)
}

pub(super) async fn batch_search(
    mut context: Context,
    collection: Arc<Collection>,
    request: Arc<pb::BatchSearchRequest>,
) -> Result<pb::BatchSearchResponse, ApiError> {
    validate::query_count(request.queries.len(), &context.coordinator.limits)?;
    let mut options = SearchOptions::new(
        request.include_attributes,
        &request.attribute_names,
        request.include_thumbnail,
    )?;
    options.allow_partial = request.allow_partial;
    context.skipped_groups = request.allow_partial.then(Arc::default);
    let read_consistency = &validate::read_consistency(request.consistency, &request.session_tokens)?;
    let reader = GroupReader {
        context: &context,
        collection: &collection,
        read_consistency,
    };

    let first_page = |query| PageToken::first_page(&request.collection, &collection, query);
    let tokens: Vec<_> = request.queries.iter().map(first_page).collect();
    // Planning embeds the queries. It gets an earlier deadline, which leaves time to run the queries that are ready.
    let plans = plan_all(
        GroupReader {
            context: &context.with_deadline(context.deadline.for_batch_items()),
            ..reader
        },
        options,
        &request.queries,
        &tokens,
    )
    .await?;
    Box::pin(fail_if_collection_is_stale(reader, &plans)).await?;

    let errors: Vec<_> = plans
        .iter()
        .map(|plan| plan.as_ref().err().map(ApiError::to_rpc_status))
        .collect();
    let plans: Vec<_> = plans.into_iter().filter_map(Result::ok).collect();
    let mut plan_results = search::execute(reader, &plans, options).await?.into_iter();

    // Throttle clients that send large invalid queries, by delaying the response.
    let query_sizes = request.queries.iter().map(Message::encoded_len);
    context
        .delay_rejected_items(query_sizes.zip(errors.iter().map(Option::as_ref)))
        .await;

    let failure = |error| pb::BatchSearchResult {
        response: None,
        error: Some(error),
    };
    let mut results = Vec::new();
    let mut remaining_bytes = MAX_PAGE_BYTES;
    for (token, error) in tokens.into_iter().zip(errors) {
        if let Some(error) = error {
            results.push(failure(error));
            continue;
        }
        let result = plan_results.next().unwrap_or_default();
        // This error means that the query's text could not be embedded, and that keyword search found nothing either.
        // Only this query fails, not the whole batch.
        if let Some(error) = &result.encoding_error {
            results.push(failure(error.to_rpc_status()));
            continue;
        }

        let available_bytes = remaining_bytes;
        let page = result.into_page(reader, options, token, &mut remaining_bytes).await?;
        let page_bytes = page.encoded_len();
        if page.truncated || page_bytes > available_bytes {
            // Fail the query, because clients do not expect truncated results in a batch. With no bytes left, later
            // queries fail too, and skip reading their thumbnails.
            remaining_bytes = 0;
            results.push(failure(response_full_error().to_rpc_status()));
        } else {
            // `into_page` has already reduced the budget. Make sure that at least the page's encoded size is deducted.
            remaining_bytes = remaining_bytes.min(available_bytes - page_bytes);
            results.push(pb::BatchSearchResult {
                response: Some(page),
                error: None,
            });
        }
    }
    Ok(pb::BatchSearchResponse { results })
}

fn response_full_error() -> ApiError {
    let message = "the response has no room for the hits of this query: send it to Search";
    ApiError::new(Reason::MessageTooLarge, message).with_limit("page bytes", MAX_PAGE_BYTES)
}

/// Returns a plan or an error for each query. Fails as a whole only if the queries are too large in total.
async fn plan_all(
    reader: GroupReader<'_>,
    options: SearchOptions<'_>,
    queries: &[pb::Query],
    tokens: &[PageToken],
) -> Result<Vec<Result<Plan, ApiError>>, ApiError> {
    // Analyze all queries first, so that one fan-out can collect their keyword statistics.
    let path = |i: usize| format!("queries[{i}]");
    let mut all_inputs = Vec::new();
    for (i, query) in queries.iter().enumerate() {
        all_inputs.push(QueryInputs::new(reader, &path(i), query));
        // With many synonyms, one analysis can take milliseconds.
        tokio::task::yield_now().await;
    }
    let all_inputs = &all_inputs;
    let statistics = &StatisticsSource::new(all_inputs.iter().flatten(), options);

    let plan = |i: usize| async move {
        let inputs = all_inputs[i].as_ref().map_err(ApiError::clone)?;
        let options = [
            ("objects", queries[i].objects.is_some()),
            ("as_subscription", queries[i].as_subscription),
        ];
        if let Some((name, _)) = options.into_iter().find(|(_, is_set)| *is_set) {
            let problem = "cannot be used in a batch: send this query alone";
            return Err(ApiError::invalid_field(format!("{}.{name}", path(i)), problem));
        }
        let mut plan = search::plan(reader, &path(i), &queries[i], inputs, statistics)
            .await
            .map_err(ApiError::retryable_if_timed_out)?;
        plan.start_at(&tokens[i]);
        Ok::<_, ApiError>(plan)
    };
    let pending_plans: Vec<_> = (0..queries.len()).map(plan).collect();
    let mut plan_stream = futures::stream::iter(pending_plans).buffered(MAX_CONCURRENT_ENCODINGS);

    let mut plans = Vec::new();
    let mut batch_size = BatchSize::default();
    while let Some(plan) = plan_stream.next().await {
        if let Ok(plan) = &plan {
            batch_size.add(plan);
            batch_size.check()?;
        }
        plans.push(plan);
    }
    Ok(plans)
}

/// The sizes that are limited for a batch as a whole.
#[derive(Default)]
struct BatchSize {
    filter_values: usize,
    filter_bytes: usize,
    max_total: usize,
}

impl BatchSize {
    fn add(&mut self, plan: &Plan) {
        for plan_filter in plan.filters() {
            self.filter_values += filter::list_value_count(plan_filter);
            self.filter_bytes += plan_filter.encoded_len();
        }
        self.max_total += plan.max_total();
    }

    fn check(&self) -> Result<(), ApiError> {
        let limit = |name, max| validate::NamedLimit { name, max };
        validate::check_limit(
            "queries",
            self.filter_values,
            limit("batch filter values", MAX_BATCH_FILTER_VALUES),
            |count| format!("have filters with at least {count} values"),
        )?;
        validate::check_limit(
            "queries",
            self.filter_bytes,
            limit("batch filter bytes", MAX_BATCH_FILTER_BYTES),
            |count| format!("have filters of at least {count} bytes"),
        )?;
        validate::check_limit(
            "queries",
            self.max_total,
            limit("batch result set hits", MAX_BATCH_TOTAL),
            |count| format!("have a combined max_total of at least {count} hits"),
        )
    }
}

/// Fails the whole batch if an item failed because the cached collection is stale, so that the request is retried.
async fn fail_if_collection_is_stale<T>(
    reader: GroupReader<'_>,
    results: &[Result<T, ApiError>],
) -> Result<(), ApiError> {
    let find_error = |reasons: &[Reason]| {
        results
            .iter()
            .filter_map(|result| result.as_ref().err())
            .find(|error| reasons.contains(&error.reason))
            .cloned()
    };
    if let Some(error) = find_error(&[Reason::CollectionNotFound]) {
        return Err(error);
    }
    let Some(error) = find_error(&[Reason::FieldNotFound, Reason::ModelNotReady]) else {
        return Ok(());
    };

    let scope = Scope::CollectionUid(&reader.collection.entry.name, reader.collection.entry.uid());
    // `reload_collection` only succeeds if the current collection differs from the cached one.
    let was_stale = reader
        .context
        .reload_collection(scope, reader.collection, error.clone())
        .await
        .is_ok();
    if was_stale { Err(error) } else { Ok(()) }
}

pub(super) async fn recommend(
    context: Context,
    collection: Arc<Collection>,
    request: Arc<pb::RecommendRequest>,
) -> Result<pb::RecommendResponse, ApiError> {
    let read_consistency = &validate::read_consistency(request.consistency, &request.session_tokens)?;
    search::recommend(
        GroupReader {
            context: &context,
            collection: &collection,
            read_consistency,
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
        read_consistency: &ReadConsistency::linearizable(),
    };
    let (field, outcomes) = search::embed(
        GroupReader {
            context: &context.with_deadline(context.deadline.for_batch_items()),
            ..reader
        },
        &request,
    )
    .await?;
    Box::pin(fail_if_collection_is_stale(reader, &outcomes)).await?;

    let failure = |error: ApiError| pb::EmbedResult {
        error: Some(error.to_rpc_status()),
        ..Default::default()
    };
    let results: Vec<_> = outcomes
        .into_iter()
        .map(|outcome| outcome.unwrap_or_else(failure))
        .collect();
    let items: Vec<_> = request
        .inputs
        .iter()
        .zip(&results)
        .map(|(input, result)| (input.encoded_len(), result.error.as_ref()))
        .collect();
    // Throttle clients that send large invalid inputs, by delaying the response.
    context.delay_rejected_items(items.into_iter()).await;
    Ok(pb::EmbedResponse { results, field })
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Guards the sizes of a search's futures. A future stores all futures that it awaits inline, so its size can grow
    /// unnoticed, and every request has to copy it.
    #[tokio::test]
    async fn a_search_takes_little_memory_while_it_waits() {
        use crate::api::rpc::call::{Call, CollectionCall};
        use crate::api::rpc::{fuzz_support, unary};

        fn future_size<Fut>(_handler: fn(Context, Arc<Collection>, Arc<pb::SearchRequest>) -> Fut) -> usize {
            size_of::<Fut>()
        }

        let api = crate::api::Api(fuzz_support::coordinator());
        let rpc = unary::RpcInfo {
            name: "Search",
            is_read: true,
        };
        let call =
            || -> Box<dyn Call> { CollectionCall::new(pb::SearchRequest::default(), |_| Scope::Cluster, search_one) };
        let serve = unary::serve(api, rpc, tonic::Request::new(call()));
        let run = call().run(fuzz_support::context().unwrap());
        let bytes = [size_of_val(&serve), size_of_val(&*run), future_size(search_one)];
        assert!(bytes.iter().all(|bytes| *bytes < 4 << 10), "{bytes:?} bytes");
    }
}
