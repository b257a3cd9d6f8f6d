//! Tests offloading inference to other nodes, with simulated GPUs.

mod detector;
mod faults;
mod throughput;

use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use anyhow::{Context, Result, ensure};
use bytes::Bytes;
use futures::future::try_join_all;
use omma_integration_tests::chaos::{encoder_faults, values};
use omma_integration_tests::client::{Client, image_with_content};
use omma_integration_tests::cluster::{Cluster, ClusterOptions};
use omma_integration_tests::vectors::seed;
use omma_integration_tests::{admin, images, models};
use omma_proto::v1::query::Target;
use omma_proto::v1::*;

const TIMEOUT: Duration = Duration::from_secs(60);
const COLLECTION: &str = "offloaded";
const FILE_COUNT: usize = 12;
/// The simulated GPU's latency in milliseconds, for a batch of any size. An image goes to the node that will finish it
/// first, so this must be well below the latency of the built-in model on the fastest CPU that runs these tests.
pub(crate) const SIMULATED_GPU: &str = "1";

/// A collection with reference embeddings: the image with the ID `N` contains file `N`, embedded without a remote
/// encoder.
struct Fixture {
    client: Client,
    files: Vec<Bytes>,
}

impl Fixture {
    async fn new(cluster: &Cluster) -> Result<Self> {
        let files = (0..FILE_COUNT as u64).map(|n| images::jpeg(&images::draw(n, 64, 64), 80));
        let fixture = Self {
            client: cluster.client()?,
            files: files.collect::<Result<_>>()?,
        };
        fixture.client.create(COLLECTION, None).await?;
        fixture.upsert("", FILE_COUNT).await?;
        Ok(fixture)
    }

    /// Upserts `count` images in one request, without retries.
    async fn upsert(&self, prefix: &str, count: usize) -> Result<()> {
        let image = |n: usize| NewImage {
            reencode: true,
            ..image_with_content(&format!("{prefix}{n}"), self.files[n % FILE_COUNT].clone())
        };
        let results = self
            .client
            .upsert(COLLECTION, (0..count).map(image).collect())
            .await?
            .results;
        for result in results {
            ensure!(result.error.is_none(), "{:?}", result.error);
        }
        Ok(())
    }

    /// Runs two writers and a searcher until `until` completes. No request may fail.
    async fn under_load<T>(&self, until: impl Future<Output = Result<T>>) -> Result<T> {
        let has_ended = AtomicBool::new(false);
        let rounds = || (0..).take_while(|_| !has_ended.load(Ordering::Relaxed));
        let write = async |writer: usize| {
            for round in rounds() {
                self.upsert(&format!("{writer}.{}-", round % 5), 48).await?;
            }
            anyhow::Ok(())
        };
        let search = async {
            for n in rounds().map(|round: usize| round % FILE_COUNT) {
                let response = self
                    .client
                    .search(COLLECTION, Target::Image(self.files[n].clone()), 1)
                    .await?;
                ensure!(
                    response.hits.first().is_some_and(|hit| hit.score > 0.999),
                    "{response:?}"
                );
                tokio::time::sleep(Duration::from_millis(100)).await;
            }
            Ok(())
        };

        let stop = async {
            let output = until.await?;
            has_ended.store(true, Ordering::Relaxed);
            anyhow::Ok(output)
        };
        Ok(tokio::try_join!(stop, try_join_all([write(0), write(1)]), search)?.0)
    }

    /// Checks that each image's embedding matches the reference embedding of its file.
    async fn check(&self) -> Result<()> {
        let images = self.client.all_images(COLLECTION).await?;
        let embedding = |image: &Image| image.embeddings.values().next().cloned().unwrap_or_default().values;
        for image in &images {
            let reference_id =
                (image.id.rsplit('-').next().unwrap_or_default().parse::<usize>()? % FILE_COUNT).to_string();
            let reference = images
                .iter()
                .find(|other| other.id == reference_id)
                .context("no reference")?;
            let cosine = values::dot(&embedding(image), &embedding(reference));
            ensure!(cosine > 0.9999, "{} has a cosine of {cosine}", image.id);
        }
        Ok(())
    }
}

/// Returns the number of images that the shard nodes have successfully offloaded.
async fn offloaded_count(cluster: &Cluster) -> Result<f64> {
    let mut sum = 0.0;
    for port in &cluster.admin_ports()[..cluster.nodes()] {
        let samples = admin::metrics(port).await?;
        sum += admin::sum(&samples, "omma_encoder_offloaded_total", &[("outcome", "done")]).unwrap_or_default();
    }
    Ok(sum)
}

/// Returns the numbers of images embedded by the first encoder node, and by all shard nodes together.
fn encoded_counts(status: &GetClusterStatusResponse) -> (u64, u64) {
    let sum = |models: &[ModelStatus]| models.iter().map(|model| model.images_encoded).sum::<u64>();
    let encoder_count = status.encoder_nodes.first().map_or(0, |node| sum(&node.models));
    (encoder_count, status.nodes.iter().map(|node| sum(&node.models)).sum())
}

/// Waits until the encoder node has embedded `image_count` more images. Its counter restarts from 0 when the node
/// restarts.
async fn wait_for_work(cluster: &Cluster, image_count: u64) -> Result<GetClusterStatusResponse> {
    let baseline = std::cell::Cell::new(u64::MAX);
    let has_worked = async |_: &Cluster, status| {
        let count = encoded_counts(&status).0;
        baseline.set(baseline.get().min(count));
        if count >= baseline.get() + image_count {
            Ok(status)
        } else {
            anyhow::bail!("it has embedded {count}")
        }
    };
    cluster.wait_until("the encoder node works", TIMEOUT, has_worked).await
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "slow: embeds hundreds of images between faults"]
async fn a_fast_encoder_node_gets_work_and_may_vanish_at_any_moment() -> Result<()> {
    let cluster = Cluster::start(ClusterOptions {
        proxied: true,
        ..ClusterOptions::named("encoder_node")
    })
    .await?;
    let fixture = Fixture::new(&cluster).await?;
    let encoder = cluster.start_encoder(0, SIMULATED_GPU)?;
    let work = async {
        // The encoder's share of the work depends on machine load, so only the nightly `throughput` tests measure it.
        wait_for_work(&cluster, 300).await?;
        let wait_until_active = async || wait_for_work(&cluster, 50).await.map(drop);
        encoder_faults::run(&cluster, &encoder, seed("encoder_node"), 3, wait_until_active).await?;
        wait_until_active().await
    };
    fixture.under_load(work).await?;
    fixture.check().await
}

#[tokio::test(flavor = "multi_thread")]
async fn an_encoder_node_gets_all_models_from_a_secured_cluster() -> Result<()> {
    let options = ClusterOptions::single("encoder_models").secured();
    let cluster = Cluster::start(options.shard_flags(&["--model", &models::tiny("clip").to_string_lossy()])).await?;
    let encoder = cluster.start_encoder(0, "")?;
    let load_request = LoadModelRequest {
        model: "efficientnet-lite0-512".into(),
        ..Default::default()
    };
    let has_both = async |_: &Cluster, status: GetClusterStatusResponse| {
        cluster.client()?.models().load_model(load_request.clone()).await?;
        let node = status.encoder_nodes.first().context("none has joined")?;
        let is_running = |model: &&ModelStatus| model.device == "cpu" && model.images_per_second > 0.0;
        // Each model first embeds a self-test image.
        let active_models = node
            .models
            .iter()
            .filter(is_running)
            .filter(|model| model.images_encoded > 0);
        ensure!(
            node.name == "encoder-0" && active_models.count() == 2 && status.nodes.len() == 1,
            "{node:?}"
        );
        Ok(())
    };
    cluster.wait_until("it runs both models", TIMEOUT, has_both).await?;

    let channel = cluster.secrets()?.peer_channel("encoder", cluster.shard_address(0)?)?;
    let mut node = omma_proto_internal::v1::shard_service_client::ShardServiceClient::new(channel);
    let result = node
        .get_images(omma_proto_internal::v1::GetImagesRequest::default())
        .await
        .map(drop);
    assert_eq!(
        result.map_err(|status| status.code()),
        Err(tonic::Code::PermissionDenied)
    );

    encoder.terminate(TIMEOUT)?;
    let has_left = async |_: &Cluster, status: GetClusterStatusResponse| {
        ensure!(status.encoder_nodes.is_empty(), "the encoder node is still listed");
        Ok(())
    };
    cluster.wait_until("it has left", TIMEOUT, has_left).await
}

#[tokio::test(flavor = "multi_thread")]
async fn one_shard_node_with_a_gpu_serves_the_others() -> Result<()> {
    let environment = vec![("OMMA_SIMULATED_GPU".to_owned(), SIMULATED_GPU.to_owned())];
    let cluster = Cluster::start(ClusterOptions {
        environment,
        ..ClusterOptions::named("one_gpu")
    })
    .await?;
    let fixture = Fixture::new(&cluster).await?;
    cluster.kill(0)?;
    cluster.shard_process(0)?.start_with(&["--device", "auto"])?;
    cluster.wait_converged(TIMEOUT).await?;

    let before = offloaded_count(&cluster).await?;
    let check_gpu_share = async |_: &Cluster, status: GetClusterStatusResponse| {
        let encoders = status.nodes.iter().filter_map(|node| node.encoder.as_ref());
        let on_gpu: u64 = encoders
            .filter(|encoder| encoder.device == "cuda:0")
            .map(|encoder| encoder.images_encoded)
            .sum();
        ensure!(
            2 * on_gpu > encoded_counts(&status).1,
            "{on_gpu} of {}",
            encoded_counts(&status).1
        );
        ensure!(
            offloaded_count(&cluster).await? > before + 200.0,
            "too few images were offloaded"
        );
        Ok(())
    };

    fixture
        .under_load(cluster.wait_until("the GPU does most of the work", TIMEOUT, check_gpu_share))
        .await?;
    fixture.check().await
}
