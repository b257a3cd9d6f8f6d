//! Measures what an attack costs a polite client, which searches and writes at a moderate rate.

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::time::{Duration, Instant};

use anyhow::{Context, Result, ensure};
use bytes::Bytes;
use omma_integration_tests::client::{Client, image_with_content};
use omma_integration_tests::cluster::Cluster;
use omma_integration_tests::note;
use omma_integration_tests::images::{draw, jpeg};
use omma_proto::v1::{BatchGetImagesRequest, UpsertImagesResponse};
use tokio::runtime::Runtime;

use super::{COLLECTION, PATIENCE, memory_is_bounded, percentile, search};

const POLITE_SEARCHES: usize = 400;
/// Limit for the polite client's p99 latency during an attack, as a multiple of that without one.
const MOST_TIMES: f64 = 3.0;

/// Latencies of the polite client.
struct Polite {
    searches: Vec<Duration>,
    writes: Vec<Duration>,
    /// Ids of the acknowledged images.
    stored: Vec<String>,
}

/// Searches and writes, one search and one write at a time. None may fail.
async fn polite(client: &Client, picture: &Bytes, phase: &str) -> Result<Polite> {
    let stop = AtomicBool::new(false);
    let searching = async {
        let mut took = Vec::new();
        for _ in 0..POLITE_SEARCHES {
            took.push(search(client, picture).await?);
            tokio::time::sleep(Duration::from_millis(5)).await;
        }
        took.sort_unstable();
        stop.store(true, Ordering::Relaxed);
        Ok(took)
    };
    let writing = async {
        let mut took = Vec::new();
        let mut stored = Vec::new();
        while !stop.load(Ordering::Relaxed) {
            let id = format!("{phase} {}", stored.len());
            let picture = jpeg(&draw(stored.len() as u64, 200, 200), 90)?;
            let begin = Instant::now();
            let answer = client.put(COLLECTION, vec![image_with_content(&id, picture)]).await?;
            ensure!(acknowledged(&answer), "{answer:?}");
            took.push(begin.elapsed());
            stored.push(id);
            tokio::time::sleep(Duration::from_millis(50)).await;
        }
        took.sort_unstable();
        Ok((took, stored))
    };
    let (searches, (writes, stored)) = tokio::try_join!(searching, writing)?;
    Ok(Polite {
        searches,
        writes,
        stored,
    })
}

pub(super) fn acknowledged(answer: &UpsertImagesResponse) -> bool {
    answer
        .results
        .iter()
        .all(|r| r.error.as_ref().is_none_or(|e| e.code == 0))
}

/// Attackers with a key of their own. They have their own thread, so that they do not delay the polite client in this process.
pub(super) struct Attackers {
    runtime: Runtime,
    /// Calls or connections so far.
    attempts: Arc<AtomicU64>,
    /// Ids of their acknowledged images.
    stored: Arc<std::sync::Mutex<Vec<String>>>,
}

impl Attackers {
    /// A client with a connection of its own, which accepts `window` bytes of each answer before they are read.
    pub(super) fn client(&self, cluster: &Cluster, window: Option<u32>) -> Result<Client> {
        let _runtime = self.runtime.enter();
        let secured = cluster.secured()?;
        Client::with_key(
            secured.channel_with_window(cluster.address()?, window)?,
            secured.other_key(),
        )
    }

    /// Calls `attempt` again and again, with a new number each time. It returns the id of the image that it stored, if any.
    pub(super) fn repeat<F>(&self, attempt: impl Fn(u64) -> F + Send + 'static)
    where
        F: Future<Output = Option<String>> + Send,
    {
        let attempts = self.attempts.clone();
        let stored = self.stored.clone();
        self.runtime.spawn(async move {
            loop {
                let id = attempt(attempts.fetch_add(1, Ordering::Relaxed)).await;
                stored
                    .lock()
                    .into_iter()
                    .for_each(|mut stored| stored.extend(id.clone()));
            }
        });
    }
}

/// Checks that all images of `ids` exist.
async fn all_found(client: &Client, ids: &[String]) -> Result<()> {
    for ids in ids.chunks(500) {
        let request = BatchGetImagesRequest {
            collection: COLLECTION.into(),
            ids: ids.to_vec(),
            ..Default::default()
        };
        let found = client.images().batch_get_images(request).await?.into_inner().images;
        ensure!(
            found.len() == ids.len(),
            "{} of {} acknowledged images are there",
            found.len(),
            ids.len()
        );
    }
    Ok(())
}

/// Compares the latencies of the polite client without an attack, and with the one that `begin` begins. It searches with a
/// picture of `width` pixels. Prints a row of the table in `docs/internals/security-testing.md`.
pub(super) async fn compare(
    name: &str,
    cluster: &Cluster,
    width: u32,
    begin: impl FnOnce(&Attackers) -> Result<()>,
) -> Result<()> {
    let client = cluster.client()?;
    let picture = jpeg(&draw(1, width, width * 3 / 4), 90)?;
    client
        .store(COLLECTION, vec![image_with_content("known", picture.clone())], PATIENCE)
        .await?;
    polite(&client, &picture, "warm").await?;
    let quiet = polite(&client, &picture, "quiet").await?;

    let runtime = tokio::runtime::Builder::new_multi_thread()
        .worker_threads(1)
        .enable_all()
        .build()?;
    let attackers = Attackers {
        runtime,
        attempts: Arc::default(),
        stored: Arc::default(),
    };
    let begun = Instant::now();
    let attacked = async {
        begin(&attackers)?;
        tokio::time::sleep(Duration::from_secs(2)).await;
        polite(&client, &picture, "attacked")
            .await
            .context("the polite client was hurt")
    };
    let attacked = attacked.await;
    let rate = attackers.attempts.load(Ordering::Relaxed) as f64 / begun.elapsed().as_secs_f64();
    attackers.runtime.shutdown_background();
    let attacked = attacked?;

    let p99 = |took: &[Duration]| percentile(took, 99).as_secs_f64() * 1e3;
    let pairs =
        [(&quiet.searches, &attacked.searches), (&quiet.writes, &attacked.writes)].map(|(a, b)| (p99(a), p99(b)));
    let cells = pairs.map(|(quiet, attacked)| format!("{quiet:.0} → {attacked:.0} ms | {:.1}", attacked / quiet));
    note!("| {name} | {rate:.0} | {} |", cells.join(" | "));
    memory_is_bounded(cluster)?;
    let of_attackers = attackers.stored.lock().map(|stored| stored.clone()).unwrap_or_default();
    all_found(&client, &[quiet.stored, attacked.stored, of_attackers].concat()).await?;
    ensure!(
        pairs.iter().all(|(quiet, attacked)| *attacked < quiet * MOST_TIMES),
        "{cells:?}"
    );
    Ok(())
}
