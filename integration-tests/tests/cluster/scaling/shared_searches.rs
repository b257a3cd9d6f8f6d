//! All replicas share the searches at the default consistency.

use anyhow::{Context, Result, ensure};
use omma_integration_tests::admin;
use omma_integration_tests::client::by_vector;
use omma_integration_tests::cluster::{Cluster, ClusterOptions};
use omma_integration_tests::vectors::{generator, unit_vector};

use super::{COLLECTION, CheckedLoad, DIMENSION, TIMEOUT};
use crate::observability::until;

const GROUPS: usize = 3;
const SEARCHES: usize = 200;

/// Returns how many searches of a group each node has served.
async fn served_counts(cluster: &Cluster) -> Result<Vec<f64>> {
    let mut counts = Vec::new();
    for address in &cluster.admin_ports()[..cluster.nodes()] {
        let samples = admin::metrics(address).await?;
        counts.push(admin::sum(&samples, "omma_search_seconds_count", &[]).context("not a shard node")?);
    }
    Ok(counts)
}

/// Waits for a series of searches of which each node serves an equal share, within 20 %.
async fn check_shares(cluster: &Cluster, load: &CheckedLoad) -> Result<()> {
    let vector = unit_vector(&mut generator(0, 0), DIMENSION);
    until("the nodes serve equal shares", async || {
        let before = served_counts(cluster).await?;
        for _ in 0..SEARCHES {
            load.client.search(COLLECTION, by_vector(&vector), 1).await?;
        }
        let after = served_counts(cluster).await?;

        let fair_count = (SEARCHES * GROUPS) as f64 / cluster.nodes() as f64;
        let shares: Vec<f64> = before
            .iter()
            .zip(after)
            .map(|(old, new)| (new - old) / fair_count)
            .collect();
        ensure!(shares.iter().all(|share| (0.8..=1.2).contains(share)), "{shares:?}");
        Ok(())
    })
    .await
}

#[tokio::test(flavor = "multi_thread")]
async fn five_nodes_and_a_read_replica_serve_equal_shares_of_three_groups() -> Result<()> {
    let options = ClusterOptions {
        shard_nodes: 5,
        groups: GROUPS,
        ..ClusterOptions::named("shared-searches")
    };
    let (mut cluster, load) = CheckedLoad::start(options).await?;
    check_shares(&cluster, &load).await?;

    let read_replica = cluster.add_read_replica()?;
    cluster.wait_for_read_replicas(1, TIMEOUT).await?;
    check_shares(&cluster, &load).await?;

    // The coordinator still sends searches to the frozen node, until it notices.
    cluster.pause(read_replica)?;
    for _ in 0..10 {
        load.write_and_search().await?;
    }
    cluster.resume(read_replica)
}
