//! Forms a new cluster, or joins an existing one.
//!
//! If any peer belongs to a cluster or is forming one, this node joins it. A new cluster is formed only if *all* listed
//! peers respond and none of them knows a cluster. The node with the smallest ID then creates the metadata group, whose
//! leader assigns the cluster ID and the initial placement. A crash at any point only delays this process. A read
//! replica takes no part in it, and only ever joins.
//!
//! The *metadata group* is the Raft group that stores the cluster's nodes, collections and replica placement. Its
//! leader is the *metadata leader*. A *feature level* is a version number for the behavior of metadata commands. The
//! cluster raises its level only when all nodes support the new one, which makes rolling upgrades safe.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use futures::future::join_all;
use omma_cluster::generation::append_generation;
use omma_common::error::{Reason, error_metadata, reason_of};
use omma_common::ids::NodeId;
use omma_common::models::name_in_cluster;
use omma_common::retry::Backoff;
use omma_metadata::{feature_level, planner};
use omma_proto_internal::v1::metadata_command::Command;
use omma_proto_internal::v1::{self as internal, DiscoverRequest, DiscoverResponse, FormCluster, Group, JoinRequest};
use omma_raft::group::Role;
use tonic::Status;

use super::fence::fence_to_join;
use super::{Cluster, peers};

/// How often a node checks that the cluster knows its address.
const REGISTRATION_INTERVAL: Duration = Duration::from_secs(30);
/// How often a read replica does so. The cluster removes a silent one, which learns of that in no other way.
const READ_REPLICA_REGISTRATION_INTERVAL: Duration = Duration::from_secs(2);
/// The number of shard groups of a new cluster without `--groups`.
const DEFAULT_GROUPS: u32 = 3;
/// The replication factor of a new cluster without `--replication`.
const DEFAULT_REPLICATION: u32 = 3;

/// Returns once this node belongs to a cluster. Before each request to join, it calls `prepare` with the addresses of
/// the members that have responded.
pub(crate) async fn join_or_form<F: Future<Output = ()>>(cluster: &Cluster, prepare: impl Fn(Vec<String>) -> F) {
    let mut backoff = Backoff::new(Duration::from_millis(50), Duration::from_secs(1));
    while cluster.metadata.current().cluster_id.is_empty() {
        let join_error = try_join_or_form(cluster, &prepare).await.err();
        let previous_error = std::mem::replace(&mut *cluster.join_error.lock(), join_error.clone());
        if let Some(reason) = &join_error
            && join_error != previous_error
        {
            tracing::info!(%reason, "not in a cluster yet");
        }
        tokio::time::sleep(backoff.next_delay()).await;
    }

    tracing::info!(
        cluster_id = cluster.metadata.current().cluster_id,
        node_id = cluster.node_id,
        "in the cluster"
    );
}

/// Makes one attempt to join or form a cluster. The error describes what the node is waiting for.
async fn try_join_or_form<F: Future<Output = ()>>(
    cluster: &Cluster,
    prepare: impl Fn(Vec<String>) -> F,
) -> Result<(), String> {
    let addresses = &cluster.config.peers;
    let responses = join_all(
        addresses
            .iter()
            .map(|address| peers::discover(&cluster.dialer, address, DiscoverRequest {})),
    )
    .await;

    // Keyed by node ID, so that a node that is listed twice counts once.
    let mut discovered_nodes = BTreeMap::from([(cluster.node_id, cluster.discover_response().await)]);
    let mut unreachable = Vec::new();
    let mut voting_peer_count = addresses.len();
    for (address, response) in addresses.iter().zip(responses) {
        match response {
            Ok(peer) if peer.is_read_replica => voting_peer_count -= 1,
            Ok(peer) => {
                cluster.addresses.set(peer.node_id, peer.address.clone());
                discovered_nodes.insert(peer.node_id, peer);
            }
            Err(status) => unreachable.push(format!("{address}: {}", status.message())),
        }
    }

    if let Some(outdated_peer) = discovered_nodes
        .values()
        .find(|peer| peer.feature_level < feature_level::MIN_FEATURE_LEVEL)
    {
        return Err(format!(
            "{} runs too old a version: run this version on all nodes, with empty data folders",
            outdated_peer.address
        ));
    }

    let metadata_replica = cluster.replicas.metadata();
    if metadata_replica
        .is_initialized()
        .await
        .map_err(|error| error.to_string())?
    {
        match metadata_replica.status().role {
            Role::Leader if discovered_nodes.len() < voting_peer_count => {
                return Err("waiting for all peers, to place the shard groups".to_owned());
            }
            Role::Leader => return form_cluster(cluster, &discovered_nodes).await,
            // The cluster may have removed the read replica before it had received the metadata.
            _ if cluster.is_read_replica() => {}
            _ => return Err("waiting for the metadata group's leader".to_owned()),
        }
    }

    if let Some(fence) = fence_to_join(&discovered_nodes)?
        && fence.generation != cluster.fence.current().generation
    {
        cluster.fence.raise(fence).await.map_err(|error| error.message)?;
    }

    let mut members = discovered_nodes.values().filter(|peer| !peer.cluster_id.is_empty());
    let member_addresses = members.clone().map(|peer| peer.address.clone()).collect();
    let join = async {
        prepare(member_addresses).await;
        request_join(cluster).await
    };
    if cluster.is_read_replica() {
        return match members.clone().next() {
            None => Err("no reachable node in --peers belongs to a cluster".to_owned()),
            Some(_) if members.any(|peer| peer.feature_level == feature_level::MIN_FEATURE_LEVEL) => {
                Err("a read replica can join once all shard nodes have been upgraded".to_owned())
            }
            Some(_) => join.await,
        };
    }

    if let Some(peer) = discovered_nodes
        .values()
        .find(|peer| peer.forming || !peer.cluster_id.is_empty())
    {
        // While the cluster is still forming, wait: if this node is an initial member of the metadata group, it will
        // learn about the cluster through Raft. Otherwise it sends a join request once the cluster has an ID.
        if peer.cluster_id.is_empty() {
            return Err(format!("{} is forming a cluster", peer.address));
        }
        return join.await;
    }

    if let Some(first) = unreachable.first() {
        return Err(format!(
            "waiting for {} of {} peers: {first}",
            unreachable.len(),
            addresses.len()
        ));
    }
    // The map is sorted by node ID, so its first entry is the node that must create the metadata group.
    match discovered_nodes.values().next() {
        Some(first) if first.node_id != cluster.node_id => Err(format!("waiting for {} to begin", first.address)),
        // Initializing twice is harmless, even on different nodes, as long as the member list is the same.
        _ => {
            let (nodes, _) = initial_cluster_map(cluster, &discovered_nodes)?;
            let members = planner::initial_metadata_voters(&nodes)
                .into_iter()
                .map(|node| (node.node_id, node.address.clone()));
            cluster
                .replicas
                .metadata()
                .initialize(&members.collect::<Vec<_>>())
                .await
                .map_err(|error| error.to_string())
        }
    }
}

/// Proposes the cluster ID and the initial placement. The state machine accepts only the first such command.
async fn form_cluster(cluster: &Cluster, discovered_nodes: &BTreeMap<NodeId, DiscoverResponse>) -> Result<(), String> {
    let (nodes, groups) = initial_cluster_map(cluster, discovered_nodes)?;
    let form = FormCluster {
        cluster_id: append_generation(&uuid::Uuid::new_v4().to_string(), cluster.dialer.generation().get()),
        nodes,
        groups,
        encoder_space: Some(cluster.default_vector_space()),
        default_model: name_in_cluster(&cluster.encoder.default_model().info().model),
        feature_level: discovered_nodes
            .values()
            .map(|peer| peer.feature_level)
            .min()
            .unwrap_or_default(),
    };
    cluster.propose_command(Command::FormCluster(form)).await
}

/// Returns the nodes and shard groups of a new cluster. Fails unless all nodes use the same default model.
fn initial_cluster_map(
    cluster: &Cluster,
    discovered_nodes: &BTreeMap<NodeId, DiscoverResponse>,
) -> Result<(Vec<internal::Node>, Vec<Group>), String> {
    // A vector space identifies a model's weights and preprocessing, so comparing spaces compares the models.
    let local_space = cluster.default_vector_space();
    let has_different_model = |peer: &&DiscoverResponse| {
        peer.encoder.as_ref().and_then(|encoder| encoder.vector_space.as_ref()) != Some(&local_space)
    };
    if let Some(peer) = discovered_nodes.values().find(has_different_model) {
        return Err(format!(
            "the encoder of {} differs from this node's ({}): give all nodes the same --model",
            peer.address, local_space.id
        ));
    }

    let to_node = |peer: &DiscoverResponse| internal::Node {
        node_id: peer.node_id,
        address: peer.address.clone(),
        zone: peer.zone.clone(),
        ..internal::Node::default()
    };
    let nodes: Vec<internal::Node> = discovered_nodes.values().map(to_node).collect();
    let group_count = cluster.config.flags.groups.unwrap_or(DEFAULT_GROUPS);
    let replication = cluster.config.flags.replication.unwrap_or(DEFAULT_REPLICATION);
    let groups = planner::initial_placement(&nodes, group_count, replication)
        .map_err(|error| format!("{error}: change --groups, --replication or --peers"))?;
    Ok((nodes, groups))
}

/// Sends a join request to each peer until one accepts it. Only the metadata leader can accept it.
async fn request_join(cluster: &Cluster) -> Result<(), String> {
    let metadata = cluster.metadata.current();
    let is_read_replica = cluster.is_read_replica();
    let request = JoinRequest {
        node: (!is_read_replica).then(|| cluster.local_node_entry()),
        read_replica: is_read_replica.then(|| cluster.local_node_entry()),
        cluster_id: metadata.cluster_id.clone(),
        encoder_space: Some(cluster.default_vector_space()),
        feature_level: feature_level::MAX_FEATURE_LEVEL,
    };

    let known_addresses = metadata.nodes.iter().map(|node| node.address.clone());
    let mut errors = BTreeSet::new();
    for address in cluster.config.peers.iter().cloned().chain(known_addresses) {
        match join_through(cluster, &address, &request).await {
            Ok(()) => return Ok(()),
            // All other peers would return the same error.
            Err(status)
                if matches!(
                    reason_of(&status),
                    Some(Reason::NodeRemoved | Reason::VectorSpaceMismatch | Reason::QuotaExceeded)
                ) =>
            {
                return Err(status.message().to_owned());
            }
            Err(status) => {
                errors.insert(format!("{address}: {}", status.message()));
            }
        }
    }

    let errors: Vec<String> = errors.into_iter().collect();
    Err(format!(
        "no metadata leader has accepted this node; if most nodes are permanently lost, run `omma cluster recover` ({})",
        errors.join("; ")
    ))
}

/// Sends a join request to the node at `address`, and follows at most one redirect to the metadata leader. The leader
/// may have joined the cluster later, so it need not be one of the configured peers.
async fn join_through(cluster: &Cluster, address: &str, request: &JoinRequest) -> Result<(), Status> {
    let Err(status) = peers::join(&cluster.dialer, address, request.clone()).await else {
        return Ok(());
    };
    let Some(leader_address) = error_metadata(&status, "leader_address") else {
        return Err(status);
    };

    peers::join(&cluster.dialer, &leader_address, request.clone()).await?;
    Ok(())
}

/// Registers this node's address with the cluster: at startup, whenever the cluster map has a different address, and
/// while the metadata group has no leader. A read replica registers again and again. Never returns.
pub(crate) async fn keep_registered(cluster: &Cluster) {
    let local = cluster.local_node_entry();
    let mut is_registered = false;
    loop {
        let mut wait = if cluster.is_read_replica() {
            READ_REPLICA_REGISTRATION_INTERVAL
        } else {
            REGISTRATION_INTERVAL
        };
        let metadata = cluster.metadata.current();
        let is_in_map = metadata
            .nodes
            .iter()
            .any(|node| (node.node_id, &node.address, &node.zone) == (local.node_id, &local.address, &local.zone));
        if let Some(problem) = cluster.model_mismatch() {
            // The cluster would reject the request. The replicas keep running, so that they can vote and be backed up.
            tracing::error!(%problem, "this node cannot encode images, and does not become ready");
        } else if !is_registered || !is_in_map || cluster.replicas.metadata().status().leader.is_none() {
            match request_join(cluster).await {
                Ok(()) => is_registered = true,
                Err(reason) => {
                    tracing::warn!(%reason, "the cluster does not know where this node is");
                    wait = Duration::from_secs(1);
                }
            }
        }
        tokio::time::sleep(wait).await;
    }
}
