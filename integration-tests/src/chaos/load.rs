//! The workload of a chaos test: clients that write, delete, read and search, and record the results.

use std::collections::BTreeMap;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::sync::{Arc, Mutex, PoisonError};
use std::time::Duration;

use anyhow::{Context, Result, ensure};
use omma_proto::v1::query::Target;
use omma_proto::v1::{Consistency, Query, SearchRequest, SearchResponse, SessionToken};
use tokio::sync::watch;
use tokio::task::JoinSet;
use tokio::time::{Instant, timeout};
use tonic::Status;

use super::{client, values};
use crate::client::{Client, by_vector};
use crate::history::History;
use crate::images::{draw, png};
use crate::vectors::generator;

/// A client-side timeout, in case a coordinator ignores the shorter gRPC deadline.
const SEARCH_TIMEOUT: Duration = Duration::from_secs(3);

/// Settings of the clients.
#[derive(Debug, Clone)]
pub struct LoadOptions {
    /// Collection for the operations. Its vector space must have [`values::DIMENSION`] dimensions.
    pub collection: String,
    /// Seed of the operations and embeddings.
    pub seed: u64,
    /// The number of clients that write. Read-only clients are started in addition.
    pub clients: usize,
    /// A collection with an embedding model. If set, one client searches it by image.
    pub image_collection: Option<String>,
}

/// Counts of operations that are not in the history.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub struct Counts {
    /// Acknowledged writes.
    pub writes: u64,
    /// Writes that were sent again with their request ID after their acknowledgment.
    pub replays: u64,
    /// Successful reads at level SESSION.
    pub session_reads: u64,
    /// Successful searches at level ANY.
    pub any_searches: u64,
    /// Failed searches at level ANY.
    pub failed_any_searches: u64,
    /// Successful searches by image.
    pub image_searches: u64,
    /// Failed searches by image.
    pub failed_image_searches: u64,
}

/// The operations and violations that the clients have recorded.
#[derive(Debug)]
pub struct Records {
    /// Operations at level LINEARIZABLE.
    pub history: History,
    /// Seed of the embeddings.
    pub seed: u64,
    pub(super) collection: String,
    pub(super) stop: AtomicBool,
    pub(super) acknowledged: AtomicU64,
    /// The image of the latest acknowledged write.
    pub(super) last_acknowledged: watch::Sender<String>,
    pub(super) repeats: AtomicU64,
    pub(super) sessions: AtomicU64,
    any_searches: AtomicU64,
    failed_any_searches: AtomicU64,
    image_searches: AtomicU64,
    failed_image_searches: AtomicU64,
    violations: Mutex<Vec<String>>,
    /// The value that was last written, by image. Used to search for deleted images.
    last_upserts: Mutex<BTreeMap<String, u64>>,
}

impl Records {
    fn new(options: &LoadOptions) -> Self {
        Self {
            history: History::default(),
            seed: options.seed,
            collection: options.collection.clone(),
            stop: AtomicBool::new(false),
            acknowledged: AtomicU64::new(0),
            last_acknowledged: watch::Sender::default(),
            repeats: AtomicU64::new(0),
            sessions: AtomicU64::new(0),
            any_searches: AtomicU64::new(0),
            failed_any_searches: AtomicU64::new(0),
            image_searches: AtomicU64::new(0),
            failed_image_searches: AtomicU64::new(0),
            violations: Mutex::default(),
            last_upserts: Mutex::default(),
        }
    }

    pub(super) fn stopped(&self) -> bool {
        self.stop.load(Ordering::Relaxed)
    }

    pub(super) fn record_violation(&self, message: String) {
        self.violations
            .lock()
            .unwrap_or_else(PoisonError::into_inner)
            .push(message);
    }

    pub(super) fn record_upsert(&self, id: &str, value: u64) {
        self.last_upserts
            .lock()
            .unwrap_or_else(PoisonError::into_inner)
            .insert(id.to_owned(), value);
    }

    /// Returns the violations that clients detected directly, outside the linearizability check.
    pub fn violations(&self) -> Vec<String> {
        self.violations.lock().unwrap_or_else(PoisonError::into_inner).clone()
    }

    /// Returns the last value that was upserted for each image.
    pub fn last_upserts(&self) -> BTreeMap<String, u64> {
        self.last_upserts.lock().unwrap_or_else(PoisonError::into_inner).clone()
    }

    /// Returns the current operation counts.
    pub fn counts(&self) -> Counts {
        let read = |number: &AtomicU64| number.load(Ordering::Relaxed);
        Counts {
            writes: read(&self.acknowledged),
            replays: read(&self.repeats),
            session_reads: read(&self.sessions),
            any_searches: read(&self.any_searches),
            failed_any_searches: read(&self.failed_any_searches),
            image_searches: read(&self.image_searches),
            failed_image_searches: read(&self.failed_image_searches),
        }
    }
}

/// Running clients.
#[derive(Debug)]
pub struct Load {
    records: Arc<Records>,
    clients: JoinSet<()>,
}

impl Load {
    /// Starts the clients. Each request goes to a random coordinator.
    pub fn start(coordinators: &[Client], options: &LoadOptions) -> Self {
        let records = Arc::new(Records::new(options));
        let mut clients = JoinSet::new();
        for number in 0..options.clients {
            clients.spawn(client::run(number, coordinators.to_vec(), records.clone()));
        }

        for (number, coordinator) in (options.clients..).zip(coordinators) {
            clients.spawn(client::read_after_writes(number, coordinator.clone(), records.clone()));
        }
        clients.spawn(search_any(coordinators.to_vec(), records.clone()));
        if let Some(collection) = &options.image_collection {
            clients.spawn(search_by_image(
                coordinators.to_vec(),
                collection.clone(),
                records.clone(),
            ));
        }
        Self { records, clients }
    }

    /// Waits until `additional` more writes have been acknowledged.
    pub async fn wait_for(&self, additional: u64, timeout: Duration) -> Result<()> {
        let count = || self.records.acknowledged.load(Ordering::Relaxed);
        let target = count() + additional;
        let started_at = Instant::now();
        while count() < target {
            let missing = target - count();
            ensure!(
                started_at.elapsed() < timeout,
                "{missing} of {additional} writes not acknowledged within {timeout:?}"
            );
            tokio::time::sleep(Duration::from_millis(20)).await;
        }
        Ok(())
    }

    /// Lets every client finish its current operation, and returns their records.
    pub async fn finish(mut self) -> Result<Arc<Records>> {
        self.records.stop.store(true, Ordering::Relaxed);
        while let Some(client) = self.clients.join_next().await {
            client.context("a client panicked")?;
        }
        Ok(self.records)
    }
}

/// Builds a request that searches for the embedding of `value`.
pub(super) fn search(
    records: &Records,
    value: u64,
    consistency: Consistency,
    tokens: Vec<SessionToken>,
) -> SearchRequest {
    let target = Some(by_vector(&values::vector(records.seed, value)));
    SearchRequest {
        collection: records.collection.clone(),
        query: Some(Query {
            target,
            k: 3,
            ..Default::default()
        }),
        consistency: consistency.into(),
        session_tokens: tokens,
        include_attributes: true,
        ..Default::default()
    }
}

/// Returns the ID and value of each hit. Records a violation for each hit with a wrong score.
pub(super) fn hits(records: &Records, query_value: u64, response: &SearchResponse) -> Vec<(String, u64)> {
    let query = values::vector(records.seed, query_value);
    let mut results = Vec::new();
    for hit in &response.hits {
        let Some(value) = values::from_attributes(&hit.attributes) else {
            continue;
        };
        let expected = values::dot(&query, &values::vector(records.seed, value));
        if (expected - hit.score).abs() > 1e-3 {
            records.record_violation(format!("{hit:?} should have score {expected}"));
        }
        results.push((hit.id.clone(), value));
    }
    results
}

/// Searches continuously at level ANY. The hits may be outdated, but must have been stored at some time.
async fn search_any(coordinators: Vec<Client>, records: Arc<Records>) {
    let mut rng = generator(records.seed, u64::MAX);
    let mut value = 0;
    while !records.stopped() {
        let client = &coordinators[rand::RngExt::random_range(&mut rng, 0..coordinators.len())];
        let request = super::attempts::request(search(&records, value, Consistency::Any, Vec::new()));
        let response = timeout(SEARCH_TIMEOUT, client.searches().search(request)).await;
        match response.unwrap_or_else(|_| Err(Status::deadline_exceeded("client-side timeout"))) {
            Ok(response) => {
                let results = hits(&records, value, response.get_ref());
                value = results.last().map_or(0, |(_, value)| *value);
                records.any_searches.fetch_add(1, Ordering::Relaxed);
            }
            Err(status) => {
                records.failed_any_searches.fetch_add(1, Ordering::Relaxed);
                eprintln!("a search at level ANY failed: {status}");
            }
        }
        tokio::time::sleep(Duration::from_millis(30)).await;
    }
}

/// Searches continuously by image. The encoder of any node may embed it.
async fn search_by_image(coordinators: Vec<Client>, collection: String, records: Arc<Records>) {
    let Ok(image) = png(&draw(records.seed, 64, 48)) else {
        return records.record_violation("cannot encode the query image".to_owned());
    };
    for client in coordinators.iter().cycle() {
        if records.stopped() {
            return;
        }
        let query = Query {
            target: Some(Target::Image(image.clone())),
            k: 3,
            ..Default::default()
        };
        let collection = collection.clone();
        let consistency = Consistency::Any.into();
        let request = SearchRequest {
            collection,
            query: Some(query),
            consistency,
            ..Default::default()
        };
        let response = timeout(
            SEARCH_TIMEOUT,
            client.searches().search(super::attempts::request(request)),
        )
        .await;
        let counter = if matches!(response, Ok(Ok(_))) {
            &records.image_searches
        } else {
            &records.failed_image_searches
        };
        counter.fetch_add(1, Ordering::Relaxed);
        tokio::time::sleep(Duration::from_millis(200)).await;
    }
}
