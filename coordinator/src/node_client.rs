//! Clients of the shard nodes, one for each address.

use std::collections::{BTreeSet, HashMap};
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, AtomicUsize, Ordering};
use std::time::{Duration, Instant};

use omma_common::deadline::Deadline;
use omma_common::error::{ApiError, Reason};
use omma_common::limits::MAX_MESSAGE_BYTES;
use omma_common::rpc::InProcess;
use omma_common::rpc_span::RpcSpan;
use omma_common::tls::Dialer;
use omma_proto::internal::v1::metadata_service_client::MetadataServiceClient;
use omma_proto::internal::v1::shard_service_client::ShardServiceClient;
use omma_proto::internal::v1::{self as node};
use parking_lot::Mutex;
use prost::Message;
use tonic::Status;
use tonic::body::Body;
use tonic::codegen::http::{Request, Response};
use tower::ServiceExt;
use tower::util::BoxCloneSyncService;
use tracing::Instrument;

use crate::error::{CallError, classify};

/// A node that does not accept a connection, or a call on it, within this time counts as unreachable.
const CONNECT_WAIT: Duration = Duration::from_secs(1);
/// A connection is closed if a ping is not answered for this long.
const PING_TIMEOUT: Duration = Duration::from_secs(2);
/// How long a node is the last choice after a failure.
const AVOID_AFTER_FAILURE: Duration = Duration::from_secs(1);
/// The same after an abandoned call: a hedged call was faster, or the deadline passed.
const AVOID_AFTER_ABANDONED: Duration = Duration::from_millis(250);
/// An abandoned call that ran for less time says nothing about the node.
const MIN_ABANDONED_TIME: Duration = Duration::from_millis(20);

/// A connection to a shard node, or the services of one in this process.
pub(crate) type Transport = BoxCloneSyncService<Request<Body>, Response<Body>, Status>;

/// The client of one shard node.
#[derive(Debug)]
pub(crate) struct NodeClient {
    /// `host:port`.
    pub(crate) address: String,
    transport: Transport,
    in_flight: AtomicUsize,
    ended: AtomicU64,
    failed: AtomicU64,
    /// Calls of [`crate::reads::any_node`] that it has served.
    pub(crate) tasks_done: AtomicU64,
    avoided_until: Mutex<Option<Instant>>,
}

/// Counts a call while it runs, and notices if it is abandoned.
struct InFlight<'a> {
    node: &'a NodeClient,
    /// When the connection accepted the call. A wait before that says nothing about the node.
    begun: Option<Instant>,
    answered: bool,
}

impl<'a> InFlight<'a> {
    fn enter(node: &'a NodeClient) -> Self {
        node.in_flight.fetch_add(1, Ordering::Relaxed);
        Self {
            node,
            begun: None,
            answered: false,
        }
    }
}

impl Drop for InFlight<'_> {
    fn drop(&mut self) {
        self.node.in_flight.fetch_sub(1, Ordering::Relaxed);
        let Some(begun) = self.begun else { return };
        self.node.ended.fetch_add(1, Ordering::Relaxed);
        if !self.answered {
            self.node.failed.fetch_add(1, Ordering::Relaxed);
        }
        if !self.answered && begun.elapsed() > MIN_ABANDONED_TIME {
            self.node.avoid(AVOID_AFTER_ABANDONED);
        }
    }
}

/// Whether a call changes anything.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum CallKind {
    /// A read, which can be repeated freely.
    Read,
    /// A read by id, which takes far less time than others.
    Lookup,
    /// A write. It carries a request id, so that it can be repeated. If it ends without an answer, the error says that
    /// its outcome is unknown.
    Write,
}

/// The request of an RPC of the shard nodes.
pub(crate) trait NodeRequest: Clone + prost::Name {
    type Response: Message;
    const RPC: &str;
    const KIND: CallKind;

    /// The shard group and the collection that the request is for, if it is for any.
    fn header(&mut self) -> Option<&mut node::GroupRequestHeader>;

    fn send(
        request: tonic::Request<Self>,
        to: Transport,
    ) -> impl Future<Output = Result<Self::Response, Status>> + Send;
}

/// Implements [`NodeRequest`] for each line: the kind of the call, the RPC, and the request's field with its header.
macro_rules! requests {
    ($($client:ident { $($kind:ident $rpc:ident($request:ident $(. $header:ident)?) -> $response:ident;)* })*) => {
        $($(impl NodeRequest for node::$request {
            type Response = node::$response;
            const RPC: &str = stringify!($rpc);
            const KIND: CallKind = CallKind::$kind;

            fn header(&mut self) -> Option<&mut node::GroupRequestHeader> {
                None $(.or(self.$header.as_mut()))?
            }

            async fn send(request: tonic::Request<Self>, to: Transport) -> Result<Self::Response, Status> {
                let mut client = $client::new(to)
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
        Read match_images(MatchImagesRequest.header) -> MatchImagesResponse;
        Read begin_group_backup(BeginGroupBackupRequest.header) -> BeginGroupBackupResponse;
        Read read_group_backup(ReadGroupBackupRequest.header) -> ReadGroupBackupResponse;
        Read locate_image(LocateImageRequest) -> LocateImageResponse;
        Read encode_image(EncodeImageRequest) -> EncodeImageResponse;
        Read encode_text(EncodeTextRequest) -> EncodeTextResponse;
        Write store_model_file(StoreModelFileRequest) -> StoreModelFileResponse;
        Write prepare_model(PrepareModelRequest) -> PrepareModelResponse;
        Read project_embedding(ProjectEmbeddingRequest) -> ProjectEmbeddingResponse;
        Read read_projection(ReadProjectionRequest) -> ReadProjectionResponse;
        Write announce(AnnounceRequest.header) -> AnnounceResponse;
        Lookup list_group_events(ListGroupEventsRequest.header) -> ListGroupEventsResponse;
        Lookup poll_events(PollEventsRequest.header) -> PollEventsResponse;
        Read get_node_status(GetNodeStatusRequest) -> GetNodeStatusResponse;
    }
    MetadataServiceClient {
        Write propose_metadata(ProposeMetadataRequest) -> ProposeMetadataResponse;
        Read get_metadata(GetMetadataRequest) -> GetMetadataResponse;
    }
}

impl NodeClient {
    /// Sends `request` once, with the deadline and the trace context. The error says what to do next.
    pub(crate) async fn call<R: NodeRequest>(&self, deadline: Deadline, request: R) -> Result<R::Response, CallError> {
        let call = async {
            let mut counted = InFlight::enter(self);
            let transport = self.ready(deadline).await?;
            counted.begun = Some(Instant::now());
            let answer = self.record_outcome(
                deadline
                    .run(R::RPC, R::send(deadline.request(request), transport))
                    .await?,
            );
            counted.answered = !answer
                .as_ref()
                .is_err_and(|e| e.error.reason == Reason::NodeUnreachable);
            answer
        };
        let mut traced = RpcSpan::to_node::<R>(&self.address);
        let answer = call.instrument(traced.span().clone()).await;
        traced.end(
            answer
                .as_ref()
                .err()
                .map(|failed| (failed.error.reason.code(), Some(failed.error.reason))),
        );
        answer
    }

    /// Running and waiting calls: how busy the node is with this coordinator.
    pub(crate) fn in_flight(&self) -> usize {
        self.in_flight.load(Ordering::Relaxed)
    }

    /// Number of ended calls, and how many of them did not reach the node or were abandoned.
    pub(crate) fn totals(&self) -> (u64, u64) {
        (self.ended.load(Ordering::Relaxed), self.failed.load(Ordering::Relaxed))
    }

    /// Whether it failed or was too slow a moment ago.
    pub(crate) fn is_avoided(&self) -> bool {
        self.avoided_until.lock().is_some_and(|until| Instant::now() < until)
    }

    fn avoid(&self, time: Duration) {
        let until = Instant::now() + time;
        let mut avoided_until = self.avoided_until.lock();
        *avoided_until = Some(avoided_until.map_or(until, |already| already.max(until)));
    }

    /// Waits until the transport accepts a call.
    async fn ready(&self, deadline: Deadline) -> Result<Transport, CallError> {
        let mut transport = self.transport.clone();
        let unreachable = |why: String| {
            self.avoid(AVOID_AFTER_FAILURE);
            CallError::from(ApiError::new(
                Reason::NodeUnreachable,
                format!("shard node {}: {why}", self.address),
            ))
        };
        match tokio::time::timeout_at(deadline.within(CONNECT_WAIT).instant(), transport.ready()).await {
            Ok(Ok(_)) => Ok(transport),
            Ok(Err(error)) => Err(unreachable(error.message().to_owned())),
            Err(_) if deadline.passed() => Err(ApiError::new(
                Reason::DeadlineExceeded,
                "the deadline passed before a call could start",
            )
            .into()),
            Err(_) => Err(unreachable(format!("no connection within {CONNECT_WAIT:?}"))),
        }
    }

    fn record_outcome<T>(&self, answer: Result<T, Status>) -> Result<T, CallError> {
        let classified = answer.map_err(|status| classify(&status, &self.address));
        match &classified {
            Err(e) if e.error.reason == Reason::NodeUnreachable => self.avoid(AVOID_AFTER_FAILURE),
            // The node may have stopped, or had too little time.
            Err(e) if e.error.reason == Reason::DeadlineExceeded => {}
            _ => *self.avoided_until.lock() = None,
        }
        classified
    }
}

/// The clients by address, created on first use.
#[derive(Debug)]
pub(crate) struct Nodes {
    dialer: Dialer,
    in_process: Option<InProcess>,
    clients: Mutex<HashMap<String, Arc<NodeClient>>>,
}

impl Nodes {
    /// The node that runs `in_process` is reached without a connection.
    pub(crate) fn new(dialer: Dialer, in_process: Option<InProcess>) -> Self {
        Self {
            dialer,
            in_process,
            clients: Mutex::new(HashMap::new()),
        }
    }

    /// Returns the client of `address`, which connects on its first call. Must be called within a tokio runtime.
    pub(crate) fn get(&self, address: &str) -> Result<Arc<NodeClient>, ApiError> {
        let mut clients = self.clients.lock();
        if let Some(client) = clients.get(address) {
            return Ok(Arc::clone(client));
        }
        let transport = match &self.in_process {
            Some(in_process) if in_process.address() == address => {
                Transport::new(in_process.clone().map_err(Status::from_error))
            }
            _ => self.connection(address)?,
        };
        let client = Arc::new(NodeClient {
            address: address.to_owned(),
            transport,
            in_flight: AtomicUsize::default(),
            ended: AtomicU64::default(),
            failed: AtomicU64::default(),
            tasks_done: AtomicU64::default(),
            avoided_until: Mutex::default(),
        });
        clients.insert(address.to_owned(), Arc::clone(&client));
        Ok(client)
    }

    /// One HTTP/2 connection to `address`, made when first used.
    fn connection(&self, address: &str) -> Result<Transport, ApiError> {
        let wrong = |e| ApiError::new(Reason::NodeUnreachable, format!("a shard node's address is wrong: {e}"));
        let channel = self.dialer.node_channel(address, PING_TIMEOUT).map_err(wrong)?;
        Ok(Transport::new(channel.map_err(|e| Status::from_error(e.into()))))
    }

    /// Removes the clients of nodes that no longer exist. Running calls continue.
    pub(crate) fn retain(&self, addresses: &BTreeSet<&str>) {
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
        let nodes = Nodes::new(Dialer::default(), None);
        let a = nodes.get("127.0.0.1:1").unwrap();
        assert!(Arc::ptr_eq(&a, &nodes.get("127.0.0.1:1").unwrap()));
        nodes.retain(&BTreeSet::new());
        assert!(!Arc::ptr_eq(&a, &nodes.get("127.0.0.1:1").unwrap()));
        assert_eq!(nodes.get("not an address").unwrap_err().reason, Reason::NodeUnreachable);
    }

    #[tokio::test]
    async fn a_node_that_refuses_is_avoided_for_a_while() {
        refused(&Nodes::new(Dialer::default(), None)).await;
        refused(&Nodes::new(Dialer::default(), Some(InProcess::at("127.0.0.1:1")))).await;
    }

    async fn refused(nodes: &Nodes) {
        let client = nodes.get("127.0.0.1:1").unwrap();
        let deadline = Deadline::after(Duration::from_secs(5));
        let error = client
            .call(deadline, node::GetNodeStatusRequest::default())
            .await
            .unwrap_err();
        assert_eq!(
            (error.next, error.error.reason),
            (RetryAction::OtherReplica, Reason::NodeUnreachable)
        );
        assert!(client.is_avoided());
        assert_eq!(client.in_flight(), 0);
    }
}
