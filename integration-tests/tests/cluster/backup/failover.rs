//! Backups that lose a snapshot before they have read it.

use anyhow::{Result, ensure};
use omma_integration_tests::cluster::{Cluster, ClusterOptions};

use super::identity::{backup_with_concurrent_change, parse_output};
use super::{Backups, COLLECTION, TIMEOUT, create};
use crate::slots;

const IMAGE_COUNT: usize = 40;

#[tokio::test(flavor = "multi_thread")]
async fn a_backup_continues_if_the_node_with_a_snapshot_is_killed() -> Result<()> {
    let cluster = Cluster::start(ClusterOptions::named("backup_failover")).await?;
    check_disturbed_backup(&cluster, async || {
        // Leaders take the snapshots. The metadata group comes first in the list.
        let status = cluster.wait_converged(TIMEOUT).await?;
        cluster.kill(cluster.node_by_id(&status, status.groups[1].leader_node_id)?)
    })
    .await
}

#[tokio::test(flavor = "multi_thread")]
async fn a_backup_continues_if_resharding_removes_a_group() -> Result<()> {
    let options = ClusterOptions::single("backup_resharding");
    let cluster = Cluster::start(ClusterOptions { groups: 2, ..options }).await?;
    check_disturbed_backup(&cluster, async || {
        slots::set_groups(&cluster.client()?, 1).await?;
        slots::shared(&cluster, 1).await
    })
    .await
}

/// Calls `disturb` after a backup has taken its snapshots, and compares the backup with an undisturbed one.
async fn check_disturbed_backup(cluster: &Cluster, disturb: impl AsyncFnOnce() -> Result<()>) -> Result<()> {
    let ids: Vec<String> = (0..IMAGE_COUNT).map(|id| id.to_string()).collect();
    let ids: Vec<&str> = ids.iter().map(String::as_str).collect();
    create(cluster, COLLECTION, &ids).await?;
    let folder = tempfile::tempdir()?;
    let backups = Backups::in_folder(folder.path());
    let undisturbed = ["backup", "-c", COLLECTION, "--to", &backups.location("undisturbed")?];
    let expected = backups.expect_success(cluster, &undisturbed).await?;

    let location = backups.location("disturbed")?;
    let backup = backups.command(cluster, &["backup", "-c", COLLECTION, "--to", &location])?;
    let collection_folder = backups.folder(&format!("disturbed/collections/{COLLECTION}"));
    let output = backup_with_concurrent_change(backup, &collection_folder, disturb).await?;
    ensure!(output.status.success(), "{output:?}");

    let report = parse_output(&output)?;
    ensure!(report["images"] == IMAGE_COUNT, "{report}");
    ensure!(report["digest"] == expected["digest"], "{report} {expected}");
    backups
        .expect_success(cluster, &["backup", "verify", &location])
        .await?;
    Ok(())
}
