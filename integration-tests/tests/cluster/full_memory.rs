//! When memory is nearly full, upserts are rejected with a helpful error, while reads and deletions continue. Upserts
//! resume once memory is available.
//!
//! Omma measures memory use only on Linux.
#![cfg(target_os = "linux")]

use std::time::Duration;

use anyhow::{Context, Result, ensure};
use omma_common::error::Reason;
use omma_integration_tests::admin;
use omma_integration_tests::client::{by_vector, ids, vector_image};
use omma_integration_tests::cluster::{Cluster, ClusterOptions};
use omma_integration_tests::rejection::Rejection;
use omma_integration_tests::vectors::{generator, seed, unit_vector};
use omma_proto::v1::{GetCollectionRequest, WriteEffect};
use tokio::time::Instant;

const COLLECTION: &str = "full";
const DIMENSION: usize = 300;
const TIMEOUT: Duration = Duration::from_secs(60);

#[tokio::test(flavor = "multi_thread")]
async fn replica_with_full_memory_blocks_upserts_until_it_recovers() -> Result<()> {
    let cluster = Cluster::start(ClusterOptions::named("full_memory")).await?;
    let client = cluster.client()?;
    let mut rng = generator(seed("full_memory"), 0);
    client.create(COLLECTION, Some(DIMENSION as u32)).await?;
    let vectors: Vec<_> = (0..100).map(|_| unit_vector(&mut rng, DIMENSION)).collect();
    let images = || {
        vectors
            .iter()
            .enumerate()
            .map(|(i, vector)| vector_image(&format!("i{i}"), vector.clone()))
            .collect()
    };
    client.store(COLLECTION, images(), TIMEOUT).await?;

    let response = client
        .collections()
        .get_collection(GetCollectionRequest {
            collection: COLLECTION.to_owned(),
        })
        .await?;
    let memory = response
        .into_inner()
        .collection
        .context("no collection")?
        .memory_bytes();
    ensure!(
        (100 * 2 * DIMENSION as u64..300_000).contains(&memory),
        "{memory} bytes"
    );

    cluster.kill(2)?;
    cluster.shard_process(2)?.start_with(&["--max-memory-mib", "64"])?;
    cluster.wait_converged(TIMEOUT).await?;
    // The leaders learn of the follower's memory pressure within seconds.
    let started_at = Instant::now();
    let rejection = loop {
        match Rejection::from_result(client.upsert(COLLECTION, images()).await) {
            Ok(rejection) if rejection.reason == Reason::MemoryFull.name() => break rejection,
            other => ensure!(started_at.elapsed() < TIMEOUT, "{other:?}"),
        }
        tokio::time::sleep(Duration::from_millis(200)).await;
    };
    ensure!(
        rejection.message.contains(cluster.shard_address(2)?) && rejection.message.contains("add memory"),
        "{rejection:?}"
    );

    let metrics = admin::metrics(cluster.admin_ports()[2]).await?;
    ensure!(admin::sum(&metrics, "omma_memory_free_bytes", &[]) == Some(0.0));
    ensure!(ids(&client.search(COLLECTION, by_vector(&vectors[7]), 1).await?) == ["i7"]);
    ensure!(client.delete(COLLECTION, &["i7"]).await?.deleted_count == 1);

    cluster.kill(2)?;
    cluster.restart(2)?;
    cluster.wait_converged(TIMEOUT).await?;
    // The stored embeddings are rounded to 16 bits, and still count as the same.
    let results = client.store(COLLECTION, images(), TIMEOUT).await?.results;
    ensure!(
        results
            .iter()
            .all(|result| result.effect() == WriteEffect::Unchanged || result.id == "i7"),
        "{results:?}"
    );
    Ok(())
}
