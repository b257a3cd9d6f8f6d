//! The public API as a gateway in the coordinator's process sees it.

use std::convert::Infallible;
use std::sync::Arc;

use omma_common::error::ApiError;
use omma_nodes::cluster_map::ClusterMap;
use omma_server::fair::QuotaGuard;
use omma_server::serve::ConnectInfo;
use omma_validate::Limits;
use tokio::sync::watch;
use tonic::body::Body;
use tonic::codegen::http::{HeaderMap, Request, Response};
use tower::util::BoxCloneSyncService;
use tower::{BoxError, Layer};

use crate::access::{AdmissionLayer, Authenticator, Caller, ClientId, Limiters, Role, WorkKind, out_of_memory};
use crate::api::RPC_TABLE;
use crate::config::AccessArgs;
use crate::context::Coordinator;

/// A service that answers gRPC requests.
pub type RpcService = BoxCloneSyncService<Request<Body>, Response<Body>, Infallible>;

/// What the RPC table says about one RPC.
#[derive(Debug, Clone, Copy)]
pub struct RpcAccess {
    /// The caller needs any one of these roles.
    pub roles: &'static [Role],
    /// Whether the RPC is handled as a read.
    pub is_read: bool,
}

impl RpcAccess {
    /// Looks up the RPC at a gRPC path, such as `/omma.v1.SearchService/Search`.
    pub fn from_path(path: &str) -> Option<Self> {
        let entry = RPC_TABLE.entries.iter().find(|entry| entry.path == path)?;
        Some(Self {
            roles: &entry.roles,
            is_read: entry.info.is_read,
        })
    }
}

/// Lets a gateway call RPCs, and charge its own work to the limits of their clients. The RPCs pass the same checks as
/// on the gRPC port, and there is no other way to their handlers.
#[derive(Debug, Clone)]
pub struct LocalApi {
    service: RpcService,
    limiters: Arc<Limiters>,
    authenticator: Authenticator,
    max_message_bytes: usize,
    cluster_map: watch::Receiver<Option<Arc<ClusterMap>>>,
}

impl LocalApi {
    /// `service` must include the middleware of the gRPC port.
    pub(crate) fn new(service: RpcService, coordinator: &Coordinator) -> Self {
        Self {
            service,
            limiters: coordinator.limiters.clone(),
            authenticator: coordinator.authenticator.clone(),
            max_message_bytes: coordinator.limits.max_message_bytes,
            cluster_map: coordinator.cluster.watch(),
        }
    }

    /// Creates an API without a cluster, to test a gateway. `handlers` receives the requests whose callers have the
    /// roles that the RPC table requires.
    ///
    /// # Errors
    /// Fails if the credentials cannot be loaded.
    pub fn from_handlers(handlers: RpcService, access: &AccessArgs, limits: &Limits) -> Result<Self, BoxError> {
        let admission = AdmissionLayer {
            authenticator: Authenticator::new(access)?,
            limiters: Limiters::new(limits),
            roles_for_path: |path| RPC_TABLE.roles(path),
        };
        Ok(Self {
            service: admission.layer(handlers),
            limiters: admission.limiters,
            authenticator: admission.authenticator,
            max_message_bytes: limits.max_message_bytes,
            cluster_map: watch::channel(None).1,
        })
    }

    /// Returns the service that answers RPCs. A request should carry the client's [`ConnectInfo`] as an extension.
    pub fn service(&self) -> RpcService {
        self.service.clone()
    }

    /// Returns the maximum size of a request message.
    pub fn max_message_bytes(&self) -> usize {
        self.max_message_bytes
    }

    /// Returns whether callers need an API key or a token.
    pub fn requires_credentials(&self) -> bool {
        self.authenticator.requires_credentials()
    }

    /// Identifies the client whose limits apply. The address alone is not enough, since tenants may share a proxy.
    pub fn client_id(&self, headers: &HeaderMap, connection: Option<&ConnectInfo>) -> ClientId {
        let caller = self
            .authenticator
            .identify(headers)
            .unwrap_or_else(|| Arc::new(Caller::anonymous()));
        ClientId::new(&caller, connection.map(|connection| connection.address))
    }

    /// Returns the bytes of request memory that all clients share.
    pub fn memory_budget(&self) -> usize {
        self.limiters.memory.total()
    }

    /// Returns a reservation of no request memory, for [`Self::grow_reservation`].
    pub fn empty_reservation(&self, client: ClientId) -> QuotaGuard {
        self.limiters.memory.empty_reservation(client.0)
    }

    /// Reserves `bytes` of the request memory for `client`.
    ///
    /// # Errors
    /// Fails with `OVERLOADED` if the client has used up its share.
    pub fn reserve_memory(&self, client: ClientId, bytes: usize) -> Result<QuotaGuard, ApiError> {
        self.limiters
            .memory
            .try_reserve(client.0, bytes)
            .ok_or_else(|| out_of_memory(self.memory_budget()))
    }

    /// Adds `bytes` to a reservation of request memory.
    ///
    /// # Errors
    /// Fails with `OVERLOADED` if the client has used up its share.
    pub fn grow_reservation(&self, reservation: &mut QuotaGuard, bytes: usize) -> Result<(), ApiError> {
        if !reservation.try_grow(bytes) {
            return Err(out_of_memory(self.memory_budget()));
        }
        Ok(())
    }

    /// Runs CPU-bound work on a blocking thread, within the client's share of the cores.
    ///
    /// # Errors
    /// Fails if `work` panics.
    pub async fn run_blocking<T: Send + 'static>(
        &self,
        client: ClientId,
        work: impl FnOnce() -> T + Send + 'static,
    ) -> Result<T, ApiError> {
        self.limiters.run_blocking(client, work).await
    }

    /// Parses a small input on the async worker, when it is the client's turn.
    ///
    /// Parsing has its own concurrency limit. Otherwise a client could send any number of invalid bodies, because they
    /// are rejected before the RPC's limit applies.
    pub async fn parse_inline<T: Send + 'static>(
        &self,
        client: ClientId,
        parse: impl FnOnce() -> T + Send + 'static,
    ) -> T {
        let scheduler = &self.limiters.scheduler;
        scheduler.wait_for_turn(client.0, WorkKind::Parsing).await;
        parse()
    }

    /// Returns the name of the collection that `name` is an alias of, or else `name`. It does not check access.
    pub fn resolve_alias(&self, name: &str) -> String {
        let map = self.cluster_map.borrow();
        map.as_ref().map_or(name, |map| map.resolve_alias(name)).to_owned()
    }

    /// Returns the `image_url` template of every collection. It does not check access.
    pub fn image_url_templates(&self) -> Vec<String> {
        let map = self.cluster_map.borrow().clone();
        map.iter()
            .flat_map(|map| map.collections.values())
            .map(|collection| collection.entry.image_url.clone())
            .collect()
    }
}
