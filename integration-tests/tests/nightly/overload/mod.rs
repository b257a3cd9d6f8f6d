//! Tests overload: served requests keep their latency, others are refused early, and one client's attack does not slow down other
//! clients. Slow; run by hand.

mod attacks;
mod capacity;
mod polite;

use std::time::{Duration, Instant};

use anyhow::{Result, ensure};
use bytes::Bytes;
use omma_integration_tests::client::{Client, image_with_content};
use omma_integration_tests::cluster::{Cluster, ClusterOptions};
use omma_integration_tests::note;
use omma_integration_tests::images::{draw, jpeg};
use omma_proto::v1::query::Target;

const COLLECTION: &str = "c";
const PATIENCE: Duration = Duration::from_secs(30);
/// Memory limit of the shard node, in MiB. The tests fail above it.
const NODE_MEMORY: u64 = 1024;

/// The value that `percent` percent of the durations do not exceed. `sorted` is in ascending order.
pub(crate) fn percentile(sorted: &[Duration], percent: usize) -> Duration {
    sorted
        .get((sorted.len() * percent / 100).min(sorted.len().saturating_sub(1)))
        .copied()
        .unwrap_or_default()
}

/// Starts a node and a coordinator. Returns them with a client, and a picture that is stored as `known`.
async fn started(name: &str) -> Result<(Cluster, Client, Bytes)> {
    note!(
        "load of the machine before: {}",
        std::fs::read_to_string("/proc/loadavg")?.trim()
    );
    let memory = NODE_MEMORY.to_string();
    let options = ClusterOptions::single(name)
        .secured()
        .shard_flags(&["--memory-limit-mib", &memory]);
    let cluster = Cluster::start(options).await?;
    let client = cluster.client()?;
    client.create(COLLECTION, None).await?;
    let picture = jpeg(&draw(1, 400, 300), 90)?;
    client
        .store(COLLECTION, vec![image_with_content("known", picture.clone())], PATIENCE)
        .await?;
    Ok((cluster, client, picture))
}

/// Searches by the stored picture `known`. Returns the duration.
async fn search(client: &Client, picture: &Bytes) -> Result<Duration> {
    let begin = Instant::now();
    let found = client.search(COLLECTION, Target::Picture(picture.clone()), 1).await?;
    ensure!(found.hits.first().is_some_and(|h| h.id == "known"), "{found:?}");
    Ok(begin.elapsed())
}

/// Checks that the shard node has never exceeded its memory limit.
fn memory_is_bounded(cluster: &Cluster) -> Result<()> {
    let node = cluster.shard_process(0)?.memory()?;
    let coordinator = cluster.coordinator_process(0)?.memory()?;
    let node = node.peak >> 20;
    let coordinator = coordinator.peak >> 20;
    note!("memory at peak: shard node {node} of {NODE_MEMORY} MiB, coordinator {coordinator} MiB");
    ensure!(node < NODE_MEMORY, "{node} MiB");
    Ok(())
}
