//! Purges deleted collections. Only the leader of the metadata's Raft group acts.
//!
//! A purge has three steps: mark the collection as `purging` in the cluster metadata, drop its data in every shard
//! group, and remove it from the metadata. This task takes the first step when the retention period ends, and the other
//! two for every marked collection. That also completes the purges of coordinators that have failed. All steps are
//! idempotent, so it is harmless if a coordinator is still at work.

use std::time::{Duration, SystemTime};

use omma_cluster::uid::CollectionUid;
use omma_common::ids::GroupId;
use omma_metadata::deletion::{has_expired, uid_of};
use omma_proto_internal::v1::metadata_command::Command;
use omma_proto_internal::v1::{
    DropCollectionRequest, GroupRequestHeader, Metadata, PurgeExpiredCollections, RemoveCollection,
};
use omma_raft::group::Role;
use tonic::Status;

use crate::cluster::{Cluster, peers};

const CHECK_INTERVAL: Duration = Duration::from_secs(2);

/// Periodically begins and completes purges. Never returns.
pub(crate) async fn run(cluster: &Cluster) {
    loop {
        tokio::time::sleep(CHECK_INTERVAL).await;
        if cluster.replicas.metadata().status().role != Role::Leader {
            continue;
        }
        if let Err(reason) = mark_expired(cluster).await {
            tracing::warn!(%reason, "cannot purge the expired collections yet");
        }

        let metadata = cluster.metadata.current();
        for deleted in metadata.deleted_collections.iter().filter(|deleted| deleted.purging) {
            let uid = uid_of(deleted);
            let collection = deleted.deletion.as_ref().map(|deletion| deletion.name.as_str());
            match finish_purge(cluster, &metadata, uid).await {
                Ok(()) => tracing::info!(collection, collection_uid = uid.0, "purged a deleted collection"),
                Err(reason) => {
                    tracing::warn!(collection, collection_uid = uid.0, %reason, "cannot finish a purge yet")
                }
            }
        }
    }
}

async fn mark_expired(cluster: &Cluster) -> Result<(), String> {
    let now = SystemTime::now().into();
    let metadata = cluster.metadata.current();
    let deleted_collections = &metadata.deleted_collections;
    if !deleted_collections.iter().any(|deleted| has_expired(deleted, now)) {
        return Ok(());
    }
    let purge = PurgeExpiredCollections { time: Some(now) };
    cluster.propose_command(Command::PurgeExpiredCollections(purge)).await
}

async fn finish_purge(cluster: &Cluster, metadata: &Metadata, uid: CollectionUid) -> Result<(), String> {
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
        collection_uid: uid.0,
        last_group_id,
    };
    cluster.propose_command(Command::RemoveCollection(removal)).await
}

/// Builds a request header that includes the cluster ID. A replica's address may by now belong to a node of a different
/// cluster, with the same group IDs and collection UIDs. The cluster ID makes such a node reject the request.
fn header(metadata: &Metadata, group_id: GroupId, uid: CollectionUid) -> GroupRequestHeader {
    let epoch = metadata.epoch;
    let cluster_id = metadata.cluster_id.clone();
    GroupRequestHeader {
        group_id,
        collection_uid: uid.0,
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
            header(&metadata, 1, CollectionUid(7)).cluster_id,
            "ours",
            "every cluster would accept an empty cluster ID"
        );
    }
}
