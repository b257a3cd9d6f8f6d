//! Connects a [`StateMachine`] to openraft: applies committed entries in chunks, and passes on snapshots.

use std::io;
use std::sync::Arc;
use std::time::Instant;

use bytes::Bytes;
use futures::{FutureExt, Stream, StreamExt};
use omma_common::ids::GroupId;
use omma_proto::internal::v1 as proto;
use openraft::storage::{EntryResponder, RaftStateMachine};
use openraft::{EntryPayload, OptionalSend, RaftSnapshotBuilder};
use prost::Message;

use super::lease::Lease;
use super::state_machine::{CommittedEntry, SnapshotChunks, StateError, StateMachine};
use super::types::{Command, Config, LogId, Snapshot, SnapshotMeta, StoredMembership};
use super::wire;
use crate::log::damage::{Damage, DamageRegistry};
use crate::metrics::{APPLIED_ENTRIES, APPLY_SECONDS, SNAPSHOTS};

/// A chunk is applied once it has this many entries or bytes, or when no more entries are ready.
const CHUNK_ENTRIES: usize = 512;
const CHUNK_BYTES: usize = 4 << 20;

/// openraft's view of a [`StateMachine`].
#[derive(Clone)]
pub(super) struct StateMachineAdapter {
    group: GroupId,
    state: Arc<dyn StateMachine>,
    damage: DamageRegistry,
    lease: Arc<Lease>,
    pub(super) applied: SnapshotMeta,
}

fn decode(raft: Bytes) -> io::Result<SnapshotMeta> {
    let applied = proto::RaftApplied::decode(raft).map_err(io::Error::other)?;
    wire::read_applied(&applied).map_err(io::Error::other)
}

fn encode(meta: &SnapshotMeta) -> Bytes {
    wire::applied(meta).encode_to_vec().into()
}

impl StateMachineAdapter {
    /// Continues from what `state` has applied.
    pub(super) async fn new(
        group: GroupId,
        state: Arc<dyn StateMachine>,
        damage: DamageRegistry,
        lease: Arc<Lease>,
    ) -> io::Result<Self> {
        let mut machine = Self {
            group,
            state,
            damage,
            lease,
            applied: SnapshotMeta::default(),
        };
        let stored = machine.run(|state| state.raft_state()).await?;
        machine.applied = stored.map(decode).transpose()?.unwrap_or_default();
        Ok(machine)
    }

    /// Runs `work` on a thread that may block, and notes damage that it finds.
    async fn run<T: Send + 'static>(
        &self,
        work: impl FnOnce(&dyn StateMachine) -> Result<T, StateError> + Send + 'static,
    ) -> io::Result<T> {
        let (group, state, damage) = (self.group, self.state.clone(), self.damage.clone());
        let note = move |error: &StateError| {
            if let StateError::Damaged { .. } = error {
                damage.record(
                    group,
                    Damage {
                        reason: error.to_string(),
                        vote_lost: false,
                    },
                );
            }
        };
        // A panic becomes an error, too, so that the replica ends.
        tokio::task::spawn_blocking(move || work(&*state).inspect_err(note))
            .await?
            .map_err(io::Error::other)
    }

    /// Applies committed entries, and answers those that were proposed here.
    async fn apply_chunk(&mut self, chunk: Vec<EntryResponder<Config>>) -> io::Result<()> {
        let mut entries = Vec::with_capacity(chunk.len());
        let mut responders = Vec::with_capacity(chunk.len());
        let mut traces = Vec::new();
        for (entry, responder) in chunk {
            self.applied.last_log_id = Some(entry.log_id);
            let command = match entry.payload {
                EntryPayload::Blank => None,
                EntryPayload::Normal(Command(bytes, trace)) => {
                    traces.extend(trace.is_recorded().then_some(trace));
                    Some(bytes)
                }
                EntryPayload::Membership(membership) => {
                    self.applied.last_membership = StoredMembership::new(Some(entry.log_id), membership);
                    None
                }
            };
            entries.push(CommittedEntry {
                index: entry.log_id.index,
                command,
            });
            responders.push(responder);
        }
        let raft = encode(&self.applied);
        let begun = Instant::now();
        let outcomes = self.run(move |state| state.apply(entries, raft)).await?;
        let done = Instant::now();
        APPLY_SECONDS.observe_duration(done - begun);
        APPLIED_ENTRIES.add(responders.len() as u64);
        traces
            .iter()
            .for_each(|trace| trace.applied(begun, done, responders.len()));
        if outcomes.len() != responders.len() {
            return Err(io::Error::other(
                "the state machine did not return one outcome per entry",
            ));
        }
        self.lease
            .record_answered(self.applied.last_log_id.map_or(0, |id| id.index));
        for (responder, outcome) in responders.into_iter().zip(outcomes) {
            if let Some(responder) = responder {
                responder.send(outcome);
            }
        }
        Ok(())
    }
}

/// Approximate size of an entry in bytes.
fn size(entry: &EntryResponder<Config>) -> usize {
    match &entry.0.payload {
        EntryPayload::Normal(command) => command.0.len(),
        _ => 0,
    }
}

impl RaftStateMachine<Config> for StateMachineAdapter {
    type SnapshotData = SnapshotChunks;
    type SnapshotBuilder = Self;

    async fn applied_state(&mut self) -> io::Result<(Option<LogId>, StoredMembership)> {
        Ok((self.applied.last_log_id, self.applied.last_membership.clone()))
    }

    async fn apply<Strm>(&mut self, mut entries: Strm) -> io::Result<()>
    where
        Strm: Stream<Item = io::Result<EntryResponder<Config>>> + Unpin + OptionalSend,
    {
        while let Some(first) = entries.next().await {
            let first = first?;
            let mut bytes = size(&first);
            let mut chunk = vec![first];
            while chunk.len() < CHUNK_ENTRIES
                && bytes < CHUNK_BYTES
                && let Some(Some(entry)) = entries.next().now_or_never()
            {
                let entry = entry?;
                bytes += size(&entry);
                chunk.push(entry);
            }
            self.apply_chunk(chunk).await?;
        }
        Ok(())
    }

    async fn get_snapshot_builder(&mut self) -> Self {
        self.clone()
    }

    async fn install_snapshot(&mut self, meta: &SnapshotMeta, chunks: SnapshotChunks) -> io::Result<()> {
        let raft = encode(meta);
        self.run(move |state| state.install(raft, chunks)).await?;
        SNAPSHOTS.inc();
        self.applied = meta.clone();
        Ok(())
    }

    /// The snapshot is exact: openraft never runs this and `apply` at the same time.
    async fn get_current_snapshot(&mut self) -> io::Result<Option<Snapshot>> {
        if self.applied.last_log_id.is_none() {
            return Ok(None);
        }
        let (raft, snapshot) = self.run(|state| state.snapshot()).await?;
        Ok(Some(Snapshot {
            meta: decode(raft)?,
            snapshot,
        }))
    }
}

/// "Builds" a snapshot. The state is persistent, so flushing what was applied until then is enough to purge log
/// entries.
impl RaftSnapshotBuilder<Config> for StateMachineAdapter {
    type SnapshotData = SnapshotChunks;

    async fn build_snapshot(&mut self) -> io::Result<Snapshot> {
        self.run(|state| state.flush()).await?;
        // openraft only needs to know that there is a snapshot. To send one, it reads the current state.
        let no_data = StateError::Transfer(io::Error::other("a local snapshot has no data"));
        Ok(Snapshot {
            meta: self.applied.clone(),
            snapshot: Box::new(std::iter::once(Err(no_data))),
        })
    }
}
