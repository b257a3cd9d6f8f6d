//! Checks that events with external versions produce the state of the ordered log, however they are delivered.

mod consumer;
mod log;
mod repeated_ids;
mod tombstones;

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use anyhow::{Context, Result, ensure};
use futures::future::try_join_all;
use omma_client::{Omma, ReadOptions};
use omma_integration_tests::cluster::{Cluster, ClusterOptions};
use omma_integration_tests::vectors::{generator, seed};
use omma_proto::v1::GetClusterStatusResponse;
use rand::RngExt;

use self::consumer::Consumer;
use self::log::{DIMENSION, Delivery, ImageState, Log, Operation};
use crate::backup::Backups;
use crate::slots;

const ORIGINAL: &str = "original";
const RESTORED: &str = "restored";
const TIMEOUT: Duration = Duration::from_secs(60);
/// The number of events that each consumer writes in one phase of the test: about a quarter of its deliveries.
const PHASE_EVENTS: usize = 50;

#[tokio::test(flavor = "multi_thread")]
async fn any_delivery_order_gives_the_same_state_across_failover_resharding_and_a_restore() -> Result<()> {
    let mut rng = generator(seed("external_versions"), 0);
    let cluster = Cluster::start(ClusterOptions::named("external_versions")).await?;
    cluster.client()?.create(ORIGINAL, Some(DIMENSION as u32)).await?;
    let omma = Omma::connect(format!("http://{}", cluster.address()?)).await?;

    let mut logs = Vec::new();
    let mut consumers = Vec::new();
    for delivery in [Delivery::Replayed, Delivery::Shuffled] {
        let log = Log::generate(&mut rng, &format!("{delivery:?}"));
        consumers.push(Consumer {
            collection: ORIGINAL,
            delivery,
            queue: log.deliver(&mut rng, delivery).into(),
        });
        logs.push(log);
    }

    run_phase(&omma, &mut consumers).await?;
    let (killed_node, ()) = tokio::try_join!(kill_leader(&cluster), run_phase(&omma, &mut consumers))?;
    cluster.restart(killed_node)?;
    cluster.wait_caught_up(TIMEOUT).await?;

    let group_count = if rng.random_bool(0.5) { 2 } else { 4 };
    slots::set_groups(&cluster.client()?, group_count).await?;
    run_phase(&omma, &mut consumers).await?;
    slots::shared(&cluster, group_count as usize).await?;

    back_up_and_restore(&cluster).await?;
    for (log, consumer) in logs.iter().zip(&consumers) {
        let checks = [ORIGINAL, RESTORED].map(|collection| {
            let consumer = Consumer {
                collection,
                ..consumer.clone()
            };
            finish_and_check(&omma, log, consumer)
        });
        try_join_all(checks).await?;
    }
    Ok(())
}

async fn run_phase(omma: &Omma, consumers: &mut [Consumer]) -> Result<()> {
    let writes = consumers
        .iter_mut()
        .map(|consumer| consumer.consume(omma, PHASE_EVENTS));
    try_join_all(writes).await?;
    Ok(())
}

/// Kills the leader of a shard group, and returns its node.
async fn kill_leader(cluster: &Cluster) -> Result<usize> {
    let find_leader = async |cluster: &Cluster, status: GetClusterStatusResponse| {
        let group = status.groups.last().context("no groups")?;
        cluster.node_by_id(&status, group.leader_node_id)
    };
    let node = cluster.wait_until("a leader", TIMEOUT, find_leader).await?;
    cluster.kill(node)?;
    Ok(node)
}

async fn back_up_and_restore(cluster: &Cluster) -> Result<()> {
    let folder = tempfile::tempdir()?;
    let backups = Backups::in_folder(folder.path());
    let location = backups.location("backup")?;
    let backup = ["backup", "-c", ORIGINAL, "--to", &location];
    backups.expect_success(cluster, &backup).await?;
    let restore = ["restore", "--from", &location, "--as", RESTORED];
    backups.expect_success(cluster, &restore).await?;
    Ok(())
}

async fn finish_and_check(omma: &Omma, log: &Log, mut consumer: Consumer) -> Result<()> {
    consumer.finish(omma).await?;
    check_state(omma, log, consumer.collection).await?;

    // Replaying only the upserts would recreate every deleted image whose tombstone was lost.
    let upserts = log.events.iter().filter(|event| event.operation == Operation::Upsert);
    consumer.queue.extend(upserts.cloned());
    consumer.finish(omma).await?;
    let result = check_state(omma, log, consumer.collection).await;
    result.context("after replaying the upserts")
}

async fn check_state(omma: &Omma, log: &Log, collection: &str) -> Result<()> {
    let ids: BTreeSet<String> = log.events.iter().map(|event| event.id.clone()).collect();
    let options = ReadOptions {
        include_embeddings: true,
        ..ReadOptions::default()
    };
    let images = omma
        .batch_get_images(collection, ids.iter().cloned().collect(), &options)
        .await?;

    let mut stored = BTreeMap::new();
    for image in images {
        let state = ImageState {
            version: image.external_version,
            attributes: image.attributes,
            embedding: image.embeddings.into_values().next().context("no embedding")?.values,
        };
        stored.insert(image.id, state);
    }

    for id in &ids {
        let actual = stored.get(id);
        let expected = log.images.get(id);
        ensure!(
            actual == expected,
            "{id} in {collection}: {actual:?}, expected {expected:?}"
        );
    }
    Ok(())
}
