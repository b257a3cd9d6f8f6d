//! Benchmarks proposals to a single-replica group, which measures the log's group commit without any networking.

// Benches fail by panicking, as tests do.
#![allow(clippy::expect_used)]

use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use criterion::{BenchmarkId, Criterion, Throughput, criterion_group, criterion_main};
use omma_common::deadline::Deadline;
use omma_raft::disk_space::DiskSpace;
use omma_raft::group::{AddressBook, RaftHost, RaftTimings, Replica, Role};
use omma_raft::state_machine::{CommittedEntry, SnapshotChunks, StateMachine, StateMachineError};

/// The size of a command that contains one 512-dimensional embedding.
const COMMAND_BYTES: usize = 2_100;
const TIMEOUT: Duration = Duration::from_secs(30);

/// Applies nothing, so that only the log is measured.
struct NoopStateMachine;

impl StateMachine for NoopStateMachine {
    fn raft_state(&self) -> Result<Option<Bytes>, StateMachineError> {
        Ok(None)
    }

    fn apply(&self, entries: Vec<CommittedEntry>, _raft: Bytes) -> Result<Vec<Bytes>, StateMachineError> {
        Ok(entries.iter().map(|_| Bytes::new()).collect())
    }

    fn flush(&self) -> Result<(), StateMachineError> {
        Ok(())
    }

    fn snapshot(&self) -> Result<(Bytes, SnapshotChunks), StateMachineError> {
        Ok((Bytes::new(), Box::new(std::iter::empty())))
    }

    fn install(&self, _raft: Bytes, _chunks: SnapshotChunks) -> Result<(), StateMachineError> {
        Ok(())
    }
}

async fn start_leader(host: &RaftHost, address: &str) -> Replica {
    let replica = host.start(1, Arc::new(NoopStateMachine)).await.expect("a replica");
    replica.initialize(&[(1, address.to_owned())]).await.expect("a group");
    while replica.status().role != Role::Leader {
        tokio::time::sleep(Duration::from_millis(10)).await;
    }
    replica
}

fn proposals(c: &mut Criterion) {
    let folder = tempfile::tempdir().expect("a folder");
    let runtime = tokio::runtime::Builder::new_multi_thread()
        .enable_all()
        .build()
        .expect("a runtime");

    // The address is never dialed, because the group has no other member.
    let address = "127.0.0.1:9";
    let addresses = AddressBook::default();
    let timings = RaftTimings::default();
    let (host, replica) = runtime.block_on(async {
        let host = RaftHost::open(
            folder.path(),
            1,
            timings,
            addresses,
            Default::default(),
            DiskSpace::unchecked(),
        )
        .expect("a host");
        let replica = start_leader(&host, address).await;
        (host, replica)
    });

    let mut group = c.benchmark_group("proposals");
    for writers in [1usize, 16, 128] {
        group.sample_size(10).throughput(Throughput::Elements(writers as u64));
        group.bench_with_input(BenchmarkId::from_parameter(writers), &writers, |b, &writers| {
            b.iter(|| runtime.block_on(propose(replica.clone(), writers)));
        });
    }
    group.finish();
    runtime.block_on(host.shutdown());
}

async fn propose(replica: Replica, writers: usize) {
    let spawn_writer = |i: usize| {
        let replica = replica.clone();
        tokio::spawn(async move {
            replica
                .propose(Bytes::from(vec![i as u8; COMMAND_BYTES]), Deadline::after(TIMEOUT))
                .await
                .expect("committed")
        })
    };
    futures::future::join_all((0..writers).map(spawn_writer)).await;
}

criterion_group!(benches, proposals);
criterion_main!(benches);
