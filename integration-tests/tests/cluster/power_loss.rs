//! Checks that acknowledged writes survive power failures, in which all unsynced data is lost.
//!
//! The node's disk is an ext4 file system in a file. EXT4_IOC_SHUTDOWN discards its unsynced data. This needs root;
//! without it the test is skipped. `nightly/broken.rs` shows that the test can fail. OMMA_POWER_FAILURES sets the
//! number of failures.

use anyhow::Result;
use omma_integration_tests::cluster::ClusterOptions;
use omma_integration_tests::disks::can_mount;
use omma_integration_tests::note;
use omma_integration_tests::power::lost_in_power_failures;
use omma_integration_tests::vectors::seed;

/// Default number of power failures.
const FAILURES: usize = 3;

#[tokio::test(flavor = "multi_thread")]
async fn acknowledged_writes_survive_power_failures() -> Result<()> {
    if !can_mount() {
        return Ok(());
    }

    let failures = std::env::var("OMMA_POWER_FAILURES")
        .ok()
        .and_then(|text| text.parse().ok())
        .unwrap_or(FAILURES);
    let seed = seed("power_loss");
    let (acknowledged, lost) = lost_in_power_failures(ClusterOptions::single("power_loss"), seed, failures).await?;
    note!(
        "{failures} power failures: {acknowledged} acknowledged, {} lost",
        lost.len()
    );
    anyhow::ensure!(lost.is_empty(), "lost: {lost:?}");
    Ok(())
}
