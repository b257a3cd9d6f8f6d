//! Reports what this node has stored.

use futures::future::try_join_all;
use omma_common::error::{ApiError, Reason};
use omma_common::ids::GroupId;
use omma_metadata::is_placed_on;
use omma_proto_internal::v1::{InspectNodeRequest, InspectNodeResponse, InspectedReplica, Metadata};
use omma_raft::group::Replica;
use omma_server::threads::blocking;

use crate::cluster::Cluster;
use crate::cluster::observe::observe_replica;

/// Reports this node's metadata, and all replicas on its disk.
///
/// # Errors
/// Fails if a replica is not running. Omitting it could make the recovery choose an older replica, or none.
pub(crate) async fn inspect_node(
    cluster: &Cluster,
    request: InspectNodeRequest,
) -> Result<InspectNodeResponse, ApiError> {
    let inventory = &cluster.replicas.storage.inventory;
    for group in inventory.groups() {
        if cluster.replicas.get(group).is_none() && !inventory.is_being_removed(group) {
            start_if_unassigned(cluster, group).await?;
        }
    }

    let replicas = cluster.replicas.raft_replicas();
    let reports = replicas
        .iter()
        .map(|replica| inspect_replica(cluster, replica, request));
    let replicas = try_join_all(reports).await?;

    // Read the metadata last, so that it is up to date if this node was reported as the metadata leader.
    let metadata = Metadata {
        recent_requests: Default::default(),
        saved_responses: Default::default(),
        subscriptions: Default::default(),
        ..(*cluster.metadata.current()).clone()
    };
    Ok(InspectNodeResponse {
        node: Some(cluster.local_node_entry()),
        fence: Some(cluster.fence.current()),
        metadata: Some(metadata),
        replicas,
    })
}

/// Starts a replica that the cluster map does not assign to this node, because it may be the last copy of its group.
/// Fails for an assigned replica, which is already being started.
async fn start_if_unassigned(cluster: &Cluster, group: GroupId) -> Result<(), ApiError> {
    let not_running = |cause: String| {
        let message = format!("its replica of group {group} is not running: {cause}");
        ApiError::new(Reason::GroupUnavailable, message)
    };
    let metadata = cluster.metadata.current();
    let entry = metadata.groups.iter().find(|entry| entry.group_id == group);
    if entry.is_some_and(|entry| is_placed_on(entry, cluster.node_id)) {
        let advice = "wait until the node has started, or stop the node if its log reports damaged data";
        return Err(not_running(advice.to_owned()));
    }

    // A separate task completes the start even if the request is canceled.
    let replicas = cluster.replicas.clone();
    let task = tokio::spawn(async move {
        let _guard = replicas.start_lock.lock().await;
        // The replica may have been removed while this task waited for the lock.
        let inventory = &replicas.storage.inventory;
        if !inventory.groups().contains(&group) || inventory.is_being_removed(group) {
            return Ok(());
        }
        replicas.start(group).await.map(drop)
    });
    let result = task.await.map_err(|error| not_running(error.to_string()))?;
    result.map_err(|error| not_running(error.to_string()))
}

async fn inspect_replica(
    cluster: &Cluster,
    replica: &Replica,
    request: InspectNodeRequest,
) -> Result<InspectedReplica, ApiError> {
    let is_leader = observe_replica(replica).await.is_leader;
    let mut report = replica.inspect().await?;
    report.is_leader = is_leader;
    let Some(shard_replica) = cluster.replicas.get(replica.group()) else {
        return Ok(report);
    };

    let state = shard_replica.state;
    blocking(move || {
        report.image_count = state.stats().image_count;
        if is_leader && request.with_content {
            let mut content = state.content();
            if request.with_slot_counts {
                content.slot_image_counts = state.count_images_by_slot()?;
            }
            report.content = Some(content);
        }
        Ok(report)
    })
    .await
}
