//! Upserts corrupt, malicious and unusual files. Each is either stored or rejected, and the node keeps serving within
//! its memory limit.

use std::sync::atomic::{AtomicBool, Ordering};
use std::time::{Duration, Instant};

use anyhow::{Context, Result, bail, ensure};
use omma_common::error::Reason;
use omma_integration_tests::client::{Client, REQUEST_TIMEOUT, image_with_content};
use omma_integration_tests::cluster::{Cluster, ClusterOptions};
use omma_integration_tests::images::{draw, jpeg};
use omma_integration_tests::note;
use omma_integration_tests::rejection::Rejection;
use omma_proto::v1::query::Target;
use omma_test_support::malformed::{Expected, TestFile, all_files};

const COLLECTION: &str = "hostile";
/// Limit for the peak memory of the shard node, in bytes.
const MAX_MEMORY_BYTES: u64 = 2 << 30;

#[tokio::test(flavor = "multi_thread")]
async fn hostile_files_fail_individually() -> Result<()> {
    // The decoders' own tests decode all files.
    upsert_files("hostile", 4).await
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "nightly: repeats the test above with four times as many files"]
async fn nightly_all_hostile_files_fail_individually() -> Result<()> {
    upsert_files("every_hostile", 1).await
}

/// Upserts every `step`-th file.
async fn upsert_files(name: &str, step: usize) -> Result<()> {
    let files: Vec<_> = all_files()?.into_iter().step_by(step).collect();
    ensure!(files.len() > 100, "only {} files", files.len());
    ensure!(
        files.iter().any(|file| file.expected == Expected::Accepted),
        "no valid file"
    );

    let cluster = Cluster::start(ClusterOptions::single(name)).await?;
    let client = cluster.client()?;
    client.create(COLLECTION, None).await?;

    let stop = AtomicBool::new(false);
    let attack = async {
        let outcome = send_all(&client, &files).await;
        stop.store(true, Ordering::Relaxed);
        outcome
    };
    let (report, valid_result) = tokio::join!(attack, upsert_valid_images(&client, &stop));
    let report = report?;
    let (valid_count, max_latency) = valid_result?;
    note!("{report:#?}");
    note!("concurrent valid images: {valid_count}, the slowest took {max_latency:.2?}");

    let memory = cluster.shard_process(0)?.memory()?;
    note!(
        "resident memory of the shard node: {} MiB, at its peak {} MiB",
        memory.current >> 20,
        memory.peak >> 20
    );
    ensure!(memory.peak < MAX_MEMORY_BYTES, "{memory:?}");
    ensure!(
        cluster.shard_process(0)?.exit_status().is_none(),
        "the shard node ended"
    );

    // The node still serves.
    let content = jpeg(&draw(999, 200, 200), 90)?;
    client
        .store(
            COLLECTION,
            vec![image_with_content("after", content.clone())],
            REQUEST_TIMEOUT,
        )
        .await?;

    let response = client.search(COLLECTION, Target::Image(content), 1).await?;
    ensure!(
        response.hits.first().is_some_and(|hit| hit.id == "after"),
        "{response:?}"
    );
    Ok(())
}

#[derive(Debug, Default)]
struct Report {
    stored: u32,
    rejected: u32,
    max_latency: Duration,
    slowest_file: String,
}

async fn send_all(client: &Client, files: &[TestFile]) -> Result<Report> {
    let mut report = Report::default();
    for file in files {
        let name = file.name.clone();
        let bytes = file.bytes.clone().into();
        let started_at = Instant::now();
        let response = client.upsert(COLLECTION, vec![image_with_content(&name, bytes)]).await;
        let elapsed = started_at.elapsed();
        let rejection = match response {
            Ok(response) => {
                let result = response.results.first().with_context(|| format!("{name}: no result"))?;
                let error = result.error.as_ref().filter(|error| error.code != 0);
                error
                    .map(|error| Rejection::from_item(Some(error)))
                    .transpose()
                    .with_context(|| name.clone())?
            }
            Err(status) => Some(Rejection::from_status(&status).with_context(|| name.clone())?),
        };
        match rejection {
            None => report.stored += 1,
            Some(rejection) => {
                report.rejected += 1;
                check_rejection(&name, &rejection, file.expected)?;
            }
        }
        if elapsed > report.max_latency {
            report.max_latency = elapsed;
            report.slowest_file = name;
        }
    }
    Ok(report)
}

fn check_rejection(name: &str, rejection: &Rejection, expected: Expected) -> Result<()> {
    let reasons = [Reason::InvalidImage, Reason::UnsupportedImage, Reason::ImageTooLarge];
    let Some(reason) = reasons.into_iter().find(|reason| reason.name() == rejection.reason) else {
        bail!("{name}: {rejection:?}");
    };
    rejection.check(reason, "").with_context(|| name.to_owned())?;
    let lacks_library = format!("{rejection:?}").contains("libheif: install it");
    ensure!(
        lacks_library || expected != Expected::Accepted,
        "{name} is a valid image: {rejection:?}"
    );
    Ok(())
}

/// Upserts valid images until `stop` is set. None may fail. Returns their number and the maximum latency.
async fn upsert_valid_images(client: &Client, stop: &AtomicBool) -> Result<(u64, Duration)> {
    let mut n = 0;
    let mut max_latency = Duration::ZERO;
    while !stop.load(Ordering::Relaxed) {
        let started_at = Instant::now();
        let content = jpeg(&draw(n, 200, 200), 90)?;
        let response = client
            .upsert(COLLECTION, vec![image_with_content(&format!("good-{n}"), content)])
            .await?;
        ensure!(
            response
                .results
                .iter()
                .all(|result| result.error.as_ref().is_none_or(|error| error.code == 0)),
            "{response:?}"
        );
        n += 1;
        max_latency = max_latency.max(started_at.elapsed());
        tokio::time::sleep(Duration::from_millis(100)).await;
    }
    Ok((n, max_latency))
}
