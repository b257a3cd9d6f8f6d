//! Completes collection deletions that were interrupted by a coordinator failure. Only the metadata leader acts.
//!
//! A coordinator deletes a collection in three steps: it marks the collection as `deleting` in the cluster metadata,
//! drops its data in every shard group, and removes it from the metadata. If the mark stays for too long, the leader of
//! the metadata's Raft group repeats the last two steps.

use std::collections::HashMap;
use std::time::{Duration, Instant};

use omma_common::ids::GroupId;
use omma_proto::internal::v1::metadata_command::Command;
use omma_proto::internal::v1::{DropCollectionRequest, GroupRequestHeader, Metadata, RemoveCollection};
use tonic::Status;

use crate::cluster::{Cluster, peers};
use crate::group::Role;

const CHECK_INTERVAL: Duration = Duration::from_secs(2);
/// A deletion that takes longer than this is considered interrupted.
const COORDINATOR_TIMEOUT: Duration = Duration::from_secs(10);

/// Periodically completes interrupted deletions. Never returns.
pub(crate) async fn run(cluster: &Cluster) {
    let mut first_seen: HashMap<u64, Instant> = HashMap::new();
    loop {
        tokio::time::sleep(CHECK_INTERVAL).await;
        let metadata = cluster.metadata.current();
        let deleting_uids: Vec<u64> = metadata
            .collections
            .iter()
            .filter(|entry| entry.deleting)
            .filter_map(|entry| Some(entry.collection.as_ref()?.uid))
            .collect();
        first_seen.retain(|uid, _| deleting_uids.contains(uid));

        for uid in deleting_uids {
            let first_seen_at = *first_seen.entry(uid).or_insert_with(Instant::now);
            if first_seen_at.elapsed() > COORDINATOR_TIMEOUT && cluster.replicas.metadata.status().role == Role::Leader
            {
                match finish_deletion(cluster, &metadata, uid).await {
                    Ok(()) => tracing::info!(collection_uid = uid, "finished an interrupted deletion"),
                    Err(reason) => tracing::warn!(collection_uid = uid, %reason, "cannot finish a deletion yet"),
                }
            }
        }
    }
}

async fn finish_deletion(cluster: &Cluster, metadata: &Metadata, uid: u64) -> Result<(), String> {
    for group in &metadata.groups {
        let request = DropCollectionRequest {
            header: Some(header(metadata, group.group_id, uid)),
        };
        let mut result = Err(Status::not_found("it has no replicas"));
        // Try each replica, because only the leader accepts the command.
        for peer in metadata
            .nodes
            .iter()
            .filter(|node| group.replicas.contains(&node.node_id))
        {
            result = peers::drop_collection(&cluster.dialer, &peer.address, request.clone()).await;
            if result.is_ok() {
                break;
            }
        }
        result.map_err(|status| format!("group {}: {}", group.group_id, status.message()))?;
    }

    // The command is rejected if a group was added in the meantime. The next attempt then includes that group.
    let last_group_id = metadata
        .groups
        .iter()
        .map(|group| group.group_id)
        .max()
        .unwrap_or_default();
    let removal = RemoveCollection {
        collection_uid: uid,
        last_group_id,
    };
    cluster.propose_command(Command::RemoveCollection(removal)).await
}

/// Builds a request header that includes the cluster ID. A replica's address may by now belong to a node of a different
/// cluster, with the same group IDs and collection UIDs. The cluster ID makes such a node reject the request.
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
            "every cluster would accept an empty cluster ID"
        );
    }
}
