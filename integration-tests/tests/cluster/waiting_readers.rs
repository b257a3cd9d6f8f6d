//! Idle subscription readers cause no reads on shard nodes. Their metrics disappear when the collection is deleted.

use std::time::Duration;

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

/// Spawns a reader that waits up to [`MAX_WAIT`] for the first event of a subscription. It does not poll again, because
/// a second poll would hide a missed notification.
pub(crate) fn spawn_reader(client: &Client, collection: &str, name: &str) -> Result<Reader> {
    let request = pb::ListEventsRequest {
        collection: collection.to_owned(),
        subscription: name.to_owned(),
        wait: Some(MAX_WAIT.try_into()?),
        ..Default::default()
    };
    let mut client = client.subscriptions();
    Ok(tokio::spawn(async move { client.list_events(request).await }))
}

fn idle_subscriptions() -> impl Iterator<Item = String> {
    (0..IDLE_READERS).map(|number| format!("idle-{number}"))
}

fn spawn_idle_readers(client: &Client) -> Result<Vec<Reader>> {
    idle_subscriptions()
        .map(|name| spawn_reader(client, "c", &name))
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

    // Long polls expire, so each check starts its own, after all of its setup.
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
    let idle = spawn_idle_readers(client)?;
    let matching_reader = spawn_reader(client, "c", "lucky")?;
    wait_for_metric(cluster, "omma_subscription_readers", IDLE_READERS + 1).await?;
    let before = reads_after_polls(cluster).await?;
    client
        .store("c", vec![vector_image("a", vec![1.0, 0.0])], TIMEOUT)
        .await?;
    ensure!(
        matching_reader.await??.get_ref().events.len() == 1,
        "the reader was not woken"
    );

    let reads = reads_after_polls(cluster).await? - before;
    ensure!(reads < IDLE_READERS * GROUPS, "one event has caused {reads} reads");

    for reader in idle {
        reader.abort();
    }
    wait_for_metric(cluster, "omma_subscription_readers", 0).await
}

async fn check_deletion_wakes_all_readers(cluster: &Cluster, client: &Client) -> Result<()> {
    let idle = spawn_idle_readers(client)?;
    wait_for_metric(cluster, "omma_subscription_readers", IDLE_READERS).await?;

    client
        .collections()
        .delete_collection(pb::DeleteCollectionRequest {
            collection: "c".into(),
            ..Default::default()
        })
        .await?;
    for reader in idle {
        ensure!(
            reader.await?.is_err_and(|status| status.code() == Code::NotFound),
            "a reader was not notified that its collection was deleted"
        );
    }
    Ok(())
}
