//! Chaos tests: inject seeded random faults while clients run a workload, and then check the cluster's guarantees.
//!
//! [`schedule`] generates the faults, [`inject`] applies them to a cluster, [`load`] runs the clients, and
//! [`final_checks`] verifies the result. [`backfill`], [`events`] and [`feed`] are separate chaos tests for jobs,
//! subscriptions and change feeds.

mod attempts;
pub mod backfill;
mod client;
pub mod encoder_faults;
pub mod events;
pub mod feed;
pub mod final_checks;
pub mod inject;
pub mod load;
mod resharding;
pub mod scaling;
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
use final_checks::Recall;
use load::{Counts, Load, LoadOptions};
use schedule::{Event, random_faults, random_kills};

/// The maximum time for the replicas to converge after the last fault.
const CONVERGENCE_TIMEOUT: Duration = Duration::from_secs(60);
/// How far recall may drop below the collection's target. A drop to the target itself is normal, because an index may
/// lower its `ef` at any time.
const MAX_RECALL_LOSS: f64 = 0.005;
const TARGET_RECALL: f64 = 0.99;
const COLLECTION: &str = "chaos";
/// An empty collection with an embedding model, for searches by image.
const IMAGE_COLLECTION: &str = "images";

/// Settings of a chaos test.
#[derive(Debug, Clone)]
pub struct ChaosOptions {
    /// Seed of the faults and operations.
    pub seed: u64,
    /// Time during which faults begin.
    pub duration: Duration,
    /// Number of clients.
    pub clients: usize,
    /// Whether to inject only kills, at a higher rate.
    pub only_kills: bool,
}

/// Result of a chaos test.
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
    pub convergence_time: Duration,
    /// Recall@10 before and after the chaos test.
    pub recall: (f64, f64),
}

/// Returns the options of a cluster for chaos tests: three shard nodes and two coordinators, connected through proxies.
/// Raft logs are kept short, so that replicas need snapshots to catch up. Exact search is disabled, so that recall is
/// measured on the HNSW graphs.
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

/// Starts a cluster, injects faults under load, and runs all checks. Errors include the seed and the fault schedule.
pub async fn run(cluster: ClusterOptions, chaos: &ChaosOptions) -> Result<Report> {
    let cluster = Cluster::start(cluster).await?;
    run_with(&cluster, chaos, async { Ok(()) }).await
}

/// Like [`run`], with a read replica among the victims, and while the replication factor goes up and down.
pub async fn run_with_scaling(cluster: ClusterOptions, chaos: &ChaosOptions) -> Result<Report> {
    let mut cluster = Cluster::start_large(cluster).await?;
    cluster.add_read_replica()?;
    let report = run_with(&cluster, chaos, scaling::change_replication(&cluster, chaos.duration)).await?;
    scaling::wait_for_read_replicas(&cluster).await?;
    Ok(report)
}

/// Runs a chaos test in which an operator makes `changes` during the faults.
async fn run_with(
    cluster: &Cluster,
    chaos: &ChaosOptions,
    changes: impl Future<Output = Result<()>>,
) -> Result<Report> {
    let draw = if chaos.only_kills { random_kills } else { random_faults };
    let events = draw(chaos.seed, cluster.nodes(), cluster.shape().groups, chaos.duration);
    let schedule: String = events.iter().map(|event| format!("\n  {event}")).collect();
    let outcome = run_and_check(cluster, chaos, &events, changes).await;
    outcome.with_context(|| format!("{}={}, faults:{schedule}\n", crate::vectors::SEED_VARIABLE, chaos.seed))
}

async fn run_and_check(
    cluster: &Cluster,
    chaos: &ChaosOptions,
    events: &[Event],
    changes: impl Future<Output = Result<()>>,
) -> Result<Report> {
    let clients = (0..cluster.coordinators())
        .map(|i| cluster.coordinator_client(i))
        .collect::<Result<Vec<_>>>()?;
    clients[0].create(COLLECTION, Some(values::DIMENSION as u32)).await?;
    let target = UpdateCollectionRequest {
        collection: COLLECTION.into(),
        target_recall: Some(TARGET_RECALL),
        ..Default::default()
    };
    clients[0].collections().update_collection(target).await?;
    let recall = Recall::prepare(&clients[0], COLLECTION, chaos.seed).await?;
    let recall_before = recall.measure(cluster, &BTreeMap::new()).await?;

    clients[0].create(IMAGE_COLLECTION, None).await?;
    let options = LoadOptions {
        collection: COLLECTION.to_owned(),
        seed: chaos.seed,
        clients: chaos.clients,
        image_collection: Some(IMAGE_COLLECTION.to_owned()),
    };
    let load = Load::start(&clients, &options);
    let (faults, ()) = tokio::try_join!(inject::run_faults(cluster, events), changes)?;
    let started_at = Instant::now();
    inject::end_all(cluster)?;
    load.wait_for(100, CONVERGENCE_TIMEOUT)
        .await
        .context("after the faults ended")?;

    let records = load.finish().await?;
    let status = cluster
        .wait_converged(CONVERGENCE_TIMEOUT.saturating_sub(started_at.elapsed()))
        .await?;
    let converged = started_at.elapsed();

    let present = final_checks::read_all(&clients[0], COLLECTION, &records).await?;
    records.history.check()?;
    let violations = records.violations();
    if !violations.is_empty() {
        bail!("{} violations:\n  {}", violations.len(), violations.join("\n  "));
    }
    let actual = image_count(&status);
    let expected = (present.len() + Recall::IMAGES) as u64;
    if actual != expected {
        bail!("{actual} images in the cluster, but reads find {expected}");
    }
    final_checks::check_searches_on_any_replica(&clients[0], COLLECTION, &records, &present).await?;

    let recall_after = recall.measure(cluster, &present).await?;
    if recall_after < recall_before.min(TARGET_RECALL) - MAX_RECALL_LOSS {
        bail!("recall@10 was {recall_before:.4} before and is {recall_after:.4}");
    }
    let tally = records.history.tally();
    let counts = records.counts();
    Ok(Report {
        faults,
        kills: cluster.kills(),
        tally,
        counts,
        convergence_time: converged,
        recall: (recall_before, recall_after),
    })
}
