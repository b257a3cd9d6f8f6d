//! The recovery service, which forms new quorums after a majority of nodes is lost. See [`crate::cluster::recovery`].

use omma_common::deadline::Deadline;
use omma_common::error::{ApiError, Reason};
use omma_proto_internal::v1::image_command::Command;
use omma_proto_internal::v1::recovery_service_server::RecoveryService;
use omma_proto_internal::v1::{
    ForceQuorumRequest, ForceQuorumResponse, InspectNodeRequest, InspectNodeResponse, RaiseFenceRequest,
    RaiseFenceResponse, ResetGroupSlotsRequest, ResetGroupSlotsResponse, RunRecoveryRequest, RunRecoveryResponse,
};
use tonic::{Request, Response};

use super::{RpcResult, errors};
use crate::cluster::recovery;
use crate::node::Node;
use crate::replicas::propose::NO_COLLECTION;

impl RecoveryService for Node {
    async fn run_recovery(&self, request: Request<RunRecoveryRequest>) -> RpcResult<RunRecoveryResponse> {
        let deadline = Deadline::from_metadata(request.metadata());
        let work = recovery::run(&self.cluster, request.into_inner(), deadline);
        let response = deadline.run("the recovery", work).await??;
        Ok(Response::new(RunRecoveryResponse {
            response: Some(response),
        }))
    }

    async fn inspect_node(&self, request: Request<InspectNodeRequest>) -> RpcResult<InspectNodeResponse> {
        Ok(Response::new(
            recovery::inspect_node(&self.cluster, request.into_inner()).await?,
        ))
    }

    async fn raise_fence(&self, request: Request<RaiseFenceRequest>) -> RpcResult<RaiseFenceResponse> {
        let fence = request.into_inner().fence.unwrap_or_default();
        if !fence.survivor_ids.contains(&self.cluster.node_id) {
            return Err(ApiError::invalid_field("fence", "does not list this node as a survivor").into());
        }
        self.cluster.fence.raise(fence).await?;
        Ok(Response::new(RaiseFenceResponse {}))
    }

    async fn force_quorum(&self, request: Request<ForceQuorumRequest>) -> RpcResult<ForceQuorumResponse> {
        let request = request.into_inner();
        let group = request.group_id;
        self.cluster.check_in_recovery(request.generation)?;

        // A separate task restarts the replica even if the request is canceled.
        let replicas = self.replicas.clone();
        let task = tokio::spawn(async move { replicas.force_quorum(&request).await });
        let cause = match task.await {
            Ok(Ok(())) => {
                tracing::warn!(group, "forced a new quorum; acknowledged writes may be missing");
                return Ok(Response::new(ForceQuorumResponse {}));
            }
            Ok(Err(error)) => error.to_string(),
            Err(error) => error.to_string(),
        };
        let message = format!("cannot force a quorum of group {group} ({cause}): restart the node");
        Err(ApiError::new(Reason::GroupUnavailable, message).into())
    }

    async fn reset_group_slots(&self, request: Request<ResetGroupSlotsRequest>) -> RpcResult<ResetGroupSlotsResponse> {
        let deadline = Deadline::from_metadata(request.metadata());
        let request = request.into_inner();
        self.cluster.check_in_recovery(request.generation)?;

        let group = request.group_id;
        let replica = self.replicas.get(group).ok_or_else(|| errors::unknown_group(group))?;
        let reset = request.reset.ok_or_else(|| errors::missing_field("reset"))?;
        let (_, log_index) = replica
            .propose_without_request_id(NO_COLLECTION, Command::ResetSlots(reset), deadline)
            .await?;
        Ok(Response::new(ResetGroupSlotsResponse { log_index: log_index.0 }))
    }
}
