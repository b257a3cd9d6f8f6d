//! Runs storms: random faults from a seed, in a cluster of real processes.
//!
//! `.ci/run` runs one short storm of each kind. These commands run more, for a minute each; `many_storms` appends its results to
//! `target/storms.jsonl`:
//!
//! ```text
//! cargo build --workspace --bins
//! OMMA_STORMS=10 cargo test --workspace --test cluster -- --ignored --nocapture many_storms
//! OMMA_STORMS=10 cargo test --workspace --test cluster -- --ignored --nocapture many_jobs
//! OMMA_STORMS=10 cargo test --workspace --test cluster -- --ignored --nocapture many_subscriptions
//! OMMA_KILLS=1000 cargo test --workspace --test cluster -- --ignored --nocapture many_kills
//! ```

use std::io::Write;
use std::time::Duration;

use anyhow::{Context, Result};
use omma_integration_tests::cluster::ClusterOptions;
use omma_integration_tests::folders::target_folder;
use omma_integration_tests::note;
use omma_integration_tests::chaos::{Report, ChaosOptions, cluster_options, events, backfill, run};
use omma_integration_tests::vectors::seed;
use serde_json::json;

const CLIENTS: usize = 6;
/// Few enough clients to leave CPU time for background work, which shortens a storm that waits for it.
const FEW_CLIENTS: usize = 2;

/// With every other seed, even a small index keeps codes, in several segments.
fn either_index(name: &str, seed: u64) -> ClusterOptions {
    let codes = ["--codes-above-mib", "0", "--index-segment-size", "60"];
    cluster_options(name).shard_flags(if seed.is_multiple_of(2) { &codes } else { &[] })
}

fn told(seed: u64, report: &Report) -> serde_json::Value {
    json!({
        "seed": seed,
        "faults": report.faults,
        "images": report.tally.images,
        "done": report.tally.done,
        "failed": report.tally.failed,
        "unknown": report.tally.unknown,
        "repeats": report.counts.repeats,
        "session_reads": report.counts.sessions,
        "any_searches": report.counts.any,
        "any_searches_failed": report.counts.any_failed,
        "picture_searches": report.counts.pictures,
        "picture_searches_failed": report.counts.pictures_failed,
        "converged_ms": report.converged.as_millis() as u64,
        "recall_before": report.recall.0,
        "recall_after": report.recall.1,
    })
}

#[tokio::test(flavor = "multi_thread")]
async fn histories_are_linearizable_and_recall_stays() -> Result<()> {
    let storm = short_storm("storm", CLIENTS);
    let report = run(either_index("storm", storm.seed), &storm).await?;
    note!("storm: {}", told(storm.seed, &report));
    Ok(())
}

/// A storm of ten seconds, seeded for `test`.
fn short_storm(test: &str, clients: usize) -> ChaosOptions {
    ChaosOptions {
        seed: seed(test),
        lasts: Duration::from_secs(10),
        clients,
        only_kills: false,
    }
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "slow: a chaos test"]
async fn backfills_continue_and_store_no_stale_vector() -> Result<()> {
    let (fills, writes) = backfill::run(cluster_options("job_storm"), &short_storm("job_storm", FEW_CLIENTS)).await?;
    note!("storm with jobs: {fills} fills, {writes} writes");
    Ok(())
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "slow: a chaos test"]
async fn each_matching_write_is_one_event() -> Result<()> {
    let (writes, events) =
        events::run(cluster_options("event_storm"), &short_storm("event_storm", FEW_CLIENTS)).await?;
    note!("storm with subscriptions: {writes} writes, {events} events");
    Ok(())
}

/// As many long storms as `OMMA_STORMS` says.
fn long_storms(test: &str) -> impl Iterator<Item = ChaosOptions> {
    let storms = std::env::var("OMMA_STORMS")
        .ok()
        .and_then(|v| v.parse().ok())
        .unwrap_or(5);
    let first = seed(test);
    let storm = |seed| ChaosOptions {
        seed,
        lasts: Duration::from_secs(40),
        clients: CLIENTS,
        only_kills: false,
    };
    (0..storms).map(move |i| storm(first.wrapping_add(i)))
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "nightly: repeats a chaos test with more seeds, for a minute each"]
async fn nightly_many_jobs() -> Result<()> {
    for storm in long_storms("many_jobs") {
        let (fills, writes) = backfill::run(cluster_options("many_jobs"), &storm).await?;
        note!("storm with jobs: seed {}, {fills} fills, {writes} writes", storm.seed);
    }
    Ok(())
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "nightly: repeats a chaos test with more seeds, for a minute each"]
async fn nightly_many_subscriptions() -> Result<()> {
    for storm in long_storms("many_subscriptions") {
        let (writes, events) = events::run(cluster_options("many_subscriptions"), &storm).await?;
        note!(
            "storm with subscriptions: seed {}, {writes} writes, {events} events",
            storm.seed
        );
    }
    Ok(())
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "nightly: repeats a chaos test with more seeds, for a minute each"]
async fn nightly_many_storms() -> Result<()> {
    let number = |name: &str, default| std::env::var(name).ok().and_then(|v| v.parse().ok()).unwrap_or(default);
    let storms = number("OMMA_STORMS", 5);
    let seconds = number("OMMA_STORM_SECONDS", 50);
    let first = seed("many_storms");
    let path = target_folder()?.join("storms.jsonl");
    let mut failed = Vec::new();
    for seed in (0..storms).map(|i| first.wrapping_add(i)) {
        let storm = ChaosOptions {
            seed,
            lasts: Duration::from_secs(seconds),
            clients: CLIENTS,
            only_kills: false,
        };
        let line = match run(either_index("many_storms", seed), &storm).await {
            Ok(report) => told(seed, &report),
            Err(error) => {
                note!("storm FAILED: {error:#}");
                failed.push(seed);
                json!({ "seed": seed, "error": format!("{error:#}") })
            }
        };
        let mut file = std::fs::OpenOptions::new().create(true).append(true).open(&path)?;
        writeln!(file, "{line}").with_context(|| path.display().to_string())?;
        note!("storm: {line}");
    }
    anyhow::ensure!(failed.is_empty(), "seeds {failed:?} failed");
    Ok(())
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "nightly: repeats a chaos test until 50 processes were killed"]
async fn nightly_many_kills() -> Result<()> {
    let wanted = std::env::var("OMMA_KILLS")
        .ok()
        .and_then(|v| v.parse().ok())
        .unwrap_or(50);
    let mut seed = seed("many_kills");
    let mut kills = 0;
    let mut writes = 0;
    while kills < wanted {
        let storm = ChaosOptions {
            seed,
            lasts: Duration::from_secs(60),
            clients: CLIENTS,
            only_kills: true,
        };
        let report = run(cluster_options("many_kills"), &storm).await?;
        kills += report.kills;
        writes += report.counts.writes;
        note!(
            "{kills} kills, {writes} acknowledged writes, none lost; replicas equal after {:.2?}",
            report.converged
        );
        seed = seed.wrapping_add(1);
    }
    Ok(())
}
