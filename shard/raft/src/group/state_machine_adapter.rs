//! Adapts a blocking [`StateMachine`] to openraft's async traits. It applies committed entries in batches, and forwards
//! snapshots.

use std::io;
use std::sync::Arc;
use std::time::Instant;

use bytes::Bytes;
use futures::{FutureExt, Stream, StreamExt};
use omma_common::ids::GroupId;
use omma_proto_internal::v1 as proto;
use openraft::storage::{EntryResponder, RaftStateMachine};
use openraft::{EntryPayload, OptionalSend, RaftSnapshotBuilder};
use prost::Message;

use super::lease::Lease;
use super::snapshot::SnapshotData;
use super::types::{Command, LogId, Snapshot, SnapshotMeta, StoredMembership, TypeConfig};
use super::wire;
use crate::LogIndex;
use crate::log::damage::{Damage, DamageRegistry};
use crate::metrics::{APPLIED_ENTRIES, APPLY_SECONDS, SNAPSHOTS};
use crate::state_machine::{CommittedEntry, StateMachine, StateMachineError};

/// Maximum number of entries that are applied in one batch.
const MAX_BATCH_ENTRIES: usize = 512;
/// A batch is closed once its commands have reached this size.
const MAX_BATCH_BYTES: usize = 4 << 20;

/// Implements openraft's state machine traits for a [`StateMachine`].
#[derive(Clone)]
pub(super) struct StateMachineAdapter {
    group: GroupId,
    state_machine: Arc<dyn StateMachine>,
    /// Where corrupt data is reported, so that the node can rebuild the replica.
    damage: DamageRegistry,
    /// The leader lease, which needs the applied index to serve linearizable reads.
    lease: Arc<Lease>,
    /// The last applied log ID and membership.
    pub(super) applied_meta: SnapshotMeta,
}

/// Decodes the opaque `raft_state` that a [`StateMachine`] stores.
fn decode_raft_state(raft_state: Bytes) -> io::Result<SnapshotMeta> {
    let applied_meta = proto::RaftApplied::decode(raft_state).map_err(io::Error::other)?;
    wire::decode_applied_state(&applied_meta).map_err(io::Error::other)
}

fn encode_raft_state(applied_meta: &SnapshotMeta) -> Bytes {
    wire::encode_applied_state(applied_meta).encode_to_vec().into()
}

impl StateMachineAdapter {
    /// Creates an adapter that resumes after the last entry that `state_machine` has applied.
    ///
    /// # Errors
    /// Fails if the state machine's `raft_state` cannot be read or decoded.
    pub(super) async fn new(
        group: GroupId,
        state_machine: Arc<dyn StateMachine>,
        damage: DamageRegistry,
        lease: Arc<Lease>,
    ) -> io::Result<Self> {
        let mut adapter = Self {
            group,
            state_machine,
            damage,
            lease,
            applied_meta: SnapshotMeta::default(),
        };

        let raft_state = adapter.run_blocking(|machine| machine.raft_state()).await?;
        if let Some(raft_state) = raft_state {
            adapter.applied_meta = decode_raft_state(raft_state)?;
        }
        Ok(adapter)
    }

    /// Runs `operation` on a blocking thread, and records any damage that it reports.
    ///
    /// A panic is converted to an error, so that it stops the replica like any other failure.
    async fn run_blocking<T: Send + 'static>(
        &self,
        operation: impl FnOnce(&dyn StateMachine) -> Result<T, StateMachineError> + Send + 'static,
    ) -> io::Result<T> {
        let group = self.group;
        let state_machine = self.state_machine.clone();
        let registry = self.damage.clone();

        let task = tokio::task::spawn_blocking(move || {
            let result = operation(&*state_machine);
            if let Err(error @ StateMachineError::Damaged(_)) = &result {
                let damage = Damage {
                    reason: error.to_string(),
                    vote_lost: false,
                };
                registry.record(group, damage);
            }
            result
        });
        task.await?.map_err(io::Error::other)
    }

    /// Applies a batch of committed entries, and sends the results of those that were proposed on this replica.
    async fn apply_batch(&mut self, batch: Vec<EntryResponder<TypeConfig>>) -> io::Result<()> {
        let entry_count = batch.len();
        let mut entries = Vec::with_capacity(entry_count);
        let mut responders = Vec::with_capacity(entry_count);
        let mut traces = Vec::new();
        for (entry, responder) in batch {
            // Not necessarily the next index: a forced quorum leaves a gap.
            assert!(
                self.applied_meta
                    .last_log_id
                    .is_none_or(|applied| applied.index < entry.log_id.index),
                "entries must be applied once, in the order of the log"
            );
            self.applied_meta.last_log_id = Some(entry.log_id);
            let command = match entry.payload {
                EntryPayload::Blank => None,
                EntryPayload::Normal(Command { bytes, trace }) => {
                    if trace.is_recorded() {
                        traces.push(trace);
                    }
                    Some(bytes)
                }
                EntryPayload::Membership(membership) => {
                    self.applied_meta.last_membership = StoredMembership::new(Some(entry.log_id), membership);
                    None
                }
            };
            entries.push(CommittedEntry {
                index: LogIndex(entry.log_id.index),
                command,
            });
            responders.push(responder);
        }

        let applied_index = self.applied_meta.last_log_id.map_or(0, |id| id.index);
        self.lease.record_applying(applied_index);

        let raft_state = encode_raft_state(&self.applied_meta);
        let started_at = Instant::now();
        let results = self
            .run_blocking(move |machine| machine.apply(entries, raft_state))
            .await?;
        let finished_at = Instant::now();

        APPLY_SECONDS.observe_duration(finished_at - started_at);
        APPLIED_ENTRIES.add(entry_count as u64);
        for trace in &traces {
            trace.record_apply(started_at, finished_at, entry_count);
        }

        if results.len() != entry_count {
            return Err(io::Error::other(
                "the state machine did not return one result per entry",
            ));
        }

        // Update the lease before responding, so that the read index covers every write that a client has seen
        // acknowledged.
        self.lease.record_acknowledged(applied_index);
        for (responder, result) in responders.into_iter().zip(results) {
            if let Some(responder) = responder {
                responder.send(result);
            }
        }
        Ok(())
    }
}

/// Returns the size of an entry's command in bytes, or 0 if it has none.
fn command_len((entry, _): &EntryResponder<TypeConfig>) -> usize {
    match &entry.payload {
        EntryPayload::Normal(command) => command.bytes.len(),
        _ => 0,
    }
}

impl RaftStateMachine<TypeConfig> for StateMachineAdapter {
    type SnapshotData = SnapshotData;
    type SnapshotBuilder = Self;

    async fn applied_state(&mut self) -> io::Result<(Option<LogId>, StoredMembership)> {
        Ok((self.applied_meta.last_log_id, self.applied_meta.last_membership.clone()))
    }

    async fn apply<Strm>(&mut self, mut entries: Strm) -> io::Result<()>
    where
        Strm: Stream<Item = io::Result<EntryResponder<TypeConfig>>> + Unpin + OptionalSend,
    {
        while let Some(first_entry) = entries.next().await {
            let first_entry = first_entry?;
            let mut batch_bytes = command_len(&first_entry);
            let mut batch = vec![first_entry];

            // Add the entries that are already available, but do not wait for more.
            while batch.len() < MAX_BATCH_ENTRIES
                && batch_bytes < MAX_BATCH_BYTES
                && let Some(Some(entry)) = entries.next().now_or_never()
            {
                let entry = entry?;
                batch_bytes += command_len(&entry);
                batch.push(entry);
            }

            self.apply_batch(batch).await?;
        }
        Ok(())
    }

    async fn get_snapshot_builder(&mut self) -> Self {
        self.clone()
    }

    async fn install_snapshot(&mut self, meta: &SnapshotMeta, data: SnapshotData) -> io::Result<()> {
        let raft_state = encode_raft_state(meta);
        self.run_blocking(move |machine| machine.install_with_derived(raft_state, data.chunks, data.derived_chunks))
            .await?;

        SNAPSHOTS.inc();
        self.applied_meta = meta.clone();
        Ok(())
    }

    /// Takes a new snapshot of the current state. Its metadata matches its data exactly, because openraft never runs
    /// this concurrently with `apply`.
    async fn get_current_snapshot(&mut self) -> io::Result<Option<Snapshot>> {
        if self.applied_meta.last_log_id.is_none() {
            return Ok(None);
        }

        let take_snapshot = |machine: &dyn StateMachine| {
            let (raft_state, chunks) = machine.snapshot()?;
            let derived_chunks = machine.derived_chunks();
            Ok((raft_state, SnapshotData { chunks, derived_chunks }))
        };
        let (raft_state, data) = self.run_blocking(take_snapshot).await?;
        Ok(Some(Snapshot {
            meta: decode_raft_state(raft_state)?,
            snapshot: data,
        }))
    }
}

/// openraft builds a snapshot before it purges the log. The state machine is persistent, so flushing it serves that
/// purpose, and no data has to be copied.
impl RaftSnapshotBuilder<TypeConfig> for StateMachineAdapter {
    type SnapshotData = SnapshotData;

    async fn build_snapshot(&mut self) -> io::Result<Snapshot> {
        self.run_blocking(|machine| machine.flush()).await?;

        // openraft uses only the metadata of this snapshot. To send one to a follower, it calls `get_current_snapshot`.
        let no_data = StateMachineError::Transfer(io::Error::other("a local snapshot has no data"));
        Ok(Snapshot {
            meta: self.applied_meta.clone(),
            snapshot: SnapshotData {
                chunks: Box::new(std::iter::once(Err(no_data))),
                derived_chunks: Box::new(std::iter::empty()),
            },
        })
    }
}
