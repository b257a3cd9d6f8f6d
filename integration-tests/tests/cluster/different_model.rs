//! Tests nodes that start with a different model than the rest of the cluster. Both models have the same ONNX graph,
//! and differ only in its external weights file.

use std::path::Path;
use std::time::Duration;

use anyhow::{Context, Result, ensure};
use omma_client::{Omma, SearchOptions, query};
use omma_common::error::Reason;
use omma_integration_tests::admin;
use omma_integration_tests::client::{image_with_content, vector_image};
use omma_integration_tests::cluster::{Cluster, ClusterOptions};
use omma_integration_tests::images::{draw, png};

const GRAPH: &[u8] = include_bytes!("../../../shard/encoder/models/fixtures/external.onnx");
const PREPROCESSING: &str = r#"{"do_resize": false, "crop_size": 8, "do_normalize": false}"#;
const TIMEOUT: Duration = Duration::from_secs(60);

fn write_weights(model: &Path, weight: f32) -> Result<()> {
    // Running nodes may have mapped the old file.
    std::fs::write(model.join("new"), [1.0, 1.0, weight].map(f32::to_le_bytes).concat())?;
    Ok(std::fs::rename(model.join("new"), model.join("weights.bin"))?)
}

/// Returns `true` once a node is ready, or `false` once it reports a model mismatch.
async fn becomes_ready(cluster: &Cluster, node: usize) -> Result<bool> {
    let address = *cluster.admin_ports().get(node).context("there is no such node")?;
    let started_at = std::time::Instant::now();
    loop {
        match admin::get(address, "/readyz").await {
            Ok((200, _)) => return Ok(true),
            Ok((_, reason)) if reason.contains("--model") && reason.contains("omma-enc-") => return Ok(false),
            other => ensure!(started_at.elapsed() < TIMEOUT, "node {node}: {other:?}"),
        }
        tokio::time::sleep(Duration::from_millis(50)).await;
    }
}

/// Starts a cluster of three nodes and one group, and then restarts node 0 with a different model.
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
async fn leader_with_mismatched_model_transfers_leadership() -> Result<()> {
    let (cluster, model) = start("different_model_leads").await?;
    let client = cluster.client()?;
    client.create("images", None).await?;
    client.create("vectors", Some(2)).await?;
    // Otherwise, leadership could move simply because another node is the group's preferred leader.
    Omma::connect(format!("http://{}", cluster.address()?))
        .await?
        .pause_moves()
        .await?;

    // Node 2 misses this write, so only node 0 can win the election once node 1 is down.
    cluster.kill(2)?;
    client
        .store("vectors", vec![vector_image("a", vec![1.0, 0.0])], TIMEOUT)
        .await?;
    cluster.kill(1)?;
    write_weights(model.path(), 1.0)?;
    cluster.restart(2)?;
    let image = image_with_content("a", png(&draw(1, 64, 64))?);
    let store = async |_: &Cluster, _| client.store("images", vec![image.clone()], TIMEOUT).await;
    cluster.wait_until("an image is stored", TIMEOUT, store).await.map(drop)
}

#[tokio::test(flavor = "multi_thread")]
async fn node_with_mismatched_model_is_not_ready() -> Result<()> {
    let (mut cluster, model) = start("different_model").await?;
    ensure!(
        becomes_ready(&cluster, 1).await?,
        "a node with the correct model is not ready"
    );
    let new_node = cluster.add_node()?;
    ensure!(!becomes_ready(&cluster, new_node).await?, "a new node is ready");
    let client = cluster.client()?;
    client.create("images", None).await?;
    let image = image_with_content("kettle", png(&draw(1, 64, 64))?);
    client.store("images", vec![image], TIMEOUT).await?;

    for (weight, matches_cluster) in [(2.0, false), (1.0, true)] {
        write_weights(model.path(), weight)?;
        cluster.kill_all()?;
        for node in 0..cluster.nodes() {
            cluster.restart(node)?;
        }
        for node in 0..cluster.nodes() {
            ensure!(
                becomes_ready(&cluster, node).await? == matches_cluster,
                "node {node} with the weight {weight}"
            );
        }

        // The right model has no text encoder, so keywords replace it. They must not hide that a model is wrong.
        let search = async |cluster: &Cluster, _| {
            let omma = Omma::connect(cluster.address()?).await?;
            let options = SearchOptions::default();
            match omma.search("images", query::text("kettle", 1), &options).await {
                Ok(result) => Ok(result.hits.len() == 1),
                Err(error) if error.reason() == Some(Reason::VectorSpaceMismatch) => Ok(false),
                Err(error) => Err(error.into()),
            }
        };
        ensure!(cluster.wait_until("a search ends", TIMEOUT, search).await? == matches_cluster);
    }
    Ok(())
}
