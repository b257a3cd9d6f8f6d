//! All shard nodes lose their disks and form a new cluster at the same addresses, while a coordinator keeps running.
//! The coordinator must not confuse the two clusters.

use std::time::Duration;

use anyhow::{Result, ensure};
use omma_integration_tests::client::vector_image;
use omma_integration_tests::cluster::{Cluster, ClusterOptions};

#[tokio::test(flavor = "multi_thread")]
async fn stale_coordinator_does_not_write_to_wrong_collection() -> Result<()> {
    let cluster = Cluster::start(ClusterOptions {
        coordinators: 2,
        ..ClusterOptions::single("cluster_replacement")
    })
    .await?;
    let stale_client = cluster.coordinator_client(0)?;
    let fresh_client = cluster.coordinator_client(1)?;

    // Both clusters assign the same UIDs in order of creation, so the two collections swap their UIDs.
    for name in ["a", "b"] {
        stale_client.create(name, Some(2)).await?;
    }
    cluster.kill(0)?;
    cluster.wipe(0)?;
    cluster.coordinator_process(1)?.kill();
    cluster.restart(0)?;
    cluster.coordinator_process(1)?.start()?;
    for name in ["b", "a"] {
        fresh_client.create(name, Some(2)).await?;
    }

    let upsert = async || {
        stale_client
            .upsert("a", vec![vector_image("mine", vec![1.0, 0.0])])
            .await
    };
    let mut failures = 0;
    while upsert().await.is_err() {
        failures += 1;
        ensure!(
            fresh_client.get("b", "mine").await?.is_none(),
            "the image was written to the wrong collection"
        );
        ensure!(failures < 600, "the coordinator does not find the new cluster");
        tokio::time::sleep(Duration::from_millis(100)).await;
    }
    ensure!(
        fresh_client.get("b", "mine").await?.is_none(),
        "the image was written to the wrong collection"
    );
    ensure!(
        fresh_client.get("a", "mine").await?.is_some(),
        "the acknowledged write is missing"
    );
    Ok(())
}
