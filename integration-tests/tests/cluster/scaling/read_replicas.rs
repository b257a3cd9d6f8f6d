//! The life of a read replica.

use anyhow::{Context, Result, ensure};
use omma_integration_tests::cluster::{Cluster, ClusterOptions};
use omma_integration_tests::replicas::{node_metadata, observe_node};
use omma_proto::v1::{GetClusterStatusResponse, GetErasureRequest, HealthState};

use super::{CheckedLoad, TIMEOUT};
use crate::observability::{until, wait_for_probes};
use crate::quorum_loss::run_cli;

/// Waits until the only read replica serves all groups and is ready, and returns its ID.
async fn wait_until_serving(cluster: &Cluster, node: usize) -> Result<u64> {
    let check = async |cluster: &Cluster, status: GetClusterStatusResponse| {
        let node_id = observe_node(cluster, node).await?.node_id;
        ensure!(status.read_replicas.iter().any(|node| node.node_id == node_id));
        Ok(node_id)
    };
    let node_id = cluster.wait_until("it has joined", TIMEOUT, check).await?;
    cluster.wait_for_read_replicas(1, TIMEOUT).await?;
    wait_for_probes(cluster.admin_ports()[node], [200; 3]).await?;
    Ok(node_id)
}

/// Waits until neither the metadata nor any Raft group has a read replica.
async fn wait_until_removed(cluster: &Cluster) -> Result<()> {
    until("the read replica is gone", async || {
        ensure!(node_metadata(cluster, 0).await?.read_replicas.is_empty());
        let report = observe_node(cluster, 0).await?;
        ensure!(report.replicas.iter().all(|replica| replica.learner_ids.is_empty()));
        Ok(())
    })
    .await
}

async fn check_stall(cluster: &Cluster, load: &CheckedLoad, node: usize) -> Result<()> {
    let node_id = wait_until_serving(cluster, node).await?;
    cluster.pause(node)?;
    load.wait_for_progress().await?;
    let check = async |_: &Cluster, status: GetClusterStatusResponse| {
        let [read_replica] = &status.read_replicas[..] else {
            anyhow::bail!("it was removed before it was withdrawn");
        };
        ensure!(read_replica.replica_count == 0);
        let health = status.health.context("no health")?;
        ensure!(health.state() == HealthState::Healthy, "{health:?}");
        Ok(())
    };
    cluster.wait_until("it serves no group", TIMEOUT, check).await?;
    wait_until_removed(cluster).await?;

    // It returns with outdated data, and with an erasure to catch up on.
    let output = run_cli(cluster, "omma erase-deleted --json").await?;
    let erasure: serde_json::Value = serde_json::from_str(&output)?;
    let erasure_id = erasure["erasure_id"].as_u64().context("no erasure ID")?;
    cluster.resume(node)?;
    ensure!(wait_until_serving(cluster, node).await? == node_id);
    until("it has erased its disk", async || {
        let erasure = load
            .client
            .cluster()
            .get_erasure(GetErasureRequest { erasure_id })
            .await?;
        let mut nodes = erasure.get_ref().nodes.iter();
        ensure!(nodes.any(|node| node.node_id == node_id && node.done), "{erasure:?}");
        Ok(())
    })
    .await
}

#[tokio::test(flavor = "multi_thread")]
async fn a_read_replica_joins_stalls_vanishes_and_leaves() -> Result<()> {
    let options = ClusterOptions {
        groups: 2,
        ..ClusterOptions::named("read_replica")
    };
    let (mut cluster, load) = CheckedLoad::start(options.shard_flags(&["--replace-after", "10"])).await?;
    let node = cluster.add_read_replica()?;
    let cluster = cluster;

    load.during(check_stall(&cluster, &load, node)).await?;
    load.check_nothing_lost(&cluster).await?;
    let output = run_cli(&cluster, "omma status").await?;
    ensure!(output.contains("up, read replica of 2/2 groups"), "{output}");
    let refusal = run_cli(&cluster, "omma cluster replication 4").await.err();
    ensure!(refusal.is_some_and(|error| error.to_string().contains("only 3")));

    // Another pod gets the address of one that has vanished.
    let old_id = wait_until_serving(&cluster, node).await?;
    load.during(async {
        cluster.kill(node)?;
        cluster.wipe(node)?;
        cluster.restart(node)?;
        ensure!(wait_until_serving(&cluster, node).await? != old_id);
        Ok(())
    })
    .await?;
    load.check_nothing_lost(&cluster).await?;

    let process = cluster.shard_process(node)?;
    load.during(async {
        process.signal("TERM")?;
        let status = until("it has exited", async || process.exit_status().context("it runs")).await?;
        ensure!(status.success() && process.log()?.contains("left the cluster"));
        wait_until_removed(&cluster).await
    })
    .await?;
    for entry in std::fs::read_dir(cluster.data_folder(node)?)? {
        let name = entry?.file_name();
        ensure!(name == "lock" || name == "models", "{name:?} is left");
    }
    Ok(())
}
