//! Measures how well a simulated GPU is fed, and what nodes without one pay for offloading.

use std::time::{Duration, Instant};

use anyhow::{Result, ensure};
use futures::{StreamExt, TryStreamExt, stream};
use omma_client::Omma;
use omma_integration_tests::client::image_with_content;
use omma_integration_tests::cluster::{Cluster, ClusterOptions};
use omma_integration_tests::images::{draw, jpeg};
use omma_integration_tests::{admin, note};

const MODEL: &str = "efficientnet-lite0-512";
const PATIENCE: Duration = Duration::from_secs(300);
/// Of 32 pictures: 500 a second.
const BATCH_TIME: Duration = Duration::from_millis(64);
const LEAST_BUSY: f64 = 0.9;

/// Stores so many pictures, in 8 calls at a time.
async fn ingest(cluster: &Cluster, collection: &str, count: usize) -> Result<()> {
    let client = cluster.client()?;
    let picture = jpeg(&draw(1, 256, 256), 80)?;
    client.create(collection, None).await?;
    let batch = |first: usize| {
        (first..first + 32)
            .map(|n| image_with_content(&n.to_string(), picture.clone()))
            .collect()
    };
    let calls = (0..count)
        .step_by(32)
        .map(|first| client.store(collection, batch(first), PATIENCE));
    stream::iter(calls).buffer_unordered(8).map_ok(drop).try_collect().await
}

async fn sum(ports: &[&str], name: &str, labels: &[(&str, &str)]) -> Result<f64> {
    let mut sum = 0.0;
    for port in ports {
        sum += admin::sum(&admin::metrics(port).await?, name, labels).unwrap_or_default();
    }
    Ok(sum)
}

/// Returns the share of the time of `work` in which the GPU of the only node runs a batch.
async fn busy(cluster: &Cluster, what: &str, work: impl Future<Output = Result<()>>) -> Result<f64> {
    let counters = async || anyhow::Ok(cluster.status().await?.nodes.remove(0).encoder.unwrap_or_default());
    let before = counters().await?;
    let begun = Instant::now();
    work.await?;
    let after = counters().await?;
    let seconds = begun.elapsed().as_secs_f64();
    let batches = (after.batches - before.batches) as f64;
    let pictures = (after.images_encoded - before.images_encoded) as f64;
    // The built-in model runs twice on each picture.
    let views = 2.0 * pictures;
    let busy = batches * BATCH_TIME.as_secs_f64() / seconds;
    note!(
        "{what}: busy {busy:.2}, {:.0} views a second, {:.1} in a batch",
        views / seconds,
        views / batches
    );
    Ok(busy)
}

#[tokio::test]
#[ignore = "nightly: benchmark of encoder throughput"]
async fn a_gpu_is_kept_busy_by_an_ingest_and_by_a_job() -> Result<()> {
    let environment = vec![("OMMA_SIMULATED_GPU".to_owned(), BATCH_TIME.as_millis().to_string())];
    let options = ClusterOptions {
        environment,
        ..ClusterOptions::single("gpu_feed")
    };
    let cluster = Cluster::start(options.shard_flags(&["--device", "auto"])).await?;
    let in_ingest = busy(&cluster, "ingest", ingest(&cluster, "pictures", 4000)).await?;
    Omma::connect(cluster.address()?)
        .await?
        .load_model(MODEL, &[], |_| {})
        .await?;
    let client = cluster.client()?;
    let job = async {
        client
            .wait_for_job(client.add_model("pictures", MODEL, false).await?, PATIENCE)
            .await
            .map(drop)
    };
    ensure!(
        busy(&cluster, "job", job).await?.min(in_ingest) >= LEAST_BUSY,
        "it is busy less than {LEAST_BUSY}"
    );
    Ok(())
}

#[tokio::test]
#[ignore = "nightly: benchmark of encoder throughput"]
async fn equal_nodes_keep_their_pictures_until_an_encoder_node_joins() -> Result<()> {
    let cluster = Cluster::start(ClusterOptions::named("offloading")).await?;
    let share = async |collection: &str, count: usize| {
        let counters = async || {
            let ports = &cluster.admin_ports()[..cluster.nodes()];
            let here = sum(ports, "omma_encoder_batch_images_sum", &[]).await?;
            anyhow::Ok((
                here,
                sum(ports, "omma_encoder_offloaded_total", &[("outcome", "done")]).await?,
            ))
        };
        let before = counters().await?;
        let begun = Instant::now();
        ingest(&cluster, collection, count).await?;
        let after = counters().await?;
        let rate = count as f64 / begun.elapsed().as_secs_f64();
        // The built-in model runs twice on each picture.
        let [here, sent] = [after.0 - before.0, after.1 - before.1].map(|runs| runs / (2 * count) as f64);
        note!("{collection}: {rate:.0} pictures a second; {sent:.2} offloaded; {here:.2} run on shard nodes");
        anyhow::Ok((here, sent))
    };
    ensure!(
        share("alone", 960).await?.1 < 0.1,
        "equal nodes send each other pictures"
    );
    let _encoder = cluster.start_encoder(0, &BATCH_TIME.as_millis().to_string())?;
    share("warming-up", 320).await?;
    ensure!(
        share("helped", 1920).await?.0 < 0.3,
        "the encoder node does less than 0.7 of the work"
    );
    Ok(())
}
