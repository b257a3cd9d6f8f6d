//! The runbooks in `docs/operations/disaster-recovery.md`.

use omma_integration_tests::convergence::digests;
use omma_integration_tests::replicas::node_status;

use super::*;

#[tokio::test(flavor = "multi_thread")]
async fn the_runbook_restores_everything_after_two_of_three_disks_are_destroyed() -> Result<()> {
    let cluster = start_with_images(ClusterOptions::named("quorum_loss_runbook")).await?;
    let before = cluster.wait_converged(TIMEOUT).await?;
    ensure!(dry_run(&cluster).await?.state() == RecoveryState::NotNeeded);

    // As in a StatefulSet, empty nodes take over the addresses of the lost ones at once.
    destroy(&cluster, &[1, 2])?;
    cluster.restart(1)?;
    cluster.restart(2)?;
    let report = run_cli(&cluster, "omma cluster recover").await?;
    println!("{report}");
    ensure!(report.contains("ACKNOWLEDGED WRITES MAY BE MISSING"));
    let command = report.lines().last().context("no output")?;

    let (incomplete, _) = command.rsplit_once(',').context("not two lost nodes")?;
    let with_survivor = format!("{command},{}", node_status(&cluster, &before, 0)?.node_id);
    for (wrong_command, expected) in [
        (incomplete, "lacks the unreachable node"),
        (&with_survivor, "is running"),
    ] {
        let error = run_cli(&cluster, wrong_command)
            .await
            .err()
            .context("it was accepted")?;
        ensure!(error.to_string().contains(expected), "{error}");
    }
    ensure!(dry_run(&cluster).await?.state() == RecoveryState::Needed);

    println!("{}", run_cli(&cluster, command).await?);
    ensure!(run_cli(&cluster, command).await?.contains("nothing to recover"));
    let after = cluster.wait_converged(TIMEOUT).await?;
    ensure!(digests(&after) == digests(&before));

    // The new nodes are full members, so the cluster survives the loss of the last original node.
    cluster
        .wait_until("all groups have three voters", TIMEOUT, async |cluster, _| {
            ensure!(
                dry_run(cluster)
                    .await?
                    .groups
                    .iter()
                    .all(|group| group.surviving_voter_count == 3)
            );
            Ok(())
        })
        .await?;
    cluster.wait_converged(TIMEOUT).await?;
    destroy(&cluster, &[0])?;
    cluster.client()?.create("new", Some(2)).await?;
    write(&cluster, IMAGE_COUNT..IMAGE_COUNT + 20).await?;

    // A cluster can be recovered again, from a node that has joined after the first recovery.
    destroy(&cluster, &[1])?;
    recover(&cluster, &confirmation(&dry_run(&cluster).await?)).await?;
    ensure!(count_readable(&cluster, 0..IMAGE_COUNT + 20).await? == IMAGE_COUNT + 20);
    Ok(())
}

#[tokio::test(flavor = "multi_thread")]
async fn a_dead_node_without_replicas_can_be_removed_with_one_command() -> Result<()> {
    let options = ClusterOptions {
        shard_nodes: 3,
        groups: 1,
        replication: 1,
        ..ClusterOptions::named("dead_node")
    };
    let cluster = Cluster::start(options).await?;
    let status = cluster.wait_converged(TIMEOUT).await?;
    let empty_node = status
        .nodes
        .iter()
        .find(|node| node.replica_count == 0)
        .context("no empty node")?;
    cluster.kill(cluster.node_by_id(&status, empty_node.node_id)?)?;

    run_cli(&cluster, &format!("omma cluster remove {}", empty_node.address)).await?;
    ensure!(cluster.status().await?.nodes.len() == 2);
    Ok(())
}
