//! Compares the search results for real photos with those of an exact search. Slow; run with:
//!
//! ```text
//! cargo build --release --workspace --bins
//! export OMMA_TEST_DATA=FOLDER
//! cargo test --release --workspace --test nightly quality -- --ignored --nocapture
//! ```

use std::process::Command;

use anyhow::{Result, ensure};
use omma_integration_tests::cluster::{Cluster, ClusterOptions};
use omma_integration_tests::folders::{benchmark_data, repository};
use omma_integration_tests::note;

/// Runs `quality.py` with its arguments, in the environment of the Python client's tests.
const SCRIPT: &str = r#"source .ci/tools
bin=$(python_environment client/python/requirements/{newest,bare}.txt)
PYTHONPATH=client/python "$bin/python" integration-tests/python/quality.py "$@""#;

const REQUIRED_DATA: [(&str, &str); 3] = [
    (
        "photos",
        "12 photos per class of the Grocery Store Dataset, and 60 per class of clothing-dataset-small",
    ),
    (
        "labels.csv",
        "the columns path (photos/...), dataset (grocery or clothing), class and coarse_class",
    ),
    (
        "neardup/groundtruth.csv",
        "the columns query (an altered copy, relative to neardup), original (photos/...) and transform (any name)",
    ),
];

#[tokio::test(flavor = "multi_thread")]
#[ignore = "nightly: benchmark of retrieval quality with 2,100 photos"]
async fn retrieval_quality_matches_brute_force() -> Result<()> {
    let data = benchmark_data(&REQUIRED_DATA)?;
    let cluster = Cluster::start(ClusterOptions::named("quality")).await?;
    let mut command = Command::new("bash");
    command.args(["-ec", SCRIPT, "quality", cluster.address()?]).arg(data);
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
