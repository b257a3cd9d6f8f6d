//! Measures a restart with 100,000 vectors of 512 dimensions. Slow; run with:
//!
//! ```text
//! cargo build --release --workspace --bins --examples
//! cargo test --release --workspace --test nightly restart_100k -- --ignored --nocapture
//! ```
//!
//! `OMMA_TEST_VECTORS` overrides the number of vectors.

use std::path::Path;
use std::process::Command;
use std::time::Duration;

use anyhow::{Result, ensure};
use futures::{StreamExt, TryStreamExt};
use omma_integration_tests::client::{Client, by_vector, ids, vector_image};
use omma_integration_tests::cluster::{Cluster, ClusterOptions};
use omma_integration_tests::folders::profile_folder;
use omma_integration_tests::note;
use omma_integration_tests::vectors::{generator, seed, unit_vector};
use omma_proto::v1::ReplicaStatus;
use tokio::time::Instant;

const COLLECTION: &str = "restart";
const DIMENSION: usize = 512;
const BATCH_SIZE: usize = 200;
const CONCURRENCY: usize = 4;
const INDEXING_TIMEOUT: Duration = Duration::from_secs(3600);
const RESTART_TIMEOUT: Duration = Duration::from_secs(600);

#[tokio::test(flavor = "multi_thread")]
#[ignore = "nightly: benchmark of restart time with 100,000 vectors"]
async fn restart_with_100_000_vectors() -> Result<()> {
    let count: usize = std::env::var("OMMA_TEST_VECTORS")
        .ok()
        .and_then(|value| value.parse().ok())
        .unwrap_or(100_000);
    let seed = seed("restart_100k");
    let cluster = Cluster::start(ClusterOptions::single("restart_100k")).await?;
    let client = cluster.client()?;
    client.create(COLLECTION, Some(DIMENSION as u32)).await?;

    let start = Instant::now();
    ingest(&client, seed, count).await?;
    note!("{count} vectors acknowledged in {:.1?}", start.elapsed());
    wait_checkpointed(&cluster).await?;
    note!("indexed and checkpointed {:.1?} after the first write", start.elapsed());

    cluster.kill(0)?;
    note!("{}", restart_cost(cluster.data_folder(0)?, &[])?);
    let start = Instant::now();
    cluster.restart(0)?;
    let probe = test_vector(seed, count / 2);
    loop {
        match client.search(COLLECTION, by_vector(&probe), 1).await {
            Ok(response) if ids(&response) == [format!("v{}", count / 2).as_str()] => break,
            Ok(response) => ensure!(
                response.hits.is_empty(),
                "the first response has wrong hits: {response:?}"
            ),
            Err(_) => {}
        }
        ensure!(
            start.elapsed() < RESTART_TIMEOUT,
            "no response within {RESTART_TIMEOUT:?}"
        );
        tokio::time::sleep(Duration::from_millis(10)).await;
    }
    note!("first response {:.2?} after the start of the process", start.elapsed());

    let missing = find_missing(&client, seed, (0..count).step_by(count.div_ceil(1000))).await?;
    ensure!(missing.is_empty(), "not found after the restart: {missing:?}");

    cluster.kill(0)?;
    note!(
        "without a checkpoint:\n{}",
        restart_cost(cluster.data_folder(0)?, &["--rebuild"])?
    );
    Ok(())
}

/// Searches for images by their own vectors. Returns those that are not found.
async fn find_missing(client: &Client, seed: u64, indexes: impl Iterator<Item = usize>) -> Result<Vec<usize>> {
    let mut missing = Vec::new();
    for i in indexes {
        let response = client.search(COLLECTION, by_vector(&test_vector(seed, i)), 1).await?;
        if ids(&response) != [format!("v{i}").as_str()] {
            missing.push(i);
        }
    }
    Ok(missing)
}

fn test_vector(seed: u64, i: usize) -> Vec<f32> {
    unit_vector(&mut generator(seed, i as u64), DIMENSION)
}

async fn ingest(client: &Client, seed: u64, count: usize) -> Result<()> {
    let batches = (0..count.div_ceil(BATCH_SIZE)).map(|batch| async move {
        let images = (batch * BATCH_SIZE..count.min((batch + 1) * BATCH_SIZE))
            .map(|i| vector_image(&format!("v{i}"), test_vector(seed, i)));
        client
            .store(COLLECTION, images.collect(), INDEXING_TIMEOUT)
            .await
            .map(drop)
    });
    futures::stream::iter(batches)
        .buffer_unordered(CONCURRENCY)
        .try_collect()
        .await
}

/// Waits until all images are indexed, and no new checkpoint is written for 10 s.
async fn wait_checkpointed(cluster: &Cluster) -> Result<()> {
    let start = Instant::now();
    let mut last: Option<(ReplicaStatus, Instant)> = None;
    loop {
        let status = cluster.status().await?;
        let groups = status.groups.iter().filter(|group| group.group_id != 0);
        let replica = groups
            .flat_map(|group| &group.replicas)
            .next()
            .cloned()
            .unwrap_or_default();
        if replica.unindexed_count == 0 && replica.checkpoint_index > 0 {
            match &last {
                Some((before, since)) if before.checkpoint_index == replica.checkpoint_index => {
                    if since.elapsed() > Duration::from_secs(10) {
                        return Ok(());
                    }
                }
                _ => last = Some((replica.clone(), Instant::now())),
            }
        }
        ensure!(
            start.elapsed() < INDEXING_TIMEOUT,
            "not checkpointed after {INDEXING_TIMEOUT:?}: {replica:?}"
        );
        tokio::time::sleep(Duration::from_millis(500)).await;
    }
}

/// Runs the example `restart_cost` on the data of a stopped node. Returns its output.
fn restart_cost(data: &Path, flags: &[&str]) -> Result<String> {
    let example = profile_folder()?.join("examples/restart_cost");
    ensure!(
        example.is_file(),
        "{} is missing: build it with `cargo build --examples`",
        example.display()
    );
    let output = Command::new(example)
        .arg(data.join("state"))
        .arg("1")
        .args(flags)
        .output()?;
    ensure!(output.status.success(), "{}", String::from_utf8_lossy(&output.stderr));
    Ok(String::from_utf8_lossy(&output.stdout).into_owned())
}
