//! Checks with a real Prometheus that the alert rules fire when a cluster is broken, and not before.
//!
//! Needs Debian's package `prometheus`; without it, the test is skipped. Run with:
//! `cargo build --workspace --bins && cargo test --workspace --test nightly alerts -- --ignored --nocapture`

use std::collections::BTreeSet;
use std::path::{Path, PathBuf};
use std::process::{Child, Command, Stdio};
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use anyhow::{Context, Result, bail, ensure};
use omma_integration_tests::admin;
use omma_integration_tests::client::{Client, by_vector};
use omma_integration_tests::cluster::{Cluster, ClusterOptions};
use omma_integration_tests::folders::{repository, target_folder};
use omma_integration_tests::note;
use omma_integration_tests::ports::free_port;
use omma_proto::v1::{Query, SearchRequest};
use tokio::task::JoinHandle;
use tokio::time::Instant;
use tonic::Request;

const DIMENSION: usize = 8;
const TIMEOUT: Duration = Duration::from_secs(120);
/// Long enough for any alert to fire if its condition holds.
const ALERT_DELAY: Duration = Duration::from_secs(20);

/// A Prometheus server that scrapes a cluster. Killed when dropped.
struct Prometheus {
    child: Child,
    address: String,
}

impl Drop for Prometheus {
    fn drop(&mut self) {
        let _ = self.child.kill();
        let _ = self.child.wait();
    }
}

/// Shortens each rule's `for` delay to one second, and its rate windows from five minutes to one.
fn shorten_rule_delays(rules: &str) -> String {
    let shorten = |line: &str| match line.trim_start().strip_prefix("for: ") {
        Some(_) => format!("{}for: 1s", &line[..line.len() - line.trim_start().len()]),
        None => line.to_owned(),
    };
    rules
        .lines()
        .map(shorten)
        .collect::<Vec<_>>()
        .join("\n")
        .replace("[5m]", "[1m]")
}

impl Prometheus {
    fn start(targets: &[&str], folder: &Path) -> Result<Self> {
        let rules = std::fs::read_to_string(repository().join("deploy/prometheus/alerts.yaml"))?;
        std::fs::write(folder.join("alerts.yaml"), shorten_rule_delays(&rules))?;
        let targets = targets
            .iter()
            .map(|target| format!("\"{target}\""))
            .collect::<Vec<_>>()
            .join(", ");
        let configuration = format!(
            "global: {{scrape_interval: 1s, scrape_timeout: 1s, evaluation_interval: 1s}}\nrule_files: [alerts.yaml]\n\
             scrape_configs: [{{job_name: omma, static_configs: [{{targets: [{targets}]}}]}}]\n"
        );
        let file = folder.join("prometheus.yml");

        std::fs::write(&file, configuration)?;
        let address = format!("127.0.0.1:{}", free_port()?);
        let log = std::fs::File::create(folder.join("prometheus.log"))?;
        let child = Command::new("prometheus")
            .arg(format!("--config.file={}", file.display()))
            .arg(format!("--storage.tsdb.path={}", folder.join("data").display()))
            .arg(format!("--web.listen-address={address}"))
            .stdin(Stdio::null())
            .stdout(log.try_clone()?)
            .stderr(log)
            .spawn()
            .context("cannot start prometheus")?;
        Ok(Self { child, address })
    }

    async fn api(&self, path: &str) -> Result<serde_json::Value> {
        let (status, body) = admin::get(&self.address, path).await?;
        ensure!(status == 200, "{path} returned {status}: {body}");
        Ok(serde_json::from_str(&body)?)
    }

    /// Returns the names of the firing alerts.
    async fn firing(&self) -> Result<BTreeSet<String>> {
        let response = self.api("/api/v1/alerts").await?;
        let alerts = response["data"]["alerts"]
            .as_array()
            .context("no alerts in the response")?;
        let firing = alerts.iter().filter(|alert| alert["state"] == "firing");
        Ok(firing
            .filter_map(|alert| alert["labels"]["alertname"].as_str())
            .map(str::to_owned)
            .collect())
    }

    /// Returns the number of targets that are up.
    async fn count_healthy_targets(&self) -> Result<usize> {
        let response = self.api("/api/v1/targets").await?;
        let targets = response["data"]["activeTargets"]
            .as_array()
            .context("no targets in the response")?;
        Ok(targets.iter().filter(|target| target["health"] == "up").count())
    }

    async fn wait_for(&self, scenario: &str, expected: &[&str]) -> Result<()> {
        let start = Instant::now();
        loop {
            let firing = self.firing().await?;
            if expected.iter().all(|name| firing.contains(*name)) {
                note!("{scenario}: {firing:?} after {:.1?}", start.elapsed());
                return Ok(());
            }
            if start.elapsed() > TIMEOUT {
                bail!("{scenario}: only {firing:?} are firing after {TIMEOUT:?}, expected {expected:?}");
            }
            tokio::time::sleep(Duration::from_millis(500)).await;
        }
    }
}

/// Sends linearizable searches with a deadline, one after the other, and ignores the results.
fn spawn_searches(client: Client, stop: Arc<AtomicBool>) -> JoinHandle<()> {
    tokio::spawn(async move {
        while !stop.load(Ordering::Relaxed) {
            let query = Query {
                target: Some(by_vector(&[1.0; DIMENSION])),
                k: 3,
                ..Query::default()
            };
            let message = SearchRequest {
                collection: "alerts".to_owned(),
                query: Some(query),
                ..Default::default()
            };
            let mut request = Request::new(message);
            // Use a deadline, because a request that the client cancels does not count as an error.
            request.set_timeout(Duration::from_secs(1));
            let _ = client.searches().search(request).await;
            tokio::time::sleep(Duration::from_millis(50)).await;
        }
    })
}

/// Whether Prometheus is installed. Skips the test if not.
fn is_installed() -> bool {
    let is_available = ["prometheus", "promtool"]
        .iter()
        .all(|tool| Command::new(tool).arg("--version").output().is_ok());
    if !is_available {
        omma_test_support::skip("prometheus");
    }
    is_available
}

fn check_rules_with_promtool() -> Result<()> {
    let folder = repository().join("deploy/prometheus");
    for arguments in [["check", "rules", "alerts.yaml"], ["test", "rules", "alerts.test.yaml"]] {
        let tool = Command::new("promtool").args(arguments).current_dir(&folder).output();
        let output = tool.context("cannot start promtool")?;
        ensure!(output.status.success(), "{}", String::from_utf8_lossy(&output.stderr));
    }
    Ok(())
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "nightly: limits how long real Prometheus alerts take to fire and to clear"]
async fn alerts_fire_when_a_cluster_breaks() -> Result<()> {
    if !is_installed() {
        return Ok(());
    }
    check_rules_with_promtool()?;

    let cluster = Cluster::start(ClusterOptions::named("alerts")).await?;
    let client = cluster.client()?;
    client.create("alerts", Some(DIMENSION as u32)).await?;
    let folder: PathBuf = target_folder()?
        .join("cluster-data")
        .join(format!("prometheus-{}", std::process::id()));
    std::fs::create_dir_all(&folder)?;
    let ports = cluster.admin_ports();
    let prometheus = Prometheus::start(&ports, &folder)?;
    let stop = Arc::new(AtomicBool::new(false));
    let load = spawn_searches(client, stop.clone());

    let start = Instant::now();
    while prometheus.count_healthy_targets().await.unwrap_or(0) < ports.len() {
        ensure!(start.elapsed() < TIMEOUT, "prometheus does not reach all admin ports");
        tokio::time::sleep(Duration::from_millis(500)).await;
    }
    tokio::time::sleep(ALERT_DELAY).await;
    let firing = prometheus.firing().await?;
    ensure!(firing.is_empty(), "alerts are firing on a healthy cluster: {firing:?}");

    cluster.kill(1)?;
    let node_down_alerts = ["OmmaQuorumAtRisk", "OmmaReplicaMissing", "OmmaProcessDown"];
    prometheus
        .wait_for("one of three nodes killed", &node_down_alerts)
        .await?;
    // The killed node's groups are briefly leaderless. The production rule's delay is longer than that.
    let start = Instant::now();
    while prometheus.firing().await?.contains("OmmaGroupWithoutLeader") {
        ensure!(
            start.elapsed() < ALERT_DELAY,
            "the two remaining nodes did not elect a leader"
        );
        tokio::time::sleep(Duration::from_millis(500)).await;
    }

    cluster.kill(2)?;
    prometheus
        .wait_for("two of three killed", &["OmmaGroupWithoutLeader", "OmmaHighErrorRate"])
        .await?;
    cluster.kill(0)?;
    prometheus
        .wait_for("all three killed", &["OmmaCoordinatorDisconnected"])
        .await?;
    let coordinator = cluster.coordinator_process(0)?;
    coordinator.kill();
    coordinator.start()?;
    prometheus
        .wait_for("coordinator restarted", &["OmmaCoordinatorWithoutMap"])
        .await?;

    for node in 0..cluster.nodes() {
        cluster.restart(node)?;
    }
    cluster.wait_converged(TIMEOUT).await?;
    let start = Instant::now();
    // Some rules use rates, here over a minute.
    while !prometheus.firing().await?.is_empty() {
        ensure!(
            start.elapsed() < TIMEOUT,
            "still firing: {:?}",
            prometheus.firing().await?
        );
        tokio::time::sleep(Duration::from_secs(1)).await;
    }
    note!("all nodes restarted: alerts cleared after {:.1?}", start.elapsed());
    stop.store(true, Ordering::Relaxed);
    load.await?;
    drop(prometheus);
    std::fs::remove_dir_all(&folder)?;
    Ok(())
}
