//! Compares the cost of changing an attribute of 100,000 images with that of storing their embeddings.

use std::time::{Duration, Instant};

use anyhow::{Context, Result, ensure};
use futures::{StreamExt, TryStreamExt, stream};
use omma_client::attributes::{integer, string};
use omma_client::{Omma, attribute_update, filter};
use omma_integration_tests::client::vector_image;
use omma_integration_tests::cluster::{Cluster, ClusterOptions};
use omma_integration_tests::vectors::{generator, seed, unit_vector};
use omma_integration_tests::{admin, note};
use omma_proto::v1::{NewImage, UpdateMatchingImagesRequest, WriteEffect};

use crate::ratio::report_cost;

const IMAGE_COUNT: usize = 100_000;
/// The dimension of CLIP embeddings. The built-in model's 1,280 dimensions would make storing more expensive.
const DIMENSION: usize = 512;
const CONCURRENCY: usize = 4;
const TIMEOUT: Duration = Duration::from_secs(900);

#[tokio::test(flavor = "multi_thread")]
#[ignore = "nightly: benchmark of the CPU time of updates"]
async fn compare_updates_with_storing_embeddings() -> Result<()> {
    let seed = seed("update_cost");
    let cluster = &Cluster::start(ClusterOptions::single("update_cost")).await?;
    let client = cluster.client()?;
    let omma = &Omma::connect(cluster.address()?).await?;
    client.create("c", Some(DIMENSION as u32)).await?;
    let image = |i: usize| NewImage {
        attributes: [
            ("price".into(), integer(i as i64 % 997)),
            ("kind".into(), string("hat")),
        ]
        .into(),
        ..vector_image(&i.to_string(), unit_vector(&mut generator(seed, i as u64), DIMENSION))
    };
    let images: Vec<_> = (0..IMAGE_COUNT).map(image).collect();

    note!(
        "| {IMAGE_COUNT} images | seconds until acknowledged | the servers' CPU seconds until then | and until indexed |"
    );
    let upserts = stream::iter(images.chunks(250)).map(|batch| client.store("c", batch.to_vec(), TIMEOUT));
    let upsert_cost = measure_cpu(
        cluster,
        "storing embeddings",
        upserts.buffer_unordered(CONCURRENCY).try_for_each(async |_| Ok(())),
    )
    .await?;
    let upsert_cost = upsert_cost + wait_until_idle(cluster).await?;
    let graphs = graph_metrics(cluster).await?;

    // Update the images in a different order than they were stored.
    let update = |i: usize| {
        attribute_update(
            (i * 7919 % IMAGE_COUNT).to_string(),
            [("price", integer(1000 + i as i64 % 997))],
        )
    };
    let batches =
        stream::iter((0..IMAGE_COUNT).step_by(1000).map(Ok)).try_for_each_concurrent(CONCURRENCY, |first| async move {
            for outcome in omma
                .update_attributes("c", (first..first + 1000).map(update).collect())
                .await?
            {
                ensure!(outcome.result? == WriteEffect::Updated);
            }
            Ok(())
        });
    let by_ids = measure_cpu(cluster, "a new price, by ids", batches).await?;

    let job = async {
        let filter = Some(filter::parse("price >= 1000")?);
        let set = [("price".into(), integer(5))].into();
        let request = UpdateMatchingImagesRequest {
            collection: "c".into(),
            filter,
            set,
            ..Default::default()
        };
        let job = client
            .wait_for_job(omma.start_update(request).await?.job_id, TIMEOUT)
            .await?;
        ensure!(job.done_count == IMAGE_COUNT as u64, "{job:?}");
        Ok(())
    };
    let by_filter = measure_cpu(cluster, "a new price, by a filter", job).await?;

    ensure!(graph_metrics(cluster).await? == graphs, "a vector index has changed");
    for (kind, cost) in [("IDs", by_ids), ("a filter", by_filter)] {
        let name = format!("update_cost: CPU time, update by {kind} / upsert");
        report_cost(&name, cost / upsert_cost, 0.2);
    }
    Ok(())
}

/// Returns the servers' CPU seconds for `work`, including background indexing. Prints a table row.
async fn measure_cpu(cluster: &Cluster, name: &str, work: impl Future<Output = Result<()>>) -> Result<f64> {
    let cpu = || metric(cluster, "omma_process_cpu_seconds_total");
    let before = cpu().await?;
    let start = Instant::now();
    work.await?;
    let seconds = start.elapsed().as_secs_f64();
    let cpu_until_acknowledged = cpu().await? - before;
    while metric(cluster, "omma_index_unindexed_images").await? > 0.0 {
        ensure!(start.elapsed() < TIMEOUT, "the images are not indexed");
        // Polling more often would add to the cost.
        tokio::time::sleep(Duration::from_secs(2)).await;
    }
    let cpu_until_indexed = cpu().await? - before;
    note!("| {name} | {seconds:.1} | {cpu_until_acknowledged:.1} | {cpu_until_indexed:.1} |");
    Ok(cpu_until_indexed)
}

/// Waits for the merges and the calibration that follow a bulk load, and returns their CPU seconds.
async fn wait_until_idle(cluster: &Cluster) -> Result<f64> {
    const INTERVAL: Duration = Duration::from_secs(10);
    const MAX_IDLE_CPU_SECONDS: f64 = 0.5;

    let cpu = || metric(cluster, "omma_process_cpu_seconds_total");
    let start = Instant::now();
    let initial_cpu = cpu().await?;
    loop {
        let before = cpu().await?;
        tokio::time::sleep(INTERVAL).await;
        if cpu().await? - before <= MAX_IDLE_CPU_SECONDS {
            return Ok(before - initial_cpu);
        }
        ensure!(start.elapsed() < TIMEOUT, "the servers are still busy");
    }
}

async fn graph_metrics(cluster: &Cluster) -> Result<Vec<f64>> {
    let names = [
        "omma_index_indexed_images",
        "omma_index_tombstones",
        "omma_index_rebuilds_total",
    ];
    futures::future::try_join_all(names.map(|name| metric(cluster, name))).await
}

/// Returns the sum of a metric over all processes.
pub(crate) async fn metric(cluster: &Cluster, name: &str) -> Result<f64> {
    let mut samples = Vec::new();
    for port in cluster.admin_ports() {
        samples.extend(admin::metrics(port).await?);
    }
    admin::sum(&samples, name, &[]).with_context(|| format!("there is no metric {name}"))
}
