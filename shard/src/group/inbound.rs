//! `RaftService`: handles the Raft requests of other replicas.

use std::io;
use std::path::Path;
use std::sync::Arc;

use futures::stream::BoxStream;
use futures::{StreamExt, TryFutureExt, future, stream};
use omma_common::error::Reason;
use omma_common::ids::{GroupId, NodeId};
use omma_common::serve::ConnectInfo;
use omma_proto::internal::v1::install_snapshot_request::Message;
use omma_proto::internal::v1::raft_service_server::RaftService;
use omma_proto::internal::v1::*;
use openraft::raft::AppendEntriesRequest;
use tokio::runtime::Handle;
use tokio::time::Instant;
use tonic::{Request, Response, Status, Streaming};

use super::error::GroupError;
use super::host::GroupHost;
use super::replica::Replica;
use super::snapshot::{SNAPSHOT_STALL, Spool};
use super::state_machine::SnapshotChunks;
use super::types::{Config, Snapshot};
use super::wire::{self, Malformed};
use crate::runtime::blocking;

type RpcResult<T> = Result<Response<T>, Status>;

impl From<Malformed> for Status {
    fn from(error: Malformed) -> Self {
        Self::invalid_argument(error.to_string())
    }
}

/// Serves the replicas of one host.
pub(crate) struct RaftApi(pub(crate) Arc<GroupHost>);

#[tonic::async_trait]
impl RaftService for RaftApi {
    type StreamAppendStream = BoxStream<'static, Result<AppendResponse, Status>>;

    /// Answers a candidate that asks for this replica's vote, or whether it would get it.
    async fn vote(&self, request: Request<VoteRequest>) -> RpcResult<VoteResponse> {
        let request = request.into_inner();
        let replica = self.0.find(request.group_id, request.to)?;
        let vote = wire::read_vote_request(&request)?;
        // A leader that transfers its leadership has given up its own lease, but not that of a later leader.
        if Instant::now() < replica.0.votes_from && vote.leadership_transfer_from != Some(replica.metrics().vote) {
            let why = "this replica has just restarted, and waits until the old leader's lease has expired";
            return Err(replica.unavailable(why).into());
        }
        if !replica.0.log.may_vote_for(vote.last_log_id) {
            let why = "neither this replica nor the candidate has all entries that this one had when it left the group";
            return Err(replica.unavailable(why).into());
        }
        let answer = match request.pre_vote {
            true => replica.0.raft.pre_vote(vote).await,
            false => replica.0.raft.vote(vote).await,
        };
        let answer = answer.map_err(|_| GroupError::stopped(request.group_id))?;
        if answer.vote_granted && !request.pre_vote {
            replica.wait_until_stepped_down(answer.vote.leader_id).await?;
        }
        Ok(Response::new(wire::vote_response(&answer)))
    }

    /// Handles a heartbeat or a single append.
    async fn append(&self, request: Request<AppendRequest>) -> RpcResult<AppendResponse> {
        let request = request.into_inner();
        let replica = self.0.find(request.group_id, request.to)?;
        replica.0.leader_contact.renew();
        let answer = replica.0.raft.append_entries(self.0.read_append(request)?).await;
        Ok(Response::new(wire::append_response(
            &answer.map_err(|_| GroupError::stopped(replica.group()))?,
        )))
    }

    /// Handles a pipelined stream of log entries. The first request names the group, and the first refusal ends the stream.
    /// The response begins at once, so that the sender can open the stream before it has entries.
    async fn stream_append(&self, request: Request<Streaming<AppendRequest>>) -> RpcResult<Self::StreamAppendStream> {
        // The stream ends when its connection reaches its maximum age. The leader then opens another one on a new connection.
        let retired = request.extensions().get::<ConnectInfo>().map(ConnectInfo::retired);
        let retired = retired.map_or(future::Either::Right(future::pending()), future::Either::Left);
        let (host, mut requests) = (self.0.clone(), request.into_inner().take_until(retired).boxed());
        let answers = async move {
            let Some(first) = requests.next().await.transpose()? else {
                return Ok(stream::empty().boxed());
            };
            let (group, replica) = (first.group_id, host.find(first.group_id, first.to)?);
            let first = host.read_append(first)?;
            // A later request that is refused ends the stream. The leader then opens another one, and gets the reason.
            let later = requests.scan((), move |(), request| {
                future::ready(
                    request
                        .ok()
                        .filter(|r| r.group_id == group)
                        .and_then(|r| host.read_append(r).ok()),
                )
            });
            let contact = replica.0.leader_contact.clone();
            let requests = stream::iter([first]).chain(later).inspect(move |_| contact.renew());
            let answers = replica.0.raft.stream_append(requests.boxed());
            let answers = answers.map(move |answer| match answer {
                Ok(answer) => Ok(wire::append_response(&answer)),
                Err(_) => Err(Status::from(GroupError::stopped(group))),
            });
            Ok::<_, Status>(answers.boxed())
        };
        Ok(Response::new(answers.try_flatten_stream().boxed()))
    }

    async fn install_snapshot(
        &self,
        request: Request<Streaming<InstallSnapshotRequest>>,
    ) -> RpcResult<InstallSnapshotResponse> {
        self.0
            .handle_snapshot(request.into_inner().boxed())
            .await
            .map(Response::new)
    }

    /// Handles the leader's request to take over.
    async fn transfer_leader(&self, request: Request<TransferLeaderRequest>) -> RpcResult<TransferLeaderResponse> {
        let request = request.into_inner();
        let replica = self.0.find(request.group_id, request.to)?;
        let answer = replica
            .0
            .raft
            .handle_transfer_leader(wire::read_transfer_request(&request)?)
            .await;
        Ok(Response::new(wire::transfer_response(
            &answer.map_err(|_| GroupError::stopped(request.group_id))?,
        )))
    }
}

/// The messages of a snapshot.
type Messages = BoxStream<'static, Result<InstallSnapshotRequest, Status>>;

impl GroupHost {
    /// The replica of `group`, if this node is `to`. After a wipe a node has a new id, but maybe its old address. It must
    /// not answer for the old node, whose log and votes are lost.
    fn find(&self, group: GroupId, to: NodeId) -> Result<Replica, GroupError> {
        if to != self.node {
            let text = format!("the request is for node {to}, but this is node {}", self.node);
            return Err(GroupError::new(Reason::UnknownGroup, text));
        }
        let unknown = || {
            GroupError::new(
                Reason::UnknownGroup,
                format!("this node has no replica of group {group}"),
            )
        };
        self.get(group).ok_or_else(unknown)
    }

    /// Refuses entries before the disk is full, because the store accepts nothing after a failed write. The leader sends
    /// them again.
    fn read_append(&self, request: AppendRequest) -> Result<AppendEntriesRequest<Config>, Status> {
        if !request.entries.is_empty() {
            self.disk_space.check_for_log().map_err(GroupError::from)?;
        }
        Ok(wire::read_append_request(request)?)
    }

    /// Receives a snapshot into a file, checks it, and installs it.
    pub(super) async fn handle_snapshot(&self, mut messages: Messages) -> Result<InstallSnapshotResponse, Status> {
        let Message::Header(header) = next_message(&mut messages).await? else {
            return Err(Malformed("a snapshot without a header".into()).into());
        };
        let replica = self.find(header.group_id, header.to)?;
        let (vote, meta) = wire::read_snapshot_header(&header)?;
        // One transfer at a time limits the disk space of received snapshots.
        let lock = replica.0.snapshot_lock.try_lock();
        let _lock = lock.map_err(|_| replica.unavailable("it is receiving a snapshot already"))?;
        self.disk_space.check_for_images().map_err(GroupError::from)?;
        let folder = self.data_dir.clone();
        let snapshot = blocking(move || receive(&folder, messages)).await?;
        let answer = replica
            .0
            .raft
            .install_full_snapshot(vote, Snapshot { meta, snapshot })
            .await;
        Ok(wire::snapshot_response(
            &answer.map_err(|_| GroupError::stopped(header.group_id))?.vote,
        ))
    }
}

async fn next_message(messages: &mut Messages) -> Result<Message, Status> {
    let next = tokio::time::timeout(SNAPSHOT_STALL, messages.next()).await;
    let next = next.map_err(|_| Status::deadline_exceeded("nothing of the snapshot arrived for a while"))?;
    let message = next.ok_or_else(|| Malformed("the snapshot ends without a trailer".into()))??;
    Ok(message
        .message
        .ok_or_else(|| Malformed("an empty snapshot message".into()))?)
}

/// Writes chunks to a file, up to the trailer. Blocks.
fn receive(folder: &Path, mut messages: Messages) -> Result<SnapshotChunks, Status> {
    let failed = |e: io::Error| Status::internal(format!("cannot receive the snapshot: {e}"));
    let mut spool = Spool::create(folder).map_err(failed)?;
    loop {
        match Handle::current().block_on(next_message(&mut messages))? {
            Message::Chunk(chunk) => spool.add(&chunk).map_err(failed)?,
            Message::Trailer(trailer) => return spool.finish(&trailer).map_err(failed),
            Message::Header(_) => return Err(failed(io::Error::other("a second header"))),
        }
    }
}
