//! Runs an attack while another client searches, and prints the attack's row of the table.

use std::net::{IpAddr, Ipv4Addr};
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::{Duration, Instant};

use anyhow::{Context, Result, ensure};
use omma_integration_tests::client::{Client, image_with_content};
use omma_integration_tests::cluster::Cluster;
use omma_integration_tests::images::{draw, jpeg};
use omma_integration_tests::note;
use omma_proto::v1::query::Target;

use super::{COLLECTION, NODE_MEMORY_MIB};

/// Address of the neighbor. Without API keys, the coordinator identifies clients by their addresses.
const NEIGHBOR_ADDRESS: IpAddr = IpAddr::V4(Ipv4Addr::new(127, 0, 0, 2));
const TIMEOUT: Duration = Duration::from_secs(30);
/// The maximum memory of the coordinator, in MiB.
const MAX_COORDINATOR_MEMORY_MIB: u64 = 512;
/// Time after which an attack counts as hung.
const ATTACK_TIMEOUT: Duration = Duration::from_secs(300);

/// Stores one image and prints the table header. Returns a client for the attacker.
pub(crate) async fn prepare(cluster: &Cluster) -> Result<Client> {
    let client = cluster.client()?;
    client.create(COLLECTION, None).await?;
    let content = jpeg(&draw(1, 200, 200), 90)?;
    client
        .store(COLLECTION, vec![image_with_content("known", content)], TIMEOUT)
        .await?;
    note!("| attack | input | result | duration | peak memory, coordinator and node | neighbor's maximum latency |");
    note!("|---|---|---|---|---|---|");
    Ok(client)
}

/// Runs the attack `work` while the neighbor searches, and prints its row. The searches are not retried, and each must
/// succeed. Their latency is only reported: the benchmark `overload` sets limits on it.
pub(crate) async fn attack(
    cluster: &Cluster,
    name: &str,
    description: &str,
    work: impl Future<Output = Result<String>>,
) -> Result<()> {
    let neighbor_client = match cluster.secrets() {
        Ok(_) => cluster.client()?,
        Err(_) => Client::with_source_ip(NEIGHBOR_ADDRESS, cluster.address()?)?,
    };
    let stop = AtomicBool::new(false);
    let started_at = Instant::now();
    let attacker = async {
        let outcome = tokio::time::timeout(ATTACK_TIMEOUT, work).await;
        stop.store(true, Ordering::Relaxed);
        outcome
            .with_context(|| format!("{name}: the attack hung"))?
            .with_context(|| name.to_owned())
    };
    let neighbor = async {
        let mut max_latency = Duration::ZERO;
        let content = jpeg(&draw(1, 200, 200), 90)?;
        while !stop.load(Ordering::Relaxed) {
            let started_at = Instant::now();
            let response = neighbor_client
                .search(COLLECTION, Target::Image(content.clone()), 1)
                .await;
            let response = response.with_context(|| format!("{name}: the neighbor was rejected"))?;
            ensure!(
                response.hits.first().is_some_and(|hit| hit.id == "known"),
                "{name}: {response:?}"
            );
            max_latency = max_latency.max(started_at.elapsed());
            tokio::time::sleep(Duration::from_millis(20)).await;
        }
        Ok(max_latency)
    };

    let (outcome, max_latency) = tokio::join!(attacker, neighbor);
    let outcome = outcome?;
    let max_latency = max_latency?;
    let elapsed = started_at.elapsed();
    let coordinator = cluster.coordinator_process(0)?.memory()?;
    let node = cluster.shard_process(0)?.memory()?;
    let coordinator_mib = coordinator.peak >> 20;
    let node_mib = node.peak >> 20;
    note!(
        "| {name} | {description} | {outcome} | {elapsed:.1?} | {coordinator_mib} and {node_mib} MiB | {max_latency:.0?} |"
    );
    ensure!(
        coordinator_mib < MAX_COORDINATOR_MEMORY_MIB && node_mib < NODE_MEMORY_MIB,
        "{name}: the coordinator used {coordinator_mib} MiB, and the node {node_mib} MiB"
    );
    Ok(())
}
