//! Replicas that lag, are new or have lost their data; and changes of members.

use std::collections::BTreeSet;
use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::{Duration, Instant};

use bytes::Bytes;
use omma_common::deadline::Deadline;
use omma_common::error::Reason;
use omma_common::ids::NodeId;
use omma_proto::internal::v1 as proto;
use proto::change_members_request::Change;

use super::memory_state::MemoryState;
use super::{Cluster, GROUP, set_voters, soon};
use crate::group::state_machine::StateMachine;
use crate::group::{Barrier, RaftTimings};

#[tokio::test(flavor = "multi_thread")]
async fn a_lagging_and_a_new_replica_catch_up_by_snapshot() {
    let timings = RaftTimings {
        snapshot_every: 50,
        keep_logs: 10,
        ..RaftTimings::default()
    };
    let mut cluster = Cluster::formed(3, timings).await;
    cluster.propose("first").await;
    let leader = cluster.leader().await;
    let lagging = (1..=3).find(|id| *id != leader).unwrap();
    cluster.kill(lagging).await;
    for n in 0..300 {
        cluster.propose(&n.to_string()).await;
    }
    cluster.start(lagging).await;
    // These are written while the snapshot is sent.
    for n in 300..400 {
        cluster.propose(&n.to_string()).await;
    }
    assert_eq!(cluster.converged().await.len(), 401);
    assert!(
        cluster.nodes[&lagging].state.installs.load(Ordering::Relaxed) > 0,
        "it caught up without a snapshot"
    );
    // A wiped node must return under a new id, because its old votes are lost.
    cluster.kill(lagging).await;
    cluster.wipe(lagging);
    cluster.start(4).await;
    let leader = cluster.leader().await;
    cluster.add_learner(leader, 4).await;
    assert_eq!(cluster.replica(leader).status().learners, [4]);
    let voters: BTreeSet<NodeId> = [1, 2, 3, 4].into_iter().filter(|id| *id != lagging).collect();
    cluster.change(leader, set_voters(voters.clone())).await;
    assert_eq!(
        cluster.replica(leader).status().voters,
        voters.into_iter().collect::<Vec<_>>()
    );
    cluster.propose("last").await;
    assert_eq!(cluster.converged().await.len(), 402);
    assert!(
        cluster.nodes[&4].state.installs.load(Ordering::Relaxed) > 0,
        "it caught up without a snapshot"
    );
    cluster.end().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_slow_replica_needs_only_one_snapshot_under_constant_writes() {
    let timings = RaftTimings {
        snapshot_every: 50,
        keep_logs: 10,
        ..RaftTimings::default()
    };
    let mut cluster = Cluster::formed(3, timings).await;
    cluster.propose("first").await;
    let lagging = cluster.leader().await % 3 + 1;
    cluster.kill(lagging).await;
    for n in 0..300 {
        cluster.propose(&n.to_string()).await;
    }
    cluster.storage[&lagging]
        .disk
        .install_ms
        .store(3_000, Ordering::Relaxed);
    let begun = Instant::now();
    cluster.start(lagging).await;
    let mut written = 301;
    while begun.elapsed() < Duration::from_secs(3) {
        cluster.propose(&written.to_string()).await;
        written += 1;
        // At most 600: the leader keeps 1,000 entries for a replica that receives a snapshot.
        tokio::time::sleep(Duration::from_millis(5)).await;
    }
    assert_eq!(cluster.converged().await.len(), written);
    assert_eq!(cluster.nodes[&lagging].state.installs.load(Ordering::Relaxed), 1);
    cluster.end().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_peer_that_drops_connections_is_retried_with_a_pause() {
    const ATTEMPTS: u32 = 30;
    let cluster = Cluster::formed(1, RaftTimings::default()).await;
    let peer = tokio::net::TcpListener::bind("127.0.0.1:0").await.unwrap();
    cluster.addresses.set(2, peer.local_addr().unwrap().to_string());
    let begun = Instant::now();
    cluster.add_learner(1, 2).await;
    for _ in 0..ATTEMPTS {
        drop(
            tokio::time::timeout(soon().left(), peer.accept())
                .await
                .unwrap()
                .unwrap(),
        );
    }
    // Heartbeats and entries are each tried ten times a second.
    assert!(
        begun.elapsed() > ATTEMPTS * Duration::from_millis(10),
        "{:?}",
        begun.elapsed()
    );
    cluster.end().await;
}

/// A wiped node returns under a new id at its old address. It must refuse messages for the old id.
#[tokio::test(flavor = "multi_thread")]
async fn a_wiped_node_does_not_acknowledge_for_its_old_id() {
    let mut cluster = Cluster::formed(3, RaftTimings::default()).await;
    cluster.propose("first").await;
    let leader = cluster.leader().await;
    let (wiped, other) = (leader % 3 + 1, (leader + 1) % 3 + 1);
    cluster.kill(wiped).await;
    cluster.wipe(wiped);
    cluster.start(4).await;
    cluster.addresses.set(wiped, cluster.addresses.get(4).unwrap());
    cluster.propose("with two of three").await;
    cluster.kill(other).await;
    // Only the leader is left of the old members. If the new node counted as the wiped one, this would be acknowledged.
    let alone = Deadline::after(Duration::from_secs(3));
    let refused = cluster
        .replica(leader)
        .propose(Bytes::from_static(b"with one of three"), alone)
        .await;
    assert!(refused.is_err(), "{refused:?}");
    assert!(
        !cluster.replica(4).is_initialised().await.unwrap(),
        "it took a log that is not its own"
    );
    cluster.end().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_new_node_at_an_old_address_gets_no_entries_of_the_old_node() {
    let mut cluster = Cluster::formed(3, RaftTimings::default()).await;
    cluster.propose("before").await;
    cluster.converged().await;
    let leader = cluster.leader().await;
    let lost = leader % 3 + 1;
    cluster.kill(lost).await;
    cluster.wipe(lost);
    cluster.start(4).await;
    cluster.addresses.set(lost, cluster.addresses.get(4).unwrap());
    for n in 0..20 {
        cluster.propose(&n.to_string()).await;
        tokio::time::sleep(Duration::from_millis(20)).await;
    }
    assert_eq!(
        cluster.replica(4).status().last_log,
        0,
        "it took what was meant for the other"
    );
    assert_eq!(cluster.replica(leader).status().voters, [1, 2, 3]);
    cluster.end().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_late_or_repeated_change_of_members_is_refused() {
    let mut cluster = Cluster::formed(3, RaftTimings::default()).await;
    cluster.start(4).await;
    cluster.propose("x").await;
    let leader = cluster.leader().await;
    let before = cluster.replica(leader).status().members_index;
    cluster.add_learner(leader, 4).await;
    let again = cluster
        .replica(leader)
        .change_members(before, Change::RemoveLearner(4), soon())
        .await
        .unwrap_err();
    assert_eq!(again.reason(), Reason::MembersChanged, "{again}");
    let state = cluster.replica(leader).status();
    assert!(
        state.members_committed && !state.joint && state.learners == [4],
        "{state:?}"
    );
    // The leader itself leaves, and the others elect a new one.
    let voters: BTreeSet<NodeId> = (1..=4).filter(|id| *id != leader).collect();
    cluster.change(leader, set_voters(voters.clone())).await;
    cluster.kill(leader).await;
    cluster.propose("y").await;
    assert_eq!(
        cluster.replica(cluster.leader().await).status().voters,
        voters.into_iter().collect::<Vec<_>>()
    );
    cluster.end().await;
}

/// The only voter leads at once, although the lease that it promised the old leader lasts.
#[tokio::test(flavor = "multi_thread")]
async fn a_leader_that_leaves_its_group_serves_no_stale_reads() {
    for round in 0..5 {
        let mut cluster = Cluster::formed(1, RaftTimings::default()).await;
        cluster.propose("before").await;
        cluster.start(2).await;
        cluster.add_learner(1, 2).await;
        let changed = async {
            let (one, change) = (cluster.replica(1), set_voters([2]));
            while let Err(error) = one
                .change_members(one.status().members_index, change.clone(), soon())
                .await
                && error.reason() == Reason::MembersChanged
            {
                tokio::time::sleep(Duration::from_millis(20)).await;
            }
            std::future::pending::<()>().await
        };
        let written = async {
            let begun = Instant::now();
            loop {
                if let Ok(written) = cluster.replica(2).propose(Bytes::from_static(b"after"), soon()).await {
                    return written.index;
                }
                assert!(begun.elapsed() < Duration::from_secs(20), "no replica leads");
                tokio::time::sleep(Duration::from_millis(1)).await;
            }
        };
        let read = async {
            let written = written.await;
            for _ in 0..100 {
                let left = Deadline::after(Duration::from_millis(100));
                if let Ok(applied) = cluster.replica(1).read_barrier(Barrier::Linearizable, left).await {
                    assert!(applied >= written, "round {round}: {applied} of {written}");
                }
                tokio::time::sleep(Duration::from_millis(2)).await;
            }
        };
        // The old leader may never learn that the change was made: the new one sends nothing to non-members.
        tokio::select! {
            () = changed => {}
            () = read => {}
        }
        cluster.end().await;
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn an_emptied_member_votes_only_after_it_has_caught_up() {
    let mut cluster = Cluster::formed(3, RaftTimings::default()).await;
    for n in 0..20 {
        cluster.propose(&n.to_string()).await;
    }
    cluster.converged().await;
    let leader = cluster.leader().await;
    let gone = leader % 3 + 1;
    let stays: BTreeSet<NodeId> = (1..=3).filter(|id| *id != gone).collect();
    cluster.change(leader, set_voters(stays)).await;
    let node = &cluster.nodes[&gone];
    assert!(node.host.erase(GROUP).await.is_err(), "while its replica runs");
    node.host.stop(GROUP).await;
    node.host.erase(GROUP).await.unwrap();
    let state = MemoryState::on(&Arc::default());
    let empty = node
        .host
        .start(GROUP, state.clone() as Arc<dyn StateMachine>)
        .await
        .unwrap();
    assert_eq!((empty.status().last_log, empty.0.log.may_vote_for(None)), (0, false));
    let ask = proto::VoteRequest {
        group_id: GROUP,
        to: gone,
        vote: Some(proto::RaftVote {
            term: 99,
            node_id: gone % 3 + 1,
            committed: false,
        }),
        pre_vote: true,
        ..Default::default()
    };
    assert!(
        node.host.handle_vote(ask).await.is_err(),
        "it would elect a candidate that lacks acknowledged entries"
    );
    // The same after a restart.
    cluster.kill(gone).await;
    cluster.storage.get_mut(&gone).unwrap().disk = Arc::default();
    cluster.start(gone).await;
    assert!(!cluster.replica(gone).0.log.may_vote_for(None));
    let leader = cluster.leader().await;
    cluster.add_learner(leader, gone).await;
    cluster.change(leader, set_voters([1, 2, 3])).await;
    cluster.propose("last").await;
    cluster.converged().await;
    assert!(cluster.replica(gone).0.log.may_vote_for(None));
    // After its restart it first waits until the longest lease has expired.
    let begun = Instant::now();
    while cluster.nodes[&gone].host.handle_vote(ask).await.is_err() {
        assert!(begun.elapsed() < Duration::from_secs(10), "it never votes again");
        tokio::time::sleep(Duration::from_millis(50)).await;
    }
    cluster.end().await;
}
