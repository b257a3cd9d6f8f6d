//! Runs an attack while another client searches, and prints the attack's row of the table.

use std::net::{IpAddr, Ipv4Addr};
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::{Duration, Instant};

use anyhow::{Context, Result, ensure};
use omma_integration_tests::client::{Client, image_with_content};
use omma_integration_tests::cluster::Cluster;
use omma_integration_tests::note;
use omma_integration_tests::pictures::{draw, jpeg};
use omma_proto::v1::query::Target;

use super::{COLLECTION, NODE_MEMORY};

/// Address of the neighbor. Without API keys, the coordinator identifies clients by their addresses.
const ADDRESS: IpAddr = IpAddr::V4(Ipv4Addr::new(127, 0, 0, 2));
const PATIENCE: Duration = Duration::from_secs(30);
/// Most memory of the coordinator, in MiB.
const COORDINATOR_MEMORY: u64 = 512;
/// Time after which an attack counts as hung.
const ATTACK_TIMEOUT: Duration = Duration::from_secs(300);

/// Stores one picture and prints the head of the table. Returns a client of the cluster.
pub(crate) async fn prepared(cluster: &Cluster) -> Result<Client> {
    let client = cluster.client()?;
    client.create(COLLECTION, None).await?;
    let known = jpeg(&draw(1, 200, 200), 90)?;
    client
        .store(COLLECTION, vec![image_with_content("known", known)], PATIENCE)
        .await?;
    note!(
        "| attack | what was sent | what came back | time | memory at peak, coordinator and node | neighbor's slowest search |"
    );
    note!("|---|---|---|---|---|---|");
    Ok(client)
}

/// Runs the attack `work` while the neighbor searches, and prints its row. The searches are not retried, and each must succeed.
/// Their latency is only reported: the benchmark `overload` sets limits on it.
pub(crate) async fn attack(
    cluster: &Cluster,
    name: &str,
    sent: &str,
    work: impl Future<Output = Result<String>>,
) -> Result<()> {
    let polite = match cluster.secured() {
        Ok(_) => cluster.client()?,
        Err(_) => Client::from(ADDRESS, cluster.address()?)?,
    };
    let stop = AtomicBool::new(false);
    let begin = Instant::now();
    let attacking = async {
        let outcome = tokio::time::timeout(ATTACK_TIMEOUT, work).await;
        stop.store(true, Ordering::Relaxed);
        outcome
            .with_context(|| format!("{name}: the attack hung"))?
            .with_context(|| name.to_owned())
    };
    let neighbor = async {
        let mut slowest = Duration::ZERO;
        let picture = jpeg(&draw(1, 200, 200), 90)?;
        while !stop.load(Ordering::Relaxed) {
            let begin = Instant::now();
            let found = polite.search(COLLECTION, Target::Image(picture.clone()), 1).await;
            let found = found.with_context(|| format!("{name}: the neighbor was refused"))?;
            ensure!(found.hits.first().is_some_and(|h| h.id == "known"), "{name}: {found:?}");
            slowest = slowest.max(begin.elapsed());
            tokio::time::sleep(Duration::from_millis(20)).await;
        }
        Ok(slowest)
    };
    let (outcome, slowest) = tokio::join!(attacking, neighbor);
    let outcome = outcome?;
    let slowest = slowest?;
    let took = begin.elapsed();
    let coordinator = cluster.coordinator_process(0)?.memory()?;
    let node = cluster.shard_process(0)?.memory()?;
    let peak = (coordinator.peak >> 20, node.peak >> 20);
    note!(
        "| {name} | {sent} | {outcome} | {took:.1?} | {} and {} MiB | {slowest:.0?} |",
        peak.0,
        peak.1
    );
    ensure!(
        peak.0 < COORDINATOR_MEMORY && peak.1 < NODE_MEMORY,
        "{name}: {peak:?} MiB"
    );
    Ok(())
}
