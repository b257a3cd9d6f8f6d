//! Nodes run models for each other. Their GPUs are simulated, and so are the `faults` of these.

mod faults;

use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use anyhow::{Context, Result, ensure};
use bytes::Bytes;
use futures::future::try_join_all;
use omma_integration_tests::client::{Client, image_with_content};
use omma_integration_tests::cluster::{Cluster, ClusterOptions};
use omma_integration_tests::storm::{encoder_faults, values};
use omma_integration_tests::vectors::seed;
use omma_integration_tests::{admin, models, pictures};
use omma_proto::v1::query::Target;
use omma_proto::v1::*;

const PATIENCE: Duration = Duration::from_secs(60);
const NAME: &str = "offloaded";
const PICTURES: usize = 12;
/// 32 pictures in so many milliseconds: more than ten times as many as a shard node's share of two cores.
const GPU: &str = "32";

/// A collection in which the image `N` has picture `N`, as the shard nodes have embedded it by themselves.
struct World {
    client: Client,
    pictures: Vec<Bytes>,
}

impl World {
    async fn new(cluster: &Cluster) -> Result<Self> {
        let pictures = (0..PICTURES as u64).map(|n| pictures::jpeg(&pictures::draw(n, 64, 64), 80));
        let world = Self {
            client: cluster.client()?,
            pictures: pictures.collect::<Result<_>>()?,
        };
        world.client.create(NAME, None).await?;
        world.put("", PICTURES).await.map(|()| world)
    }

    /// One call, which is not tried again.
    async fn put(&self, prefix: &str, count: usize) -> Result<()> {
        let image = |n: usize| NewImage {
            reencode: true,
            ..image_with_content(&format!("{prefix}{n}"), self.pictures[n % PICTURES].clone())
        };
        let results = self.client.put(NAME, (0..count).map(image).collect()).await?.results;
        results
            .into_iter()
            .try_for_each(|result| result.error.map_or(Ok(()), |error| anyhow::bail!("{error:?}")))
    }

    /// Two writers and a searcher work until `until` ends. No call may fail.
    async fn under_load<T>(&self, until: impl Future<Output = Result<T>>) -> Result<T> {
        let has_ended = AtomicBool::new(false);
        let rounds = || (0..).take_while(|_| !has_ended.load(Ordering::Relaxed));
        let write = async |writer: usize| {
            for round in rounds() {
                self.put(&format!("{writer}.{}-", round % 5), 48).await?;
            }
            anyhow::Ok(())
        };
        let search = async {
            for n in rounds().map(|round: usize| round % PICTURES) {
                let found = self
                    .client
                    .search(NAME, Target::Image(self.pictures[n].clone()), 1)
                    .await?;
                ensure!(found.hits.first().is_some_and(|hit| hit.score > 0.999), "{found:?}");
                tokio::time::sleep(Duration::from_millis(100)).await;
            }
            Ok(())
        };
        let ending = async { until.await.inspect(|_| has_ended.store(true, Ordering::Relaxed)) };
        Ok(tokio::try_join!(ending, try_join_all([write(0), write(1)]), search)?.0)
    }

    /// Checks that each image has the embedding of its picture.
    async fn check(&self) -> Result<()> {
        let images = self.client.all_images(NAME).await?;
        let embedding = |image: &Image| image.embeddings.values().next().cloned().unwrap_or_default().values;
        for image in &images {
            let picture = (image.id.rsplit('-').next().unwrap_or_default().parse::<usize>()? % PICTURES).to_string();
            let right = images
                .iter()
                .find(|other| other.id == picture)
                .context("no reference")?;
            let cosine = values::dot(&embedding(image), &embedding(right));
            ensure!(cosine > 0.9999, "{} has a cosine of {cosine}", image.id);
        }
        Ok(())
    }
}

/// The pictures that other nodes have embedded for the shard nodes.
async fn offloaded(cluster: &Cluster) -> Result<f64> {
    let mut sum = 0.0;
    for port in &cluster.admin_ports()[..cluster.nodes()] {
        let samples = admin::metrics(port).await?;
        sum += admin::sum(&samples, "omma_encoder_offloaded_total", &[("outcome", "done")]).unwrap_or_default();
    }
    Ok(sum)
}

/// The runs of models on the first encoder node, and on all shard nodes.
fn encoded(status: &GetClusterStatusResponse) -> (u64, u64) {
    let sum = |models: &[ModelStatus]| models.iter().map(|model| model.images_encoded).sum::<u64>();
    let of_encoder = status.encoder_nodes.first().map_or(0, |node| sum(&node.models));
    (of_encoder, status.nodes.iter().map(|node| sum(&node.models)).sum())
}

/// Waits until the encoder node has embedded so many further pictures. It counts from 0 after a restart.
async fn wait_for_work(cluster: &Cluster, pictures: u64) -> Result<GetClusterStatusResponse> {
    let least = std::cell::Cell::new(u64::MAX);
    let has_worked = async |_: &Cluster, status| {
        let now = encoded(&status).0;
        least.set(least.get().min(now));
        if now >= least.get() + pictures {
            Ok(status)
        } else {
            anyhow::bail!("it has embedded {now}")
        }
    };
    cluster.wait_until("the encoder node works", PATIENCE, has_worked).await
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "slow: embeds hundreds of images between faults"]
async fn a_fast_encoder_node_gets_work_and_may_vanish_at_any_moment() -> Result<()> {
    let cluster = Cluster::start(ClusterOptions {
        proxied: true,
        ..ClusterOptions::named("encoder_node")
    })
    .await?;
    let world = World::new(&cluster).await?;
    let encoder = cluster.start_encoder(0, GPU)?;
    let work = async {
        // Its share depends on what else the machine does, so `gpu_feed` measures that.
        wait_for_work(&cluster, 300).await?;
        let is_at_work = async || wait_for_work(&cluster, 50).await.map(drop);
        encoder_faults::run(&cluster, &encoder, seed("encoder_node"), 3, is_at_work).await?;
        is_at_work().await
    };
    world.under_load(work).await?;
    world.check().await
}

#[tokio::test(flavor = "multi_thread")]
async fn an_encoder_node_gets_all_models_from_a_secured_cluster() -> Result<()> {
    let options = ClusterOptions::single("encoder_models").secured();
    let cluster = Cluster::start(options.shard_flags(&["--model", &models::tiny("clip").to_string_lossy()])).await?;
    let encoder = cluster.start_encoder(0, "")?;
    let added = LoadModelRequest {
        model: "efficientnet-lite0-512".into(),
        ..Default::default()
    };
    let has_both = async |_: &Cluster, status: GetClusterStatusResponse| {
        cluster.client()?.models().load_model(added.clone()).await?;
        let node = status.encoder_nodes.first().context("none has joined")?;
        let is_running = |model: &&ModelStatus| model.device == "cpu" && model.images_per_second > 0.0;
        // The test picture is the first one.
        let tested = node
            .models
            .iter()
            .filter(is_running)
            .filter(|model| model.images_encoded > 0);
        ensure!(
            node.name == "encoder-0" && tested.count() == 2 && status.nodes.len() == 1,
            "{node:?}"
        );
        Ok(())
    };
    cluster.wait_until("it runs both models", PATIENCE, has_both).await?;

    let channel = cluster.secured()?.peer_channel("encoder", cluster.shard_address(0)?)?;
    let mut node = omma_proto::internal::v1::shard_service_client::ShardServiceClient::new(channel);
    let refused = node
        .get_images(omma_proto::internal::v1::GetImagesRequest::default())
        .await
        .map(drop);
    assert_eq!(
        refused.map_err(|status| status.code()),
        Err(tonic::Code::PermissionDenied)
    );

    encoder.terminate(PATIENCE)?;
    let has_left = async |_: &Cluster, status: GetClusterStatusResponse| {
        status.encoder_nodes.is_empty().then_some(()).context("it is listed")
    };
    cluster.wait_until("it has left", PATIENCE, has_left).await
}

#[tokio::test(flavor = "multi_thread")]
async fn one_shard_node_with_a_gpu_serves_the_others() -> Result<()> {
    let environment = vec![("OMMA_SIMULATED_GPU".to_owned(), GPU.to_owned())];
    let cluster = Cluster::start(ClusterOptions {
        environment,
        ..ClusterOptions::named("one_gpu")
    })
    .await?;
    let world = World::new(&cluster).await?;
    cluster.kill(0)?;
    cluster.shard_process(0)?.start_with(&["--device", "auto"])?;
    cluster.wait_converged(PATIENCE).await?;
    let before = offloaded(&cluster).await?;
    let does_most = async |_: &Cluster, status: GetClusterStatusResponse| {
        let encoders = status.nodes.iter().filter_map(|node| node.encoder.as_ref());
        let on_gpu: u64 = encoders
            .filter(|own| own.device == "cuda:0")
            .map(|own| own.images_encoded)
            .sum();
        ensure!(2 * on_gpu > encoded(&status).1, "{on_gpu} of {}", encoded(&status).1);
        (offloaded(&cluster).await? > before + 200.0)
            .then_some(())
            .context("few have come from others")
    };
    world
        .under_load(cluster.wait_until("the GPU does most of the work", PATIENCE, does_most))
        .await?;
    world.check().await
}
