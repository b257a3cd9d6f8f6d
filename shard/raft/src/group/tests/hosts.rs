//! Tests of a node's `RaftHost`: invalid requests, log purging, stopping and restarting replicas, and multiple groups.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Instant;

use bytes::Bytes;
use omma_common::error::{Reason, reason_of};
use omma_common::ids::GroupId;
use omma_proto_internal::v1 as proto;
use omma_proto_internal::v1::install_snapshot_request::Message;
use omma_proto_internal::v1::raft_service_server::RaftService;
use tokio::task::JoinSet;
use tonic::Code;

use super::memory_state::MemoryState;
use super::{Cluster, GROUP, POLL_INTERVAL, TEST_TIMEOUT, next_node, test_deadline, wait_until};
use crate::LogIndex;
use crate::group::{Barrier, RaftApi, RaftTimings, Replica};

#[tokio::test(flavor = "multi_thread")]
async fn unknown_groups_and_malformed_messages_are_rejected() {
    let cluster = Cluster::uninitialized(1, RaftTimings::default()).await;
    let host = &cluster.nodes[&1].host;

    let for_unknown_group = proto::VoteRequest {
        group_id: 99,
        ..Default::default()
    };
    let status = host.handle_vote(for_unknown_group).await.unwrap_err();
    assert_eq!(reason_of(&status), Some(Reason::UnknownGroup));

    let without_vote = proto::AppendRequest {
        group_id: GROUP,
        to: 1,
        ..Default::default()
    };
    let api = RaftApi(host.clone());
    let status = api.append(tonic::Request::new(without_vote)).await.unwrap_err();
    assert_eq!(status.code(), Code::InvalidArgument);

    let header = Message::Header(proto::SnapshotHeader {
        group_id: GROUP,
        vote: Some(proto::RaftVote {
            term: 1,
            node_id: 2,
            committed: true,
        }),
        applied: Some(proto::RaftApplied {
            last_applied: None,
            membership: Some(proto::RaftStoredMembership {
                log_id: None,
                membership: Some(Default::default()),
            }),
        }),
        to: 1,
        ..Default::default()
    });
    let chunk = Message::Chunk(Bytes::from_static(b"chunk"));
    let wrong_trailer = Message::Trailer(proto::SnapshotTrailer {
        bytes: 5,
        digest: Bytes::from(vec![0; 32]),
    });
    let invalid_transfers = [
        (vec![chunk.clone()], Code::InvalidArgument),
        (vec![header.clone()], Code::InvalidArgument),
        (vec![header, chunk, wrong_trailer], Code::Internal),
    ];
    for (messages, expected_code) in invalid_transfers {
        let requests = messages
            .into_iter()
            .map(|message| Ok(proto::InstallSnapshotRequest { message: Some(message) }));
        let status = host
            .handle_snapshot(Box::pin(futures::stream::iter(requests)))
            .await
            .unwrap_err();
        assert_eq!(status.code(), expected_code, "{status}");
    }

    assert!(cluster.nodes[&1].state.commands().is_empty());
    cluster.shutdown().await;
}

/// After a restart, the replayed entries are only in the state machine's memory, although openraft counts them as part
/// of its snapshot. The log must keep them in case of a second crash.
#[tokio::test(flavor = "multi_thread")]
async fn log_is_purged_only_after_the_state_machine_is_flushed() {
    let timings = RaftTimings {
        entries_per_flush: 80,
        retained_entries: 2,
        ..RaftTimings::default()
    };
    let cluster = Cluster::new(1, timings).await;
    // These are too few entries to trigger a flush.
    for _ in 0..40 {
        cluster.propose("x").await;
    }

    // Restart with an empty state machine, as after a crash before the first flush.
    let host = cluster.nodes[&1].host.clone();
    host.stop(GROUP).await;
    let disk = Arc::default();
    let replica = host.start(GROUP, MemoryState::recover_from(&disk)).await.unwrap();

    wait_until("the log is purged", || replica.metrics().purged.is_some()).await;
    assert!(
        MemoryState::recover_from(&disk).commands().len() >= 40,
        "the log was purged before the state machine was flushed"
    );
    cluster.shutdown().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn log_of_large_entries_is_purged_by_size() {
    let timings = RaftTimings {
        max_log_bytes: 1 << 20,
        ..RaftTimings::default()
    };
    let cluster = Cluster::new(1, timings).await;
    let large_command = "x".repeat(100_000);
    for _ in 0..40 {
        cluster.propose(&large_command).await;
    }

    let is_mostly_purged = || cluster.replica(1).metrics().purged.is_some_and(|id| id.index >= 30);
    wait_until("most of the log is purged", is_mostly_purged).await;
    cluster.shutdown().await;
}

/// The replica must be marked as damaged so that it gets rebuilt, because retrying the start would never succeed.
#[tokio::test(flavor = "multi_thread")]
async fn state_machine_behind_the_purged_log_is_damage() {
    let timings = RaftTimings {
        entries_per_flush: 10,
        retained_entries: 2,
        ..RaftTimings::default()
    };
    let cluster = Cluster::new(1, timings).await;
    let started_at = Instant::now();
    while cluster.replica(1).metrics().purged.is_none() {
        cluster.propose("x").await;
        assert!(started_at.elapsed() < TEST_TIMEOUT, "the log is never purged");
    }

    let host = cluster.nodes[&1].host.clone();
    host.stop(GROUP).await;
    let empty_state = MemoryState::recover_from(&Arc::default());
    let error = host.start(GROUP, empty_state).await.err().unwrap();

    assert!(error.to_string().contains("the log is purged up to"), "{error}");
    assert!(host.is_damaged(GROUP));
    cluster.shutdown().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn replica_can_be_restarted_in_the_same_process() {
    let cluster = Cluster::new(3, RaftTimings::default()).await;
    cluster.propose("first").await;
    let leader = cluster.leader().await;
    let follower = &cluster.nodes[&next_node(leader)];

    follower.host.stop(GROUP).await;
    assert!(follower.host.get(GROUP).is_none());
    let command = Bytes::from_static(b"second");
    let proposed = cluster.replica(leader).propose(command, test_deadline()).await.unwrap();

    let restarted = follower.host.start(GROUP, follower.state.clone()).await.unwrap();
    let barrier = Barrier::AtLeast(proposed.index);
    restarted.read_barrier(barrier, test_deadline()).await.unwrap();
    assert_eq!(follower.state.commands(), ["first", "second"]);
    cluster.shutdown().await;
}

/// Offers `command` to each of the `replicas` in turn until the leader among them accepts it, and returns its log
/// index.
async fn propose_on_any(replicas: &[Replica], command: Bytes) -> LogIndex {
    let started_at = Instant::now();
    loop {
        for replica in replicas {
            if let Ok(proposed) = replica.propose(command.clone(), test_deadline()).await {
                return proposed.index;
            }
        }
        assert!(started_at.elapsed() < TEST_TIMEOUT, "no replica accepts {command:?}");
        tokio::time::sleep(POLL_INTERVAL).await;
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn groups_on_the_same_nodes_do_not_see_each_others_entries() {
    let mut cluster = Cluster::uninitialized(3, RaftTimings::default()).await;
    let members = cluster.members();
    let mut groups: BTreeMap<GroupId, Vec<(Replica, Arc<MemoryState>)>> = BTreeMap::new();
    for group in [0, 2, 3] {
        for node in cluster.nodes.values() {
            let state = Arc::new(MemoryState::default());
            let replica = node.host.start(group, state.clone()).await.unwrap();
            replica.initialize(&members).await.unwrap();
            groups.entry(group).or_default().push((replica, state));
        }
    }

    // Write to all groups concurrently. Each writer returns its last index, because a replica's status can lag behind
    // it.
    let mut writers = JoinSet::new();
    for (&group, group_members) in &groups {
        let replicas: Vec<Replica> = group_members.iter().map(|(replica, _)| replica.clone()).collect();
        writers.spawn(async move {
            let mut last_index = LogIndex::ZERO;
            for n in 0..20 {
                let command = Bytes::from(format!("{group}/{n}"));
                last_index = propose_on_any(&replicas, command).await;
            }
            (group, last_index)
        });
    }

    for (group, last_index) in writers.join_all().await {
        let expected: BTreeSet<_> = (0..20).map(|n| Bytes::from(format!("{group}/{n}"))).collect();
        for (replica, state) in &groups[&group] {
            let barrier = Barrier::AtLeast(last_index);
            replica.read_barrier(barrier, test_deadline()).await.unwrap();
            let applied: BTreeSet<_> = state.commands().into_iter().collect();
            assert_eq!(applied, expected);
        }
    }

    let host = cluster.nodes[&1].host.clone();
    assert!([0, GROUP, 2, 3].iter().all(|group| host.get(*group).is_some()));

    // A host that has been shut down starts no more replicas.
    cluster.kill(1).await;
    let error = host.start(4, Arc::new(MemoryState::default())).await.err().unwrap();
    assert_eq!(error.reason(), Reason::ShuttingDown, "{error}");
    cluster.shutdown().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn panic_in_the_raft_task_is_reported_as_a_failure() {
    let cluster = Cluster::new(1, RaftTimings::default()).await;
    let replica = cluster.replica(1);
    assert!(replica.failure().is_none());

    let raft = &replica.inner.raft;
    let result = raft.with_raft_state(|_| -> () { panic!("injected by a test") }).await;
    assert!(result.is_err());

    wait_until("the failure is reported", || replica.failure().is_some()).await;
}
