//! Balances requests to encode (embed) an image across all shard nodes. Background jobs use the balancer to spread
//! their work. Writes use it only if this node has not loaded the required model yet.

use std::collections::HashMap;
use std::time::{Duration, Instant};

use omma_common::deadline::Deadline;
use omma_common::error::{ApiError, Reason, reason_of};
use omma_common::ids::NodeId;
use omma_common::retry::Backoff;
use omma_proto::v1::NodeState;
use omma_proto_internal::v1::{self as internal, EncodeImageRequest, EncodeImageResponse};
use parking_lot::Mutex;
use tonic::Code;

use super::Inference;

/// How long a node is avoided after a request to it has failed.
const FAILURE_COOLDOWN: Duration = Duration::from_secs(5);
/// A request fails once its number of attempts reaches this number times the number of nodes.
const ATTEMPTS_PER_NODE: usize = 3;

/// Tracks the encode requests that this node has in flight on each node, including itself.
#[derive(Default)]
pub(super) struct LoadBalancer {
    peers: Mutex<HashMap<NodeId, PeerLoad>>,
}

#[derive(Default)]
struct PeerLoad {
    in_flight: usize,
    failed_at: Option<Instant>,
}

/// Counts a request toward a node's load until it is dropped.
struct InFlight<'a> {
    balancer: &'a LoadBalancer,
    node_id: NodeId,
}

impl Drop for InFlight<'_> {
    fn drop(&mut self) {
        self.balancer
            .update(self.node_id, |peer| peer.in_flight = peer.in_flight.saturating_sub(1));
    }
}

impl LoadBalancer {
    fn update(&self, node_id: NodeId, change: impl FnOnce(&mut PeerLoad)) {
        change(self.peers.lock().entry(node_id).or_default());
    }

    /// Chooses the healthy node with the fewest requests in flight, so that faster nodes receive more work.
    fn choose<'a, 'n>(&'a self, nodes: &'n [internal::Node]) -> Option<(&'n internal::Node, InFlight<'a>)> {
        let mut peers = self.peers.lock();
        peers.retain(|id, _| nodes.iter().any(|node| node.node_id == *id));

        // The lowest key wins. Prefer nodes without a recent failure (`None` sorts first), then nodes that are not
        // leaving the cluster, then the fewest requests in flight. A random number breaks ties.
        let preference_key = |node: &&internal::Node| {
            let peer = peers.get(&node.node_id);
            let failed_at = peer
                .and_then(|peer| peer.failed_at)
                .filter(|time| time.elapsed() < FAILURE_COOLDOWN);
            // A node that is being drained may be stopped soon.
            let is_leaving = !matches!(node.state(), NodeState::Active | NodeState::Unspecified);
            (
                failed_at,
                is_leaving,
                peer.map_or(0, |peer| peer.in_flight),
                rand::random::<u32>(),
            )
        };

        let node = nodes.iter().min_by_key(preference_key)?;
        peers.entry(node.node_id).or_default().in_flight += 1;
        Some((
            node,
            InFlight {
                balancer: self,
                node_id: node.node_id,
            },
        ))
    }
}

impl Inference {
    /// Embeds an image on the least busy node. If that fails, retries on other nodes until `deadline`.
    ///
    /// # Errors
    /// Fails without a retry if the image is invalid.
    pub(crate) async fn encode_anywhere(
        &self,
        request: EncodeImageRequest,
        deadline: Deadline,
    ) -> Result<EncodeImageResponse, ApiError> {
        let mut backoff = Backoff::for_internal_rpcs();
        let mut failure_count = 0;
        loop {
            let metadata = self.cluster.metadata.current();
            let no_node_error = || ApiError::new(Reason::ClusterForming, "no known node can encode the image");
            let (node, in_flight) = self.balancer.choose(&metadata.nodes).ok_or_else(no_node_error)?;
            let error = match self.encode_on_node(node, request.clone(), deadline).await {
                Err(error) if error.reason.code() != Code::InvalidArgument => error,
                // Either the request succeeded, or the image is invalid and a retry would not help.
                response => return response,
            };
            drop(in_flight);

            if error.reason != Reason::Overloaded {
                self.balancer
                    .update(node.node_id, |peer| peer.failed_at = Some(Instant::now()));
            }
            failure_count += 1;
            // Give up once all nodes have failed repeatedly, so that the caller can report the cause.
            if failure_count >= ATTEMPTS_PER_NODE * metadata.nodes.len() || !backoff.sleep(deadline).await {
                return Err(error);
            }
        }
    }

    async fn encode_on_node(
        &self,
        node: &internal::Node,
        request: EncodeImageRequest,
        deadline: Deadline,
    ) -> Result<EncodeImageResponse, ApiError> {
        if node.node_id == self.cluster.node_id {
            return self.encode_image(request, deadline).await;
        }

        let node_error = |reason: Option<Reason>, message: &str| {
            ApiError::new(
                reason.unwrap_or(Reason::ModelNotReady),
                format!("node {}: {message}", node.address),
            )
        };
        let mut client = self
            .cluster
            .shard_client(node)
            .map_err(|message| node_error(None, &message))?;
        let response = deadline
            .run(
                "encoding on another node",
                client.encode_image(deadline.wrap_request(request)),
            )
            .await?;
        let timeout_reason = deadline.has_passed().then_some(Reason::DeadlineExceeded);
        response
            .map(tonic::Response::into_inner)
            .map_err(|status| node_error(reason_of(&status).or(timeout_reason), status.message()))
    }
}
