//! Checks that every documented metric becomes greater than zero when the event that it measures happens.

use std::collections::BTreeSet;
use std::sync::{Arc, Mutex, PoisonError};
use std::time::Duration;

use anyhow::{Context, Result, ensure};
use bytes::Bytes;
use futures::future::join_all;
use futures::stream::{self, StreamExt, TryStreamExt};
use omma_integration_tests::client::{Client, by_vector, image_with_content, vector_image};
use omma_integration_tests::cluster::{Cluster, ClusterOptions};
use omma_integration_tests::images::{draw, png};
use omma_integration_tests::metric_names::{documented_names, family_name};
use omma_integration_tests::vectors::{generator, seed, unit_vector};
use omma_integration_tests::{admin, note};
use omma_proto::v1::duplicate_service_client::DuplicateServiceClient;
use omma_proto::v1::query::Target;
use omma_proto::v1::{
    Consistency, CreateCollectionRequest, EraseDeletedDataRequest, Field, FindDuplicatesRequest, ListJobsRequest,
    PauseJobRequest, Query, ResumeJobRequest, SearchRequest,
};
use omma_raft::store::Store;
use rand::rngs::StdRng;
use tokio::task::JoinHandle;
use tokio::time::Instant;
use tonic::Request;

use crate::damage;
use crate::encoder_nodes::SIMULATED_GPU;
use crate::waiting_readers::{spawn_reader, subscribe};

const DIMENSION: usize = 16;
const TIMEOUT: Duration = Duration::from_secs(300);
const GROUPS: usize = 2;
/// The most concurrent upserts that the coordinator's `--max-requests` allows one client.
const CONCURRENCY: usize = 6;
/// The number of images at which a shard group writes a checkpoint.
const CHECKPOINT_THRESHOLD: usize = 2_000;
/// A number of writes that exceeds the Raft log retention set in [`FLAGS`].
const WRITES_BEYOND_LOG: usize = 200;
const FLAGS: &[&str] = &[
    "--recall-sample",
    "1",
    "--snapshot-every",
    "60",
    "--keep-logs",
    "20",
    "--max-encoder-queue",
    "2",
    // Only IVF segments are sent with a snapshot.
    "--ivf-threshold",
    "1500",
];

/// Polls all admin ports, and remembers the names of metrics that were greater than zero.
struct Watcher {
    seen: Arc<Mutex<BTreeSet<String>>>,
    task: JoinHandle<()>,
}

impl Drop for Watcher {
    fn drop(&mut self) {
        self.task.abort();
    }
}

impl Watcher {
    fn start(cluster: &Cluster) -> Self {
        let ports: Vec<String> = cluster.admin_ports().into_iter().map(str::to_owned).collect();
        let seen = Arc::new(Mutex::new(BTreeSet::new()));
        let task = tokio::spawn({
            let seen = seen.clone();
            async move {
                loop {
                    for samples in join_all(ports.iter().map(|port| admin::metrics(port))).await {
                        // Ignores errors, because processes are killed and paused.
                        let positive = samples.into_iter().flatten().filter(|sample| sample.value > 0.0);
                        let names = positive.map(|sample| family_name(&sample.name).to_owned());
                        seen.lock().unwrap_or_else(PoisonError::into_inner).extend(names);
                    }
                    tokio::time::sleep(Duration::from_millis(30)).await;
                }
            }
        });
        Self { seen, task }
    }

    /// Returns the metrics among `names` that were always zero or absent.
    fn missing<'a>(&self, names: impl IntoIterator<Item = &'a str>) -> Vec<&'a str> {
        let seen = self.seen.lock().unwrap_or_else(PoisonError::into_inner);
        names.into_iter().filter(|name| !seen.contains(*name)).collect()
    }

    /// Calls `trigger` repeatedly until all metrics in `names` have been greater than zero.
    async fn until_seen(&self, event: &str, names: &[&str], trigger: impl AsyncFn() -> Result<()>) -> Result<()> {
        let started_at = Instant::now();
        loop {
            trigger().await?;
            let missing = self.missing(names.iter().copied());
            if missing.is_empty() {
                note!("{event}: {} metrics after {:.1?}", names.len(), started_at.elapsed());
                return Ok(());
            }
            ensure!(started_at.elapsed() < TIMEOUT, "{event}: still zero: {missing:?}");
            tokio::time::sleep(Duration::from_millis(50)).await;
        }
    }
}

/// Upserts `count` vectors in concurrent requests of `batch_size` images.
async fn upsert(client: &Client, prefix: &str, count: usize, batch_size: usize, rng: &mut StdRng) -> Result<()> {
    let images: Vec<_> = (0..count)
        .map(|i| vector_image(&format!("{prefix}{i}"), unit_vector(rng, DIMENSION)))
        .collect();
    let requests = images
        .chunks(batch_size)
        .map(|images| client.store("vectors", images.to_vec(), TIMEOUT));
    stream::iter(requests)
        .buffer_unordered(CONCURRENCY)
        .try_collect::<Vec<_>>()
        .await?;
    Ok(())
}

/// Writes, searches and deletes, and sends more concurrent requests than the limits allow.
async fn generate_events(client: &Client, watcher: &Watcher, rng: &mut StdRng) -> Result<()> {
    client.create("vectors", Some(DIMENSION as u32)).await?;
    client.create("images", None).await?;
    upsert(client, "v", CHECKPOINT_THRESHOLD * GROUPS * 11 / 10, 200, rng).await?;
    let checkpoint_metrics = [
        "omma_checkpoint_seconds",
        "omma_checkpoint_age_seconds",
        "omma_checkpoint_unsaved_images",
    ];
    watcher
        .until_seen("enough for checkpoints", &checkpoint_metrics, async || Ok(()))
        .await?;

    let content = png(&draw(3, 200, 200))?;
    let vector = unit_vector(rng, DIMENSION);
    client
        .store("images", vec![image_with_content("p", content.clone())], TIMEOUT)
        .await?;
    client.search("images", Target::Image(content.clone()), 5).await?;
    ensure!(
        client.search("nowhere", by_vector(&vector), 5).await.is_err(),
        "there is no such collection"
    );

    let overload_metrics = [
        "omma_shard_rejected_total",
        "omma_coordinator_rejected_total",
        "omma_queue_length",
        "omma_rpc_in_flight",
    ];
    watcher
        .until_seen("overload", &overload_metrics, async || {
            send_search_burst(client, &content, &vector).await
        })
        .await?;

    subscribe(client, "vectors", "s", vector.clone()).await?;
    let reader = spawn_reader(client, "vectors", "s")?;
    watcher
        .until_seen("a reader of events", &["omma_subscription_readers"], async || Ok(()))
        .await?;
    client
        .store("vectors", vec![vector_image("awaited", vector)], TIMEOUT)
        .await?;
    reader.await??;

    let ids: Vec<String> = (0..1_000).map(|i| format!("v{i}")).collect();
    let ids: Vec<&str> = ids.iter().map(String::as_str).collect();
    client.delete("vectors", &ids[..100]).await?;
    watcher
        .until_seen("some deleted", &["omma_index_tombstones"], async || Ok(()))
        .await?;
    client.delete("vectors", &ids[100..]).await?;
    upsert(client, "again", 1_000, 200, rng).await?;

    let more_ids: Vec<String> = (0..1_000).map(|i| format!("again{i}")).collect();
    client
        .delete("vectors", &more_ids.iter().map(String::as_str).collect::<Vec<_>>())
        .await?;
    watcher
        .until_seen("many deleted", &["omma_index_rebuilds_total"], async || Ok(()))
        .await
}

/// Stalls a duplicate detection job by pausing the backfill of the field that it needs.
async fn stall_a_job(client: &Client, watcher: &Watcher, rng: &mut StdRng) -> Result<()> {
    let fields = vec![Field {
        model: "efficientnet-lite0".into(),
        background: true,
        ..Field::default()
    }];
    let create = CreateCollectionRequest {
        collection: "late".into(),
        fields,
        ..Default::default()
    };
    client.collections().create_collection(create).await?;

    let jobs = client
        .jobs()
        .list_jobs(ListJobsRequest {
            collection: "late".into(),
        })
        .await?
        .into_inner()
        .jobs;
    let job_id = jobs.first().context("no job")?.job_id;
    client
        .jobs()
        .pause_job(PauseJobRequest {
            job_id,
            ..Default::default()
        })
        .await?;

    let images = vec![
        image_with_content("p", png(&draw(3, 200, 200))?),
        vector_image("v", unit_vector(rng, 1280)),
    ];
    client.store("late", images, TIMEOUT).await?;
    let find = FindDuplicatesRequest {
        collection: "late".into(),
        ..Default::default()
    };
    DuplicateServiceClient::new(client.authenticated_channel())
        .find_duplicates(find)
        .await?;

    let names = [
        "omma_jobs",
        "omma_job_remaining_images",
        "omma_job_skipped_images",
        "omma_job_stalled_seconds",
    ];
    watcher
        .until_seen("a job that is stuck", &names, async || Ok(()))
        .await?;
    client
        .jobs()
        .resume_job(ResumeJobRequest {
            job_id,
            ..Default::default()
        })
        .await?;
    Ok(())
}

async fn send_search_burst(client: &Client, content: &Bytes, vector: &[f32]) -> Result<()> {
    let image_searches = (0..16).map(|_| client.search("images", Target::Image(content.clone()), 5));
    let vector_searches = (0..16).map(|_| client.search("vectors", by_vector(vector), 5));
    let _ = tokio::join!(join_all(image_searches), join_all(vector_searches));
    Ok(())
}

/// Searches once, and ignores the result.
async fn search(client: &Client, consistency: Consistency, vector: &[f32]) {
    let mut request = Request::new(SearchRequest {
        collection: "vectors".to_owned(),
        query: Some(Query {
            target: Some(by_vector(vector)),
            k: 5,
            ..Query::default()
        }),
        consistency: consistency.into(),
        allow_partial: true,
        ..SearchRequest::default()
    });
    request.set_timeout(Duration::from_millis(700));
    let _ = client.searches().search(request).await;
}

/// Returns the current leader of shard group 1.
async fn leader(cluster: &Cluster) -> Result<usize> {
    cluster
        .wait_until("a leader is elected", TIMEOUT, async |cluster: &Cluster, status| {
            let group = status
                .groups
                .iter()
                .find(|group| group.group_id == 1)
                .context("no group 1")?;
            cluster.node_by_id(&status, group.leader_node_id)
        })
        .await
}

/// Searches while the leader of shard group 1 is paused. A result is only partial if the search ends before the next
/// election, and another node leads the other group, so this may have to be repeated.
async fn search_with_paused_leader(cluster: &Cluster, client: &Client, vector: &[f32]) -> Result<()> {
    let victim = leader(cluster).await?;
    cluster.pause(victim)?;
    search(client, Consistency::Linearizable, vector).await;
    search(client, Consistency::Any, vector).await;
    cluster.resume(victim)?;
    cluster.wait_converged(TIMEOUT).await.map(drop)
}

/// Pauses a leader. Then kills one, and restarts it when the others no longer have the log entries that it missed.
async fn lose_a_leader(cluster: &Cluster, client: &Client, watcher: &Watcher, rng: &mut StdRng) -> Result<()> {
    let vector = unit_vector(rng, DIMENSION);
    let slow_node_metrics = ["omma_hedged_requests_total", "omma_partial_searches_total"];
    watcher
        .until_seen("a leader that hangs", &slow_node_metrics, async || {
            search_with_paused_leader(cluster, client, &vector).await
        })
        .await?;

    let victim = leader(cluster).await?;
    cluster.kill(victim)?;
    upsert(client, "more", WRITES_BEYOND_LOG, 1, rng).await?;

    let offline_metrics = ["omma_node_request_failures_total", "omma_raft_follower_lag_entries"];
    watcher
        .until_seen("an offline node", &offline_metrics, async || Ok(()))
        .await?;
    cluster.restart(victim)?;
    let recovery_metrics = [
        "omma_snapshots_installed_total",
        "omma_snapshot_sent_bytes_total",
        "omma_index_received_vectors_total",
        "omma_replayed_images_total",
    ];
    watcher
        .until_seen("a node that returns", &recovery_metrics, async || Ok(()))
        .await?;
    cluster.wait_converged(TIMEOUT).await.map(drop)
}

/// Corrupts the digests of a follower, and waits until it is rebuilt. If the follower detects the mismatch first, the
/// leader counts nothing, so this may have to be repeated.
async fn diverge_follower(cluster: &Cluster) -> Result<()> {
    let leader = leader(cluster).await?;
    let follower = (0..cluster.nodes()).find(|&n| n != leader).context("no other node")?;
    cluster.shard_process(follower)?.terminate(TIMEOUT)?;
    damage::change_digests(
        &Store::open(&cluster.data_folder(follower)?.join("state"), 16 << 20)?,
        1,
    )?;
    cluster.restart(follower)?;
    cluster.wait_converged(TIMEOUT).await.map(drop)
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "slow: provokes the event behind each metric"]
async fn every_documented_metric_becomes_positive() -> Result<()> {
    let options = ClusterOptions {
        groups: GROUPS,
        // The shard nodes want a GPU that cannot be opened, which triggers `omma_model_cpu_fallback`.
        environment: vec![("OMMA_SIMULATED_GPU".to_owned(), "0,opening".to_owned())],
        ..ClusterOptions::named("every_metric")
    };
    let options = options
        .secured()
        .flags(&["--metrics-names=everyone"])
        .shard_flags(FLAGS)
        .shard_flags(&["--device", "auto"])
        // Nothing listens on this port, which triggers `omma_oidc_issuer_unavailable`.
        .coordinator_flags(&["--jwt-issuer=http://127.0.0.1:1", "--jwt-audience=omma"])
        .coordinator_flags(&["--max-requests", "15", "--slow-query-ms", "0"]);
    let cluster = Cluster::start(options).await?;
    let client = cluster.client()?;
    let mut rng = generator(seed("every_metric"), 0);
    let watcher = Watcher::start(&cluster);
    generate_events(&client, &watcher, &mut rng).await?;
    stall_a_job(&client, &watcher, &mut rng).await?;
    cluster.wait_converged(TIMEOUT).await?;
    lose_a_leader(&cluster, &client, &watcher, &mut rng).await?;

    let divergence_metrics = [
        "omma_digest_mismatches_total",
        "omma_replica_diverged",
        "omma_replicas_rebuilt_total",
    ];
    watcher
        .until_seen("a diverged replica", &divergence_metrics, async || {
            diverge_follower(&cluster).await
        })
        .await?;

    // Shard nodes offload inference only to an encoder that is clearly faster than they are.
    let _encoder_node = cluster.start_encoder(0, SIMULATED_GPU)?;
    let content = png(&draw(3, 200, 200))?;
    let vector = unit_vector(&mut rng, DIMENSION);
    let encoder_metrics = ["omma_encoder_nodes", "omma_encoder_offloaded_total"];
    watcher
        .until_seen("an encoder node gets work", &encoder_metrics, async || {
            send_search_burst(&client, &content, &vector).await
        })
        .await?;

    let erase = async || {
        let request = EraseDeletedDataRequest::default();
        Ok(client.cluster().erase_deleted_data(request).await.map(drop)?)
    };
    watcher
        .until_seen("an erasure", &["omma_erasure_pending_seconds"], erase)
        .await?;

    std::fs::write(cluster.secrets()?.file("keys"), "no keys")?;
    watcher
        .until_seen(
            "an invalid API key file",
            &["omma_config_reload_failed_since_seconds"],
            async || Ok(()),
        )
        .await?;

    let documented = documented_names()?;
    let missing = watcher.missing(documented.iter().map(String::as_str));
    ensure!(
        documented.len() > 50 && missing.is_empty(),
        "of {} metrics, these were always zero: {missing:?}",
        documented.len()
    );
    note!("all {} metrics were greater than zero", documented.len());
    Ok(())
}
