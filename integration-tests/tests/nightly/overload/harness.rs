//! Measures how an attack affects a well-behaved client, which searches and writes at a moderate rate.

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::time::{Duration, Instant};

use anyhow::{Context, Result, ensure};
use bytes::Bytes;
use omma_integration_tests::client::{Client, image_with_content};
use omma_integration_tests::cluster::Cluster;
use omma_integration_tests::images::{draw, jpeg};
use omma_integration_tests::note;
use omma_proto::v1::{BatchGetImagesRequest, UpsertImagesResponse};
use tokio::runtime::Runtime;

use super::{COLLECTION, TIMEOUT, check_peak_memory, percentile, search};

const SEARCH_COUNT: usize = 400;
/// The maximum factor by which an attack may increase the well-behaved client's p99 latency.
const MAX_SLOWDOWN: f64 = 3.0;

/// The latencies and writes of the well-behaved client.
struct Measurement {
    searches: Vec<Duration>,
    writes: Vec<Duration>,
    /// The IDs of the acknowledged images.
    stored_ids: Vec<String>,
}

/// Runs one search loop and one write loop concurrently. Fails if any request fails.
async fn run_workload(client: &Client, content: &Bytes, phase: &str) -> Result<Measurement> {
    let stop = AtomicBool::new(false);
    let search_loop = async {
        let mut latencies = Vec::new();
        for _ in 0..SEARCH_COUNT {
            latencies.push(search(client, content).await?);
            tokio::time::sleep(Duration::from_millis(5)).await;
        }
        latencies.sort_unstable();
        stop.store(true, Ordering::Relaxed);
        Ok(latencies)
    };

    let write_loop = async {
        let mut latencies = Vec::new();
        let mut stored_ids = Vec::new();
        while !stop.load(Ordering::Relaxed) {
            let id = format!("{phase} {}", stored_ids.len());
            let content = jpeg(&draw(stored_ids.len() as u64, 200, 200), 90)?;
            let start = Instant::now();
            let response = client
                .upsert(COLLECTION, vec![image_with_content(&id, content)])
                .await?;
            ensure!(is_acknowledged(&response), "{response:?}");
            latencies.push(start.elapsed());
            stored_ids.push(id);
            tokio::time::sleep(Duration::from_millis(50)).await;
        }
        latencies.sort_unstable();
        Ok((latencies, stored_ids))
    };

    let (searches, (writes, stored_ids)) = tokio::try_join!(search_loop, write_loop)?;
    Ok(Measurement {
        searches,
        writes,
        stored_ids,
    })
}

pub(super) fn is_acknowledged(response: &UpsertImagesResponse) -> bool {
    response
        .results
        .iter()
        .all(|result| result.error.as_ref().is_none_or(|error| error.code == 0))
}

/// The attacking clients. They use a separate API key, and a separate runtime so that they do not delay the
/// well-behaved client within this process.
pub(super) struct Attackers {
    runtime: Runtime,
    /// The number of requests or connections so far.
    attempts: Arc<AtomicU64>,
    /// The IDs of their acknowledged images.
    stored_ids: Arc<std::sync::Mutex<Vec<String>>>,
}

impl Attackers {
    /// Returns a client with a new connection, whose HTTP/2 flow control window is `window` bytes per stream.
    pub(super) fn client(&self, cluster: &Cluster, window: Option<u32>) -> Result<Client> {
        let _runtime = self.runtime.enter();
        let secured = cluster.secrets()?;
        Client::with_key(
            secured.channel_with_window(cluster.address()?, window)?,
            secured.other_key(),
        )
    }

    /// Calls `attempt` in a loop with a unique number. `attempt` returns the ID of the image that it stored, if any.
    pub(super) fn repeat<F>(&self, attempt: impl Fn(u64) -> F + Send + 'static)
    where
        F: Future<Output = Option<String>> + Send,
    {
        let attempts = self.attempts.clone();
        let stored_ids = self.stored_ids.clone();
        self.runtime.spawn(async move {
            loop {
                let id = attempt(attempts.fetch_add(1, Ordering::Relaxed)).await;
                if let Ok(mut stored_ids) = stored_ids.lock() {
                    stored_ids.extend(id);
                }
            }
        });
    }
}

/// Checks that all images of `ids` exist.
async fn check_images_exist(client: &Client, ids: &[String]) -> Result<()> {
    for ids in ids.chunks(500) {
        let request = BatchGetImagesRequest {
            collection: COLLECTION.into(),
            ids: ids.to_vec(),
            ..Default::default()
        };
        let images = client.images().batch_get_images(request).await?.into_inner().images;
        ensure!(
            images.len() == ids.len(),
            "{} of {} acknowledged images exist",
            images.len(),
            ids.len()
        );
    }
    Ok(())
}

/// Compares the well-behaved client's latencies before and during an attack. Its query image is `width` pixels wide.
/// Prints an attack's measurements as a row of a Markdown table.
pub(super) async fn measure_attack(
    name: &str,
    cluster: &Cluster,
    width: u32,
    start_attack: impl FnOnce(&Attackers) -> Result<()>,
) -> Result<()> {
    let client = cluster.client()?;
    let content = jpeg(&draw(1, width, width * 3 / 4), 90)?;
    client
        .store(COLLECTION, vec![image_with_content("known", content.clone())], TIMEOUT)
        .await?;
    run_workload(&client, &content, "warm").await?;
    let baseline = run_workload(&client, &content, "quiet").await?;

    let runtime = tokio::runtime::Builder::new_multi_thread()
        .worker_threads(1)
        .enable_all()
        .build()?;
    let attackers = Attackers {
        runtime,
        attempts: Arc::default(),
        stored_ids: Arc::default(),
    };
    let start = Instant::now();
    let under_attack = async {
        start_attack(&attackers)?;
        tokio::time::sleep(Duration::from_secs(2)).await;
        run_workload(&client, &content, "attacked")
            .await
            .context("a request of the well-behaved client failed")
    };
    let under_attack = under_attack.await;
    let rate = attackers.attempts.load(Ordering::Relaxed) as f64 / start.elapsed().as_secs_f64();
    attackers.runtime.shutdown_background();
    let under_attack = under_attack?;

    let p99 = |latencies: &[Duration]| percentile(latencies, 99).as_secs_f64() * 1e3;
    let pairs = [
        (&baseline.searches, &under_attack.searches),
        (&baseline.writes, &under_attack.writes),
    ]
    .map(|(a, b)| (p99(a), p99(b)));
    let cells = pairs.map(|(baseline, under_attack)| {
        format!("{baseline:.0} → {under_attack:.0} ms | {:.1}", under_attack / baseline)
    });
    note!("| {name} | {rate:.0} | {} |", cells.join(" | "));
    check_peak_memory(cluster)?;
    let attacker_ids = attackers
        .stored_ids
        .lock()
        .map(|stored_ids| stored_ids.clone())
        .unwrap_or_default();
    check_images_exist(
        &client,
        &[baseline.stored_ids, under_attack.stored_ids, attacker_ids].concat(),
    )
    .await?;
    ensure!(
        pairs
            .iter()
            .all(|(baseline, under_attack)| *under_attack < baseline * MAX_SLOWDOWN),
        "{cells:?}"
    );
    Ok(())
}
