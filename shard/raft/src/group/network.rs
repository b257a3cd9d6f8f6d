//! The client side of `RaftService`: implements openraft's network traits with gRPC.
//!
//! Log entries are pipelined over a long-lived stream, and snapshots are streamed in chunks. There are two connections
//! to each peer. These streams use the *bulk* connection. Heartbeats, votes and leadership transfers are unary RPCs on
//! the *control* connection.
//!
//! Every AppendEntries request that a follower accepts is reported to the [`Lease`], with the time at which it was
//! sent. From those times, the lease determines how long the leader may serve reads without contacting a quorum.

mod snapshots;

use std::collections::VecDeque;
use std::error::Error;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use futures::{Stream, StreamExt, stream};
use omma_common::ids::{GroupId, NodeId};
use omma_proto_internal::v1 as proto;
use openraft::base::{BoxFuture, BoxStream};
use openraft::errors::{ReplicationClosed, StreamingError, Unreachable};
use openraft::network::{RPCOption, stream_append_sequential};
use openraft::raft::{
    AppendEntriesRequest, AppendError, AppendResult, SnapshotResponse, TransferLeaderRequest, TransferLeaderResponse,
    VoteRequest, VoteResponse,
};
use openraft::{BasicNode, EntryPayload, Instant as _, OptionalSend, RaftNetworkFactory, RaftNetworkV2};
use parking_lot::Mutex;
use tokio::time::timeout;
use tonic::Status;

use super::lease::Lease;
use super::peers::{Peer, Peers};
use super::snapshot::SnapshotData;
use super::storage::purging::SnapshotTransfers;
use super::throttle::Throttle;
use super::types::{Instant, RpcError, Snapshot, TypeConfig, Vote};
use super::wire::{self, VoteKind};

/// An append stream is closed and reopened if a request has had no response for this long. The timeout is generous
/// because a follower responds only after its fsync, and because detecting dead followers is the job of the heartbeats.
const STREAM_STALL_TIMEOUT: Duration = Duration::from_secs(5);
/// How often an append stream without responses is checked for a stall.
const STALL_CHECK_INTERVAL: Duration = Duration::from_millis(1250);
/// Timeout for opening an append stream, which takes a round trip and sometimes a new connection.
const STREAM_OPEN_TIMEOUT: Duration = Duration::from_secs(2);

/// Creates the clients with which one replica reaches the other members of its group.
#[derive(Clone)]
pub(super) struct Network {
    pub(super) group: GroupId,
    pub(super) peers: Arc<Peers>,
    pub(super) snapshot_transfers: SnapshotTransfers,
    pub(super) snapshot_throttle: Arc<Throttle>,
    pub(super) lease: Arc<Lease>,
    /// How long to wait for the response to a heartbeat. It must cover the lease: followers that receive heartbeats
    /// elect no other leader, so a leader that discarded their slow responses would block its group indefinitely.
    pub(super) heartbeat_timeout: Duration,
}

/// Sends RPCs to one other member of the group.
pub(super) struct PeerClient {
    network: Network,
    target: NodeId,
    /// The target's address according to the group's membership. It is used only if [`Peers`] has no current address
    /// for the target.
    membership_address: String,
    /// Whether this client carries heartbeats, which are sent as unary RPCs instead of over an append stream.
    is_heartbeat_client: bool,
}

/// An open stream of pipelined AppendEntries requests.
struct AppendStream {
    responses: tonic::Streaming<proto::AppendResponse>,
    /// The requests that have no response yet, oldest first. Responses arrive in the same order.
    in_flight: Arc<Mutex<VecDeque<SentRequest>>>,
    /// Whether the requests have ended before one that [`replays_history`].
    is_withheld: Arc<AtomicBool>,
}

/// What the lease needs to know about an AppendEntries request.
#[derive(Clone, Copy)]
struct SentRequest {
    term: u64,
    sent_at: Instant,
}

impl SentRequest {
    /// Describes `request` as being sent now, and tells `lease` of the commit index that it announces.
    fn new(request: &AppendEntriesRequest<TypeConfig>, lease: &Lease) -> Self {
        lease.record_announced(request.leader_commit.map_or(0, |id| id.index));
        Self {
            term: request.vote.leader_id.term,
            sent_at: Instant::now(),
        }
    }
}

impl RaftNetworkFactory<TypeConfig> for Network {
    type Network = PeerClient;

    async fn new_client(&mut self, target: NodeId, node: &BasicNode) -> PeerClient {
        PeerClient {
            network: self.clone(),
            target,
            membership_address: node.addr.clone(),
            is_heartbeat_client: false,
        }
    }

    async fn new_heartbeat_client(&mut self, target: NodeId, node: &BasicNode) -> PeerClient {
        PeerClient {
            is_heartbeat_client: true,
            ..self.new_client(target, node).await
        }
    }
}

/// Converts any failure of an RPC to `Unreachable`, because openraft retries its other errors without a pause.
fn rpc_error(error: impl Error + 'static) -> RpcError {
    Unreachable::new(&error).into()
}

fn timeout_error(waited: Duration) -> RpcError {
    Unreachable::from_string(format!("no response within {waited:?}")).into()
}

/// Returns whether `request` would give the start of the log to a `target` that is no founding member of the group.
fn replays_history(request: &AppendEntriesRequest<TypeConfig>, target: NodeId) -> bool {
    let first_entry = request.entries.first().filter(|_| request.prev_log_id.is_none());
    first_entry.is_some_and(
        |entry| matches!(&entry.payload, EntryPayload::Membership(founders) if founders.get_node(&target).is_none()),
    )
}

/// Waits up to `rpc_timeout` for the `response` to an RPC.
async fn await_response<T>(
    rpc_timeout: Duration,
    response: impl Future<Output = Result<tonic::Response<T>, Status>>,
) -> Result<T, RpcError> {
    match timeout(rpc_timeout, response).await {
        Ok(response) => response.map(tonic::Response::into_inner).map_err(rpc_error),
        Err(_) => Err(timeout_error(rpc_timeout)),
    }
}

impl PeerClient {
    /// Returns the connections to the target.
    fn peer(&self) -> Result<Peer, RpcError> {
        self.network
            .peers
            .get(self.target, &self.membership_address)
            .map_err(rpc_error)
    }

    /// Tells the lease that the target has accepted `request`.
    fn extend_lease(&self, request: SentRequest) {
        let lease = &self.network.lease;
        lease.record_contact(self.target, request.term, request.sent_at);
    }

    async fn request_vote(
        &self,
        request: &VoteRequest<TypeConfig>,
        kind: VoteKind,
        rpc_timeout: Duration,
    ) -> Result<VoteResponse<TypeConfig>, RpcError> {
        let mut client = self.peer()?.control;
        let request = wire::encode_vote_request(self.network.group, self.target, request, kind);

        let response = await_response(rpc_timeout, client.vote(request)).await?;
        wire::decode_vote_response(&response).map_err(rpc_error)
    }

    /// Opens a stream that sends each of the `requests` as soon as openraft produces it.
    async fn open_append_stream<S>(&self, requests: S) -> Result<AppendStream, RpcError>
    where
        S: Stream<Item = AppendEntriesRequest<TypeConfig>> + Send + Unpin + 'static,
    {
        let mut client = self.peer()?.bulk;
        let group = self.network.group;
        let target = self.target;

        let is_withheld = Arc::new(AtomicBool::new(false));
        let requests = requests.take_while({
            let is_withheld = is_withheld.clone();
            move |request| {
                let must_withhold = replays_history(request, target);
                is_withheld.store(must_withhold, Ordering::Release);
                std::future::ready(!must_withhold)
            }
        });

        let in_flight = Arc::new(Mutex::new(VecDeque::new()));
        let outbound_messages = requests.map({
            let in_flight = in_flight.clone();
            let lease = self.network.lease.clone();
            move |request| {
                in_flight.lock().push_back(SentRequest::new(&request, &lease));
                wire::encode_append_request(group, target, &request)
            }
        });

        let responses = await_response(STREAM_OPEN_TIMEOUT, client.stream_append(outbound_messages)).await?;
        Ok(AppendStream {
            responses,
            in_flight,
            is_withheld,
        })
    }

    /// Waits for the next response on `stream`, or returns `None` if the follower has closed it.
    ///
    /// An idle stream stays open indefinitely. The wait times out only if a request is outstanding for too long.
    async fn next_append_response(
        &self,
        stream: &mut AppendStream,
    ) -> Option<Result<AppendResult<TypeConfig>, RpcError>> {
        loop {
            match timeout(STALL_CHECK_INTERVAL, stream.responses.message()).await {
                Ok(Ok(Some(response))) => {
                    let request = stream.in_flight.lock().pop_front();
                    let result = wire::decode_append_response(&response).map_err(rpc_error);

                    let is_accepted = matches!(result, Ok(Ok(_)));
                    if is_accepted && let Some(request) = request {
                        self.extend_lease(request);
                    }
                    return Some(result);
                }
                Ok(Ok(None)) if stream.is_withheld.load(Ordering::Acquire) => {
                    return Some(Err(Unreachable::from_string("a new member needs a snapshot").into()));
                }
                Ok(Ok(None)) => return None,
                Ok(Err(status)) => return Some(Err(rpc_error(status))),
                Err(_) => {
                    let oldest_request = stream.in_flight.lock().front().copied();
                    if oldest_request.is_some_and(|request| request.sent_at.elapsed() > STREAM_STALL_TIMEOUT) {
                        return Some(Err(timeout_error(STREAM_STALL_TIMEOUT)));
                    }
                }
            }
        }
    }
}

impl RaftNetworkV2<TypeConfig> for PeerClient {
    type SnapshotData = SnapshotData;

    async fn append_entries(
        &mut self,
        request: AppendEntriesRequest<TypeConfig>,
        _option: RPCOption,
    ) -> Result<AppendResult<TypeConfig>, RpcError> {
        let mut client = self.peer()?.control;
        let sent_request = SentRequest::new(&request, &self.network.lease);
        let request = wire::encode_append_request(self.network.group, self.target, &request);

        // openraft suggests the heartbeat interval as the timeout, but also accepts later responses.
        let rpc_timeout = self.network.heartbeat_timeout;
        let response = await_response(rpc_timeout, client.append(request)).await?;
        let result = wire::decode_append_response(&response).map_err(rpc_error)?;

        // A follower that reports a log conflict has still accepted this replica as its leader.
        if !matches!(result, Err(AppendError::HigherVote(_))) {
            self.extend_lease(sent_request);
        }
        Ok(result)
    }

    fn stream_append<'s, S>(
        &'s mut self,
        input: S,
        option: RPCOption,
    ) -> BoxFuture<'s, Result<BoxStream<'s, Result<AppendResult<TypeConfig>, RpcError>>, RpcError>>
    where
        S: Stream<Item = AppendEntriesRequest<TypeConfig>> + OptionalSend + Unpin + 'static,
    {
        if self.is_heartbeat_client {
            return stream_append_sequential(self, input, option);
        }

        Box::pin(async move {
            let client: &PeerClient = self;
            let stream = client.open_append_stream(input).await?;
            let results = stream::unfold(Some(stream), move |open_stream| async move {
                let mut stream = open_stream?;
                let result = client.next_append_response(&mut stream).await?;
                // An error or a rejection ends the stream.
                let is_accepted = matches!(result, Ok(Ok(_)));
                Some((result, is_accepted.then_some(stream)))
            });
            Ok(Box::pin(results) as BoxStream<'s, _>)
        })
    }

    async fn vote(
        &mut self,
        request: VoteRequest<TypeConfig>,
        option: RPCOption,
    ) -> Result<VoteResponse<TypeConfig>, RpcError> {
        self.request_vote(&request, VoteKind::Vote, option.hard_ttl()).await
    }

    async fn pre_vote(
        &mut self,
        request: VoteRequest<TypeConfig>,
        option: RPCOption,
    ) -> Result<VoteResponse<TypeConfig>, RpcError> {
        self.request_vote(&request, VoteKind::PreVote, option.hard_ttl()).await
    }

    async fn full_snapshot(
        &mut self,
        vote: Vote,
        snapshot: Snapshot,
        cancel: impl Future<Output = ReplicationClosed> + OptionalSend + 'static,
        option: RPCOption,
    ) -> Result<SnapshotResponse<TypeConfig>, StreamingError<TypeConfig>> {
        tokio::select! {
            closed = cancel => Err(StreamingError::Closed(closed)),
            result = self.send_snapshot(vote, snapshot, option.hard_ttl()) => Ok(SnapshotResponse::new(result?)),
        }
    }

    async fn transfer_leader(
        &mut self,
        request: TransferLeaderRequest<TypeConfig>,
        option: RPCOption,
    ) -> Result<TransferLeaderResponse<TypeConfig>, RpcError> {
        // Give up the lease before the request is sent, because the new leader will not wait for it to expire.
        self.network.lease.revoke(request.from_leader().leader_id.term);

        let mut client = self.peer()?.control;
        let request = wire::encode_transfer_request(self.network.group, &request);
        let rpc = client.transfer_leader(request);
        let response = await_response(option.hard_ttl(), rpc).await?;
        wire::decode_transfer_response(&response).map_err(rpc_error)
    }
}
