//! Makes this node follow the cluster map: which replicas it runs, and the addresses of its peers.

use std::collections::HashMap;
use std::time::{Duration, Instant};

use futures::StreamExt;
use futures::stream;
use omma_common::ids::{GroupId, NodeId};
use omma_proto::internal::v1::{Group, Metadata};

use super::{Node, NodeError};
use crate::group::state_machine::StateError;
use crate::metadata::is_placed_on;
use crate::runtime::cores;

/// Failed steps are tried again after this time.
const TICK: Duration = Duration::from_millis(500);
/// The first replica of a new group initialises it. If it does not, any replica does so after this time.
const ANY_REPLICA_AFTER: Duration = Duration::from_secs(5);

/// How many replicas start at once. Two threads read the checkpoint of each.
pub(super) fn concurrent_starts() -> usize {
    cores().div_ceil(2)
}

/// Follows the metadata as long as the node runs.
pub(super) async fn follow(node: &Node) {
    let mut changes = node.metadata.watch();
    let mut first_seen: HashMap<GroupId, Instant> = HashMap::new();
    loop {
        let metadata = changes.borrow_and_update().clone();
        for peer in &metadata.nodes {
            node.addresses.set(peer.node_id, peer.address.clone());
        }
        node.config.images.goals.follow(&metadata);
        node.rebuild_damaged(&metadata).await;
        let placed = metadata.groups.iter().filter(|g| is_placed_on(g, node.node_id));
        let starts = placed.map(|group| {
            let seen = *first_seen.entry(group.group_id).or_insert_with(Instant::now);
            run_replica(node, &metadata, group, seen)
        });
        let starts: Vec<_> = starts.collect();
        stream::iter(starts)
            .for_each_concurrent(concurrent_starts(), |start| start)
            .await;
        node.remove_unneeded_copies(&metadata).await;
        // A change that is missed here is noticed in the next round.
        let _ = tokio::time::timeout(TICK, changes.changed()).await;
    }
}

/// Runs this node's replica of `group`. Notes and reports errors.
async fn run_replica(node: &Node, metadata: &Metadata, group: &Group, seen: Instant) {
    if let Err(error) = try_run_replica(node, metadata, group, seen).await {
        if let NodeError::State(damage @ StateError::Damaged { .. }) = &error {
            node.host.record_damage(group.group_id, damage.to_string());
        }
        tracing::error!(group = group.group_id, %error, "a replica does not run; trying again");
    }
}

async fn try_run_replica(node: &Node, metadata: &Metadata, group: &Group, seen: Instant) -> Result<(), NodeError> {
    let shard = node.start_shard(group.group_id).await?;
    // A group whose replicas have moved was initialised long ago. Its leader tells new members about it.
    let founding = group.finished_moves == 0 && group.replicas.contains(&node.node_id);
    let my_turn = group.replicas.first() == Some(&node.node_id) || seen.elapsed() > ANY_REPLICA_AFTER;
    if founding && my_turn && !shard.replica.is_initialized().await? {
        // All nodes that initialise a group must name the same members, so these depend on the first placement alone.
        let address = |id: &NodeId| {
            metadata
                .nodes
                .iter()
                .find(|n| n.node_id == *id)
                .map(|n| n.address.clone())
        };
        let members = group.replicas.iter().map(|id| (*id, address(id).unwrap_or_default()));
        shard.replica.initialize(&members.collect::<Vec<_>>()).await?;
    }
    Ok(())
}
