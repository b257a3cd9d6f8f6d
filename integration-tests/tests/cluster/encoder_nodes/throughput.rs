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
/// The time that the simulated GPU needs for a batch of 32 images, which gives 500 images per second.
const BATCH_TIME: Duration = Duration::from_millis(64);
const MIN_UTILIZATION: f64 = 0.9;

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
    // The built-in model runs twice on each image.
    let views = 2.0 * images;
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

#[tokio::test]
#[ignore = "nightly: benchmark of encoder throughput"]
async fn nightly_nodes_offload_only_after_an_encoder_node_joins() -> Result<()> {
    let cluster = Cluster::start(ClusterOptions::named("offloading")).await?;
    let measure_offloading = async |collection: &str, count: usize| {
        let counters = async || {
            let ports = &cluster.admin_ports()[..cluster.nodes()];
            let local = sum_metric(ports, "omma_encoder_batch_images_sum", &[]).await?;
            anyhow::Ok((
                local,
                sum_metric(ports, "omma_encoder_offloaded_total", &[("outcome", "done")]).await?,
            ))
        };
        let before = counters().await?;
        let start = Instant::now();
        ingest(&cluster, collection, count).await?;
        let after = counters().await?;
        let rate = count as f64 / start.elapsed().as_secs_f64();
        // The built-in model runs twice on each image.
        let [local, offloaded] = [after.0 - before.0, after.1 - before.1].map(|runs| runs / (2 * count) as f64);
        note!("{collection}: {rate:.0} images per second; {offloaded:.2} offloaded; {local:.2} run on shard nodes");
        anyhow::Ok((local, offloaded))
    };

    ensure!(
        measure_offloading("alone", 960).await?.1 < 0.1,
        "nodes of equal speed offloaded images to each other"
    );
    let _encoder = cluster.start_encoder(0, &BATCH_TIME.as_millis().to_string())?;
    measure_offloading("warming-up", 320).await?;
    ensure!(
        measure_offloading("helped", 1920).await?.0 < 0.3,
        "the encoder node does less than 0.7 of the work"
    );
    Ok(())
}
