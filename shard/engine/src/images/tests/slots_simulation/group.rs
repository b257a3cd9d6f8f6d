//! A simulated Raft group with two replicas.

use bytes::Bytes;
use omma_proto_internal::v1::ImageOutcome;
use omma_raft::LogIndex;
use omma_raft::state_machine::{CommittedEntry, SnapshotChunks, StateMachine};

use crate::images::apply::command::decode_outcome;
use crate::images::tests::simulation::Replica;

/// A group's log, its replicas, and the position of its leader among them.
pub(super) struct Group {
    pub(super) log: Vec<Bytes>,
    /// A replica is `None` only while it is restarted.
    pub(super) replicas: Vec<Option<Replica>>,
    pub(super) leader: usize,
    pub(super) transfer: Option<Transfer>,
}

/// A snapshot that is being sent to the follower.
pub(super) struct Transfer {
    raft: Bytes,
    /// The applied index of the snapshot.
    applied: u64,
    /// The chunks that have not been read yet.
    chunks: SnapshotChunks,
    received: Vec<Bytes>,
}

impl Group {
    pub(super) fn replica(&self, i: usize) -> &Replica {
        self.replicas[i].as_ref().unwrap()
    }

    pub(super) fn leader(&self) -> &Replica {
        self.replica(self.leader)
    }

    /// Applies up to `limit` pending entries to replica `i`, and returns the outcome of the last one.
    pub(super) fn apply(&self, i: usize, limit: usize) -> Option<Bytes> {
        let replica = self.replica(i);
        let after = replica.applied();
        let commands = self.log.iter().skip(after as usize).take(limit);
        let entries: Vec<_> = (after + 1..)
            .zip(commands)
            .map(|(index, command)| CommittedEntry {
                index: LogIndex(index),
                command: Some(command.clone()),
            })
            .collect();
        let last = entries.last()?.index.0;
        replica
            .state
            .apply(entries, Bytes::from(last.to_be_bytes().to_vec()))
            .unwrap()
            .pop()
    }

    /// Appends a command to the log, applies it on the leader, and returns its outcome.
    pub(super) fn propose(&mut self, command: Bytes) -> ImageOutcome {
        self.log.push(command);
        decode_outcome(&self.apply(self.leader, usize::MAX).unwrap())
    }

    /// Starts a snapshot transfer to a lagging follower, reads its next chunk, or installs it after the last chunk.
    pub(super) fn snapshot_step(&mut self) {
        let follower = 1 - self.leader;
        let Some(mut transfer) = self.transfer.take() else {
            if self.replica(follower).applied() < self.leader().applied() {
                let (raft, chunks) = self.leader().state.snapshot().unwrap();
                self.transfer = Some(Transfer {
                    raft,
                    applied: self.leader().applied(),
                    chunks,
                    received: Vec::new(),
                });
            }
            return;
        };

        if let Some(chunk) = transfer.chunks.next() {
            transfer.received.push(chunk.unwrap());
            self.transfer = Some(transfer);
        } else if transfer.applied > self.replica(follower).applied() {
            let chunks = Box::new(transfer.received.into_iter().map(Ok));
            self.replica(follower).state.install(transfer.raft, chunks).unwrap();
        }
    }
}
