//! Forms a new cluster, or joins an existing one.
//!
//! If any peer belongs to a cluster or is forming one, a node joins that and never forms another. A new cluster needs *all*
//! listed peers to answer, and none to know a cluster. Then the node with the smallest id creates the metadata group. The
//! leader of that group gives the cluster its id and its first placement. The death of a node at any point only delays
//! this.

use std::collections::BTreeMap;
use std::time::Duration;

use futures::future::join_all;
use omma_common::error::{Reason, reason_of};
use omma_common::ids::NodeId;
use omma_common::models::name_in_cluster;
use omma_common::retry::Backoff;
use omma_proto::internal::v1::metadata_command::Command;
use omma_proto::internal::v1::{self as internal, DiscoverRequest, DiscoverResponse, FormCluster, Group, JoinRequest};

use super::{Node, peers, placement};
use crate::group::Role;
use crate::metadata::{feature_level, planner};

/// How often a node checks that the cluster knows its address.
const REGISTRATION_INTERVAL: Duration = Duration::from_secs(30);

/// Returns once this node belongs to a cluster.
pub(super) async fn find_cluster(node: &Node) {
    let mut backoff = Backoff::new(Duration::from_millis(50), Duration::from_secs(1));
    while node.metadata.current().cluster_id.is_empty() {
        let obstacle = attempt(node).await.err();
        if let Some(reason) = &obstacle {
            tracing::info!(%reason, "not in a cluster yet");
        }
        *node.join_obstacle.lock() = obstacle;
        tokio::time::sleep(backoff.next_wait()).await;
    }
    tracing::info!(
        cluster_id = node.metadata.current().cluster_id,
        node_id = node.node_id,
        "in the cluster"
    );
}

/// One attempt. The error says what the node waits for.
async fn attempt(node: &Node) -> Result<(), String> {
    let listed = &node.config.peers;
    let answers = join_all(
        listed
            .iter()
            .map(|address| peers::discover(&node.dialer, address, DiscoverRequest {})),
    )
    .await;
    // By node id, so that a node that is listed twice counts once.
    let mut found = BTreeMap::from([(node.node_id, node.discovery().await)]);
    let mut unreachable = Vec::new();
    for (address, answer) in listed.iter().zip(answers) {
        match answer {
            Ok(peer) => {
                node.addresses.set(peer.node_id, peer.address.clone());
                found.insert(peer.node_id, peer);
            }
            Err(status) => unreachable.push(format!("{address}: {}", status.message())),
        }
    }
    if let Some(old) = found.values().find(|peer| peer.feature_level < feature_level::OLDEST) {
        return Err(format!(
            "{} runs too old a version: give all nodes this one, and empty folders",
            old.address
        ));
    }
    if node
        .metadata_replica
        .is_initialized()
        .await
        .map_err(|e| e.to_string())?
    {
        return match node.metadata_replica.status().role {
            Role::Leader => form_cluster(node, &found).await,
            _ => Err("waiting for the metadata group's leader".to_owned()),
        };
    }
    if let Some(peer) = found.values().find(|peer| peer.forming || !peer.cluster_id.is_empty()) {
        // Founding members learn of the cluster through Raft. Other nodes must ask.
        if peer.cluster_id.is_empty() {
            return Err(format!("{} is forming a cluster", peer.address));
        }
        return join_any(node).await;
    }
    if let Some(first) = unreachable.first() {
        return Err(format!(
            "waiting for {} of {} peers: {first}",
            unreachable.len(),
            listed.len()
        ));
    }
    match found.values().next() {
        Some(first) if first.node_id != node.node_id => Err(format!("waiting for {} to begin", first.address)),
        // Doing this twice is harmless, even on different nodes with the same list.
        _ => {
            let (nodes, _) = first_map(node, &found)?;
            let members = planner::metadata_members(&nodes)
                .into_iter()
                .map(|n| (n.node_id, n.address.clone()));
            node.metadata_replica
                .initialize(&members.collect::<Vec<_>>())
                .await
                .map_err(|e| e.to_string())
        }
    }
}

/// Gives the cluster its id and its first placement. The state machine accepts only the first such command.
async fn form_cluster(node: &Node, found: &BTreeMap<NodeId, DiscoverResponse>) -> Result<(), String> {
    if found.len() < node.config.peers.len() {
        return Err("waiting for all peers, to place the shard groups".to_owned());
    }
    let (nodes, groups) = first_map(node, found)?;
    let form = FormCluster {
        cluster_id: uuid::Uuid::new_v4().to_string(),
        nodes,
        groups,
        encoder_space: Some(node.encoder_space()),
        default_model: name_in_cluster(&node.encoder.default_model().info().model),
        feature_level: found.values().map(|peer| peer.feature_level).min().unwrap_or_default(),
    };
    placement::propose(node, Command::FormCluster(form)).await
}

/// The nodes of a new cluster and its groups, if all nodes have the same encoder.
fn first_map(
    node: &Node,
    found: &BTreeMap<NodeId, DiscoverResponse>,
) -> Result<(Vec<internal::Node>, Vec<Group>), String> {
    let own = node.encoder_space();
    let differs = |p: &&DiscoverResponse| p.encoder.as_ref().and_then(|e| e.vector_space.as_ref()) != Some(&own);
    if let Some(peer) = found.values().find(differs) {
        return Err(format!(
            "the encoder of {} is not the one of this node ({}): give all nodes the same --model",
            peer.address, own.id
        ));
    }
    let to_node = |peer: &DiscoverResponse| internal::Node {
        node_id: peer.node_id,
        address: peer.address.clone(),
        zone: peer.zone.clone(),
        ..internal::Node::default()
    };
    let nodes: Vec<internal::Node> = found.values().map(to_node).collect();
    let groups = planner::first_placement(&nodes, node.config.flags.groups, node.config.flags.replication)
        .map_err(|e| format!("{e}: change --groups, --replication or --peers"))?;
    Ok((nodes, groups))
}

/// Asks one peer after the other. Only the metadata leader can accept this node.
async fn join_any(node: &Node) -> Result<(), String> {
    let known = node.metadata.current();
    let request = JoinRequest {
        node: Some(node.description()),
        cluster_id: known.cluster_id.clone(),
        encoder_space: Some(node.encoder_space()),
        feature_level: feature_level::NEWEST,
    };
    let known = known.nodes.iter().map(|n| n.address.clone());
    let mut last_error = "no peers".to_owned();
    for address in node.config.peers.iter().cloned().chain(known) {
        match peers::join(&node.dialer, &address, request.clone()).await {
            Ok(_) => return Ok(()),
            // The other peers would give the same answer.
            Err(status)
                if matches!(
                    reason_of(&status),
                    Some(Reason::NodeRemoved | Reason::VectorSpaceMismatch)
                ) =>
            {
                return Err(status.message().to_owned());
            }
            Err(status) => last_error = format!("{address}: {}", status.message()),
        }
    }
    Err(last_error)
}

/// Tells the cluster this node's address: at the start, whenever the cluster map has another one, and while the metadata
/// group has no leader. Never returns.
pub(super) async fn keep_registered(node: &Node) {
    let own = node.description();
    let mut registered = false;
    loop {
        let mut wait = REGISTRATION_INTERVAL;
        let metadata = node.metadata.current();
        let known = metadata
            .nodes
            .iter()
            .any(|n| (n.node_id, &n.address, &n.zone) == (own.node_id, &own.address, &own.zone));
        if let Some(problem) = node.model_mismatch() {
            // The cluster would refuse it. It keeps its replicas running, so that they vote and can be backed up.
            tracing::error!(%problem, "this node cannot encode pictures, and does not become ready");
        } else if !registered || !known || node.metadata_replica.status().leader.is_none() {
            match join_any(node).await {
                Ok(()) => registered = true,
                Err(reason) => {
                    tracing::warn!(%reason, "the cluster does not know where this node is");
                    wait = Duration::from_secs(1);
                }
            }
        }
        tokio::time::sleep(wait).await;
    }
}
