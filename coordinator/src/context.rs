//! The state shared by all requests ([`Coordinator`]), and the context of one request ([`Context`]).

use std::sync::Arc;
use std::time::Duration;

use omma_common::deadline::Deadline;
use omma_common::error::{ApiError, Reason};
use omma_common::fair::QuotaGuard;
use omma_common::shutdown::Shutdown;
use prost::Message;
use tonic::Request;
use tonic::metadata::MetadataMap;

use crate::access::{Access, Admitted, Caller, ClientId, ClientLimits, RequestMemory};
use crate::cluster_map::ClusterCache;
use crate::config::Limits;
use crate::scatter::hedge::HedgeDelay;

/// The state shared by all requests.
#[derive(Debug)]
pub(crate) struct Coordinator {
    pub(crate) cluster: ClusterCache,
    pub(crate) search_hedge: HedgeDelay,
    /// Lookups by id take far less time than searches.
    pub(crate) lookup_hedge: HedgeDelay,
    pub(crate) limits: Limits,
    pub(crate) clients: Arc<ClientLimits>,
    pub(crate) shutdown: Shutdown,
    pub(crate) access: Access,
}

impl Coordinator {
    pub(crate) fn new(cluster: ClusterCache, limits: Limits, access: Access, shutdown: Shutdown) -> Self {
        Self {
            cluster,
            search_hedge: HedgeDelay::default(),
            lookup_hedge: HedgeDelay::default(),
            limits,
            clients: ClientLimits::new(&limits),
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
        let Some(Admitted { caller, client, memory, permit }) = request.extensions().get().cloned() else {
            return Err(ApiError::new(Reason::Internal, "the request was not authenticated"));
        };
        let (coordinator, deadline) = (Arc::clone(coordinator), deadline_of(request.metadata()));
        Ok(Self { coordinator, caller, client, deadline, memory, _permit: permit })
    }

    pub(crate) fn cluster(&self) -> &ClusterCache {
        &self.coordinator.cluster
    }

    /// The same request with another deadline.
    pub(crate) fn with_deadline(&self, deadline: Deadline) -> Self {
        Self { deadline, ..self.clone() }
    }

    /// Reserves memory for a shard node's answer until the request is answered.
    pub(crate) fn reserve(&self, answer: &impl Message) -> Result<(), ApiError> {
        self.memory.reserve(answer.encoded_len())
    }
}

/// The caller's deadline, a little earlier, so that our typed error arrives before gRPC ends the call.
pub(crate) fn deadline_of(metadata: &MetadataMap) -> Deadline {
    let deadline = Deadline::of(metadata);
    let margin = (deadline.left() / 20).min(Duration::from_millis(100));
    deadline.within(deadline.left().saturating_sub(margin))
}
