//! Kills, pauses and restarts nodes during writes. No replica may lose an acknowledged image.
//!
//! Each write is retried with the same request ID until it is acknowledged. So at the end, the cluster must have
//! exactly the acknowledged images.

use std::collections::BTreeSet;
use std::time::Duration;

use anyhow::{Context, Result, ensure};
use omma_integration_tests::client::{Client, by_vector, ids, request_id, retrying, vector_image};
use omma_integration_tests::cluster::{Cluster, ClusterOptions};
use omma_integration_tests::convergence::image_count;
use omma_integration_tests::ingest::{AcknowledgedWrite, Ingest, IngestOptions, longest_gap};
use omma_integration_tests::network::{Link, Party};
use omma_integration_tests::note;
use omma_integration_tests::placement::group_of;
use omma_integration_tests::replicas::{find_missing, node_metadata};
use omma_integration_tests::vectors::{generator, seed, unit_vector};
use omma_proto::v1::{Consistency, GetClusterStatusResponse, GroupStatus, Query, SearchRequest, UpsertImagesRequest};
use omma_proto_internal::v1::Metadata;
use rand::seq::SliceRandom;
use tokio::time::Instant;
use tonic::Request;

const COLLECTION: &str = "faults";
const DIMENSION: usize = 32;
const WRITERS: usize = 8;
/// The maximum time for the replicas to converge after the last fault.
const CATCH_UP_TIMEOUT: Duration = Duration::from_secs(60);
/// The maximum time for writes to resume after a node fails. The guarantee is two election timeouts, but the machine
/// may be busy. The tests print the measured time.
const RESUME_TIMEOUT: Duration = Duration::from_secs(30);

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

/// Checks that all replicas converge on exactly the acknowledged images, and that searches find them.
async fn check_no_data_loss(cluster: &Cluster, acknowledged: &[AcknowledgedWrite]) -> Result<()> {
    let started_at = Instant::now();
    let status = cluster.wait_converged(CATCH_UP_TIMEOUT).await?;
    note!("replicas converged {:.1?} after the last restart", started_at.elapsed());
    let acknowledged_ids: Vec<_> = acknowledged.iter().map(|write| write.id.clone()).collect();
    let lost = find_missing(cluster, COLLECTION, &acknowledged_ids).await?;
    ensure!(
        lost.is_empty(),
        "{} acknowledged images are missing: {:?}",
        lost.len(),
        &lost[..lost.len().min(10)]
    );

    let distinct_count = acknowledged_ids.iter().collect::<BTreeSet<_>>().len() as u64;
    ensure!(
        image_count(&status) == distinct_count,
        "{} images for {distinct_count} acknowledged",
        image_count(&status)
    );

    let client = cluster.client()?;
    for write in acknowledged.iter().step_by(acknowledged.len().div_ceil(200).max(1)) {
        let response = client.search(COLLECTION, by_vector(&write.vector), 1).await?;
        ensure!(
            ids(&response) == [write.id.as_str()],
            "{} is not found: {response:?}",
            write.id
        );
    }
    note!("{distinct_count} acknowledged images, on every replica");
    Ok(())
}

/// Returns a shard group that `node` leads, if there is one.
fn group_led_by<'s>(cluster: &Cluster, status: &'s GetClusterStatusResponse, node: usize) -> Option<&'s GroupStatus> {
    let mut shard_groups = status.groups.iter().filter(|group| group.group_id != 0);
    shard_groups.find(|group| cluster.node_by_id(status, group.leader_node_id).ok() == Some(node))
}

/// Repeats a write to `group_id` until it is acknowledged. Returns how long that took.
async fn time_to_first_write(client: &Client, metadata: &Metadata, group_id: u32) -> Result<Duration> {
    let started_at = Instant::now();
    let in_group = |i: &u32| group_of(metadata, &format!("probe-{i}")).is_ok_and(|group| group.group_id == group_id);
    let i = (0..10_000).find(in_group).context("no id in the group")?;
    let message = UpsertImagesRequest {
        collection: COLLECTION.to_owned(),
        images: vec![vector_image(&format!("probe-{i}"), vec![1.0; DIMENSION])],
        request_id: request_id(),
    };

    loop {
        let mut request = Request::new(message.clone());
        // The timeout grows, because every write may be slow on a busy machine.
        request.set_timeout(Duration::from_millis(500).max(started_at.elapsed() / 4));
        let outcome = client.images().upsert_images(request).await;
        if outcome.is_ok_and(|response| {
            response
                .into_inner()
                .results
                .iter()
                .all(|result| result.error.as_ref().is_none_or(|error| error.code == 0))
        }) {
            // Delete the probe, so that the cluster holds only the ingested images.
            client.delete(COLLECTION, &[&format!("probe-{i}")]).await?;
            return Ok(started_at.elapsed());
        }
        ensure!(
            started_at.elapsed() < RESUME_TIMEOUT,
            "no write to group {group_id} within {RESUME_TIMEOUT:?}"
        );
        tokio::time::sleep(Duration::from_millis(10)).await;
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn each_node_in_turn_is_killed_during_ingest() -> Result<()> {
    let (cluster, client, options) = start("kill_each_node", &[]).await?;
    let metadata = node_metadata(&cluster, 0).await?;
    let mut order: Vec<usize> = (0..cluster.nodes()).collect();
    order.shuffle(&mut generator(options.seed, 1000));
    let ingest = Ingest::start(&client, &options);
    for node in order {
        ingest.wait_for(50, RESUME_TIMEOUT).await?;
        let status = cluster.status().await?;
        let group = group_led_by(&cluster, &status, node).map(|group| group.group_id);
        cluster.kill(node)?;
        if let Some(group) = group {
            let elapsed = time_to_first_write(&client, &metadata, group).await?;
            note!("shard node {node} led group {group}: first write {elapsed:.2?} after kill -9");
        }
        // Writes must continue in all groups, not only in those with another leader.
        ingest.wait_for(50, RESUME_TIMEOUT).await?;
        cluster.restart(node)?;
        cluster.wait_caught_up(CATCH_UP_TIMEOUT).await?;
    }

    let acknowledged = ingest.finish().await?;
    note!(
        "longest time without any acknowledgment: {:.2?}",
        longest_gap(&acknowledged)
    );
    check_no_data_loss(&cluster, &acknowledged).await
}

#[tokio::test(flavor = "multi_thread")]
async fn all_nodes_are_killed_at_once_during_ingest() -> Result<()> {
    let (cluster, client, options) = start("kill_all_nodes", &[]).await?;
    let ingest = Ingest::start(&client, &options);
    for _ in 0..2 {
        ingest.wait_for(100, RESUME_TIMEOUT).await?;
        cluster.kill_all()?;
        for node in 0..cluster.nodes() {
            cluster.restart(node)?;
        }
        let started_at = Instant::now();
        ingest.wait_for(1, CATCH_UP_TIMEOUT).await?;
        note!("first write {:.2?} after the restart of all", started_at.elapsed());
    }
    let acknowledged = ingest.finish().await?;
    check_no_data_loss(&cluster, &acknowledged).await
}

#[tokio::test(flavor = "multi_thread")]
async fn node_behind_the_retained_log_gets_a_snapshot() -> Result<()> {
    let flags = ["--snapshot-every", "30", "--keep-logs", "10"];
    let (cluster, client, options) = start("snapshot", &flags).await?;
    let ingest = Ingest::start(&client, &options);
    ingest.wait_for(100, RESUME_TIMEOUT).await?;
    let offline_node = 2;
    cluster.kill(offline_node)?;
    // About 200 entries per group, several times more than the log keeps.
    ingest.wait_for(600, RESUME_TIMEOUT).await?;
    cluster.restart(offline_node)?;
    ingest.wait_for(100, RESUME_TIMEOUT).await?;
    let acknowledged = ingest.finish().await?;
    check_no_data_loss(&cluster, &acknowledged).await
}

#[tokio::test(flavor = "multi_thread")]
async fn a_paused_leader_is_replaced_and_serves_nothing_stale() -> Result<()> {
    let (cluster, client, options) = start("pause_leader", &[]).await?;
    let metadata = node_metadata(&cluster, 0).await?;
    let ingest = Ingest::start(&client, &options);
    ingest.wait_for(100, RESUME_TIMEOUT).await?;
    let status = cluster.status().await?;
    let leadership = (0..cluster.nodes()).find_map(|n| Some((n, group_led_by(&cluster, &status, n)?.group_id)));
    let (leader, group) = leadership.context("no node leads a shard group")?;
    cluster.pause(leader)?;
    let elapsed = time_to_first_write(&client, &metadata, group).await?;
    note!("group {group}: first write {elapsed:.2?} after its leader was stopped");
    ingest.wait_for(200, RESUME_TIMEOUT).await?;

    // Write while the old leader is paused. Once it resumes, it must not serve reads that miss these writes.
    let ids: Vec<_> = (0..30).map(|i| format!("fresh-{i}")).collect();
    let mut rng = generator(options.seed, 2000);
    let mut fresh_writes = Vec::new();
    for id in &ids {
        let vector = unit_vector(&mut rng, DIMENSION);
        client
            .store(COLLECTION, vec![vector_image(id, vector.clone())], RESUME_TIMEOUT)
            .await?;
        fresh_writes.push(AcknowledgedWrite {
            id: id.clone(),
            vector,
            at: Instant::now(),
        });
    }

    cluster.resume(leader)?;
    for _ in 0..5 {
        for write in &fresh_writes {
            let stored = client.get(COLLECTION, &write.id).await?;
            ensure!(
                stored.is_some(),
                "{} is acknowledged, but a linearizable read does not see it",
                write.id
            );
        }
    }
    let mut acknowledged = ingest.finish().await?;
    acknowledged.extend(fresh_writes);
    check_no_data_loss(&cluster, &acknowledged).await
}

/// Followers that receive heartbeats start no election, so their slow responses must renew the leader's lease.
#[tokio::test(flavor = "multi_thread")]
async fn writes_continue_when_a_round_trip_exceeds_the_heartbeat_interval() -> Result<()> {
    const ONE_WAY_DELAY: Duration = Duration::from_millis(60);
    const LONGER_THAN_LEASE: Duration = Duration::from_secs(1);

    let cluster = Cluster::start(ClusterOptions {
        groups: 1,
        proxied: true,
        ..ClusterOptions::named("slow_heartbeats")
    })
    .await?;
    let client = cluster.client()?;
    client.create(COLLECTION, Some(2)).await?;

    let network = cluster.network()?;
    for from in 0..cluster.nodes() {
        for to in 0..cluster.nodes() {
            network.set(Party::Shard(from), Party::Shard(to), Link::Slow(ONE_WAY_DELAY));
        }
    }
    // While the group is idle, only heartbeats can renew the lease.
    tokio::time::sleep(LONGER_THAN_LEASE).await;

    let image = vector_image("a", vec![1.0, 0.0]);
    client.store(COLLECTION, vec![image], RESUME_TIMEOUT).await?;
    Ok(())
}

/// Any replica can serve a search at level `ANY`, so none may fail. A linearizable search needs the new leader, and may
/// be retried until the election ends.
#[tokio::test(flavor = "multi_thread")]
async fn searches_continue_while_a_node_is_down() -> Result<()> {
    let (cluster, client, options) = start("search_while_down", &[]).await?;
    let ingest = Ingest::start(&client, &options);
    ingest.wait_for(40, RESUME_TIMEOUT).await?;
    let acknowledged = ingest.finish().await?;
    cluster.wait_converged(CATCH_UP_TIMEOUT).await?;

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
            let response = response.with_context(|| format!("a search failed while node {node} was down"))?;
            ensure!(
                ids(response.get_ref()) == [image.id.as_str()],
                "{} is lost: {response:?}",
                image.id
            );
        }

        for image in &acknowledged {
            let search = || client.search(COLLECTION, by_vector(&image.vector), 1);
            let response = retrying("a linearizable search", RESUME_TIMEOUT, search).await?;
            ensure!(
                ids(&response) == [image.id.as_str()],
                "{} is lost: {response:?}",
                image.id
            );
        }

        cluster.restart(node)?;
        cluster.wait_converged(CATCH_UP_TIMEOUT).await?;
    }
    check_no_data_loss(&cluster, &acknowledged).await
}
