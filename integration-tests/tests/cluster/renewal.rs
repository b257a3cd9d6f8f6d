//! Replaces the certificates and the certificate authority of a cluster during requests, while connections reach their maximum
//! age. Only a client with a stolen certificate may be refused.

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicUsize, Ordering};
use std::time::Duration;

use anyhow::{Context, Result, ensure};
use futures::StreamExt;
use omma_client::{IngestOptions, Omma, SearchOptions, image_from_embedding, query};
use omma_common::tls::PeerKind;
use omma_integration_tests::client::{Client, image_with_content, vector_image};
use omma_integration_tests::cluster::{Cluster, ClusterOptions};
use omma_integration_tests::note;
use omma_integration_tests::images::{draw, png};
use omma_integration_tests::secrets::Secured;
use omma_proto::internal::v1::GetMetadataRequest;
use omma_proto::internal::v1::metadata_service_client::MetadataServiceClient;
use omma_proto::v1::query::Target;
use tokio::task::JoinHandle;
use tokio::time::Instant;

const PATIENCE: Duration = Duration::from_secs(30);
/// Maximum age of connections, in seconds. It is short, so that the test has many connections.
const AGE: &str = "2";
/// Time after which the clients in this process have noticed a changed file.
const SEEN: Duration = Duration::from_millis(3_500);
/// Number of images in the stream that outlives its connections, and the interval between them.
const STREAMED: u64 = 150;
const EVERY: Duration = Duration::from_millis(60);

/// Writes and searches in turn until `stop`. None may fail. Returns the number of pairs, and the duration of the slowest one.
fn work(omma: Omma, stop: Arc<AtomicBool>, count: Arc<AtomicUsize>) -> JoinHandle<Result<(usize, Duration)>> {
    tokio::spawn(async move {
        let mut done = 0;
        let mut slowest = Duration::ZERO;
        while !stop.load(Ordering::Relaxed) {
            let id = format!("w{done}");
            let begin = Instant::now();
            let put = omma
                .upsert_images("c", vec![image_from_embedding(&id, vec![1.0, done as f32])])
                .await;
            let put = put.with_context(|| format!("the put of {id} failed"))?;
            ensure!(put.iter().all(|outcome| outcome.result.is_ok()), "{put:?}");
            let found = omma
                .search(
                    "c",
                    query::embedding(vec![1.0, done as f32], 1),
                    &SearchOptions::default(),
                )
                .await;
            let found = found.with_context(|| format!("the search for {id} failed"))?;
            ensure!(!found.hits.is_empty(), "{found:?}");
            slowest = slowest.max(begin.elapsed());
            done += 1;
            count.store(done, Ordering::Relaxed);
            tokio::time::sleep(Duration::from_millis(5)).await;
        }
        Ok((done, slowest))
    })
}

/// Runs an ingest stream of the client library that outlives several connections. Each image must be stored, with one outcome.
async fn stream(omma: &Omma) -> Result<()> {
    let images = futures::stream::iter(0..STREAMED).then(|n| async move {
        tokio::time::sleep(EVERY).await;
        image_from_embedding(format!("s{n}"), vec![n as f32, 1.0])
    });
    let mut outcomes = omma.ingest("c", images, IngestOptions::default());
    let mut positions = Vec::new();
    while let Some(outcome) = outcomes.next().await {
        let outcome = outcome?;
        outcome
            .result
            .with_context(|| format!("image {} was refused", outcome.id))?;
        positions.push(outcome.position);
    }
    positions.sort_unstable();
    ensure!(positions == (0..STREAMED).collect::<Vec<_>>(), "{positions:?}");
    Ok(())
}

/// Waits until each shard node has loaded changed certificates `by_node` times since its start, and the coordinator
/// `by_coordinator` times. A node loads each change twice: for its port, and for its own connections.
async fn wait_for_reloads(cluster: &Cluster, by_node: usize, by_coordinator: usize) -> Result<()> {
    tokio::time::sleep(SEEN).await;
    let mut processes = vec![(cluster.coordinator_process(0)?, by_coordinator)];
    for node in 0..cluster.nodes() {
        processes.push((cluster.shard_process(node)?, by_node));
    }
    let begin = Instant::now();
    for (process, times) in processes {
        while process.log()?.matches("certificate reloaded").count() < times {
            ensure!(
                begin.elapsed() < PATIENCE,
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
async fn exchange(cluster: &Cluster, between: impl AsyncFn() -> Result<()>) -> Result<()> {
    let secured = cluster.secured()?;
    let new = Secured::new_authority()?;
    secured.trust_authority(true, &new)?;
    wait_for_reloads(cluster, 2, 1).await?;
    between().await?;
    for (name, kind) in [
        ("shard", Some(PeerKind::Shard)),
        ("coordinator", Some(PeerKind::Coordinator)),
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

/// Puts and searches by picture until `until`, without retries. None may fail. Returns the number of pairs.
async fn calls(client: Client, worker: usize, until: Instant) -> Result<usize> {
    let picture = png(&draw(1, 64, 64))?;
    let mut done = 0;
    while Instant::now() < until {
        let id = format!("{worker}-{done}");
        let put = client.put("c", vec![image_with_content(&id, picture.clone())]).await;
        let put = put.with_context(|| format!("the put of {id} failed"))?;
        ensure!(
            put.results.iter().all(|r| r.error.as_ref().is_none_or(|e| e.code == 0)),
            "{put:?}"
        );
        let found = client
            .search("c", Target::Image(picture.clone()), 1)
            .await
            .context("a search failed")?;
        ensure!(!found.hits.is_empty(), "{found:?}");
        done += 1;
    }
    Ok(done)
}

/// There is only one node, so that the coordinator cannot use another one. Some calls are always running when a connection ends.
#[tokio::test(flavor = "multi_thread")]
async fn a_coordinator_s_connections_grow_old_without_a_failed_call() -> Result<()> {
    let flags = ["--max-connection-age-seconds", "1"];
    let options = ClusterOptions::single("renewal_calls").secured().shard_flags(&flags);
    let cluster = Cluster::start(options).await?;
    let client = cluster.client()?;
    client.create("c", None).await?;
    client
        .store("c", vec![image_with_content("a", png(&draw(1, 64, 64))?)], PATIENCE)
        .await?;
    let until = Instant::now() + Duration::from_secs(8);
    let workers = (0..6).map(|worker| calls(client.clone(), worker, until));
    let done: usize = futures::future::try_join_all(workers).await?.into_iter().sum();
    note!("{done} puts and {done} searches over connections of a second");
    Ok(())
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "slow: waits for three certificate reloads"]
async fn certificates_and_their_authority_are_exchanged_and_only_a_thief_is_refused() -> Result<()> {
    let options = ClusterOptions::named("renewal")
        .secured()
        .flags(&["--max-connection-age-seconds", AGE]);
    let cluster = Cluster::start(options).await?;
    let client = cluster.client()?;
    let secured = cluster.secured()?;
    client.create("c", Some(2)).await?;
    client
        .store("c", vec![vector_image("a", vec![1.0, 0.0])], PATIENCE)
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
    let working = work(omma.clone(), stop.clone(), count.clone());
    let begin = Instant::now();
    stream(&omma).await?;
    note!("a stream of {:.1?} over connections of {AGE} s", begin.elapsed());

    // This connection is opened before the exchange and stays in use.
    let thief = Secured::peer_channel_with(&secured.stolen("shard")?, cluster.shard_address(0)?)?;
    let mut thief = MetadataServiceClient::new(thief);
    thief
        .get_metadata(GetMetadataRequest::default())
        .await
        .context("the certificate is good as yet")?;
    // However slow the machine is, each step of the exchange meets writes and searches.
    let ten_more = async || {
        let wanted = count.load(Ordering::Relaxed) + 10;
        let begin = Instant::now();
        while count.load(Ordering::Relaxed) < wanted && !working.is_finished() {
            ensure!(begin.elapsed() < 10 * PATIENCE, "writes do not go on");
            tokio::time::sleep(Duration::from_millis(20)).await;
        }
        Ok(())
    };
    exchange(&cluster, ten_more).await?;
    let begin = Instant::now();
    while thief.get_metadata(GetMetadataRequest::default()).await.is_ok() {
        ensure!(
            begin.elapsed() < PATIENCE,
            "a stolen certificate outlives its authority"
        );
        tokio::time::sleep(Duration::from_millis(100)).await;
    }
    stop.store(true, Ordering::Relaxed);
    let (done, slowest) = working.await??;
    note!(
        "{done} writes and {done} searches during the exchange, none of them failed; the slowest two took {slowest:.2?}"
    );

    // No process was restarted, and the old authority is no longer trusted.
    ensure!(pids()? == before, "a node was started anew");
    let status = cluster.wait_converged(PATIENCE).await?;
    ensure!(status.nodes.iter().all(|n| n.reachable), "{status:?}");
    let log = cluster.shard_process(0)?.log()?;
    ensure!(log.matches("the peer certificate reloaded").count() >= 2, "{log}");
    ensure!(
        client.get("c", "a").await?.is_some() && client.count("c").await? == 1 + STREAMED + done as u64,
        "lost"
    );
    Ok(())
}
