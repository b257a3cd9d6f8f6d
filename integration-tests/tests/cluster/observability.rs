//! Tests metrics, probes and logs.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use anyhow::{Context, Result, ensure};
use omma_integration_tests::admin::{self, Sample, sum};
use omma_integration_tests::client::{by_vector, image_with_content, vector_image};
use omma_integration_tests::cluster::{Cluster, ClusterOptions};
use omma_integration_tests::folders::repository;
use omma_integration_tests::images::{draw, png};
use omma_integration_tests::metric_names::{documented_names, exposed_names, mentioned_names};
use omma_integration_tests::note;
use omma_integration_tests::vectors::{generator, seed, unit_vector};
use omma_proto::v1::query::Target;
use tokio::time::Instant;

const DIMENSION: usize = 16;
const TIMEOUT: Duration = Duration::from_secs(60);
/// Metrics that are missing until their first event, or without TLS.
const LAZY_METRICS: &[&str] = &[
    "omma_certificate_expiry_timestamp_seconds",
    "omma_checkpoint_age_seconds",
];

/// Waits until `check` succeeds.
pub(crate) async fn until<T>(description: &str, check: impl AsyncFn() -> Result<T>) -> Result<T> {
    let started_at = Instant::now();
    loop {
        match check().await {
            Ok(found) => return Ok(found),
            Err(reason) if started_at.elapsed() > TIMEOUT => {
                return Err(reason.context(format!("timed out after {TIMEOUT:?} waiting for: {description}")));
            }
            Err(_) => tokio::time::sleep(Duration::from_millis(50)).await,
        }
    }
}

pub(crate) async fn all_samples(cluster: &Cluster) -> Result<Vec<Sample>> {
    let mut all = Vec::new();
    for port in cluster.admin_ports() {
        all.extend(admin::metrics(port).await?);
    }
    Ok(all)
}

/// Writes and searches by image and by embedding, and makes one invalid request.
async fn make_requests(cluster: &Cluster, images: usize) -> Result<()> {
    let client = cluster.client()?;
    client.create("vectors", Some(DIMENSION as u32)).await?;
    client.create("pictures", None).await?;
    let mut rng = generator(seed("observability"), 1);
    let vectors: Vec<Vec<f32>> = (0..images).map(|_| unit_vector(&mut rng, DIMENSION)).collect();
    for (i, vector) in vectors.iter().enumerate() {
        client
            .store("vectors", vec![vector_image(&format!("v{i}"), vector.clone())], TIMEOUT)
            .await?;
    }

    for vector in vectors.iter().take(20) {
        client.search("vectors", by_vector(vector), 5).await?;
    }

    let image_file = png(&draw(3, 200, 200))?;
    client
        .store(
            "pictures",
            vec![image_with_content("secret-name", image_file.clone())],
            TIMEOUT,
        )
        .await?;
    client.search("pictures", Target::Image(image_file), 5).await?;
    ensure!(
        client.search("nowhere", by_vector(&vectors[0]), 5).await.is_err(),
        "there is no such collection"
    );
    Ok(())
}

fn check_metric_values(samples: &[Sample], images: f64) -> Result<()> {
    let get = |name: &str, labels: &[(&str, &str)]| sum(samples, name, labels).with_context(|| format!("no {name}"));
    for group in ["0", "1", "2", "3"] {
        let leaders = get("omma_raft_leader", &[("group", group)])?;
        ensure!(leaders == 1.0, "group {group} has {leaders} leaders");
        let lag = get("omma_raft_follower_lag_entries", &[("group", group)])?;
        ensure!(lag == 0.0, "group {group} lags by {lag}");
    }
    ensure!(
        get("omma_images", &[])? == 3.0 * images,
        "{:?} images",
        get("omma_images", &[])
    );

    let search = ("rpc", "omma.v1.SearchService/Search");
    ensure!(
        get("omma_rpc_requests_total", &[search, ("code", "OK")])? >= 21.0,
        "searches are not counted"
    );

    let not_found_count = get("omma_rpc_errors_total", &[search, ("reason", "COLLECTION_NOT_FOUND")])?;
    ensure!(not_found_count == 1.0, "{not_found_count} failed searches");
    ensure!(get("omma_rpc_in_flight", &[search])? == 0.0, "a search never ended");
    // One image was stored and one was a query. If a node is slow to encode the query, another node encodes it too.
    let encode = ("rpc", "omma.internal.v1.ShardService/EncodeImage");
    let max_encoded_count = 1.0 + get("omma_rpc_requests_total", &[encode])?;
    let encoded_count = get("omma_encoder_images_total", &[("outcome", "ok")])?;
    ensure!(
        (2.0..=max_encoded_count).contains(&encoded_count),
        "{encoded_count} encoded images are counted"
    );
    ensure!(
        get("omma_log_fsync_seconds_count", &[])? > 0.0,
        "fsyncs are not counted"
    );
    ensure!(
        get("omma_proposals_total", &[("outcome", "OK")])? >= images,
        "proposals are not counted"
    );

    // In each of the three groups and the metadata group, two replicas are compared with the leader.
    let compared = samples.iter().filter(|s| s.name == "omma_replica_diverged").count();
    ensure!(compared == 8, "{compared} replicas were compared");
    ensure!(get("omma_replica_diverged", &[])? == 0.0, "replicas differ");

    let found = get("omma_recall_found_total", &[])?;
    let expected = get("omma_recall_expected_total", &[])?;
    ensure!(
        expected > 0.0 && found >= 0.95 * expected,
        "recall: {found} of {expected}"
    );
    ensure!(
        get("omma_store_bytes", &[])? > 0.0 && get("omma_process_resident_memory_bytes", &[])? > 1e6,
        "no sizes"
    );
    ensure!(get("omma_cluster_map_known", &[])? == 1.0, "no map");
    Ok(())
}

/// Checks that the metrics in the documentation, the dashboard and the alerts exist.
async fn metric_names_exist(cluster: &Cluster) -> Result<()> {
    let mut exposed = BTreeSet::new();
    for port in cluster.admin_ports() {
        exposed.extend(exposed_names(port).await?);
    }

    let documented = documented_names()?;
    let undocumented: Vec<_> = exposed.difference(&documented).collect();
    ensure!(
        undocumented.is_empty(),
        "not in docs/reference/metrics.md: {undocumented:?}"
    );

    let lazy_metrics: BTreeSet<String> = LAZY_METRICS.iter().map(|&name| name.to_owned()).collect();
    let missing: Vec<_> = documented
        .difference(&exposed)
        .filter(|name| !lazy_metrics.contains(*name))
        .collect();
    ensure!(missing.is_empty(), "documented but not exposed: {missing:?}");

    for file in ["deploy/grafana/omma.json", "deploy/prometheus/alerts.yaml"] {
        let used = mentioned_names(&std::fs::read_to_string(repository().join(file))?);
        let unknown: Vec<_> = used.difference(&documented).collect();
        ensure!(
            !used.is_empty() && unknown.is_empty(),
            "{file} uses unknown metrics: {unknown:?}"
        );
    }
    note!("{} metrics, all documented", exposed.len());
    Ok(())
}

/// Checks that logs are JSON, have at most one line per request, and contain no user data.
fn check_logs(cluster: &Cluster, searches: usize) -> Result<()> {
    let mut lines_per_rpc = BTreeMap::<String, usize>::new();
    for node in 0..cluster.nodes() {
        let log = cluster.shard_process(node)?.log()?;
        ensure!(!log.contains("secret-name"), "shard node {node} logs ids");
        ensure!(
            log.lines()
                .all(|line| serde_json::from_str::<serde_json::Value>(line).is_ok()),
            "not JSON:\n{log}"
        );
    }

    let log = cluster.coordinator_process(0)?.log()?;
    ensure!(!log.contains("secret-name"), "the coordinator logs ids");

    for line in log.lines().filter(|line| line.starts_with('{')) {
        let line: serde_json::Value = serde_json::from_str(line)?;
        if let Some(rpc) = line["fields"]["rpc"].as_str()
            && line["target"] != "slow_query"
        {
            *lines_per_rpc.entry(rpc.to_owned()).or_default() += 1;
        }
    }
    ensure!(
        lines_per_rpc.get("Search") == Some(&searches),
        "one line for each of {searches} searches: {lines_per_rpc:?}"
    );
    Ok(())
}

#[tokio::test(flavor = "multi_thread")]
async fn metrics_and_logs_reflect_requests() -> Result<()> {
    let images = 60;
    let options = ClusterOptions::named("observability").shard_flags(&[
        "--recall-sample",
        "1",
        "--log-json",
        "--log",
        "info,omma_shard=debug",
    ]);
    let options = ClusterOptions {
        coordinator_flags: ["--log-json", "--log", "info,omma_coordinator=debug"]
            .map(str::to_owned)
            .to_vec(),
        ..options
    };

    let cluster = Cluster::start(options).await?;
    make_requests(&cluster, images).await?;
    until("the expected metric values", async || {
        check_metric_values(&all_samples(&cluster).await?, images as f64 + 1.0)
    })
    .await?;
    metric_names_exist(&cluster).await?;
    check_logs(&cluster, 22)
}

/// Returns the HTTP statuses of the startup, liveness and readiness probes.
async fn probes(port: &str) -> Result<[u16; 3]> {
    let mut statuses = [0; 3];
    for (status, path) in statuses.iter_mut().zip(["/startupz", "/livez", "/readyz"]) {
        *status = admin::get(port, path).await?.0;
    }
    Ok(statuses)
}

pub(crate) async fn wait_for_probes(port: &str, expected_statuses: [u16; 3]) -> Result<()> {
    until("the expected probe statuses", async || {
        let statuses = probes(port).await?;
        ensure!(
            statuses == expected_statuses,
            "probes returned {statuses:?}, expected {expected_statuses:?}"
        );
        Ok(())
    })
    .await
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "slow: waits until a coordinator gives up on its nodes"]
async fn probes_report_process_health_independently_of_cluster_health() -> Result<()> {
    let cluster = Cluster::start(ClusterOptions::named("probes")).await?;
    let ports = cluster.admin_ports();
    let coordinator = ports[cluster.nodes()];
    for port in &ports {
        wait_for_probes(port, [200, 200, 200]).await?;
    }

    // A single node without a majority: the cluster is unhealthy, but the node is alive and can serve reads at ANY.
    cluster.kill(1)?;
    cluster.kill(2)?;
    let started_at = Instant::now();
    while started_at.elapsed() < Duration::from_secs(4) {
        ensure!(
            probes(ports[0]).await? == [200, 200, 200],
            "a node must stay ready without a quorum"
        );
        ensure!(
            probes(coordinator).await? == [200, 200, 200],
            "a coordinator must stay ready without a quorum"
        );
        tokio::time::sleep(Duration::from_millis(200)).await;
    }

    // A starting node is alive, but neither started nor ready. The probes can miss a quick start, so it may be
    // repeated.
    until("probed during its start", async || {
        cluster.kill(1)?;
        cluster.restart(1)?;
        let first = until("answering", async || probes(ports[1]).await).await?;
        ensure!(first == [503, 200, 503], "at its start: {first:?}");
        Ok(())
    })
    .await?;
    wait_for_probes(ports[1], [200, 200, 200]).await?;
    cluster.restart(2)?;
    cluster.wait_converged(TIMEOUT).await?;

    // A node that shuts down is alive, but not ready. The probes can miss that, too.
    let process = cluster.shard_process(0)?;
    let exit_status = until("probed during its shutdown", async || {
        process.signal("TERM")?;
        let mut last = [0; 3];
        while let Ok(statuses) = probes(ports[0]).await {
            last = statuses;
        }
        let exit_status = until("ended", async || {
            process.exit_status().context("the process is still running")
        })
        .await?;
        if last == [200, 200, 503] {
            return Ok(exit_status);
        }

        process.kill();
        process.start()?;
        wait_for_probes(ports[0], [200, 200, 200]).await?;
        anyhow::bail!("during its shutdown: {last:?}")
    })
    .await?;
    ensure!(exit_status.success(), "the shutdown ended with {exit_status}");

    // A coordinator that reaches no shard node is not ready.
    cluster.kill(1)?;
    cluster.kill(2)?;
    wait_for_probes(coordinator, [200, 200, 503]).await?;
    let (_, reason) = admin::get(coordinator, "/readyz").await?;
    ensure!(reason.contains("no shard node has responded"), "{reason}");
    cluster.restart(1)?;
    wait_for_probes(coordinator, [200, 200, 200]).await
}
