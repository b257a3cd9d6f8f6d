//! The state shared by all requests ([`Coordinator`]), and the context of one request ([`Context`]).

use std::sync::Arc;
use std::time::Duration;

use omma_common::deadline::Deadline;
use omma_common::error::{ApiError, Reason};
use omma_common::fair::{ClientSemaphores, FairSemaphore, QuotaGuard};
use omma_common::shutdown::Shutdown;
use omma_proto::RpcStatus;
use prost::Message;
use tonic::Request;

use crate::access::{Access, Admitted, CallTime, Caller, ClientId, ClientLimits, RejectionCost, RequestMemory, Scope};
use crate::cluster_map::{ClusterCache, ClusterMap, Collection};
use crate::config::Limits;
use crate::scatter::event_poll::EventPoll;
use crate::scatter::hedge::HedgeDelay;

const MAX_WAITING_TO_LEARN: usize = 64;

/// The state shared by all requests.
#[derive(Debug)]
pub(crate) struct Coordinator {
    pub(crate) cluster: ClusterCache,
    pub(crate) search_hedge: HedgeDelay,
    /// Lookups by id take far less time than searches.
    pub(crate) lookup_hedge: HedgeDelay,
    pub(crate) events: EventPoll,
    pub(crate) limits: Limits,
    pub(crate) clients: Arc<ClientLimits>,
    /// A request that learns takes a core for seconds, and hundreds of megabytes. So two learn at once, one for each client.
    pub(crate) learning: FairSemaphore,
    /// A client sends weights to the nodes, or reads the whole metadata, for one request at a time.
    pub(crate) transfers: ClientSemaphores,
    pub(crate) shutdown: Shutdown,
    pub(crate) access: Access,
}

impl Coordinator {
    pub(crate) fn new(cluster: ClusterCache, limits: Limits, access: Access, shutdown: Shutdown) -> Self {
        Self {
            cluster,
            search_hedge: HedgeDelay::default(),
            lookup_hedge: HedgeDelay::default(),
            events: EventPoll::default(),
            limits,
            clients: ClientLimits::new(&limits),
            learning: FairSemaphore::new(2, MAX_WAITING_TO_LEARN),
            transfers: ClientSemaphores::new(1),
            shutdown,
            access,
        }
    }
}

/// The context of one request: its sender, its deadline, and its resources.
#[derive(Debug, Clone)]
pub(crate) struct Context {
    pub(crate) coordinator: Arc<Coordinator>,
    pub(crate) caller: Arc<Caller>,
    pub(crate) client: ClientId,
    pub(crate) deadline: Deadline,
    pub(crate) memory: RequestMemory,
    /// Counts it among the concurrent requests until the last clone is dropped.
    _permit: Arc<QuotaGuard>,
}

impl Context {
    /// Builds the context of a request that has passed the layer of [`crate::access`], and fails for any other.
    pub(crate) fn new<T>(coordinator: &Arc<Coordinator>, request: &Request<T>) -> Result<Self, ApiError> {
        let Some(Admitted {
            caller,
            client,
            memory,
            permit,
        }) = request.extensions().get().cloned()
        else {
            return Err(ApiError::new(Reason::Internal, "the request was not authenticated"));
        };
        let coordinator = Arc::clone(coordinator);
        let deadline = CallTime::of(request).deadline();
        Ok(Self {
            coordinator,
            caller,
            client,
            deadline,
            memory,
            _permit: permit,
        })
    }

    pub(crate) fn cluster(&self) -> &ClusterCache {
        &self.coordinator.cluster
    }

    /// The same request with another deadline.
    pub(crate) fn with_deadline(&self, deadline: Deadline) -> Self {
        Self {
            deadline,
            ..self.clone()
        }
    }

    /// The same request for one of its many steps, whose answers are dropped with the result.
    pub(crate) fn for_step(&self) -> Self {
        Self {
            memory: RequestMemory::new(&self.coordinator.clients, self.client),
            ..self.clone()
        }
    }

    /// See [`ClientLimits::compute`].
    pub(crate) async fn compute<T: Send + 'static>(
        &self,
        work: impl FnOnce() -> T + Send + 'static,
    ) -> Result<T, ApiError> {
        self.coordinator.clients.compute(self.client, work).await
    }

    /// Reserves memory for a shard node's answer until the request is answered.
    pub(crate) fn reserve(&self, answer: &impl Message) -> Result<(), ApiError> {
        self.memory.reserve(answer.encoded_len())
    }

    /// Checks the caller's right to what a message is about. The rights to an alias are those to its collection, as far
    /// as this coordinator knows: [`Context::collection`] checks what is used in the end.
    pub(crate) fn authorise(&self, scope: &Scope<'_>) -> Result<(), ApiError> {
        let (Scope::CollectionOrAlias(name) | Scope::Pinned(name, _)) = *scope else {
            return self.caller.authorise(scope);
        };
        let map = self.cluster().known_map();
        let collection = map.as_ref().and_then(|map| find(map, *scope));
        self.caller
            .authorise_collection(collection.map_or(name, |collection| &collection.entry.name), name)
    }

    /// The collection's name for the audit log. The name in a message with a uid may be that of any other.
    pub(crate) fn audited_name(&self, scope: Scope<'_>) -> String {
        let map = self
            .cluster()
            .known_map()
            .filter(|_| matches!(scope, Scope::Pinned(..)));
        let pinned = map.as_ref().and_then(|map| find(map, scope));
        pinned
            .map_or(scope.collection(), |collection| &collection.entry.name)
            .to_owned()
    }

    /// The collection that a message is about, if the caller has the right to it.
    pub(crate) async fn collection(&self, scope: Scope<'_>) -> Result<Arc<Collection>, ApiError> {
        let name = scope.collection();
        let collection = self
            .cluster()
            .collection(name, |map| find(map, scope), self.deadline)
            .await?;
        self.caller.authorise_collection(&collection.entry.name, name)?;
        Ok(collection)
    }

    /// Decides whether to repeat a call about `old` that failed with `error`. If `old` was deleted or has other fields, and
    /// this coordinator did not know that, returns the collection as it is now. Otherwise returns the error.
    pub(crate) async fn changed_collection(
        &self,
        scope: Scope<'_>,
        old: &Collection,
        error: ApiError,
    ) -> Result<Arc<Collection>, ApiError> {
        let scope = match error.reason {
            Reason::CollectionNotFound => scope,
            Reason::FieldNotFound | Reason::ModelNotReady | Reason::VectorSpaceMismatch => {
                Scope::Pinned(scope.collection(), old.entry.uid)
            }
            _ => return Err(error),
        };
        self.cluster().fresh_map(self.deadline).await?;
        let new = self.collection(scope).await?;
        if (new.entry.uid, &new.entry.fields) == (old.entry.uid, &old.entry.fields) {
            Err(error)
        } else {
            Ok(new)
        }
    }

    /// How long to delay a rejection with this cost.
    pub(crate) fn rejection_delay(&self, cost: Option<RejectionCost>) -> Duration {
        let delay = |cost| {
            self.coordinator
                .clients
                .rejections
                .delay(self.client, cost, tokio::time::Instant::now())
        };
        cost.map_or(Duration::ZERO, delay)
    }

    /// Delays an answer that refuses parts of the request. Each part is given with its bytes and its error, if any.
    pub(crate) async fn delay_refused_parts<'a>(&self, parts: impl Iterator<Item = (usize, Option<&'a RpcStatus>)>) {
        let bytes = parts.filter_map(
            |(bytes, error)| match RejectionCost::of_code(error?.code.into(), bytes) {
                Some(RejectionCost::Bytes(bytes)) => Some(bytes),
                _ => None,
            },
        );
        self.delay_rejection(Some(bytes.sum()).filter(|bytes| *bytes > 0).map(RejectionCost::Bytes))
            .await;
    }

    /// Delays a rejection according to its cost, by half of the time that is left at most.
    pub(crate) async fn delay_rejection(&self, cost: Option<RejectionCost>) {
        let delay = self.rejection_delay(cost);
        if !delay.is_zero() {
            tokio::time::sleep(delay.min(self.deadline.left() / 2)).await;
        }
    }
}

fn find<'a>(map: &'a ClusterMap, scope: Scope<'_>) -> Option<&'a Arc<Collection>> {
    match scope {
        Scope::Pinned(_, uid) => map.pinned_collection(uid),
        _ => map.collection(scope.collection()),
    }
}
