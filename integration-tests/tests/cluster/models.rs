//! How the files of models reach the shard nodes, and leave them.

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
use omma_integration_tests::rejection::Rejection;
use omma_integration_tests::replicas::node_status;
use omma_integration_tests::{admin, models};
use omma_proto::internal::v1::EncodeImageRequest;
use omma_proto::internal::v1::shard_service_client::ShardServiceClient;
use omma_proto::v1::{GetClusterStatusResponse, Model, ModelStatus, UploadModelFileRequest};

const PATIENCE: Duration = Duration::from_secs(90);

/// A copy of a tiny model, with `more` files.
fn copy_of(name: &str, more: &[(&str, &[u8])]) -> Result<tempfile::TempDir> {
    let folder = tempfile::tempdir()?;
    for file in std::fs::read_dir(models::tiny(name))?.flatten() {
        std::fs::copy(file.path(), folder.path().join(file.file_name()))?;
    }
    more.iter()
        .try_for_each(|(name, content)| std::fs::write(folder.path().join(name), content))?;
    Ok(folder)
}

/// What a node has in one of the folders of its models.
fn stored(cluster: &Cluster, node: usize, folder: &str) -> Result<Vec<PathBuf>> {
    let found = std::fs::read_dir(cluster.data_folder(node)?.join("models").join(folder));
    Ok(found.into_iter().flatten().flatten().map(|file| file.path()).collect())
}

/// The node's embedding of a picture.
async fn encode(cluster: &Cluster, node: usize, model: &Model, background: bool) -> Result<bytes::Bytes> {
    let picture = png(&draw(1, 64, 48))?;
    let vector_space_id = model.vector_space.clone().context("no space")?.id;
    let request = EncodeImageRequest {
        content: picture,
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

/// Waits until the state of `model` on `node` is as `wanted`.
async fn wait_for(cluster: &Cluster, node: usize, model: &Model, wanted: fn(&ModelStatus) -> bool) -> Result<()> {
    let check = async |cluster: &Cluster, status: GetClusterStatusResponse| {
        let models = node_status(cluster, &status, node)?.models;
        ensure!(
            models.iter().any(|status| status.name == model.name && wanted(status)),
            "{models:?}"
        );
        Ok(())
    };
    cluster
        .wait_until(&format!("{} on node {node}", model.name), PATIENCE, check)
        .await
}

/// Waits until the node's probe says that it is ready.
async fn wait_ready(cluster: &Cluster, node: usize) -> Result<()> {
    let check = async |cluster: &Cluster, _| {
        let (status, why) = admin::get(cluster.admin_ports()[node], "/readyz").await?;
        ensure!(status == 200, "{why}");
        Ok(())
    };
    cluster.wait_until("ready", PATIENCE, check).await
}

fn damage(file: &Path) -> Result<()> {
    let mut content = std::fs::read(file)?;
    *content.last_mut().context("an empty file")? ^= 1;
    Ok(std::fs::write(file, content)?)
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

    let later = cluster.add_node()?;
    cluster.kill(1)?;
    stored(&cluster, 1, "files")?.iter().try_for_each(|file| damage(file))?;
    cluster.restart(1)?;
    wait_ready(&cluster, 1).await?;
    ensure!(
        encode(&cluster, 1, &model, false).await? == expected,
        "a ready node has its models"
    );
    for node in 0..=later {
        wait_for(&cluster, node, &model, |status| status.loaded).await?;
        wait_for(&cluster, node, &other, |status| status.loaded).await?;
        // A node hands a single picture to whoever is fastest. Of many at once it takes a share.
        let has_encoded = async |cluster: &Cluster, status: GetClusterStatusResponse| {
            let embeddings = try_join_all((0..32).map(|_| encode(cluster, node, &model, true))).await?;
            assert!(embeddings.iter().all(|embedding| *embedding == expected), "node {node}");
            let models = node_status(cluster, &status, node)?.models;
            ensure!(
                models
                    .iter()
                    .any(|own| own.name == model.name && own.images_encoded > 0),
                "{models:?}"
            );
            Ok(())
        };
        cluster
            .wait_until(&format!("node {node} has run the model"), PATIENCE, has_encoded)
            .await?;
    }

    omma.delete_model("clip").await?;
    let is_freed = async |cluster: &Cluster, _| {
        for node in 0..=later {
            let files = stored(cluster, node, "files")?;
            let folders = stored(cluster, node, "folders")?;
            ensure!(
                (files.len(), folders.len()) == (other.files.len(), 1),
                "{files:?} {folders:?}"
            );
        }
        Ok(())
    };
    cluster.wait_until("the disks are freed", PATIENCE, is_freed).await?;
    let gone = encode(&cluster, 0, &model, false)
        .await
        .err()
        .context("the model is still loaded")?;
    Rejection::of(gone.downcast_ref().context("no status")?)?.is(Reason::ModelNotReady, "")?;
    encode(&cluster, later, &other, false).await.map(drop)
}

#[tokio::test(flavor = "multi_thread")]
async fn transfers_go_on_after_kills_and_a_missing_model_keeps_no_node_unready() -> Result<()> {
    let cluster = Cluster::start(ClusterOptions::named("models_kills")).await?;
    let omma = Omma::connect(cluster.address()?).await?;
    let large = vec![7; 40 << 20];
    let folder = copy_of("dinov2", &[("large", &large)])?;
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
    let is_receiving = |node: &usize| stored(&cluster, *node, "partial").is_ok_and(|files| !files.is_empty());

    // The node that has the first part dies, and the model is added without it.
    let first = (0..3).find(is_receiving).context("no node has the part")?;
    cluster.kill(first)?;
    let model = models::load(&omma, "large", folder.path()).await?;
    // It dies again while it copies the file from a peer.
    std::fs::remove_dir_all(cluster.data_folder(first)?.join("models"))?;
    cluster.restart(first)?;
    let begun = std::time::Instant::now();
    let is_large = |file: &PathBuf| file.metadata().is_ok_and(|file| file.len() > 1 << 20);
    let large_file = |node, folder| anyhow::Ok(stored(&cluster, node, folder)?.into_iter().find(is_large));
    while large_file(first, "partial")?.or(large_file(first, "files")?).is_none() {
        ensure!(begun.elapsed() < PATIENCE, "the node does not copy the file");
        tokio::time::sleep(Duration::from_millis(1)).await;
    }
    cluster.kill(first)?;
    // On a busy machine the kill may come too late.
    large_file(first, "files")?.map(std::fs::remove_file).transpose()?;

    // Now its peers have damaged copies only.
    let mut copies = Vec::new();
    for node in (0..3).filter(|node| *node != first) {
        copies.push(large_file(node, "files")?.context("a peer lacks the file")?);
    }
    copies.iter().try_for_each(|file| damage(file))?;
    cluster.restart(first)?;
    wait_for(&cluster, first, &model, |status| {
        !status.loaded && status.error.contains("cannot get its file")
    })
    .await?;
    wait_ready(&cluster, first).await?;
    std::fs::write(&copies[1], &large)?;
    wait_for(&cluster, first, &model, |status| status.loaded).await?;
    ensure!(!is_receiving(&first));
    ensure!(encode(&cluster, first, &model, false).await? == encode(&cluster, (first + 1) % 3, &model, false).await?);
    Ok(())
}
