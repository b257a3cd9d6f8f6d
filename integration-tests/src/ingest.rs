//! Writes images while a test injects faults, and records what was acknowledged.

use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::sync::{Arc, Mutex, OnceLock, PoisonError};
use std::time::Duration;

use anyhow::{Context, Result, bail, ensure};
use tokio::task::JoinSet;
use tokio::time::Instant;

use crate::client::{Client, vector_image};
use crate::vectors::{generator, unit_vector};

/// The timeout of a write, including retries. It outlasts any injected fault.
const TIMEOUT: Duration = Duration::from_secs(60);

/// An acknowledged write.
#[derive(Debug, Clone)]
pub struct AcknowledgedWrite {
    /// Image ID.
    pub id: String,
    /// The stored embedding.
    pub vector: Vec<f32>,
    /// Time of the acknowledgment.
    pub at: Instant,
}

/// Writers that store random embeddings, one image per request. Each write is retried with the same request ID until it
/// is acknowledged.
#[derive(Debug)]
pub struct Ingest {
    shared: Arc<SharedState>,
    writers: JoinSet<Result<()>>,
}

#[derive(Debug, Default)]
struct SharedState {
    stop: AtomicBool,
    count: AtomicU64,
    acknowledged: Mutex<Vec<AcknowledgedWrite>>,
    /// The error that ended a writer.
    first_error: OnceLock<String>,
}

impl SharedState {
    fn take(&self) -> Vec<AcknowledgedWrite> {
        std::mem::take(&mut self.acknowledged.lock().unwrap_or_else(PoisonError::into_inner))
    }
}

/// Settings of the writers.
#[derive(Debug, Clone)]
pub struct IngestOptions {
    /// Collection to write to. Its vector space must have the dimension `dimension`.
    pub collection: String,
    /// Dimension of the embeddings.
    pub dimension: usize,
    /// Number of concurrent writers.
    pub writers: usize,
    /// Seed of the embeddings.
    pub seed: u64,
}

impl Ingest {
    /// Starts the writers.
    pub fn start(client: &Client, options: &IngestOptions) -> Self {
        Self::start_with_prefix(client, options, "")
    }

    /// Starts the writers, which prefix all image IDs with `prefix`.
    pub fn start_with_prefix(client: &Client, options: &IngestOptions, prefix: &str) -> Self {
        let shared = Arc::new(SharedState::default());
        let mut writers = JoinSet::new();
        for writer in 0..options.writers {
            let id_prefix = format!("{prefix}w{writer}");
            let task = write(
                client.clone(),
                options.clone(),
                writer as u64,
                id_prefix,
                shared.clone(),
            );
            let shared = shared.clone();
            writers.spawn(async move {
                task.await
                    .inspect_err(|error| drop(shared.first_error.set(format!("{error:#}"))))
            });
        }
        Self { shared, writers }
    }

    /// Returns the number of acknowledged writes so far.
    pub fn count(&self) -> u64 {
        self.shared.count.load(Ordering::Relaxed)
    }

    /// Waits for `additional` more acknowledgments. Fails if a write is rejected, or if there is no progress for
    /// `timeout`.
    pub async fn wait_for(&self, additional: u64, timeout: Duration) -> Result<()> {
        let mut count = self.count();
        let mut last_progress = Instant::now();
        let target = count + additional;
        while count < target {
            if let Some(error) = self.shared.first_error.get() {
                bail!("a write was rejected: {error}");
            }
            if self.count() > count {
                count = self.count();
                last_progress = Instant::now();
            }
            ensure!(
                last_progress.elapsed() < timeout,
                "no write was acknowledged for {timeout:?}"
            );
            tokio::time::sleep(Duration::from_millis(10)).await;
        }
        Ok(())
    }

    /// Lets every writer finish its current write, and returns all writes. Writers retry until they succeed, so no
    /// write has an unknown outcome.
    pub async fn finish(mut self) -> Result<Vec<AcknowledgedWrite>> {
        self.shared.stop.store(true, Ordering::Relaxed);
        while let Some(writer) = self.writers.join_next().await {
            writer.context("a writer panicked")??;
        }
        Ok(self.shared.take())
    }

    /// Stops the writers at once, and returns the IDs of acknowledged images. Other images may be stored as well.
    pub async fn abandon(mut self) -> Vec<String> {
        self.writers.shutdown().await;
        self.shared.take().into_iter().map(|write| write.id).collect()
    }
}

async fn write(
    client: Client,
    options: IngestOptions,
    writer: u64,
    id_prefix: String,
    shared: Arc<SharedState>,
) -> Result<()> {
    let mut rng = generator(options.seed, writer);
    for number in 0.. {
        if shared.stop.load(Ordering::Relaxed) {
            break;
        }
        let id = format!("{id_prefix}-{number}");
        let vector = unit_vector(&mut rng, options.dimension);
        client
            .store(&options.collection, vec![vector_image(&id, vector.clone())], TIMEOUT)
            .await?;
        shared.count.fetch_add(1, Ordering::Relaxed);
        let acknowledged = AcknowledgedWrite {
            id,
            vector,
            at: Instant::now(),
        };
        shared
            .acknowledged
            .lock()
            .unwrap_or_else(PoisonError::into_inner)
            .push(acknowledged);
    }
    Ok(())
}

/// Returns the longest interval between two consecutive acknowledgments.
pub fn longest_gap(acknowledged: &[AcknowledgedWrite]) -> Duration {
    let mut times: Vec<Instant> = acknowledged.iter().map(|write| write.at).collect();
    times.sort_unstable();
    times.windows(2).map(|pair| pair[1] - pair[0]).max().unwrap_or_default()
}
