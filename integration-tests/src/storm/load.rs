//! Clients that write, delete, read and search during a storm, and record what they see.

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
use crate::pictures::{draw, png};
use crate::vectors::generator;

/// Used if a coordinator does not keep the gRPC deadline, which is shorter.
const LONGEST_SEARCH: Duration = Duration::from_secs(3);

/// Settings of the clients.
#[derive(Debug, Clone)]
pub struct LoadOptions {
    /// Collection for the operations. Its vector space must have [`values::DIMENSION`] dimensions.
    pub collection: String,
    /// Seed of the operations and embeddings.
    pub seed: u64,
    /// Number of clients, without those that only read or search.
    pub clients: usize,
    /// Collection in the encoder's vector space, for searches by picture.
    pub pictures: Option<String>,
}

/// Counts of operations that are not in the history.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub struct Counts {
    /// Acknowledged writes.
    pub writes: u64,
    /// Writes that were sent again with their request id after their acknowledgement.
    pub repeats: u64,
    /// Answered reads at level SESSION.
    pub sessions: u64,
    /// Answered searches at level ANY.
    pub any: u64,
    /// Failed searches at level ANY.
    pub any_failed: u64,
    /// Answered searches by picture.
    pub pictures: u64,
    /// Failed searches by picture.
    pub pictures_failed: u64,
}

/// Records of all clients.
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
    any: AtomicU64,
    any_failed: AtomicU64,
    pictures: AtomicU64,
    pictures_failed: AtomicU64,
    violations: Mutex<Vec<String>>,
    /// The value that was last written, by image. Used to search for deleted images.
    last_put: Mutex<BTreeMap<String, u64>>,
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
            any: AtomicU64::new(0),
            any_failed: AtomicU64::new(0),
            pictures: AtomicU64::new(0),
            pictures_failed: AtomicU64::new(0),
            violations: Mutex::default(),
            last_put: Mutex::default(),
        }
    }

    pub(super) fn stopped(&self) -> bool {
        self.stop.load(Ordering::Relaxed)
    }

    pub(super) fn violated(&self, what: String) {
        self.violations
            .lock()
            .unwrap_or_else(PoisonError::into_inner)
            .push(what);
    }

    pub(super) fn put(&self, id: &str, value: u64) {
        self.last_put
            .lock()
            .unwrap_or_else(PoisonError::into_inner)
            .insert(id.to_owned(), value);
    }

    /// Violations of promises that the history does not cover.
    pub fn violations(&self) -> Vec<String> {
        self.violations.lock().unwrap_or_else(PoisonError::into_inner).clone()
    }

    /// The value that was last written, by image.
    pub fn last_put(&self) -> BTreeMap<String, u64> {
        self.last_put.lock().unwrap_or_else(PoisonError::into_inner).clone()
    }

    /// The current counts.
    pub fn counts(&self) -> Counts {
        let read = |number: &AtomicU64| number.load(Ordering::Relaxed);
        Counts {
            writes: read(&self.acknowledged),
            repeats: read(&self.repeats),
            sessions: read(&self.sessions),
            any: read(&self.any),
            any_failed: read(&self.any_failed),
            pictures: read(&self.pictures),
            pictures_failed: read(&self.pictures_failed),
        }
    }
}

/// Running clients.
#[derive(Debug)]
pub struct Load {
    seen: Arc<Records>,
    clients: JoinSet<()>,
}

impl Load {
    /// Starts the clients. Each request goes to a random one of the coordinators.
    pub fn begin(coordinators: &[Client], options: &LoadOptions) -> Self {
        let seen = Arc::new(Records::new(options));
        let mut clients = JoinSet::new();
        for number in 0..options.clients {
            clients.spawn(client::work(number, coordinators.to_vec(), seen.clone()));
        }
        for (number, coordinator) in (options.clients..).zip(coordinators) {
            clients.spawn(client::read_after_writes(number, coordinator.clone(), seen.clone()));
        }
        clients.spawn(search_any(coordinators.to_vec(), seen.clone()));
        if let Some(pictures) = &options.pictures {
            clients.spawn(search_pictures(coordinators.to_vec(), pictures.clone(), seen.clone()));
        }
        Self { seen, clients }
    }

    /// Waits for `more` further acknowledged writes.
    ///
    /// # Errors
    /// If that takes longer than `patience`.
    pub async fn wait_for(&self, more: u64, patience: Duration) -> Result<()> {
        let count = || self.seen.acknowledged.load(Ordering::Relaxed);
        let target = count() + more;
        let begin = Instant::now();
        while count() < target {
            let missing = target - count();
            ensure!(
                begin.elapsed() < patience,
                "{missing} of {more} writes not acknowledged within {patience:?}"
            );
            tokio::time::sleep(Duration::from_millis(20)).await;
        }
        Ok(())
    }

    /// Lets every client finish its current operation, and returns their records.
    ///
    /// # Errors
    /// If a client panicked.
    pub async fn finish(mut self) -> Result<Arc<Records>> {
        self.seen.stop.store(true, Ordering::Relaxed);
        while let Some(client) = self.clients.join_next().await {
            client.context("a client panicked")?;
        }
        Ok(self.seen)
    }
}

/// A search by the embedding of `value`.
pub(super) fn search(seen: &Records, value: u64, consistency: Consistency, tokens: Vec<SessionToken>) -> SearchRequest {
    let target = Some(by_vector(&values::vector(seen.seed, value)));
    SearchRequest {
        collection: seen.collection.clone(),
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

/// The hits as (id, value). A hit with the wrong score counts as a violation.
pub(super) fn hits(seen: &Records, sought: u64, answer: &SearchResponse) -> Vec<(String, u64)> {
    let query = values::vector(seen.seed, sought);
    let mut found = Vec::new();
    for hit in &answer.hits {
        let Some(value) = values::of_attributes(&hit.attributes) else {
            continue;
        };
        let expected = values::dot(&query, &values::vector(seen.seed, value));
        if (expected - hit.score).abs() > 1e-3 {
            seen.violated(format!("{hit:?} should have score {expected}"));
        }
        found.push((hit.id.clone(), value));
    }
    found
}

/// Searches continuously at level ANY. The hits may be outdated, but must have been stored at some time.
async fn search_any(coordinators: Vec<Client>, seen: Arc<Records>) {
    let mut rng = generator(seen.seed, u64::MAX);
    let mut value = 0;
    while !seen.stopped() {
        let client = &coordinators[rand::RngExt::random_range(&mut rng, 0..coordinators.len())];
        let request = super::attempts::request(search(&seen, value, Consistency::Any, Vec::new()));
        let answer = timeout(LONGEST_SEARCH, client.searches().search(request)).await;
        match answer.unwrap_or_else(|_| Err(Status::deadline_exceeded("the test's own patience is over"))) {
            Ok(answer) => {
                let found = hits(&seen, value, answer.get_ref());
                value = found.last().map_or(0, |(_, value)| *value);
                seen.any.fetch_add(1, Ordering::Relaxed);
            }
            Err(status) => {
                seen.any_failed.fetch_add(1, Ordering::Relaxed);
                eprintln!("a search at level ANY failed: {status}");
            }
        }
        tokio::time::sleep(Duration::from_millis(30)).await;
    }
}

/// Searches continuously by picture. The encoder of any node may embed it.
async fn search_pictures(coordinators: Vec<Client>, collection: String, seen: Arc<Records>) {
    let Ok(picture) = png(&draw(seen.seed, 64, 48)) else {
        return seen.violated("no picture to search by".to_owned());
    };
    for client in coordinators.iter().cycle() {
        if seen.stopped() {
            return;
        }
        let query = Query {
            target: Some(Target::Image(picture.clone())),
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
        let answer = timeout(
            LONGEST_SEARCH,
            client.searches().search(super::attempts::request(request)),
        )
        .await;
        let counted = if matches!(answer, Ok(Ok(_))) {
            &seen.pictures
        } else {
            &seen.pictures_failed
        };
        counted.fetch_add(1, Ordering::Relaxed);
        tokio::time::sleep(Duration::from_millis(200)).await;
    }
}
