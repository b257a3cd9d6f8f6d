//! Full disks: writes fail with a helpful error, reads continue, and writes continue once there is space again.
//!
//! A node's data folder is a small file system in memory. This needs root on Linux; elsewhere the tests are skipped.

use std::path::Path;
use std::time::Duration;

use anyhow::{Context, Result, ensure};
use omma_common::error::Reason;
use omma_integration_tests::admin;
use omma_integration_tests::client::{Client, by_vector, ids, vector_image};
use omma_integration_tests::cluster::{Cluster, ClusterOptions};
use omma_integration_tests::disks::{Disk, can_mount};
use omma_integration_tests::note;
use omma_integration_tests::rejection::Rejection;
use omma_integration_tests::vectors::{generator, seed, unit_vector};
use tokio::time::Instant;

const COLLECTION: &str = "full";
const DIMENSION: usize = 256;
const DISK_BYTES: u64 = 128 << 20;
const TIMEOUT: Duration = Duration::from_secs(60);

/// Fills a disk until only `free_bytes` remain.
fn fill_disk(disk: &Disk, folder: &Path, free_bytes: u64) -> Result<()> {
    let free = DISK_BYTES - disk.used()?;
    ensure!(free > free_bytes, "only {free} bytes are free");
    Ok(std::fs::write(
        folder.join("ballast"),
        vec![1; (free - free_bytes) as usize],
    )?)
}

fn release_space(folder: &Path) -> Result<()> {
    Ok(std::fs::remove_file(folder.join("ballast"))?)
}

struct Images {
    vectors: Vec<Vec<f32>>,
    stored_count: usize,
}

impl Images {
    fn new(seed: u64) -> Self {
        let mut rng = generator(seed, 0);
        Self {
            vectors: (0..4_000).map(|_| unit_vector(&mut rng, DIMENSION)).collect(),
            stored_count: 0,
        }
    }

    /// Upserts the next `count` images, and advances only if they are acknowledged.
    async fn upsert(&mut self, client: &Client, count: usize) -> Result<(), tonic::Status> {
        let image = |i: usize| vector_image(&format!("i{i}"), self.vectors[i].clone());
        let images = (self.stored_count..self.stored_count + count).map(image).collect();
        let response = client.upsert(COLLECTION, images).await?;
        match response.results.iter().find_map(|r| r.error.clone()) {
            Some(error) => Err(tonic::Status::new(error.code.into(), error.message)),
            None => {
                self.stored_count += count;
                Ok(())
            }
        }
    }

    async fn check_stored(&self, client: &Client) -> Result<()> {
        for i in (0..self.stored_count).step_by((self.stored_count / 60).max(1)) {
            ensure!(
                client.get(COLLECTION, &format!("i{i}")).await?.is_some(),
                "i{i} was acknowledged but is missing"
            );
            let response = client.search(COLLECTION, by_vector(&self.vectors[i]), 1).await?;
            ensure!(ids(&response) == [format!("i{i}")], "i{i} is not found: {response:?}");
        }
        Ok(())
    }
}

/// Starts a cluster in which node `node` has its own small disk.
async fn start(options: ClusterOptions, node: usize) -> Result<(Cluster, Client, Disk)> {
    let cluster = Cluster::start(options).await?;
    let client = cluster.client()?;
    client.create(COLLECTION, Some(DIMENSION as u32)).await?;
    cluster.kill(node)?;
    let disk = Disk::in_memory(cluster.data_folder(node)?, DISK_BYTES)?;
    cluster.restart(node)?;
    cluster.wait_ready(TIMEOUT).await?;
    cluster.wait_converged(TIMEOUT).await?;
    Ok((cluster, client, disk))
}

#[tokio::test(flavor = "multi_thread")]
async fn nearly_full_disk_rejects_writes_and_recovers() -> Result<()> {
    if !can_mount() {
        return Ok(());
    }
    let options = ClusterOptions::single("nearly_full").shard_flags(&["--min-free-disk", "16"]);
    let (cluster, client, disk) = start(options, 0).await?;
    let folder = cluster.data_folder(0)?.to_owned();
    let mut images = Images::new(seed("nearly_full"));
    images.upsert(&client, 200).await?;
    fill_disk(&disk, &folder, 12 << 20)?;

    let rejection = Rejection::from_result(images.upsert(&client, 10).await);
    let result = client
        .upsert(COLLECTION, vec![vector_image("x", images.vectors[0].clone())])
        .await;
    let rejection = rejection.or_else(|_| Rejection::from_result(result))?;
    ensure!(rejection.reason == Reason::DiskFull.name(), "{rejection:?}");
    ensure!(
        rejection.message.contains("Free some space") && rejection.message.contains("--min-free-disk"),
        "{rejection:?}"
    );

    images.check_stored(&client).await?;
    ensure!(
        client.delete(COLLECTION, &["i199"]).await?.deleted_count == 1,
        "deletions must succeed on a full disk"
    );
    images.stored_count -= 1;

    // If there is too little space to open a store, the node waits until there is more.
    cluster.kill(0)?;
    std::fs::remove_file(folder.join("ballast"))?;
    fill_disk(&disk, &folder, 1 << 20)?;
    cluster.restart(0)?;
    let started_at = Instant::now();
    while !cluster
        .shard_process(0)?
        .log()?
        .contains("the node starts when there is room")
    {
        ensure!(started_at.elapsed() < TIMEOUT && cluster.shard_process(0)?.exit_status().is_none());
        tokio::time::sleep(Duration::from_millis(50)).await;
    }

    // Meanwhile its metrics show the free space, for alerts.
    let metrics = admin::metrics(cluster.admin_ports()[0]).await?;
    let [free, reserved] =
        ["omma_disk_free_bytes", "omma_disk_reserved_bytes"].map(|name| admin::sum(&metrics, name, &[]));
    ensure!(
        free.zip(reserved).is_some_and(|(free, reserved)| free < reserved),
        "{free:?} free, {reserved:?} reserved"
    );

    release_space(&folder)?;
    cluster.wait_ready(TIMEOUT).await?;
    images.upsert(&client, 100).await?;
    images.check_stored(&client).await?;
    cluster.kill(0)?;
    drop(disk);
    Ok(())
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "slow: writes until a disk is full"]
async fn completely_full_disk_loses_no_acknowledged_writes() -> Result<()> {
    if !can_mount() {
        return Ok(());
    }
    let options = ClusterOptions::single("really_full").shard_flags(&["--min-free-disk", "0"]);
    let (cluster, client, disk) = start(options, 0).await?;
    let folder = cluster.data_folder(0)?.to_owned();
    let mut images = Images::new(seed("really_full"));
    images.upsert(&client, 200).await?;
    fill_disk(&disk, &folder, 1 << 20)?;

    let process = cluster.shard_process(0)?;
    let started_at = Instant::now();
    while process.exit_status().is_none() {
        ensure!(
            started_at.elapsed() < TIMEOUT,
            "the disk is not full after {} images",
            images.stored_count
        );
        // Succeeds until the disk is full. After that the outcome is unknown, until the process ends.
        let _ = tokio::time::timeout(Duration::from_secs(2), images.upsert(&client, 20)).await;
    }

    let log = process.log_tail(3_000);
    ensure!(log.contains("is full: free up disk space"), "{log}");
    note!("{} images acknowledged before the disk was full", images.stored_count);
    process.kill();
    release_space(&folder)?;
    cluster.restart(0)?;
    cluster.wait_ready(TIMEOUT).await?;
    images.check_stored(&client).await?;
    cluster.kill(0)?;
    drop(disk);
    Ok(())
}

/// Returns the number of shard groups that a node leads.
async fn leadership_count(cluster: &Cluster, node: usize) -> Result<usize> {
    let status = cluster.status().await?;
    let leads = |leader: u64| cluster.node_by_id(&status, leader).is_ok_and(|index| index == node);
    Ok(status
        .groups
        .iter()
        .filter(|group| group.group_id != 0 && leads(group.leader_node_id))
        .count())
}

/// Waits until a node leads at least one shard group.
async fn wait_for_leadership(cluster: &Cluster, node: usize) -> Result<()> {
    let started_at = Instant::now();
    while leadership_count(cluster, node).await? == 0 {
        ensure!(started_at.elapsed() < TIMEOUT, "node {node} leads nothing");
        tokio::time::sleep(Duration::from_millis(200)).await;
    }
    Ok(())
}

#[tokio::test(flavor = "multi_thread")]
async fn leader_with_full_disk_transfers_leadership() -> Result<()> {
    if !can_mount() {
        return Ok(());
    }
    let options = ClusterOptions::named("full_leader").shard_flags(&["--min-free-disk", "16"]);
    let (cluster, client, disk) = start(options, 0).await?;
    let folder = cluster.data_folder(0)?.to_owned();
    wait_for_leadership(&cluster, 0).await.context("after the restart")?;

    let mut images = Images::new(seed("full_leader"));
    images.upsert(&client, 200).await?;
    fill_disk(&disk, &folder, 10 << 20)?;
    let started_at = Instant::now();
    // 50 images cover every shard group.
    while let Err(status) = images.upsert(&client, 50).await {
        ensure!(
            started_at.elapsed() < TIMEOUT,
            "writes still fail, although other nodes have space: {status}"
        );
        tokio::time::sleep(Duration::from_millis(100)).await;
    }
    note!(
        "all groups accepted writes {:.1?} after the disk of a leader was nearly full",
        started_at.elapsed()
    );

    for _ in 0..10 {
        images.upsert(&client, 20).await?;
    }
    ensure!(
        leadership_count(&cluster, 0).await? == 0,
        "the node with the full disk is still a leader"
    );

    images.check_stored(&client).await?;
    release_space(&folder)?;
    wait_for_leadership(&cluster, 0)
        .await
        .context("after space was freed")?;
    images.upsert(&client, 50).await?;
    cluster.wait_converged(TIMEOUT).await?;
    images.check_stored(&client).await?;
    cluster.kill(0)?;
    drop(disk);
    Ok(())
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "slow: writes until a follower lags"]
async fn follower_with_full_disk_lags_and_catches_up() -> Result<()> {
    if !can_mount() {
        return Ok(());
    }
    let options = ClusterOptions {
        groups: 1,
        ..ClusterOptions::named("full_follower")
    };
    let options = options.shard_flags(&["--min-free-disk", "16", "--snapshot-every", "20", "--keep-logs", "10"]);
    let cluster = Cluster::start(options).await?;
    let client = cluster.client()?;
    client.create(COLLECTION, Some(DIMENSION as u32)).await?;

    // Leadership moves to a group's first replica, whichever node leads it now.
    let status = cluster.wait_converged(TIMEOUT).await?;
    let replicas = &status.groups.last().context("no shard group")?.replicas;
    let preferred_leader = cluster.node_by_id(&status, replicas[0].node_id)?;
    let follower = cluster.node_by_id(&status, replicas[1].node_id)?;
    cluster.kill(follower)?;

    let folder = cluster.data_folder(follower)?.to_owned();
    let disk = Disk::in_memory(&folder, DISK_BYTES)?;
    cluster.restart(follower)?;
    cluster.wait_converged(TIMEOUT).await?;
    let mut images = Images::new(seed("full_follower"));
    images.upsert(&client, 100).await?;
    wait_for_leadership(&cluster, preferred_leader).await?;
    fill_disk(&disk, &folder, 2 << 20)?;
    for _ in 0..40 {
        images.upsert(&client, 20).await?;
    }
    ensure!(
        cluster.shard_process(follower)?.exit_status().is_none(),
        "the node with the full disk has ended"
    );

    let lag = |status: &omma_proto::v1::GetClusterStatusResponse| {
        let group = status.groups.iter().find(|group| group.group_id == 1);
        let applied = |r: &omma_proto::v1::ReplicaStatus| r.applied_index;
        let indexes: Vec<u64> = group.iter().flat_map(|group| &group.replicas).map(applied).collect();
        indexes.iter().max().unwrap_or(&0) - indexes.iter().min().unwrap_or(&0)
    };
    let lag_entries = lag(&cluster.status().await?);
    ensure!(
        lag_entries >= 30,
        "the follower accepts entries despite its full disk: {lag_entries} behind"
    );

    release_space(&folder)?;
    let started_at = Instant::now();
    cluster.wait_converged(TIMEOUT).await?;
    note!(
        "{lag_entries} entries behind, caught up {:.1?} after space was freed",
        started_at.elapsed()
    );

    images.check_stored(&client).await?;
    cluster.kill(follower)?;
    drop(disk);
    Ok(())
}
