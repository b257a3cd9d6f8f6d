//! Compares the search results for the shared photos with those of an exact search. Slow; run with:
//!
//! ```text
//! cargo build --release --workspace --bins
//! cargo test --release --workspace --test nightly quality -- --ignored --nocapture
//! ```

use std::process::Command;

use anyhow::{Result, ensure};
use omma_integration_tests::cluster::{Cluster, ClusterOptions};
use omma_integration_tests::folders::{repository, shared_data};
use omma_integration_tests::note;

/// Runs `quality.py` with its arguments, in the environment of the Python client's tests.
const SCRIPT: &str = r#"source .ci/tools
bin=$(python_environment client/python/requirements/{newest,bare}.txt)
PYTHONPATH=client/python "$bin/python" integration-tests/python/quality.py "$@""#;

#[tokio::test(flavor = "multi_thread")]
#[ignore = "nightly: benchmark of retrieval quality with 2,100 photos"]
async fn retrieval_quality_matches_brute_force() -> Result<()> {
    let Some(labels) = shared_data("labels.csv") else {
        return Ok(());
    };
    let cluster = Cluster::start(ClusterOptions::named("quality")).await?;
    let mut command = Command::new("bash");
    command
        .args(["-ec", SCRIPT, "quality", cluster.address()?])
        .arg(labels.with_file_name(""));
    let output = tokio::task::spawn_blocking(move || command.current_dir(repository()).output()).await??;
    let report = String::from_utf8_lossy(&[output.stdout, output.stderr].concat()).into_owned();
    ensure!(
        output.status.success() && report.contains("all checks passed"),
        "{}: {report}",
        output.status
    );
    note!("{report}");
    Ok(())
}
