//! Measures how long writes stop when a group's leader is killed, and checks that no search fails. Appends its results to
//! `target/leader-kills.jsonl`. Slow; run with:
//!
//! ```text
//! cargo build --workspace --bins
//! OMMA_KILLS=50 cargo test --workspace --test nightly leader_kills -- --ignored --nocapture
//! ```

use std::io::Write;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::time::Duration;

use anyhow::{Context, Result, ensure};
use omma_integration_tests::client::{Client, by_vector, request_id, vector_image};
use omma_integration_tests::cluster::{Cluster, ClusterOptions};
use omma_integration_tests::folders::target_folder;
use omma_integration_tests::ingest::{Ingest, IngestOptions};
use omma_integration_tests::note;
use omma_integration_tests::placement::group_of;
use omma_integration_tests::replicas::node_metadata;
use omma_integration_tests::vectors::{generator, seed, unit_vector};
use omma_proto::v1::{Consistency, Query, SearchRequest, UpsertImagesRequest};
use omma_proto_internal::v1::Metadata;
use rand::RngExt;
use serde_json::json;
use tokio::task::JoinSet;
use tokio::time::Instant;
use tonic::Request;

const COLLECTION: &str = "kills";
const DIMENSION: usize = 32;
const GROUPS: u32 = 3;
const TIMEOUT: Duration = Duration::from_secs(30);
/// The maximum write outage in 90% of failovers.
const MAX_WRITE_OUTAGE: Duration = Duration::from_secs(1);

/// Statistics of the background searches, which use the consistency level ANY.
#[derive(Debug, Default)]
struct SearchStats {
    stop: AtomicBool,
    succeeded: AtomicU64,
    failed: AtomicU64,
    longest_micros: AtomicU64,
}

async fn search(client: Client, seed: u64, counts: Arc<SearchStats>) {
    let mut rng = generator(seed, 77);
    while !counts.stop.load(Ordering::Relaxed) {
        let query = Query {
            target: Some(by_vector(&unit_vector(&mut rng, DIMENSION))),
            k: 10,
            ..Default::default()
        };
        let request = SearchRequest {
            collection: COLLECTION.to_owned(),
            query: Some(query),
            consistency: Consistency::Any.into(),
            ..Default::default()
        };
        let start = Instant::now();
        match client.searches().search(request).await {
            Ok(_) => counts.succeeded.fetch_add(1, Ordering::Relaxed),
            Err(status) => {
                note!("a search at level ANY failed: {status:?}");
                counts.failed.fetch_add(1, Ordering::Relaxed)
            }
        };
        counts
            .longest_micros
            .fetch_max(start.elapsed().as_micros() as u64, Ordering::Relaxed);
        tokio::time::sleep(Duration::from_millis(10)).await;
    }
}

/// Starts a write to the group every 20 ms until one is acknowledged. Returns the time since `killed_at`.
async fn wait_for_first_write(
    client: &Client,
    metadata: &Metadata,
    group: u32,
    kill: u64,
    killed_at: Instant,
) -> Result<Duration> {
    let mut ids = (0..)
        .map(|i| format!("probe-{kill}-{i}"))
        .filter(|id| group_of(metadata, id).is_ok_and(|owner| owner.group_id == group));
    let mut writes = JoinSet::new();
    while killed_at.elapsed() < TIMEOUT {
        let message = UpsertImagesRequest {
            collection: COLLECTION.to_owned(),
            images: vec![vector_image(
                &ids.next().context("ran out of IDs")?,
                vec![1.0; DIMENSION],
            )],
            request_id: request_id(),
        };
        let client = client.clone();
        writes.spawn(async move {
            let mut request = Request::new(message);
            request.set_timeout(TIMEOUT);
            let response = client.images().upsert_images(request).await?.into_inner();
            anyhow::Ok(
                response
                    .results
                    .iter()
                    .all(|result| result.error.as_ref().is_none_or(|error| error.code == 0)),
            )
        });

        let next = tokio::time::sleep(Duration::from_millis(20));
        tokio::pin!(next);
        loop {
            tokio::select! {
                Some(write) = writes.join_next() => if matches!(write, Ok(Ok(true))) {
                    return Ok(killed_at.elapsed());
                },
                () = &mut next => break,
            }
        }
    }
    anyhow::bail!("no write to group {group} within {TIMEOUT:?}")
}

fn percentile(sorted: &[Duration], percent: usize) -> Duration {
    sorted[(sorted.len() * percent / 100).min(sorted.len() - 1)]
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "nightly: benchmark of failover time"]
async fn writes_resume_after_the_leader_is_killed() -> Result<()> {
    let kills: u64 = std::env::var("OMMA_KILLS")
        .ok()
        .and_then(|value| value.parse().ok())
        .unwrap_or(50);
    let seed = seed("leader_kills");
    let cluster = Cluster::start(ClusterOptions::named("leader_kills")).await?;
    let client = cluster.client()?;
    client.create(COLLECTION, Some(DIMENSION as u32)).await?;
    let metadata = node_metadata(&cluster, 0).await?;
    let options = IngestOptions {
        collection: COLLECTION.to_owned(),
        dimension: DIMENSION,
        writers: 4,
        seed,
    };
    let ingest = Ingest::start(&client, &options);
    let counts = Arc::new(SearchStats::default());
    let search_task = tokio::spawn(search(cluster.client()?, seed, counts.clone()));

    let mut rng = generator(seed, 1);
    let mut outages = Vec::new();
    for kill in 0..kills {
        ingest.wait_for(50, TIMEOUT).await?;
        let group = rng.random_range(1..=GROUPS);
        let status = cluster.wait_caught_up(TIMEOUT * 2).await?;
        let leader = status
            .groups
            .iter()
            .find(|status| status.group_id == group)
            .context("no such group")?
            .leader_node_id;
        let node = cluster.node_by_id(&status, leader)?;
        let killed_at = Instant::now();
        cluster.kill(node)?;
        outages.push(wait_for_first_write(&client, &metadata, group, kill, killed_at).await?);
        cluster.restart(node)?;
    }

    counts.stop.store(true, Ordering::Relaxed);
    search_task.await?;
    ingest.finish().await?;
    cluster.wait_converged(TIMEOUT * 2).await?;

    outages.sort();
    let median = percentile(&outages, 50);
    let worst = percentile(&outages, 100);
    let succeeded = counts.succeeded.load(Ordering::Relaxed);
    let failed = counts.failed.load(Ordering::Relaxed);
    note!(
        "{kills} kills of a leader: writes resumed after {median:.2?} (median), {:.2?} (90 %), \
         {worst:.2?} (longest)",
        percentile(&outages, 90),
    );
    let longest = Duration::from_micros(counts.longest_micros.load(Ordering::Relaxed));
    note!("searches at level ANY meanwhile: {succeeded} succeeded, {failed} failed, the longest took {longest:.2?}");

    let line = json!({
        "seed": seed,
        "gaps_ms": outages.iter().map(|outage| outage.as_millis() as u64).collect::<Vec<_>>(),
        "any_answered": succeeded,
        "any_failed": failed,
        "any_longest_ms": longest.as_millis() as u64,
    });
    let path = target_folder()?.join("leader-kills.jsonl");
    writeln!(
        std::fs::OpenOptions::new().create(true).append(true).open(path)?,
        "{line}"
    )?;

    ensure!(
        failed == 0,
        "{failed} of {} searches at level ANY failed",
        succeeded + failed
    );
    ensure!(
        percentile(&outages, 89) < MAX_WRITE_OUTAGE,
        "writes paused for {outages:.2?}"
    );
    Ok(())
}
