//! Erases deleted data from the node's disk: periodically, after a purge, and when a client asks for it.
//!
//! A deletion only hides an image. Its bytes stay in files that are never modified: the Raft log, the store's journal
//! and SSTables, and the index checkpoints. An *erasure* replaces all of these files. This module decides when, and
//! [`steps`] does the work.

mod joining;
mod schedule;
mod steps;

use std::time::Duration;

use omma_engine::StateError;
use omma_metadata::feature_level::is_upgraded;
use omma_proto_internal::v1::CompletedErasure;
use omma_raft::format::{message_with_checksum, read_message};
use omma_raft::store::{Store, Table};
use omma_server::metrics::Scrape;
use omma_server::threads::blocking;
use parking_lot::Mutex;
use tokio::time::Instant;

use self::schedule::{Reason, Schedule};
use self::steps::Erasure;
use super::rejoin;
use crate::cluster::Cluster;
use crate::replicas::propose::now_micros;

const TABLE: &str = "erasure";
const COMPLETED_KEY: &[u8] = b"completed";
const CHECK_INTERVAL: Duration = Duration::from_secs(1);

/// Runs the node's erasures, one at a time.
pub(super) struct Eraser {
    table: Table,
    completed: Mutex<CompletedErasure>,
    /// What the current erasure is doing, or why the last attempt has failed.
    activity: Mutex<String>,
    /// Since when an erasure has been due without being completed.
    due_since: Mutex<Option<Instant>>,
}

impl Eraser {
    /// Loads the record of the last erasure. The first interval of a node begins with its first start.
    pub(super) fn open(store: &Store) -> Result<Self, StateError> {
        let table = store.table(TABLE)?;
        let completed = match table.get(COMPLETED_KEY)? {
            Some(value) => read_message("record of the last erasure", &value)?,
            None => {
                let initial = CompletedErasure {
                    erasure_id: 0,
                    start_micros: now_micros(),
                };
                table.insert(COMPLETED_KEY, message_with_checksum(&initial))?;
                initial
            }
        };
        Ok(Self {
            table,
            completed: Mutex::new(completed),
            activity: Mutex::default(),
            due_since: Mutex::default(),
        })
    }

    /// Returns the ID up to which all requested erasures are complete on this node.
    pub(super) fn completed_id(&self) -> u64 {
        self.completed.lock().erasure_id
    }

    pub(super) fn activity(&self) -> String {
        self.activity.lock().clone()
    }

    pub(super) fn scrape(&self, out: &mut Scrape) {
        let pending = self.due_since.lock().map_or(Duration::ZERO, |time| time.elapsed());
        out.gauge(
            "omma_erasure_pending_seconds",
            "Time for which an erasure of deleted data has been due on this node without completing.",
            &[],
            pending.as_secs_f64(),
        );
    }

    /// If this node is still empty, it adopts the erasures that the cluster at `addresses` has completed. After any
    /// failure, the node only repeats them.
    pub(super) async fn prepare_to_join(&self, cluster: &Cluster, addresses: Vec<String>) {
        let Some(erasure_id) = joining::fetch_adoptable_id(cluster, &addresses).await else {
            return;
        };
        let data_dir = cluster.config.flags.data_dir.clone();
        let quarantine_folders = blocking(move || rejoin::list_quarantine_folders(&data_dir)).await;
        let has_raft_state = cluster.replicas.metadata().is_initialized().await.unwrap_or(true);
        let is_empty = !has_raft_state && quarantine_folders.is_ok_and(|folders| folders.is_empty());

        let adopted = CompletedErasure {
            erasure_id,
            ..*self.completed.lock()
        };
        if is_empty && let Err(error) = self.record(adopted).await {
            tracing::warn!(%error, "cannot record the erasures that the cluster has completed");
        }
    }

    /// Starts an erasure whenever one is due. Never returns.
    pub(super) async fn run(&self, cluster: &Cluster) {
        let interval = Duration::from_secs(cluster.config.flags.erasure_interval);
        let mut schedule = Schedule::new(interval, cluster.node_id, Instant::now());

        loop {
            tokio::time::sleep(CHECK_INTERVAL).await;
            let metadata = cluster.metadata.current();
            let completed = *self.completed.lock();
            let Some(reason) = schedule.reason_to_erase(&metadata, &completed, now_micros(), Instant::now()) else {
                continue;
            };
            self.due_since.lock().get_or_insert_with(Instant::now);
            if !is_upgraded(&metadata) || !schedule.may_attempt(&metadata, Instant::now()) {
                continue;
            }

            let started = Instant::now();
            match self.erase(cluster, reason).await {
                Ok(()) => schedule.record_success(started.elapsed(), Instant::now()),
                Err(error) => {
                    tracing::warn!(%error, "cannot erase deleted data yet");
                    *self.activity.lock() = format!("waiting to try again: {error}");
                    schedule.record_failure(&metadata, Instant::now());
                }
            }
        }
    }

    async fn erase(&self, cluster: &Cluster, reason: Reason) -> Result<(), steps::Failure> {
        let started = Instant::now();
        let start_micros = now_micros();
        let erasure = Erasure {
            cluster,
            activity: &self.activity,
        };
        let completed = CompletedErasure {
            erasure_id: erasure.run().await?,
            start_micros,
        };

        self.record(completed).await?;
        *self.due_since.lock() = None;
        self.activity.lock().clear();
        tracing::info!(?reason, took = ?started.elapsed(), "erased deleted data from the disk");
        Ok(())
    }

    /// Stores the record of the last erasure. If a crash loses this write, the node only repeats the erasure.
    async fn record(&self, completed: CompletedErasure) -> Result<(), steps::Failure> {
        let table = self.table.clone();
        blocking(move || table.insert(COMPLETED_KEY, message_with_checksum(&completed))).await?;
        *self.completed.lock() = completed;
        Ok(())
    }
}
