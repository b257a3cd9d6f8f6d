//! Storms: random faults from a seed while clients work, followed by checks.
//!
//! [`schedule`] chooses the faults (pure), [`inject`] injects them into a cluster, [`load`] has the clients, and [`after_storm`] the
//! checks at the end. [`filling`] and [`events`] are storms of their own, for jobs and for subscriptions.

pub mod after_storm;
mod attempts;
mod client;
pub mod encoder_faults;
pub mod events;
pub mod filling;
pub mod inject;
pub mod load;
pub mod schedule;
pub mod values;

use std::collections::BTreeMap;
use std::time::Duration;

use anyhow::{Context, Result, bail};
use omma_proto::v1::UpdateCollectionRequest;
use tokio::time::Instant;

use crate::cluster::{Cluster, ClusterOptions};
use crate::convergence::image_count;
use crate::history::Tally;
use after_storm::Recall;
use load::{Counts, Load, LoadOptions};
use schedule::{Event, draw, draw_kills};

/// Longest time until all replicas are equal after the last fault.
const CONVERGENCE_TIMEOUT: Duration = Duration::from_secs(60);
/// Largest loss of recall during a storm, below the target of the collection: an index lowers its effort down to that at any time.
const RECALL_LOSS: f64 = 0.005;
const TARGET_RECALL: f64 = 0.99;
const COLLECTION: &str = "storm";
/// An empty collection in the encoder's vector space.
const PICTURES: &str = "pictures";

/// Settings of a storm.
#[derive(Debug, Clone)]
pub struct StormOptions {
    /// Seed of the faults and operations.
    pub seed: u64,
    /// Time during which faults begin.
    pub lasts: Duration,
    /// Number of clients.
    pub clients: usize,
    /// Only kill processes, more often.
    pub only_kills: bool,
}

/// Result of a storm.
#[derive(Debug, Clone)]
pub struct Report {
    /// Names of the faults, in order.
    pub faults: Vec<&'static str>,
    /// Number of killed processes.
    pub kills: usize,
    /// Operations by outcome.
    pub tally: Tally,
    /// Counts of other operations.
    pub counts: Counts,
    /// Time from the end of the last fault until all replicas were equal.
    pub converged: Duration,
    /// Recall@10 before and after the storm.
    pub recall: (f64, f64),
}

/// The cluster for storms: three nodes and two coordinators, connected by proxies. It keeps little log, so that replicas need snapshots
/// after a fault, and searches the graphs of small collections, too, so that their recall is measured.
pub fn cluster_options(name: &str) -> ClusterOptions {
    let options = ClusterOptions {
        proxied: true,
        coordinators: 2,
        ..ClusterOptions::named(name)
    };
    options.shard_flags(&[
        "--snapshot-every",
        "300",
        "--keep-logs",
        "100",
        "--exact-search-below",
        "0",
    ])
}

/// Starts a cluster, injects the faults of a storm, and checks everything.
///
/// # Errors
/// With the seed and the faults, if a check fails.
pub async fn run(cluster: ClusterOptions, storm: &StormOptions) -> Result<Report> {
    let draw = if storm.only_kills { draw_kills } else { draw };
    let events = draw(storm.seed, cluster.shard_nodes, cluster.groups, storm.lasts);
    let told: String = events.iter().map(|e| format!("\n  {e}")).collect();
    let cluster = Cluster::start(cluster).await?;
    let outcome = storm_and_check(&cluster, storm, &events).await;
    outcome.with_context(|| format!("{}={}, faults:{told}\n", crate::vectors::SEED_VARIABLE, storm.seed))
}

async fn storm_and_check(cluster: &Cluster, storm: &StormOptions, events: &[Event]) -> Result<Report> {
    let clients = (0..cluster.coordinators())
        .map(|i| cluster.client_of(i))
        .collect::<Result<Vec<_>>>()?;
    clients[0].create(COLLECTION, Some(values::DIMENSION as u32)).await?;
    let target = UpdateCollectionRequest {
        collection: COLLECTION.into(),
        target_recall: Some(TARGET_RECALL),
        ..Default::default()
    };
    clients[0].collections().update_collection(target).await?;
    let recall = Recall::prepare(&clients[0], COLLECTION, storm.seed).await?;
    let before = recall.measure(cluster, &BTreeMap::new()).await?;

    clients[0].create(PICTURES, None).await?;
    let pictures = Some(PICTURES.to_owned());
    let options = LoadOptions {
        collection: COLLECTION.to_owned(),
        seed: storm.seed,
        clients: storm.clients,
        pictures,
    };
    let load = Load::begin(&clients, &options);
    let faults = inject::run_faults(cluster, events).await?;
    let begin = Instant::now();
    inject::end_all(cluster)?;
    load.wait_for(100, CONVERGENCE_TIMEOUT)
        .await
        .context("after the storm")?;
    let seen = load.finish().await?;
    let status = cluster
        .wait_converged(CONVERGENCE_TIMEOUT.saturating_sub(begin.elapsed()))
        .await?;
    let converged = begin.elapsed();

    let present = after_storm::read_all(&clients[0], COLLECTION, &seen).await?;
    seen.history.check()?;
    let violations = seen.violations();
    if !violations.is_empty() {
        bail!("{} violations:\n  {}", violations.len(), violations.join("\n  "));
    }
    let counted = image_count(&status);
    let expected = (present.len() + Recall::IMAGES) as u64;
    if counted != expected {
        bail!("{counted} images in the cluster, but reads find {expected}");
    }
    after_storm::any_replica_agrees(&clients[0], COLLECTION, &seen, &present).await?;
    let after_storm = recall.measure(cluster, &present).await?;
    if after_storm < before.min(TARGET_RECALL) - RECALL_LOSS {
        bail!("recall@10 was {before:.4} before and is {after_storm:.4}");
    }
    let tally = seen.history.tally();
    let counts = seen.counts();
    Ok(Report {
        faults,
        kills: cluster.kills(),
        tally,
        counts,
        converged,
        recall: (before, after_storm),
    })
}
