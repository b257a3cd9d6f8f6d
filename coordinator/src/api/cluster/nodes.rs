//! Commands that drain and remove nodes, pause moves and change the number of groups; and the list of moves.

use std::time::SystemTime;

use omma_common::error::{ApiError, Reason};
use omma_common::ids::{GroupId, NodeId};
use omma_common::slot::SLOTS;
use omma_proto::internal::v1::metadata_command::Command;
use omma_proto::internal::v1::{
    MetadataRejection, RemoveNode, RequestIdentity, SetGroups, SetMovesPaused, SetNodeState,
};
use omma_proto::v1::{self as pb, NodeState};

use super::{moves, status};
use crate::api::call::propose::{propose, refresh_map};
use crate::api::call::rejections::other_rejection;
use crate::api::call::request_id::identity;
use crate::cluster_map::ClusterMap;
use crate::context::Context;
use crate::reads::pages;

/// Longest name of a node, in bytes: a host name of up to 253, and the port.
const MAX_NODE_NAME_BYTES: usize = 260;

/// Checks the length of a node's id or address. Later errors repeat the name, so it must be short.
fn check_node(node: &str) -> Result<(), ApiError> {
    match node.len() {
        0 => Err(ApiError::field("node", "must be a node's id or address")),
        n if n > MAX_NODE_NAME_BYTES => {
            let problem = format!("has {n} bytes; no id or address has more than {MAX_NODE_NAME_BYTES}");
            Err(ApiError::field("node", problem)
                .with_limit("node name bytes", MAX_NODE_NAME_BYTES)
                .with("actual", n))
        }
        _ => Ok(()),
    }
}

/// Finds `node` and proposes the command that `command` makes of its id.
async fn change(
    context: &Context,
    request: RequestIdentity,
    node: &str,
    command: impl Fn(NodeId) -> Command,
) -> Result<NodeId, ApiError> {
    check_node(node)?;
    // The node may have joined a moment ago.
    let map = context.cluster().fresh_map(context.deadline).await?;
    // No node has the id 0. The command is proposed all the same: the first call may have removed the node.
    let node_id = map.find(node).unwrap_or(0);
    let done = propose(context, Some(&request), command(node_id)).await?;
    let done = done.map_err(|rejection| refused(rejection, &map, node_id, node))?;
    refresh_map(context).await;
    Ok(match done.first_command {
        Some(Command::SetNodeState(SetNodeState { node_id, .. }) | Command::RemoveNode(RemoveNode { node_id })) => {
            node_id
        }
        _ => node_id,
    })
}

fn unknown(node: &str) -> ApiError {
    let text = format!("there is no shard node {node:?}; GetClusterStatus lists ids and addresses");
    ApiError::new(Reason::NodeNotFound, text).with("node", node)
}

fn refused(rejection: MetadataRejection, map: &ClusterMap, node_id: NodeId, node: &str) -> ApiError {
    let error = match rejection {
        MetadataRejection::NodeNotFound => return unknown(node),
        MetadataRejection::TooFewNodes => {
            let needed = map.groups.values().map(|g| g.replicas.len()).max().unwrap_or(0);
            let others = map.nodes.values().filter(|other| other.node_id != node_id);
            let left = others.filter(|other| other.state() == NodeState::Active).count();
            let text = format!(
                "shard groups have {needed} replicas, so {needed} nodes are needed; without {node} there would be \
                 {left}: add a node first"
            );
            ApiError::new(Reason::TooFewNodes, text)
                .with("needed", needed)
                .with("left", left)
        }
        MetadataRejection::NodeInUse => {
            let text = format!("node {node} is in use: drain it first, and wait until it is drained");
            ApiError::new(Reason::NodeInUse, text)
        }
        other => other_rejection(other),
    };
    error.with("node_id", node_id)
}

fn state(node_id: NodeId, state: NodeState) -> Command {
    Command::SetNodeState(SetNodeState {
        node_id,
        state: state.into(),
    })
}

pub(crate) async fn drain(context: Context, request: pb::DrainNodeRequest) -> Result<pb::DrainNodeResponse, ApiError> {
    let command = |id| state(id, NodeState::Draining);
    let identity = identity(&context, &request, &request.request_id)?;
    Ok(pb::DrainNodeResponse {
        node_id: change(&context, identity, &request.node, command).await?,
    })
}

pub(crate) async fn undrain(
    context: Context,
    request: pb::UndrainNodeRequest,
) -> Result<pb::UndrainNodeResponse, ApiError> {
    let command = |id| state(id, NodeState::Active);
    let identity = identity(&context, &request, &request.request_id)?;
    Ok(pb::UndrainNodeResponse {
        node_id: change(&context, identity, &request.node, command).await?,
    })
}

pub(crate) async fn remove(
    context: Context,
    request: pb::RemoveNodeRequest,
) -> Result<pb::RemoveNodeResponse, ApiError> {
    let command = |node_id| Command::RemoveNode(RemoveNode { node_id });
    let identity = identity(&context, &request, &request.request_id)?;
    Ok(pb::RemoveNodeResponse {
        node_id: change(&context, identity, &request.node, command).await?,
    })
}

/// Changes a setting of the cluster.
async fn set(context: &Context, request: RequestIdentity, command: Command) -> Result<(), ApiError> {
    propose(context, Some(&request), command)
        .await?
        .map_err(other_rejection)?;
    refresh_map(context).await;
    Ok(())
}

pub(crate) async fn pause(
    context: Context,
    request: pb::PauseMovesRequest,
) -> Result<pb::PauseMovesResponse, ApiError> {
    let identity = identity(&context, &request, &request.request_id)?;
    set(
        &context,
        identity,
        Command::SetMovesPaused(SetMovesPaused { paused: true }),
    )
    .await?;
    Ok(pb::PauseMovesResponse {})
}

pub(crate) async fn resume(
    context: Context,
    request: pb::ResumeMovesRequest,
) -> Result<pb::ResumeMovesResponse, ApiError> {
    let identity = identity(&context, &request, &request.request_id)?;
    set(
        &context,
        identity,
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
    if !(1..=u32::from(SLOTS)).contains(&groups) {
        return Err(ApiError::field("group_count", format!("must be 1 to {SLOTS}")).with_limit("slots", SLOTS));
    }
    let identity = identity(&context, &request, &request.request_id)?;
    set(&context, identity, Command::SetGroups(SetGroups { groups })).await?;
    Ok(pb::SetGroupCountResponse {})
}

pub(crate) async fn list_moves(
    context: Context,
    request: pb::ListMovesRequest,
) -> Result<pb::ListMovesResponse, ApiError> {
    let size = pages::size(request.page_size)?;
    let token = pages::decode_token(&request.page_token)?;
    let after: Option<GroupId> = match std::str::from_utf8(&token).map(str::parse) {
        _ if token.is_empty() => None,
        Ok(Ok(group)) => Some(group),
        _ => {
            return Err(ApiError::field(
                "page_token",
                "is not from an earlier page of this list",
            ));
        }
    };
    let map = context.cluster().fresh_map(context.deadline).await?;
    let responses = status::ask_nodes(context.cluster(), &map, None).await;
    let now = SystemTime::now();
    let slot_moves = if after.is_none() {
        moves::slot_moves(&map, &responses, now)
    } else {
        Vec::new()
    };
    let all = moves::moves(&map, &responses, now);
    let mut left = all.into_iter().filter(|m| after.is_none_or(|after| m.group_id > after));
    let moves: Vec<_> = left.by_ref().take(size).collect();
    let next_page_token = match (left.next(), moves.last()) {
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
    use omma_proto::internal::v1 as node;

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
            (map.find("2"), map.find("n3:1"), map.find("n4:1"), map.find("9")),
            (Some(2), Some(3), None, None)
        );
        assert_eq!((map.replica_count(2), map.replica_count(9)), (1, 0));
    }

    #[test]
    fn errors_shorten_long_names() {
        let longest = format!("{}:65535", "x".repeat(253));
        assert!(check_node(&longest).is_ok() && check_node("").is_err());
        let error = check_node(&"x".repeat(1 << 20)).unwrap_err();
        assert!(error.to_string().len() < 200, "{error}");
    }

    #[test]
    fn a_rejection_says_how_many_nodes_are_needed() {
        let error = refused(MetadataRejection::TooFewNodes, &map(), 2, "n2:1");
        assert_eq!(error.reason, Reason::TooFewNodes);
        assert!(
            error.message.contains("3 nodes are needed") && error.message.contains("would be 2"),
            "{error}"
        );
        assert_eq!(
            refused(MetadataRejection::NodeInUse, &map(), 2, "2").reason,
            Reason::NodeInUse
        );
        assert_eq!(
            refused(MetadataRejection::CollectionExists, &map(), 2, "2").reason,
            Reason::Internal
        );
    }
}
