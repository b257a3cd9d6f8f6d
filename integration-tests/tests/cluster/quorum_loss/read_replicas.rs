//! A recovery neither counts nor uses read replicas, and they never delete what may be the last copy of a group.

use anyhow::{Context, Result, ensure};
use omma_integration_tests::cluster::{Cluster, ClusterOptions};
use omma_integration_tests::replicas::{node_metadata, observe_node};
use omma_proto::v1::RecoverClusterRequest;

use super::{
    IMAGE_COUNT, TIMEOUT, confirmation, count_readable, destroy, dry_run, poll_until, recover, run_cli,
    start_with_images,
};

#[tokio::test(flavor = "multi_thread")]
#[ignore = "nightly: one more recovery"]
async fn nightly_a_read_replica_starts_over_after_a_recovery() -> Result<()> {
    let mut cluster = start_with_images(ClusterOptions::named("recovery_read_replica")).await?;
    let node = cluster.add_read_replica()?;
    cluster.wait_for_read_replicas(1, TIMEOUT).await?;

    destroy(&cluster, &[1, 2])?;
    let plan = dry_run(&cluster).await?;
    ensure!(
        plan.surviving_nodes.len() == 1 && plan.lost_nodes.len() == 2,
        "{plan:?}"
    );
    // It stays paused for now, because a process that exits would fail the wait for the coordinator.
    cluster.pause(node)?;
    recover(&cluster, &confirmation(&plan)).await?;
    cluster.resume(node)?;

    let process = cluster.shard_process(node)?;
    poll_until("the read replica exits", || Ok(process.exit_status().is_some())).await?;
    ensure!(process.log()?.contains("fenced off") && cluster.data_folder(node)?.join("state").exists());
    cluster.kill(node)?;
    cluster.wipe(node)?;
    cluster.restart(node)?;
    cluster.wait_for_read_replicas(1, TIMEOUT).await?;
    ensure!(count_readable(&cluster, 0..IMAGE_COUNT).await? == IMAGE_COUNT);
    Ok(())
}

/// Waits until a read replica exits, and checks that it has kept its data for `reason`.
async fn check_exits_with_data(cluster: &Cluster, node: usize, reason: &str) -> Result<()> {
    let process = cluster.shard_process(node)?;
    poll_until("the read replica exits", || Ok(process.exit_status().is_some())).await?;
    ensure!(process.log()?.contains(reason), "{}", process.log()?);
    ensure!(cluster.data_folder(node)?.join("state").exists());
    cluster.kill(node)
}

#[tokio::test(flavor = "multi_thread")]
async fn a_read_replica_keeps_the_last_copy_of_a_group() -> Result<()> {
    let options = ClusterOptions {
        groups: 3,
        replication: 1,
        ..ClusterOptions::named("recovery_last_copy")
    };
    let mut cluster = start_with_images(options).await?;
    let node = cluster.add_read_replica()?;
    cluster.wait_for_read_replicas(1, TIMEOUT).await?;
    let lost_id = observe_node(&cluster, 2).await?.node_id;
    let groups = node_metadata(&cluster, 0).await?.groups;
    let lost_group = groups.iter().find(|group| group.replicas == [lost_id]);
    let group_id = lost_group.context("the node has no group")?.group_id;
    destroy(&cluster, &[2])?;

    let output = run_cli(&cluster, "omma cluster recover").await?;
    let address = cluster.shard_address(node)?;
    let warning = format!("the read replica at {address} may hold the LAST COPY of group {group_id} ");
    ensure!(output.contains(&warning), "{output}");

    // The metadata group has a quorum, so the read replica can leave.
    cluster.shard_process(node)?.signal("TERM")?;
    check_exits_with_data(&cluster, node, "keeps its data").await?;

    let request = RecoverClusterRequest {
        recreate_lost_groups: true,
        ..confirmation(&dry_run(&cluster).await?)
    };
    recover(&cluster, &request).await?;
    cluster.restart(node)?;
    check_exits_with_data(&cluster, node, "fenced off").await
}

#[tokio::test(flavor = "multi_thread")]
async fn a_read_replica_keeps_its_data_if_it_is_stopped_while_the_cluster_is_down() -> Result<()> {
    let mut cluster = start_with_images(ClusterOptions::single("read_replica_alone")).await?;
    let node = cluster.add_read_replica()?;
    cluster.wait_for_read_replicas(1, TIMEOUT).await?;

    cluster.kill(0)?;
    cluster.shard_process(node)?.signal("TERM")?;
    check_exits_with_data(&cluster, node, "keeps its data").await
}
