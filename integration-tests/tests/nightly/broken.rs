//! Verifies that the fault tests detect nodes with deliberate bugs.
//!
//! Slow: builds a second `omma-shard` with the feature `broken`, and runs chaos tests until a check fails.
//!
//! ```text
//! cargo build --workspace --bins
//! cargo test --workspace --test nightly broken -- --ignored --nocapture --test-threads 1
//! ```

use std::process::Command;
use std::time::Duration;

use anyhow::{Context, Result, bail, ensure};
use omma_integration_tests::chaos::{ChaosOptions, backfill, cluster_options, run};
use omma_integration_tests::cluster::ClusterOptions;
use omma_integration_tests::disks::can_mount;
use omma_integration_tests::folders::{build_flags, repository};
use omma_integration_tests::note;
use omma_integration_tests::power::lost_in_power_failures;

/// The seeds of the chaos tests. At least one must reveal the bug.
const SEEDS: std::ops::Range<u64> = 1..9;

/// Builds the node with deliberate bugs, and returns cluster options that enable `bug`.
fn build_broken_node(bug: &str, options: ClusterOptions) -> Result<ClusterOptions> {
    let cargo = std::env::var_os("CARGO").unwrap_or_else(|| "cargo".into());
    // `--workspace` reuses the dependencies that are built already. `--bin` leaves the other binaries unchanged.
    let build = [
        "build",
        "--workspace",
        "--features",
        "omma-shard-bin/broken",
        "--bin",
        "omma-shard-broken",
    ];
    let mut command = Command::new(cargo);
    command.args(build).args(build_flags()?).current_dir(repository());
    // Cargo sets these variables for the test. ring's build script tracks them, so they would trigger a large rebuild.
    for (name, _) in std::env::vars().filter(|(name, _)| name.starts_with("CARGO_PKG_") || name == "CARGO_MANIFEST_DIR")
    {
        command.env_remove(name);
    }
    let status = command.status().context("cannot run cargo")?;
    ensure!(status.success(), "the broken node does not build");

    Ok(ClusterOptions {
        name: format!("broken_{bug}"),
        shard_binary: "omma-shard-broken".to_owned(),
        environment: vec![("OMMA_BROKEN".to_owned(), bug.to_owned())],
        ..options
    })
}

/// Runs chaos tests until a check fails. Its error must contain one of `fragments`.
async fn expect_detection(bug: &str, fragments: &[&str]) -> Result<()> {
    let options = build_broken_node(bug, cluster_options("broken"))?;
    for seed in SEEDS {
        let chaos_options = ChaosOptions {
            seed,
            duration: Duration::from_secs(25),
            clients: 6,
            only_kills: false,
        };
        let outcome = match bug {
            "stale-vectors" => backfill::run(options.clone(), &chaos_options).await.map(drop),
            _ => run(options.clone(), &chaos_options).await.map(drop),
        };
        match outcome {
            Ok(()) => note!("{bug}: not noticed with seed {seed}"),
            Err(error) => {
                let message = format!("{error:#}");
                ensure!(
                    fragments.iter().any(|fragment| message.contains(fragment)),
                    "unexpected failure: {message}"
                );
                let matching_lines: Vec<_> = message
                    .lines()
                    .filter(|line| fragments.iter().any(|fragment| line.contains(fragment)))
                    .collect();
                note!(
                    "{bug}: caught with seed {seed}: {}",
                    matching_lines.first().unwrap_or(&"")
                );
                return Ok(());
            }
        }
    }
    bail!("{bug} was not noticed by any of the seeds {SEEDS:?}")
}

const NOT_LINEARIZABLE: &str = "no order explains";

#[tokio::test(flavor = "multi_thread")]
#[ignore = "nightly: repeats fault tests with a second build that has deliberate bugs"]
async fn stale_reads_are_caught() -> Result<()> {
    expect_detection("stale-reads", &[NOT_LINEARIZABLE]).await
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "nightly: repeats fault tests with a second build that has deliberate bugs"]
async fn lost_retry_responses_are_caught() -> Result<()> {
    expect_detection("forgotten-outcomes", &["when sent again", NOT_LINEARIZABLE]).await
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "nightly: repeats fault tests with a second build that has deliberate bugs"]
async fn stale_vectors_are_caught() -> Result<()> {
    // The bug affects every field that a job computes, including the embeddings of regions.
    expect_detection("stale-vectors", &["has a stale vector", "has stale regions"]).await
}

/// Chaos tests cannot catch this fault: the kernel keeps what a killed process has written, with or without fsync.
#[tokio::test(flavor = "multi_thread")]
#[ignore = "nightly: repeats fault tests with a second build that has deliberate bugs"]
async fn a_log_without_fsync_is_caught_by_power_failures() -> Result<()> {
    if !can_mount() {
        return Ok(());
    }
    let options = build_broken_node("no-fsync", ClusterOptions::single("broken_power"))?;
    let (acknowledged, lost) = lost_in_power_failures(options, 1, 2).await?;
    note!(
        "no-fsync: {} of {acknowledged} acknowledged images lost in 2 power failures",
        lost.len()
    );
    ensure!(
        !lost.is_empty(),
        "no write was lost, so the simulated power failures have no effect"
    );
    Ok(())
}
