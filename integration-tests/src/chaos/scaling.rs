//! Changes the replication factor during a chaos test, and checks the read replicas after it.

use std::time::Duration;

use anyhow::{Result, ensure};
use omma_proto::v1::SetReplicationFactorRequest;
use tokio::time::sleep;

use crate::client::{request_id, retrying};
use crate::cluster::Cluster;

const TIMEOUT: Duration = Duration::from_secs(120);

/// Raises the replication factor to the number of nodes, lowers it below the original one, and then restores that, at
/// even intervals within `duration`. It does not wait for one change to complete before the next.
pub(super) async fn change_replication(cluster: &Cluster, duration: Duration) -> Result<()> {
    let shape = cluster.shape();
    let client = cluster.coordinator_client(0)?;
    for factor in [shape.nodes, shape.replication - 1, shape.replication] {
        sleep(duration / 4).await;
        let request = SetReplicationFactorRequest {
            replication_factor: factor as u32,
            request_id: request_id(),
        };
        let send = || async { client.cluster().set_replication_factor(request.clone()).await };
        retrying("SetReplicationFactor", TIMEOUT, send).await?;
    }
    Ok(())
}

/// Waits until every read replica serves all groups, and has the same data as their voters.
pub async fn wait_for_read_replicas(cluster: &Cluster) -> Result<()> {
    cluster
        .wait_for_read_replicas(cluster.nodes() - cluster.shape().nodes, TIMEOUT)
        .await?;
    cluster
        .wait_until("the read replicas agree", TIMEOUT, async |_, status| {
            for group in status.groups.iter().skip(1) {
                let agrees = |digest| group.replicas.iter().all(|voter| voter.digest == digest);
                let mut digests = group.read_replicas.iter().map(|replica| replica.digest.clone());
                ensure!(digests.all(agrees), "{group:?}");
            }
            Ok(())
        })
        .await
}
