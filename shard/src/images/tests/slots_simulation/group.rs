//! A group of the simulation.

use bytes::Bytes;
use omma_proto::internal::v1::ImageOutcome;

use crate::group::state_machine::{CommittedEntry, SnapshotChunks, StateMachine};
use crate::images::apply::command::decode_outcome;
use crate::images::tests::simulation::Replica;

/// One group: its log, its replicas, and which of them leads.
pub(super) struct Group {
    pub(super) log: Vec<Bytes>,
    pub(super) replicas: Vec<Option<Replica>>,
    pub(super) leader: usize,
    /// A snapshot on its way to the follower.
    pub(super) transfer: Option<(Bytes, u64, SnapshotChunks, Vec<Bytes>)>,
}

impl Group {
    pub(super) fn replica(&self, i: usize) -> &Replica {
        self.replicas[i].as_ref().unwrap()
    }

    pub(super) fn leader(&self) -> &Replica {
        self.replica(self.leader)
    }

    /// Applies entries and returns the outcome of the last one.
    pub(super) fn apply(&self, i: usize, most: usize) -> Option<Bytes> {
        let replica = self.replica(i);
        let after = replica.applied();
        let commands = self.log.iter().skip(after as usize).take(most);
        let entries: Vec<_> = (after + 1..)
            .zip(commands)
            .map(|(index, c)| CommittedEntry {
                index,
                command: Some(c.clone()),
            })
            .collect();
        let last = entries.last()?.index;
        replica
            .state
            .apply(entries, Bytes::from(last.to_be_bytes().to_vec()))
            .unwrap()
            .pop()
    }

    pub(super) fn propose(&mut self, command: Bytes) -> ImageOutcome {
        self.log.push(command);
        decode_outcome(&self.apply(self.leader, usize::MAX).unwrap())
    }

    pub(super) fn snapshot_step(&mut self) {
        let other = 1 - self.leader;
        match self.transfer.take() {
            None if self.replica(other).applied() < self.leader().applied() => {
                let (raft, chunks) = self.leader().state.snapshot().unwrap();
                self.transfer = Some((raft, self.leader().applied(), chunks, Vec::new()));
            }
            None => {}
            Some((raft, at, mut chunks, mut read)) => match chunks.next() {
                Some(chunk) => {
                    read.push(chunk.unwrap());
                    self.transfer = Some((raft, at, chunks, read));
                }
                None if at > self.replica(other).applied() => {
                    self.replica(other)
                        .state
                        .install(raft, Box::new(read.into_iter().map(Ok)))
                        .unwrap();
                }
                None => {}
            },
        }
    }
}
