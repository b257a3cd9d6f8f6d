//! gRPC clients for shard nodes, with one connection for each address.

use std::collections::{BTreeSet, HashMap};
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, AtomicUsize, Ordering};
use std::time::{Duration, Instant};

use omma_cluster::generation::Generation;
use omma_common::deadline::Deadline;
use omma_common::error::{ApiError, Reason};
use omma_common::limits::MAX_MESSAGE_BYTES;
use omma_proto_internal::v1::metadata_service_client::MetadataServiceClient;
use omma_proto_internal::v1::recovery_service_client::RecoveryServiceClient;
use omma_proto_internal::v1::shard_service_client::ShardServiceClient;
use omma_proto_internal::v1::{self as node};
use omma_server::rpc::PeerDialer;
use parking_lot::Mutex;
use prost::Message;
use tonic::Status;
use tonic::body::Body;
use tonic::codegen::http::{Request, Response};
use tower::ServiceExt;
use tower::util::BoxCloneSyncService;
use tracing::Instrument;

use crate::error::{NodeRequestError, classify_node_error};
use crate::node_latency;
use crate::recent_reads::RecentReads;

/// A node is considered unreachable if its connection is not ready for a request within this time.
const CONNECT_TIMEOUT: Duration = Duration::from_secs(1);
/// A connection is closed if a ping gets no response within this time.
const PING_TIMEOUT: Duration = Duration::from_secs(2);
/// How long other replicas are preferred after a request to a node has failed, or a second one in a row was abandoned.
/// It outlasts the pause between two polls of the cluster map, so reads avoid the node until it responds to one.
const FAILURE_COOLDOWN: Duration = Duration::from_millis(1500);
/// How long other replicas are preferred after the coordinator has abandoned a request to a node. A request is
/// abandoned if its deadline passes, or if a hedged request to another replica completes first.
const ABANDONED_REQUEST_COOLDOWN: Duration = Duration::from_millis(250);
/// A request that is abandoned sooner than this is no evidence that the node is slow.
const SLOW_REQUEST_THRESHOLD: Duration = Duration::from_millis(20);

/// A network connection to a shard node, or a direct channel to a node in this process.
pub type Transport = BoxCloneSyncService<Request<Body>, Response<Body>, Status>;

/// The client of one shard node.
#[derive(Debug)]
pub struct NodeClient {
    /// `host:port`.
    pub address: String,
    transport: Transport,
    generation: Generation,
    in_flight: AtomicUsize,
    completed_requests: AtomicU64,
    failed_requests: AtomicU64,
    /// The number of completed requests that any node could have served, such as embedding a query.
    /// The coordinator watches this counter to distinguish a busy node from a frozen node.
    pub completed_any_node_requests: AtomicU64,
    /// The number of responses other than timeouts.
    responses: AtomicU64,
    pub(crate) recent_reads: RecentReads,
    /// Until this time, other replicas are preferred over this node. `None` if the node has responded since it was set.
    cooldown_end: Mutex<Option<Instant>>,
}

/// Counts a request while it is in flight, and detects on drop whether it was abandoned.
struct InFlightGuard<'client> {
    node: &'client NodeClient,
    rpc: &'static str,
    started_at: Instant,
    /// When the request was sent. `None` while it waits for the connection, which does not count as node latency.
    sent_at: Option<Instant>,
    has_response: bool,
}

impl<'client> InFlightGuard<'client> {
    fn enter(node: &'client NodeClient, rpc: &'static str) -> Self {
        node.in_flight.fetch_add(1, Ordering::Relaxed);
        Self {
            node,
            rpc,
            started_at: Instant::now(),
            sent_at: None,
            has_response: false,
        }
    }
}

impl Drop for InFlightGuard<'_> {
    fn drop(&mut self) {
        self.node.in_flight.fetch_sub(1, Ordering::Relaxed);
        node_latency::record(&self.node.address, self.rpc, self.started_at.elapsed());
        let Some(sent_at) = self.sent_at else { return };
        self.node.completed_requests.fetch_add(1, Ordering::Relaxed);
        if !self.has_response {
            self.node.failed_requests.fetch_add(1, Ordering::Relaxed);
        }
        if !self.has_response && sent_at.elapsed() > SLOW_REQUEST_THRESHOLD {
            let is_repeated = self.node.cooldown_end.lock().is_some();
            self.node.start_cooldown(if is_repeated {
                FAILURE_COOLDOWN
            } else {
                ABANDONED_REQUEST_COOLDOWN
            });
        }
    }
}

/// The kind of a request, which determines how it is retried and hedged.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum RequestKind {
    /// A read, which is always safe to retry.
    Read,
    /// A read by ID, which is much faster than other reads.
    Lookup,
    /// A write, which carries a request ID so that retries are idempotent. Without a response, its outcome is unknown.
    Write,
}

/// The request message of a shard node RPC.
pub trait NodeRequest: Clone + prost::Name {
    /// The response message.
    type Response: Message;
    /// The RPC's name, for logs.
    const RPC: &str;
    /// The kind of request.
    const KIND: RequestKind;

    /// Returns the header that identifies the shard group and collection, if the request has one.
    fn header(&mut self) -> Option<&mut node::GroupRequestHeader>;

    /// Calls the RPC through `transport`.
    fn send(
        request: tonic::Request<Self>,
        transport: Transport,
    ) -> impl Future<Output = Result<Self::Response, Status>> + Send;
}

/// Implements [`NodeRequest`] for lines of the form `Kind rpc_name(Request.header_field) -> Response;`.
macro_rules! requests {
    ($($client:ident { $($kind:ident $rpc:ident($request:ident $(. $header:ident)?) -> $response:ident;)* })*) => {
        $($(impl NodeRequest for node::$request {
            type Response = node::$response;
            const RPC: &str = stringify!($rpc);
            const KIND: RequestKind = RequestKind::$kind;

            fn header(&mut self) -> Option<&mut node::GroupRequestHeader> {
                // Expands to a plain `None` for a request type without a header field.
                None $(.or(self.$header.as_mut()))?
            }

            async fn send(request: tonic::Request<Self>, transport: Transport) -> Result<Self::Response, Status> {
                let mut client = $client::new(transport)
                    .max_decoding_message_size(MAX_MESSAGE_BYTES)
                    .max_encoding_message_size(MAX_MESSAGE_BYTES);
                Ok(client.$rpc(request).await?.into_inner())
            }
        })*)*
    };
}

requests! {
    ShardServiceClient {
        Write upsert_images(UpsertImagesRequest.header) -> UpsertImagesResponse;
        Write delete_images(DeleteImagesRequest.header) -> DeleteImagesResponse;
        Write import_records(ImportRecordsRequest.header) -> ImportRecordsResponse;
        Write drop_collection(DropCollectionRequest.header) -> DropCollectionResponse;
        Lookup replay_upsert(ReplayUpsertRequest.header) -> ReplayUpsertResponse;
        Lookup get_images(GetImagesRequest.header) -> GetImagesResponse;
        Read search_group(SearchGroupRequest.header) -> SearchGroupResponse;
        Read search_groups(SearchGroupsRequest.header) -> SearchGroupsResponse;
        Read list_group(ListGroupRequest.header) -> ListGroupResponse;
        Read count_group(CountGroupRequest.header) -> CountGroupResponse;
        Write change_duplicates(ChangeDuplicatesRequest.header) -> ChangeDuplicatesResponse;
        Read get_kept_copies(GetKeptCopiesRequest.header) -> GetKeptCopiesResponse;
        Read get_file_parts(GetFilePartsRequest.header) -> GetFilePartsResponse;
        Read match_images(MatchImagesRequest.header) -> MatchImagesResponse;
        Read begin_group_backup(BeginGroupBackupRequest.header) -> BeginGroupBackupResponse;
        Read read_group_backup(ReadGroupBackupRequest.header) -> ReadGroupBackupResponse;
        Read locate_image(LocateImageRequest) -> LocateImageResponse;
        Read encode_image(EncodeImageRequest) -> EncodeImageResponse;
        Read encode_text(EncodeTextRequest) -> EncodeTextResponse;
        Write store_model_file(StoreModelFileRequest) -> StoreModelFileResponse;
        Write prepare_model(PrepareModelRequest) -> PrepareModelResponse;
        Read project_embedding(ProjectEmbeddingRequest) -> ProjectEmbeddingResponse;
        Read read_weights(ReadWeightsRequest) -> ReadWeightsResponse;
        Write announce_schema(AnnounceSchemaRequest.header) -> AnnounceSchemaResponse;
        Lookup list_group_events(ListGroupEventsRequest.header) -> ListGroupEventsResponse;
        Lookup poll_events(PollEventsRequest.header) -> PollEventsResponse;
        Read get_node_status(GetNodeStatusRequest) -> GetNodeStatusResponse;
    }
    RecoveryServiceClient {
        Write run_recovery(RunRecoveryRequest) -> RunRecoveryResponse;
    }
    MetadataServiceClient {
        Write propose_metadata(ProposeMetadataRequest) -> ProposeMetadataResponse;
        Read get_metadata(GetMetadataRequest) -> GetMetadataResponse;
    }
}

impl NodeClient {
    /// Sends `request` once, with the deadline and the trace context.
    ///
    /// # Errors
    /// The error indicates whether to retry.
    pub async fn send<R: NodeRequest>(&self, deadline: Deadline, request: R) -> Result<R::Response, NodeRequestError> {
        let attempt = async {
            let mut in_flight = InFlightGuard::enter(self, R::RPC);
            let transport = self.wait_until_ready(deadline).await?;
            in_flight.sent_at = Some(Instant::now());

            let request = self.generation.stamp(deadline.wrap_request(request));
            let result = deadline.run(R::RPC, R::send(request, transport)).await?;
            let result = self.record_outcome(result);
            in_flight.has_response = !result
                .as_ref()
                .is_err_and(|failure| failure.error.reason == Reason::NodeUnreachable);
            result
        };

        let mut rpc_span = omma_server::rpc::client_span::<R>(&self.address);
        let result = attempt.instrument(rpc_span.span().clone()).await;
        let reason = result.as_ref().err().map(|failure| failure.error.reason);
        rpc_span.end(reason.map(|reason| (reason.code(), Some(reason))));
        result
    }

    /// Returns the number of running and queued requests from this coordinator to the node.
    pub fn in_flight(&self) -> usize {
        self.in_flight.load(Ordering::Relaxed)
    }

    /// Returns the number of completed requests, and how many of them did not reach the node or were abandoned.
    pub fn request_and_failure_counts(&self) -> (u64, u64) {
        (
            self.completed_requests.load(Ordering::Relaxed),
            self.failed_requests.load(Ordering::Relaxed),
        )
    }

    /// Returns how often the node has responded. A frozen node's count stands still.
    pub(crate) fn response_count(&self) -> u64 {
        self.responses.load(Ordering::Relaxed)
    }

    /// Returns whether the node recently failed or was too slow.
    pub(crate) fn is_in_cooldown(&self) -> bool {
        self.cooldown_end.lock().is_some_and(|until| Instant::now() < until)
    }

    /// Makes reads prefer other replicas for at least `duration`.
    fn start_cooldown(&self, duration: Duration) {
        let until = Instant::now() + duration;
        let mut cooldown_end = self.cooldown_end.lock();
        *cooldown_end = Some(cooldown_end.map_or(until, |previous| previous.max(until)));
    }

    /// Waits until the transport is ready for a request.
    async fn wait_until_ready(&self, deadline: Deadline) -> Result<Transport, NodeRequestError> {
        let mut transport = self.transport.clone();
        let unreachable = |cause: String| {
            self.start_cooldown(FAILURE_COOLDOWN);
            NodeRequestError::from(ApiError::new(
                Reason::NodeUnreachable,
                format!("shard node {}: {cause}", self.address),
            ))
        };
        match tokio::time::timeout_at(deadline.capped_at(CONNECT_TIMEOUT).instant(), transport.ready()).await {
            Ok(Ok(_)) => Ok(transport),
            Ok(Err(error)) => Err(unreachable(error.message().to_owned())),
            Err(_) if deadline.has_passed() => Err(ApiError::new(
                Reason::DeadlineExceeded,
                "the deadline passed before the request could be sent",
            )
            .into()),
            Err(_) => Err(unreachable(format!("no connection within {CONNECT_TIMEOUT:?}"))),
        }
    }

    /// Classifies the error in `result`. Starts a cooldown if the node was unreachable, and ends any cooldown if the
    /// node has responded.
    fn record_outcome<T>(&self, result: Result<T, Status>) -> Result<T, NodeRequestError> {
        let result = result.map_err(|status| classify_node_error(&status, &self.address));
        match &result {
            Err(failure) if failure.error.reason == Reason::NodeUnreachable => self.start_cooldown(FAILURE_COOLDOWN),
            // Leave the cooldown unchanged: the node may be frozen, or the deadline may have been too short.
            Err(failure) if failure.error.reason == Reason::DeadlineExceeded => {}
            _ => {
                self.responses.fetch_add(1, Ordering::Relaxed);
                *self.cooldown_end.lock() = None;
            }
        }
        result
    }
}

/// A pool of node clients by address. Clients are created on first use.
#[derive(Debug)]
pub struct NodePool {
    dialer: PeerDialer,
    clients: Mutex<HashMap<String, Arc<NodeClient>>>,
}

impl NodePool {
    /// Creates a pool without connections.
    pub fn new(dialer: PeerDialer) -> Self {
        Self {
            dialer,
            clients: Mutex::new(HashMap::new()),
        }
    }

    /// Returns the cluster generation that all requests carry. It changes with each recovery from quorum loss.
    pub(crate) fn generation(&self) -> &Generation {
        self.dialer.generation()
    }

    /// Returns the client for `address`, which connects lazily. Must be called within a tokio runtime.
    ///
    /// # Errors
    /// Fails if the address is invalid.
    pub fn get(&self, address: &str) -> Result<Arc<NodeClient>, ApiError> {
        let mut clients = self.clients.lock();
        if let Some(client) = clients.get(address) {
            return Ok(Arc::clone(client));
        }

        let transport = match self.dialer.in_process(address) {
            Some(in_process) => Transport::new(in_process.clone().map_err(Status::from_error)),
            None => self.connect_lazily(address)?,
        };
        let client = Arc::new(NodeClient {
            address: address.to_owned(),
            transport,
            generation: self.generation().clone(),
            in_flight: AtomicUsize::default(),
            completed_requests: AtomicU64::default(),
            failed_requests: AtomicU64::default(),
            completed_any_node_requests: AtomicU64::default(),
            responses: AtomicU64::default(),
            recent_reads: RecentReads::default(),
            cooldown_end: Mutex::default(),
        });
        clients.insert(address.to_owned(), Arc::clone(&client));
        Ok(client)
    }

    /// Creates an HTTP/2 channel to `address` that connects on first use.
    fn connect_lazily(&self, address: &str) -> Result<Transport, ApiError> {
        let invalid_address =
            |error| ApiError::new(Reason::NodeUnreachable, format!("invalid shard node address: {error}"));
        let channel = self
            .dialer
            .node_channel(address, PING_TIMEOUT)
            .map_err(invalid_address)?;
        Ok(Transport::new(
            channel.map_err(|error| Status::from_error(error.into())),
        ))
    }

    /// Drops all clients except those for `addresses`. Requests in flight continue.
    pub fn retain(&self, addresses: &BTreeSet<&str>) {
        self.clients
            .lock()
            .retain(|address, _| addresses.contains(address.as_str()));
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::error::RetryAction;

    #[tokio::test]
    async fn an_address_has_one_client() {
        let nodes = NodePool::new(PeerDialer::default());
        let client = nodes.get("127.0.0.1:1").unwrap();
        assert!(Arc::ptr_eq(&client, &nodes.get("127.0.0.1:1").unwrap()));
        nodes.retain(&BTreeSet::new());
        assert!(!Arc::ptr_eq(&client, &nodes.get("127.0.0.1:1").unwrap()));
        assert_eq!(nodes.get("not an address").unwrap_err().reason, Reason::NodeUnreachable);
    }

    #[tokio::test]
    async fn an_unreachable_node_is_avoided() {
        assert_unreachable_node_is_avoided(&NodePool::new(PeerDialer::default())).await;
        let dialer = PeerDialer::default().with_in_process(Some(omma_server::rpc::InProcessChannel::new(None)));
        assert_unreachable_node_is_avoided(&NodePool::new(dialer)).await;
    }

    async fn assert_unreachable_node_is_avoided(nodes: &NodePool) {
        let client = nodes.get("127.0.0.1:1").unwrap();
        let deadline = Deadline::after(Duration::from_secs(5));
        let error = client
            .send(deadline, node::GetNodeStatusRequest::default())
            .await
            .unwrap_err();
        assert_eq!(
            (error.retry, error.error.reason),
            (RetryAction::OtherReplica, Reason::NodeUnreachable)
        );
        assert!(client.is_in_cooldown());
        assert_eq!(client.in_flight(), 0);
    }
}
