//! Chaos tests: seeded random faults in a cluster of real processes.
//!
//! `.ci/run` runs one short test of each kind. These commands run longer ones, of about a minute each.
//! `nightly_many_chaos_runs` appends its results to `target/chaos.jsonl`:
//!
//! ```text
//! cargo build --workspace --bins
//! OMMA_CHAOS_RUNS=10 cargo test --workspace --test cluster -- --ignored --nocapture many_chaos_runs
//! OMMA_CHAOS_RUNS=10 cargo test --workspace --test cluster -- --ignored --nocapture many_jobs
//! OMMA_CHAOS_RUNS=10 cargo test --workspace --test cluster -- --ignored --nocapture many_subscriptions
//! OMMA_CHAOS_RUNS=10 cargo test --workspace --test cluster -- --ignored --nocapture many_feeds
//! OMMA_CHAOS_RUNS=10 cargo test --workspace --test cluster -- --ignored --nocapture many_scalings
//! OMMA_KILLS=1000 cargo test --workspace --test cluster -- --ignored --nocapture many_kills
//! ```

use std::io::Write;
use std::time::Duration;

use anyhow::{Context, Result};
use omma_integration_tests::chaos::{
    ChaosOptions, Report, backfill, cluster_options, events, feed, run, run_with_scaling,
};
use omma_integration_tests::cluster::ClusterOptions;
use omma_integration_tests::folders::target_folder;
use omma_integration_tests::note;
use omma_integration_tests::vectors::seed;
use serde_json::json;

const CLIENTS: usize = 6;
/// Few enough clients to leave CPU time for background work, which speeds up tests that wait for it.
const FEW_CLIENTS: usize = 2;

/// Returns cluster options that, for even seeds, force an IVF index with small segments and frequent merges.
fn options_for_seed(name: &str, seed: u64) -> ClusterOptions {
    let ivf_flags = ["--ivf-threshold", "40", "--max-segment-size", "200"];
    cluster_options(name).shard_flags(if seed.is_multiple_of(2) { &ivf_flags } else { &[] })
}

fn report_json(seed: u64, report: &Report) -> serde_json::Value {
    json!({
        "seed": seed,
        "faults": report.faults,
        "images": report.tally.images,
        "done": report.tally.done,
        "failed": report.tally.failed,
        "unknown": report.tally.unknown,
        "repeats": report.counts.replays,
        "session_reads": report.counts.session_reads,
        "any_searches": report.counts.any_searches,
        "any_searches_failed": report.counts.failed_any_searches,
        "image_searches": report.counts.image_searches,
        "image_searches_failed": report.counts.failed_image_searches,
        "converged_ms": report.convergence_time.as_millis() as u64,
        "recall_before": report.recall.0,
        "recall_after": report.recall.1,
    })
}

#[tokio::test(flavor = "multi_thread")]
async fn histories_are_linearizable_and_recall_is_preserved() -> Result<()> {
    let options = short_run("storm", CLIENTS);
    let report = run(options_for_seed("storm", options.seed), &options).await?;
    note!("chaos test: {}", report_json(options.seed, &report));
    Ok(())
}

/// Returns the options for a ten-second run, seeded for `test`.
fn short_run(test: &str, clients: usize) -> ChaosOptions {
    ChaosOptions {
        seed: seed(test),
        duration: Duration::from_secs(10),
        clients,
        only_kills: false,
    }
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "slow: a chaos test"]
async fn backfills_continue_and_store_no_stale_vector() -> Result<()> {
    let (fills, writes) = backfill::run(cluster_options("job_storm"), &short_run("job_storm", FEW_CLIENTS)).await?;
    note!("chaos test with jobs: {fills} fills, {writes} writes");
    Ok(())
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "slow: a chaos test"]
async fn each_matching_write_is_one_event() -> Result<()> {
    let (writes, events) = events::run(cluster_options("event_storm"), &short_run("event_storm", FEW_CLIENTS)).await?;
    note!("chaos test with subscriptions: {writes} writes, {events} events");
    Ok(())
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "slow: a chaos test"]
async fn a_cache_that_follows_a_change_feed_equals_the_collection() -> Result<()> {
    let options = ChaosOptions {
        only_kills: true,
        ..short_run("feed_storm", FEW_CLIENTS)
    };
    let (writes, events) = feed::run(cluster_options("feed_storm"), &options).await?;
    note!("chaos test with change feeds: {writes} writes, {events} events");
    Ok(())
}

/// Returns the options for each long run. `OMMA_CHAOS_RUNS` sets the number of runs.
fn long_runs(test: &str) -> impl Iterator<Item = ChaosOptions> {
    let run_count = std::env::var("OMMA_CHAOS_RUNS")
        .ok()
        .and_then(|v| v.parse().ok())
        .unwrap_or(5);
    let first_seed = seed(test);
    let options = |seed| ChaosOptions {
        seed,
        duration: Duration::from_secs(40),
        clients: CLIENTS,
        only_kills: false,
    };
    (0..run_count).map(move |i| options(first_seed.wrapping_add(i)))
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "nightly: repeats a chaos test with more seeds, for a minute each"]
async fn nightly_many_jobs() -> Result<()> {
    for options in long_runs("many_jobs") {
        let (fills, writes) = backfill::run(cluster_options("many_jobs"), &options).await?;
        note!(
            "chaos test with jobs: seed {}, {fills} fills, {writes} writes",
            options.seed
        );
    }
    Ok(())
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "nightly: repeats a chaos test with more seeds, for a minute each"]
async fn nightly_many_subscriptions() -> Result<()> {
    for options in long_runs("many_subscriptions") {
        let (writes, events) = events::run(cluster_options("many_subscriptions"), &options).await?;
        note!(
            "chaos test with subscriptions: seed {}, {writes} writes, {events} events",
            options.seed
        );
    }
    Ok(())
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "nightly: repeats a chaos test with more seeds, for a minute each"]
async fn nightly_many_feeds() -> Result<()> {
    for mut options in long_runs("many_feeds") {
        // The jobs by filter and the three readers also need CPU time.
        options.clients = FEW_CLIENTS;
        let (writes, events) = feed::run(cluster_options("many_feeds"), &options).await?;
        note!(
            "chaos test with change feeds: seed {}, {writes} writes, {events} events",
            options.seed
        );
    }
    Ok(())
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "nightly: repeats a chaos test with more seeds, for a minute each"]
async fn nightly_many_scalings() -> Result<()> {
    for mut options in long_runs("many_scalings") {
        options.clients = FEW_CLIENTS;
        let cluster = ClusterOptions {
            shard_nodes: 4,
            ..options_for_seed("many_scalings", options.seed)
        };
        let report = run_with_scaling(cluster, &options).await?;
        note!("chaos test with scaling: {}", report_json(options.seed, &report));
    }
    Ok(())
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "nightly: repeats a chaos test with more seeds, for a minute each"]
async fn nightly_many_chaos_runs() -> Result<()> {
    let env_number = |name: &str, default| std::env::var(name).ok().and_then(|v| v.parse().ok()).unwrap_or(default);
    let run_count = env_number("OMMA_CHAOS_RUNS", 5);
    let seconds = env_number("OMMA_CHAOS_SECONDS", 50);
    let first_seed = seed("many_storms");
    let path = target_folder()?.join("chaos.jsonl");
    let mut failed = Vec::new();
    for seed in (0..run_count).map(|i| first_seed.wrapping_add(i)) {
        let options = ChaosOptions {
            seed,
            duration: Duration::from_secs(seconds),
            clients: CLIENTS,
            only_kills: false,
        };
        let line = match run(options_for_seed("many_storms", seed), &options).await {
            Ok(report) => report_json(seed, &report),
            Err(error) => {
                note!("chaos test FAILED: {error:#}");
                failed.push(seed);
                json!({ "seed": seed, "error": format!("{error:#}") })
            }
        };
        let mut file = std::fs::OpenOptions::new().create(true).append(true).open(&path)?;
        writeln!(file, "{line}").with_context(|| path.display().to_string())?;
        note!("chaos test: {line}");
    }
    anyhow::ensure!(failed.is_empty(), "seeds {failed:?} failed");
    Ok(())
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "nightly: repeats a chaos test until 50 processes were killed"]
async fn nightly_many_kills() -> Result<()> {
    let target_kills = std::env::var("OMMA_KILLS")
        .ok()
        .and_then(|v| v.parse().ok())
        .unwrap_or(50);
    let mut seed = seed("many_kills");
    let mut kills = 0;
    let mut writes = 0;
    while kills < target_kills {
        let options = ChaosOptions {
            seed,
            duration: Duration::from_secs(60),
            clients: CLIENTS,
            only_kills: true,
        };
        let report = run(cluster_options("many_kills"), &options).await?;
        kills += report.kills;
        writes += report.counts.writes;
        note!(
            "{kills} kills, {writes} acknowledged writes, none lost; replicas equal after {:.2?}",
            report.convergence_time
        );
        seed = seed.wrapping_add(1);
    }
    Ok(())
}
