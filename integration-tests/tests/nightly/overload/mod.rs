//! Tests behavior under overload: accepted requests keep their latency, excess requests are rejected early, and one
//! client's attack does not slow down other clients.

mod attacks;
mod capacity;
mod harness;

use std::time::{Duration, Instant};

use anyhow::{Result, ensure};
use bytes::Bytes;
use omma_integration_tests::client::{Client, image_with_content};
use omma_integration_tests::cluster::{Cluster, ClusterOptions};
use omma_integration_tests::images::{draw, jpeg};
use omma_integration_tests::note;
use omma_proto::v1::query::Target;

const COLLECTION: &str = "c";
const TIMEOUT: Duration = Duration::from_secs(30);
/// Memory limit of the shard node, in MiB. The tests fail above it.
const NODE_MEMORY_MIB: u64 = 1024;

/// Returns a percentile of `sorted`, which must be in ascending order.
pub(crate) fn percentile(sorted: &[Duration], percent: usize) -> Duration {
    sorted
        .get((sorted.len() * percent / 100).min(sorted.len().saturating_sub(1)))
        .copied()
        .unwrap_or_default()
}

/// Starts a node and a coordinator. Returns them with a client, and the image file that is stored as `known`.
async fn start_cluster(name: &str) -> Result<(Cluster, Client, Bytes)> {
    note!(
        "load average before the test: {}",
        std::fs::read_to_string("/proc/loadavg")?.trim()
    );
    let memory = NODE_MEMORY_MIB.to_string();
    let options = ClusterOptions::single(name)
        .secured()
        .shard_flags(&["--memory-limit-mib", &memory]);
    let cluster = Cluster::start(options).await?;
    let client = cluster.client()?;

    client.create(COLLECTION, None).await?;
    let content = jpeg(&draw(1, 400, 300), 90)?;
    client
        .store(COLLECTION, vec![image_with_content("known", content.clone())], TIMEOUT)
        .await?;
    Ok((cluster, client, content))
}

/// Searches for the stored image `known`, and returns the latency.
async fn search(client: &Client, content: &Bytes) -> Result<Duration> {
    let start = Instant::now();
    let response = client.search(COLLECTION, Target::Image(content.clone()), 1).await?;
    ensure!(
        response.hits.first().is_some_and(|hit| hit.id == "known"),
        "{response:?}"
    );
    Ok(start.elapsed())
}

/// Checks that the shard node has never exceeded its memory limit.
fn check_peak_memory(cluster: &Cluster) -> Result<()> {
    let node = cluster.shard_process(0)?.memory()?;
    let coordinator = cluster.coordinator_process(0)?.memory()?;
    let node = node.peak >> 20;
    let coordinator = coordinator.peak >> 20;
    note!("memory at peak: shard node {node} of {NODE_MEMORY_MIB} MiB, coordinator {coordinator} MiB");
    ensure!(node < NODE_MEMORY_MIB, "{node} MiB");
    Ok(())
}
