//! Tests of membership changes, and of replicas that lag, are new, or have lost their data.

use std::collections::BTreeSet;
use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::{Duration, Instant};

use bytes::Bytes;
use omma_common::deadline::Deadline;
use omma_common::error::Reason;
use omma_common::ids::NodeId;
use omma_proto_internal::v1 as proto;
use proto::change_members_request::Change;

use super::memory_state::MemoryState;
use super::{Cluster, GROUP, POLL_INTERVAL, TEST_TIMEOUT, next_node, set_voters, test_deadline};
use crate::LogIndex;
use crate::group::{Barrier, RaftTimings};

/// Returns timings that purge the log early, so that a lagging replica needs a snapshot.
fn short_log_retention() -> RaftTimings {
    RaftTimings {
        entries_per_flush: 50,
        retained_entries: 10,
        ..RaftTimings::default()
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn lagging_and_new_replicas_catch_up_by_snapshot() {
    let mut cluster = Cluster::new(3, short_log_retention()).await;
    cluster.propose("first").await;
    let leader = cluster.leader().await;
    let lagging = (1..=3).find(|id| *id != leader).unwrap();

    cluster.kill(lagging).await;
    for n in 0..300 {
        cluster.propose(&n.to_string()).await;
    }
    cluster.start(lagging).await;
    // These are written while the snapshot is being sent.
    for n in 300..400 {
        cluster.propose(&n.to_string()).await;
    }
    assert_eq!(cluster.wait_for_convergence().await.len(), 401);
    assert!(
        cluster.nodes[&lagging].state.installed_snapshots() > 0,
        "the lagging replica caught up without a snapshot"
    );

    // A wiped node must return under a new ID, because its old votes are lost.
    cluster.kill(lagging).await;
    cluster.wipe(lagging);
    cluster.start(4).await;
    let leader = cluster.leader().await;
    cluster.add_learner(leader, 4).await;
    assert_eq!(cluster.replica(leader).status().learners, [4]);

    let voters: Vec<NodeId> = (1..=4).filter(|id| *id != lagging).collect();
    cluster.change_members(leader, set_voters(voters.clone())).await;
    assert_eq!(cluster.replica(leader).status().voters, voters);

    cluster.propose("last").await;
    assert_eq!(cluster.wait_for_convergence().await.len(), 402);
    assert!(
        cluster.nodes[&4].state.installed_snapshots() > 0,
        "the new replica caught up without a snapshot"
    );
    cluster.shutdown().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn slow_replica_needs_only_one_snapshot_under_constant_writes() {
    let mut cluster = Cluster::new(3, short_log_retention()).await;
    cluster.propose("first").await;
    let lagging = next_node(cluster.leader().await);
    cluster.kill(lagging).await;
    for n in 0..300 {
        cluster.propose(&n.to_string()).await;
    }

    let disk = &cluster.storage[&lagging].disk;
    disk.install_delay_ms.store(3_000, Ordering::Relaxed);
    let started_at = Instant::now();
    cluster.start(lagging).await;

    // Keep writing while the snapshot is installed. The pause limits this to 600 entries, and the leader retains 1,000
    // during a snapshot transfer.
    let mut command_count = 301;
    while started_at.elapsed() < Duration::from_secs(3) {
        cluster.propose(&command_count.to_string()).await;
        command_count += 1;
        tokio::time::sleep(Duration::from_millis(5)).await;
    }

    assert_eq!(cluster.wait_for_convergence().await.len(), command_count);
    assert_eq!(cluster.nodes[&lagging].state.installed_snapshots(), 1);
    cluster.shutdown().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn peer_that_drops_connections_is_retried_with_backoff() {
    const ATTEMPTS: u32 = 30;

    let cluster = Cluster::new(1, RaftTimings::default()).await;
    let listener = tokio::net::TcpListener::bind("127.0.0.1:0").await.unwrap();
    cluster.addresses.set(2, listener.local_addr().unwrap().to_string());

    let started_at = Instant::now();
    cluster.add_learner(1, 2).await;
    for _ in 0..ATTEMPTS {
        let accepted = tokio::time::timeout(TEST_TIMEOUT, listener.accept()).await.unwrap();
        let (connection, _) = accepted.unwrap();
        drop(connection);
    }

    // Heartbeats and replication each retry ten times a second, so this lower bound only rules out a busy loop.
    let elapsed = started_at.elapsed();
    assert!(elapsed > ATTEMPTS * Duration::from_millis(10), "{elapsed:?}");
    cluster.shutdown().await;
}

/// Replaces the node `old_id` with the empty node 4 at the same address, as if its disk had been wiped.
async fn replace_with_empty_node(cluster: &mut Cluster, old_id: NodeId) {
    cluster.kill(old_id).await;
    cluster.wipe(old_id);
    cluster.start(4).await;
    cluster.addresses.set(old_id, cluster.addresses.get(4).unwrap());
}

#[tokio::test(flavor = "multi_thread")]
async fn wiped_node_does_not_acknowledge_writes_for_its_old_id() {
    let mut cluster = Cluster::new(3, RaftTimings::default()).await;
    cluster.propose("first").await;
    let leader = cluster.leader().await;
    let wiped = next_node(leader);
    let other_follower = next_node(wiped);

    replace_with_empty_node(&mut cluster, wiped).await;
    cluster.propose("with two of three").await;
    cluster.kill(other_follower).await;

    // The leader is the only voter left. If the new node counted as the wiped one, this write would be acknowledged.
    let command = Bytes::from_static(b"with one of three");
    let deadline = Deadline::after(Duration::from_secs(3));
    let result = cluster.replica(leader).propose(command, deadline).await;
    assert!(result.is_err(), "{result:?}");
    assert!(
        !cluster.replica(4).is_initialized().await.unwrap(),
        "the new node accepted the old node's log"
    );
    cluster.shutdown().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn new_node_at_an_old_address_accepts_no_entries_for_the_old_node() {
    let mut cluster = Cluster::new(3, RaftTimings::default()).await;
    cluster.propose("before").await;
    cluster.wait_for_convergence().await;
    let leader = cluster.leader().await;

    replace_with_empty_node(&mut cluster, next_node(leader)).await;
    for n in 0..20 {
        cluster.propose(&n.to_string()).await;
        tokio::time::sleep(Duration::from_millis(20)).await;
    }

    assert_eq!(
        cluster.replica(4).status().last_log_index,
        LogIndex::ZERO,
        "the new node accepted entries for the old node"
    );
    assert_eq!(cluster.replica(leader).status().voters, [1, 2, 3]);
    cluster.shutdown().await;
}

/// A replayed log would put deleted images on the new member's disk.
#[tokio::test(flavor = "multi_thread")]
async fn new_member_of_a_short_log_starts_from_a_snapshot_under_any_leader() {
    for kills_leader in [false, true] {
        let mut cluster = Cluster::new(3, RaftTimings::default()).await;
        cluster.propose("x").await;
        cluster.wait_for_convergence().await;
        let leader = cluster.leader().await;
        cluster.start(4).await;
        cluster.add_learner(leader, 4).await;
        if kills_leader {
            cluster.kill(leader).await;
        }

        cluster.propose("y").await;
        assert_eq!(cluster.wait_for_convergence().await.len(), 2);
        for (id, node) in &cluster.nodes {
            assert_eq!(node.state.installed_snapshots() > 0, *id == 4, "node {id}");
        }
        cluster.shutdown().await;
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn outdated_membership_change_is_rejected() {
    let mut cluster = Cluster::new(3, RaftTimings::default()).await;
    cluster.start(4).await;
    cluster.propose("x").await;
    let leader = cluster.leader().await;
    let outdated_index = cluster.replica(leader).status().membership_log_index;
    cluster.add_learner(leader, 4).await;

    let error = cluster
        .replica(leader)
        .change_members(outdated_index, Change::RemoveLearner(4), test_deadline())
        .await
        .unwrap_err();
    assert_eq!(error.reason(), Reason::MembersChanged, "{error}");
    let state = cluster.replica(leader).status();
    assert!(
        state.is_membership_committed && !state.is_joint_consensus && state.learners == [4],
        "{state:?}"
    );

    // A current change is still accepted, even one that removes the leader. The remaining voters elect a new one.
    let voters: Vec<NodeId> = (1..=4).filter(|id| *id != leader).collect();
    cluster.change_members(leader, set_voters(voters.clone())).await;
    cluster.kill(leader).await;
    cluster.propose("y").await;
    let new_leader = cluster.leader().await;
    assert_eq!(cluster.replica(new_leader).status().voters, voters);
    cluster.shutdown().await;
}

/// The only remaining voter becomes leader immediately, without waiting for the old leader's lease to expire.
#[tokio::test(flavor = "multi_thread")]
async fn leader_that_leaves_its_group_serves_no_stale_reads() {
    for round in 0..5 {
        let mut cluster = Cluster::new(1, RaftTimings::default()).await;
        cluster.propose("before").await;
        cluster.start(2).await;
        cluster.add_learner(1, 2).await;
        let old_leader = cluster.replica(1);
        let new_leader = cluster.replica(2);

        let replace_leader = async {
            // Retry while node 2 has not caught up.
            while let Err(error) = old_leader
                .change_members(
                    old_leader.status().membership_log_index,
                    set_voters([2]),
                    test_deadline(),
                )
                .await
                && error.reason() == Reason::MembersChanged
            {
                tokio::time::sleep(POLL_INTERVAL).await;
            }
            std::future::pending::<()>().await
        };

        let write_then_read = async {
            let started_at = Instant::now();
            let written_index = loop {
                if let Ok(proposed) = new_leader.propose(Bytes::from_static(b"after"), test_deadline()).await {
                    break proposed.index;
                }
                assert!(started_at.elapsed() < TEST_TIMEOUT, "node 2 did not become leader");
                tokio::time::sleep(Duration::from_millis(1)).await;
            };

            for _ in 0..100 {
                let deadline = Deadline::after(Duration::from_millis(100));
                if let Ok(read_index) = old_leader.read_barrier(Barrier::Linearizable, deadline).await {
                    assert!(
                        read_index >= written_index,
                        "round {round}: entry {written_index} is committed, but the read saw only {read_index}"
                    );
                }
                tokio::time::sleep(Duration::from_millis(2)).await;
            }
        };

        // Do not wait for the change to return. The new leader sends nothing to non-members, so the old leader may
        // never learn that it was committed.
        tokio::select! {
            () = replace_leader => {}
            () = write_then_read => {}
        }
        cluster.shutdown().await;
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn erased_replica_votes_only_after_it_has_caught_up() {
    let mut cluster = Cluster::new(3, RaftTimings::default()).await;
    for n in 0..20 {
        cluster.propose(&n.to_string()).await;
    }
    cluster.wait_for_convergence().await;

    // Remove a follower from the group, erase its log, and start it again.
    let leader = cluster.leader().await;
    let erased = next_node(leader);
    let remaining: BTreeSet<NodeId> = (1..=3).filter(|id| *id != erased).collect();
    cluster.change_members(leader, set_voters(remaining)).await;

    let host = &cluster.nodes[&erased].host;
    assert!(host.erase_log(GROUP).await.is_err(), "the replica is still running");
    host.stop(GROUP).await;
    host.erase_log(GROUP).await.unwrap();
    let empty_state = MemoryState::recover_from(&Arc::default());
    let replica = host.start(GROUP, empty_state).await.unwrap();
    assert_eq!(replica.status().last_log_index, LogIndex::ZERO);
    assert!(!replica.inner.log.may_vote_for(None));

    let request_with_empty_log = proto::VoteRequest {
        group_id: GROUP,
        to: erased,
        vote: Some(proto::RaftVote {
            term: 99,
            node_id: next_node(erased),
            committed: false,
        }),
        pre_vote: true,
        ..Default::default()
    };
    assert!(
        host.handle_vote(request_with_empty_log).await.is_err(),
        "the replica would elect a candidate that lacks acknowledged entries"
    );

    // The restriction survives a restart of the node.
    cluster.kill(erased).await;
    cluster.storage.get_mut(&erased).unwrap().disk = Arc::default();
    cluster.start(erased).await;
    assert!(!cluster.replica(erased).inner.log.may_vote_for(None));

    // It ends once the replica has rejoined the group and caught up.
    let leader = cluster.leader().await;
    cluster.add_learner(leader, erased).await;
    cluster.change_members(leader, set_voters([1, 2, 3])).await;
    cluster.propose("last").await;
    cluster.wait_for_convergence().await;
    assert!(cluster.replica(erased).inner.log.may_vote_for(None));

    // The vote blackout of the restart may still be in effect.
    let host = &cluster.nodes[&erased].host;
    let started_at = Instant::now();
    while host.handle_vote(request_with_empty_log).await.is_err() {
        assert!(
            started_at.elapsed() < Duration::from_secs(10),
            "the replica never votes again"
        );
        tokio::time::sleep(Duration::from_millis(50)).await;
    }
    cluster.shutdown().await;
}
