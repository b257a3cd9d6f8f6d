//! Writes images while a test injects faults, and records what was acknowledged.

use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::sync::{Arc, Mutex, OnceLock, PoisonError};
use std::time::Duration;

use anyhow::{Context, Result, bail, ensure};
use tokio::task::JoinSet;
use tokio::time::Instant;

use crate::client::{Client, vector_image};
use crate::vectors::{generator, unit_vector};

/// Longest time until a write is acknowledged. Longer than any fault of a test.
const PATIENCE: Duration = Duration::from_secs(60);

/// An acknowledged write.
#[derive(Debug, Clone)]
pub struct Acknowledged {
    /// Image id.
    pub id: String,
    /// The stored embedding.
    pub vector: Vec<f32>,
    /// Time of the acknowledgement.
    pub at: Instant,
}

/// Writers that store random embeddings, one image per call. Each write is retried with the same request id until it is
/// acknowledged.
#[derive(Debug)]
pub struct Ingest {
    shared: Arc<Shared>,
    writers: JoinSet<Result<()>>,
}

#[derive(Debug, Default)]
struct Shared {
    stop: AtomicBool,
    count: AtomicU64,
    acknowledged: Mutex<Vec<Acknowledged>>,
    /// The error that ended a writer.
    refused: OnceLock<String>,
}

impl Shared {
    fn take(&self) -> Vec<Acknowledged> {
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
    /// Starts to write.
    pub fn begin(client: &Client, options: &IngestOptions) -> Self {
        Self::begin_named(client, options, "")
    }

    /// Starts to write images with this prefix of their ids.
    pub fn begin_named(client: &Client, options: &IngestOptions, prefix: &str) -> Self {
        let shared = Arc::new(Shared::default());
        let mut writers = JoinSet::new();
        for writer in 0..options.writers {
            let ids = format!("{prefix}w{writer}");
            let written = write(client.clone(), options.clone(), writer as u64, ids, shared.clone());
            let shared = shared.clone();
            writers.spawn(async move {
                written
                    .await
                    .inspect_err(|error| drop(shared.refused.set(format!("{error:#}"))))
            });
        }
        Self { shared, writers }
    }

    /// Number of acknowledged writes so far.
    pub fn count(&self) -> u64 {
        self.shared.count.load(Ordering::Relaxed)
    }

    /// Waits for `more` further acknowledgements, however slowly they come.
    ///
    /// # Errors
    /// If none comes for the time `patience`, or a write was refused.
    pub async fn wait_for(&self, more: u64, patience: Duration) -> Result<()> {
        let mut count = self.count();
        let mut since = Instant::now();
        let target = count + more;
        while count < target {
            if let Some(error) = self.shared.refused.get() {
                bail!("a write was refused: {error}");
            }
            if self.count() > count {
                (count, since) = (self.count(), Instant::now());
            }
            ensure!(since.elapsed() < patience, "no write was acknowledged for {patience:?}");
            tokio::time::sleep(Duration::from_millis(10)).await;
        }
        Ok(())
    }

    /// Lets every writer finish its current write, and returns all acknowledged ones. These are all writes that were ever
    /// begun, because no writer gives up.
    ///
    /// # Errors
    /// If a write was refused, or not acknowledged within a minute.
    pub async fn finish(mut self) -> Result<Vec<Acknowledged>> {
        self.shared.stop.store(true, Ordering::Relaxed);
        while let Some(writer) = self.writers.join_next().await {
            writer.context("a writer panicked")??;
        }
        Ok(self.shared.take())
    }

    /// Stops the writers at once, and returns the ids of acknowledged images. Other images may be stored as well.
    pub async fn abandon(mut self) -> Vec<String> {
        self.writers.shutdown().await;
        self.shared.take().into_iter().map(|a| a.id).collect()
    }
}

async fn write(client: Client, options: IngestOptions, writer: u64, ids: String, shared: Arc<Shared>) -> Result<()> {
    let mut rng = generator(options.seed, writer);
    for number in 0.. {
        if shared.stop.load(Ordering::Relaxed) {
            break;
        }
        let id = format!("{ids}-{number}");
        let vector = unit_vector(&mut rng, options.dimension);
        client
            .store(&options.collection, vec![vector_image(&id, vector.clone())], PATIENCE)
            .await?;
        shared.count.fetch_add(1, Ordering::Relaxed);
        let acknowledged = Acknowledged {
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

/// The longest time between two acknowledgements of any writers.
pub fn longest_gap(acknowledged: &[Acknowledged]) -> Duration {
    let mut times: Vec<Instant> = acknowledged.iter().map(|a| a.at).collect();
    times.sort_unstable();
    times.windows(2).map(|w| w[1] - w[0]).max().unwrap_or_default()
}
