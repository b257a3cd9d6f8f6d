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

const IMAGES: usize = 100_000;
/// That of CLIP. The built-in model has 1,280, which cost more to store.
const DIMENSION: usize = 512;
const AT_ONCE: usize = 4;
const PATIENCE: Duration = Duration::from_secs(900);

#[tokio::test(flavor = "multi_thread")]
#[ignore = "nightly: benchmark of the CPU time of updates"]
async fn an_update_costs_at_most_a_fifth_of_storing_an_embedding() -> Result<()> {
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
    let images = Vec::from_iter((0..IMAGES).map(image));
    note!("| {IMAGES} images | seconds until acknowledged | the servers' CPU seconds until then | and until indexed |");
    let puts = stream::iter(images.chunks(250)).map(|some| client.store("c", some.to_vec(), PATIENCE));
    let stored = cost(
        cluster,
        "storing embeddings",
        puts.buffer_unordered(AT_ONCE).try_for_each(async |_| Ok(())),
    )
    .await?;
    let graphs = graph_metrics(cluster).await?;

    // Not in the order in which they were stored.
    let update = |i: usize| {
        attribute_update(
            (i * 7919 % IMAGES).to_string(),
            [("price", integer(1000 + i as i64 % 997))],
        )
    };
    let batches =
        stream::iter((0..IMAGES).step_by(1000).map(Ok)).try_for_each_concurrent(AT_ONCE, |first| async move {
            for outcome in omma
                .update_attributes("c", (first..first + 1000).map(update).collect())
                .await?
            {
                ensure!(outcome.result? == WriteEffect::Updated);
            }
            Ok(())
        });
    let by_ids = cost(cluster, "a new price, by ids", batches).await?;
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
            .wait_for_job(omma.start_update(request).await?.job_id, PATIENCE)
            .await?;
        ensure!(job.done_count == IMAGES as u64, "{job:?}");
        Ok(())
    };
    let by_filter = cost(cluster, "a new price, by a filter", job).await?;
    ensure!(graph_metrics(cluster).await? == graphs, "a vector index has changed");
    ensure!(
        5.0 * by_ids.max(by_filter) <= stored,
        "{by_ids:.1} and {by_filter:.1} against {stored:.1} CPU seconds"
    );
    Ok(())
}

/// The servers' CPU seconds for `work`, including what it leaves to the indexes. Prints a row of the table.
async fn cost(cluster: &Cluster, name: &str, work: impl Future<Output = Result<()>>) -> Result<f64> {
    let cpu = || metric(cluster, "omma_process_cpu_seconds_total");
    let before = cpu().await?;
    let begun = Instant::now();
    work.await?;
    let seconds = begun.elapsed().as_secs_f64();
    let acknowledged = cpu().await? - before;
    while metric(cluster, "omma_index_unindexed_images").await? > 0.0 {
        ensure!(begun.elapsed() < PATIENCE, "the images are not indexed");
        // Asking more often would add to the cost.
        tokio::time::sleep(Duration::from_secs(2)).await;
    }
    let indexed = cpu().await? - before;
    note!("| {name} | {seconds:.1} | {acknowledged:.1} | {indexed:.1} |");
    Ok(indexed)
}

async fn graph_metrics(cluster: &Cluster) -> Result<Vec<f64>> {
    let names = [
        "omma_index_graph_images",
        "omma_index_tombstones",
        "omma_index_rebuilds_total",
    ];
    futures::future::try_join_all(names.map(|name| metric(cluster, name))).await
}

/// The sum over all processes.
pub(crate) async fn metric(cluster: &Cluster, name: &str) -> Result<f64> {
    let mut samples = Vec::new();
    for port in cluster.admin_ports() {
        samples.extend(admin::metrics(port).await?);
    }
    admin::sum(&samples, name, &[]).with_context(|| format!("there is no metric {name}"))
}
