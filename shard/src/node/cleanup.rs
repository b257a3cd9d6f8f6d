//! Finishes deletions of collections whose coordinator died half-way. The metadata leader does this.

use std::collections::HashMap;
use std::time::{Duration, Instant};

use omma_common::ids::GroupId;
use omma_proto::internal::v1::metadata_command::Command;
use omma_proto::internal::v1::{DropCollectionRequest, GroupRequestHeader, Metadata, RemoveCollection};
use tonic::Status;

use super::{Node, peers, placement};
use crate::group::Role;

const TICK: Duration = Duration::from_secs(2);
/// A deletion that takes longer counts as interrupted.
const COORDINATOR_TIMEOUT: Duration = Duration::from_secs(10);

/// Runs as long as the node.
pub(super) async fn finish_deletions(node: &Node) {
    let mut first_seen: HashMap<u64, Instant> = HashMap::new();
    loop {
        tokio::time::sleep(TICK).await;
        let metadata = node.metadata.current();
        let deleting = metadata.collections.iter().filter(|entry| entry.deleting);
        let deleting: Vec<u64> = deleting
            .filter_map(|entry| Some(entry.collection.as_ref()?.uid))
            .collect();
        first_seen.retain(|uid, _| deleting.contains(uid));
        for uid in deleting {
            let seen = *first_seen.entry(uid).or_insert_with(Instant::now);
            if seen.elapsed() > COORDINATOR_TIMEOUT && node.metadata_replica.status().role == Role::Leader {
                match finish(node, &metadata, uid).await {
                    Ok(()) => tracing::info!(collection_uid = uid, "finished an interrupted deletion"),
                    Err(reason) => tracing::warn!(collection_uid = uid, %reason, "a deletion has to wait"),
                }
            }
        }
    }
}

async fn finish(node: &Node, metadata: &Metadata, uid: u64) -> Result<(), String> {
    for group in &metadata.groups {
        let request = DropCollectionRequest {
            header: Some(header(metadata, group.group_id, uid)),
        };
        let mut dropped = Err(Status::not_found("it has no replicas"));
        // Asks each replica, because only the leader accepts the command.
        for peer in metadata.nodes.iter().filter(|n| group.replicas.contains(&n.node_id)) {
            dropped = peers::drop_collection(&node.dialer, &peer.address, request.clone()).await;
            if dropped.is_ok() {
                break;
            }
        }
        dropped.map_err(|status| format!("group {}: {}", group.group_id, status.message()))?;
    }
    // This is refused if a group was added in the meantime. The next round then includes it.
    let last_group_id = metadata.groups.iter().map(|g| g.group_id).max().unwrap_or_default();
    placement::propose(
        node,
        Command::RemoveCollection(RemoveCollection {
            collection_uid: uid,
            last_group_id,
        }),
    )
    .await
}

/// Names the cluster: a replica's address may belong to another one by now, which uses the same numbers.
fn header(metadata: &Metadata, group_id: GroupId, uid: u64) -> GroupRequestHeader {
    let epoch = metadata.epoch;
    let cluster_id = metadata.cluster_id.clone();
    GroupRequestHeader {
        group_id,
        collection_uid: uid,
        epoch,
        cluster_id,
        ..GroupRequestHeader::default()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_replicas_of_this_cluster_drop_the_collection() {
        let metadata = Metadata {
            cluster_id: "ours".into(),
            ..Metadata::default()
        };
        assert_eq!(
            header(&metadata, 1, 7).cluster_id,
            "ours",
            "an empty one would be accepted everywhere"
        );
    }
}
