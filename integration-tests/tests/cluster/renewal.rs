//! Replaces the certificates and the certificate authority of a cluster during requests, while connections reach their
//! maximum age. Only a client with a stolen certificate may be rejected.

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicUsize, Ordering};
use std::time::Duration;

use anyhow::{Context, Result, ensure};
use futures::StreamExt;
use omma_client::{IngestOptions, Omma, SearchOptions, image_from_embedding, query};
use omma_integration_tests::client::{Client, image_with_content, vector_image};
use omma_integration_tests::cluster::{Cluster, ClusterOptions};
use omma_integration_tests::images::{draw, png};
use omma_integration_tests::note;
use omma_integration_tests::secrets::Secrets;
use omma_proto::v1::query::Target;
use omma_proto_internal::v1::GetMetadataRequest;
use omma_proto_internal::v1::metadata_service_client::MetadataServiceClient;
use omma_server::tls::PeerRole;
use tokio::task::JoinHandle;
use tokio::time::Instant;

const TIMEOUT: Duration = Duration::from_secs(30);
/// Maximum age of connections, in seconds. It is short, so that the test has many connections.
const MAX_CONNECTION_AGE: &str = "2";
/// Time after which the clients in this process have noticed a changed file.
const RELOAD_DELAY: Duration = Duration::from_millis(3_500);
/// Number of images in the stream that outlives its connections, and the interval between them.
const STREAM_LENGTH: u64 = 150;
const STREAM_INTERVAL: Duration = Duration::from_millis(60);

/// Alternates writes and searches until `stop` is set. Returns the number of pairs and the highest latency of a pair.
fn spawn_workload(omma: Omma, stop: Arc<AtomicBool>, count: Arc<AtomicUsize>) -> JoinHandle<Result<(usize, Duration)>> {
    tokio::spawn(async move {
        let mut pair_count = 0;
        let mut slowest = Duration::ZERO;
        while !stop.load(Ordering::Relaxed) {
            let id = format!("w{pair_count}");
            let started_at = Instant::now();
            let upsert = omma
                .upsert_images("c", vec![image_from_embedding(&id, vec![1.0, pair_count as f32])])
                .await;
            let upsert = upsert.with_context(|| format!("the upsert of {id} failed"))?;
            ensure!(upsert.iter().all(|outcome| outcome.result.is_ok()), "{upsert:?}");
            let response = omma
                .search(
                    "c",
                    query::embedding(vec![1.0, pair_count as f32], 1),
                    &SearchOptions::default(),
                )
                .await;
            let response = response.with_context(|| format!("the search for {id} failed"))?;
            ensure!(!response.hits.is_empty(), "{response:?}");
            slowest = slowest.max(started_at.elapsed());
            pair_count += 1;
            count.store(pair_count, Ordering::Relaxed);
            tokio::time::sleep(Duration::from_millis(5)).await;
        }
        Ok((pair_count, slowest))
    })
}

/// Runs an ingest stream of the client library that outlives several connections. Each image must be stored, with one
/// outcome.
async fn stream(omma: &Omma) -> Result<()> {
    let images = futures::stream::iter(0..STREAM_LENGTH).then(|n| async move {
        tokio::time::sleep(STREAM_INTERVAL).await;
        image_from_embedding(format!("s{n}"), vec![n as f32, 1.0])
    });

    let mut outcomes = omma.ingest("c", images, IngestOptions::default());
    let mut positions = Vec::new();
    while let Some(outcome) = outcomes.next().await {
        let outcome = outcome?;
        outcome
            .result
            .with_context(|| format!("image {} was rejected", outcome.id))?;
        positions.push(outcome.position);
    }
    positions.sort_unstable();
    ensure!(positions == (0..STREAM_LENGTH).collect::<Vec<_>>(), "{positions:?}");
    Ok(())
}

/// Waits until each shard node has loaded changed certificates `by_node` times since its start, and the coordinator
/// `by_coordinator` times. A node loads each change twice: for its port, and for its own connections.
async fn wait_for_reloads(cluster: &Cluster, by_node: usize, by_coordinator: usize) -> Result<()> {
    tokio::time::sleep(RELOAD_DELAY).await;
    let mut processes = vec![(cluster.coordinator_process(0)?, by_coordinator)];
    for node in 0..cluster.nodes() {
        processes.push((cluster.shard_process(node)?, by_node));
    }

    let started_at = Instant::now();
    for (process, times) in processes {
        while process.log()?.matches("certificate reloaded").count() < times {
            ensure!(
                started_at.elapsed() < TIMEOUT,
                "{} does not load a changed certificate",
                process.name()
            );
            tokio::time::sleep(Duration::from_millis(100)).await;
        }
    }
    Ok(())
}

/// Replaces the authority and all certificates, in an order in which all processes trust each other at any time.
/// `between` runs after each step.
async fn rotate_certificates(cluster: &Cluster, between: impl AsyncFn() -> Result<()>) -> Result<()> {
    let secured = cluster.secrets()?;
    let new = Secrets::new_authority()?;
    secured.trust_authority(true, &new)?;
    wait_for_reloads(cluster, 2, 1).await?;
    between().await?;
    for (name, kind) in [
        ("shard", Some(PeerRole::Shard)),
        ("coordinator", Some(PeerRole::Coordinator)),
        ("public", None),
    ] {
        secured.issue_by(&new, name, kind)?;
    }

    // The coordinator has two certificates.
    wait_for_reloads(cluster, 4, 3).await?;
    between().await?;
    secured.trust_authority(false, &new)?;
    wait_for_reloads(cluster, 6, 4).await?;
    between().await
}

/// Alternates upserts and image searches until `deadline`, without retries. Returns the number of pairs.
async fn send_requests(client: Client, worker: usize, deadline: Instant) -> Result<usize> {
    let image_file = png(&draw(1, 64, 64))?;
    let mut pair_count = 0;
    while Instant::now() < deadline {
        let id = format!("{worker}-{pair_count}");
        let upsert = client
            .upsert("c", vec![image_with_content(&id, image_file.clone())])
            .await;
        let upsert = upsert.with_context(|| format!("the upsert of {id} failed"))?;
        ensure!(
            upsert
                .results
                .iter()
                .all(|r| r.error.as_ref().is_none_or(|e| e.code == 0)),
            "{upsert:?}"
        );
        let response = client
            .search("c", Target::Image(image_file.clone()), 1)
            .await
            .context("a search failed")?;
        ensure!(!response.hits.is_empty(), "{response:?}");
        pair_count += 1;
    }
    Ok(pair_count)
}

/// Uses a single node, so that the coordinator cannot fail over. Requests are in flight whenever a connection expires.
#[tokio::test(flavor = "multi_thread")]
async fn no_request_fails_when_coordinator_connections_expire() -> Result<()> {
    let flags = ["--max-connection-age-seconds", "1"];
    let options = ClusterOptions::single("renewal_calls").secured().shard_flags(&flags);
    let cluster = Cluster::start(options).await?;
    let client = cluster.client()?;
    client.create("c", None).await?;
    client
        .store("c", vec![image_with_content("a", png(&draw(1, 64, 64))?)], TIMEOUT)
        .await?;
    let deadline = Instant::now() + Duration::from_secs(8);
    let workers = (0..6).map(|worker| send_requests(client.clone(), worker, deadline));
    let pair_count: usize = futures::future::try_join_all(workers).await?.into_iter().sum();
    note!("{pair_count} upserts and {pair_count} searches with a maximum connection age of 1 s");
    Ok(())
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "slow: waits for three certificate reloads"]
async fn certificate_rotation_rejects_only_a_stolen_certificate() -> Result<()> {
    let options = ClusterOptions::named("renewal")
        .secured()
        .flags(&["--max-connection-age-seconds", MAX_CONNECTION_AGE]);
    let cluster = Cluster::start(options).await?;
    let client = cluster.client()?;
    let secured = cluster.secrets()?;
    client.create("c", Some(2)).await?;
    client
        .store("c", vec![vector_image("a", vec![1.0, 0.0])], TIMEOUT)
        .await?;
    let pids = || {
        (0..cluster.nodes())
            .map(|n| Ok(cluster.shard_process(n)?.pid()))
            .collect::<Result<Vec<_>>>()
    };

    let before = pids()?;

    let stop = Arc::new(AtomicBool::new(false));
    let count = Arc::new(AtomicUsize::new(0));
    let endpoint = format!("https://{}", cluster.address()?);
    let omma = Omma::builder(endpoint)
        .ca(secured.file("ca.pem"))
        .api_key(secured.key())
        .connect()
        .await?;
    let workload = spawn_workload(omma.clone(), stop.clone(), count.clone());
    let started_at = Instant::now();
    stream(&omma).await?;
    note!(
        "a stream of {:.1?} over connections of {MAX_CONNECTION_AGE} s",
        started_at.elapsed()
    );

    // This connection is opened before the rotation and stays in use.
    let attacker = Secrets::peer_channel_with(&secured.leak_credentials("shard")?, cluster.shard_address(0)?)?;
    let mut attacker = MetadataServiceClient::new(attacker);
    attacker
        .get_metadata(GetMetadataRequest::default())
        .await
        .context("the certificate must be valid before the rotation")?;
    // Ensures that writes and searches run during each step of the rotation, even on a slow machine.
    let wait_for_progress = async || {
        let target_count = count.load(Ordering::Relaxed) + 10;
        let started_at = Instant::now();
        while count.load(Ordering::Relaxed) < target_count && !workload.is_finished() {
            ensure!(started_at.elapsed() < 10 * TIMEOUT, "writes have stalled");
            tokio::time::sleep(Duration::from_millis(20)).await;
        }
        Ok(())
    };
    rotate_certificates(&cluster, wait_for_progress).await?;
    let started_at = Instant::now();
    while attacker.get_metadata(GetMetadataRequest::default()).await.is_ok() {
        ensure!(
            started_at.elapsed() < TIMEOUT,
            "a stolen certificate outlives its authority"
        );
        tokio::time::sleep(Duration::from_millis(100)).await;
    }
    stop.store(true, Ordering::Relaxed);
    let (pair_count, slowest) = workload.await??;
    note!(
        "{pair_count} writes and {pair_count} searches during the exchange, none of them failed; the slowest two took {slowest:.2?}"
    );

    // No process was restarted, and the old authority is no longer trusted.
    ensure!(pids()? == before, "a node was restarted");

    let status = cluster.wait_converged(TIMEOUT).await?;
    ensure!(status.nodes.iter().all(|n| n.reachable), "{status:?}");

    let log = cluster.shard_process(0)?.log()?;
    ensure!(log.matches("the peer certificate reloaded").count() >= 2, "{log}");
    ensure!(
        client.get("c", "a").await?.is_some() && client.count("c").await? == 1 + STREAM_LENGTH + pair_count as u64,
        "images were lost"
    );
    Ok(())
}
