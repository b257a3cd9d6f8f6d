//! Idle subscription readers cause no reads on shard nodes. Their metrics disappear when the collection is deleted.

use std::sync::atomic::{AtomicUsize, Ordering};
use std::sync::{Arc, OnceLock};
use std::time::{Duration, Instant};

use anyhow::{Result, ensure};
use omma_integration_tests::admin::sum;
use omma_integration_tests::client::{Client, vector_image};
use omma_integration_tests::cluster::{Cluster, ClusterOptions};
use omma_proto::v1 as pb;
use tokio::task::JoinHandle;
use tonic::{Code, Response, Status};

use crate::observability::{all_samples, until};

const TIMEOUT: Duration = Duration::from_secs(60);
/// The longest wait that the server allows for one long poll.
const MAX_WAIT: Duration = Duration::from_secs(20);
/// How long after a change a reader must have waited before its notification counts as missed.
const MIN_WAIT_AFTER_CHANGE: Duration = Duration::from_secs(10);
const GROUPS: usize = 2;
const IDLE_READERS: usize = 8;

type Reader = JoinHandle<Result<Response<pb::ListEventsResponse>, Status>>;

/// Creates a subscription that matches the embedding `values`.
pub(crate) async fn subscribe(client: &Client, collection: &str, name: &str, values: Vec<f32>) -> Result<()> {
    let request = pb::CreateSubscriptionRequest {
        collection: collection.to_owned(),
        subscription: name.to_owned(),
        embedding: Some(pb::Embedding { values }),
        min_score: Some(0.99),
        ..Default::default()
    };
    client.subscriptions().create_subscription(request).await?;
    Ok(())
}

/// Spawns a reader that waits for the first event of a subscription, with a single long poll.
pub(crate) fn spawn_reader(client: &Client, collection: &str, name: &str) -> Result<Reader> {
    let polls = Arc::new(LongPolls::default());
    polls.record_change();
    polls.spawn_reader(client, collection, name)
}

/// Readers that wait for the same change. On a busy machine, their long polls can expire before that change, and are
/// then repeated. A poll that expires long after the change is not repeated, which would hide a missed notification.
#[derive(Default)]
struct LongPolls {
    changed_at: OnceLock<Instant>,
    repeat_count: AtomicUsize,
}

impl LongPolls {
    fn record_change(&self) {
        self.changed_at.get_or_init(Instant::now);
    }

    fn is_notification_overdue(&self) -> bool {
        let changed_at = self.changed_at.get();
        changed_at.is_some_and(|time| time.elapsed() > MIN_WAIT_AFTER_CHANGE)
    }

    fn spawn_reader(self: &Arc<Self>, client: &Client, collection: &str, name: &str) -> Result<Reader> {
        let request = pb::ListEventsRequest {
            collection: collection.to_owned(),
            subscription: name.to_owned(),
            wait: Some(MAX_WAIT.try_into()?),
            ..Default::default()
        };
        let mut client = client.subscriptions();
        let polls = Arc::clone(self);

        Ok(tokio::spawn(async move {
            loop {
                let started_at = Instant::now();
                let result = client.list_events(request.clone()).await;
                let is_empty = result.as_ref().is_ok_and(|page| page.get_ref().events.is_empty());
                let has_expired = is_empty && started_at.elapsed() >= MAX_WAIT;
                if !has_expired || polls.is_notification_overdue() {
                    return result;
                }
                polls.repeat_count.fetch_add(1, Ordering::Relaxed);
            }
        }))
    }
}

fn idle_subscriptions() -> impl Iterator<Item = String> {
    (0..IDLE_READERS).map(|number| format!("idle-{number}"))
}

fn spawn_idle_readers(client: &Client, polls: &Arc<LongPolls>) -> Result<Vec<Reader>> {
    idle_subscriptions()
        .map(|name| polls.spawn_reader(client, "c", &name))
        .collect()
}

async fn wait_for_metric(cluster: &Cluster, name: &str, expected: usize) -> Result<()> {
    let check = async || {
        let actual = sum(&all_samples(cluster).await?, name, &[]);
        ensure!(actual == Some(expected as f64), "{actual:?} instead of {expected}");
        Ok(())
    };
    until(name, check).await
}

/// Waits for a few more polls, and returns the number of event reads that the shard nodes have served.
async fn reads_after_polls(cluster: &Cluster) -> Result<usize> {
    let request_count = async |rpc: &str| {
        let labels = [
            ("rpc", &*format!("omma.internal.v1.ShardService/{rpc}")),
            ("code", "OK"),
        ];
        anyhow::Ok(sum(&all_samples(cluster).await?, "omma_rpc_requests_total", &labels).unwrap_or(0.0) as usize)
    };

    let target_polls = request_count("PollEvents").await? + 4 * GROUPS;
    until("polled", async || {
        ensure!(request_count("PollEvents").await? >= target_polls, "too few polls");
        Ok(())
    })
    .await?;
    request_count("ListGroupEvents").await
}

#[tokio::test(flavor = "multi_thread")]
async fn only_the_reader_with_an_event_is_woken() -> Result<()> {
    let cluster = Cluster::start(ClusterOptions {
        groups: GROUPS,
        ..ClusterOptions::named("waiting_readers")
    })
    .await?;
    let client = cluster.client()?;
    client.create("c", Some(2)).await?;
    subscribe(&client, "c", "lucky", vec![1.0, 0.0]).await?;
    for name in idle_subscriptions() {
        subscribe(&client, "c", &name, vec![0.0, 1.0]).await?;
    }

    check_event_wakes_one_reader(&cluster, &client).await?;
    wait_for_metric(&cluster, "omma_subscriptions", IDLE_READERS + 1).await?;
    for name in [
        "omma_collections",
        "omma_collection_images",
        "omma_events_delivered_total",
    ] {
        wait_for_metric(&cluster, name, 1).await?;
    }
    check_deletion_wakes_all_readers(&cluster, &client).await?;

    let is_gone = async || {
        let stale_sample = all_samples(&cluster)
            .await?
            .into_iter()
            .find(|sample| sample.labels.contains_key("collection"));
        ensure!(stale_sample.is_none(), "{stale_sample:?} is left");
        Ok(())
    };
    until("gone from the metrics", is_gone).await
}

async fn check_event_wakes_one_reader(cluster: &Cluster, client: &Client) -> Result<()> {
    let polls = Arc::new(LongPolls::default());
    let idle = spawn_idle_readers(client, &polls)?;
    let matching_reader = polls.spawn_reader(client, "c", "lucky")?;
    wait_for_metric(cluster, "omma_subscription_readers", IDLE_READERS + 1).await?;
    let before = reads_after_polls(cluster).await?;
    client
        .store("c", vec![vector_image("a", vec![1.0, 0.0])], TIMEOUT)
        .await?;
    polls.record_change();
    ensure!(
        matching_reader.await??.get_ref().events.len() == 1,
        "the reader was not woken"
    );

    let reads = reads_after_polls(cluster).await? - before;
    // Each new long poll begins by reading all groups.
    let read_limit = (IDLE_READERS + polls.repeat_count.load(Ordering::Relaxed)) * GROUPS;
    ensure!(reads < read_limit, "one event has caused {reads} reads");

    for reader in idle {
        reader.abort();
    }
    wait_for_metric(cluster, "omma_subscription_readers", 0).await
}

async fn check_deletion_wakes_all_readers(cluster: &Cluster, client: &Client) -> Result<()> {
    let polls = Arc::new(LongPolls::default());
    let idle = spawn_idle_readers(client, &polls)?;
    wait_for_metric(cluster, "omma_subscription_readers", IDLE_READERS).await?;

    client
        .collections()
        .delete_collection(pb::DeleteCollectionRequest {
            collection: "c".into(),
            ..Default::default()
        })
        .await?;
    polls.record_change();
    for reader in idle {
        ensure!(
            reader.await?.is_err_and(|status| status.code() == Code::NotFound),
            "a reader was not notified that its collection was deleted"
        );
    }
    Ok(())
}
