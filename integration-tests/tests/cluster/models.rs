//! Tests the distribution of model files to the shard nodes, and their removal.

mod rejections;

use std::path::{Path, PathBuf};
use std::time::Duration;

use anyhow::{Context, Result, ensure};
use futures::future::try_join_all;
use omma_client::Omma;
use omma_common::error::Reason;
use omma_integration_tests::client::channel;
use omma_integration_tests::cluster::{Cluster, ClusterOptions};
use omma_integration_tests::images::{draw, png};
use omma_integration_tests::network::{Link, Party};
use omma_integration_tests::rejection::Rejection;
use omma_integration_tests::replicas::node_status;
use omma_integration_tests::{admin, models};
use omma_proto::v1::{GetClusterStatusResponse, Model, ModelStatus, UploadModelFileRequest};
use omma_proto_internal::v1::EncodeImageRequest;
use omma_proto_internal::v1::shard_service_client::ShardServiceClient;

const TIMEOUT: Duration = Duration::from_secs(90);

/// Copies a tiny model to a temporary folder and adds `extra_files`.
fn copy_tiny_model(name: &str, extra_files: &[(&str, &[u8])]) -> Result<tempfile::TempDir> {
    let folder = tempfile::tempdir()?;
    for file in std::fs::read_dir(models::tiny(name))?.flatten() {
        std::fs::copy(file.path(), folder.path().join(file.file_name()))?;
    }
    for (name, content) in extra_files {
        std::fs::write(folder.path().join(name), content)?;
    }
    Ok(folder)
}

/// Lists a subfolder of a node's model directory.
fn list_model_folder(cluster: &Cluster, node: usize, folder: &str) -> Result<Vec<PathBuf>> {
    let entries = std::fs::read_dir(cluster.data_folder(node)?.join("models").join(folder));
    Ok(entries
        .into_iter()
        .flatten()
        .flatten()
        .map(|file| file.path())
        .collect())
}

/// Returns the embedding that `node` computes for a fixed test image.
async fn encode(cluster: &Cluster, node: usize, model: &Model, background: bool) -> Result<bytes::Bytes> {
    let image_file = png(&draw(1, 64, 48))?;
    let vector_space_id = model.vector_space.clone().context("no space")?.id;
    let request = EncodeImageRequest {
        content: image_file,
        vector_space_id,
        background,
        ..Default::default()
    };

    let mut client = ShardServiceClient::new(channel(cluster.shard_address(node)?)?);
    Ok(client
        .encode_image(request)
        .await?
        .into_inner()
        .embeddings
        .context("no embedding")?
        .whole)
}

/// Waits until the status of `model` on `node` satisfies `predicate`.
async fn wait_for(cluster: &Cluster, node: usize, model: &Model, predicate: fn(&ModelStatus) -> bool) -> Result<()> {
    let check = async |cluster: &Cluster, status: GetClusterStatusResponse| {
        let models = node_status(cluster, &status, node)?.models;
        ensure!(
            models
                .iter()
                .any(|status| status.name == model.name && predicate(status)),
            "{models:?}"
        );
        Ok(())
    };
    cluster
        .wait_until(&format!("{} on node {node}", model.name), TIMEOUT, check)
        .await
}

/// Waits until the node's readiness probe succeeds.
async fn wait_ready(cluster: &Cluster, node: usize) -> Result<()> {
    let check = async |cluster: &Cluster, _| {
        let (status, reason) = admin::get(cluster.admin_ports()[node], "/readyz").await?;
        ensure!(status == 200, "{reason}");
        Ok(())
    };
    cluster.wait_until("ready", TIMEOUT, check).await
}

fn corrupt_file(file: &Path) -> Result<()> {
    let mut content = std::fs::read(file)?;
    *content.last_mut().context("an empty file")? ^= 1;
    Ok(std::fs::write(file, content)?)
}

#[tokio::test(flavor = "multi_thread")]
async fn a_node_that_cannot_reach_the_upload_gets_the_model_later() -> Result<()> {
    let options = ClusterOptions {
        proxied: true,
        ..ClusterOptions::named("models-cut-off")
    };
    let cluster = Cluster::start(options).await?;
    let omma = Omma::connect(cluster.address()?).await?;
    let folder = models::files(&models::tiny("clip"))?;
    omma.upload_model(&folder, |_| {}).await?;

    let has_no_files = |node: &usize| list_model_folder(&cluster, *node, "files").is_ok_and(|files| files.is_empty());
    let cut_off = (0..cluster.nodes())
        .find(has_no_files)
        .context("all nodes have files")?;
    for peer in 0..cluster.nodes() {
        let network = cluster.network()?;
        network.set(Party::Shard(cut_off), Party::Shard(peer), Link::Cut);
        network.set(Party::Shard(peer), Party::Shard(cut_off), Link::Cut);
    }
    let model = omma.load_model("clip", folder.files(), |_| {}).await?;
    ensure!(has_no_files(&cut_off));

    cluster.network()?.heal();
    wait_for(&cluster, cut_off, &model, |status| status.loaded).await
}

#[tokio::test(flavor = "multi_thread")]
async fn every_node_gets_a_model_and_frees_its_disk_afterwards() -> Result<()> {
    let mut cluster = Cluster::start(ClusterOptions::named("models")).await?;
    let omma = Omma::connect(cluster.address()?).await?;
    let model = models::load(&omma, "clip", &models::tiny("clip")).await?;

    // Both have the same preprocessor_config.json.
    let other = models::load(&omma, "dinov2", &models::tiny("dinov2")).await?;
    let listed = omma.list_models().await?;
    ensure!(listed.models.len() == 3 && listed.models[0] == model && listed.default_model == "efficientnet-lite0");

    let expected = encode(&cluster, 0, &model, false).await?;

    let new_node = cluster.add_node()?;
    // A node that has not applied the model's registration yet would become ready without the model.
    wait_for(&cluster, 1, &model, |status| status.loaded).await?;
    cluster.kill(1)?;
    for file in list_model_folder(&cluster, 1, "files")? {
        corrupt_file(&file)?;
    }
    cluster.restart(1)?;
    wait_ready(&cluster, 1).await?;
    ensure!(
        encode(&cluster, 1, &model, false).await? == expected,
        "a ready node has its models"
    );

    for node in 0..=new_node {
        wait_for(&cluster, node, &model, |status| status.loaded).await?;
        wait_for(&cluster, node, &other, |status| status.loaded).await?;
        // A node may forward a single image to a faster peer, so send enough for it to encode some locally.
        let has_encoded = async |cluster: &Cluster, status: GetClusterStatusResponse| {
            let embeddings = try_join_all((0..32).map(|_| encode(cluster, node, &model, true))).await?;
            assert!(embeddings.iter().all(|embedding| *embedding == expected), "node {node}");
            let models = node_status(cluster, &status, node)?.models;
            ensure!(
                models
                    .iter()
                    .any(|entry| entry.name == model.name && entry.images_encoded > 0),
                "{models:?}"
            );
            Ok(())
        };
        cluster
            .wait_until(&format!("node {node} has run the model"), TIMEOUT, has_encoded)
            .await?;
    }

    omma.delete_model("clip").await?;
    let is_freed = async |cluster: &Cluster, _| {
        for node in 0..=new_node {
            let files = list_model_folder(cluster, node, "files")?;
            let folders = list_model_folder(cluster, node, "folders")?;
            ensure!(
                (files.len(), folders.len()) == (other.files.len(), 1),
                "{files:?} {folders:?}"
            );
        }
        Ok(())
    };
    cluster.wait_until("the disks are freed", TIMEOUT, is_freed).await?;
    let error = encode(&cluster, 0, &model, false)
        .await
        .err()
        .context("the model is still loaded")?;
    Rejection::from_status(error.downcast_ref().context("no status")?)?.check(Reason::ModelNotReady, "")?;
    encode(&cluster, new_node, &other, false).await.map(drop)
}

#[tokio::test(flavor = "multi_thread")]
async fn transfers_resume_after_crashes_and_a_missing_model_does_not_block_readiness() -> Result<()> {
    let cluster = Cluster::start(ClusterOptions::named("models_kills")).await?;
    let omma = Omma::connect(cluster.address()?).await?;
    let large = vec![7; 40 << 20];
    let folder = copy_tiny_model("dinov2", &[("large", &large)])?;
    let files = models::files(folder.path())?;
    let file = files
        .files()
        .iter()
        .find(|file| file.path == "large")
        .context("no large file")?;
    let digest = file.digest.clone();
    let size_bytes = file.size_bytes;
    let data = large[..1000].to_vec();
    cluster
        .client()?
        .models()
        .upload_model_file(UploadModelFileRequest {
            digest,
            size_bytes,
            offset: 0,
            data,
        })
        .await?;
    let is_receiving =
        |node: &usize| list_model_folder(&cluster, *node, "partial").is_ok_and(|files| !files.is_empty());

    // Kill the node that received the first chunk, and add the model while it is down.
    let receiver = (0..3).find(is_receiving).context("no node has the part")?;
    cluster.kill(receiver)?;
    let model = models::load(&omma, "large", folder.path()).await?;

    // Kill the node again while it copies the file from a peer.
    std::fs::remove_dir_all(cluster.data_folder(receiver)?.join("models"))?;
    cluster.restart(receiver)?;
    let started_at = std::time::Instant::now();
    let is_large = |file: &PathBuf| file.metadata().is_ok_and(|file| file.len() > 1 << 20);
    let large_file = |node, folder| anyhow::Ok(list_model_folder(&cluster, node, folder)?.into_iter().find(is_large));
    while large_file(receiver, "partial")?
        .or(large_file(receiver, "files")?)
        .is_none()
    {
        ensure!(started_at.elapsed() < TIMEOUT, "the node does not copy the file");
        tokio::time::sleep(Duration::from_millis(1)).await;
    }
    cluster.kill(receiver)?;

    // On a busy machine the kill may come too late.
    if let Some(path) = large_file(receiver, "files")? {
        std::fs::remove_file(path)?;
    }

    // Corrupt the file on all peers.
    let mut copies = Vec::new();
    for node in (0..3).filter(|node| *node != receiver) {
        copies.push(large_file(node, "files")?.context("a peer lacks the file")?);
    }
    for file in &copies {
        corrupt_file(file)?;
    }
    cluster.restart(receiver)?;
    wait_for(&cluster, receiver, &model, |status| {
        !status.loaded && status.error.contains("cannot get its file")
    })
    .await?;
    wait_ready(&cluster, receiver).await?;
    std::fs::write(&copies[1], &large)?;
    wait_for(&cluster, receiver, &model, |status| status.loaded).await?;
    ensure!(!is_receiving(&receiver));
    ensure!(
        encode(&cluster, receiver, &model, false).await? == encode(&cluster, (receiver + 1) % 3, &model, false).await?
    );
    Ok(())
}
