//! Tests of leader failure, quorum loss, leadership transfer, and the voting rules that keep leases safe.

use std::collections::BTreeSet;
use std::time::Duration;

use bytes::Bytes;
use omma_common::deadline::Deadline;
use omma_common::error::Reason;
use omma_proto_internal::v1 as proto;
use proto::change_members_request::Change;
use tokio::time::Instant;

use super::{Cluster, GROUP, POLL_INTERVAL, TEST_TIMEOUT, next_node, set_voters, test_deadline};
use crate::group::types::LeaderId;
use crate::group::{Barrier, RaftTimings, Role};

/// A lease that does not expire during a test.
const ENDLESS_LEASE: Duration = Duration::from_secs(3600);

#[tokio::test(flavor = "multi_thread")]
async fn acknowledged_writes_survive_leader_failures() {
    let mut cluster = Cluster::new(3, RaftTimings::default()).await;
    let mut acknowledged = BTreeSet::new();

    for round in 0..3 {
        for n in 0..20 {
            let command = format!("{round}/{n}");
            cluster.propose(&command).await;
            acknowledged.insert(Bytes::from(command));
        }

        let old_leader = cluster.leader().await;
        cluster.kill(old_leader).await;
        let command = format!("{round}/after");
        cluster.propose(&command).await;
        acknowledged.insert(Bytes::from(command));
        assert_ne!(cluster.leader().await, old_leader);

        cluster.start(old_leader).await;
        let applied: BTreeSet<_> = cluster.wait_for_convergence().await.into_iter().collect();
        assert!(
            applied.is_superset(&acknowledged),
            "lost: {:?}",
            acknowledged.difference(&applied)
        );
    }

    cluster.shutdown().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn restarted_replica_votes_only_after_the_lease_has_expired() {
    let mut cluster = Cluster::new(3, RaftTimings::default()).await;
    let leader = cluster.leader().await;
    let restarted = next_node(leader);
    let candidate = next_node(restarted);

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
    let blackout_end = node.replica.inner.vote_blackout_end;
    assert!(
        blackout_end >= earliest_expiry,
        "the blackout is shorter than the lease"
    );
    loop {
        // Read the role before the clock, so that a delay between the two cannot fail the test.
        let role = node.replica.status().role;
        if Instant::now() >= blackout_end {
            break;
        }
        assert_ne!(role, Role::Candidate);
        tokio::time::sleep(POLL_INTERVAL).await;
    }

    let response = node.host.handle_vote(vote_request(false, None)).await.unwrap();
    assert!(response.vote_granted);
    cluster.shutdown().await;
}

/// The only voter of a group has granted no lease to another leader, so it has none to wait for.
#[tokio::test(flavor = "multi_thread")]
async fn only_voter_becomes_leader_immediately_after_a_restart() {
    let timings = RaftTimings {
        election_max: ENDLESS_LEASE,
        ..RaftTimings::default()
    };
    let mut cluster = Cluster::new(1, timings).await;
    cluster.propose("before").await;

    cluster.kill(1).await;
    cluster.start(1).await;

    assert_eq!(cluster.leader().await, 1);
    cluster.shutdown().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn group_without_quorum_rejects_requests_and_recovers_from_disk() {
    let mut cluster = Cluster::new(3, RaftTimings::default()).await;
    for n in 0..50 {
        cluster.propose(&n.to_string()).await;
    }
    let commands_before = cluster.wait_for_convergence().await;

    let leader = cluster.leader().await;
    for follower in (1..=3).filter(|id| *id != leader) {
        cluster.kill(follower).await;
    }

    let replica = cluster.replica(leader);
    let deadline = Deadline::after(Duration::from_millis(300));
    let error = replica
        .propose(Bytes::from_static(b"unacknowledged"), deadline)
        .await
        .unwrap_err();
    assert!(
        matches!(error.reason(), Reason::DeadlineExceeded | Reason::GroupUnavailable),
        "write without a quorum: {error:?}"
    );

    // Let the lease expire.
    tokio::time::sleep(Duration::from_millis(1500)).await;
    let deadline = Deadline::after(Duration::from_secs(3));
    let read = replica.read_barrier(Barrier::Linearizable, deadline).await;
    assert!(read.is_err(), "read without a quorum: {read:?}");

    cluster.kill(leader).await;
    for id in 1..=3 {
        cluster.start(id).await;
    }
    cluster.propose("again").await;

    let commands_after = cluster.wait_for_convergence().await;
    assert_eq!(commands_after[..50], commands_before[..]);
    assert_eq!(commands_after.last().unwrap(), "again");
    cluster.shutdown().await;
}

/// The new leader is elected before the old leader's lease would have expired, and the old leader receives no message
/// that tells it so.
#[tokio::test(flavor = "multi_thread")]
async fn old_leader_serves_no_stale_reads_after_a_leadership_transfer() {
    let timings = RaftTimings {
        heartbeat: Duration::from_millis(500),
        election_min: Duration::from_millis(2000),
        election_max: Duration::from_millis(3000),
        ..RaftTimings::default()
    };
    let cluster = Cluster::new(3, timings).await;
    cluster.propose("first").await;
    let old_leader = cluster.leader().await;
    let new_leader = next_node(old_leader);

    cluster.nodes[&old_leader].server.abort();
    let transfer = tokio::spawn({
        let replica = cluster.replica(old_leader).clone();
        async move { replica.transfer_leader(new_leader).await }
    });

    let started_at = Instant::now();
    let written_index = loop {
        let command = Bytes::from_static(b"new");
        if let Ok(proposed) = cluster.replica(new_leader).propose(command, test_deadline()).await {
            break proposed.index;
        }
        assert!(
            started_at.elapsed() < TEST_TIMEOUT,
            "node {new_leader} did not become leader"
        );
        tokio::time::sleep(Duration::from_millis(2)).await;
    };

    let deadline = Deadline::after(Duration::from_secs(3));
    let read = cluster
        .replica(old_leader)
        .read_barrier(Barrier::Linearizable, deadline)
        .await;
    println!("read {:?} after the transfer started: {read:?}", started_at.elapsed());
    if let Ok(read_index) = read {
        assert!(
            read_index >= written_index,
            "entry {written_index} is committed, but the read saw only {read_index}"
        );
    }

    let _ = transfer.await;
    assert_ne!(cluster.leader().await, old_leader);
    cluster.shutdown().await;
}

/// Until it has stepped down, the leader serves reads from its lease.
#[tokio::test(flavor = "multi_thread")]
async fn leader_votes_only_after_it_has_stepped_down() {
    let cluster = Cluster::new(3, RaftTimings::default()).await;
    let started_at = Instant::now();

    // All members of a new group campaign, so its first leader may be deposed immediately, and is then right to vote.
    // Such a round proves nothing, and is repeated.
    let (old_leader, successor) = 'round: loop {
        assert!(started_at.elapsed() < Duration::from_secs(60), "no leader is stable");
        let leader = cluster.leader().await;
        let replica = cluster.replica(leader);
        let vote = replica.metrics().vote;

        let later_term = LeaderId {
            term: vote.leader_id.term + 1,
            node_id: next_node(leader),
        };
        let same_term_higher_node = LeaderId {
            term: vote.leader_id.term,
            node_id: u64::MAX,
        };
        for candidate in [later_term, same_term_higher_node] {
            let wait = tokio::time::timeout(Duration::from_millis(200), replica.wait_until_stepped_down(candidate));
            if let Ok(Ok(())) = wait.await {
                let metrics = replica.metrics();
                assert!(
                    !metrics.state.is_leader() || metrics.vote != vote,
                    "the replica would vote for {candidate:?} while it is still the leader with {vote:?}"
                );
                continue 'round;
            }
        }

        if replica.transfer_leader(later_term.node_id).await.is_ok() {
            break (replica, later_term);
        }
    };

    old_leader.wait_until_stepped_down(successor).await.unwrap();
    cluster.shutdown().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn membership_can_change_right_after_a_leadership_transfer() {
    let mut cluster = Cluster::new(3, RaftTimings::default()).await;
    cluster.start(4).await;

    for _ in 0..3 {
        let old_leader = cluster.leader().await;
        let new_leader = next_node(old_leader);
        cluster.replica(old_leader).transfer_leader(new_leader).await.unwrap();
        assert_eq!(cluster.leader().await, new_leader);

        cluster.add_learner(new_leader, 4).await;
        cluster.propose("x").await;
        cluster.change_members(new_leader, set_voters([1, 2, 3])).await;
        cluster.change_members(new_leader, Change::RemoveLearner(4)).await;
        assert!(cluster.replica(new_leader).status().learners.is_empty());
    }

    let old_leader = cluster.leader().await;
    cluster.replica(old_leader).hand_over_leadership().await;
    assert_ne!(cluster.leader().await, old_leader);

    let error = cluster.replica(old_leader).transfer_leader(9).await.unwrap_err();
    assert_eq!(error.reason(), Reason::NotLeader, "{error}");
    cluster.shutdown().await;
}
