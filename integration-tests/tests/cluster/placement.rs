//! Nodes join, are drained, lose their disks or go offline during writes. Replicas must move, writes must continue, and
//! no acknowledged image may be lost.

use std::collections::BTreeSet;
use std::time::Duration;

use anyhow::{Context, Result, ensure};
use omma_common::error::Reason;
use omma_integration_tests::client::{Client, by_vector, ids};
use omma_integration_tests::cluster::{Cluster, ClusterOptions};
use omma_integration_tests::convergence::image_count;
use omma_integration_tests::ingest::{AcknowledgedWrite, Ingest, IngestOptions, longest_gap};
use omma_integration_tests::note;
use omma_integration_tests::rejection::Rejection;
use omma_integration_tests::replicas::{find_missing, node_metadata, node_status, observe_node};
use omma_integration_tests::vectors::seed;
use omma_proto::v1::{
    DrainNodeRequest, ListMovesRequest, NodeState, PauseMovesRequest, RemoveNodeRequest, ReplicaRole,
    ResumeMovesRequest,
};
use tokio::time::Instant;

use crate::observability::until;

const COLLECTION: &str = "placement";
const DIMENSION: usize = 32;
/// Keeps so few log entries that a new replica needs a snapshot.
const FLAGS: [&str; 4] = ["--snapshot-every", "30", "--keep-logs", "10"];
/// The maximum time for writes to resume, with a margin for busy machines.
const WRITE_TIMEOUT: Duration = Duration::from_secs(90);
/// The maximum time for all moves to finish.
const REBALANCE_TIMEOUT: Duration = Duration::from_secs(90);

async fn start(name: &str, nodes: usize, flags: &[&str]) -> Result<(Cluster, Client, Ingest)> {
    let options = ClusterOptions {
        shard_nodes: nodes,
        ..ClusterOptions::named(name)
    };

    let cluster = Cluster::start(options.shard_flags(&FLAGS).shard_flags(flags)).await?;
    let client = cluster.client()?;
    client.create(COLLECTION, Some(DIMENSION as u32)).await?;
    let options = IngestOptions {
        collection: COLLECTION.to_owned(),
        dimension: DIMENSION,
        writers: 4,
        seed: seed(name),
    };

    let ingest = Ingest::start(&client, &options);
    ingest.wait_for(200, WRITE_TIMEOUT).await?;
    Ok((cluster, client, ingest))
}

/// Waits until nothing moves, replicas are spread evenly over `nodes`, each group is led by its preferred node, and
/// each node has exactly the groups of the cluster map on its disk.
async fn wait_until_balanced(cluster: &Cluster, nodes: &[usize]) -> Result<()> {
    let started_at = Instant::now();
    cluster
        .wait_until("balanced", REBALANCE_TIMEOUT, async |cluster: &Cluster, status| {
            let moves = cluster
                .client()?
                .cluster()
                .list_moves(ListMovesRequest::default())
                .await?
                .into_inner()
                .moves;
            ensure!(moves.is_empty(), "{} replicas are still moving", moves.len());
            let mut counts = BTreeSet::new();
            for &node in nodes {
                let expected = node_status(cluster, &status, node)?;
                let node_report = observe_node(cluster, node).await?;
                ensure!(
                    node_report.node_id == expected.node_id,
                    "shard node {node} is known under another id"
                );
                let groups_on_disk: BTreeSet<u32> = node_report.group_ids_on_disk.into_iter().collect();
                ensure!(
                    groups_on_disk.len() == expected.replica_count as usize,
                    "shard node {node} holds {groups_on_disk:?}"
                );
                counts.insert(groups_on_disk.len());
            }
            let min_count = counts.first().context("no nodes")?;
            let max_count = counts.last().context("no nodes")?;
            ensure!(max_count - min_count <= 1, "uneven: {counts:?}");
            let metadata = node_metadata(cluster, nodes[0]).await?;
            for group in &metadata.groups {
                let current = status
                    .groups
                    .iter()
                    .find(|g| g.group_id == group.group_id)
                    .context("a group vanished")?;
                ensure!(
                    current.leader_node_id == group.replicas[0],
                    "group {} is led elsewhere",
                    group.group_id
                );
            }
            let voters = status.groups[0]
                .replicas
                .iter()
                .filter(|r| r.role() != ReplicaRole::Learner && r.reachable);
            ensure!(voters.count() == 3, "the metadata group does not have three voters");
            Ok(())
        })
        .await?;
    note!("balanced after {:.1?}", started_at.elapsed());
    Ok(())
}

/// Checks that all replicas are equal and have exactly the acknowledged images, and that searches find these.
async fn check_no_data_loss(cluster: &Cluster, acknowledged: &[AcknowledgedWrite]) -> Result<()> {
    cluster
        .wait_until("equal", REBALANCE_TIMEOUT, async |_: &Cluster, status| {
            for group in status.groups.iter().filter(|g| g.group_id != 0) {
                let first = group.replicas.first().context("no replicas")?;
                let equal = |r: &omma_proto::v1::ReplicaStatus| {
                    r.reachable && r.applied_index == first.applied_index && r.digest == first.digest
                };
                ensure!(
                    group.replicas.len() == 3 && group.replicas.iter().all(equal),
                    "group {}",
                    group.group_id
                );
            }
            let count = image_count(&status);
            ensure!(
                count == acknowledged.len() as u64,
                "{count} images for {} acknowledged",
                acknowledged.len()
            );
            Ok(())
        })
        .await?;
    let all: Vec<_> = acknowledged.iter().map(|write| write.id.clone()).collect();
    let lost = find_missing(cluster, COLLECTION, &all).await?;
    ensure!(
        lost.is_empty(),
        "{} acknowledged images are missing: {:?}",
        lost.len(),
        &lost[..lost.len().min(10)]
    );

    let client = cluster.client()?;
    for write in acknowledged.iter().step_by(acknowledged.len().div_ceil(100).max(1)) {
        let response = client.search(COLLECTION, by_vector(&write.vector), 1).await?;
        ensure!(
            ids(&response) == [write.id.as_str()],
            "{} is not found: {response:?}",
            write.id
        );
    }
    note!(
        "{} acknowledged images, on every replica; longest gap {:.2?}",
        all.len(),
        longest_gap(acknowledged)
    );
    Ok(())
}

fn drain_request(cluster: &Cluster, node: usize) -> Result<DrainNodeRequest> {
    Ok(DrainNodeRequest {
        node: cluster.shard_address(node)?.to_owned(),
        ..Default::default()
    })
}

/// Waits until a replica starts to move, and pauses all moves.
async fn pause_during_moves(cluster: &Cluster, client: &Client) -> Result<()> {
    // `ListMoves` and the cluster status wait for all nodes, which can take longer than a move.
    until("a replica is moving", async || {
        let metadata = node_metadata(cluster, 0).await?;
        ensure!(metadata.groups.iter().any(|group| group.r#move.is_some()));
        Ok(())
    })
    .await?;

    let pause = async { client.cluster().pause_moves(PauseMovesRequest::default()).await };
    let list = async { client.cluster().list_moves(ListMovesRequest::default()).await };
    let (_, listing) = tokio::try_join!(pause, list)?;
    ensure!(!listing.get_ref().moves.is_empty(), "the move is not listed");
    Ok(())
}

#[tokio::test(flavor = "multi_thread")]
async fn a_node_joins_through_a_follower_of_the_metadata_group() -> Result<()> {
    let mut cluster = Cluster::start(ClusterOptions::named("join_through_follower")).await?;
    let leader = cluster.wait_for_metadata_leader(WRITE_TIMEOUT).await?;
    let follower = (leader + 1) % cluster.nodes();

    cluster.set_only_peer(follower)?;
    let new_node = cluster.add_node()?;

    wait_until_balanced(&cluster, &[0, 1, 2, new_node]).await?;
    Ok(())
}

#[tokio::test(flavor = "multi_thread")]
async fn a_node_joins_and_another_is_drained_and_removed() -> Result<()> {
    let (mut cluster, client, ingest) = start("join_and_drain", 3, &[]).await?;
    let rejection = client
        .cluster()
        .drain_node(drain_request(&cluster, 0)?)
        .await
        .err()
        .context("drained below 3")?;
    let rejection = Rejection::from_status(&rejection)?;
    ensure!(rejection.reason == Reason::TooFewNodes.name() && rejection.message.contains("3 nodes are needed"));

    let new_node = cluster.add_node()?;
    wait_until_balanced(&cluster, &[0, 1, 2, new_node]).await?;
    ingest.wait_for(100, WRITE_TIMEOUT).await?;

    // The metadata leader, which runs the moves, is killed in the middle of them. Pausing them first makes sure of
    // that.
    client.cluster().drain_node(drain_request(&cluster, 0)?).await?;
    pause_during_moves(&cluster, &client).await?;
    let status = cluster.status().await?;
    ensure!(status.moves_paused && node_status(&cluster, &status, 0)?.state() == NodeState::Draining);

    let metadata_leader = cluster.wait_for_metadata_leader(WRITE_TIMEOUT).await?;
    cluster.kill(metadata_leader)?;
    ingest.wait_for(50, WRITE_TIMEOUT).await?;
    cluster.restart(metadata_leader)?;
    ensure!(
        node_status(&cluster, &cluster.status().await?, 0)?.replica_count > 0,
        "moves continued while paused"
    );

    let resume = async |cluster: &Cluster, _| {
        // Node 0 may still be restarting. An offline node counts as drained before it has deleted its replicas.
        observe_node(cluster, 0).await?;
        Ok(cluster
            .client()?
            .cluster()
            .resume_moves(ResumeMovesRequest { ..Default::default() })
            .await?)
    };
    cluster.wait_until("resumed", WRITE_TIMEOUT, resume).await?;
    let started_at = Instant::now();
    cluster
        .wait_until("drained", REBALANCE_TIMEOUT, async |cluster: &Cluster, status| {
            let state = node_status(cluster, &status, 0)?.state();
            ensure!(state == NodeState::Drained, "shard node 0 is {state:?}");
            Ok(())
        })
        .await?;
    note!(
        "drained {:.1?} after the moves were resumed; shard node {metadata_leader} had died meanwhile",
        started_at.elapsed()
    );

    let node_report = observe_node(&cluster, 0).await?;
    ensure!(
        node_report.group_ids_on_disk.is_empty(),
        "a drained node holds {:?}",
        node_report.group_ids_on_disk
    );
    until("the drained node knows that it no longer votes", async || {
        for replica in observe_node(&cluster, 0).await?.replicas {
            let is_voter = replica.voter_ids.contains(&node_report.node_id);
            ensure!(replica.group_id == 0 && !is_voter, "{replica:?}");
        }
        Ok(())
    })
    .await?;

    cluster.kill(0)?;
    client
        .cluster()
        .remove_node(RemoveNodeRequest {
            node: node_report.node_id.to_string(),
            ..Default::default()
        })
        .await?;
    ingest.wait_for(100, WRITE_TIMEOUT).await?;
    let acknowledged = ingest.finish().await?;
    wait_until_balanced(&cluster, &[1, 2, new_node]).await?;
    check_no_data_loss(&cluster, &acknowledged).await?;

    // A removed node that restarts learns that it was removed.
    cluster.restart(0)?;
    let started_at = Instant::now();
    while !cluster
        .shard_process(0)?
        .log_tail(20_000)
        .contains("was removed from the cluster")
    {
        ensure!(
            started_at.elapsed() < WRITE_TIMEOUT,
            "shard node 0 was not told that it was removed"
        );
        tokio::time::sleep(Duration::from_millis(100)).await;
    }
    ensure!(
        cluster
            .status()
            .await?
            .nodes
            .iter()
            .all(|n| n.node_id != node_report.node_id),
        "the removed node rejoined"
    );
    Ok(())
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "slow: rebuilds a node during writes"]
async fn a_node_with_a_new_disk_is_rebuilt() -> Result<()> {
    let (cluster, _, ingest) = start("new_disk", 3, &[]).await?;
    let before = node_status(&cluster, &cluster.status().await?, 1)?.node_id;
    cluster.kill(1)?;
    cluster.wipe(1)?;
    ingest.wait_for(100, WRITE_TIMEOUT).await?;
    cluster.restart(1)?;
    let started_at = Instant::now();
    cluster
        .wait_until("rebuilt", REBALANCE_TIMEOUT, async |cluster: &Cluster, status| {
            let current = node_status(cluster, &status, 1)?;
            ensure!(
                current.node_id != before && current.replica_count == 3,
                "{} replicas",
                current.replica_count
            );
            ensure!(status.nodes.len() == 3, "{} nodes", status.nodes.len());
            Ok(())
        })
        .await?;
    note!("rebuilt {:.1?} after the restart", started_at.elapsed());
    wait_until_balanced(&cluster, &[0, 1, 2]).await?;
    ingest.wait_for(50, WRITE_TIMEOUT).await?;
    let acknowledged = ingest.finish().await?;
    check_no_data_loss(&cluster, &acknowledged).await
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "slow: moves replicas away from a node and back"]
async fn an_offline_node_is_replaced_and_can_rejoin() -> Result<()> {
    let (cluster, _, ingest) = start("stays_away", 4, &["--replace-after", "8"]).await?;
    let status = cluster.status().await?;
    let offline_node = cluster.wait_for_metadata_leader(WRITE_TIMEOUT).await?;
    let initial_replicas = node_status(&cluster, &status, offline_node)?.replica_count;
    ensure!(initial_replicas > 0);
    cluster.kill(offline_node)?;
    let started_at = Instant::now();
    ingest.wait_for(50, WRITE_TIMEOUT).await?;
    cluster
        .wait_until("replaced", REBALANCE_TIMEOUT, async |cluster: &Cluster, status| {
            let left = node_status(cluster, &status, offline_node)?.replica_count;
            ensure!(left == 0, "{left} replicas are still placed on the offline node");
            Ok(())
        })
        .await?;
    note!(
        "{initial_replicas} replicas replaced {:.1?} after shard node {offline_node} was killed",
        started_at.elapsed()
    );

    let others: Vec<usize> = (0..4).filter(|n| *n != offline_node).collect();
    wait_until_balanced(&cluster, &others).await?;
    ingest.wait_for(50, WRITE_TIMEOUT).await?;

    cluster.restart(offline_node)?;
    wait_until_balanced(&cluster, &[0, 1, 2, 3]).await?;
    ingest.wait_for(50, WRITE_TIMEOUT).await?;
    let acknowledged = ingest.finish().await?;
    check_no_data_loss(&cluster, &acknowledged).await
}
