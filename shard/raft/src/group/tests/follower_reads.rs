//! Tests of linearizable reads on followers and learners.

use std::time::Duration;

use bytes::Bytes;
use omma_common::deadline::Deadline;
use omma_common::error::Reason;
use omma_common::ids::NodeId;

use super::{Cluster, POLL_INTERVAL, next_node, test_deadline, wait_until};
use crate::group::{Barrier, RaftTimings};

/// Starts three voters whose leader does not change on a busy machine.
async fn stable_cluster() -> Cluster {
    Cluster::new(3, RaftTimings::with_election_timeout(Duration::from_secs(3))).await
}

/// Reads on `node` until it serves the read instead of redirecting it. Returns the commands that it then has.
async fn read(cluster: &Cluster, node: NodeId) -> Vec<Bytes> {
    let deadline = test_deadline();
    while let Err(error) = cluster.replica(node).read_barrier(Barrier::UpToDate, deadline).await {
        assert!(error.reason() == Reason::NotLeader && !deadline.has_passed(), "{error}");
        tokio::time::sleep(POLL_INTERVAL).await;
    }
    cluster.nodes[&node].state.commands()
}

#[tokio::test(flavor = "multi_thread")]
async fn every_replica_reads_every_acknowledged_write() {
    let mut cluster = stable_cluster().await;
    cluster.start(4).await;
    cluster.add_learner(cluster.leader().await, 4).await;

    for round in 1..=40 {
        cluster.propose(&round.to_string()).await;
        assert_eq!(read(&cluster, round % 4 + 1).await.len() as u64, round);
    }
    cluster.shutdown().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_follower_that_cannot_catch_up_redirects_reads() {
    let mut cluster = stable_cluster().await;
    let leader = cluster.leader().await;
    let follower = next_node(leader);
    let replica = cluster.replica(follower).clone();
    let read_once = async || replica.read_barrier(Barrier::UpToDate, test_deadline()).await;

    cluster.nodes[&follower].state.set_stalled(true);
    cluster.propose("first").await;
    for _ in 0..2 {
        assert_eq!(read_once().await.unwrap_err().reason(), Reason::NotLeader);
    }
    cluster.nodes[&follower].state.set_stalled(false);
    assert_eq!(read(&cluster, follower).await, ["first"]);

    // Without a quorum, nothing proves that the follower is up to date.
    cluster.kill(leader).await;
    cluster.kill(next_node(follower)).await;
    assert_eq!(read_once().await.unwrap_err().reason(), Reason::NotLeader);
    cluster.shutdown().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_write_that_a_follower_has_shown_is_never_missing_on_the_leader() {
    let cluster = stable_cluster().await;
    cluster.propose("first").await;
    let leader_id = cluster.leader().await;
    let leader = cluster.replica(leader_id).clone();

    cluster.nodes[&leader_id].state.set_stalled(true);
    let proposal = tokio::spawn({
        let leader = leader.clone();
        async move { leader.propose(Bytes::from_static(b"second"), test_deadline()).await }
    });
    let follower = &cluster.nodes[&next_node(leader_id)].state;
    wait_until("the follower is ahead of its leader", || follower.commands().len() == 2).await;

    let read_index = leader.read_index(test_deadline()).await.unwrap();
    let short_deadline = Deadline::after(Duration::from_millis(100));
    let early_read = leader.read_barrier(Barrier::UpToDate, short_deadline).await;
    cluster.nodes[&leader_id].state.set_stalled(false);

    assert_eq!(early_read.unwrap_err().reason(), Reason::DeadlineExceeded);
    assert!(read_index >= proposal.await.unwrap().unwrap().index);
    assert_eq!(read(&cluster, leader_id).await, ["first", "second"]);
    cluster.shutdown().await;
}
