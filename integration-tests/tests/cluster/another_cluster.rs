//! All shard nodes lose their disks and form a new cluster at the same addresses, while a coordinator keeps running. The
//! coordinator must not confuse the two clusters.

use std::time::Duration;

use anyhow::{Result, ensure};
use omma_integration_tests::client::vector_image;
use omma_integration_tests::cluster::{Cluster, ClusterOptions};

#[tokio::test(flavor = "multi_thread")]
async fn a_coordinator_that_outlives_its_cluster_writes_into_no_other_collection() -> Result<()> {
    let cluster = Cluster::start(ClusterOptions {
        coordinators: 2,
        ..ClusterOptions::single("another_cluster")
    })
    .await?;
    let old = cluster.client_of(0)?;
    let new = cluster.client_of(1)?;
    // Each cluster numbers its collections from the same start.
    for name in ["a", "b"] {
        old.create(name, Some(2)).await?;
    }
    cluster.kill(0)?;
    cluster.wipe(0)?;
    cluster.coordinator_process(1)?.kill();
    cluster.restart(0)?;
    cluster.coordinator_process(1)?.start()?;
    for name in ["b", "a"] {
        new.create(name, Some(2)).await?;
    }

    let put = async || old.put("a", vec![vector_image("mine", vec![1.0, 0.0])]).await;
    let mut refused = 0;
    while put().await.is_err() {
        refused += 1;
        ensure!(
            new.get("b", "mine").await?.is_none(),
            "somebody else's collection has it"
        );
        ensure!(refused < 600, "the coordinator does not find the new cluster");
        tokio::time::sleep(Duration::from_millis(100)).await;
    }
    ensure!(
        new.get("b", "mine").await?.is_none(),
        "somebody else's collection has it"
    );
    ensure!(
        new.get("a", "mine").await?.is_some(),
        "what was acknowledged is not there"
    );
    Ok(())
}
