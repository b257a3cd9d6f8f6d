//! Reads the events of a subscription from all shard groups: a page at a time, or as a stream of such pages.

mod attributes;
mod page;

use std::sync::Arc;
use std::time::Duration;

use futures::future::BoxFuture;
use futures::stream::{self, BoxStream};
use futures::{StreamExt, TryStreamExt};
use omma_common::deadline::Deadline;
use omma_common::error::{ApiError, Reason};
use omma_common::limits::DEFAULT_DEADLINE_SECONDS;
use omma_common::retry::Backoff;
use omma_proto::internal::v1::{EventCursor, ListGroupEventsRequest, SubscriptionKey};
use omma_proto::v1 as pb;
use tokio::sync::watch;
use tonic::codegen::http::HeaderMap;
use tonic::{Request, Response, Status};
use tower::service_fn;

use super::manage;
use crate::access::{Role, Scope, Work};
use crate::api::Api;
use crate::api::call::RpcResult;
use crate::api::call::table::{NewRow, Serve, Table, grpc};
use crate::api::call::unary::{self, Rpc, ScopeOf};
use crate::cluster_map::{ClusterMap, Collection};
use crate::context::Context;
use crate::metrics::EVENTS_DELIVERED;
use crate::reads::pages;
use crate::{search, validate};

const MAX_WAIT: Duration = Duration::from_secs(20);
/// A stream sends a message at least so often, which keeps proxies from closing it.
const HEARTBEAT: Duration = Duration::from_secs(15);

const SCOPE: ScopeOf<pb::ListEventsRequest> = |request| Scope::CollectionOrAlias(&request.collection);

pub(crate) async fn list(
    context: Context,
    collection: Arc<Collection>,
    request: Arc<pb::ListEventsRequest>,
) -> Result<pb::ListEventsResponse, ApiError> {
    validate::collection_name("subscription", &request.subscription)?;
    let given = page::read_cursor(&request.cursor)?;
    let wait = request.wait.map_or(Some(Duration::ZERO), |wait| {
        Duration::try_from(wait).ok().filter(|wait| *wait <= MAX_WAIT)
    });
    let wait =
        wait.ok_or_else(|| ApiError::field("wait", format!("must be from 0 to {} seconds", MAX_WAIT.as_secs())))?;
    let patience = Deadline::after(wait.min(context.deadline.left() * 3 / 4));
    let start = match given {
        Some(cursor) => page::Start::After(cursor),
        None if request.only_new => page::Start::Now,
        None => page::Start::Oldest,
    };
    // This also brings the groups that have got writes since.
    let map = context.cluster().fresh_map(context.deadline).await?;
    let EventCursor {
        collection_uid,
        subscription_id,
        ..
    } = cursor(&map, &collection, &request.subscription, &start)?;
    let mut news = context.coordinator.events.watch(SubscriptionKey {
        collection_uid,
        subscription_id,
    });
    let (mut found, mut next) = read(&context, &collection, &request, &map, start).await?;
    while found.events.is_empty() && !found.missed && !patience.passed() {
        let again = async {
            // The sender lives as long as it has readers.
            let _ = news.changed().await;
            let map = context.cluster().map().await?;
            read(&context, &collection, &request, &map, page::Start::After(next)).await
        };
        (found, next) = tokio::select! {
            page = again => page?,
            () = tokio::time::sleep_until(patience.instant()) => break,
            // A coordinator that stops should not have to wait for this call.
            () = context.coordinator.shutdown.clone().begun() => break,
        };
    }
    let scale = manage::find(&map, &collection, &request.subscription)?.scale;
    found
        .events
        .iter_mut()
        .for_each(|event| event.relevance = scale.map(|scale| search::relevance(scale, event.score)));
    if request.include_attributes {
        attributes::add(&context, &collection, &mut found).await?;
    }
    EVENTS_DELIVERED.add(found.events.len() as u64);
    Ok(found)
}

/// One page, and the cursor after it.
async fn read(
    context: &Context,
    collection: &Collection,
    request: &pb::ListEventsRequest,
    map: &ClusterMap,
    start: page::Start,
) -> Result<(pb::ListEventsResponse, EventCursor), ApiError> {
    let count = pages::size(request.page_size)?;
    let after = cursor(map, collection, &request.subscription, &start)?;
    let ask = |group| ListGroupEventsRequest {
        header: Some(collection.header(group)),
        after: Some(after.clone()),
        count: count as u32,
        client: context.client.0,
    };
    let responses = manage::ask_all_groups(context, ask).await?;
    responses
        .iter()
        .try_for_each(|(_, response)| context.reserve(response))?;
    Ok(page::merge(&start, after, responses, count))
}

/// The cursor from which the groups are read.
fn cursor(map: &ClusterMap, collection: &Collection, name: &str, start: &page::Start) -> Result<EventCursor, ApiError> {
    let entry = manage::find(map, collection, name)?;
    match start {
        page::Start::After(given)
            if (given.collection_uid, given.subscription_id) == (entry.collection_uid, entry.id) =>
        {
            Ok(given.clone())
        }
        page::Start::After(_) => {
            let problem = format!(
                "is of another subscription than {name:?}, or of an earlier one with that name: begin without it"
            );
            Err(ApiError::bad_field(Reason::SubscriptionNotFound, "cursor", problem))
        }
        _ => Ok(EventCursor {
            collection_uid: entry.collection_uid,
            subscription_id: entry.id,
            keys: Default::default(),
        }),
    }
}

/// Serves a stream. Its first page is like any other call.
async fn follow(
    api: Api,
    rpc: Rpc,
    request: Request<pb::FollowEventsRequest>,
) -> RpcResult<BoxStream<'static, Result<pb::FollowEventsResponse, Status>>> {
    let context = Context::new(&api.0, &request)?;
    let headers = request.metadata().clone().into_headers();
    let request = request.map(
        |pb::FollowEventsRequest {
             collection,
             subscription,
             cursor,
             only_new,
             include_attributes,
         }| {
            pb::ListEventsRequest {
                collection,
                subscription,
                cursor,
                only_new,
                include_attributes,
                ..Default::default()
            }
        },
    );
    let asked = request.get_ref().clone();
    let handler = |context, message| unary::in_collection(context, message, SCOPE, list);
    let first = unary::serve(api, rpc, request, SCOPE, handler).await?.into_inner();
    let EventCursor {
        collection_uid,
        subscription_id,
        ..
    } = page::read_cursor(&first.cursor)?.unwrap_or_default();
    let mut news = context.coordinator.events.watch(SubscriptionKey {
        collection_uid,
        subscription_id,
    });
    news.mark_changed();
    let request = pb::ListEventsRequest {
        cursor: first.cursor.clone(),
        ..asked
    };
    let later = stream::try_unfold(
        Follower {
            context,
            headers,
            request,
            collection_uid,
            news,
        },
        |mut follower| async move { follower.next_page().await.map(|page| Some((page, follower))) },
    );
    let message =
        |pb::ListEventsResponse { events, cursor, missed }| pb::FollowEventsResponse { events, cursor, missed };
    Ok(Response::new(
        stream::iter([Ok(first)])
            .chain(later)
            .map_ok(message)
            .map_err(Status::from)
            .boxed(),
    ))
}

/// A stream after its first page.
struct Follower {
    context: Context,
    /// A stream may last for days: longer than its caller's credentials, which are in these.
    headers: HeaderMap,
    /// With the latest cursor.
    request: pb::ListEventsRequest,
    collection_uid: u64,
    news: watch::Receiver<()>,
}

impl Follower {
    /// The next events, or after a [`HEARTBEAT`] none. Without news it asks no shard group.
    async fn next_page(&mut self) -> Result<pb::ListEventsResponse, ApiError> {
        let heartbeat = tokio::time::Instant::now() + HEARTBEAT;
        let mut backoff = Backoff::new(Duration::from_millis(20), Duration::from_secs(1));
        let patience = Deadline::after(2 * HEARTBEAT);
        loop {
            let has_news = tokio::select! {
                biased;
                () = self.context.coordinator.shutdown.clone().begun() => {
                    return Err(ApiError::new(Reason::ShuttingDown, "this coordinator stops: call again with the last cursor"));
                }
                () = tokio::time::sleep_until(heartbeat) => false,
                _ = self.news.changed() => true,
            };
            let context = self.renewed_context()?;
            if !has_news && context.collection(SCOPE(&self.request)).await?.entry.uid == self.collection_uid {
                return Ok(pb::ListEventsResponse {
                    cursor: self.request.cursor.clone(),
                    ..Default::default()
                });
            }
            let read = || unary::in_collection(context, self.request.clone(), SCOPE, list);
            let page = match self
                .context
                .coordinator
                .limiters
                .turns
                .run(self.context.client.0, Work::Read, read)
                .await
            {
                // One event wakes all streams of its subscription at once.
                Err(error) if error.reason == Reason::Overloaded && backoff.sleep(patience).await => {
                    self.news.mark_changed();
                    continue;
                }
                page => page?,
            };
            // The stream's buffer stays as large as its largest page.
            self.context
                .memory
                .reserve_response(prost::Message::encoded_len(&page))?;
            self.request.cursor.clone_from(&page.cursor);
            if page.missed || !page.events.is_empty() {
                // Further pages may be waiting.
                self.news.mark_changed();
                return Ok(page);
            }
        }
    }

    fn renewed_context(&self) -> Result<Context, ApiError> {
        let mut context = self.context.for_step();
        if context.coordinator.access.requires_credentials() {
            context.caller = context.coordinator.access.caller(&self.headers)?;
            context.caller.check_role(Role::Read)?;
        }
        context.deadline = Deadline::after(Duration::from_secs(DEFAULT_DEADLINE_SECONDS));
        Ok(context)
    }
}

/// Adds the stream of events, which checks its rights again and again.
pub(crate) fn add_stream(
    table: &mut Table,
    role: Role,
) -> NewRow<'_, pb::FollowEventsRequest, pb::FollowEventsResponse> {
    let serve: Box<Serve> = Box::new(|api, rpc, request| {
        let mut grpc = grpc(&api);
        let service =
            service_fn(move |request| -> BoxFuture<'static, _> { Box::pin(follow(api.clone(), rpc, request)) });
        Box::pin(async move { grpc.server_streaming(service, request).await })
    });
    table.add(
        role,
        serve,
        #[cfg(any(test, fuzzing))]
        crate::api::call::fuzzed::in_collection(list),
    )
}
