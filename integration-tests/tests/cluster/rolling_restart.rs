//! Restarts each process in turn with SIGTERM, like a rolling upgrade, under load. The client library has its default
//! retries. No search may fail, and no write may be lost.

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::time::Duration;

use anyhow::{Context, Result, ensure};
use omma_client::proto::Consistency;
use omma_client::{ClientError, Omma, SearchOptions, image_from_embedding, query};
use omma_integration_tests::cluster::{Cluster, ClusterOptions};
use omma_integration_tests::convergence::image_count;
use omma_integration_tests::note;
use omma_integration_tests::replicas::find_missing;
use omma_integration_tests::vectors::{generator, seed, unit_vector};
use tokio::task::JoinSet;
use tokio::time::Instant;

const COLLECTION: &str = "rolling";
const DIMENSION: usize = 32;
/// Number of writers, and of searchers. Each coordinator gets half of them.
const WORKER_COUNT: u64 = 4;
/// Pause between two requests, so that the machine has time to restart processes.
const REQUEST_INTERVAL: Duration = Duration::from_millis(10);
/// The time that a process has to exit after SIGTERM, as in Kubernetes.
const GRACE_PERIOD: Duration = Duration::from_secs(30);
const CATCH_UP_TIMEOUT: Duration = Duration::from_secs(60);

/// Results of a writer or searcher.
#[derive(Debug, Default)]
struct WorkerStats {
    /// The IDs of acknowledged images, or an empty string for each successful search.
    done: Vec<String>,
    failures: Vec<ClientError>,
    slowest: Duration,
}

impl WorkerStats {
    fn record(&mut self, id: String, started_at: Instant, outcome: Result<(), ClientError>) {
        self.slowest = self.slowest.max(started_at.elapsed());
        match outcome {
            Ok(()) => self.done.push(id),
            Err(error) => self.failures.push(error),
        }
    }

    fn add(&mut self, other: Self) {
        self.done.extend(other.done);
        self.failures.extend(other.failures);
        self.slowest = self.slowest.max(other.slowest);
    }
}

async fn write(omma: Omma, worker: u64, seed: u64, stop: Arc<AtomicBool>, count: Arc<AtomicU64>) -> WorkerStats {
    let mut rng = generator(seed, worker);
    let mut stats = WorkerStats::default();
    while !stop.load(Ordering::Relaxed) {
        let id = format!("w{worker}-{}", stats.done.len() + stats.failures.len());
        let started_at = Instant::now();
        let image = image_from_embedding(&id, unit_vector(&mut rng, DIMENSION));
        let outcome = omma.upsert_images(COLLECTION, vec![image]).await;
        let outcome = outcome.and_then(|mut outcomes| outcomes.remove(0).result.map(drop));
        stats.record(id, started_at, outcome);
        count.fetch_add(1, Ordering::Relaxed);
        tokio::time::sleep(REQUEST_INTERVAL).await;
    }
    stats
}

async fn search(omma: Omma, worker: u64, seed: u64, stop: Arc<AtomicBool>) -> WorkerStats {
    let mut rng = generator(seed, 100 + worker);
    let mut stats = WorkerStats::default();
    let options = SearchOptions {
        consistency: Consistency::Any,
        ..SearchOptions::default()
    };
    while !stop.load(Ordering::Relaxed) {
        let started_at = Instant::now();
        let query = query::embedding(unit_vector(&mut rng, DIMENSION), 5);
        let outcome = omma.search(COLLECTION, query, &options).await;
        stats.record(String::new(), started_at, outcome.map(drop));
        tokio::time::sleep(REQUEST_INTERVAL).await;
    }
    stats
}

async fn join_workers(mut workers: JoinSet<WorkerStats>) -> Result<WorkerStats> {
    let mut stats = WorkerStats::default();
    while let Some(result) = workers.join_next().await {
        stats.add(result.context("a worker panicked")?);
    }
    Ok(stats)
}

/// Restarts all processes, each only when the previous one is ready again.
async fn restart_all(cluster: &Cluster, coordinators: usize) -> Result<()> {
    for node in 0..cluster.nodes() {
        let started_at = Instant::now();
        let process = cluster.shard_process(node)?;
        tokio::task::block_in_place(|| process.terminate(GRACE_PERIOD))?;
        let shutdown_time = started_at.elapsed();
        cluster.restart(node)?;
        cluster.wait_caught_up(CATCH_UP_TIMEOUT).await?;
        note!(
            "shard node {node}: ended in {shutdown_time:.2?}, back after {:.2?}",
            started_at.elapsed()
        );
    }

    for i in 0..coordinators {
        let started_at = Instant::now();
        let process = cluster.coordinator_process(i)?;
        tokio::task::block_in_place(|| process.terminate(GRACE_PERIOD))?;
        let shutdown_time = started_at.elapsed();
        process.start()?;
        cluster.wait_ready(CATCH_UP_TIMEOUT).await?;
        note!(
            "coordinator {i}: ended in {shutdown_time:.2?}, back after {:.2?}",
            started_at.elapsed()
        );
    }
    Ok(())
}

#[tokio::test(flavor = "multi_thread")]
async fn no_search_or_write_fails_during_a_rolling_restart() -> Result<()> {
    let seed = seed("rolling_restart");
    let coordinators = 2;
    let cluster = Cluster::start(ClusterOptions {
        coordinators,
        ..ClusterOptions::named("rolling_restart")
    })
    .await?;
    cluster.client()?.create(COLLECTION, Some(DIMENSION as u32)).await?;
    let stop = Arc::new(AtomicBool::new(false));
    let count = Arc::new(AtomicU64::new(0));
    let mut writers = JoinSet::new();
    let mut searchers = JoinSet::new();
    for worker in 0..WORKER_COUNT {
        let omma = Omma::connect(cluster.coordinator_address(worker as usize % coordinators)?).await?;
        writers.spawn(write(omma.clone(), worker, seed, stop.clone(), count.clone()));
        searchers.spawn(search(omma, worker, seed, stop.clone()));
    }
    restart_all(&cluster, coordinators).await?;
    let before = count.load(Ordering::Relaxed);
    tokio::time::sleep(Duration::from_secs(1)).await;
    let started_at = Instant::now();
    while count.load(Ordering::Relaxed) == before {
        ensure!(started_at.elapsed() < CATCH_UP_TIMEOUT, "writes have stalled");
        tokio::time::sleep(REQUEST_INTERVAL).await;
    }
    stop.store(true, Ordering::Relaxed);
    let writes = join_workers(writers).await?;
    let searches = join_workers(searchers).await?;

    note!(
        "{} writes, slowest {:.2?}; {} searches, slowest {:.2?}",
        writes.done.len(),
        writes.slowest,
        searches.done.len(),
        searches.slowest
    );
    ensure!(
        searches.failures.is_empty(),
        "{} searches failed: {:?}",
        searches.failures.len(),
        searches.failures.first()
    );
    ensure!(
        writes.failures.is_empty(),
        "{} writes failed: {:?}",
        writes.failures.len(),
        writes.failures.first()
    );

    let status = cluster.wait_converged(CATCH_UP_TIMEOUT).await?;
    let lost = find_missing(&cluster, COLLECTION, &writes.done).await?;
    ensure!(
        lost.is_empty(),
        "{} acknowledged images are missing: {:?}",
        lost.len(),
        lost.first()
    );
    ensure!(
        image_count(&status) == writes.done.len() as u64,
        "{} images",
        image_count(&status)
    );
    Ok(())
}
