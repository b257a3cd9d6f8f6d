//! Leaders that die, lack a majority or hand over, and the votes for their successors.

use std::collections::BTreeSet;
use std::time::Duration;

use bytes::Bytes;
use omma_common::deadline::Deadline;
use omma_common::error::Reason;
use omma_proto::internal::v1 as proto;
use proto::change_members_request::Change;
use tokio::time::Instant;

use super::{Cluster, GROUP, set_voters, soon};
use crate::group::types::Leader;
use crate::group::{Barrier, RaftTimings, Role};

/// A lease that does not expire during a test.
const ENDLESS_LEASE: Duration = Duration::from_secs(3600);

#[tokio::test(flavor = "multi_thread")]
async fn a_group_survives_the_loss_of_its_leader_and_lets_it_return() {
    let mut cluster = Cluster::formed(3, RaftTimings::default()).await;
    let mut acknowledged = BTreeSet::new();
    for round in 0..3 {
        for n in 0..20 {
            let command = format!("{round}/{n}");
            cluster.propose(&command).await;
            acknowledged.insert(Bytes::from(command));
        }
        let leader = cluster.leader().await;
        cluster.kill(leader).await;
        let command = format!("{round}/after");
        cluster.propose(&command).await;
        acknowledged.insert(Bytes::from(command));
        assert_ne!(cluster.leader().await, leader);
        cluster.start(leader).await;
        let all: BTreeSet<_> = cluster.converged().await.into_iter().collect();
        assert!(
            all.is_superset(&acknowledged),
            "lost: {:?}",
            acknowledged.difference(&all)
        );
    }
    cluster.end().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_restarted_replica_votes_only_after_the_lease() {
    let mut cluster = Cluster::formed(3, RaftTimings::default()).await;
    let leader = cluster.leader().await;
    let restarted = leader % 3 + 1;
    let candidate = restarted % 3 + 1;

    // The candidate's term and log are ahead of all replicas, so only the lease can prevent the vote.
    let vote_request = |pre_vote, transfer_from| proto::VoteRequest {
        group_id: GROUP,
        vote: Some(proto::RaftVote {
            term: 99,
            node_id: candidate,
            committed: false,
        }),
        last_log_id: Some(proto::RaftLogId {
            term: 98,
            node_id: candidate,
            index: 1_000,
        }),
        transfer_from,
        pre_vote,
        to: restarted,
    };
    let earlier_leader = Some(proto::RaftVote {
        term: 0,
        node_id: candidate,
        committed: true,
    });

    // While the lease lasts, the replica rejects every kind of vote request.
    cluster.kill(restarted).await;
    cluster.timings.election_max = ENDLESS_LEASE;
    cluster.start(restarted).await;
    for (pre_vote, transfer_from) in [(true, None), (false, None), (false, earlier_leader)] {
        let host = &cluster.nodes[&restarted].host;
        let rejection = host
            .handle_vote(vote_request(pre_vote, transfer_from))
            .await
            .unwrap_err();
        assert_eq!(rejection.code(), tonic::Code::Unavailable, "{rejection:?}");
    }

    // With no other node running, only the blackout keeps the replica from voting and from starting an election.
    for id in 1..=3 {
        cluster.kill(id).await;
    }
    let lease = Duration::from_secs(2);
    cluster.timings.election_max = lease;
    let earliest_expiry = Instant::now() + lease;
    cluster.start(restarted).await;

    let node = &cluster.nodes[&restarted];
    let votes_from = node.replica.0.votes_from;
    assert!(votes_from >= earliest_expiry, "the blackout is shorter than the lease");
    loop {
        // Read the role before the clock, so that a delay between the two cannot fail the test.
        let role = node.replica.status().role;
        if Instant::now() >= votes_from {
            break;
        }
        assert_ne!(role, Role::Candidate);
        tokio::time::sleep(Duration::from_millis(20)).await;
    }

    let response = node.host.handle_vote(vote_request(false, None)).await.unwrap();
    assert!(response.vote_granted);
    cluster.end().await;
}

/// The only voter of a group has granted no lease to another leader, so it has none to wait for.
#[tokio::test(flavor = "multi_thread")]
async fn a_single_replica_leads_at_once_after_a_restart() {
    let timings = RaftTimings {
        election_max: ENDLESS_LEASE,
        ..RaftTimings::default()
    };
    let mut cluster = Cluster::formed(1, timings).await;
    cluster.propose("before").await;

    cluster.kill(1).await;
    cluster.start(1).await;

    assert_eq!(cluster.leader().await, 1);
    cluster.end().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_group_without_majority_refuses_and_recovers_from_disk() {
    let mut cluster = Cluster::formed(3, RaftTimings::default()).await;
    for n in 0..50 {
        cluster.propose(&n.to_string()).await;
    }
    let before = cluster.converged().await;
    let leader = cluster.leader().await;
    for id in (1..=3).filter(|id| *id != leader) {
        cluster.kill(id).await;
    }
    let replica = cluster.replica(leader);
    let short = Deadline::after(Duration::from_millis(300));
    let lost = replica.propose(Bytes::from_static(b"lost?"), short).await.unwrap_err();
    assert!(
        matches!(lost.reason(), Reason::DeadlineExceeded | Reason::GroupUnavailable),
        "without a majority: {lost:?}"
    );
    tokio::time::sleep(Duration::from_millis(1500)).await;
    let read = replica
        .read_barrier(Barrier::Linearizable, Deadline::after(Duration::from_secs(3)))
        .await;
    assert!(read.is_err(), "a read without a majority: {read:?}");
    cluster.kill(leader).await;
    for id in 1..=3 {
        cluster.start(id).await;
    }
    cluster.propose("again").await;
    let after = cluster.converged().await;
    assert_eq!(after[..50], before[..]);
    assert_eq!(after.last().unwrap(), "again");
    cluster.end().await;
}

/// The old leader's lease still lasts when another replica is elected on its request, and in this test no message reaches
/// it.
#[tokio::test(flavor = "multi_thread")]
async fn a_leader_serves_no_stale_reads_after_a_hand_over() {
    let timings = RaftTimings {
        heartbeat: Duration::from_millis(500),
        election_min: Duration::from_millis(2000),
        election_max: Duration::from_millis(3000),
        ..RaftTimings::default()
    };
    let cluster = Cluster::formed(3, timings).await;
    cluster.propose("first").await;
    let old = cluster.leader().await;
    let (new, third) = (old % 3 + 1, (old + 1) % 3 + 1);
    cluster.nodes[&old].server.abort();
    let handing = tokio::spawn({
        let replica = cluster.replica(old).clone();
        async move { replica.transfer_leader(new).await }
    });
    let begun = Instant::now();
    let written = loop {
        if let Ok(written) = cluster.replica(new).propose(Bytes::from_static(b"new"), soon()).await {
            break written.index;
        }
        assert!(begun.elapsed() < Duration::from_secs(20), "{new} does not lead");
        tokio::time::sleep(Duration::from_millis(2)).await;
    };
    let read = cluster
        .replica(old)
        .read_barrier(Barrier::Linearizable, Deadline::after(Duration::from_secs(3)))
        .await;
    println!("read {:?} after the hand-over began: {read:?}", begun.elapsed());
    assert!(
        read.as_ref().map_or(true, |index| *index >= written),
        "entry {written} is committed, but read: {read:?}"
    );
    let _ = handing.await;
    assert_ne!(cluster.leader().await, old, "of {new} and {third}");
    cluster.end().await;
}

/// Until then the leader answers reads by its lease.
#[tokio::test(flavor = "multi_thread")]
async fn a_leader_votes_only_after_it_has_stepped_down() {
    let cluster = Cluster::formed(3, RaftTimings::default()).await;
    let begun = Instant::now();
    // All members of a new group stand for election, so its first leader may be deposed at once, and then rightly votes.
    // Such a round proves nothing.
    let (replica, other, term) = 'round: loop {
        assert!(begun.elapsed() < Duration::from_secs(60), "no leader lasts");
        let leader = cluster.leader().await;
        let (replica, other) = (cluster.replica(leader), leader % 3 + 1);
        let vote = replica.metrics().vote;
        let term = vote.leader_id.term;
        for candidate in [
            Leader {
                term: term + 1,
                node_id: other,
            },
            Leader {
                term,
                node_id: u64::MAX,
            },
        ] {
            let waited = tokio::time::timeout(Duration::from_millis(200), replica.wait_until_stepped_down(candidate));
            if let Ok(Ok(())) = waited.await {
                let now = replica.metrics();
                assert!(
                    !now.state.is_leader() || now.vote != vote,
                    "it leads as {vote:?}, and {candidate:?} has its vote"
                );
                continue 'round;
            }
        }
        if replica.transfer_leader(other).await.is_ok() {
            break (replica, other, term);
        }
    };
    replica
        .wait_until_stepped_down(Leader {
            term: term + 1,
            node_id: other,
        })
        .await
        .unwrap();
    cluster.end().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn members_can_change_right_after_a_leadership_transfer() {
    let mut cluster = Cluster::formed(3, RaftTimings::default()).await;
    cluster.start(4).await;
    for _ in 0..3 {
        let leader = cluster.leader().await;
        let next = leader % 3 + 1;
        cluster.replica(leader).transfer_leader(next).await.unwrap();
        assert_eq!(cluster.leader().await, next);
        cluster.add_learner(next, 4).await;
        cluster.propose("x").await;
        cluster.change(next, set_voters([1, 2, 3])).await;
        cluster.change(next, Change::RemoveLearner(4)).await;
        assert!(cluster.replica(next).status().learners.is_empty());
    }
    let leader = cluster.leader().await;
    cluster.replica(leader).hand_over().await;
    assert_ne!(cluster.leader().await, leader);
    let outsider = cluster.replica(leader).transfer_leader(9).await.unwrap_err();
    assert_eq!(outsider.reason(), Reason::NotLeader, "{outsider}");
    cluster.end().await;
}
