//! Has a picture encoded by any node of the cluster: for jobs, which all nodes share, and for writes on a node that has not
//! loaded a model yet.

use std::collections::HashMap;
use std::time::{Duration, Instant};

use omma_common::deadline::Deadline;
use omma_common::embeddings::Embeddings;
use omma_common::error::{ApiError, Reason, reason_of};
use omma_common::ids::NodeId;
use omma_common::limits::MAX_MESSAGE_BYTES;
use omma_common::retry::Backoff;
use omma_proto::internal::v1::shard_service_client::ShardServiceClient;
use omma_proto::internal::v1::{self as internal, EncodeImageRequest, EncodeImageResponse};
use omma_proto::v1::NodeState;
use parking_lot::Mutex;
use tonic::Code;
use tonic::transport::Channel;

use super::Node;

/// A connection is closed if a ping is not answered for this long.
const PING_TIMEOUT: Duration = Duration::from_secs(3);
/// How long a node is the last choice after it has failed.
const AVOID_AFTER_FAILURE: Duration = Duration::from_secs(5);

/// What this node knows of the encoders of all nodes.
#[derive(Default)]
pub(super) struct Encoders(Mutex<HashMap<NodeId, Peer>>);

#[derive(Default)]
struct Peer {
    /// The address, and the connection to it.
    channel: Option<(String, Channel)>,
    in_flight: usize,
    failed_at: Option<Instant>,
}

/// Counts a picture at a node until it is dropped.
struct InFlight<'a>(&'a Encoders, NodeId);

impl Drop for InFlight<'_> {
    fn drop(&mut self) {
        self.0
            .with(self.1, |peer| peer.in_flight = peer.in_flight.saturating_sub(1));
    }
}

impl Encoders {
    fn with<T>(&self, node: NodeId, change: impl FnOnce(&mut Peer) -> T) -> T {
        change(self.0.lock().entry(node).or_default())
    }

    /// Chooses the node with the fewest of this node's pictures, so that each gets as many as it can encode.
    fn choose<'a, 'n>(&'a self, nodes: &'n [internal::Node]) -> Option<(&'n internal::Node, InFlight<'a>)> {
        let mut peers = self.0.lock();
        peers.retain(|id, _| nodes.iter().any(|node| node.node_id == *id));
        let load = |node: &&internal::Node| {
            let peer = peers.get(&node.node_id);
            let failed_at = peer
                .and_then(|peer| peer.failed_at)
                .filter(|at| at.elapsed() < AVOID_AFTER_FAILURE);
            // A node that is being drained may be stopped soon.
            let is_leaving = !matches!(node.state(), NodeState::Active | NodeState::Unspecified);
            (
                failed_at,
                is_leaving,
                peer.map_or(0, |peer| peer.in_flight),
                rand::random::<u32>(),
            )
        };
        let node = nodes.iter().min_by_key(load)?;
        peers.entry(node.node_id).or_default().in_flight += 1;
        Some((node, InFlight(self, node.node_id)))
    }
}

impl Node {
    /// The embeddings of a picture, from the least busy node that can compute it. Tries others until `deadline`.
    ///
    /// # Errors
    /// At once if the picture is unusable.
    pub(crate) async fn encode_anywhere(
        &self,
        request: EncodeImageRequest,
        deadline: Deadline,
    ) -> Result<Embeddings, ApiError> {
        let mut backoff = Backoff::in_cluster();
        let mut failures = 0;
        loop {
            let metadata = self.metadata.current();
            let no_node = || ApiError::new(Reason::ClusterForming, "no node is known that could encode the picture");
            let (node, in_flight) = self.encoders.choose(&metadata.nodes).ok_or_else(no_node)?;
            let error = match self.encode_at(node, request.clone(), deadline).await {
                Err(error) if error.reason.code() != Code::InvalidArgument => error,
                answer => {
                    let embeddings = Embeddings::from_message(&answer?.embeddings.unwrap_or_default());
                    return embeddings
                        .map_err(|problem| ApiError::new(Reason::Internal, format!("an embedding {problem}")));
                }
            };
            drop(in_flight);
            if error.reason != Reason::Overloaded {
                self.encoders
                    .with(node.node_id, |peer| peer.failed_at = Some(Instant::now()));
            }
            failures += 1;
            // Where all nodes have failed in turn, the caller can tell people why.
            if failures >= 3 * metadata.nodes.len() || !backoff.sleep(deadline).await {
                return Err(error);
            }
        }
    }

    /// A client on the lasting connection to a node.
    pub(super) fn client_of(&self, node: &internal::Node) -> Result<ShardServiceClient<Channel>, String> {
        let channel = self.encoders.with(node.node_id, |peer| match peer.channel.take() {
            Some(known) if known.0 == node.address => Ok(peer.channel.insert(known).1.clone()),
            _ => self
                .dialer
                .node_channel(&node.address, PING_TIMEOUT)
                .map(|new| peer.channel.insert((node.address.clone(), new)).1.clone()),
        });
        let client = ShardServiceClient::new(channel.map_err(|e| e.to_string())?);
        Ok(client
            .max_encoding_message_size(MAX_MESSAGE_BYTES)
            .max_decoding_message_size(MAX_MESSAGE_BYTES))
    }

    async fn encode_at(
        &self,
        node: &internal::Node,
        request: EncodeImageRequest,
        deadline: Deadline,
    ) -> Result<EncodeImageResponse, ApiError> {
        if node.node_id == self.node_id {
            return self.encode_image(request, deadline).await;
        }
        let failed = |reason: Option<Reason>, why: &str| {
            ApiError::new(
                reason.unwrap_or(Reason::ModelNotReady),
                format!("node {}: {why}", node.address),
            )
        };
        let mut client = self.client_of(node).map_err(|why| failed(None, &why))?;
        let answer = deadline
            .run(
                "encoding on another node",
                client.encode_image(deadline.request(request)),
            )
            .await?;
        let late = deadline.passed().then_some(Reason::DeadlineExceeded);
        answer
            .map(tonic::Response::into_inner)
            .map_err(|status| failed(reason_of(&status).or(late), status.message()))
    }
}
