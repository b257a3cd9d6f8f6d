//! The state shared by all requests ([`Coordinator`]), and the context of one request ([`Context`]).
//!
//! The context also throttles clients that retry too early or send large invalid requests, by delaying their error
//! responses. A [`RejectionCost`] is the penalty for one rejected request, from which the delay is computed.

use std::net::SocketAddr;
use std::sync::Arc;
use std::time::{Duration, Instant};

use omma_cluster::uid::HasUid;
use omma_common::backup;
use omma_common::deadline::Deadline;
use omma_common::error::{ApiError, Reason};
use omma_common::shutdown::Shutdown;
use omma_nodes::cluster_map::cache::unknown_collection;
use omma_nodes::cluster_map::{ClusterCache, ClusterMap, Collection};
use omma_nodes::scatter::event_poll::EventPoll;
use omma_nodes::scatter::hedge::HedgeDelay;
use omma_nodes::scatter::skipped_groups::SkippedGroups;
use omma_proto::RpcStatus;
use omma_server::fair::QuotaGuard;
use omma_server::serve::ConnectInfo;
use omma_validate::{DECLARED_TYPE_KEY, Limits};
use prost::Message;
use tonic::Request;

use crate::access::{
    AdmittedRequest, Authenticator, Caller, ClientId, Limiters, RejectionCost, RequestMemory, RequestTimeout, Scope,
};

/// The client that the coordinator's own work is charged to.
const SERVER_CLIENT: ClientId = ClientId(u64::MAX - 1);

/// The state shared by all requests.
#[derive(Debug)]
pub(crate) struct Coordinator {
    pub(crate) cluster: ClusterCache,
    /// How long a search waits for a replica before it sends a hedged request to another replica.
    pub(crate) search_hedge: HedgeDelay,
    /// Lookups by ID have a separate hedge delay, because they are much faster than searches.
    pub(crate) lookup_hedge: HedgeDelay,
    /// Wakes the requests that wait for new matches of a subscription (a saved query).
    pub(crate) event_poll: EventPoll,
    /// The limits from the command-line flags.
    pub(crate) limits: Limits,
    /// The semaphores, queues and memory budget for admission control.
    pub(crate) limiters: Arc<Limiters>,
    pub(crate) shutdown: Shutdown,
    pub(crate) authenticator: Authenticator,
}

impl Coordinator {
    pub(crate) fn new(cluster: ClusterCache, limits: Limits, authenticator: Authenticator, shutdown: Shutdown) -> Self {
        Self {
            cluster,
            search_hedge: HedgeDelay::default(),
            lookup_hedge: HedgeDelay::default(),
            event_poll: EventPoll::default(),
            limits,
            limiters: Limiters::new(&limits),
            shutdown,
            authenticator,
        }
    }
}

/// The context of one request: its caller, deadline and reserved resources.
#[derive(Debug, Clone)]
pub(crate) struct Context {
    pub(crate) coordinator: Arc<Coordinator>,
    /// The authenticated identity and its permissions.
    pub(crate) caller: Arc<Caller>,
    /// The identity that the request is charged to when resources are shared fairly: the caller's tenant if it has
    /// one, and otherwise its API key or network address.
    pub(crate) client: ClientId,
    /// A random number by which shard nodes recognize the writes of the same request or ingest stream.
    pub(crate) load_id: u64,
    /// The client's network address, or that of its proxy.
    pub(crate) address: Option<SocketAddr>,
    /// When the request's message had been received, or its stream was opened.
    pub(crate) started_at: Instant,
    pub(crate) deadline: Deadline,
    pub(crate) memory: RequestMemory,
    /// Set if the request accepts partial results.
    pub(crate) skipped_groups: Option<Arc<SkippedGroups>>,
    /// Counts the request against `--max-requests` until the last clone is dropped.
    _permit: Arc<QuotaGuard>,
}

impl Context {
    /// Creates the context of a request. Fails if the request has not passed the admission layer.
    pub(crate) fn new<T>(coordinator: &Arc<Coordinator>, request: &Request<T>) -> Result<Self, ApiError> {
        let Some(AdmittedRequest {
            caller,
            client,
            memory,
            permit,
        }) = request.extensions().get().cloned()
        else {
            return Err(ApiError::new(Reason::Internal, "the request was not authenticated"));
        };
        let coordinator = Arc::clone(coordinator);
        let deadline = RequestTimeout::from_request(request).deadline();
        Ok(Self {
            coordinator,
            caller,
            client,
            load_id: rand::random(),
            address: request.extensions().get::<ConnectInfo>().map(|info| info.address),
            started_at: Instant::now(),
            deadline,
            memory,
            skipped_groups: None,
            _permit: permit,
        })
    }

    /// Creates the context for work that the coordinator does on its own behalf, with access to all images.
    pub(crate) fn for_server(coordinator: &Arc<Coordinator>, deadline: Deadline) -> Self {
        let limiters = &coordinator.limiters;
        Self {
            coordinator: Arc::clone(coordinator),
            caller: Arc::new(Caller::unrestricted()),
            client: SERVER_CLIENT,
            load_id: rand::random(),
            address: None,
            started_at: Instant::now(),
            deadline,
            memory: RequestMemory::new(limiters, SERVER_CLIENT),
            skipped_groups: None,
            _permit: Arc::new(limiters.requests.empty_reservation(SERVER_CLIENT.0)),
        }
    }

    pub(crate) fn cluster(&self) -> &ClusterCache {
        &self.coordinator.cluster
    }

    /// Returns a copy of the context with a different deadline.
    pub(crate) fn with_deadline(&self, deadline: Deadline) -> Self {
        Self {
            deadline,
            ..self.clone()
        }
    }

    /// Returns a context for one step of a long request. Memory that the step reserves is released with that context.
    pub(crate) fn with_own_memory_scope(&self) -> Self {
        Self {
            memory: RequestMemory::new(&self.coordinator.limiters, self.client),
            ..self.clone()
        }
    }

    /// Runs CPU-bound work on a blocking thread. See [`Limiters::run_blocking`].
    pub(crate) async fn run_blocking<T: Send + 'static>(
        &self,
        work: impl FnOnce() -> T + Send + 'static,
    ) -> Result<T, ApiError> {
        self.coordinator.limiters.run_blocking(self.client, work).await
    }

    /// Reserves memory for a shard node's response until the request completes.
    pub(crate) fn reserve_memory_for(&self, response: &impl Message) -> Result<(), ApiError> {
        self.memory.reserve(response.encoded_len())
    }

    /// Checks that the caller has access to `scope`, the resource that the request addresses. Aliases are resolved with
    /// the cached cluster map, which may be stale, so [`Context::collection`] checks again.
    pub(crate) fn authorize(&self, scope: &Scope<'_>) -> Result<(), ApiError> {
        let (Scope::CollectionOrAlias(name) | Scope::CollectionUid(name, _)) = *scope else {
            return self.caller.authorize(scope);
        };
        let map = self.cluster().cached_map();
        let collection = map.as_ref().and_then(|map| find_collection(map, *scope));
        self.caller
            .authorize_collection(collection.map_or(name, |collection| &collection.entry.name), name)
    }

    /// Returns the collection name for the audit log. If the request identifies its collection by UID, the name is
    /// taken from the cluster map, because the client could send any name along with the UID.
    pub(crate) fn collection_name_for_audit(&self, scope: Scope<'_>) -> String {
        if !matches!(scope, Scope::CollectionUid(..)) {
            return scope.collection_name().to_owned();
        }
        let map = self.cluster().cached_map();
        let collection_by_uid = map.as_ref().and_then(|map| find_collection(map, scope));
        collection_by_uid
            .map_or(scope.collection_name(), |collection| &collection.entry.name)
            .to_owned()
    }

    /// Resolves `scope` to a collection, and checks that the caller has access to it.
    pub(crate) async fn collection(&self, scope: Scope<'_>) -> Result<Arc<Collection>, ApiError> {
        let name = scope.collection_name();
        let collection = self
            .cluster()
            .collection(name, |map| find_collection(map, scope), self.deadline)
            .await?;
        self.caller.authorize_collection(&collection.entry.name, name)?;
        Ok(collection)
    }

    /// Checks that `collection` has no unfinished restore. A restore that the cached map shows may have just finished,
    /// so the metadata leader is asked before a request is rejected.
    pub(crate) async fn check_not_restoring(&self, collection: &Collection) -> Result<(), ApiError> {
        if backup::unfinished_restore(&collection.entry).is_none() {
            return Ok(());
        }
        let map = Box::pin(self.cluster().fresh_map(self.deadline)).await?;
        match map.collection_by_uid(collection.entry.uid()) {
            Some(current) => backup::check_not_restoring(&current.entry),
            None => Err(unknown_collection(&collection.entry.name)),
        }
    }

    /// Checks whether `error` occurred because `cached_collection` is stale. If the collection has been recreated or
    /// its fields or attribute types have changed, returns the current collection for a retry. Otherwise fails with
    /// `error`.
    pub(crate) async fn reload_collection(
        &self,
        scope: Scope<'_>,
        cached_collection: &Collection,
        error: ApiError,
    ) -> Result<Arc<Collection>, ApiError> {
        let same_collection = Scope::CollectionUid(scope.collection_name(), cached_collection.entry.uid());
        let scope = match error.reason {
            // The name may now refer to another collection, so resolve it again.
            Reason::CollectionNotFound => scope,
            _ if suggests_stale_schema(&error) => same_collection,
            _ => return Err(error),
        };

        self.cluster().fresh_map(self.deadline).await?;
        let current_collection = self.collection(scope).await?;
        let is_unchanged = current_collection.entry.uid == cached_collection.entry.uid
            && current_collection.entry.fields == cached_collection.entry.fields
            && current_collection.entry.attribute_types == cached_collection.entry.attribute_types;
        if is_unchanged {
            Err(error)
        } else {
            Ok(current_collection)
        }
    }

    /// Records a rejection, and returns how long to delay its response.
    pub(crate) fn record_rejection(&self, cost: Option<RejectionCost>) -> Duration {
        let Some(cost) = cost else {
            return Duration::ZERO;
        };
        let throttle = &self.coordinator.limiters.rejections;
        throttle.record_rejection(self.client, cost, tokio::time::Instant::now())
    }

    /// Delays a response that rejects some items of a batch. `items` yields the size and the error of each item.
    pub(crate) async fn delay_rejected_items<'a>(&self, items: impl Iterator<Item = (usize, Option<&'a RpcStatus>)>) {
        let mut rejected_bytes = 0;
        for (size, error) in items {
            if let Some(error) = error
                && let Some(RejectionCost::Bytes(bytes)) = RejectionCost::from_code(error.code.into(), size)
            {
                rejected_bytes += bytes;
            }
        }

        if rejected_bytes > 0 {
            self.delay_rejection(Some(RejectionCost::Bytes(rejected_bytes))).await;
        }
    }

    /// Delays a rejection according to its cost, but by at most half of the remaining time.
    pub(crate) async fn delay_rejection(&self, cost: Option<RejectionCost>) {
        let delay = self.record_rejection(cost);
        if !delay.is_zero() {
            tokio::time::sleep(delay.min(self.deadline.remaining() / 2)).await;
        }
    }
}

/// Returns whether `error` may have occurred because a cached collection has outdated fields or attribute types.
pub(crate) fn suggests_stale_schema(error: &ApiError) -> bool {
    let concerns_field = matches!(
        error.reason,
        Reason::FieldNotFound | Reason::ModelNotReady | Reason::VectorSpaceMismatch
    );
    concerns_field || error.metadata.iter().any(|(key, _)| *key == DECLARED_TYPE_KEY)
}

fn find_collection<'a>(map: &'a ClusterMap, scope: Scope<'_>) -> Option<&'a Arc<Collection>> {
    match scope {
        Scope::CollectionUid(_, uid) => map.collection_by_uid(uid),
        _ => map.collection(scope.collection_name()),
    }
}
