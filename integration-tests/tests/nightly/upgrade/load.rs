//! Clients that write, search and run jobs, and check each response. They have the client library's default retries,
//! and any error ends the test.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::time::Duration;

use anyhow::{Context, Result, ensure};
use omma_client::attributes::{boolean, integer};
use omma_client::proto::{AttributeUpdate, JobState, NewImage, UpdateMatchingImagesRequest, WriteEffect};
use omma_client::{
    ClientError, Omma, ReadOptions, SearchOptions, attribute_update, filter, image_from_embedding, query,
};
use omma_integration_tests::vectors::{generator, unit_vector};
use rand::RngExt;
use rand::rngs::StdRng;
use tokio::sync::{RwLock, RwLockWriteGuard};
use tokio::task::JoinSet;
use tokio::time::{Instant, sleep};

pub(super) const COLLECTION: &str = "upgrade";
pub(super) const DIMENSION: usize = 32;
const TIMEOUT: Duration = Duration::from_secs(300);
/// The pause between two requests, so that the machine has time to restart processes.
const REQUEST_INTERVAL: Duration = Duration::from_millis(10);
const IDS_PER_WRITER: usize = 40;
const IMAGES_PER_JOB: i64 = 20;

/// What the clients share with the test.
#[derive(Default)]
struct Shared {
    is_stopping: AtomicBool,
    /// Clients hold a read lock while they write.
    pause: RwLock<()>,
    writes: AtomicU64,
    searches: AtomicU64,
    jobs: AtomicU64,
}

/// The number of checked operations of each kind.
#[derive(Debug, Clone, Copy)]
pub(super) struct Counts {
    pub(super) writes: u64,
    pub(super) searches: u64,
    pub(super) jobs: u64,
}

/// Running clients.
pub(super) struct Load {
    shared: Arc<Shared>,
    clients: JoinSet<Result<()>>,
}

impl Load {
    /// Starts a writer, a searcher and a runner of jobs for each connection.
    pub(super) fn start(connections: &[Omma], seed: u64) -> Self {
        let shared = Arc::<Shared>::default();
        let mut clients = JoinSet::new();
        for (number, omma) in (0..).zip(connections) {
            let client = |kind: u64| Client {
                omma: omma.clone(),
                shared: shared.clone(),
                name: format!("{number}-{kind}"),
                rng: generator(seed, 10 * number + kind),
            };
            clients.spawn(client(0).write());
            clients.spawn(client(1).search());
            clients.spawn(client(2).run_jobs());
        }
        Self { shared, clients }
    }

    pub(super) fn counts(&self) -> Counts {
        Counts {
            writes: self.shared.writes.load(Ordering::Relaxed),
            searches: self.shared.searches.load(Ordering::Relaxed),
            jobs: self.shared.jobs.load(Ordering::Relaxed),
        }
    }

    /// Waits for this many more operations. Fails if a client has failed.
    pub(super) async fn wait_for(&mut self, more: Counts) -> Result<()> {
        let before = self.counts();
        let deadline = Instant::now() + TIMEOUT;
        loop {
            if let Some(result) = self.clients.try_join_next() {
                result??;
            }
            let now = self.counts();
            if now.writes >= before.writes + more.writes
                && now.searches >= before.searches + more.searches
                && now.jobs >= before.jobs + more.jobs
            {
                return Ok(());
            }
            ensure!(
                Instant::now() < deadline,
                "the load has stalled: {before:?}, then {now:?}"
            );
            sleep(REQUEST_INTERVAL).await;
        }
    }

    /// Holds back writes until the result is dropped.
    pub(super) async fn pause(&self) -> RwLockWriteGuard<'_, ()> {
        self.shared.pause.write().await
    }

    /// Stops the clients, each of which compares all its images with its model once more.
    pub(super) async fn finish(mut self) -> Result<()> {
        self.shared.is_stopping.store(true, Ordering::Relaxed);
        while let Some(result) = tokio::time::timeout(TIMEOUT, self.clients.join_next()).await? {
            result??;
        }
        Ok(())
    }
}

/// What an ID must have.
#[derive(Debug, Clone, Copy, Default)]
struct Expected {
    /// The attribute `value`, or `None` if there is no image.
    value: Option<i64>,
    /// The external version of the image or its tombstone.
    version: Option<u64>,
}

/// A client that is the only writer of the IDs that begin with its name.
struct Client {
    omma: Omma,
    shared: Arc<Shared>,
    name: String,
    rng: StdRng,
}

impl Client {
    async fn should_continue(&self) -> bool {
        sleep(REQUEST_INTERVAL).await;
        !self.shared.is_stopping.load(Ordering::Relaxed)
    }

    fn image(&mut self, id: &str, value: i64) -> NewImage {
        NewImage {
            attributes: [("value".to_owned(), integer(value))].into(),
            ..image_from_embedding(id, unit_vector(&mut self.rng, DIMENSION))
        }
    }

    async fn upsert(&self, image: NewImage) -> Result<WriteEffect> {
        let _running = self.shared.pause.read().await;
        let outcome = self.omma.upsert_images(COLLECTION, vec![image]).await?.pop();
        Ok(outcome.context("no outcome")?.result?)
    }

    /// Compares the stored images with `model`.
    async fn check(&self, model: &BTreeMap<String, Expected>) -> Result<()> {
        let ids = model.keys().cloned().collect();
        let images = self
            .omma
            .batch_get_images(COLLECTION, ids, &ReadOptions::default())
            .await?;
        for (id, expected) in model {
            let image = images.iter().find(|image| image.id == *id);
            let actual = image.map(|image| (image.attributes.get("value").cloned(), image.external_version));
            let wanted = expected.value.map(|value| (Some(integer(value)), expected.version));
            ensure!(actual == wanted, "{id} is {actual:?} instead of {wanted:?}");
        }
        Ok(())
    }

    /// Upserts, updates and deletes random images. Half of the IDs have external versions, of which some are stale.
    async fn write(mut self) -> Result<()> {
        let mut model: BTreeMap<String, Expected> = BTreeMap::new();
        let mut value = 0;
        while self.should_continue().await {
            value += 1;
            let number = self.rng.random_range(0..IDS_PER_WRITER);
            let id = format!("{}-{number}", self.name);
            let old = model.get(&id).copied().unwrap_or_default();
            let version = (number % 2 == 0).then(|| old.version.unwrap_or(0) + self.rng.random_range(0..3));

            let new = self.write_one(&id, old, value, version).await;
            model.insert(
                id.clone(),
                new.with_context(|| format!("writing {id}, which was {old:?}"))?,
            );
            if value % 10 == 0 {
                self.check(&model).await?;
            }
            self.shared.writes.fetch_add(1, Ordering::Relaxed);
        }
        self.check(&model).await
    }

    /// Sends a random write, checks its effect, and returns the new state of the ID.
    async fn write_one(&mut self, id: &str, old: Expected, value: i64, version: Option<u64>) -> Result<Expected> {
        let is_stale = version.is_some() && version == old.version;
        let mut new_value = Some(value);
        let was_stale = match self.rng.random_range(0..4) {
            0 => {
                new_value = None;
                let _running = self.shared.pause.read().await;
                let (deleted_count, stale_count) = match version {
                    Some(version) => {
                        let versions = [(id.to_owned(), version)].into();
                        let outcome = self.omma.delete_versioned(COLLECTION, versions).await?;
                        (outcome.deleted_count, outcome.stale_count)
                    }
                    None => (self.omma.delete_images(COLLECTION, vec![id.to_owned()]).await?, 0),
                };
                ensure!((deleted_count == 1) == (old.value.is_some() && !is_stale));
                stale_count == 1
            }
            1 if old.value.is_some() => {
                let update = AttributeUpdate {
                    external_version: version,
                    ..attribute_update(id, [("value", integer(value))])
                };
                let _running = self.shared.pause.read().await;
                let outcome = self.omma.update_attributes(COLLECTION, vec![update]).await?.pop();
                outcome.context("no outcome")?.result? == WriteEffect::Stale
            }
            _ => {
                let image = NewImage {
                    external_version: version,
                    ..self.image(id, value)
                };
                self.upsert(image).await? == WriteEffect::Stale
            }
        };

        ensure!(was_stale == is_stale, "the version {version:?} had the wrong effect");
        let new = Expected {
            value: new_value,
            version,
        };
        Ok(if is_stale { old } else { new })
    }

    /// Searches for images that were stored at the start.
    async fn search(mut self) -> Result<()> {
        let mut embeddings = Vec::new();
        for number in 0..10 {
            let id = format!("{}-{number}", self.name);
            let embedding = unit_vector(&mut self.rng, DIMENSION);
            self.upsert(image_from_embedding(&id, embedding.clone())).await?;
            embeddings.push((id, embedding));
        }

        while self.should_continue().await {
            let (id, embedding) = &embeddings[self.rng.random_range(0..embeddings.len())];
            let query = query::embedding(embedding.clone(), 5);
            let response = self.omma.search(COLLECTION, query, &SearchOptions::default()).await;
            let hits = response.context("a search failed")?.hits;
            ensure!(
                hits.first().is_some_and(|hit| hit.id == *id),
                "{id} is not first in {hits:?}"
            );
            self.shared.searches.fetch_add(1, Ordering::Relaxed);
        }
        Ok(())
    }

    /// Stores images, updates half of them by filter, and deletes the other half by filter.
    async fn run_jobs(mut self) -> Result<()> {
        let mut model = BTreeMap::new();
        let mut value = 0;
        while self.should_continue().await {
            value += 1;
            for number in 0..IMAGES_PER_JOB {
                let id = format!("{}-{number}", self.name);
                let is_kept = number % 2 == 0;
                let mut image = self.image(&id, 0);
                image.attributes.insert(self.name.clone(), boolean(is_kept));
                self.upsert(image).await?;
                let expected = Expected {
                    value: is_kept.then_some(value),
                    version: None,
                };
                model.insert(id, expected);
            }

            let update = UpdateMatchingImagesRequest {
                collection: COLLECTION.into(),
                filter: Some(filter::equals(&self.name, boolean(true))),
                set: [("value".to_owned(), integer(value))].into(),
                ..Default::default()
            };
            // A cluster with two versions rejects jobs with a retryable error.
            let patient = self.omma.clone().with_unlimited_retries(TIMEOUT);
            self.finish_job(patient.start_update(update).await.map(|job| job.job_id))
                .await?;
            let unwanted = filter::equals(&self.name, boolean(false));
            self.finish_job(patient.start_deletion(COLLECTION, unwanted).await.map(|job| job.job_id))
                .await?;
            self.check(&model).await.context("after the jobs")?;
            self.shared.jobs.fetch_add(2, Ordering::Relaxed);
        }
        Ok(())
    }

    async fn finish_job(&self, job_id: Result<u64, ClientError>) -> Result<()> {
        let job = self
            .omma
            .wait_for_job(job_id.context("starting a job")?, |_| {})
            .await?;
        ensure!(job.state() == JobState::Done, "{job:?}");
        Ok(())
    }
}
