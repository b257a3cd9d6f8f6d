//! Kills, pauses and restarts nodes during writes. No replica may lose an acknowledged image.
//!
//! Each write is retried with the same request id until it is acknowledged. So at the end, the cluster must have exactly the
//! acknowledged images.

use std::collections::BTreeSet;
use std::time::Duration;

use anyhow::{Context, Result, ensure};
use omma_integration_tests::client::{Client, by_vector, ids, request_id, retrying, vector_image};
use omma_integration_tests::cluster::{Cluster, ClusterOptions};
use omma_integration_tests::convergence::image_count;
use omma_integration_tests::ingest::{Acknowledged, Ingest, IngestOptions, longest_gap};
use omma_integration_tests::note;
use omma_integration_tests::placement::group_of;
use omma_integration_tests::replicas::{metadata_of, missing};
use omma_integration_tests::vectors::{generator, seed, unit_vector};
use omma_proto::internal::v1::Metadata;
use omma_proto::v1::{Consistency, GetClusterStatusResponse, GroupStatus, Query, SearchRequest, UpsertImagesRequest};
use rand::seq::SliceRandom;
use tokio::time::Instant;
use tonic::Request;

const COLLECTION: &str = "faults";
const DIMENSION: usize = 32;
const WRITERS: usize = 8;
/// Longest time until all replicas are equal after the last fault.
const CATCH_UP: Duration = Duration::from_secs(60);
/// Longest time until writes continue after the loss of a node. Two election timeouts are promised, but the machine may be
/// busy. The test prints the real time.
const RESUME: Duration = Duration::from_secs(30);

async fn start(name: &str, flags: &[&str]) -> Result<(Cluster, Client, IngestOptions)> {
    let seed = seed(name);
    let cluster = Cluster::start(ClusterOptions::named(name).shard_flags(flags)).await?;
    let client = cluster.client()?;
    client.create(COLLECTION, Some(DIMENSION as u32)).await?;
    let options = IngestOptions {
        collection: COLLECTION.to_owned(),
        dimension: DIMENSION,
        writers: WRITERS,
        seed,
    };
    Ok((cluster, client, options))
}

/// Checks that all replicas are equal and have exactly the acknowledged images, and that searches find these.
async fn nothing_is_lost(cluster: &Cluster, acknowledged: &[Acknowledged]) -> Result<()> {
    let begin = Instant::now();
    let status = cluster.wait_converged(CATCH_UP).await?;
    note!("replicas equal {:.1?} after the last restart", begin.elapsed());
    let all: Vec<_> = acknowledged.iter().map(|a| a.id.clone()).collect();
    let lost = missing(cluster, COLLECTION, &all).await?;
    ensure!(
        lost.is_empty(),
        "{} acknowledged images are missing: {:?}",
        lost.len(),
        &lost[..lost.len().min(10)]
    );
    let distinct = all.iter().collect::<BTreeSet<_>>().len() as u64;
    ensure!(
        image_count(&status) == distinct,
        "{} images for {distinct} acknowledged",
        image_count(&status)
    );
    let client = cluster.client()?;
    for a in acknowledged.iter().step_by(acknowledged.len().div_ceil(200).max(1)) {
        let found = client.search(COLLECTION, by_vector(&a.vector), 1).await?;
        ensure!(ids(&found) == [a.id.as_str()], "{} is not found: {found:?}", a.id);
    }
    note!("{distinct} acknowledged images, on every replica");
    Ok(())
}

/// A shard group that node `node` leads, if there is one.
fn led_by<'s>(cluster: &Cluster, status: &'s GetClusterStatusResponse, node: usize) -> Option<&'s GroupStatus> {
    let mut shard_groups = status.groups.iter().filter(|g| g.group_id != 0);
    shard_groups.find(|g| cluster.node_by_id(status, g.leader_node_id).ok() == Some(node))
}

/// Repeats a write to `group_id` until it is acknowledged. Returns how long that took.
async fn first_write_to(client: &Client, metadata: &Metadata, group_id: u32) -> Result<Duration> {
    let begin = Instant::now();
    let in_group = |i: &u32| group_of(metadata, &format!("probe-{i}")).is_ok_and(|g| g.group_id == group_id);
    let i = (0..10_000).find(in_group).context("no id in the group")?;
    let message = UpsertImagesRequest {
        collection: COLLECTION.to_owned(),
        images: vec![vector_image(&format!("probe-{i}"), vec![1.0; DIMENSION])],
        request_id: request_id(),
    };
    loop {
        let mut request = Request::new(message.clone());
        request.set_timeout(Duration::from_millis(500));
        let outcome = client.images().upsert_images(request).await;
        if outcome.is_ok_and(|a| {
            a.into_inner()
                .results
                .iter()
                .all(|r| r.error.as_ref().is_none_or(|e| e.code == 0))
        }) {
            // Deleted, so that the cluster only has the images of the ingest.
            client.delete(COLLECTION, &[&format!("probe-{i}")]).await?;
            return Ok(begin.elapsed());
        }
        ensure!(
            begin.elapsed() < RESUME,
            "no write to group {group_id} within {RESUME:?}"
        );
        tokio::time::sleep(Duration::from_millis(10)).await;
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn each_node_in_turn_is_killed_during_ingest() -> Result<()> {
    let (cluster, client, options) = start("kill_each_node", &[]).await?;
    let metadata = metadata_of(&cluster, 0).await?;
    let mut order: Vec<usize> = (0..cluster.nodes()).collect();
    order.shuffle(&mut generator(options.seed, 1000));
    let ingest = Ingest::begin(&client, &options);
    for node in order {
        ingest.wait_for(50, RESUME).await?;
        let status = cluster.status().await?;
        let group = led_by(&cluster, &status, node).map(|g| g.group_id);
        cluster.kill(node)?;
        if let Some(group) = group {
            let took = first_write_to(&client, &metadata, group).await?;
            note!("shard node {node} led group {group}: first write {took:.2?} after kill -9");
        }
        // Writes must continue in all groups, not only in those with another leader.
        ingest.wait_for(50, RESUME).await?;
        cluster.restart(node)?;
        cluster.wait_caught_up(CATCH_UP).await?;
    }
    let acknowledged = ingest.finish().await?;
    note!(
        "longest time without any acknowledgement: {:.2?}",
        longest_gap(&acknowledged)
    );
    nothing_is_lost(&cluster, &acknowledged).await
}

#[tokio::test(flavor = "multi_thread")]
async fn all_nodes_are_killed_at_once_during_ingest() -> Result<()> {
    let (cluster, client, options) = start("kill_all_nodes", &[]).await?;
    let ingest = Ingest::begin(&client, &options);
    for _ in 0..2 {
        ingest.wait_for(100, RESUME).await?;
        cluster.kill_all()?;
        for node in 0..cluster.nodes() {
            cluster.restart(node)?;
        }
        let begin = Instant::now();
        ingest.wait_for(1, CATCH_UP).await?;
        note!("first write {:.2?} after the restart of all", begin.elapsed());
    }
    let acknowledged = ingest.finish().await?;
    nothing_is_lost(&cluster, &acknowledged).await
}

#[tokio::test(flavor = "multi_thread")]
async fn a_node_that_missed_more_than_the_log_keeps_gets_a_snapshot() -> Result<()> {
    let flags = ["--snapshot-every", "30", "--keep-logs", "10"];
    let (cluster, client, options) = start("snapshot", &flags).await?;
    let ingest = Ingest::begin(&client, &options);
    ingest.wait_for(100, RESUME).await?;
    let away = 2;
    cluster.kill(away)?;
    // About 200 entries per group, several times more than the log keeps.
    ingest.wait_for(600, RESUME).await?;
    cluster.restart(away)?;
    ingest.wait_for(100, RESUME).await?;
    let acknowledged = ingest.finish().await?;
    nothing_is_lost(&cluster, &acknowledged).await
}

#[tokio::test(flavor = "multi_thread")]
async fn a_paused_leader_is_replaced_and_serves_nothing_stale() -> Result<()> {
    let (cluster, client, options) = start("pause_leader", &[]).await?;
    let metadata = metadata_of(&cluster, 0).await?;
    let ingest = Ingest::begin(&client, &options);
    ingest.wait_for(100, RESUME).await?;
    let status = cluster.status().await?;
    let led = (0..cluster.nodes()).find_map(|n| Some((n, led_by(&cluster, &status, n)?.group_id)));
    let (leader, group) = led.context("no node leads a shard group")?;
    cluster.pause(leader)?;
    let took = first_write_to(&client, &metadata, group).await?;
    note!("group {group}: first write {took:.2?} after its leader was stopped");
    ingest.wait_for(200, RESUME).await?;

    // Written while the old leader is paused. Later it must not answer with older data.
    let ids: Vec<_> = (0..30).map(|i| format!("fresh-{i}")).collect();
    let mut rng = generator(options.seed, 2000);
    let mut fresh = Vec::new();
    for id in &ids {
        let vector = unit_vector(&mut rng, DIMENSION);
        client
            .store(COLLECTION, vec![vector_image(id, vector.clone())], RESUME)
            .await?;
        fresh.push(Acknowledged {
            id: id.clone(),
            vector,
            at: Instant::now(),
        });
    }
    cluster.resume(leader)?;
    for _ in 0..5 {
        for a in &fresh {
            let stored = client.get(COLLECTION, &a.id).await?;
            ensure!(
                stored.is_some(),
                "{} is acknowledged, but a linearizable read does not see it",
                a.id
            );
        }
    }
    let mut acknowledged = ingest.finish().await?;
    acknowledged.extend(fresh);
    nothing_is_lost(&cluster, &acknowledged).await
}

/// Any replica can serve a search at `ANY`, so none may fail. A linearizable search needs the new leader, and may be retried
/// until that is elected.
#[tokio::test(flavor = "multi_thread")]
async fn searches_go_on_while_a_node_is_down() -> Result<()> {
    let (cluster, client, options) = start("search_while_down", &[]).await?;
    let ingest = Ingest::begin(&client, &options);
    ingest.wait_for(40, RESUME).await?;
    let acknowledged = ingest.finish().await?;
    cluster.wait_converged(CATCH_UP).await?;

    for node in 0..cluster.nodes() {
        cluster.kill(node)?;

        for image in &acknowledged {
            let request = SearchRequest {
                collection: COLLECTION.to_owned(),
                query: Some(Query {
                    target: Some(by_vector(&image.vector)),
                    k: 1,
                    ..Query::default()
                }),
                consistency: Consistency::Any.into(),
                ..SearchRequest::default()
            };
            let response = client.searches().search(request).await;
            let found = response.with_context(|| format!("a search failed while node {node} was down"))?;
            ensure!(
                ids(found.get_ref()) == [image.id.as_str()],
                "{} is lost: {found:?}",
                image.id
            );
        }

        for image in &acknowledged {
            let search = || client.search(COLLECTION, by_vector(&image.vector), 1);
            let found = retrying("a linearizable search", RESUME, search).await?;
            ensure!(ids(&found) == [image.id.as_str()], "{} is lost: {found:?}", image.id);
        }

        cluster.restart(node)?;
        cluster.wait_converged(CATCH_UP).await?;
    }
    nothing_is_lost(&cluster, &acknowledged).await
}
