//! Nodes that start with another model than their cluster's. The two models have the same graph, and differ in a file of
//! weights that the graph names.

use std::path::Path;
use std::time::Duration;

use anyhow::{Context, Result, ensure};
use omma_client::Omma;
use omma_integration_tests::admin;
use omma_integration_tests::client::{image_with_content, vector_image};
use omma_integration_tests::cluster::{Cluster, ClusterOptions};
use omma_integration_tests::pictures::{draw, png};

const GRAPH: &[u8] = include_bytes!("../../../shard/encoder/models/fixtures/external.onnx");
const PREPROCESSING: &str = r#"{"do_resize": false, "crop_size": 8, "do_normalize": false}"#;
const PATIENCE: Duration = Duration::from_secs(60);

fn write_weights(model: &Path, weight: f32) -> Result<()> {
    // Running nodes may have mapped the old file.
    std::fs::write(model.join("new"), [1.0, 1.0, weight].map(f32::to_le_bytes).concat())?;
    Ok(std::fs::rename(model.join("new"), model.join("weights.bin"))?)
}

/// Waits until a node is ready, or until it blames its model. Returns which it is.
async fn becomes_ready(cluster: &Cluster, node: usize) -> Result<bool> {
    let address = *cluster.admin_ports().get(node).context("there is no such node")?;
    let begun = std::time::Instant::now();
    loop {
        match admin::get(address, "/readyz").await {
            Ok((200, _)) => return Ok(true),
            Ok((_, why)) if why.contains("--model") && why.contains("omma-enc-") => return Ok(false),
            other => ensure!(begun.elapsed() < PATIENCE, "node {node}: {other:?}"),
        }
        tokio::time::sleep(Duration::from_millis(50)).await;
    }
}

/// Starts a cluster of three nodes and one group, and then its first node again with another model.
async fn start(name: &str) -> Result<(Cluster, tempfile::TempDir)> {
    let model = tempfile::tempdir()?;
    std::fs::write(model.path().join("model.onnx"), GRAPH)?;
    std::fs::write(model.path().join("preprocessor_config.json"), PREPROCESSING)?;
    write_weights(model.path(), 1.0)?;
    let options = ClusterOptions {
        groups: 1,
        ..ClusterOptions::named(name)
    };
    let cluster = Cluster::start(options.shard_flags(&["--model", &model.path().to_string_lossy()])).await?;

    write_weights(model.path(), 2.0)?;
    cluster.kill(0)?;
    cluster.restart(0)?;
    ensure!(
        !becomes_ready(&cluster, 0).await?,
        "the first node of a rolling upgrade is ready"
    );
    Ok((cluster, model))
}

#[tokio::test(flavor = "multi_thread")]
async fn a_leader_with_another_model_hands_over() -> Result<()> {
    let (cluster, model) = start("another_model_leads").await?;
    let client = cluster.client()?;
    client.create("pictures", None).await?;
    client.create("vectors", Some(2)).await?;
    // Else leadership would also return to the group's preferred node, which may be one of the others.
    Omma::connect(format!("http://{}", cluster.address()?))
        .await?
        .pause_moves()
        .await?;
    // Of the two nodes that are left, only the first has this write, so only it can win the election.
    cluster.kill(2)?;
    client
        .store("vectors", vec![vector_image("a", vec![1.0, 0.0])], PATIENCE)
        .await?;
    cluster.kill(1)?;
    write_weights(model.path(), 1.0)?;
    cluster.restart(2)?;
    let picture = image_with_content("a", png(&draw(1, 64, 64))?);
    let store = async |_: &Cluster, _| client.store("pictures", vec![picture.clone()], PATIENCE).await;
    cluster
        .wait_until("a picture is stored", PATIENCE, store)
        .await
        .map(drop)
}

#[tokio::test(flavor = "multi_thread")]
async fn a_node_with_another_model_is_not_ready_and_says_why() -> Result<()> {
    let (mut cluster, model) = start("another_model").await?;
    ensure!(becomes_ready(&cluster, 1).await?, "the others are not");
    let new = cluster.add_node()?;
    ensure!(!becomes_ready(&cluster, new).await?, "a new node is ready");

    for (weight, is_the_clusters) in [(2.0, false), (1.0, true)] {
        write_weights(model.path(), weight)?;
        cluster.kill_all()?;
        (0..cluster.nodes()).try_for_each(|node| cluster.restart(node))?;
        for node in 0..cluster.nodes() {
            ensure!(
                becomes_ready(&cluster, node).await? == is_the_clusters,
                "node {node} with the weight {weight}"
            );
        }
    }
    Ok(())
}
