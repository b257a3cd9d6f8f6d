//! Tests undeleting and purging collections.

use std::time::Duration;

use anyhow::{Result, ensure};
use omma_cluster::plan;
use omma_common::error::Reason;
use omma_integration_tests::admin;
use omma_integration_tests::client::{Client, by_vector, ids, image_with_content, vector_image};
use omma_integration_tests::cluster::{Cluster, ClusterOptions};
use omma_integration_tests::convergence::image_count;
use omma_integration_tests::images::{draw, png};
use omma_integration_tests::rejection::Rejection;
use omma_integration_tests::replicas::search_replicas;
use omma_proto::v1::*;
use tonic::Status;

use crate::home::Home;
use crate::slots;

const TIMEOUT: Duration = Duration::from_secs(120);

/// Deletes a collection without purging it.
pub(crate) async fn delete(client: &Client, name: &str) -> Result<()> {
    let request = DeleteCollectionRequest {
        collection: name.into(),
        ..Default::default()
    };
    client.collections().delete_collection(request).await?;
    Ok(())
}

pub(crate) async fn undelete(client: &Client, name: &str, new_name: &str) -> Result<(), Status> {
    let request = UndeleteCollectionRequest {
        collection: name.into(),
        new_name: new_name.into(),
        ..Default::default()
    };
    client.collections().undelete_collection(request).await.map(drop)
}

/// Returns all images with their embeddings, but without their ETags, which resharding may change.
async fn read_images(client: &Client, name: &str) -> Result<Vec<Image>> {
    let mut images = client.all_images(name).await?;
    for image in &mut images {
        image.etag.clear();
    }
    images.sort_by(|a, b| a.id.cmp(&b.id));
    Ok(images)
}

fn numbered_images(count: u16) -> Vec<NewImage> {
    (0..count)
        .map(|n| vector_image(&n.to_string(), vec![10.0, n.into()]))
        .collect()
}

#[tokio::test(flavor = "multi_thread")]
async fn a_deleted_collection_survives_resharding_and_a_crash() -> Result<()> {
    let cluster = Cluster::start(ClusterOptions::single("undelete_resharding")).await?;
    let client = cluster.client()?;
    client.create("c", Some(2)).await?;
    let subscribe = CreateSubscriptionRequest {
        collection: "c".into(),
        subscription: "s".into(),
        embedding: Some(Embedding { values: vec![1.0, 1.0] }),
        min_score: Some(0.1),
        ..Default::default()
    };
    client.subscriptions().create_subscription(subscribe).await?;
    client.store("c", numbered_images(40), TIMEOUT).await?;
    let original_images = read_images(&client, "c").await?;

    delete(&client, "c").await?;
    slots::set_groups(&client, 2).await?;
    slots::shared(&cluster, 2).await?;
    cluster.kill(0)?;
    cluster.restart(0)?;
    client.create("c", Some(2)).await?;

    undelete(&client, "c", "old").await?;
    ensure!(read_images(&client, "old").await? == original_images);
    ensure!(ids(&client.search("old", by_vector(&[1.0, 0.0]), 3).await?) == ["0", "1", "2"]);
    ensure!(client.count("c").await? == 0);

    client
        .store("old", vec![vector_image("new", vec![1.0, 1.0])], TIMEOUT)
        .await?;
    let list = ListEventsRequest {
        collection: "old".into(),
        subscription: "s".into(),
        ..Default::default()
    };
    let events = client.subscriptions().list_events(list).await?.into_inner().events;
    ensure!(events.len() == 41, "{} events", events.len());
    Ok(())
}

#[tokio::test(flavor = "multi_thread")]
async fn a_raft_snapshot_includes_deleted_collections() -> Result<()> {
    const LAGGING_NODE: usize = 2;
    let options = ClusterOptions {
        groups: 1,
        ..ClusterOptions::named("undelete_snapshot")
    };
    let cluster = Cluster::start(options.shard_flags(&["--snapshot-every=4", "--keep-logs=0"])).await?;
    let client = cluster.client()?;
    let field_id = client.create("c", Some(2)).await?.fields[0].id;
    client.store("c", numbered_images(10), TIMEOUT).await?;
    cluster.wait_converged(TIMEOUT).await?;

    cluster.kill(LAGGING_NODE)?;
    client.store("c", numbered_images(20), TIMEOUT).await?;
    // This request is retried until the metadata group has a leader again.
    client.create("other", Some(2)).await?;
    let original_images = read_images(&client, "c").await?;
    delete(&client, "c").await?;
    // Push these changes out of the logs of both the metadata group and the shard group.
    for n in 0..16 {
        let name = format!("filler-{n}");
        client.create(&name, Some(2)).await?;
        client.store(&name, numbered_images(1), TIMEOUT).await?;
    }

    cluster.restart(LAGGING_NODE)?;
    cluster.wait_converged(TIMEOUT).await?;
    // A replica serves the new state before it removes the old one, and only then counts the snapshot.
    let has_both_snapshots = async |cluster: &Cluster, _| {
        let samples = admin::metrics(cluster.admin_ports()[LAGGING_NODE]).await?;
        let snapshot_count = admin::sum(&samples, "omma_snapshots_installed_total", &[]);
        ensure!(snapshot_count >= Some(2.0), "{snapshot_count:?} snapshots");
        Ok(())
    };
    cluster
        .wait_until("both snapshots are installed", TIMEOUT, has_both_snapshots)
        .await?;

    undelete(&client, "c", "").await?;
    ensure!(read_images(&client, "c").await? == original_images);
    cluster.wait_converged(TIMEOUT).await?;

    // Equal digests show that the node has the records. A search shows that it has also indexed them.
    let embedding = [1.0_f32, 0.0].map(f32::to_le_bytes).concat();
    let query = plan::single_retriever_query(plan::knn_retriever(field_id, embedding.into()), 99);
    let groups = search_replicas(&cluster, LAGGING_NODE, "c", &query).await?;
    ensure!(groups[0].hits.len() == original_images.len(), "{groups:?}");
    Ok(())
}

#[tokio::test(flavor = "multi_thread")]
async fn a_backfill_continues_after_an_undelete() -> Result<()> {
    let client = crate::write_and_search::client().await?;
    let name = "undeleted-backfill";
    client.create(name, None).await?;
    let add = AddFieldRequest {
        collection: name.into(),
        field: Some(Field {
            source: "sharpness".into(),
            background: true,
            ..Default::default()
        }),
        ..Default::default()
    };
    let job_id = client.collections().add_field(add).await?.into_inner().job_id;

    delete(&client, name).await?;
    Rejection::from_result(client.jobs().get_job(GetJobRequest { job_id }).await)?.check(Reason::JobNotFound, "")?;
    undelete(&client, name, "").await?;

    client
        .store(name, vec![image_with_content("a", png(&draw(1, 64, 64))?)], TIMEOUT)
        .await?;
    let is_computed = async |_: &Cluster, _| {
        let job = client.jobs().get_job(GetJobRequest { job_id }).await?.into_inner().job;
        ensure!(job.as_ref().is_some_and(|job| job.done_count > 0), "{job:?}");
        Ok(())
    };
    Cluster::shared()
        .await?
        .wait_until("the field is computed", TIMEOUT, is_computed)
        .await
}

#[tokio::test(flavor = "multi_thread")]
async fn another_coordinator_never_uses_a_deleted_collection() -> Result<()> {
    let cluster = Cluster::start(ClusterOptions {
        coordinators: 2,
        ..ClusterOptions::named("undelete_stale_map")
    })
    .await?;
    let admin = cluster.coordinator_client(0)?;
    let writer = cluster.coordinator_client(1)?;

    // The writer's coordinator polls once a second, so in most rounds it still has the previous collection.
    for round in 0..6 {
        admin.create("c", Some(2)).await?;
        if round % 2 == 0 {
            ensure!(writer.search("c", by_vector(&[1.0, 0.0]), 1).await?.hits.is_empty());
        }
        writer.store("c", numbered_images(10), TIMEOUT).await?;
        ensure!(
            admin.all_images("c").await?.len() == 10,
            "a write went to a deleted collection"
        );
        delete(&admin, "c").await?;
    }
    Rejection::from_result(writer.delete("c", &["0"]).await)?.check(Reason::CollectionNotFound, "")
}

#[tokio::test(flavor = "multi_thread")]
async fn a_retry_does_not_report_the_images_of_a_deleted_collection() -> Result<()> {
    let cluster = Cluster::start(ClusterOptions::single("undelete_retry")).await?;
    let client = cluster.client()?;
    let upsert = UpsertImagesRequest {
        collection: "c".into(),
        images: numbered_images(1),
        request_id: "upsert".into(),
    };
    let removal = DeleteImagesRequest {
        collection: "c".into(),
        ids: vec!["0".into()],
        request_id: "removal".into(),
        ..Default::default()
    };
    client.create("c", Some(2)).await?;
    client.images().upsert_images(upsert.clone()).await?;
    client.images().delete_images(removal.clone()).await?;

    delete(&client, "c").await?;
    client.create("c", Some(2)).await?;
    let rejection = match client.images().upsert_images(upsert).await {
        Ok(response) => Rejection::from_item(response.get_ref().results[0].error.as_ref())?,
        Err(status) => Rejection::from_status(&status)?,
    };
    rejection.check(Reason::InvalidArgument, "request_id")?;
    Rejection::from_result(client.images().delete_images(removal).await)?.check(Reason::InvalidArgument, "request_id")
}

#[tokio::test(flavor = "multi_thread")]
async fn a_collection_is_purged_when_its_retention_ends() -> Result<()> {
    let flags = ["--deleted-collection-retention=1s", "--max-collections=1"];
    let cluster = Cluster::start(ClusterOptions::single("undelete_retention").coordinator_flags(&flags)).await?;
    let client = cluster.client()?;
    client.create("c", Some(2)).await?;
    client.store("c", numbered_images(10), TIMEOUT).await?;
    delete(&client, "c").await?;

    let is_freed = async |_: &Cluster, status| {
        ensure!(image_count(&status) == 0, "the images are still stored");
        client.create("d", Some(2)).await
    };
    cluster
        .wait_until("the images and the quota are freed", TIMEOUT, is_freed)
        .await?;
    Rejection::from_result(undelete(&client, "c", "").await)?.check(Reason::DeletedCollectionNotFound, "")
}

#[tokio::test(flavor = "multi_thread")]
async fn the_commands_never_guess_which_collection_is_meant() -> Result<()> {
    let home = Home::start("undelete").await?;
    for _ in 0..2 {
        home.expect_success("collection create -c shop", "")?;
        home.expect_success("collection delete -c shop --yes", "omma collection undelete -c shop")?;
    }
    home.expect_success("collection create -c shop", "")?;
    let deleted = home.json("collection list --deleted")?;
    let undelete_first = format!("collection undelete -c shop --uid {}", deleted["collections"][0]["uid"]);

    home.expect_failure("collection purge -c shop --yes", "several deleted collections")?;
    home.expect_failure(&undelete_first, "--as NAME")?;
    home.expect_success(&format!("{undelete_first} --as old"), "Recovered the collection old")?;
    home.expect_failure("collection purge -c shop", "--yes")?;
    home.expect_success("collection purge -c shop --yes", "Purged")?;
    home.expect_failure("collection purge -c shop --yes", "no deleted collection")?;
    home.expect_success("collection delete -c shop --purge --yes", "permanently")?;
    home.expect_success("collection list --deleted", "no deleted collections")?;
    Ok(())
}

#[tokio::test(flavor = "multi_thread")]
async fn indexing_continues_under_a_new_name() -> Result<()> {
    let home = Home::start("undelete-index").await?;
    let path = |name: &str| home.folder.join("pictures").join(name);
    home.expect_success("index pictures -c shop", "")?;
    home.expect_success("collection delete -c shop --yes", "")?;
    home.expect_success("collection undelete -c shop --as old", "")?;

    // The name is reused for a copy of one file. That image does not belong to the first folder.
    std::fs::create_dir(home.folder.join("other"))?;
    std::fs::rename(path("0.jpg"), home.folder.join("other/0.jpg"))?;
    home.expect_success("index other -c shop", "")?;
    std::fs::rename(path("1.jpg"), path("renamed.jpg"))?;

    home.expect_success("index pictures -c old --prune", "")?;
    let images = home.json("list -c old")?.to_string();
    for (id, is_expected) in [
        ("0.jpg", false),
        ("1.jpg", false),
        ("2.jpg", true),
        ("renamed.jpg", true),
    ] {
        ensure!(images.contains(&format!("{id:?}")) == is_expected, "{id}: {images}");
    }
    home.expect_success("index pictures -c shop --prune", "")?;
    home.expect_success("list -c shop --json", "\"0.jpg\"")?;
    Ok(())
}
