//! A host with several groups, stops and restarts, failures, and invalid messages.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::{Duration, Instant};

use bytes::Bytes;
use omma_common::error::{Reason, reason_of};
use omma_common::ids::GroupId;
use omma_proto::internal::v1 as proto;
use omma_proto::internal::v1::raft_service_server::RaftService;
use tokio::task::JoinSet;

use super::memory_state::MemoryState;
use super::{Cluster, GROUP, soon};
use crate::group::RaftApi;
use crate::group::state_machine::StateMachine;
use crate::group::{Barrier, RaftTimings, Replica};

#[tokio::test(flavor = "multi_thread")]
async fn unknown_groups_and_malformed_messages_are_refused() {
    let cluster = Cluster::idle(1, RaftTimings::default()).await;
    let host = &cluster.nodes[&1].host;
    let request = proto::VoteRequest {
        group_id: 99,
        ..Default::default()
    };
    assert_eq!(
        reason_of(&host.handle_vote(request).await.unwrap_err()),
        Some(Reason::UnknownGroup)
    );
    let request = proto::AppendRequest {
        group_id: GROUP,
        to: 1,
        ..Default::default()
    };
    assert_eq!(
        RaftApi(host.clone())
            .append(tonic::Request::new(request.clone()))
            .await
            .unwrap_err()
            .code(),
        tonic::Code::InvalidArgument
    );
    let header = proto::SnapshotHeader {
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
    };
    use proto::install_snapshot_request::Message;
    let chunk = Message::Chunk(Bytes::from_static(b"chunk"));
    let lies = Message::Trailer(proto::SnapshotTrailer {
        bytes: 5,
        digest: Bytes::from(vec![0; 32]),
    });
    for (messages, code) in [
        (vec![chunk.clone()], tonic::Code::InvalidArgument),
        (vec![Message::Header(header.clone())], tonic::Code::InvalidArgument),
        (
            vec![Message::Header(header.clone()), chunk.clone(), lies],
            tonic::Code::Internal,
        ),
    ] {
        let messages = messages
            .into_iter()
            .map(|m| Ok(proto::InstallSnapshotRequest { message: Some(m) }));
        let refused = host
            .handle_snapshot(Box::pin(futures::stream::iter(messages)))
            .await
            .unwrap_err();
        assert_eq!(refused.code(), code, "{refused}");
    }
    assert!(cluster.nodes[&1].state.commands().is_empty());
    cluster.end().await;
}

/// After a restart, replayed entries are only in memory, though Raft counts them as a snapshot. The log must keep them for a
/// second crash.
#[tokio::test(flavor = "multi_thread")]
async fn a_log_is_purged_only_after_the_state_is_flushed() {
    let timings = RaftTimings {
        snapshot_every: 80,
        keep_logs: 2,
        ..RaftTimings::default()
    };
    let cluster = Cluster::formed(1, timings).await;
    // Too few entries for a flush.
    for _ in 0..40 {
        cluster.propose("x").await;
    }
    let host = cluster.nodes[&1].host.clone();
    host.stop(GROUP).await;
    // The state as after a crash before the first flush.
    let disk = Arc::default();
    let replica = host
        .start(GROUP, MemoryState::on(&disk) as Arc<dyn StateMachine>)
        .await
        .unwrap();
    let begun = Instant::now();
    while replica.metrics().purged.is_none() {
        assert!(begun.elapsed() < Duration::from_secs(20), "the log stays");
        tokio::time::sleep(Duration::from_millis(20)).await;
    }
    assert!(
        MemoryState::on(&disk).commands().len() >= 40,
        "the log went before the state was on disk"
    );
    cluster.end().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_log_of_large_entries_is_purged_by_size() {
    let timings = RaftTimings {
        keep_log_bytes: 1 << 20,
        ..RaftTimings::default()
    };
    let cluster = Cluster::formed(1, timings).await;
    let large = "x".repeat(100_000);
    for _ in 0..40 {
        cluster.propose(&large).await;
    }
    let begun = Instant::now();
    while cluster.replica(1).metrics().purged.is_none_or(|id| id.index < 30) {
        assert!(begun.elapsed() < Duration::from_secs(20), "the log stays");
        tokio::time::sleep(Duration::from_millis(20)).await;
    }
    cluster.end().await;
}

/// The copy is noted as damaged, so that it is rebuilt. Trying to open it again would never succeed.
#[tokio::test(flavor = "multi_thread")]
async fn a_state_older_than_its_purged_log_is_damage() {
    let timings = RaftTimings {
        snapshot_every: 10,
        keep_logs: 2,
        ..RaftTimings::default()
    };
    let cluster = Cluster::formed(1, timings).await;
    let begun = Instant::now();
    while cluster.replica(1).metrics().purged.is_none() {
        cluster.propose("x").await;
        assert!(begun.elapsed() < Duration::from_secs(20), "the log stays");
    }
    let host = cluster.nodes[&1].host.clone();
    host.stop(GROUP).await;
    let started = host
        .start(GROUP, MemoryState::on(&Arc::default()) as Arc<dyn StateMachine>)
        .await;
    let error = started.map(|_| "a replica").unwrap_err();
    assert!(error.to_string().contains("the log before"), "{error}");
    assert!(host.is_damaged(GROUP));
    cluster.end().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_replica_stops_and_starts_again_in_its_process() {
    let cluster = Cluster::formed(3, RaftTimings::default()).await;
    cluster.propose("first").await;
    let leader = cluster.leader().await;
    let follower = &cluster.nodes[&(leader % 3 + 1)];
    follower.host.stop(GROUP).await;
    assert!(follower.host.get(GROUP).is_none());
    let index = cluster
        .replica(leader)
        .propose(Bytes::from_static(b"second"), soon())
        .await
        .unwrap()
        .index;
    let state: Arc<dyn StateMachine> = follower.state.clone();
    let again = follower.host.start(GROUP, state).await.unwrap();
    again.read_barrier(Barrier::AtLeast(index), soon()).await.unwrap();
    assert_eq!(follower.state.commands(), ["first", "second"]);
    cluster.end().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn groups_share_connections_and_log_but_not_entries() {
    let mut cluster = Cluster::idle(3, RaftTimings::default()).await;
    let members: Vec<_> = (1..=3).map(|id| (id, cluster.addresses.get(id).unwrap())).collect();
    let mut replicas: BTreeMap<GroupId, Vec<(Replica, Arc<MemoryState>)>> = BTreeMap::new();
    for group in [0, 2, 3] {
        for node in cluster.nodes.values() {
            let state = Arc::new(MemoryState::default());
            let replica = node
                .host
                .start(group, state.clone() as Arc<dyn StateMachine>)
                .await
                .unwrap();
            replica.initialise(&members).await.unwrap();
            replicas.entry(group).or_default().push((replica, state));
        }
    }
    let mut writers = JoinSet::new();
    for (group, replicas) in replicas.clone() {
        writers.spawn(async move {
            let mut index = 0;
            for n in 0..20 {
                let begun = Instant::now();
                // Until one replica of the group accepts it.
                'tries: loop {
                    for (replica, _) in &replicas {
                        if let Ok(proposed) = replica.propose(format!("{group}/{n}").into(), soon()).await {
                            index = proposed.index;
                            break 'tries;
                        }
                    }
                    assert!(begun.elapsed() < Duration::from_secs(20), "group {group} takes nothing");
                    tokio::time::sleep(Duration::from_millis(20)).await;
                }
            }
            // A replica's status may still be behind it.
            (group, index)
        });
    }
    for (group, index) in writers.join_all().await {
        let expected: BTreeSet<_> = (0..20).map(|n| Bytes::from(format!("{group}/{n}"))).collect();
        for (replica, state) in &replicas[&group] {
            replica.read_barrier(Barrier::AtLeast(index), soon()).await.unwrap();
            assert_eq!(state.commands().into_iter().collect::<BTreeSet<_>>(), expected);
        }
    }
    let host = cluster.nodes[&1].host.clone();
    assert!([0, GROUP, 2, 3].iter().all(|group| host.get(*group).is_some()));
    cluster.kill(1).await;
    let refused = host.start(4, Arc::new(MemoryState::default())).await.err().unwrap();
    assert_eq!(refused.reason(), Reason::ShuttingDown, "{refused}");
    cluster.end().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_replica_that_panicked_has_failed() {
    let cluster = Cluster::formed(1, RaftTimings::default()).await;
    let replica = cluster.replica(1);
    assert!(replica.failure().is_none());
    assert!(
        replica
            .0
            .raft
            .with_raft_state(|_| -> () { panic!("in a test") })
            .await
            .is_err()
    );
    let begun = Instant::now();
    while replica.failure().is_none() {
        assert!(
            begun.elapsed() < Duration::from_secs(10),
            "the failure was not reported"
        );
        tokio::time::sleep(Duration::from_millis(10)).await;
    }
}
