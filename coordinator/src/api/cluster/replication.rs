//! The handler that sets the replication factor: the number of voting replicas of each shard group.

use omma_common::error::{ApiError, Reason};
use omma_proto::v1::{self as pb, NodeState};
use omma_proto_internal::v1::metadata_command::Command;
use omma_proto_internal::v1::{MetadataRejection, SetReplication};

use super::status::fetch_node_statuses;
use crate::api::rpc::propose::{propose, refresh_cluster_map};
use crate::api::rpc::rejections::generic_rejection_error;
use crate::api::rpc::request_id::build_idempotency_key;
use crate::context::Context;

pub(crate) async fn set_factor(
    context: Context,
    request: pb::SetReplicationFactorRequest,
) -> Result<pb::SetReplicationFactorResponse, ApiError> {
    let replication_factor = request.replication_factor;
    if replication_factor == 0 {
        return Err(ApiError::invalid_field("replication_factor", "must be at least 1"));
    }
    let idempotency_key = build_idempotency_key(&context, &request, &request.request_id)?;

    let map = context.cluster().fresh_map(context.deadline).await?;
    // A deployment tool sets the factor at each upgrade, when some nodes may not know the command yet.
    if replication_factor == map.replication_factor && !map.is_upgraded() {
        return Ok(pb::SetReplicationFactorResponse {});
    }
    map.check_upgraded("changing the replication factor")?;

    if replication_factor > map.replication_factor {
        let statuses = fetch_node_statuses(context.cluster(), &map, None).await;
        let is_full = |id| {
            statuses
                .get(id)
                .is_some_and(|node| node.is_disk_full || node.is_memory_full)
        };
        let nodes = map.nodes.iter();
        let usable_nodes = nodes.filter(|(id, node)| node.state() == NodeState::Active && !is_full(*id));
        let usable_count = usable_nodes.count();
        if usable_count < replication_factor as usize {
            return Err(too_few_nodes(replication_factor, &format!("only {usable_count}")));
        }
    }

    let command = Command::SetReplication(SetReplication { replication_factor });
    let outcome = propose(&context, Some(&idempotency_key), command).await?;
    outcome.map_err(|rejection| match rejection {
        MetadataRejection::TooFewNodes => too_few_nodes(replication_factor, "fewer"),
        other => generic_rejection_error(other),
    })?;
    refresh_cluster_map(&context).await;
    Ok(pb::SetReplicationFactorResponse {})
}

fn too_few_nodes(needed: u32, available: &str) -> ApiError {
    let message = format!(
        "{needed} replicas need {needed} active shard nodes with free disk space and memory, but the cluster has \
         {available}: add nodes first (read replicas do not count)"
    );
    ApiError::new(Reason::TooFewNodes, message).with_metadata("needed", needed)
}
