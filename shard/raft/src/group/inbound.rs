//! The server side of `RaftService`: routes the Raft RPCs of other nodes to this node's replicas.

mod snapshots;

use std::sync::Arc;

use futures::stream::BoxStream;
use futures::{StreamExt, TryFutureExt, future, stream};
use omma_common::deadline::Deadline;
use omma_common::error::Reason;
use omma_common::ids::{GroupId, NodeId};
use omma_proto_internal::v1::raft_service_server::RaftService;
use omma_proto_internal::v1::*;
use omma_server::serve::ConnectInfo;
use openraft::raft::AppendEntriesRequest;
use tokio::time::Instant;
use tonic::{Request, Response, Status, Streaming};

pub(super) use self::snapshots::LastTransfer;
use super::error::GroupError;
use super::host::RaftHost;
use super::replica::Replica;
use super::types::TypeConfig;
use super::wire::{self, MalformedMessage};
use crate::LogIndex;

type RpcResult<T> = Result<Response<T>, Status>;

impl From<MalformedMessage> for Status {
    fn from(error: MalformedMessage) -> Self {
        Self::invalid_argument(error.to_string())
    }
}

/// The gRPC service for all replicas of a [`RaftHost`].
pub struct RaftApi(pub Arc<RaftHost>);

impl RaftService for RaftApi {
    type StreamAppendStream = BoxStream<'static, Result<AppendResponse, Status>>;

    /// Handles a candidate's vote or pre-vote request.
    async fn vote(&self, request: Request<VoteRequest>) -> RpcResult<VoteResponse> {
        let request = request.into_inner();
        let replica = self.0.find_replica(request.group_id, request.to)?;
        let vote_request = wire::decode_vote_request(&request)?;

        // A follower grants its leader a lease: a promise not to vote for anyone else for one election timeout. A
        // restarted replica has forgotten when it last did so, and rejects votes until any lease must have expired.
        // This period is the vote blackout.
        //
        // The exception is a leadership transfer from the leader that this replica follows, because that leader has
        // given up its lease. A transfer from an earlier leader says nothing about the current lease.
        let is_in_blackout = Instant::now() < replica.inner.vote_blackout_end;
        if is_in_blackout && vote_request.leadership_transfer_from != Some(replica.metrics().vote) {
            let cause =
                "this replica has just restarted, and does not vote until the previous leader's lease has expired";
            return Err(replica.unavailable_error(cause).into());
        }
        // A replica whose log was erased, for example after corruption, must not help to elect a candidate that lacks
        // the erased entries, because they may have been committed.
        if !replica.inner.log.may_vote_for(vote_request.last_log_id) {
            let cause = "this replica's log was erased, and neither it nor the candidate has all of the erased entries";
            return Err(replica.unavailable_error(cause).into());
        }

        let result = if request.pre_vote {
            replica.inner.raft.pre_vote(vote_request).await
        } else {
            replica.inner.raft.vote(vote_request).await
        };
        let response = result.map_err(|_| GroupError::stopped(request.group_id))?;

        if response.vote_granted && !request.pre_vote {
            replica.wait_until_stepped_down(response.vote.leader_id).await?;
        }
        Ok(Response::new(wire::encode_vote_response(&response)))
    }

    /// Handles a single AppendEntries request, typically a heartbeat.
    async fn append(&self, request: Request<AppendRequest>) -> RpcResult<AppendResponse> {
        let request = request.into_inner();
        let replica = self.0.find_replica(request.group_id, request.to)?;
        replica.inner.leader_contact.renew();

        let request = self.0.admit_append(request)?;
        let result = replica.inner.raft.append_entries(request).await;
        let response = result.map_err(|_| GroupError::stopped(replica.group()))?;
        Ok(Response::new(wire::encode_append_response(&response)))
    }

    /// Handles a pipelined stream of AppendEntries requests. The first request determines the group, and the first
    /// rejection ends the stream.
    ///
    /// The response headers are sent immediately, so that the leader can open the stream before it has entries to send.
    async fn stream_append(&self, request: Request<Streaming<AppendRequest>>) -> RpcResult<Self::StreamAppendStream> {
        // End the stream when its connection reaches its maximum age. The leader then opens a new stream on a new
        // connection.
        let connection_draining = match request.extensions().get::<ConnectInfo>() {
            Some(connection) => future::Either::Left(connection.wait_until_draining()),
            None => future::Either::Right(future::pending()),
        };
        // The sender's generation is only checked when the stream opens, so end the stream when a recovery begins.
        let peers = self.0.peers.clone();
        let generation = peers.generation();
        let mut requests = request
            .into_inner()
            .take_while(move |_| future::ready(peers.generation() == generation))
            .take_until(connection_draining)
            .boxed();
        let host = self.0.clone();

        let responses = async move {
            let Some(first_request) = requests.next().await.transpose()? else {
                return Ok(stream::empty().boxed());
            };
            let group = first_request.group_id;
            let replica = host.find_replica(group, first_request.to)?;
            let first_request = host.admit_append(first_request)?;

            // A later request that is invalid or rejected ends the stream without an error. The leader then sends it
            // again as the first request of a new stream, and receives the error there.
            let later_requests = requests.scan((), move |(), request| {
                let admitted_request = match request {
                    Ok(request) if request.group_id == group => host.admit_append(request).ok(),
                    _ => None,
                };
                future::ready(admitted_request)
            });
            let leader_contact = replica.inner.leader_contact.clone();
            let requests = stream::iter([first_request])
                .chain(later_requests)
                .inspect(move |_| leader_contact.renew());

            let results = replica.inner.raft.stream_append(requests.boxed());
            let responses = results.map(move |result| match result {
                Ok(response) => Ok(wire::encode_append_response(&response)),
                Err(_) => Err(Status::from(GroupError::stopped(group))),
            });
            Ok::<_, Status>(responses.boxed())
        };
        Ok(Response::new(responses.try_flatten_stream().boxed()))
    }

    /// Tells the leader from where to send a snapshot.
    async fn offer_snapshot(&self, request: Request<SnapshotHeader>) -> RpcResult<OfferSnapshotResponse> {
        Ok(Response::new(self.0.handle_snapshot_offer(request.get_ref())?))
    }

    /// Receives and installs a snapshot from the leader.
    async fn install_snapshot(
        &self,
        request: Request<Streaming<InstallSnapshotRequest>>,
    ) -> RpcResult<InstallSnapshotResponse> {
        let messages = request.into_inner().boxed();
        let response = self.0.handle_snapshot(messages).await?;
        Ok(Response::new(response))
    }

    /// Handles a follower's request for the index that its linearizable reads must wait for.
    async fn get_read_index(&self, request: Request<GetReadIndexRequest>) -> RpcResult<GetReadIndexResponse> {
        let deadline = Deadline::from_metadata(request.metadata());
        let request = request.into_inner();
        let replica = self.0.find_replica(request.group_id, request.to)?;
        let LogIndex(log_index) = replica.read_index_as_leader(deadline).await?;
        Ok(Response::new(GetReadIndexResponse { log_index }))
    }

    /// Handles the leader's announcement of a leadership transfer (Raft's TimeoutNow).
    async fn transfer_leader(&self, request: Request<TransferLeaderRequest>) -> RpcResult<TransferLeaderResponse> {
        let request = request.into_inner();
        let replica = self.0.find_replica(request.group_id, request.to)?;
        let transfer_request = wire::decode_transfer_request(&request)?;

        let result = replica.inner.raft.handle_transfer_leader(transfer_request).await;
        let response = result.map_err(|_| GroupError::stopped(request.group_id))?;
        Ok(Response::new(wire::encode_transfer_response(&response)))
    }
}

impl RaftHost {
    /// Returns the replica of `group`, provided that the request is addressed to this node.
    ///
    /// A node whose data was wiped gets a new ID, but may keep its address. It must not respond to requests for its old
    /// ID, because it has lost the log and the votes that belonged to that ID.
    fn find_replica(&self, group: GroupId, recipient: NodeId) -> Result<Replica, GroupError> {
        if recipient != self.node_id {
            let message = format!("the request is for node {recipient}, but this is node {}", self.node_id);
            return Err(GroupError::new(Reason::UnknownGroup, message));
        }

        self.get(group).ok_or_else(|| {
            let message = format!("this node has no replica of group {group}");
            GroupError::new(Reason::UnknownGroup, message)
        })
    }

    /// Decodes an AppendEntries request, or rejects it if it has entries and the disk is nearly full.
    ///
    /// A rejection is harmless, because the leader sends the entries again. A failed write, in contrast, makes the log
    /// unusable.
    fn admit_append(&self, request: AppendRequest) -> Result<AppendEntriesRequest<TypeConfig>, Status> {
        if !request.entries.is_empty() {
            self.disk_space.check_room_for_log().map_err(GroupError::from)?;
        }
        Ok(wire::decode_append_request(request)?)
    }
}
