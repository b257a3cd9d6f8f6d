//! Readers that wait for events cause no reads, and the metrics show them and their collection for as long as that exists.

use std::time::Duration;

use anyhow::{Context, Result, ensure};
use omma_integration_tests::admin::sum;
use omma_integration_tests::client::{Client, vector_image};
use omma_integration_tests::cluster::{Cluster, ClusterOptions};
use omma_proto::v1 as pb;
use tokio::task::JoinHandle;
use tonic::{Code, Response, Status};

use crate::observability::{all_samples, until};

const PATIENCE: Duration = Duration::from_secs(60);
const GROUPS: usize = 2;
const IDLE_READERS: usize = 8;

type Reader = JoinHandle<Result<Response<pb::ListEventsResponse>, Status>>;

/// Subscribes to an embedding, and waits for its first event. Unless it is woken, it ends without one.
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

async fn shows(cluster: &Cluster, name: &str, wanted: usize) -> Result<()> {
    let check = async || {
        let shown = sum(&all_samples(cluster).await?, name, &[]);
        ensure!(shown == Some(wanted as f64), "{shown:?} instead of {wanted}");
        Ok(())
    };
    until(name, check).await
}

/// The reads of events that shard nodes have served so far, once they have served some more polls.
async fn reads_after_polls(cluster: &Cluster) -> Result<usize> {
    let calls = async |rpc: &str| {
        let labels = [
            ("rpc", &*format!("omma.internal.v1.ShardService/{rpc}")),
            ("code", "OK"),
        ];
        anyhow::Ok(sum(&all_samples(cluster).await?, "omma_rpc_requests_total", &labels).unwrap_or(0.0) as usize)
    };
    let enough = calls("PollEvents").await? + 4 * GROUPS;
    until("polled", async || {
        (calls("PollEvents").await? >= enough)
            .then_some(())
            .context("too few polls")
    })
    .await?;
    calls("ListGroupEvents").await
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
    let lucky = await_event(&client, "c", "lucky", vec![1.0, 0.0]).await?;
    shows(&cluster, "omma_subscription_readers", IDLE_READERS + 1).await?;
    let before = reads_after_polls(&cluster).await?;
    client
        .store("c", vec![vector_image("a", vec![1.0, 0.0])], PATIENCE)
        .await?;
    ensure!(lucky.await??.get_ref().events.len() == 1, "the reader was not woken");
    let reads = reads_after_polls(&cluster).await? - before;
    ensure!(reads < IDLE_READERS * GROUPS, "one event has caused {reads} reads");

    shows(&cluster, "omma_subscriptions", IDLE_READERS + 1).await?;
    for name in [
        "omma_collections",
        "omma_collection_images",
        "omma_events_delivered_total",
    ] {
        shows(&cluster, name, 1).await?;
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
            reader.await?.is_err_and(|gone| gone.code() == Code::NotFound),
            "a reader has waited in vain"
        );
    }
    let is_gone = async || {
        let left = all_samples(&cluster)
            .await?
            .into_iter()
            .find(|sample| sample.labels.contains_key("collection"));
        ensure!(left.is_none(), "{left:?} is left");
        Ok(())
    };
    until("gone from the metrics", is_gone).await
}
