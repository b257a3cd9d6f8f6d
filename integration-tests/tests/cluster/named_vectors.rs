//! Changes a collection's fields under load, including through a coordinator with stale metadata.

use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use anyhow::{Context, Result, ensure};
use bytes::Bytes;
use omma_client::Omma;
use omma_integration_tests::client::{Client, image_with_content, retrying};
use omma_integration_tests::cluster::{Cluster, ClusterOptions};
use omma_integration_tests::{images, models};
use omma_proto::v1::query::Target;
use omma_proto::v1::*;
use tonic::Code;

const TIMEOUT: Duration = Duration::from_secs(120);
const COLLECTION: &str = "c";

/// Starts a cluster with the tiny models "clip" (the default), "siglip" and "dinov2".
async fn start(options: ClusterOptions) -> Result<Cluster> {
    let cluster = Cluster::start(options.shard_flags(&["--model", &models::tiny("clip").to_string_lossy()])).await?;
    let omma = Omma::connect(cluster.address()?).await?;
    for name in ["siglip", "dinov2"] {
        models::load(&omma, name, &models::tiny(name)).await?;
    }
    Ok(cluster)
}

fn image_file(n: u64) -> Result<Bytes> {
    images::jpeg(&images::draw(n, 64, 48), 80)
}

async fn store(client: &Client, numbers: std::ops::Range<u64>) -> Result<()> {
    let images = numbers
        .map(|n| Ok(image_with_content(&n.to_string(), image_file(n)?)))
        .collect::<Result<_>>()?;
    client.store(COLLECTION, images, TIMEOUT).await.map(drop)
}

async fn search(client: &Client, target: Target, fields: &[&str]) -> Result<SearchResponse, tonic::Status> {
    let fields = fields
        .iter()
        .map(|name| WeightedField {
            name: (*name).into(),
            weight: None,
        })
        .collect();
    let query = Some(Query {
        target: Some(target),
        fields,
        ..Default::default()
    });
    Ok(client
        .searches()
        .search(SearchRequest {
            collection: COLLECTION.into(),
            query,
            ..Default::default()
        })
        .await?
        .into_inner())
}

async fn raft_terms(cluster: &Cluster) -> Result<Vec<u64>> {
    let status = cluster.status().await?;
    Ok(status.groups.iter().map(|group| group.term).collect())
}

#[tokio::test(flavor = "multi_thread")]
async fn no_request_fails_during_a_model_migration() -> Result<()> {
    // With a single group, the leader must send images to the other nodes for encoding.
    let cluster = start(ClusterOptions {
        coordinators: 2,
        groups: 1,
        ..ClusterOptions::named("named_vectors")
    })
    .await?;
    let admin = cluster.coordinator_client(0)?;
    let user = cluster.coordinator_client(1)?;
    let is_done = AtomicBool::new(false);
    admin.create(COLLECTION, None).await?;
    for first in [0, 200, 400] {
        store(&admin, first..first + 200).await?;
    }

    let change = async {
        for (previous, new) in [("clip", "dinov2"), ("dinov2", "siglip")] {
            let terms_before = raft_terms(&cluster).await?;
            let job = admin
                .wait_for_job(admin.add_model(COLLECTION, new, false).await?, TIMEOUT)
                .await?;
            ensure!(job.state() == JobState::Done, "{job:?}");
            // A deposed leader does not count a batch that its successor commits.
            let had_election = raft_terms(&cluster).await? != terms_before;
            ensure!(job.done_count >= 600 || had_election, "{job:?}");
            for image in admin.all_images(COLLECTION).await? {
                ensure!(image.embeddings.contains_key(new), "{} lacks {new}", image.id);
            }
            admin.drop_field(COLLECTION, previous).await?;
        }
        is_done.store(true, Ordering::Relaxed);
        anyhow::Ok(())
    };

    let load = async {
        let mut searched_fields = Vec::new();
        for n in 1_000.. {
            let was_done = is_done.load(Ordering::Relaxed);
            let id = n.to_string();
            let upsert_response = user
                .upsert(COLLECTION, vec![image_with_content(&id, image_file(n)?)])
                .await?;
            ensure!(upsert_response.results[0].error.is_none(), "{upsert_response:?}");
            search(&user, Target::ImageId(id.clone()), &[]).await?;
            let response = search(&user, Target::Image(image_file(n)?), &[]).await?;
            ensure!(
                response.hits[0].id == id && response.missing_counts.is_empty(),
                "an acknowledged image was not found: {response:?}"
            );
            searched_fields.extend(response.fields);
            if was_done && searched_fields.last().is_some_and(|last| last == "siglip") {
                break;
            }
        }
        Ok(searched_fields)
    };

    let ((), searched_fields) = tokio::try_join!(change, load)?;
    ensure!(searched_fields[0] == "clip", "{searched_fields:?}");

    // The fastest available node encodes each image, so only the total is predictable.
    let mut encoded = 0;
    for node in cluster.wait_converged(TIMEOUT).await?.nodes {
        let model = node
            .models
            .iter()
            .find(|model| model.name == "siglip")
            .context("a node lacks the model")?;
        ensure!(model.loaded, "{node:?}");
        encoded += model.images_encoded;
    }
    ensure!(encoded > 90, "{encoded}");
    Ok(())
}

#[tokio::test(flavor = "multi_thread")]
async fn a_background_field_reports_missing_values() -> Result<()> {
    let cluster = start(ClusterOptions::single("background_vector")).await?;
    let client = &cluster.client()?;
    client.create(COLLECTION, None).await?;
    store(client, 0..10).await?;
    let job_id = client.add_model(COLLECTION, "dinov2", true).await?;
    ensure!(client.wait_for_job(job_id, TIMEOUT).await?.state() == JobState::Waiting);
    client
        .jobs()
        .pause_job(PauseJobRequest {
            job_id,
            ..Default::default()
        })
        .await?;
    cluster.kill(0)?;
    cluster.restart(0)?;
    store(client, 10..13).await?;
    let pending_image = || Target::ImageId("12".into());
    let response = retrying("Search", TIMEOUT, || search(client, pending_image(), &[])).await?;
    ensure!(
        response.fields == ["dinov2"] && response.hits.len() == 10,
        "{response:?}"
    );
    ensure!(
        response.missing_counts == [("dinov2".to_owned(), 3)].into(),
        "{response:?}"
    );

    let response = search(client, Target::Text("a".into()), &[]).await?;
    ensure!(
        response.fields == ["clip"] && response.missing_counts.is_empty(),
        "a text query must use the model with a text encoder: {response:?}"
    );

    let response = search(client, Target::Image(image_file(3)?), &["clip", "dinov2"]).await?;
    ensure!(
        response.hits[0].id == "3" && response.hits[0].score > 0.999 && response.fields.len() == 2,
        "{response:?}"
    );
    ensure!(
        search(client, pending_image(), &["siglip"])
            .await
            .is_err_and(|status| status.code() == Code::NotFound)
    );
    client
        .jobs()
        .resume_job(ResumeJobRequest {
            job_id,
            ..Default::default()
        })
        .await?;
    let has_caught_up = async |_: &Cluster, _| {
        let job = client.wait_for_job(job_id, TIMEOUT).await?;
        ensure!(
            job.done_count == 13 && search(client, pending_image(), &[]).await?.missing_counts.is_empty(),
            "{job:?}"
        );
        Ok(())
    };
    cluster.wait_until("the job follows", TIMEOUT, has_caught_up).await
}

#[tokio::test(flavor = "multi_thread")]
async fn the_old_model_stays_the_default_until_images_without_thumbnails_are_uploaded_again() -> Result<()> {
    let cluster = start(ClusterOptions::single("no_thumbnails")).await?;
    let client = &cluster.client()?;
    let name = COLLECTION.to_owned();
    client
        .collections()
        .create_collection(CreateCollectionRequest {
            collection: name,
            without_thumbnails: true,
            ..Default::default()
        })
        .await?;
    store(client, 0..5).await?;
    let job_id = client.add_model(COLLECTION, "siglip", false).await?;
    let job = client.wait_for_job(job_id, TIMEOUT).await?;
    ensure!(
        (job.state(), job.skipped_count, job.remaining_count) == (JobState::Waiting, 5, 0),
        "{job:?}"
    );
    store(client, 0..4).await?;
    let ids_to_upload: Vec<_> = client
        .all_images(COLLECTION)
        .await?
        .into_iter()
        .filter(|i| i.needs_content)
        .map(|i| i.id)
        .collect();
    let searched_fields = async || anyhow::Ok(search(client, Target::ImageId("0".into()), &[]).await?.fields);
    ensure!(
        ids_to_upload == ["4"] && searched_fields().await? == ["clip"],
        "{ids_to_upload:?}"
    );
    store(client, 4..5).await?;
    let has_switched = async |_: &Cluster, _| {
        searched_fields()
            .await
            .and_then(|searched_fields| (searched_fields == ["siglip"]).then_some(()).context("not yet"))
    };
    cluster
        .wait_until("the new model is the default", TIMEOUT, has_switched)
        .await
}

#[tokio::test(flavor = "multi_thread")]
async fn an_unnamed_embedding_is_never_used_in_another_vector_space() -> Result<()> {
    let cluster = start(ClusterOptions::single("supplied_vector")).await?;
    let client = &cluster.client()?;
    client.create(COLLECTION, None).await?;
    store(client, 0..3).await?;
    let previous = client
        .get(COLLECTION, "1")
        .await?
        .and_then(|mut image| image.embeddings.remove("clip"))
        .context("no embedding")?;
    let vector_space = Some(VectorSpace {
        id: "mine".into(),
        dimension: previous.values.len() as u32,
    });

    let field = Some(Field {
        name: "own".into(),
        vector_space,
        ..Default::default()
    });
    client
        .collections()
        .add_field(AddFieldRequest {
            collection: COLLECTION.into(),
            field,
            ..Default::default()
        })
        .await?;
    let update = |id: &str| NewImage {
        id: id.into(),
        embeddings: [("own".into(), previous.clone())].into(),
        update_mask: vec!["own".into()],
        ..Default::default()
    };

    let results = client
        .upsert(COLLECTION, vec![update("2"), update("absent")])
        .await?
        .results;
    ensure!(
        results[0].error.is_none()
            && results[1]
                .error
                .as_ref()
                .is_some_and(|e| e.code == Code::NotFound as i32),
        "{results:?}"
    );
    client
        .wait_for_job(client.add_model(COLLECTION, "siglip", false).await?, TIMEOUT)
        .await?;
    let nearest = async |fields: &[&str]| {
        search(client, Target::Embedding(previous.clone()), fields)
            .await
            .map(|mut response| response.hits.remove(0).id)
    };
    ensure!(nearest(&[]).await? == "1" && nearest(&["own"]).await? == "2");
    client.drop_field(COLLECTION, "clip").await?;
    ensure!(
        nearest(&[])
            .await
            .is_err_and(|status| status.message().contains("must specify its field"))
    );
    Ok(())
}
