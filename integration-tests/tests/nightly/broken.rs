//! Tests the checks themselves: they must notice nodes with deliberate bugs.
//!
//! Slow: builds a second `omma-shard` with the feature `broken`, and runs storms until a check fails.
//!
//! ```text
//! cargo build --workspace --bins
//! cargo test --workspace --test nightly broken -- --ignored --nocapture --test-threads 1
//! ```

use std::process::Command;
use std::time::Duration;

use anyhow::{Context, Result, bail, ensure};
use omma_integration_tests::cluster::ClusterOptions;
use omma_integration_tests::disks::can_mount;
use omma_integration_tests::folders::{build_flags, repository};
use omma_integration_tests::note;
use omma_integration_tests::power::lost_in_power_failures;
use omma_integration_tests::chaos::{ChaosOptions, cluster_options, backfill, run};

/// Seeds of the storms. One of them must reveal the bug.
const SEEDS: std::ops::Range<u64> = 1..9;

fn broken(what: &str, options: ClusterOptions) -> Result<ClusterOptions> {
    let cargo = std::env::var_os("CARGO").unwrap_or_else(|| "cargo".into());
    // `--workspace` reuses the dependencies that are built already. `--bin` leaves the other binaries unchanged.
    let build = [
        "build",
        "--workspace",
        "--features",
        "omma-shard/broken",
        "--bin",
        "omma-shard-broken",
    ];
    let mut command = Command::new(cargo);
    command.args(build).args(build_flags()?).current_dir(repository());
    // Cargo has set these for this test. ring's build script watches them, and would have half of the crates compiled again.
    for (name, _) in std::env::vars().filter(|(name, _)| name.starts_with("CARGO_PKG_") || name == "CARGO_MANIFEST_DIR")
    {
        command.env_remove(name);
    }
    let status = command.status().context("cannot run cargo")?;
    ensure!(status.success(), "the broken node does not build");
    Ok(ClusterOptions {
        name: format!("broken_{what}"),
        shard_binary: "omma-shard-broken".to_owned(),
        environment: vec![("OMMA_BROKEN".to_owned(), what.to_owned())],
        ..options
    })
}

/// Runs storms until a check fails. Its error must contain one of `words`.
async fn caught(what: &str, words: &[&str]) -> Result<()> {
    let options = broken(what, cluster_options("broken"))?;
    for seed in SEEDS {
        let storm = ChaosOptions {
            seed,
            lasts: Duration::from_secs(25),
            clients: 6,
            only_kills: false,
        };
        let outcome = match what {
            "stale-vectors" => backfill::run(options.clone(), &storm).await.map(drop),
            _ => run(options.clone(), &storm).await.map(drop),
        };
        match outcome {
            Ok(()) => note!("{what}: not noticed with seed {seed}"),
            Err(error) => {
                let told = format!("{error:#}");
                ensure!(
                    words.iter().any(|word| told.contains(word)),
                    "another complaint: {told}"
                );
                let told: Vec<_> = told
                    .lines()
                    .filter(|line| words.iter().any(|word| line.contains(word)))
                    .collect();
                note!("{what}: caught with seed {seed}: {}", told.first().unwrap_or(&""));
                return Ok(());
            }
        }
    }
    bail!("{what} was not noticed by any of the seeds {SEEDS:?}")
}

const NO_ORDER: &str = "no order explains";

#[tokio::test(flavor = "multi_thread")]
#[ignore = "nightly: repeats fault tests with a second build that has deliberate bugs"]
async fn stale_reads_are_caught() -> Result<()> {
    caught("stale-reads", &[NO_ORDER]).await
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "nightly: repeats fault tests with a second build that has deliberate bugs"]
async fn forgotten_answers_are_caught() -> Result<()> {
    caught("forgotten-answers", &["when sent again", NO_ORDER]).await
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "nightly: repeats fault tests with a second build that has deliberate bugs"]
async fn stale_vectors_are_caught() -> Result<()> {
    caught("stale-vectors", &["has a stale vector"]).await
}

/// Storms cannot catch this fault: the kernel keeps what a killed process has written, with or without fsync.
#[tokio::test(flavor = "multi_thread")]
#[ignore = "nightly: repeats fault tests with a second build that has deliberate bugs"]
async fn a_log_without_fsync_is_caught_by_power_failures() -> Result<()> {
    if !can_mount() {
        return Ok(());
    }
    let options = broken("no-fsync", ClusterOptions::single("broken_power"))?;
    let (acknowledged, lost) = lost_in_power_failures(options, 1, 2).await?;
    note!(
        "no-fsync: {} of {acknowledged} acknowledged images lost in 2 power failures",
        lost.len()
    );
    ensure!(!lost.is_empty(), "nothing was lost: the power failures are none");
    Ok(())
}
