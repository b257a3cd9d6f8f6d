//! Measures the utilization of a simulated GPU, and how much inference is offloaded to an encoder node.
//!
//! Unlike the benchmarks in `tests/nightly`, these need a development build, because a release cannot simulate a GPU.

use std::time::{Duration, Instant};

use anyhow::{Result, ensure};
use futures::{StreamExt, TryStreamExt, stream};
use omma_client::Omma;
use omma_integration_tests::client::image_with_content;
use omma_integration_tests::cluster::{Cluster, ClusterOptions};
use omma_integration_tests::images::{draw, jpeg};
use omma_integration_tests::{admin, note};

const MODEL: &str = "efficientnet-lite0-512";
const TIMEOUT: Duration = Duration::from_secs(300);
/// The built-in model runs twice on each image: on its center crop, and on the whole image.
const VIEWS_PER_IMAGE: f64 = 2.0;
const VIEWS_PER_BATCH: f64 = 32.0;
/// The time that the simulated GPU needs for a batch in the utilization test, which gives 500 views per second.
const BATCH_TIME: Duration = Duration::from_millis(64);
const MIN_UTILIZATION: f64 = 0.9;
/// The simulated GPU's throughput in the offloading test, as a multiple of the measured throughput of all shard nodes.
/// The GPU's share of the work follows from this ratio, so a fixed speed would make the share depend on the machine.
const GPU_SPEEDUP: f64 = 5.0;

/// Stores `count` images, with 8 concurrent requests.
async fn ingest(cluster: &Cluster, collection: &str, count: usize) -> Result<()> {
    let client = cluster.client()?;
    let content = jpeg(&draw(1, 256, 256), 80)?;
    client.create(collection, None).await?;
    let batch = |first: usize| {
        (first..first + 32)
            .map(|n| image_with_content(&n.to_string(), content.clone()))
            .collect()
    };
    let requests = (0..count)
        .step_by(32)
        .map(|first| client.store(collection, batch(first), TIMEOUT));
    stream::iter(requests)
        .buffer_unordered(8)
        .map_ok(drop)
        .try_collect()
        .await
}

async fn sum_metric(ports: &[&str], name: &str, labels: &[(&str, &str)]) -> Result<f64> {
    let mut sum = 0.0;
    for port in ports {
        sum += admin::sum(&admin::metrics(port).await?, name, labels).unwrap_or_default();
    }
    Ok(sum)
}

/// Runs `work`, and returns the fraction of the time in which the node's GPU was busy.
async fn measure_utilization(cluster: &Cluster, name: &str, work: impl Future<Output = Result<()>>) -> Result<f64> {
    let counters = async || anyhow::Ok(cluster.status().await?.nodes.remove(0).encoder.unwrap_or_default());
    let before = counters().await?;
    let start = Instant::now();
    work.await?;
    let after = counters().await?;
    let seconds = start.elapsed().as_secs_f64();
    ensure!(after.device != "cpu", "the node does not use the simulated GPU");

    let batches = (after.batches - before.batches) as f64;
    let images = (after.images_encoded - before.images_encoded) as f64;
    let views = VIEWS_PER_IMAGE * images;
    let utilization = batches * BATCH_TIME.as_secs_f64() / seconds;
    note!(
        "{name}: busy {utilization:.2}, {:.0} views per second, {:.1} in a batch",
        views / seconds,
        views / batches
    );
    Ok(utilization)
}

#[tokio::test]
#[ignore = "nightly: benchmark of encoder throughput"]
async fn nightly_ingest_and_backfill_saturate_the_gpu() -> Result<()> {
    let environment = vec![("OMMA_SIMULATED_GPU".to_owned(), BATCH_TIME.as_millis().to_string())];
    let options = ClusterOptions {
        environment,
        ..ClusterOptions::single("gpu_utilization")
    };
    let cluster = Cluster::start(options.shard_flags(&["--device", "auto"])).await?;
    let ingest_utilization = measure_utilization(&cluster, "ingest", ingest(&cluster, "images", 4000)).await?;

    Omma::connect(cluster.address()?)
        .await?
        .load_model(MODEL, &[], |_| {})
        .await?;
    let client = cluster.client()?;
    let job = async {
        client
            .wait_for_job(client.add_model("images", MODEL, false).await?, TIMEOUT)
            .await
            .map(drop)
    };
    ensure!(
        measure_utilization(&cluster, "job", job).await?.min(ingest_utilization) >= MIN_UTILIZATION,
        "GPU utilization is below {MIN_UTILIZATION}"
    );
    Ok(())
}

/// The throughput of an ingest, and where its inference ran.
struct Offloading {
    images_per_second: f64,
    /// The fraction of the views that shard nodes embedded, for themselves or for each other.
    shard_node_share: f64,
    /// The fraction of the views that were sent to another node of either kind.
    offloaded_share: f64,
}

/// Stores `count` images in a new collection.
async fn measure_offloading(cluster: &Cluster, collection: &str, count: usize) -> Result<Offloading> {
    let ports = &cluster.admin_ports()[..cluster.nodes()];
    let shard_node_views = async || sum_metric(ports, "omma_encoder_batch_images_sum", &[]).await;
    let offloaded_views = async || sum_metric(ports, "omma_encoder_offloaded_total", &[("outcome", "done")]).await;

    let shard_node_views_before = shard_node_views().await?;
    let offloaded_views_before = offloaded_views().await?;
    let start = Instant::now();
    ingest(cluster, collection, count).await?;
    let images_per_second = count as f64 / start.elapsed().as_secs_f64();

    let total_views = VIEWS_PER_IMAGE * count as f64;
    let shard_node_share = (shard_node_views().await? - shard_node_views_before) / total_views;
    let offloaded_share = (offloaded_views().await? - offloaded_views_before) / total_views;
    note!(
        "{collection}: {images_per_second:.0} images per second; {offloaded_share:.2} offloaded; \
         {shard_node_share:.2} run on shard nodes"
    );
    Ok(Offloading {
        images_per_second,
        shard_node_share,
        offloaded_share,
    })
}

#[tokio::test]
#[ignore = "nightly: benchmark of encoder throughput"]
async fn nightly_nodes_offload_only_after_an_encoder_node_joins() -> Result<()> {
    let cluster = Cluster::start(ClusterOptions::named("offloading")).await?;
    let alone = measure_offloading(&cluster, "alone", 960).await?;
    ensure!(
        alone.offloaded_share < 0.1,
        "nodes of equal speed offloaded images to each other"
    );

    let gpu_views_per_second = GPU_SPEEDUP * VIEWS_PER_IMAGE * alone.images_per_second;
    let batch_millis = (1000.0 * VIEWS_PER_BATCH / gpu_views_per_second).round();
    note!("the simulated GPU needs {batch_millis} ms for a batch");
    let _encoder = cluster.start_encoder(0, &batch_millis.to_string())?;
    measure_offloading(&cluster, "warming-up", 320).await?;
    let helped = measure_offloading(&cluster, "helped", 1920).await?;
    ensure!(
        helped.shard_node_share < 0.3,
        "the encoder node does less than 0.7 of the work"
    );
    Ok(())
}
