//! Checks that every search finds the writes that were acknowledged before it started: there is no indexing lag.

use std::time::Duration;

use anyhow::{Context, Result, ensure};
use omma_integration_tests::client::{Client, by_vector, ids, request_id, vector_image};
use omma_integration_tests::cluster::Cluster;
use omma_integration_tests::note;
use omma_integration_tests::vectors::{generator, seed, unit_vector};
use omma_proto::v1::IngestImagesRequest;
use rand::RngExt;
use tokio::sync::mpsc;
use tokio::task::JoinSet;
use tokio::time::{Instant, timeout};
use tokio_stream::StreamExt;
use tokio_stream::wrappers::ReceiverStream;

const COLLECTION: &str = "acknowledged";
const DIMENSION: usize = 64;
const WRITERS: u64 = 8;
const IMAGES_PER_WRITER: usize = 100;
/// The number of requests that each stream buffers.
const STREAM_BUFFER: usize = 16;
const STALL_TIMEOUT: Duration = Duration::from_secs(30);

#[tokio::test(flavor = "multi_thread")]
async fn acknowledged_image_is_immediately_searchable() -> Result<()> {
    let seed = seed("acknowledged_writes");
    let cluster = Cluster::shared().await?;
    cluster.client()?.create(COLLECTION, Some(DIMENSION as u32)).await?;
    let started_at = Instant::now();
    let mut writers = JoinSet::new();
    for writer in 0..WRITERS {
        writers.spawn(stream_and_search(cluster.client()?, seed, writer));
    }

    let mut checks = 0;
    while let Some(writer) = writers.join_next().await {
        checks += writer
            .context("a writer panicked")?
            .with_context(|| format!("seed {seed}"))?;
    }
    note!(
        "{checks} searches, each found its image at rank 1, in {:.1?}",
        started_at.elapsed()
    );

    let expected = WRITERS * IMAGES_PER_WRITER as u64;
    ensure!(checks >= expected, "{checks} checks");
    cluster.wait_converged(STALL_TIMEOUT).await?;
    ensure!(cluster.client()?.count(COLLECTION).await? == expected);
    Ok(())
}

/// Streams vectors, and searches for each as soon as it is acknowledged, sometimes also for an older one.
async fn stream_and_search(client: Client, seed: u64, writer: u64) -> Result<u64> {
    let mut rng = generator(seed, writer);
    let vectors: Vec<_> = (0..IMAGES_PER_WRITER)
        .map(|_| unit_vector(&mut rng, DIMENSION))
        .collect();
    let (sender, receiver) = mpsc::channel(STREAM_BUFFER);
    let send_task = tokio::spawn(send(sender, writer, vectors.clone()));
    let mut responses = client
        .images()
        .ingest_images(ReceiverStream::new(receiver))
        .await?
        .into_inner();
    let mut checks = 0;
    let mut acknowledged = Vec::new();
    while let Some(response) = timeout(STALL_TIMEOUT, responses.next())
        .await
        .context("the stream stalled")?
    {
        let response = response?;
        let result = response.results.first().context("a response without a result")?;
        ensure!(
            result.error.as_ref().is_none_or(|error| error.code == 0),
            "rejected: {result:?}"
        );
        let index = usize::try_from(response.sequence)?;
        acknowledged.push(index);
        check_top_hit(&client, writer, index, &vectors).await?;
        checks += 1;
        if acknowledged.len() % 4 == 0 {
            let older = acknowledged[rng.random_range(0..acknowledged.len())];
            check_top_hit(&client, writer, older, &vectors).await?;
            checks += 1;
        }
    }

    send_task.await?;
    ensure!(
        acknowledged.len() == IMAGES_PER_WRITER,
        "{} of {IMAGES_PER_WRITER} images were acknowledged",
        acknowledged.len()
    );
    Ok(checks)
}

async fn send(sender: mpsc::Sender<IngestImagesRequest>, writer: u64, vectors: Vec<Vec<f32>>) {
    for (i, vector) in vectors.into_iter().enumerate() {
        let request = IngestImagesRequest {
            collection: COLLECTION.to_owned(),
            sequence: i as u64,
            images: vec![vector_image(&format!("w{writer}-{i}"), vector)],
            request_id: request_id(),
            ..Default::default()
        };
        if sender.send(request).await.is_err() {
            return;
        }
    }
}

async fn check_top_hit(client: &Client, writer: u64, i: usize, vectors: &[Vec<f32>]) -> Result<()> {
    let response = client.search(COLLECTION, by_vector(&vectors[i]), 1).await?;
    ensure!(
        ids(&response) == [format!("w{writer}-{i}").as_str()],
        "w{writer}-{i} is acknowledged, but found: {response:?}"
    );
    ensure!(response.hits[0].score > 0.995, "{response:?}");
    Ok(())
}
