//! A node whose disk was wiped joins again with a new ID. No acknowledged image may be lost.

use std::collections::BTreeSet;
use std::time::Duration;

use anyhow::{Result, ensure};
use omma_integration_tests::client::{by_vector, ids};
use omma_integration_tests::cluster::{Cluster, ClusterOptions};
use omma_integration_tests::ingest::{Ingest, IngestOptions};
use omma_integration_tests::note;
use omma_integration_tests::vectors::seed;
use tokio::time::Instant;

const COLLECTION: &str = "wiped";
const DIMENSION: usize = 32;
const TIMEOUT: Duration = Duration::from_secs(60);

#[tokio::test(flavor = "multi_thread")]
async fn a_wiped_node_rejoins_with_a_new_id_without_data_loss() -> Result<()> {
    let seed = seed("wiped_node");
    let cluster = Cluster::start(ClusterOptions::named("wiped_node")).await?;
    let client = cluster.client()?;
    client.create(COLLECTION, Some(DIMENSION as u32)).await?;
    let before: BTreeSet<u64> = cluster.status().await?.nodes.iter().map(|n| n.node_id).collect();
    let options = IngestOptions {
        collection: COLLECTION.to_owned(),
        dimension: DIMENSION,
        writers: 4,
        seed,
    };

    let ingest = Ingest::start(&client, &options);
    ingest.wait_for(100, TIMEOUT).await?;
    let victim = usize::try_from(seed % 3)?;
    cluster.kill(victim)?;
    cluster.wipe(victim)?;
    cluster.restart(victim)?;
    let started_at = Instant::now();
    let new_node_id = loop {
        let node_ids: BTreeSet<u64> = cluster.status().await?.nodes.iter().map(|n| n.node_id).collect();
        if let Some(new_node_id) = node_ids.difference(&before).next() {
            break *new_node_id;
        }
        ensure!(
            started_at.elapsed() < TIMEOUT,
            "the wiped node did not join again: {node_ids:x?}"
        );
        tokio::time::sleep(Duration::from_millis(100)).await;
    };
    note!(
        "the wiped node joined as {new_node_id:x} after {:.1?}",
        started_at.elapsed()
    );
    ingest.wait_for(200, TIMEOUT).await?;
    let acknowledged = ingest.finish().await?;
    for write in &acknowledged {
        ensure!(
            client.get(COLLECTION, &write.id).await?.is_some(),
            "the acknowledged image {} was lost",
            write.id
        );
    }

    for write in acknowledged.iter().step_by(acknowledged.len().div_ceil(100)) {
        let response = client.search(COLLECTION, by_vector(&write.vector), 1).await?;
        ensure!(
            ids(&response) == [write.id.as_str()],
            "{} is not found: {response:?}",
            write.id
        );
    }
    wait_for_reachable_replicas_in_sync(&cluster).await?;
    note!("{} acknowledged images, all there", acknowledged.len());
    Ok(())
}

/// Waits until at least two replicas of each group are reachable, and all reachable replicas are in sync.
async fn wait_for_reachable_replicas_in_sync(cluster: &Cluster) -> Result<()> {
    let started_at = Instant::now();
    loop {
        let status = cluster.status().await?;
        let unequal = status.groups.iter().filter(|g| g.group_id != 0).find(|group| {
            let mut reachable = group.replicas.iter().filter(|r| r.reachable && !r.digest.is_empty());
            let states: BTreeSet<_> = reachable.clone().map(|r| (r.applied_index, &r.digest)).collect();
            reachable.nth(1).is_none() || states.len() != 1
        });
        let Some(unequal) = unequal else { return Ok(()) };
        ensure!(started_at.elapsed() < TIMEOUT, "after {TIMEOUT:?}: {unequal:?}");
        tokio::time::sleep(Duration::from_millis(200)).await;
    }
}
