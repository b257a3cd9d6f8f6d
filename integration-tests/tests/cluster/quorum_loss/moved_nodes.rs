//! Nodes are recognized by their IDs, even if they cannot register a new address because there is no quorum.

use super::*;

#[tokio::test(flavor = "multi_thread")]
async fn the_cluster_recovers_from_moved_nodes() -> Result<()> {
    let options = ClusterOptions {
        groups: 1,
        ..ClusterOptions::named("quorum_loss_moved")
    };
    let mut cluster = start_with_images(options).await?;

    // A majority needs no recovery, although none of its members is where the others last saw it.
    cluster.restart_at_new_addresses(&[0, 1])?;
    write(&cluster, IMAGE_COUNT..IMAGE_COUNT + 1).await?;

    cluster.restart_at_new_addresses(&[0])?;
    let report = dry_run(&cluster).await?;
    ensure!(report.lost_nodes.len() == 2, "{report:?}");
    ensure!(report.surviving_nodes[0].address == cluster.shard_address(0)?);
    recover(&cluster, &confirmation(&report)).await?;
    ensure!(count_readable(&cluster, 0..IMAGE_COUNT + 1).await? == IMAGE_COUNT + 1);
    Ok(())
}
