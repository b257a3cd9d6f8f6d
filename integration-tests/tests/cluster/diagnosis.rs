//! What an on-call engineer sees: the health in `omma status`, the slow-query log, the audit log and the metrics.

use std::process::Command;
use std::time::{Duration, SystemTime, UNIX_EPOCH};

use anyhow::{Context, Result, ensure};
use omma_integration_tests::admin;
use omma_integration_tests::client::{by_vector, vector_image};
use omma_integration_tests::cluster::{Cluster, ClusterOptions};
use omma_integration_tests::folders::binary;
use omma_proto::v1::{DeleteImagesRequest, DeleteMatchingImagesRequest, Query, SearchRequest};
use serde_json::{Value, json};

use crate::observability::{all_samples, until};

const TIMEOUT: Duration = Duration::from_secs(60);

/// Waits until `omma status` exits with `exit_code`, begins with `expected[0]`, and contains the other strings.
async fn wait_for_status(cluster: &Cluster, exit_code: i32, expected: &[&str]) -> Result<()> {
    until(expected[0], async || {
        let mut command = Command::new(binary("omma")?);
        command.args(["status", "--endpoint", &format!("http://{}", cluster.address()?)]);
        let output = tokio::task::block_in_place(|| command.output())?;
        let text = String::from_utf8(output.stdout)?;
        ensure!(output.status.code() == Some(exit_code), "{}: {text}", output.status);
        ensure!(
            text.starts_with(expected[0]) && expected.iter().all(|part| text.contains(part)),
            "{text}"
        );
        Ok(())
    })
    .await
}

#[tokio::test(flavor = "multi_thread")]
async fn the_status_reports_a_lost_zone_and_a_lost_quorum() -> Result<()> {
    let options = ClusterOptions {
        groups: 1,
        environment: vec![("OMMA_ZONE".into(), "a".into())],
        ..ClusterOptions::named("diagnosis-health")
    };
    let cluster = Cluster::start(options).await?;
    cluster.kill(2)?;
    cluster.shard_process(2)?.start_with(&["--zone", "b"])?;
    wait_for_status(
        &cluster,
        0,
        &[
            "Health: healthy",
            "depends on zone a",
            "Zones: a (2 of 2 up), b (1 of 1 up)",
        ],
    )
    .await?;
    until("three replicas report two voters in zone a", async || {
        let labels = [("group", "1"), ("voter_zone", "a")];
        let sum = admin::sum(&all_samples(&cluster).await?, "omma_raft_zone_voters", &labels);
        ensure!(sum == Some(6.0), "{sum:?}");
        Ok(())
    })
    .await?;

    cluster.kill(2)?;
    wait_for_status(
        &cluster,
        4,
        &["Health: DEGRADED", "All nodes in zone b are unreachable"],
    )
    .await?;

    // An empty node at a lost node's address must not pass for it, and a new coordinator needs no quorum to report this.
    cluster.kill(1)?;
    cluster.wipe(1)?;
    cluster.restart(1)?;
    until("the empty node listens", async || {
        Ok(tokio::net::TcpStream::connect(cluster.shard_address(1)?).await?)
    })
    .await?;
    cluster.coordinator_process(0)?.kill();
    cluster.coordinator_process(0)?.start()?;
    let no_quorum = "No quorum in the metadata group and shard group 1: 1 of 3 voters online";
    wait_for_status(&cluster, 3, &["Health: UNAVAILABLE", no_quorum, "Zones: a (1 of 2 up)"]).await
}

/// Waits for a line of the log `target` that has all `expected` fields, and returns its fields.
async fn logged(cluster: &Cluster, target: &str, expected: Value) -> Result<Value> {
    let fields = expected.as_object().context("not an object")?;
    until(&format!("{expected} in the log"), async || {
        let log = cluster.coordinator_process(0)?.log()?;
        log.lines()
            .filter_map(|line| serde_json::from_str::<Value>(line).ok())
            .filter(|line| line["target"] == target)
            .map(|line| line["fields"].clone())
            .find(|line| fields.iter().all(|(name, value)| line[name] == *value))
            .with_context(|| log.clone())
    })
    .await
}

#[tokio::test(flavor = "multi_thread")]
async fn logs_name_the_caller_and_the_cause() -> Result<()> {
    let options =
        ClusterOptions::single("diagnosis-logs")
            .secured()
            .coordinator_flags(&["--log-json", "--slow-query-ms", "0"]);
    let cluster = Cluster::start(options).await?;
    let client = cluster.client()?;
    client.create("c", Some(2)).await?;
    let images = ["a", "b"].map(|id| vector_image(id, vec![1.0, 0.0]));
    client.store("c", images.into(), TIMEOUT).await?;

    check_certificate_expiry(&cluster).await?;
    check_deletions(&cluster).await?;
    check_slow_queries(&cluster).await
}

async fn check_certificate_expiry(cluster: &Cluster) -> Result<()> {
    let samples = all_samples(cluster).await?;
    let now = SystemTime::now().duration_since(UNIX_EPOCH)?.as_secs_f64();
    for (certificate, process_count) in [("public", 1.0), ("peer", 2.0), ("peer_ca", 2.0)] {
        let sum = admin::sum(
            &samples,
            "omma_certificate_expiry_timestamp_seconds",
            &[("certificate", certificate)],
        );
        ensure!(sum > Some(now * process_count), "{certificate}: {sum:?}");
    }
    Ok(())
}

async fn check_deletions(cluster: &Cluster) -> Result<()> {
    let client = cluster.client()?;
    client.delete("c", &["a", "absent"]).await?;
    let by_id = json!({"who": "key:test", "rpc": "DeleteImages", "ids": r#"["a","absent"]"#, "count": 2, "changed": 1});
    logged(cluster, "audit", by_id).await?;

    let request = DeleteMatchingImagesRequest {
        collection: "c".into(),
        filter: Some(omma_common::filter::ids(["b"])),
        ..Default::default()
    };
    let response = client.images().delete_matching_images(request).await?.into_inner();
    let job_id = response.job.context("no job")?.job_id;
    logged(
        cluster,
        "audit",
        json!({"who": "key:test", "filter": r#"id in ["b"]"#, "job": job_id}),
    )
    .await?;
    Ok(())
}

async fn check_slow_queries(cluster: &Cluster) -> Result<()> {
    let search = |k| SearchRequest {
        collection: "c".into(),
        query: Some(Query {
            target: Some(by_vector(&[1.0, 0.0])),
            filter: Some(omma_common::filter::exists("price")),
            k,
            ..Default::default()
        }),
        ..Default::default()
    };
    let node = cluster.status().await?.nodes.remove(0).address;
    let expected = |k: u32| json!({"who": "key:test", "query": format!("dimensions=2 k={k}"), "filter": "exists(price)", "slowest_node": node});
    let mut searches = cluster.client()?.searches();
    searches.search(search(7)).await?;
    let line = logged(cluster, "slow_query", expected(7)).await?;
    ensure!(line["outcome"] == "OK" && line["fan_out_ms"].is_u64(), "{line}");

    // A query that never completes is logged too, with the node that it was waiting for.
    cluster.pause(0)?;
    let mut request = tonic::Request::new(search(8));
    request.set_timeout(Duration::from_secs(2));
    ensure!(searches.search(request).await.is_err());
    let line = logged(cluster, "slow_query", expected(8)).await?;
    ensure!(line["outcome"] != "OK", "{line}");
    Ok(())
}

#[tokio::test(flavor = "multi_thread")]
async fn a_partially_rejected_deletion_is_audited_with_its_ids() -> Result<()> {
    let options = ClusterOptions {
        groups: 2,
        ..ClusterOptions::single("diagnosis-partial-deletion")
    };
    let cluster = Cluster::start(options.secured().coordinator_flags(&["--log-json"])).await?;
    let client = cluster.client()?;
    client.create("c", Some(2)).await?;
    let ids: Vec<_> = (0..8).map(|n| format!("a/{n}")).collect();
    let images = ids.iter().map(|id| vector_image(id, vec![1.0, 0.0])).collect();
    client.store("c", images, TIMEOUT).await?;

    // Only the group that received the first request rejects the reuse of its request ID.
    let deletion = |ids| DeleteImagesRequest {
        collection: "c".into(),
        ids,
        request_id: "reused".into(),
        ..Default::default()
    };
    client.images().delete_images(deletion(vec!["a/none".into()])).await?;
    ensure!(client.images().delete_images(deletion(ids.clone())).await.is_err());

    let expected = json!({"outcome": "INVALID_ARGUMENT", "ids": json!(ids).to_string()});
    logged(&cluster, "audit", expected).await?;
    Ok(())
}
