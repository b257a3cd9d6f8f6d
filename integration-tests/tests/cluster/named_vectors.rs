//! A collection's fields change while it answers, also through a coordinator that has not heard of the change yet.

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

const PATIENCE: Duration = Duration::from_secs(120);
const NAME: &str = "c";

/// A cluster whose default model is the tiny "clip", and which has the tiny "siglip" and "dinov2".
async fn start(options: ClusterOptions) -> Result<Cluster> {
    let cluster = Cluster::start(options.shard_flags(&["--model", &models::tiny("clip").to_string_lossy()])).await?;
    let omma = Omma::connect(cluster.address()?).await?;
    for name in ["siglip", "dinov2"] {
        models::load(&omma, name, &models::tiny(name)).await?;
    }
    Ok(cluster)
}

fn picture(n: u64) -> Result<Bytes> {
    images::jpeg(&images::draw(n, 64, 48), 80)
}

async fn store(client: &Client, numbers: std::ops::Range<u64>) -> Result<()> {
    let images = numbers
        .map(|n| Ok(image_with_content(&n.to_string(), picture(n)?)))
        .collect::<Result<_>>()?;
    client.store(NAME, images, PATIENCE).await.map(drop)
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
            collection: NAME.into(),
            query,
            ..Default::default()
        })
        .await?
        .into_inner())
}

#[tokio::test(flavor = "multi_thread")]
async fn no_request_fails_while_a_model_takes_over_and_all_nodes_share_the_work() -> Result<()> {
    // One group: its leader must hand pictures to the other nodes.
    let cluster = start(ClusterOptions {
        coordinators: 2,
        groups: 1,
        ..ClusterOptions::named("named_vectors")
    })
    .await?;
    let admin = cluster.client_of(0)?;
    let user = cluster.client_of(1)?;
    let is_done = AtomicBool::new(false);
    admin.create(NAME, None).await?;
    for first in [0, 200, 400] {
        store(&admin, first..first + 200).await?;
    }
    let change = async {
        for (old, new) in [("clip", "dinov2"), ("dinov2", "siglip")] {
            let job = admin
                .wait_for_job(admin.add_model(NAME, new, false).await?, PATIENCE)
                .await?;
            ensure!(job.state() == JobState::Done && job.done_count >= 600, "{job:?}");
            admin.drop_field(NAME, old).await?;
        }
        is_done.store(true, Ordering::Relaxed);
        anyhow::Ok(())
    };
    let load = async {
        let mut used = Vec::new();
        for n in 1_000.. {
            let was_done = is_done.load(Ordering::Relaxed);
            let id = n.to_string();
            let put = user.put(NAME, vec![image_with_content(&id, picture(n)?)]).await?;
            ensure!(put.results[0].error.is_none(), "{put:?}");
            search(&user, Target::ImageId(id.clone()), &[]).await?;
            let found = search(&user, Target::Image(picture(n)?), &[]).await?;
            ensure!(
                found.hits[0].id == id && found.missing_counts.is_empty(),
                "stored means found: {found:?}"
            );
            used.extend(found.fields);
            if was_done && used.last().is_some_and(|last| last == "siglip") {
                break;
            }
        }
        Ok(used)
    };
    let ((), used) = tokio::try_join!(change, load)?;
    ensure!(used[0] == "clip", "{used:?}");
    // Whoever is fastest runs the model, so only the sum is certain.
    let mut encoded = 0;
    for node in cluster.wait_converged(PATIENCE).await?.nodes {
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
async fn a_vector_in_the_background_says_what_it_has_not_seen() -> Result<()> {
    let cluster = start(ClusterOptions::single("background_vector")).await?;
    let client = &cluster.client()?;
    client.create(NAME, None).await?;
    store(client, 0..10).await?;
    let job_id = client.add_model(NAME, "dinov2", true).await?;
    ensure!(client.wait_for_job(job_id, PATIENCE).await?.state() == JobState::Waiting);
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
    let unseen = || Target::ImageId("12".into());
    let found = retrying("Search", PATIENCE, || search(client, unseen(), &[])).await?;
    ensure!(found.fields == ["dinov2"] && found.hits.len() == 10, "{found:?}");
    ensure!(found.missing_counts == [("dinov2".to_owned(), 3)].into(), "{found:?}");
    let found = search(client, Target::Text("a".into()), &[]).await?;
    ensure!(
        found.fields == ["clip"] && found.missing_counts.is_empty(),
        "words go to the model that takes them: {found:?}"
    );
    let found = search(client, Target::Image(picture(3)?), &["clip", "dinov2"]).await?;
    ensure!(
        found.hits[0].id == "3" && found.hits[0].score > 0.999 && found.fields.len() == 2,
        "{found:?}"
    );
    ensure!(
        search(client, unseen(), &["siglip"])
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
        let job = client.wait_for_job(job_id, PATIENCE).await?;
        ensure!(
            job.done_count == 13 && search(client, unseen(), &[]).await?.missing_counts.is_empty(),
            "{job:?}"
        );
        Ok(())
    };
    cluster.wait_until("the job follows", PATIENCE, has_caught_up).await
}

#[tokio::test(flavor = "multi_thread")]
async fn the_old_model_answers_until_the_pictures_without_thumbnails_are_back() -> Result<()> {
    let cluster = start(ClusterOptions::single("no_thumbnails")).await?;
    let client = &cluster.client()?;
    let name = NAME.to_owned();
    client
        .collections()
        .create_collection(CreateCollectionRequest {
            collection: name,
            without_thumbnails: true,
            ..Default::default()
        })
        .await?;
    store(client, 0..5).await?;
    let job_id = client.add_model(NAME, "siglip", false).await?;
    let job = client.wait_for_job(job_id, PATIENCE).await?;
    ensure!(
        (job.state(), job.skipped_count, job.remaining_count) == (JobState::Waiting, 5, 0),
        "{job:?}"
    );
    store(client, 0..4).await?;
    let needed: Vec<_> = client
        .all_images(NAME)
        .await?
        .into_iter()
        .filter(|i| i.needs_content)
        .map(|i| i.id)
        .collect();
    let used = async || anyhow::Ok(search(client, Target::ImageId("0".into()), &[]).await?.fields);
    ensure!(needed == ["4"] && used().await? == ["clip"], "{needed:?}");
    store(client, 4..5).await?;
    let has_switched = async |_: &Cluster, _| {
        used()
            .await
            .and_then(|used| (used == ["siglip"]).then_some(()).context("not yet"))
    };
    cluster
        .wait_until("the new model is the default", PATIENCE, has_switched)
        .await
}

#[tokio::test(flavor = "multi_thread")]
async fn an_embedding_without_a_name_never_lands_in_another_space() -> Result<()> {
    let cluster = start(ClusterOptions::single("supplied_vector")).await?;
    let client = &cluster.client()?;
    client.create(NAME, None).await?;
    store(client, 0..3).await?;
    let old = client
        .get(NAME, "1")
        .await?
        .and_then(|mut image| image.embeddings.remove("clip"))
        .context("no embedding")?;
    let vector_space = Some(VectorSpace {
        id: "mine".into(),
        dimension: old.values.len() as u32,
    });
    let field = Some(Field {
        name: "own".into(),
        vector_space,
        ..Default::default()
    });
    client
        .collections()
        .add_field(AddFieldRequest {
            collection: NAME.into(),
            field,
            ..Default::default()
        })
        .await?;
    let update = |id: &str| NewImage {
        id: id.into(),
        embeddings: [("own".into(), old.clone())].into(),
        update_mask: vec!["own".into()],
        ..Default::default()
    };
    let results = client.put(NAME, vec![update("2"), update("absent")]).await?.results;
    ensure!(
        results[0].error.is_none()
            && results[1]
                .error
                .as_ref()
                .is_some_and(|e| e.code == Code::NotFound as i32),
        "{results:?}"
    );
    client
        .wait_for_job(client.add_model(NAME, "siglip", false).await?, PATIENCE)
        .await?;
    let nearest = async |fields: &[&str]| {
        search(client, Target::Embedding(old.clone()), fields)
            .await
            .map(|mut found| found.hits.remove(0).id)
    };
    ensure!(nearest(&[]).await? == "1" && nearest(&["own"]).await? == "2");
    client.drop_field(NAME, "clip").await?;
    ensure!(
        nearest(&[])
            .await
            .is_err_and(|status| status.message().contains("must name its field"))
    );
    Ok(())
}
