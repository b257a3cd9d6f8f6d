//! Reads the events of a subscription from all shard groups, by long polling or as a stream. An event records that an
//! image has matched the subscription's stored query or, in a *change feed*, no longer does. A response sets `missed`
//! if some events expired before the client read them.

mod attributes;
mod renames;

use std::sync::Arc;
use std::time::Duration;

use futures::future::BoxFuture;
use futures::stream::{self, BoxStream};
use futures::{StreamExt, TryStreamExt};
use omma_cluster::generation::generation_of;
use omma_common::deadline::Deadline;
use omma_common::error::{ApiError, Reason};
use omma_common::limits::DEFAULT_DEADLINE_SECONDS;
use omma_common::retry::Backoff;
use omma_events::page;
use omma_nodes::cluster_map::{ClusterMap, Collection};
use omma_proto::v1 as pb;
use omma_proto_internal::v1::{EventCursor, ListGroupEventsRequest, SubscriptionKey};
use omma_validate as validate;
use tokio::sync::watch;
use tonic::codegen::http::HeaderMap;
use tonic::{Request, Response, Status};
use tower::service_fn;

use super::manage;
use crate::access::{Role, Scope, WorkKind};
use crate::api::Api;
use crate::api::rpc::RpcResult;
use crate::api::rpc::call::{Call, CollectionCall, ScopeFn};
use crate::api::rpc::table::{RpcEntryBuilder, RpcTable, ServeFn, grpc_server};
use crate::api::rpc::unary::{self, RpcInfo};
use crate::context::Context;
use crate::metrics::EVENTS_DELIVERED;
use crate::reads::pages;
use crate::search;

/// The longest time that a long poll may wait for events.
const MAX_WAIT: Duration = Duration::from_secs(20);
/// The longest time that a request spends skipping video frames that continue an appearance (a run of matching frames
/// that is reported as one event).
const MAX_SKIP_TIME: Duration = Duration::from_secs(2);
/// The number of events to read at a time while skipping.
const SKIP_BATCH_SIZE: usize = 1000;
/// A stream sends a message at least this often, so that proxies do not close it.
const HEARTBEAT_INTERVAL: Duration = Duration::from_secs(15);

/// Returns the resource that the caller must have access to: the collection that the request names.
const REQUEST_SCOPE: ScopeFn<pb::ListEventsRequest> = |request| Scope::CollectionOrAlias(&request.collection);

pub(crate) async fn list(
    context: Context,
    collection: Arc<Collection>,
    request: Arc<pb::ListEventsRequest>,
) -> Result<pb::ListEventsResponse, ApiError> {
    validate::resource_name("subscription", &request.subscription)?;
    let client_cursor = page::decode_cursor(&request.cursor)?;
    let wait = request
        .wait
        .map_or(Some(Duration::ZERO), |wait| validate::duration_at_most(wait, MAX_WAIT));
    let wait = wait
        .ok_or_else(|| ApiError::invalid_field("wait", format!("must be from 0 to {} seconds", MAX_WAIT.as_secs())))?;
    // Leave a quarter of the remaining time for building the response.
    let wait_deadline = Deadline::after(wait.min(context.deadline.remaining() * 3 / 4));
    let start = match client_cursor {
        Some(cursor) => page::StartPosition::After(cursor),
        None if request.only_new => page::StartPosition::Now,
        None => page::StartPosition::Oldest,
    };

    // A cached cluster map is not enough: it may lack newly added shard groups, which may already have events.
    let map = context.cluster().fresh_map(context.deadline).await?;
    let EventCursor {
        collection_uid,
        subscription_id,
        ..
    } = start_cursor(&map, &collection, &request.subscription, &start)?;
    let mut notifications = context.coordinator.event_poll.watch(SubscriptionKey {
        collection_uid,
        subscription_id,
    });

    let (mut response, mut next_cursor) = read_page(&context, &collection, &request, &map, start).await?;
    while response.events.is_empty() && !response.missed && !response.has_more && !wait_deadline.has_passed() {
        let next_page = async {
            // This cannot fail, because the sender is kept for as long as it has receivers.
            let _ = notifications.changed().await;
            let map = context.cluster().map().await?;
            read_page(
                &context,
                &collection,
                &request,
                &map,
                page::StartPosition::After(next_cursor),
            )
            .await
        };
        (response, next_cursor) = tokio::select! {
            page = next_page => page?,
            () = tokio::time::sleep_until(wait_deadline.instant()) => break,
            // Return early, so that long polls do not delay the shutdown.
            () = context.coordinator.shutdown.clone().wait() => break,
        };
    }

    // Convert raw similarity scores to relevances from 0 to 1, if the subscription's model is calibrated.
    let entry = manage::find_subscription(&map, &collection, &request.subscription)?;
    // A stored subscription may have the scale of a learned field that does not count as calibrated.
    let field = collection.schema().get(entry.field_id);
    let scale = entry
        .scale
        .filter(|_| !field.is_some_and(search::is_uncalibrated_projection));
    for event in response
        .events
        .iter_mut()
        .filter(|event| event.kind() == pb::EventKind::Matched)
    {
        event.relevance = scale.map(|scale| search::relevance(scale, event.score));
    }
    if request.include_attributes {
        attributes::add_to_events(&context, &collection, &mut response).await?;
    }
    EVENTS_DELIVERED.add(response.events.len() as u64);
    Ok(response)
}

/// Reads one page of events, and returns it with the cursor of the next page.
async fn read_page(
    context: &Context,
    collection: &Collection,
    request: &pb::ListEventsRequest,
    map: &Arc<ClusterMap>,
    mut start: page::StartPosition,
) -> Result<(pb::ListEventsResponse, EventCursor), ApiError> {
    let max_events = pages::validate_page_size(request.page_size)?;
    let entry = manage::find_subscription(map, collection, &request.subscription)?;
    let appearance_gap = entry
        .subscription
        .as_ref()
        .and_then(|subscription| Duration::try_from(subscription.appearance_gap?).ok());
    let mut settings = page::PageSettings {
        max_events,
        scan_count: max_events,
        appearance_gap: appearance_gap.unwrap_or_default(),
    };
    let skip_deadline = Deadline::after(MAX_SKIP_TIME.min(context.deadline.remaining() / 2));

    let is_feed = manage::is_feed(entry);
    let is_once_per_file = manage::is_once_per_file(entry);
    let mut map = map.clone();
    loop {
        let after = start_cursor(&map, collection, &request.subscription, &start)?;
        let build_request = |group| ListGroupEventsRequest {
            header: Some(collection.request_header(group)),
            after: Some(after.clone()),
            count: settings.scan_count as u32,
            client: context.client.0,
        };
        // Release the memory of skipped events after each batch.
        let batch_context = context.with_own_memory_scope();
        let responses = manage::send_to_all_groups(&batch_context, build_request).await?;
        for (_, response) in &responses {
            batch_context.reserve_memory_for(response)?;
        }

        let (
            page::Page {
                response: mut page,
                contents,
            },
            next_cursor,
        ) = page::merge(&start, after, responses, settings);
        // The groups are read at slightly different times. If a slot moved in between, its new group may have returned
        // an event whose predecessor reached the old group too late for this page.
        if is_feed && (!page.events.is_empty() || matches!(start, page::StartPosition::Now)) {
            let epoch = map.epoch;
            map = context.cluster().fresh_map(context.deadline).await?;
            if map.epoch != epoch {
                continue;
            }
        }
        if !page.has_more || page.missed || skip_deadline.has_passed() {
            if is_once_per_file {
                Box::pin(renames::follow(context, collection, &mut page.events, &contents)).await?;
            }
            context.reserve_memory_for(&page)?;
            return Ok((page, next_cursor));
        }
        start = page::StartPosition::After(next_cursor);
        settings.scan_count = SKIP_BATCH_SIZE;
    }
}

/// Returns the cursor to read from. A cursor from the client must belong to the subscription `name`.
fn start_cursor(
    map: &ClusterMap,
    collection: &Collection,
    name: &str,
    start: &page::StartPosition,
) -> Result<EventCursor, ApiError> {
    let entry = manage::find_subscription(map, collection, name)?;
    let generation = manage::is_feed(entry).then(|| generation_of(&map.cluster_id));
    let expiry_attribute = generation.map_or_else(String::new, |_| collection.entry.expiry_attribute.clone());
    match start {
        page::StartPosition::After(client_cursor)
            if (client_cursor.collection_uid, client_cursor.subscription_id) == (entry.collection_uid, entry.id) =>
        {
            Ok(EventCursor {
                generation,
                expiry_attribute,
                ..client_cursor.clone()
            })
        }
        page::StartPosition::After(_) => {
            let problem =
                format!("belongs to another subscription than {name:?}, or to an earlier one with that name: omit it");
            Err(ApiError::invalid_field_with_reason(
                Reason::SubscriptionNotFound,
                "cursor",
                problem,
            ))
        }
        _ => Ok(EventCursor {
            collection_uid: entry.collection_uid,
            subscription_id: entry.id,
            generation,
            expiry_attribute,
            ..Default::default()
        }),
    }
}

/// Serves a `FollowEvents` stream. Its first page is authorized and logged like a unary request.
async fn follow(
    api: Api,
    rpc: RpcInfo,
    request: Request<pb::FollowEventsRequest>,
) -> RpcResult<BoxStream<'static, Result<pb::FollowEventsResponse, Status>>> {
    let context = Context::new(&api.0, &request)?;
    let headers = request.metadata().clone().into_headers();
    let request = request.map(|message| pb::ListEventsRequest {
        collection: message.collection,
        subscription: message.subscription,
        cursor: message.cursor,
        only_new: message.only_new,
        include_attributes: message.include_attributes,
        ..Default::default()
    });

    let list_request = request.get_ref().clone();
    let first_page = *unary::serve(api, rpc, request.map(list_call)).await?.into_inner();

    let EventCursor {
        collection_uid,
        subscription_id,
        ..
    } = page::decode_cursor(&first_page.cursor)?.unwrap_or_default();
    let mut notifications = context.coordinator.event_poll.watch(SubscriptionKey {
        collection_uid,
        subscription_id,
    });
    // Read the second page without waiting, because events may have arrived before the watch began.
    notifications.mark_changed();
    let request = pb::ListEventsRequest {
        cursor: first_page.cursor.clone(),
        ..list_request
    };
    let stream_state = EventStream {
        context,
        headers,
        request,
        collection_uid,
        notifications,
    };
    let later_pages = stream::try_unfold(stream_state, |mut state| async move {
        state.next_page().await.map(|page| Some((page, state)))
    });

    let to_message = |pb::ListEventsResponse {
                          events, cursor, missed, ..
                      }| pb::FollowEventsResponse { events, cursor, missed };
    let messages = stream::iter([Ok(first_page)])
        .chain(later_pages)
        .map_ok(to_message)
        .map_err(Status::from);
    Ok(Response::new(messages.boxed()))
}

fn list_call(request: pb::ListEventsRequest) -> Box<dyn Call<pb::ListEventsResponse>> {
    CollectionCall::new(request, REQUEST_SCOPE, list)
}

/// The state of a stream after its first page.
struct EventStream {
    context: Context,
    /// The request headers. Their credentials are checked for every page, because a stream can outlive them.
    headers: HeaderMap,
    /// The request for the next page, with the latest cursor.
    request: pb::ListEventsRequest,
    collection_uid: u64,
    /// Signals that the subscription may have new events, or has been deleted.
    notifications: watch::Receiver<()>,
}

impl EventStream {
    /// Waits for new events, or returns an empty page after [`HEARTBEAT_INTERVAL`]. Shard groups are only queried after
    /// a notification.
    async fn next_page(&mut self) -> Result<pb::ListEventsResponse, ApiError> {
        let heartbeat_deadline = tokio::time::Instant::now() + HEARTBEAT_INTERVAL;
        let mut backoff = Backoff::new(Duration::from_millis(20), Duration::from_secs(1));
        let retry_deadline = Deadline::after(2 * HEARTBEAT_INTERVAL);
        loop {
            let is_notified = tokio::select! {
                biased;
                () = self.context.coordinator.shutdown.clone().wait() => {
                    let message = "this coordinator is shutting down: reconnect with the last cursor";
                    return Err(ApiError::new(Reason::ShuttingDown, message));
                }
                () = tokio::time::sleep_until(heartbeat_deadline) => false,
                _ = self.notifications.changed() => true,
            };
            let context = self.next_page_context()?;
            // No events arrived in time, so send an empty page as a heartbeat. But if the collection name or alias now
            // refers to another collection, go on to read a page. That read fails, and ends the stream with its error.
            if !is_notified && context.collection(REQUEST_SCOPE(&self.request)).await?.entry.uid == self.collection_uid
            {
                return Ok(pb::ListEventsResponse {
                    cursor: self.request.cursor.clone(),
                    ..Default::default()
                });
            }

            let scheduler = &self.context.coordinator.limiters.scheduler;
            scheduler.wait_for_turn(self.context.client.0, WorkKind::Read).await;
            let page = match list_call(self.request.clone()).run(context).await {
                // One event wakes all streams of its subscription, which can briefly overload the nodes.
                Err(error) if error.reason == Reason::Overloaded && backoff.sleep(retry_deadline).await => {
                    self.notifications.mark_changed();
                    continue;
                }
                page => *page?,
            };

            // The stream's send buffer never shrinks, so keep memory reserved for the largest page so far until the
            // stream ends.
            self.context
                .memory
                .reserve_response(prost::Message::encoded_len(&page))?;
            self.request.cursor.clone_from(&page.cursor);
            if page.missed || page.has_more || !page.events.is_empty() {
                // More events may be waiting, so make the next call read again without waiting for a notification.
                self.notifications.mark_changed();
                return Ok(page);
            }
        }
    }

    /// Checks the credentials again, and returns a context with its own deadline and memory reservation for one page.
    fn next_page_context(&self) -> Result<Context, ApiError> {
        let mut context = self.context.with_own_memory_scope();
        if context.coordinator.authenticator.requires_credentials() {
            context.caller = context.coordinator.authenticator.authenticate(&self.headers)?;
            context.caller.check_role(Role::Read)?;
        }
        context.deadline = Deadline::after(Duration::from_secs(DEFAULT_DEADLINE_SECONDS));
        Ok(context)
    }
}

/// Adds the `FollowEvents` RPC, whose handler checks access for every page.
pub(crate) fn add_stream(table: &mut RpcTable, role: Role) -> RpcEntryBuilder<'_> {
    let serve: Box<ServeFn> = Box::new(|api, rpc, request| {
        let mut grpc = grpc_server(&api);
        let service =
            service_fn(move |request| -> BoxFuture<'static, _> { Box::pin(follow(api.clone(), rpc, request)) });
        Box::pin(async move { grpc.server_streaming(service, request).await })
    });
    table.add::<pb::FollowEventsRequest>(
        role,
        serve,
        #[cfg(any(test, fuzzing))]
        crate::api::rpc::fuzz_support::wrap_collection_handler(list),
    )
}
