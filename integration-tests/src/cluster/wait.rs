//! Waits until a cluster reaches a state. A wait fails on timeout or if a process exits, and its error includes the
//! tail of each log.

use std::time::Duration;

use anyhow::{Result, anyhow, bail, ensure};
use omma_proto::v1::GetClusterStatusResponse;
use tokio::time::Instant;
use tonic_health::pb::HealthCheckRequest;
use tonic_health::pb::health_check_response::ServingStatus;
use tonic_health::pb::health_client::HealthClient;

use super::{Cluster, Coordinator};
use crate::convergence::{not_caught_up, not_converged, not_ready};

const POLL_INTERVAL: Duration = Duration::from_millis(100);
/// The maximum number of log entries by which a replica may lag and still count as caught up.
const MAX_LAG: u64 = 100;
const LOG_TAIL_BYTES: u64 = 4_000;

impl Cluster {
    /// Waits until the coordinators are healthy and every group has a leader.
    pub async fn wait_ready(&self, timeout: Duration) -> Result<()> {
        self.wait("ready", timeout, async |cluster: &Self| {
            for Coordinator { address, .. } in &cluster.coordinators {
                let mut health = HealthClient::new(cluster.connect(address)?.channel());
                let response = health.check(HealthCheckRequest::default()).await?.into_inner();
                if response.status() != ServingStatus::Serving {
                    bail!("{address} is {:?}", response.status());
                }
            }
            not_ready(&cluster.status().await?, cluster.shape()).map_or(Ok(()), |reason| Err(anyhow!(reason)))
        })
        .await
    }

    /// Waits until all nodes are reachable and the replicas of every group are identical. Returns the final status.
    pub async fn wait_converged(&self, timeout: Duration) -> Result<GetClusterStatusResponse> {
        self.wait("converged", timeout, async |cluster: &Self| {
            let status = cluster.status().await?;
            not_converged(&status, cluster.shape()).map_or(Ok(status), |reason| Err(anyhow!(reason)))
        })
        .await
    }

    /// Waits until all replicas are reachable and none lags by more than [`MAX_LAG`] entries. Use this while writes
    /// continue, when replicas never fully converge.
    pub async fn wait_caught_up(&self, timeout: Duration) -> Result<GetClusterStatusResponse> {
        self.wait("caught up", timeout, async |cluster: &Self| {
            let status = cluster.status().await?;
            not_caught_up(&status, cluster.shape(), MAX_LAG).map_or(Ok(status), |reason| Err(anyhow!(reason)))
        })
        .await
    }

    /// Waits until the cluster has `count` read replicas, each of which is reachable and serves all shard groups.
    pub async fn wait_for_read_replicas(&self, count: usize, timeout: Duration) -> Result<()> {
        self.wait_until("the read replicas serve", timeout, async |_, status| {
            let group_count = status.groups.len() as u32 - 1;
            let nodes = &status.read_replicas;
            let all_serve = nodes
                .iter()
                .all(|node| node.reachable && node.replica_count == group_count);
            ensure!(nodes.len() == count && all_serve, "{nodes:?}");
            Ok(())
        })
        .await
    }

    /// Waits until the metadata group has a leader, and returns the index of that shard node.
    pub async fn wait_for_metadata_leader(&self, timeout: Duration) -> Result<usize> {
        self.wait("the metadata leader is known", timeout, async |cluster: &Self| {
            let status = cluster.status().await?;
            cluster.node_by_id(&status, status.groups[0].leader_node_id)
        })
        .await
    }

    /// Calls `check` with the status until it passes.
    pub async fn wait_until<T>(
        &self,
        condition: &str,
        timeout: Duration,
        check: impl AsyncFn(&Self, GetClusterStatusResponse) -> Result<T>,
    ) -> Result<T> {
        self.wait(condition, timeout, async |cluster: &Self| {
            check(cluster, cluster.status().await?).await
        })
        .await
    }

    /// Calls `check` until it passes.
    async fn wait<T>(&self, condition: &str, timeout: Duration, check: impl AsyncFn(&Self) -> Result<T>) -> Result<T> {
        let started_at = Instant::now();
        loop {
            let outcome = match tokio::time::timeout(Duration::from_secs(10), check(self)).await {
                Ok(outcome) => outcome,
                Err(_) => Err(anyhow!("the check hung")),
            };
            let reason = match outcome {
                Ok(value) => return Ok(value),
                Err(reason) => reason,
            };
            if let Some((process, status)) = self
                .processes()
                .find_map(|process| Some((process, process.exit_status()?)))
            {
                bail!(
                    "{} exited unexpectedly ({status}) while waiting until {condition}{}",
                    process.name(),
                    self.log_tails()
                );
            }
            if started_at.elapsed() > timeout {
                bail!("not {condition} after {timeout:?}: {reason:#}{}", self.log_tails());
            }
            tokio::time::sleep(POLL_INTERVAL).await;
        }
    }

    fn log_tails(&self) -> String {
        self.processes()
            .map(|process| format!("\n--- {}\n{}", process.name(), process.log_tail(LOG_TAIL_BYTES)))
            .collect()
    }
}
