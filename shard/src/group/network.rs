//! Sends Raft messages from one replica to the others of its group.

use std::collections::VecDeque;
use std::sync::Arc;
use std::time::Duration;

use futures::{Stream, StreamExt, stream};
use omma_common::ids::{GroupId, NodeId};
use omma_proto::internal::v1 as proto;
use openraft::base::{BoxFuture, BoxStream};
use openraft::errors::{NetworkError, ReplicationClosed, StreamingError, Timeout, Unreachable};
use openraft::network::{RPCOption, stream_append_sequential};
use openraft::raft::{
    AppendEntriesRequest, AppendError, AppendResult, SnapshotResponse, TransferLeaderRequest, TransferLeaderResponse,
    VoteRequest, VoteResponse,
};
use openraft::{BasicNode, Instant as _, OptionalSend, RPCTypes, RaftNetworkFactory, RaftNetworkV2};
use parking_lot::Mutex;
use tokio::runtime::Handle;
use tokio::sync::mpsc;
use tokio::time::timeout;
use tonic::{Code, Status};

use super::lease::Lease;
use super::peers::{Peer, Peers};
use super::snapshot::{SNAPSHOT_STALL, SnapshotChecksum};
use super::state_machine::{SnapshotChunks, StateError};
use super::storage::purging::SnapshotTransfers;
use super::types::{Config, Instant, RpcError, Snapshot, Vote};
use super::wire::{self, Malformed};

/// A follower answers an append in a stream after its fsync. Without an answer for this long, the stream is closed and
/// opened again. Heartbeats decide whether the follower is alive.
const STREAM_STALL: Duration = Duration::from_secs(5);
/// Time limit for installing a snapshot that was sent completely.
const INSTALL_TIMEOUT: Duration = Duration::from_secs(15 * 60);
/// Opening a stream takes a round trip, and sometimes a new connection.
const OPEN_TIMEOUT: Duration = Duration::from_secs(2);
/// Chunks that are read before the network takes them.
const CHUNKS_AHEAD: usize = 4;

/// Creates the links of one replica.
#[derive(Clone)]
pub(super) struct Network {
    pub(super) group: GroupId,
    pub(super) me: NodeId,
    pub(super) peers: Arc<Peers>,
    pub(super) sending: SnapshotTransfers,
    pub(super) lease: Arc<Lease>,
}

/// A connection to one other replica.
pub(super) struct Link {
    network: Network,
    target: NodeId,
    /// The address in the group's membership.
    address: String,
    /// Heartbeats are sent one by one, log entries in a stream.
    for_heartbeats: bool,
}

impl RaftNetworkFactory<Config> for Network {
    type Network = Link;

    async fn new_client(&mut self, target: NodeId, node: &BasicNode) -> Link {
        Link {
            network: self.clone(),
            target,
            address: node.addr.clone(),
            for_heartbeats: false,
        }
    }

    async fn new_heartbeat_client(&mut self, target: NodeId, node: &BasicNode) -> Link {
        Link {
            for_heartbeats: true,
            ..self.new_client(target, node).await
        }
    }
}

fn malformed(error: &Malformed) -> RpcError {
    NetworkError::new(error).into()
}

impl Link {
    fn peer(&self) -> Result<Peer, RpcError> {
        self.network
            .peers
            .get(self.target, &self.address)
            .map_err(|e| Unreachable::new(&e).into())
    }

    fn late(&self, action: RPCTypes, after: Duration) -> RpcError {
        Timeout {
            action,
            id: self.network.me,
            target: self.target,
            timeout: after,
        }
        .into()
    }

    fn failed(&self, action: RPCTypes, after: Duration, status: &Status) -> RpcError {
        match status.code() {
            Code::Unavailable => Unreachable::new(status).into(),
            Code::DeadlineExceeded | Code::Cancelled => self.late(action, after),
            _ => NetworkError::new(status).into(),
        }
    }

    /// Waits at most `limit` for the response to one request.
    async fn call<T>(
        &self,
        action: RPCTypes,
        limit: Duration,
        work: impl Future<Output = Result<tonic::Response<T>, Status>>,
    ) -> Result<T, RpcError> {
        match timeout(limit, work).await {
            Ok(Ok(response)) => Ok(response.into_inner()),
            Ok(Err(status)) => Err(self.failed(action, limit, &status)),
            Err(_) => Err(self.late(action, limit)),
        }
    }

    async fn request_vote(
        &self,
        request: &VoteRequest<Config>,
        pre_vote: bool,
        limit: Duration,
    ) -> Result<VoteResponse<Config>, RpcError> {
        let mut client = self.peer()?.quick;
        let request = wire::vote_request(self.network.group, self.target, request, pre_vote);
        let response = self.call(RPCTypes::Vote, limit, client.vote(request)).await?;
        wire::read_vote_response(&response).map_err(|e| malformed(&e))
    }

    async fn open_stream<S>(&self, input: S) -> Result<AppendStream, RpcError>
    where
        S: Stream<Item = AppendEntriesRequest<Config>> + Send + Unpin + 'static,
    {
        let mut client = self.peer()?.bulk;
        let sent = Arc::new(Mutex::new(VecDeque::new()));
        let outbound = input.map({
            let (group, to, sent) = (self.network.group, self.target, sent.clone());
            move |request| {
                sent.lock().push_back((request.vote.leader_id.term, Instant::now()));
                wire::append_request(group, to, &request)
            }
        });
        let answers = self
            .call(RPCTypes::AppendEntries, OPEN_TIMEOUT, client.stream_append(outbound))
            .await?;
        Ok(AppendStream { answers, sent })
    }

    /// The next response; `None` at the end.
    async fn next_answer(&self, stream: &mut AppendStream) -> Option<Result<AppendResult<Config>, RpcError>> {
        loop {
            match timeout(STREAM_STALL / 4, stream.answers.message()).await {
                Ok(Ok(Some(answer))) => {
                    let request = stream.sent.lock().pop_front();
                    let answer = wire::read_append_response(&answer).map_err(|e| malformed(&e));
                    if let (Ok(Ok(_)), Some((term, sent))) = (&answer, request) {
                        self.network.lease.record_contact(self.target, term, sent);
                    }
                    return Some(answer);
                }
                Ok(Ok(None)) => return None,
                Ok(Err(status)) => return Some(Err(self.failed(RPCTypes::AppendEntries, STREAM_STALL, &status))),
                Err(_) => {
                    let oldest = stream.sent.lock().front().copied();
                    if oldest.is_some_and(|(_, sent)| sent.elapsed() > STREAM_STALL) {
                        return Some(Err(self.late(RPCTypes::AppendEntries, STREAM_STALL)));
                    }
                }
            }
        }
    }

    async fn send_snapshot(&self, vote: Vote, snapshot: Snapshot, limit: Duration) -> Result<Vote, RpcError> {
        let mut client = self.peer()?.bulk;
        let header = wire::snapshot_header(self.network.group, self.target, &vote, &snapshot.meta);
        let (sender, messages) = mpsc::channel(CHUNKS_AHEAD);
        let sending = tokio::task::spawn_blocking(move || send_chunks(header, snapshot.snapshot, &sender));
        let outbound = tokio_stream::wrappers::ReceiverStream::new(messages);
        let call = self.call(RPCTypes::InstallSnapshot, limit, client.install_snapshot(outbound));
        tokio::pin!(call);
        let response = tokio::select! {
            biased;
            response = &mut call => response?,
            sent = sending => match sent {
                Ok(Ok(true)) => match timeout(INSTALL_TIMEOUT, call).await {
                    Ok(response) => response?,
                    Err(_) => return Err(self.late(RPCTypes::InstallSnapshot, INSTALL_TIMEOUT)),
                },
                Ok(Ok(false)) => return Err(self.late(RPCTypes::InstallSnapshot, SNAPSHOT_STALL)),
                Ok(Err(cause)) => return Err(NetworkError::new(&cause).into()),
                Err(panicked) => return Err(NetworkError::new(&panicked).into()),
            },
        };
        wire::read_snapshot_response(&response).map_err(|e| malformed(&e))
    }
}

/// Reads the state and sends it as fast as the network takes it, until the call ends. Returns false if the network
/// takes nothing for too long.
fn send_chunks(
    header: proto::SnapshotHeader,
    chunks: SnapshotChunks,
    sender: &mpsc::Sender<proto::InstallSnapshotRequest>,
) -> Result<bool, StateError> {
    use proto::install_snapshot_request::Message;
    let send = |message| {
        let message = proto::InstallSnapshotRequest { message: Some(message) };
        Handle::current()
            .block_on(sender.send_timeout(message, SNAPSHOT_STALL))
            .is_ok()
    };
    let (mut checksum, mut taken) = (SnapshotChecksum::default(), send(Message::Header(header)));
    for chunk in chunks {
        if !taken {
            break;
        }
        let chunk = chunk?;
        checksum.add(&chunk);
        taken = send(Message::Chunk(chunk));
    }
    let complete = taken && send(Message::Trailer(checksum.trailer()));
    Ok(complete || sender.is_closed())
}

struct AppendStream {
    answers: tonic::Streaming<proto::AppendResponse>,
    /// Term and sending time of each request that is not answered yet.
    sent: Arc<Mutex<VecDeque<(u64, Instant)>>>,
}

impl RaftNetworkV2<Config> for Link {
    type SnapshotData = SnapshotChunks;

    async fn append_entries(
        &mut self,
        request: AppendEntriesRequest<Config>,
        option: RPCOption,
    ) -> Result<AppendResult<Config>, RpcError> {
        let mut client = self.peer()?.quick;
        let (term, sent) = (request.vote.leader_id.term, Instant::now());
        let request = wire::append_request(self.network.group, self.target, &request);
        let response = self
            .call(RPCTypes::AppendEntries, option.hard_ttl(), client.append(request))
            .await?;
        let response = wire::read_append_response(&response).map_err(|e| malformed(&e))?;
        if !matches!(response, Err(AppendError::HigherVote(_))) {
            self.network.lease.record_contact(self.target, term, sent);
        }
        Ok(response)
    }

    fn stream_append<'s, S>(
        &'s mut self,
        input: S,
        option: RPCOption,
    ) -> BoxFuture<'s, Result<BoxStream<'s, Result<AppendResult<Config>, RpcError>>, RpcError>>
    where
        S: Stream<Item = AppendEntriesRequest<Config>> + OptionalSend + Unpin + 'static,
    {
        if self.for_heartbeats {
            return stream_append_sequential(self, input, option);
        }
        Box::pin(async move {
            let link: &Link = self;
            let stream = link.open_stream(input).await?;
            let answers = stream::unfold(Some(stream), move |state| async move {
                let mut stream = state?;
                let answer = link.next_answer(&mut stream).await?;
                // An error or a refusal ends the stream.
                let continues = matches!(answer, Ok(Ok(_)));
                Some((answer, continues.then_some(stream)))
            });
            Ok(Box::pin(answers) as BoxStream<'s, _>)
        })
    }

    async fn vote(
        &mut self,
        request: VoteRequest<Config>,
        option: RPCOption,
    ) -> Result<VoteResponse<Config>, RpcError> {
        self.request_vote(&request, false, option.hard_ttl()).await
    }

    async fn pre_vote(
        &mut self,
        request: VoteRequest<Config>,
        option: RPCOption,
    ) -> Result<VoteResponse<Config>, RpcError> {
        self.request_vote(&request, true, option.hard_ttl()).await
    }

    async fn full_snapshot(
        &mut self,
        vote: Vote,
        snapshot: Snapshot,
        cancel: impl Future<Output = ReplicationClosed> + OptionalSend + 'static,
        option: RPCOption,
    ) -> Result<SnapshotResponse<Config>, StreamingError<Config>> {
        // While this exists, the log keeps the entries after the snapshot.
        let _transfer = self.network.sending.begin();
        tokio::select! {
            closed = cancel => Err(StreamingError::Closed(closed)),
            sent = self.send_snapshot(vote, snapshot, option.hard_ttl()) => Ok(SnapshotResponse::new(sent?)),
        }
    }

    async fn transfer_leader(
        &mut self,
        request: TransferLeaderRequest<Config>,
        option: RPCOption,
    ) -> Result<TransferLeaderResponse<Config>, RpcError> {
        self.network.lease.revoke(request.from_leader().leader_id.term);
        let mut client = self.peer()?.quick;
        let request = wire::transfer_request(self.network.group, &request);
        let response = self
            .call(
                RPCTypes::TransferLeader,
                option.hard_ttl(),
                client.transfer_leader(request),
            )
            .await?;
        wire::read_transfer_response(&response).map_err(|e| malformed(&e))
    }
}
