//! Tests of proposals, read barriers, and the limits of the proposal queue.

use std::collections::BTreeSet;
use std::time::{Duration, Instant};

use bytes::Bytes;
use omma_common::deadline::Deadline;
use omma_common::error::Reason;
use tokio::task::JoinSet;

use super::{Cluster, test_deadline, wait_until};
use crate::LogIndex;
use crate::group::{Barrier, GroupError, QueueUsage, RaftTimings, Replica};

/// Proposes 20 commands from each of 16 concurrent tasks.
async fn propose_concurrently(replica: &Replica) {
    let mut writers = JoinSet::new();
    for writer in 0..16 {
        let replica = replica.clone();
        writers.spawn(async move {
            for n in 0..20 {
                let command = format!("{writer}/{n}");
                let proposed = loop {
                    match replica.propose(command.clone().into(), test_deadline()).await {
                        Ok(proposed) => break proposed,
                        // On a slow machine, the lease can lapse. The command was then not proposed, so a retry is
                        // safe.
                        Err(error) => assert_eq!(error.reason(), Reason::GroupUnavailable, "{error}"),
                    }
                };
                assert_eq!(proposed.outcome, format!("did {command}"));
            }
        });
    }
    writers.join_all().await;
}

/// Waits until `replica` has applied `index`, as a read with a session token does.
async fn read_at_least(replica: &Replica, index: LogIndex) -> Result<LogIndex, GroupError> {
    replica.read_barrier(Barrier::AtLeast(index), test_deadline()).await
}

#[tokio::test(flavor = "multi_thread")]
async fn group_elects_a_leader_and_serves_writes_and_reads() {
    // The leader must not change, so use a timeout that exceeds the delay of heartbeats on a busy machine.
    let timings = RaftTimings::with_election_timeout(Duration::from_secs(3));
    let cluster = Cluster::new(3, timings.clone()).await;
    let leader_id = cluster.leader().await;
    let follower_id = (1..=3).find(|id| *id != leader_id).unwrap();
    let leader = cluster.replica(leader_id);
    let follower = cluster.replica(follower_id);

    // Write 320 small commands and a large one, and read them on all replicas.
    propose_concurrently(leader).await;
    let large_command = Bytes::from(vec![1; 24 << 20]);
    leader.propose(large_command, test_deadline()).await.unwrap();

    let last_index = leader
        .read_barrier(Barrier::Linearizable, test_deadline())
        .await
        .unwrap();
    assert!(last_index >= LogIndex(321));
    assert_eq!(cluster.nodes[&leader_id].state.commands().len(), 321);
    let distinct_commands: BTreeSet<_> = cluster.wait_for_convergence().await.into_iter().collect();
    assert_eq!(distinct_commands.len(), 321);
    assert_eq!(read_at_least(follower, last_index).await.unwrap(), last_index);

    // A follower redirects writes and linearizable reads to the leader.
    let leader_hint = [
        ("leader_node_id", leader_id.to_string()),
        ("leader_address", cluster.addresses.get(leader_id).unwrap()),
    ];
    let redirects_to_leader = |error: &GroupError| match error {
        GroupError::Request(error) => error.reason == Reason::NotLeader && error.metadata == leader_hint,
        _ => false,
    };
    let command = Bytes::from_static(b"x");
    let error = follower.propose(command, test_deadline()).await.unwrap_err();
    assert!(redirects_to_leader(&error), "{error:?}");
    let error = follower
        .read_barrier(Barrier::Linearizable, test_deadline())
        .await
        .unwrap_err();
    assert!(redirects_to_leader(&error), "{error:?}");

    // A follower that waits for an index respects the deadline.
    let next_index = last_index.next();
    let short_deadline = Deadline::after(Duration::from_millis(50));
    let result = follower
        .read_barrier(Barrier::AtLeast(next_index), short_deadline)
        .await;
    assert_eq!(result.unwrap_err().reason(), Reason::DeadlineExceeded);

    // No write can have this index, so every replica rejects it. A replica that waited for it would return another
    // reason.
    for replica in [leader, follower] {
        let error = read_at_least(replica, LogIndex(1 << 63)).await.unwrap_err();
        assert_eq!(error.reason(), Reason::InvalidArgument);
        let advice = "send session tokens exactly as this cluster returned them";
        assert!(error.to_string().contains(advice), "{error}");
    }

    // Only the leader knows that the next index has not been written.
    let error = read_at_least(leader, next_index).await.unwrap_err();
    assert_eq!(error.reason(), Reason::InvalidArgument, "{error}");

    // A follower waits at least one election timeout, but gives up before the deadline, so that its caller can try the
    // leader.
    let started_at = Instant::now();
    let error = read_at_least(follower, next_index).await.unwrap_err();
    assert_eq!(error.reason(), Reason::GroupUnavailable, "{error}");
    assert!(
        started_at.elapsed() >= timings.election_max,
        "{:?}",
        started_at.elapsed()
    );

    // A waiting follower serves the read as soon as the index is written.
    let pending_read = tokio::spawn({
        let follower = follower.clone();
        async move { read_at_least(&follower, next_index).await }
    });
    tokio::time::sleep(Duration::from_millis(100)).await;
    cluster.propose("after").await;
    assert_eq!(pending_read.await.unwrap().unwrap(), next_index);

    cluster.shutdown().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn pending_proposals_stay_bounded_when_their_callers_give_up() {
    let mut cluster = Cluster::new(3, RaftTimings::default()).await;
    cluster.propose("first").await;
    let leader_id = cluster.leader().await;
    let leader = cluster.replica(leader_id).clone();
    let follower_ids: Vec<_> = (1..=3).filter(|id| *id != leader_id).collect();
    for id in &follower_ids {
        cluster.kill(*id).await;
    }

    // While its lease lasts, the leader accepts proposals, but it cannot commit them. Of these 1,100, the queue holds
    // 1,024.
    let short_deadline = Deadline::after(Duration::from_millis(100));
    let attempts = (0..1100).map(|n: u32| leader.propose(Bytes::from(n.to_string()), short_deadline));
    let results = futures::future::join_all(attempts).await;
    let overloaded_count = results
        .iter()
        .filter_map(|result| result.as_ref().err())
        .filter(|error| error.reason() == Reason::Overloaded)
        .count();
    assert_eq!(
        overloaded_count,
        76,
        "{:?}",
        results.iter().find(|result| result.is_ok())
    );

    let oversized_command = Bytes::from(vec![0; 33 << 20]);
    let error = leader.propose(oversized_command, test_deadline()).await.unwrap_err();
    assert_eq!(error.reason(), Reason::MessageTooLarge, "{error}");

    // Once the quorum is back, Raft finishes the abandoned proposals, which releases their permits.
    for id in &follower_ids {
        cluster.start(*id).await;
    }
    cluster.propose("after").await;
    cluster.wait_for_convergence().await;
    let empty = QueueUsage { length: 0, limit: 1024 };
    wait_until("the proposal queue is empty", || leader.queue_usage() == empty).await;

    cluster.shutdown().await;
    let command = Bytes::from_static(b"x");
    let error = leader.propose(command, test_deadline()).await.unwrap_err();
    assert_eq!(error.reason(), Reason::ShuttingDown, "{error}");
}
