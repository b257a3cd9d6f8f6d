//! A replica that moves to a new node receives its vector index, instead of building and calibrating it.

use std::collections::BTreeMap;
use std::time::Duration;

use anyhow::{Context, Result, ensure};
use omma_client::{CollectionChanges, Omma};
use omma_integration_tests::admin;
use omma_integration_tests::client::{Client, by_vector, ids, retrying, vector_image};
use omma_integration_tests::cluster::{Cluster, ClusterOptions};
use omma_integration_tests::vectors::{generator, seed, unit_vector};
use omma_proto::v1::{DrainNodeRequest, GetClusterStatusResponse, GetErasureRequest, NodeState};
use rand::rngs::StdRng;

use crate::quorum_loss::run_cli;

const COLLECTION: &str = "shipped";
const DIMENSION: usize = 16;
/// Enough for a checkpoint.
const IMAGE_COUNT: usize = 2_400;
const BATCH_SIZE: usize = 200;
/// A quarter of `--ivf-threshold`. Fewer vectors than this stay in the growing segment.
const MIN_SEGMENT_SIZE: f64 = 250.0;
/// This is not the default, and is exact as an `f32`, so that the log has the same digits.
const TARGET_RECALL: f64 = 0.968_75;
const QUERY_COUNT: usize = 100;
const K: usize = 10;
const TIMEOUT: Duration = Duration::from_secs(300);
/// No two segments fit into `--max-segment-size`, so no merge is ever due. The log is purged at once.
const FLAGS: &[&str] = &[
    "--ivf-threshold=1000",
    "--max-segment-size=400",
    "--exact-search-below=1",
    "--snapshot-every=2",
    "--keep-logs=1",
];

type Embeddings = BTreeMap<String, Vec<f32>>;

#[tokio::test(flavor = "multi_thread")]
async fn a_moved_replica_builds_nothing_and_meets_the_target_recall() -> Result<()> {
    let mut cluster = Cluster::start(ClusterOptions::single("shipped_segments").shard_flags(FLAGS)).await?;
    let client = cluster.client()?;
    let rng = &mut generator(seed("shipped_segments"), 0);
    let mut embeddings = load(&client, rng).await?;
    let erasure: serde_json::Value = serde_json::from_str(&run_cli(&cluster, "omma erase-deleted --json").await?)?;
    let erasure_id = erasure["erasure_id"].as_u64().context("no erasure ID")?;
    delete_some(&client, &mut embeddings).await?;
    calibrate(&cluster).await?;

    // An erasure that is complete stays so, and costs a new node nothing.
    let read_replica = cluster.add_read_replica()?;
    cluster.wait_for_read_replicas(1, TIMEOUT).await?;
    let erasure = client.cluster().get_erasure(GetErasureRequest { erasure_id }).await?;
    ensure!(
        erasure.get_ref().done && erasure.get_ref().nodes.len() == 2,
        "{erasure:?}"
    );

    let node = move_to_new_node(&mut cluster).await?;
    // A checkpoint comes after any merge or calibration that is due.
    wait_for_log(&cluster, node, "checkpoint written").await?;

    let received_count = read_metric(&cluster, node, "omma_index_received_vectors_total").await?;
    let replayed_count = read_metric(&cluster, node, "omma_replayed_images_total").await?;
    ensure!(
        received_count + replayed_count == embeddings.len() as f64 && replayed_count < MIN_SEGMENT_SIZE,
        "{received_count} vectors were received, and {replayed_count} replayed"
    );
    for node in [node, read_replica] {
        ensure!(read_metric(&cluster, node, "omma_index_rebuilds_total").await? == 0.0);
        ensure!(!cluster.shard_process(node)?.log()?.contains("erased deleted data"));
    }
    ensure!(
        !cluster
            .shard_process(node)?
            .log()?
            .contains("calibrated a vector index")
    );
    check_recall(&client, &embeddings, rng).await?;

    // The deleted vectors stay deleted, although the checkpoint has their keys.
    cluster.kill(node)?;
    cluster.restart(node)?;
    check_recall(&client, &embeddings, rng).await?;
    ensure!(read_metric(&cluster, node, "omma_replayed_images_total").await? == 0.0);
    Ok(())
}

async fn load(client: &Client, rng: &mut StdRng) -> Result<Embeddings> {
    client.create(COLLECTION, Some(DIMENSION as u32)).await?;
    let embeddings: Embeddings = (0..IMAGE_COUNT)
        .map(|number| (number.to_string(), unit_vector(rng, DIMENSION)))
        .collect();
    let images: Vec<_> = embeddings
        .iter()
        .map(|(id, embedding)| vector_image(id, embedding.clone()))
        .collect();
    for batch in images.chunks(BATCH_SIZE) {
        client.store(COLLECTION, batch.to_vec(), TIMEOUT).await?;
    }
    Ok(embeddings)
}

/// Deletes too few images for a rebuild.
async fn delete_some(client: &Client, embeddings: &mut Embeddings) -> Result<()> {
    let ids: Vec<String> = (0..IMAGE_COUNT).step_by(100).map(|number| number.to_string()).collect();
    let deleted: Vec<&str> = ids.iter().map(String::as_str).collect();
    client.delete(COLLECTION, &deleted).await?;
    embeddings.retain(|id, _| !ids.contains(id));
    Ok(())
}

/// Waits until all segments are sealed, and has the index calibrated in that state.
async fn calibrate(cluster: &Cluster) -> Result<()> {
    let is_indexed = async |cluster: &Cluster, _| {
        ensure!(read_metric(cluster, 0, "omma_index_unindexed_images").await? == 0.0);
        Ok(())
    };
    cluster
        .wait_until("all images are indexed", TIMEOUT, is_indexed)
        .await?;

    let changes = CollectionChanges {
        target_recall: Some(TARGET_RECALL),
        ..Default::default()
    };
    Omma::connect(cluster.address()?)
        .await?
        .update_collection(COLLECTION, changes)
        .await?;
    wait_for_log(cluster, 0, &TARGET_RECALL.to_string()).await
}

/// Moves the only replica to a new node, and stops the old one. Returns the new node.
async fn move_to_new_node(cluster: &mut Cluster) -> Result<usize> {
    let node = cluster.add_node()?;
    let drain = async |cluster: &Cluster, _| {
        let request = DrainNodeRequest {
            node: cluster.shard_address(0)?.to_owned(),
            ..Default::default()
        };
        Ok(cluster.client()?.cluster().drain_node(request).await?)
    };
    cluster.wait_until("the new node has joined", TIMEOUT, drain).await?;

    let is_drained = async |_: &Cluster, status: GetClusterStatusResponse| {
        ensure!(status.nodes.iter().any(|node| node.state() == NodeState::Drained));
        Ok(())
    };
    cluster
        .wait_until("the first node is drained", TIMEOUT, is_drained)
        .await?;
    ensure!(cluster.wait_for_metadata_leader(TIMEOUT).await? == node);
    cluster.kill(0)?;
    Ok(node)
}

async fn wait_for_log(cluster: &Cluster, node: usize, text: &str) -> Result<()> {
    let is_logged = async |cluster: &Cluster, _| {
        ensure!(cluster.shard_process(node)?.log()?.contains(text));
        Ok(())
    };
    cluster
        .wait_until(&format!("the log has {text:?}"), TIMEOUT, is_logged)
        .await
}

async fn read_metric(cluster: &Cluster, node: usize, name: &str) -> Result<f64> {
    let samples = admin::metrics(cluster.admin_ports()[node]).await?;
    admin::sum(&samples, name, &[]).with_context(|| format!("no metric {name}"))
}

async fn check_recall(client: &Client, embeddings: &Embeddings, rng: &mut StdRng) -> Result<()> {
    let mut found_count = 0;
    for _ in 0..QUERY_COUNT {
        let query = unit_vector(rng, DIMENSION);
        let score = |embedding: &[f32]| query.iter().zip(embedding).map(|(a, b)| a * b).sum::<f32>();
        let mut exact: Vec<_> = embeddings
            .iter()
            .map(|(id, embedding)| (id.as_str(), score(embedding)))
            .collect();
        exact.sort_by(|(_, a), (_, b)| b.total_cmp(a));

        let search = || client.search(COLLECTION, by_vector(&query), K as u32);
        let response = retrying("Search", TIMEOUT, search).await?;
        let hits = ids(&response);
        ensure!(hits.iter().all(|id| embeddings.contains_key(*id)), "{hits:?}");
        found_count += exact[..K].iter().filter(|(id, _)| hits.contains(id)).count();
    }
    let recall = found_count as f64 / (K * QUERY_COUNT) as f64;
    ensure!(recall >= TARGET_RECALL, "the recall is {recall}");
    Ok(())
}
