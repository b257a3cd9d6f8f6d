//! Handlers that start an erasure of deleted data, and report its progress. Each shard node erases its own disk.

use omma_common::error::ApiError;
use omma_proto::v1::{self as pb, NodeState};
use omma_proto_internal::v1::metadata_command::Command;
use omma_proto_internal::v1::{GetNodeStatusResponse, Node, RequestErasure};

use super::status::fetch_all_statuses;
use crate::api::collections::map_upkeep;
use crate::api::rpc::propose::propose;
use crate::api::rpc::rejections::generic_rejection_error;
use crate::api::rpc::request_id::build_idempotency_key;
use crate::context::Context;

pub(crate) async fn start(
    context: Context,
    request: pb::EraseDeletedDataRequest,
) -> Result<pb::EraseDeletedDataResponse, ApiError> {
    let idempotency_key = build_idempotency_key(&context, &request, &request.request_id)?;
    map_upkeep::update_all(&context).await?;
    let command = Command::RequestErasure(RequestErasure {});
    let outcome = propose(&context, Some(&idempotency_key), command).await?;
    outcome.map_err(generic_rejection_error)?;

    let map = context.cluster().fresh_map(context.deadline).await?;
    Ok(pb::EraseDeletedDataResponse {
        erasure_id: map.last_manual_erasure_id,
    })
}

pub(crate) async fn get(context: Context, request: pb::GetErasureRequest) -> Result<pb::GetErasureResponse, ApiError> {
    // A stale map could lack a node.
    let map = context.cluster().fresh_map(context.deadline).await?;
    if !(1..=map.last_manual_erasure_id).contains(&request.erasure_id) {
        return Err(ApiError::invalid_field("erasure_id", "is not the ID of an erasure"));
    }

    let statuses = fetch_all_statuses(context.cluster(), &map).await;
    // The data folder of a replaced node belongs to the new node that has taken its place.
    let nodes: Vec<_> = map
        .nodes_and_read_replicas()
        .filter(|node| node.state() != NodeState::Replaced)
        .map(|node| node_erasure(node, statuses.get(&node.node_id), request.erasure_id))
        .collect();
    Ok(pb::GetErasureResponse {
        done: nodes.iter().all(|node| node.done),
        nodes,
    })
}

fn node_erasure(node: &Node, status: Option<&GetNodeStatusResponse>, erasure_id: u64) -> pb::NodeErasure {
    let unfinished = status.filter(|status| status.completed_erasure_id < erasure_id);
    let activity = match unfinished.map(|status| status.erasure_activity.as_str()) {
        Some("") => "starting",
        activity => activity.unwrap_or_default(),
    };
    pb::NodeErasure {
        node_id: node.node_id,
        address: node.address.clone(),
        reachable: status.is_some(),
        done: status.is_some() && unfinished.is_none(),
        activity: activity.to_owned(),
    }
}
