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
const GROUPS: usize = 2;
const IDLE_READERS: usize = 8;

type Reader = JoinHandle<Result<Response<pb::ListEventsResponse>, Status>>;

/// Subscribes to an embedding, and spawns a reader that waits up to 20 seconds for the first event.
pub(crate) async fn await_event(client: &Client, collection: &str, name: &str, values: Vec<f32>) -> Result<Reader> {
    let collection = collection.to_owned();
    let subscription = name.to_owned();
    let mut client = client.subscriptions();
    let create = pb::CreateSubscriptionRequest {
        collection: collection.clone(),
        subscription: subscription.clone(),
        embedding: Some(pb::Embedding { values }),
        min_score: Some(0.99),
        ..Default::default()
    };
    client.create_subscription(create).await?;
    let wait = Some(Duration::from_secs(20).try_into()?);
    Ok(tokio::spawn(async move {
        client
            .list_events(pb::ListEventsRequest {
                collection,
                subscription,
                wait,
                ..Default::default()
            })
            .await
    }))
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
    let mut idle = Vec::new();
    client.create("c", Some(2)).await?;
    for number in 0..IDLE_READERS {
        idle.push(await_event(&client, "c", &format!("idle-{number}"), vec![0.0, 1.0]).await?);
    }

    let matching_reader = await_event(&client, "c", "lucky", vec![1.0, 0.0]).await?;
    wait_for_metric(&cluster, "omma_subscription_readers", IDLE_READERS + 1).await?;
    let before = reads_after_polls(&cluster).await?;
    client
        .store("c", vec![vector_image("a", vec![1.0, 0.0])], TIMEOUT)
        .await?;
    ensure!(
        matching_reader.await??.get_ref().events.len() == 1,
        "the reader was not woken"
    );

    let reads = reads_after_polls(&cluster).await? - before;
    ensure!(reads < IDLE_READERS * GROUPS, "one event has caused {reads} reads");

    wait_for_metric(&cluster, "omma_subscriptions", IDLE_READERS + 1).await?;
    for name in [
        "omma_collections",
        "omma_collection_images",
        "omma_events_delivered_total",
    ] {
        wait_for_metric(&cluster, name, 1).await?;
    }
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
