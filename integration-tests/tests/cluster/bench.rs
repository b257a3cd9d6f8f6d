//! Runs `omma-bench` against a real cluster, and compares its numbers with the cluster's content and with each other.

use std::process::Command;

use anyhow::{Result, ensure};
use omma_client::proto::{Quantization, VectorSpace};
use omma_client::{CollectionOptions, Omma};
use omma_integration_tests::cluster::{Cluster, ClusterOptions};
use omma_integration_tests::folders::{binary, shared_data};
use serde_json::Value;

const VECTORS: &[&str] = &[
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
    /// The report of `omma-bench WORDS`, and the exit code.
    async fn run(&self, words: &[&str]) -> Result<(Value, Option<i32>)> {
        let mut command = Command::new(binary("omma-bench")?);
        command
            .args(words)
            .args(["--endpoint", &self.endpoint, "--admin", &self.admin]);
        let run = tokio::task::spawn_blocking(move || command.output()).await??;
        let report = serde_json::from_slice(&run.stdout);
        Ok((
            report.map_err(|e| anyhow::anyhow!("{e}: {}", String::from_utf8_lossy(&run.stderr)))?,
            run.status.code(),
        ))
    }
}

fn number(report: &Value, path: &str) -> f64 {
    report.pointer(path).and_then(Value::as_f64).unwrap_or(f64::NAN)
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "slow: runs omma-bench a dozen times"]
async fn numbers_agree_with_the_cluster() -> Result<()> {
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

    for (collection, how) in [
        ("requests", &["--batch", "50", "--clients", "3"][..]),
        ("streams", &["--clients", "2"][..]),
    ] {
        let settle = ["--settle", "60s", "--collection", collection];
        let (report, code) = bench.run(&[&["ingest"], VECTORS, how, &settle].concat()).await?;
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
        check_times(&report)?;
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

    // The index has 8 bits per number, but hits are ranked by the exact embeddings.
    let small = ["--collection", "streams", "--requests", "100", "--warm-up", "0s"];
    let (small, _) = bench.run(&[&["search"], VECTORS, &small].concat()).await?;
    ensure!(number(&small, "/recall/mean") >= 0.98, "{small}");

    let within = ["--collection", "requests", "--requests", "300", "--warm-up", "0s"];
    let (closed, code) = bench
        .run(&[&["search"], VECTORS, &within, &["--clients", "3"]].concat())
        .await?;
    ensure!(code == Some(0) && number(&closed, "/requests") == 300.0, "{closed}");
    ensure!(
        number(&closed, "/recall/mean") >= 0.99 && number(&closed, "/recall/answers") == 300.0,
        "{closed}"
    );
    check_times(&closed)?;

    let several = [
        "--collection",
        "requests",
        "--requests",
        "20",
        "--batch",
        "15",
        "--warm-up",
        "0s",
    ];
    let (several, code) = bench.run(&[&["search"], VECTORS, &several].concat()).await?;
    ensure!(code == Some(0) && number(&several, "/requests") == 20.0, "{several}");
    ensure!(
        number(&several, "/images") == 300.0 && number(&several, "/recall/answers") == 300.0,
        "{several}"
    );
    ensure!(number(&several, "/recall/mean") >= 0.99, "{several}");

    // With another seed, the exact answers belong to other vectors. So this checks that recall can be low.
    let others: Vec<&str> = VECTORS
        .iter()
        .map(|&word| if word == "5" { "6" } else { word })
        .collect();
    let (wrong, _) = bench.run(&[&["search"], &others[..], &within].concat()).await?;
    ensure!(number(&wrong, "/recall/mean") < 0.5, "{wrong}");

    let rate = [
        "--collection",
        "requests",
        "--rate",
        "100",
        "--lasts",
        "2s",
        "--warm-up",
        "0s",
        "--clients",
        "32",
    ];
    let (open, code) = bench.run(&[&["search"], VECTORS, &rate].concat()).await?;
    ensure!(code == Some(0) && number(&open, "/requests") == 200.0, "{open}");
    ensure!(number(&open, "/seconds") >= 1.98, "{open}");
    check_times(&open)?;

    let (missing, code) = bench
        .run(&[&["search"], VECTORS, &["--collection", "none", "--requests", "3"]].concat())
        .await?;
    ensure!(
        code == Some(1) && number(&missing, "/errors/NotFound COLLECTION_NOT_FOUND") == 3.0,
        "{missing}"
    );
    pictures(&bench).await
}

/// Checks that higher percentiles have higher latencies, and that no request took longer than the run.
fn check_times(report: &Value) -> Result<()> {
    let at = |name: &str| number(report, &format!("/latency/{name}"));
    let ascending = [at("p50"), at("p90"), at("p99"), at("p99_9")];
    ensure!(at("p50") > 0.0 && ascending.is_sorted(), "{report}");
    ensure!(at("max") <= number(report, "/seconds") + 0.1, "{report}");
    let rate = number(report, "/images") / number(report, "/seconds");
    ensure!(
        (number(report, "/images_per_second") / rate - 1.0).abs() < 1e-6,
        "{report}"
    );
    Ok(())
}

async fn pictures(bench: &Bench) -> Result<()> {
    let Some(photos) = shared_data("photos") else {
        return Ok(());
    };
    let photos = photos.display().to_string();
    let which = [
        "--pictures",
        &photos,
        "--count",
        "24",
        "--queries",
        "6",
        "--collection",
        "pictures",
    ];
    let (ingested, code) = bench.run(&[&["ingest"], &which[..]].concat()).await?;
    ensure!(code == Some(0) && number(&ingested, "/images") == 24.0, "{ingested}");
    let once = ["--requests", "6", "--warm-up", "0s"];
    let (found, code) = bench.run(&[&["search"], &which[..], &once].concat()).await?;
    ensure!(code == Some(0) && number(&found, "/images") == 6.0, "{found}");
    Ok(())
}
