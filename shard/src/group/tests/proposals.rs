//! Commands are proposed, acknowledged and read. Too many are refused.

use std::collections::BTreeSet;
use std::time::{Duration, Instant};

use bytes::Bytes;
use omma_common::deadline::Deadline;
use omma_common::error::Reason;
use tokio::task::JoinSet;

use super::{Cluster, soon};
use crate::group::{Barrier, GroupError, RaftTimings, Replica};

/// Proposes 320 commands from 16 tasks.
async fn propose_concurrently(replica: &Replica) {
    let mut writers = JoinSet::new();
    for writer in 0..16 {
        let replica = replica.clone();
        writers.spawn(async move {
            for n in 0..20 {
                let command = format!("{writer}/{n}");
                let proposed = loop {
                    match replica.propose(command.clone().into(), soon()).await {
                        Ok(proposed) => break proposed,
                        // The machine may be too slow for the heartbeats. Nothing was proposed then.
                        Err(error) => assert_eq!(error.reason(), Reason::GroupUnavailable, "{error}"),
                    }
                };
                assert_eq!(proposed.outcome, format!("did {command}"));
            }
        });
    }
    writers.join_all().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_group_elects_a_leader_and_serves_writes_and_reads() {
    // Longer than a busy machine delays heartbeats: the leader must not change.
    let timings = RaftTimings::with_election_timeout(Duration::from_secs(3));
    let cluster = Cluster::formed(3, timings.clone()).await;
    let leader = cluster.leader().await;
    let replica = cluster.replica(leader).clone();
    propose_concurrently(&replica).await;
    let large = Bytes::from(vec![1; 24 << 20]);
    replica.propose(large, soon()).await.unwrap();
    let read = replica.read_barrier(Barrier::Linearizable, soon()).await.unwrap();
    assert!(read >= 321);
    assert_eq!(cluster.nodes[&leader].state.commands().len(), 321);
    let all = cluster.converged().await;
    assert_eq!(all.into_iter().collect::<BTreeSet<_>>().len(), 321);

    let follower = (1..=3).find(|id| *id != leader).unwrap();
    let follower = cluster.replica(follower);
    assert_eq!(
        follower.read_barrier(Barrier::AtLeast(read), soon()).await.unwrap(),
        read
    );
    let here = [
        ("leader_node_id", leader.to_string()),
        ("leader_address", cluster.addresses.get(leader).unwrap()),
    ];
    let names_leader = |refused: &GroupError| {
        let GroupError::Request(error) = refused else {
            return false;
        };
        error.reason == Reason::NotLeader && error.metadata == here
    };
    let refused = follower.propose(Bytes::from_static(b"x"), soon()).await.unwrap_err();
    assert!(names_leader(&refused), "{refused:?}");
    let refused = follower.read_barrier(Barrier::Linearizable, soon()).await.unwrap_err();
    assert!(names_leader(&refused), "{refused:?}");
    let late = follower
        .read_barrier(Barrier::AtLeast(read + 1), Deadline::after(Duration::from_millis(50)))
        .await;
    assert_eq!(late.unwrap_err().reason(), Reason::DeadlineExceeded);
    // No write can have this index, so every replica rejects it. A replica that waited for it would return another reason.
    for replica in [&replica, follower] {
        let forged = replica
            .read_barrier(Barrier::AtLeast(1 << 63), soon())
            .await
            .unwrap_err();
        assert_eq!(forged.reason(), Reason::InvalidArgument);
        assert!(
            forged
                .to_string()
                .contains("send tokens as writes to this cluster returned them"),
            "{forged}"
        );
    }
    // Only the leader knows that the next index has not been written.
    let forged = replica
        .read_barrier(Barrier::AtLeast(read + 1), soon())
        .await
        .unwrap_err();
    assert_eq!(forged.reason(), Reason::InvalidArgument, "{forged}");
    // A follower waits for one election timeout, not until the deadline, so that its caller can still try the leader.
    let begun = Instant::now();
    let unheard = follower
        .read_barrier(Barrier::AtLeast(read + 1), soon())
        .await
        .unwrap_err();
    assert_eq!(unheard.reason(), Reason::GroupUnavailable, "{unheard}");
    assert!(begun.elapsed() >= timings.election_max, "{:?}", begun.elapsed());
    // A follower learns of what is written while it waits.
    let waiting = follower.clone();
    let waiting = tokio::spawn(async move { waiting.read_barrier(Barrier::AtLeast(read + 1), soon()).await });
    tokio::time::sleep(Duration::from_millis(100)).await;
    cluster.propose("after").await;
    assert_eq!(waiting.await.unwrap().unwrap(), read + 1);
    cluster.end().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn proposals_stay_bounded_when_their_callers_give_up() {
    let mut cluster = Cluster::formed(3, RaftTimings::default()).await;
    cluster.propose("first").await;
    let leader = cluster.leader().await;
    for id in (1..=3).filter(|id| *id != leader) {
        cluster.kill(id).await;
    }
    let replica = cluster.replica(leader).clone();
    // While the lease lasts, the leader accepts proposals, but cannot commit them.
    let gone = Deadline::after(Duration::from_millis(100));
    let attempts = (0..1100).map(|n: u32| replica.propose(Bytes::from(n.to_string()), gone));
    let outcomes = futures::future::join_all(attempts).await;
    let refused = outcomes
        .iter()
        .flat_map(|o| o.as_ref().err())
        .filter(|e| e.reason() == Reason::Overloaded)
        .count();
    assert_eq!(refused, 76, "{:?}", outcomes.iter().find(|o| o.is_ok()));
    let large = replica
        .propose(Bytes::from(vec![0; 33 << 20]), soon())
        .await
        .unwrap_err();
    assert_eq!(large.reason(), Reason::MessageTooLarge, "{large}");
    for id in (1..=3).filter(|id| *id != leader) {
        cluster.start(id).await;
    }
    cluster.propose("after").await;
    cluster.converged().await;
    let begun = Instant::now();
    // Raft has finished all proposals, so all of them can be replaced.
    while replica.queue_usage() != (crate::group::Usage { length: 0, limit: 1024 }) {
        assert!(
            begun.elapsed() < Duration::from_secs(20),
            "{:?} proposals wait",
            replica.queue_usage()
        );
        tokio::time::sleep(Duration::from_millis(20)).await;
    }
    cluster.end().await;
    let stopped = replica.propose(Bytes::from_static(b"x"), soon()).await.unwrap_err();
    assert_eq!(stopped.reason(), Reason::ShuttingDown, "{stopped}");
}
