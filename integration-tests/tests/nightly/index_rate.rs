//! Compares the throughput of `omma index` with that of the encoder alone, on real photos. Slow; run with:
//!
//! ```text
//! cargo build --release --workspace --bins --examples
//! export OMMA_TEST_DATA=FOLDER
//! cargo test --release --workspace --test nightly index_rate -- --ignored --nocapture
//! ```

use std::path::Path;
use std::process::Command;

use anyhow::{Context, Result, ensure};
use omma_integration_tests::cluster::{Cluster, ClusterOptions};
use omma_integration_tests::folders::{benchmark_data, binary, profile_folder};
use omma_integration_tests::note;

use crate::ratio::report_speed;

/// Each round measures both programs, because the machine's speed varies over time.
const ROUNDS: usize = 5;

#[tokio::test(flavor = "multi_thread")]
#[ignore = "nightly: benchmark of indexing throughput with 3,000 photos"]
async fn compare_index_throughput_with_encoder() -> Result<()> {
    let required = [(
        "photos",
        "a folder with at least 1,000 JPEG photos and no other files; it may have subfolders",
    )];
    let photos = benchmark_data(&required)?.join("photos");
    let cluster = Cluster::start(ClusterOptions::single("index_rate")).await?;
    let address = cluster.address()?.to_owned();
    let ratios = tokio::task::spawn_blocking(move || measure(&photos, &address)).await??;
    let median = ratios[ROUNDS / 2];
    report_speed("index_rate: throughput, omma index / the bare encoder", median);
    Ok(())
}

/// Measures all rounds. Returns the speed of `omma index` relative to the encoder, in ascending order.
fn measure(photos: &Path, address: &str) -> Result<Vec<f64>> {
    let folder = std::env::temp_dir().join(format!("omma-index-rate-{}", std::process::id()));
    std::fs::create_dir_all(&folder)?;
    let list = folder.join("list");
    std::fs::write(&list, list_files(photos)?.join("\n"))?;

    let mut ratios = Vec::new();
    for round in 0..ROUNDS {
        let encoder_rate = measure_encoder(&list, &folder.join("out.npy"))?;
        let index_rate = measure_index(photos, address, &format!("round-{round}"))?;
        note!(
            "round {round}: bare encoder {encoder_rate:.1} images/s, omma index {index_rate:.1} images/s: {:.2}",
            index_rate / encoder_rate
        );
        ratios.push(index_rate / encoder_rate);
    }
    std::fs::remove_dir_all(&folder)?;
    ratios.sort_by(f64::total_cmp);
    Ok(ratios)
}

fn list_files(folder: &Path) -> Result<Vec<String>> {
    let mut files = Vec::new();
    let mut folders = vec![folder.to_owned()];
    while let Some(folder) = folders.pop() {
        for entry in std::fs::read_dir(&folder)? {
            let path = entry?.path();
            if path.is_dir() {
                folders.push(path);
            } else {
                files.push(path.display().to_string());
            }
        }
    }
    files.sort();
    Ok(files)
}

/// Returns the throughput of the `embed` example, in images per second.
fn measure_encoder(list: &Path, out: &Path) -> Result<f64> {
    let example = profile_folder()?.join("examples/embed");
    ensure!(
        example.is_file(),
        "{} is missing: build it with `cargo build --examples`",
        example.display()
    );
    let output = Command::new(example).arg(out).arg("--list").arg(list).output()?;
    let stderr = String::from_utf8_lossy(&output.stderr).into_owned();
    ensure!(output.status.success(), "{stderr}");
    let rate = stderr
        .lines()
        .find_map(|line| line.strip_suffix(" images/s")?.rsplit(' ').next()?.parse().ok());
    rate.with_context(|| format!("no rate in {stderr}"))
}

/// Returns the throughput of `omma index`, in images per second.
fn measure_index(photos: &Path, address: &str, collection: &str) -> Result<f64> {
    let mut command = Command::new(binary("omma")?);
    command
        .arg("index")
        .arg(photos)
        .args(["--collection", collection, "--json", "--endpoint"]);
    let output = command.arg(format!("http://{address}")).output()?;
    ensure!(output.status.success(), "{}", String::from_utf8_lossy(&output.stderr));
    let report: serde_json::Value = serde_json::from_slice(&output.stdout)?;
    report["images_per_second"].as_f64().context("no rate in the report")
}
