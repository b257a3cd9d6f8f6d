//! The handler for recovery from quorum loss. A surviving shard node does the work.

use futures::StreamExt;
use futures::stream::FuturesUnordered;
use omma_common::error::{ApiError, Reason};
use omma_common::limits::MAX_IDS;
use omma_proto::v1 as pb;
use omma_proto_internal::v1::{GetMetadataRequest, RunRecoveryRequest};
use omma_validate as validate;

use crate::context::Context;

/// Forwards the request to the first survivor that responds. Nothing here may depend on a quorum.
pub(crate) async fn recover(
    context: Context,
    request: pb::RecoverClusterRequest,
) -> Result<pb::RecoverClusterResponse, ApiError> {
    if !request.lost_node_ids.is_empty() {
        validate::list_length("lost_node_ids", request.lost_node_ids.len(), "ids", MAX_IDS)?;
    }

    let cluster = context.cluster();
    let deadline = context.deadline;
    let map = cluster.map().await?;
    let request = RunRecoveryRequest {
        request: Some(request),
        cluster_id: map.cluster_id.clone(),
    };

    // Probe all nodes at once, so that a node that hangs does not use up the deadline.
    let mut probes = FuturesUnordered::new();
    for node in cluster.nodes_and_seeds(&map) {
        probes.push(async move {
            node.send(deadline, GetMetadataRequest::default())
                .await
                .is_ok()
                .then_some(node)
        });
    }
    while let Some(probe) = probes.next().await {
        let Some(node) = probe else { continue };
        match node.send(deadline, request.clone()).await {
            Ok(result) => {
                cluster.refresh().await;
                return Ok(result.response.unwrap_or_default());
            }
            // The node is not a survivor, and has done nothing.
            Err(failure) if failure.error.reason == Reason::ClusterForming => {}
            Err(failure) => return Err(failure.error),
        }
    }

    let message = "no surviving shard node responds: start one, and if its address has changed, add it to --shard-nodes. \
                   If no node has its data, restore a backup into a new cluster";
    Err(ApiError::new(Reason::NodeUnreachable, message))
}
