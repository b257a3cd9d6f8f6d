//! `omma cluster replication`.

use anyhow::{Context, Result, ensure};
use omma_integration_tests::cluster::{Cluster, ClusterOptions};
use omma_integration_tests::replicas::{node_metadata, observe_node};
use omma_proto::v1::{HealthState, MoveReason};

use super::{CheckedLoad, TIMEOUT};
use crate::observability::until;
use crate::quorum_loss::run_cli;

/// Requests `factor` replicas, and kills the metadata leader, which runs the change, once that has begun. Returns the
/// killed node.
async fn kill_during_change(cluster: &Cluster, factor: u32) -> Result<usize> {
    let victim = cluster.wait_for_metadata_leader(TIMEOUT).await?;
    let command = format!("omma cluster replication {factor} --no-wait");
    let kill = async {
        until("the change has begun", async || {
            let metadata = node_metadata(cluster, victim).await?;
            let mut moves = metadata.groups.iter().flat_map(|group| &group.r#move);
            ensure!(moves.any(|replica_move| replica_move.reason() == MoveReason::Replication));
            Ok(())
        })
        .await?;
        cluster.kill(victim)
    };
    tokio::try_join!(run_cli(cluster, &command), kill)?;
    Ok(victim)
}

/// Waits for `factor` replicas with the command line, and checks that each group's leader has that many voters.
async fn wait_for_factor(cluster: &Cluster, factor: usize) -> Result<()> {
    let output = run_cli(cluster, &format!("omma cluster replication {factor}")).await?;
    ensure!(output.contains(&format!("has {factor} replicas")), "{output}");

    let check = async |cluster: &Cluster, status: omma_proto::v1::GetClusterStatusResponse| {
        for group in &status.groups[1..] {
            let report = observe_node(cluster, cluster.node_by_id(&status, group.leader_node_id)?).await?;
            let mut replicas = report.replicas.iter();
            let leader = replicas.find(|replica| replica.group_id == group.group_id);
            ensure!(leader.context("no replica")?.voter_ids.len() == factor, "{leader:?}");
        }
        Ok(())
    };
    cluster.wait_until("the voters match", TIMEOUT, check).await
}

#[tokio::test(flavor = "multi_thread")]
async fn three_replicas_become_five_and_then_three_despite_kills() -> Result<()> {
    let options = ClusterOptions {
        shard_nodes: 5,
        groups: 2,
        ..ClusterOptions::named("replication_factor")
    };
    let (cluster, load) = CheckedLoad::start(options).await?;
    let output = run_cli(&cluster, "omma cluster replication").await?;
    ensure!(output.contains("has 3 replicas"), "{output}");
    let refusal = run_cli(&cluster, "omma cluster replication 6").await.err();
    let refusal = refusal.context("six replicas on five nodes")?.to_string();
    ensure!(refusal.contains("need 6 active shard nodes"), "{refusal}");

    load.during(async {
        let victim = kill_during_change(&cluster, 5).await?;
        load.wait_for_progress().await?;
        cluster.restart(victim)?;
        wait_for_factor(&cluster, 5).await
    })
    .await?;
    load.check_nothing_lost(&cluster).await?;

    // All nodes still have `--replication 3`.
    let conflict = "--replication is 3, but the cluster has 5";
    let check = async |cluster: &Cluster, status: omma_proto::v1::GetClusterStatusResponse| {
        let health = status.health.context("no health")?;
        let has_warning = matches!(&health.warnings[..], [warning] if warning.contains(conflict));
        ensure!(health.state() == HealthState::Healthy && has_warning, "{health:?}");
        ensure!(cluster.shard_process(0)?.log()?.contains(conflict));
        Ok(())
    };
    cluster.wait_until("the flags are reported", TIMEOUT, check).await?;

    // This time, the change must complete while the node is down.
    load.during(async {
        let victim = kill_during_change(&cluster, 3).await?;
        wait_for_factor(&cluster, 3).await?;
        load.wait_for_progress().await?;
        cluster.restart(victim)
    })
    .await?;
    cluster.wait_converged(TIMEOUT).await?;
    load.check_nothing_lost(&cluster).await
}
