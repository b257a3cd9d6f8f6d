//! Backups during which a shard node fails.

use std::process::Stdio;

use anyhow::{Result, ensure};
use omma_integration_tests::client::vector_image;
use omma_integration_tests::cluster::{Cluster, ClusterOptions};
use omma_integration_tests::folders::binary;
use omma_integration_tests::vectors::{generator, seed, unit_vector};
use tokio::process::Command;

use super::identity::parse_output;
use super::proxy::Proxy;
use super::{Backups, COLLECTION, TIMEOUT};

/// With this dimension and count, a snapshot has more than one page.
const DIMENSION: usize = 2048;
const IMAGE_COUNT: usize = 1200;
const BATCH_SIZE: usize = 100;
/// After this much traffic, the backup has taken its snapshot, and is receiving the first page.
const BYTES_BEFORE_THE_KILL: u64 = 256 << 10;

#[tokio::test(flavor = "multi_thread")]
async fn a_backup_continues_on_another_replica_if_its_node_is_killed() -> Result<()> {
    let cluster = start_with_images().await?;
    let folder = tempfile::tempdir()?;
    let backups = Backups::in_folder(folder.path());
    let undisturbed = ["backup", "-c", COLLECTION, "--to", &backups.location("undisturbed")?];
    let expected = backups.expect_success(&cluster, &undisturbed).await?;

    let proxy = Proxy::start(cluster.address()?, u64::MAX).await?;
    proxy.pause_after(BYTES_BEFORE_THE_KILL);
    let location = backups.location("disturbed")?;
    let leader_before = shard_group_leader(&cluster).await?;
    let backup = Command::new(binary("omma")?)
        .args(["--json", "--endpoint", &proxy.url])
        .args(["backup", "-c", COLLECTION, "--to", &location])
        .stdout(Stdio::piped())
        .stderr(Stdio::piped())
        .kill_on_drop(true)
        .spawn()?;
    tokio::time::timeout(TIMEOUT, proxy.stalled.notified()).await?;
    let leader = shard_group_leader(&cluster).await?;
    cluster.kill(leader)?;
    proxy.resume();

    let output = backup.wait_with_output().await?;
    ensure!(output.status.success(), "{output:?}");
    let report = parse_output(&output)?;
    ensure!(report["digest"] == expected["digest"], "{report} {expected}");
    backups
        .expect_success(&cluster, &["backup", "verify", &location])
        .await?;

    // The leader takes the snapshot. After an election, the killed node may not have had it.
    let was_read_again = String::from_utf8_lossy(&output.stderr).contains("is read again");
    ensure!(was_read_again || leader != leader_before, "{output:?}");
    Ok(())
}

/// Starts three nodes with one shard group, and fills [`COLLECTION`].
async fn start_with_images() -> Result<Cluster> {
    let options = ClusterOptions::named("backup_failover");
    let cluster = Cluster::start(ClusterOptions { groups: 1, ..options }).await?;
    let client = cluster.client()?;
    client.create(COLLECTION, Some(DIMENSION as u32)).await?;

    let mut rng = generator(seed("backup_failover"), 0);
    for first_id in (0..IMAGE_COUNT).step_by(BATCH_SIZE) {
        let ids = first_id..first_id + BATCH_SIZE;
        let images = ids.map(|id| vector_image(&id.to_string(), unit_vector(&mut rng, DIMENSION)));
        client.store(COLLECTION, images.collect(), TIMEOUT).await?;
    }
    Ok(cluster)
}

/// Waits until the only shard group has a leader, and returns the index of that node.
async fn shard_group_leader(cluster: &Cluster) -> Result<usize> {
    let status = cluster.wait_converged(TIMEOUT).await?;
    // The metadata group comes first.
    cluster.node_by_id(&status, status.groups[1].leader_node_id)
}
