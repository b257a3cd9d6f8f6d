//! Tests that deleted data leaves the disks, by searching the bytes of all data folders and backups.

use std::path::{Path, PathBuf};
use std::time::{Duration, Instant};

use anyhow::{Context, Result, ensure};
use omma_integration_tests::client::{by_vector, ids, image_with_content, retrying, vector_image};
use omma_integration_tests::cluster::{Cluster, ClusterOptions};
use omma_integration_tests::images::{jpeg, scene};
use omma_integration_tests::vectors::{generator, seed, unit_vector};
use omma_proto::v1::attribute_value::Kind;
use omma_proto::v1::{
    AttributeValue, EraseDeletedDataRequest, GetClusterStatusResponse, GetErasureRequest, GetImageRequest, NewImage,
};
use omma_test_support::files_containing;
use serde_json::json;

use crate::backup::Backups;

const TIMEOUT: Duration = Duration::from_secs(300);
const SECRET_ID: &str = "zq7-vexlund/passport.jpg";
const SECRET_ATTRIBUTE: &str = "home_of_zq7";
const SECRET_VALUE: &str = "zq7.vexlund@example.org";
const DIMENSION: usize = 16;

/// Byte strings that occur only in the data of one image.
struct Traces(Vec<Vec<u8>>);

impl Traces {
    fn of_text() -> Self {
        Self([SECRET_ID, SECRET_ATTRIBUTE, SECRET_VALUE].map(Vec::from).into())
    }

    /// Fails unless `folder` has each of the traces. Otherwise their absence would prove nothing.
    fn check_present(&self, folder: &Path) -> Result<()> {
        let missing = self
            .0
            .iter()
            .position(|trace| files_containing(folder, &[trace]).is_empty());
        ensure!(missing.is_none(), "{} lacks trace {missing:?}", folder.display());
        Ok(())
    }

    fn check_absent(&self, folder: &Path) -> Result<()> {
        let files = files_containing(folder, &self.0);
        ensure!(files.is_empty(), "traces of the deleted image are in {files:?}");
        Ok(())
    }
}

fn with_secret(mut image: NewImage) -> NewImage {
    let kind = Some(Kind::StringValue(SECRET_VALUE.to_owned()));
    image
        .attributes
        .insert(SECRET_ATTRIBUTE.to_owned(), AttributeValue { kind });
    image
}

/// Stores a few photos in a new collection. Returns the traces of the one with [`SECRET_ID`].
async fn store_photos(cluster: &Cluster, collection: &str) -> Result<Traces> {
    let client = cluster.client()?;
    client.create(collection, None).await?;
    let photo = |id: &str, seed| Ok::<_, anyhow::Error>(image_with_content(id, jpeg(&scene(seed), 90)?));
    let photos = vec![photo("a", 1)?, photo("b", 2)?, with_secret(photo(SECRET_ID, 3)?)];
    client.store(collection, photos, TIMEOUT).await?;

    let request = GetImageRequest {
        collection: collection.to_owned(),
        id: SECRET_ID.to_owned(),
        include_thumbnail: true,
        ..Default::default()
    };
    let image = client.images().get_image(request).await?.into_inner().image;
    let image = image.context("no image")?;
    let mut traces = Traces::of_text();
    traces
        .0
        .push(image.thumbnail[image.thumbnail.len() / 2..][..48].to_vec());
    traces.0.push(image.content_digest);
    Ok(traces)
}

/// Returns the last bytes of an embedding as the store holds it.
fn stored_form(embedding: &[f32]) -> Vec<u8> {
    let value = omma_cluster::embeddings::Embeddings::from(embedding.to_vec()).to_value();
    value[value.len() - 16..].to_vec()
}

async fn wait_until_erased(folder: &Path, traces: &Traces) -> Result<()> {
    let started = Instant::now();
    loop {
        let result = traces.check_absent(folder);
        if result.is_ok() || started.elapsed() > TIMEOUT {
            return result;
        }
        tokio::time::sleep(Duration::from_secs(1)).await;
    }
}

fn checkpoints(cluster: &Cluster, node: usize) -> Result<PathBuf> {
    Ok(cluster.data_folder(node)?.join("state/checkpoints"))
}

#[tokio::test(flavor = "multi_thread")]
async fn an_erased_image_is_in_no_data_folder_and_no_pruned_backup_even_if_a_node_was_down() -> Result<()> {
    let options = ClusterOptions {
        groups: 1,
        ..ClusterOptions::named("erasure_on_demand")
    };
    // The embeddings end up in sealed segments. Exact searches spare the nodes the time to calibrate them.
    let flags = ["--ivf-threshold=1000", "--exact-search-below=5000"];
    let cluster = Cluster::start(options.shard_flags(&flags)).await?;
    let client = cluster.client()?;
    let folder = tempfile::tempdir()?;
    let cli = Backups::in_folder(folder.path());
    let location = cli.location("backups")?;
    let back_up = ["backup", "--all", "--to", &location, "--keep", "1"];

    // One collection has thumbnails, and the other is large enough for checkpoints.
    let mut traces = store_photos(&cluster, "photos").await?;
    let rng = &mut generator(seed("erasure"), 0);
    let embeddings: Vec<_> = (0..2_560).map(|_| unit_vector(rng, DIMENSION)).collect();
    let mut images: Vec<_> = (0..)
        .zip(&embeddings)
        .map(|(i, embedding)| vector_image(&format!("{i}"), embedding.clone()))
        .collect();
    images[0] = with_secret(vector_image(SECRET_ID, embeddings[0].clone()));
    client.create("vectors", Some(DIMENSION as u32)).await?;
    for batch in images.chunks(256) {
        client.store("vectors", batch.to_vec(), TIMEOUT).await?;
    }
    let stored = client.get("vectors", SECRET_ID).await?.context("no image")?;
    let stored_embedding = stored.embeddings.values().next().context("no embedding")?;
    traces.0.push(stored_form(&stored_embedding.values));

    cli.expect_success(&cluster, &back_up).await?;
    let are_traces_everywhere = async |cluster: &Cluster, _| {
        for node in 0..3 {
            Traces::of_text().check_present(&checkpoints(cluster, node)?)?;
        }
        Ok(())
    };
    cluster
        .wait_until("there are checkpoints", TIMEOUT, are_traces_everywhere)
        .await?;
    traces.check_present(cluster.data_folder(2)?)?;
    Traces::of_text().check_present(&cli.folder("backups"))?;

    cluster.kill(2)?;
    retrying("DeleteImages", TIMEOUT, || client.delete("photos", &[SECRET_ID])).await?;
    // The filter contains the secret too, and goes through the log of the metadata group.
    let filter = format!("{SECRET_ATTRIBUTE} = '{SECRET_VALUE}'");
    cli.expect_success(&cluster, &["delete", "-c", "vectors", "--where", &filter])
        .await?;
    cli.expect_failure(&cluster, &["erase-deleted"], cluster.shard_address(2)?)
        .await?;
    traces.check_absent(cluster.data_folder(0)?)?;
    traces.check_absent(cluster.data_folder(1)?)?;

    cluster.restart(2)?;
    wait_until_erased(cluster.data_folder(2)?, &traces).await?;
    let report = cli.expect_success(&cluster, &["erase-deleted"]).await?;
    ensure!(report["node_count"] == 3, "{report}");
    cli.expect_success(&cluster, &back_up).await?;
    traces.check_absent(&cli.folder("backups"))?;

    // Everything else survives a crash, although the logs and journals are gone.
    cluster.kill_all()?;
    for node in 0..3 {
        cluster.restart(node)?;
    }
    cluster.wait_converged(TIMEOUT).await?;
    ensure!(client.count("photos").await? == 2 && client.count("vectors").await? == 2_559);
    let response = client.search("vectors", by_vector(&embeddings[1]), 1).await?;
    ensure!(ids(&response) == ["1"], "{response:?}");
    for node in 0..3 {
        traces.check_absent(cluster.data_folder(node)?)?;
    }
    cli.expect_success(&cluster, &["backup", "verify", &location]).await?;
    Ok(())
}

#[tokio::test(flavor = "multi_thread")]
async fn nodes_that_join_during_an_erasure_keep_no_deleted_data() -> Result<()> {
    let options = ClusterOptions {
        groups: 1,
        ..ClusterOptions::named("erasure_joining")
    };
    let mut cluster = Cluster::start(options).await?;
    let client = cluster.client()?;
    let traces = store_photos(&cluster, "photos").await?;
    client.delete("photos", &[SECRET_ID]).await?;
    cluster.wait_converged(TIMEOUT).await?;
    traces.check_present(cluster.data_folder(2)?)?;

    // The erasure stays due on this node, which could be elected when it returns.
    cluster.kill(2)?;
    let start = || async {
        client
            .cluster()
            .erase_deleted_data(EraseDeletedDataRequest::default())
            .await
    };
    let erasure_id = retrying("EraseDeletedData", TIMEOUT, start).await?.get_ref().erasure_id;
    let new_nodes = [cluster.add_node()?, cluster.add_read_replica()?];
    let have_erased = async |cluster: &Cluster, _| {
        for node in new_nodes {
            ensure!(cluster.shard_process(node)?.log()?.contains("erased deleted data"));
        }
        Ok(())
    };
    cluster.wait_until("they have erased", TIMEOUT, have_erased).await?;

    cluster.restart(2)?;
    let is_done = async |cluster: &Cluster, _| {
        let request = GetErasureRequest { erasure_id };
        let erasure = cluster.client()?.cluster().get_erasure(request).await?.into_inner();
        ensure!(erasure.done && erasure.nodes.len() == 5, "{erasure:?}");
        Ok(())
    };
    cluster.wait_until("the erasure is done", TIMEOUT, is_done).await?;
    (0..5).try_for_each(|node| traces.check_absent(cluster.data_folder(node)?))
}

/// Their nodes may have completed an erasure that the leader has not, and would then keep that data.
#[tokio::test(flavor = "multi_thread")]
async fn new_replicas_receive_no_deleted_data() -> Result<()> {
    let mut cluster = Cluster::start(ClusterOptions::single("erasure_new_replicas")).await?;
    let folder = tempfile::tempdir()?;
    let cli = Backups::in_folder(folder.path());
    let traces = store_photos(&cluster, "photos").await?;
    let filter = format!("{SECRET_ATTRIBUTE} = '{SECRET_VALUE}'");
    cli.expect_success(&cluster, &["delete", "-c", "photos", "--where", &filter])
        .await?;

    let new_nodes = [cluster.add_node()?, cluster.add_read_replica()?];
    cluster.wait_for_read_replicas(1, TIMEOUT).await?;
    let has_joined = async |_: &Cluster, status: GetClusterStatusResponse| {
        ensure!(status.nodes.len() == 2, "{status:?}");
        Ok(())
    };
    cluster.wait_until("the node has joined", TIMEOUT, has_joined).await?;
    cli.expect_success(&cluster, &["cluster", "replication", "2"]).await?;

    let kept_image = cluster.client()?.get("photos", "a").await?.context("no image")?;
    let kept = Traces(vec![kept_image.content_digest]);
    traces.check_present(cluster.data_folder(0)?)?;
    for node in new_nodes {
        kept.check_present(cluster.data_folder(node)?)?;
        traces.check_absent(cluster.data_folder(node)?)?;
    }
    Ok(())
}

#[tokio::test(flavor = "multi_thread")]
async fn a_purge_erases_the_collection_but_a_deletion_keeps_it() -> Result<()> {
    let cluster = Cluster::start(ClusterOptions::single("erasure_purge")).await?;
    let cli = Backups::in_folder(Path::new(""));
    let folder = cluster.data_folder(0)?;
    let traces = store_photos(&cluster, "photos").await?;

    cli.expect_success(&cluster, &["collection", "delete", "-c", "photos", "--yes"])
        .await?;
    let report = cli.expect_success(&cluster, &["erase-deleted"]).await?;
    ensure!(report["retained_collections"][0] == "photos", "{report}");
    traces.check_present(folder)?;

    cli.expect_success(&cluster, &["collection", "purge", "-c", "photos", "--yes"])
        .await?;
    wait_until_erased(folder, &traces).await
}

#[tokio::test(flavor = "multi_thread")]
async fn an_idle_server_erases_deleted_images_and_removed_attributes_on_its_own() -> Result<()> {
    let options = ClusterOptions::single("erasure_idle").shard_flags(&["--erasure-interval=4"]);
    let cluster = Cluster::start(options).await?;
    let cli = Backups::in_folder(Path::new(""));
    let folder = cluster.data_folder(0)?;
    let traces = store_photos(&cluster, "photos").await?;
    // After this, the replica counts as erased, and only a removal makes the node rewrite it.
    cli.expect_success(&cluster, &["erase-deleted"]).await?;
    traces.check_present(folder)?;

    let remove = ["update", "-c", "photos", SECRET_ID, "--remove", SECRET_ATTRIBUTE];
    cli.expect_success(&cluster, &remove).await?;
    wait_until_erased(folder, &Traces(vec![SECRET_VALUE.into()])).await?;

    cluster.client()?.delete("photos", &[SECRET_ID]).await?;
    wait_until_erased(folder, &traces).await
}

#[tokio::test(flavor = "multi_thread")]
async fn an_erasure_names_the_subscriptions_that_were_created_from_deleted_images() -> Result<()> {
    let cluster = Cluster::start(ClusterOptions::single("erasure_subscriptions")).await?;
    let cli = Backups::in_folder(Path::new(""));
    let client = cluster.client()?;
    for collection in ["other", "photos"] {
        client.create(collection, Some(2)).await?;
        let images = ["a", "b"].map(|id| vector_image(id, vec![1.0, 0.0]));
        client.store(collection, images.into(), TIMEOUT).await?;
        for query in [
            &["of-a", "--id=a", "--min-score=0.5"][..],
            &["of-b", "--id=b", "--min-score=0.5"],
            &["of-b-too", "--id=b", "--min-score=0.5"],
            &["filter", "--where=n = 1"],
        ] {
            let create = [&["subscription", "create", "-c", collection], query].concat();
            cli.expect_success(&cluster, &create).await?;
        }
    }

    client.delete("photos", &["b"]).await?;
    let report = cli.expect_success(&cluster, &["erase-deleted"]).await?;
    let expected = json!({ "photos": ["of-b", "of-b-too"] });
    ensure!(report["retained_subscriptions"] == expected, "{report}");
    Ok(())
}
