//! Runs `omma-bench` against a real cluster, and checks that its reports are consistent and match the cluster's
//! content.

use std::process::Command;

use anyhow::{Result, ensure};
use omma_client::proto::{Quantization, VectorSpace};
use omma_client::{CollectionOptions, Omma};
use omma_integration_tests::cluster::{Cluster, ClusterOptions};
use omma_integration_tests::folders::binary;
use omma_integration_tests::images::{draw, jpeg};
use serde_json::Value;

const DATASET_FLAGS: &[&str] = &[
    "--count",
    "1500",
    "--dimension",
    "24",
    "--queries",
    "40",
    "--clusters",
    "10",
    "--seed",
    "5",
];

struct Bench {
    endpoint: String,
    admin: String,
}

impl Bench {
    /// Runs `omma-bench`, and returns its report and exit code.
    async fn run(&self, arguments: &[&str]) -> Result<(Value, Option<i32>)> {
        let mut command = Command::new(binary("omma-bench")?);
        command
            .args(arguments)
            .args(["--endpoint", &self.endpoint, "--admin", &self.admin]);
        let output = tokio::task::spawn_blocking(move || command.output()).await??;
        let report = serde_json::from_slice(&output.stdout);
        Ok((
            report.map_err(|e| anyhow::anyhow!("{e}: {}", String::from_utf8_lossy(&output.stderr)))?,
            output.status.code(),
        ))
    }
}

fn number(report: &Value, path: &str) -> f64 {
    report.pointer(path).and_then(Value::as_f64).unwrap_or(f64::NAN)
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "slow: runs omma-bench a dozen times"]
async fn reports_match_the_cluster() -> Result<()> {
    let cluster = Cluster::start(ClusterOptions::named("bench")).await?;
    let admin = cluster.admin_ports().join(",");
    let bench = Bench {
        endpoint: format!("http://{}", cluster.address()?),
        admin,
    };
    let client = cluster.client()?;
    let vector_space = Some(VectorSpace {
        id: "bench".to_owned(),
        dimension: 24,
    });
    let options = CollectionOptions {
        vector_space,
        quantization: Quantization::I8,
        ..CollectionOptions::default()
    };
    Omma::connect(&bench.endpoint)
        .await?
        .create_collection_with("streams", options)
        .await?;

    for (collection, mode_flags) in [
        ("requests", &["--batch", "50", "--clients", "3"][..]),
        ("streams", &["--clients", "2"][..]),
    ] {
        let settle = ["--settle", "60s", "--collection", collection];
        let (report, code) = bench
            .run(&[&["ingest"], DATASET_FLAGS, mode_flags, &settle].concat())
            .await?;
        ensure!(code == Some(0) && report["errors"] == serde_json::json!({}), "{report}");
        ensure!(
            number(&report, "/images") == 1500.0 && client.count(collection).await? == 1500,
            "{report}"
        );
        let requests = if collection == "requests" { 30.0 } else { 1500.0 };
        ensure!(number(&report, "/requests") == requests, "{report}");
        ensure!(
            number(&report, "/settled_seconds") >= number(&report, "/seconds"),
            "{report}"
        );
        check_latencies(&report)?;
        let servers = report["servers"].as_array().map_or(&[][..], Vec::as_slice);
        ensure!(
            servers.len() == 4 && servers.iter().all(|s| number(s, "/resident_bytes") > 1e6),
            "{report}"
        );
        ensure!(
            servers.iter().map(|s| number(s, "/cpu_seconds")).sum::<f64>() > 0.0,
            "{report}"
        );
    }

    // The index has 8 bits per dimension, but hits are rescored with the exact embeddings.
    let flags = ["--collection", "streams", "--requests", "100", "--warm-up", "0s"];
    let (report, _) = bench.run(&[&["search"], DATASET_FLAGS, &flags].concat()).await?;
    ensure!(number(&report, "/recall/mean") >= 0.98, "{report}");

    let search_flags = ["--collection", "requests", "--requests", "300", "--warm-up", "0s"];
    let (closed_loop, code) = bench
        .run(&[&["search"], DATASET_FLAGS, &search_flags, &["--clients", "3"]].concat())
        .await?;
    ensure!(
        code == Some(0) && number(&closed_loop, "/requests") == 300.0,
        "{closed_loop}"
    );
    ensure!(
        number(&closed_loop, "/recall/mean") >= 0.99 && number(&closed_loop, "/recall/searches") == 300.0,
        "{closed_loop}"
    );
    check_latencies(&closed_loop)?;

    let batch_flags = [
        "--collection",
        "requests",
        "--requests",
        "20",
        "--batch",
        "15",
        "--warm-up",
        "0s",
    ];
    let (report, code) = bench.run(&[&["search"], DATASET_FLAGS, &batch_flags].concat()).await?;
    ensure!(code == Some(0) && number(&report, "/requests") == 20.0, "{report}");
    ensure!(
        number(&report, "/images") == 300.0 && number(&report, "/recall/searches") == 300.0,
        "{report}"
    );
    ensure!(number(&report, "/recall/mean") >= 0.99, "{report}");

    // With another seed, the ground truth belongs to other vectors, so the measured recall must be low.
    let other_seed_flags: Vec<&str> = DATASET_FLAGS
        .iter()
        .map(|&flag| if flag == "5" { "6" } else { flag })
        .collect();
    let (report, _) = bench
        .run(&[&["search"], &other_seed_flags[..], &search_flags].concat())
        .await?;
    ensure!(number(&report, "/recall/mean") < 0.5, "{report}");

    let rate = [
        "--collection",
        "requests",
        "--rate",
        "100",
        "--duration",
        "2s",
        "--warm-up",
        "0s",
        "--clients",
        "32",
    ];
    let (open_loop, code) = bench.run(&[&["search"], DATASET_FLAGS, &rate].concat()).await?;
    ensure!(
        code == Some(0) && number(&open_loop, "/requests") == 200.0,
        "{open_loop}"
    );
    ensure!(number(&open_loop, "/seconds") >= 1.98, "{open_loop}");
    check_latencies(&open_loop)?;

    let (report, code) = bench
        .run(&[&["search"], DATASET_FLAGS, &["--collection", "none", "--requests", "3"]].concat())
        .await?;
    ensure!(
        code == Some(1) && number(&report, "/errors/NotFound COLLECTION_NOT_FOUND") == 3.0,
        "{report}"
    );
    check_image_workload(&bench).await
}

/// Checks that higher percentiles have higher latencies, and that no request took longer than the run.
fn check_latencies(report: &Value) -> Result<()> {
    let latency = |name: &str| number(report, &format!("/latency/{name}"));
    let ascending = [latency("p50"), latency("p90"), latency("p99"), latency("p99_9")];
    ensure!(latency("p50") > 0.0 && ascending.is_sorted(), "{report}");
    ensure!(latency("max") <= number(report, "/seconds") + 0.1, "{report}");
    let rate = number(report, "/images") / number(report, "/seconds");
    ensure!(
        (number(report, "/images_per_second") / rate - 1.0).abs() < 1e-6,
        "{report}"
    );
    Ok(())
}

async fn check_image_workload(bench: &Bench) -> Result<()> {
    let folder = tempfile::tempdir()?;
    for seed in 0..40 {
        std::fs::write(
            folder.path().join(format!("{seed}.jpg")),
            jpeg(&draw(seed, 320, 240), 90)?,
        )?;
    }
    let photos = folder.path().display().to_string();
    let dataset_flags = [
        "--images",
        &photos,
        "--count",
        "24",
        "--queries",
        "6",
        "--collection",
        "images",
    ];
    let (report, code) = bench.run(&[&["ingest"], &dataset_flags[..]].concat()).await?;
    ensure!(code == Some(0) && number(&report, "/images") == 24.0, "{report}");

    let request_flags = ["--requests", "6", "--warm-up", "0s"];
    let (report, code) = bench
        .run(&[&["search"], &dataset_flags[..], &request_flags].concat())
        .await?;
    ensure!(code == Some(0) && number(&report, "/images") == 6.0, "{report}");
    Ok(())
}
