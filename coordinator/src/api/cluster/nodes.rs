//! Handlers that drain and remove nodes, and change the number of shard groups. Draining moves replicas to other
//! nodes. Changing the group count moves hash slots, the partitions of the image IDs, to other groups. This module also
//! has the handlers that list, pause and resume both kinds of moves.

use std::time::SystemTime;

use omma_cluster::slot::SLOT_COUNT;
use omma_common::error::{ApiError, Reason};
use omma_common::ids::{GroupId, NodeId};
use omma_nodes::cluster_map::ClusterMap;
use omma_proto::v1::{self as pb, NodeState};
use omma_proto_internal::v1::metadata_command::Command;
use omma_proto_internal::v1::{
    IdempotencyKey, MetadataRejection, Node, RemoveNode, SetGroups, SetMovesPaused, SetNodeState,
};

use super::{moves, status};
use crate::api::rpc::propose::{propose, refresh_cluster_map};
use crate::api::rpc::rejections::generic_rejection_error;
use crate::api::rpc::request_id::build_idempotency_key;
use crate::context::Context;
use crate::reads::pages;

/// The maximum length of a node address: a host name of up to 253 bytes, and a port.
const MAX_NODE_NAME_BYTES: usize = 260;

/// An ID that no node has.
const INVALID_NODE_ID: NodeId = 0;

/// Checks the length of a node ID or address. Error messages quote the value, so its length must be bounded.
fn check_node_name(node: &str) -> Result<(), ApiError> {
    match node.len() {
        0 => Err(ApiError::invalid_field("node", "must be a node's ID or address")),
        length if length > MAX_NODE_NAME_BYTES => {
            let problem = format!("has {length} bytes; at most {MAX_NODE_NAME_BYTES} are allowed");
            Err(ApiError::invalid_field("node", problem)
                .with_limit("node name bytes", MAX_NODE_NAME_BYTES)
                .with_metadata("actual", length))
        }
        _ => Ok(()),
    }
}

/// Resolves `node` to its ID, proposes the command that `build_command` returns for it, and returns the ID.
async fn change_node(
    context: &Context,
    idempotency_key: IdempotencyKey,
    node: &str,
    build_command: impl Fn(NodeId) -> Command,
) -> Result<NodeId, ApiError> {
    check_node_name(node)?;
    // Bypass the cached cluster map, because the node may have joined a moment ago.
    let map = context.cluster().fresh_map(context.deadline).await?;
    // If the node is unknown, this may be a retry of its removal. Propose the command anyway, so that the metadata
    // group can recognize the retry by its `idempotency_key`, and return the result of the first attempt.
    let node_id = map.find_node(node).unwrap_or(INVALID_NODE_ID);

    let outcome = propose(context, Some(&idempotency_key), build_command(node_id)).await?;
    let outcome = outcome.map_err(|rejection| node_error(rejection, &map, node_id, node))?;
    refresh_cluster_map(context).await;

    // For a retry, return the node ID that the first attempt used.
    Ok(match outcome.original_command {
        Some(Command::SetNodeState(SetNodeState { node_id, .. }) | Command::RemoveNode(RemoveNode { node_id })) => {
            node_id
        }
        _ => node_id,
    })
}

fn unknown_node(node: &str) -> ApiError {
    let message = format!("there is no shard node {node:?}; GetClusterStatus lists IDs and addresses");
    ApiError::new(Reason::NodeNotFound, message).with_metadata("node", node)
}

fn node_error(rejection: MetadataRejection, map: &ClusterMap, node_id: NodeId, node: &str) -> ApiError {
    let is_named = |entry: &Node| entry.address == node || entry.node_id.to_string() == node;
    let error = match rejection {
        MetadataRejection::NodeNotFound if map.read_replicas.values().any(is_named) => {
            return ApiError::invalid_field("node", "is a read replica, which leaves the cluster when it is stopped");
        }
        MetadataRejection::NodeNotFound => return unknown_node(node),
        MetadataRejection::TooFewNodes => {
            let required_node_count = map.replication_factor;
            let other_nodes = map.nodes.values().filter(|other| other.node_id != node_id);
            let remaining = other_nodes.filter(|other| other.state() == NodeState::Active).count();
            let message = format!(
                "shard groups have {required_node_count} replicas, so {required_node_count} nodes are needed; \
                 without {node} there would be {remaining}: add a node, or lower the replication factor first"
            );
            ApiError::new(Reason::TooFewNodes, message)
                .with_metadata("needed", required_node_count)
                .with_metadata("left", remaining)
        }
        MetadataRejection::NodeInUse => {
            let message = format!("node {node} is in use: drain it first, and wait until it is drained");
            ApiError::new(Reason::NodeInUse, message)
        }
        other => generic_rejection_error(other),
    };
    error.with_metadata("node_id", node_id)
}

fn set_state_command(node_id: NodeId, state: NodeState) -> Command {
    Command::SetNodeState(SetNodeState {
        node_id,
        state: state.into(),
    })
}

pub(crate) async fn drain(context: Context, request: pb::DrainNodeRequest) -> Result<pb::DrainNodeResponse, ApiError> {
    let command = |id| set_state_command(id, NodeState::Draining);
    let idempotency_key = build_idempotency_key(&context, &request, &request.request_id)?;
    Ok(pb::DrainNodeResponse {
        node_id: change_node(&context, idempotency_key, &request.node, command).await?,
    })
}

pub(crate) async fn undrain(
    context: Context,
    request: pb::UndrainNodeRequest,
) -> Result<pb::UndrainNodeResponse, ApiError> {
    let command = |id| set_state_command(id, NodeState::Active);
    let idempotency_key = build_idempotency_key(&context, &request, &request.request_id)?;
    Ok(pb::UndrainNodeResponse {
        node_id: change_node(&context, idempotency_key, &request.node, command).await?,
    })
}

pub(crate) async fn remove(
    context: Context,
    request: pb::RemoveNodeRequest,
) -> Result<pb::RemoveNodeResponse, ApiError> {
    let command = |node_id| Command::RemoveNode(RemoveNode { node_id });
    let idempotency_key = build_idempotency_key(&context, &request, &request.request_id)?;
    Ok(pb::RemoveNodeResponse {
        node_id: change_node(&context, idempotency_key, &request.node, command).await?,
    })
}

/// Changes a setting of the cluster.
async fn change_setting(context: &Context, idempotency_key: IdempotencyKey, command: Command) -> Result<(), ApiError> {
    propose(context, Some(&idempotency_key), command)
        .await?
        .map_err(generic_rejection_error)?;
    refresh_cluster_map(context).await;
    Ok(())
}

pub(crate) async fn pause_moves(
    context: Context,
    request: pb::PauseMovesRequest,
) -> Result<pb::PauseMovesResponse, ApiError> {
    let idempotency_key = build_idempotency_key(&context, &request, &request.request_id)?;
    change_setting(
        &context,
        idempotency_key,
        Command::SetMovesPaused(SetMovesPaused { paused: true }),
    )
    .await?;
    Ok(pb::PauseMovesResponse {})
}

pub(crate) async fn resume_moves(
    context: Context,
    request: pb::ResumeMovesRequest,
) -> Result<pb::ResumeMovesResponse, ApiError> {
    let idempotency_key = build_idempotency_key(&context, &request, &request.request_id)?;
    change_setting(
        &context,
        idempotency_key,
        Command::SetMovesPaused(SetMovesPaused { paused: false }),
    )
    .await?;
    Ok(pb::ResumeMovesResponse {})
}

pub(crate) async fn set_group_count(
    context: Context,
    request: pb::SetGroupCountRequest,
) -> Result<pb::SetGroupCountResponse, ApiError> {
    let groups = request.group_count;
    if !(1..=u32::from(SLOT_COUNT)).contains(&groups) {
        return Err(
            ApiError::invalid_field("group_count", format!("must be 1 to {SLOT_COUNT}"))
                .with_limit("slots", SLOT_COUNT),
        );
    }
    let idempotency_key = build_idempotency_key(&context, &request, &request.request_id)?;
    change_setting(&context, idempotency_key, Command::SetGroups(SetGroups { groups })).await?;
    Ok(pb::SetGroupCountResponse {})
}

pub(crate) async fn list_moves(
    context: Context,
    request: pb::ListMovesRequest,
) -> Result<pb::ListMovesResponse, ApiError> {
    let page_size = pages::validate_page_size(request.page_size)?;
    let token = pages::decode_token(&request.page_token)?;
    let after_group_id: Option<GroupId> = match std::str::from_utf8(&token).map(str::parse) {
        _ if token.is_empty() => None,
        Ok(Ok(group)) => Some(group),
        _ => {
            return Err(ApiError::invalid_field(
                "page_token",
                "is not from an earlier page of this list",
            ));
        }
    };

    let map = context.cluster().fresh_map(context.deadline).await?;
    let responses = status::fetch_node_statuses(context.cluster(), &map, None).await;
    let now = SystemTime::now();
    // Only replica moves are paginated. The first page has all slot moves.
    let slot_moves = if after_group_id.is_none() {
        moves::slot_moves(&map, &responses, now)
    } else {
        Vec::new()
    };

    let replica_moves = moves::replica_moves(&map, &responses, now);
    let mut remaining = replica_moves
        .into_iter()
        .filter(|replica_move| after_group_id.is_none_or(|after_group_id| replica_move.group_id > after_group_id));
    let moves: Vec<_> = remaining.by_ref().take(page_size).collect();
    let next_page_token = match (remaining.next(), moves.last()) {
        (Some(_), Some(last)) => pages::encode_token(last.group_id.to_string().as_bytes()),
        _ => String::new(),
    };
    Ok(pb::ListMovesResponse {
        moves,
        next_page_token,
        paused: map.moves_paused,
        slot_moves,
    })
}

#[cfg(test)]
mod tests {
    use omma_proto_internal::v1 as node;

    use super::*;

    fn map() -> ClusterMap {
        let nodes = (1..=3u64).map(|node_id| node::Node {
            node_id,
            address: format!("n{node_id}:1"),
            ..Default::default()
        });
        ClusterMap::from_metadata(node::Metadata {
            cluster_id: "c".into(),
            nodes: nodes.collect(),
            groups: vec![node::Group {
                group_id: 1,
                slots: vec![node::SlotRange { first: 0, last: 4095 }],
                replicas: vec![1, 2, 3],
                ..Default::default()
            }],
            ..Default::default()
        })
        .unwrap()
    }

    #[test]
    fn nodes_are_found_by_id_or_address() {
        let map = map();
        assert_eq!(
            (
                map.find_node("2"),
                map.find_node("n3:1"),
                map.find_node("n4:1"),
                map.find_node("9")
            ),
            (Some(2), Some(3), None, None)
        );
        assert_eq!((map.replica_count(2), map.replica_count(9)), (1, 0));
    }

    #[test]
    fn an_overlong_node_name_is_rejected_with_a_short_error() {
        let longest = format!("{}:65535", "x".repeat(253));
        assert!(check_node_name(&longest).is_ok() && check_node_name("").is_err());
        let error = check_node_name(&"x".repeat(1 << 20)).unwrap_err();
        assert!(error.to_string().len() < 200, "{error}");
    }

    #[test]
    fn a_rejection_says_how_many_nodes_are_needed() {
        let error = node_error(MetadataRejection::TooFewNodes, &map(), 2, "n2:1");
        assert_eq!(error.reason, Reason::TooFewNodes);
        assert!(
            error.message.contains("3 nodes are needed") && error.message.contains("would be 2"),
            "{error}"
        );
        assert_eq!(
            node_error(MetadataRejection::NodeInUse, &map(), 2, "2").reason,
            Reason::NodeInUse
        );
        assert_eq!(
            node_error(MetadataRejection::CollectionExists, &map(), 2, "2").reason,
            Reason::Internal
        );
    }
}
