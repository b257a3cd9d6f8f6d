//! openraft's log storage for one group, backed by the write-ahead log (WAL) that all groups share.
//!
//! A change is first applied in memory and then queued for the WAL's writer thread, so appended entries are readable
//! immediately. The cache holds every entry that is not durable yet, and as many recent entries as fit. Replication and
//! the state machine therefore rarely read from disk.
//!
//! Every write reserves room in the writer's queue before it changes the in-memory state. There is no await point
//! between the change and its queueing, so memory and disk stay consistent even if the future is canceled.
//!
//! Each write operation gets a *sequence number*, by which the cache tells whether an entry is durable and may be
//! evicted. A damaged replica *erases* its log: it discards all entries, and catches up from the leader again.

use std::fmt::Debug;
use std::io;
use std::ops::{Bound, Range, RangeBounds};
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Instant;

use futures::{Stream, TryStreamExt, stream};
use omma_common::ids::GroupId;
use openraft::storage::{IOFlushed, RaftLogStorage};
use openraft::type_config::TypeConfigExt;
use openraft::{EntryPayload, LogIdOptionExt, LogState, OptionalSend, RaftLogReader};
use parking_lot::Mutex;
use prost::Message;
use tokio::sync::mpsc;

use super::log_state::GroupLogState;
use super::shared_log::SharedLog;
use crate::group::error::GroupError;
use crate::group::proposal_trace::ProposalTrace;
use crate::group::types::{Entry, LogId, TypeConfig, Vote};
use crate::group::wire;
use crate::log::Change;
use crate::log::queue::{CompletionCallback, WriteOperation, WriterRequest};
use crate::log::record::{METADATA_INDEX, RecordKind, encode_record};

/// Size limit for one group's entry cache. Entries that are not durable yet can exceed it.
const MAX_CACHED_BYTES: usize = 32 << 20;
/// Size limit for the entries of one read, which become one AppendEntries request or are applied together. A read
/// returns at least one entry, however large it is.
const MAX_READ_BYTES: usize = 1 << 20;

/// Reserved room for one request in the writer's queue.
type QueuePermit<'a> = mpsc::Permit<'a, WriterRequest>;

/// The log and the vote of one group. Clones refer to the same log.
#[derive(Clone)]
pub(in crate::group) struct LogStore {
    shared_log: Arc<SharedLog>,
    group: GroupId,
    pub(in crate::group) state: Arc<Mutex<GroupLogState>>,
    /// Sequence number of this group's latest write operation that is durable. The writer thread advances it.
    durable_sequence: Arc<AtomicU64>,
}

fn closed_error() -> io::Error {
    io::Error::other("the Raft log is closed")
}

impl LogStore {
    /// Opens the log of `group`. Performs blocking I/O.
    ///
    /// Call this only once for each group, because only clones of the result share its in-memory state.
    ///
    /// # Errors
    /// Fails if the group's log is damaged, or if the WAL is closed or unreadable.
    pub(in crate::group) fn open(shared_log: &Arc<SharedLog>, group: GroupId) -> Result<Self, GroupError> {
        let state = GroupLogState::load(shared_log, group)?;
        Ok(Self::new(shared_log, group, state))
    }

    /// Opens a damaged log. The result may only be used to call [`Self::erase`].
    ///
    /// # Errors
    /// Fails if the vote is damaged too.
    pub(in crate::group) fn open_damaged(shared_log: &Arc<SharedLog>, group: GroupId) -> Result<Self, GroupError> {
        let state = GroupLogState::load_damaged(shared_log, group)?;
        Ok(Self::new(shared_log, group, state))
    }

    fn new(shared_log: &Arc<SharedLog>, group: GroupId, state: GroupLogState) -> Self {
        Self {
            shared_log: shared_log.clone(),
            group,
            state: Arc::new(Mutex::new(state)),
            durable_sequence: Arc::default(),
        }
    }

    /// Returns the change that sets the group's metadata record of the given `kind`, or removes it if `message` is
    /// `None`. Metadata records hold the Raft state other than entries, such as the vote and the committed log ID.
    fn metadata_change(&self, kind: RecordKind, message: Option<impl Message>) -> Change {
        let record = message.map(|message| encode_record(self.group, kind, METADATA_INDEX, &message));
        Change::GroupMetadata {
            group: self.group,
            kind: kind as u8,
            value: record.unwrap_or_default(),
        }
    }

    /// Returns the change that sets or removes a metadata record that holds a log ID.
    fn log_id_change(&self, kind: RecordKind, log_id: Option<LogId>) -> Change {
        self.metadata_change(kind, log_id.map(wire::encode_log_id))
    }

    /// Returns the change that stores `entry`.
    fn entry_change(&self, entry: &Entry) -> Change {
        let index = entry.log_id.index;
        Change::Entry {
            group: self.group,
            index,
            value: encode_record(self.group, RecordKind::Entry, index, &wire::encode_entry(entry)),
        }
    }

    /// Waits for room in the writer's queue. Call this before changing the in-memory state.
    async fn reserve_queue_permit(&self) -> io::Result<QueuePermit<'_>> {
        let permit = self.shared_log.writer_queue.reserve().await;
        permit.map_err(|_| closed_error())
    }

    /// Queues `changes` as one write operation with the sequence number `sequence`. Once the operation is durable or
    /// has failed, the writer thread records the flush in the `traces` of the proposals, and completes `callback`.
    fn enqueue(
        &self,
        permit: QueuePermit<'_>,
        sequence: u64,
        changes: Vec<Change>,
        callback: IOFlushed<TypeConfig>,
        traces: Vec<ProposalTrace>,
    ) {
        let queued_at = Instant::now();
        let on_complete: CompletionCallback = Box::new(move |flush, result| {
            for trace in &traces {
                trace.record_flush(queued_at, flush);
            }
            callback.io_completed(result);
        });

        permit.send(WriterRequest::Write(WriteOperation {
            changes,
            sequence,
            durable_sequence: self.durable_sequence.clone(),
            on_complete,
        }));
    }

    /// Queues `changes` like [`Self::enqueue`], and waits until they are durable.
    async fn write_durably(&self, permit: QueuePermit<'_>, sequence: u64, changes: Vec<Change>) -> io::Result<()> {
        let (sender, receiver) = TypeConfig::oneshot::<io::Result<()>>();
        self.enqueue(permit, sequence, changes, IOFlushed::signal(sender), Vec::new());
        receiver.await.map_err(|_| closed_error())?
    }

    /// Returns whether this replica may vote for a candidate whose log ends at `candidate_last_log_id`.
    ///
    /// Raft's election restriction forbids voting for a candidate whose log is less up to date than the voter's
    /// (section 3.6.1 of Ongaro, "Consensus: Bridging Theory and Practice"). Erasing the log must not weaken that, so
    /// until this replica has caught up again, the candidate must also have reached the last ID of the erased log.
    pub(in crate::group) fn may_vote_for(&self, candidate_last_log_id: Option<LogId>) -> bool {
        let state = self.state.lock();
        let has_caught_up = state.last_log_id >= state.erased_log_id;
        has_caught_up || candidate_last_log_id >= state.erased_log_id
    }

    /// Returns whether this replica may start an election. After its log was erased, it must first catch up again.
    pub(in crate::group) fn may_vote_for_self(&self) -> bool {
        let state = self.state.lock();
        state.last_log_id >= state.erased_log_id
    }

    /// Durably removes all entries. Keeps the vote, and records the last log ID for [`Self::may_vote_for`]. The
    /// replica must not be running.
    ///
    /// # Errors
    /// Fails if the WAL is closed or cannot be written.
    pub(in crate::group) async fn erase(&self) -> io::Result<()> {
        let permit = self.reserve_queue_permit().await?;
        let (sequence, erased_log_id) = {
            let mut state = self.state.lock();
            state.cache.truncate(0);
            state.erased_log_id = state.erased_log_id.max(state.last_log_id);
            state.committed_log_id = None;
            state.persisted_committed_log_id = None;
            state.purged_log_id = None;
            state.last_log_id = None;
            state.first_index = 0;
            state.removal_count += 1;
            (state.next_sequence(), state.erased_log_id)
        };

        let changes = vec![
            self.log_id_change(RecordKind::Committed, None),
            self.log_id_change(RecordKind::Purged, None),
            self.log_id_change(RecordKind::Erased, erased_log_id),
            Change::Truncate {
                group: self.group,
                from: 0,
            },
        ];
        self.write_durably(permit, sequence, changes).await
    }

    /// Reads the entries in `range` that the log has, from disk and then from the cache, up to about
    /// [`MAX_READ_BYTES`]. Returns at least one entry if there is one.
    async fn read(&self, range: Range<u64>) -> io::Result<Vec<Entry>> {
        loop {
            let start;
            let end;
            // The entries `start..disk_end` are only on disk, and the entries `disk_end..end` are cached.
            let disk_end;
            let removal_count;
            {
                let state = self.state.lock();
                start = range.start.max(state.first_index);
                end = range.end.min(state.end_index());
                disk_end = state.cache.first_index().unwrap_or(state.end_index()).min(end);
                removal_count = state.removal_count;
                if start >= disk_end {
                    return Ok(state.cache.read(start, end, MAX_READ_BYTES));
                }
            }

            let shared_log = self.shared_log.clone();
            let group = self.group;
            let read_from_disk = move || shared_log.read_entries(group, start, disk_end, MAX_READ_BYTES);
            let disk_result = tokio::task::spawn_blocking(read_from_disk).await;

            // The lock was released during the read. If entries were removed meanwhile, the result, or its error, may
            // be stale.
            let state = self.state.lock();
            if state.removal_count != removal_count {
                continue;
            }

            let (mut entries, bytes_read) = disk_result.map_err(io::Error::other)??;
            let reached_cache = entries.len() as u64 == disk_end - start;
            if reached_cache && bytes_read < MAX_READ_BYTES {
                entries.extend(state.cache.read(disk_end, end, MAX_READ_BYTES - bytes_read));
            }
            return Ok(entries);
        }
    }
}

/// Returns the trace of an entry's command, if it is being recorded.
fn recorded_trace(entry: &Entry) -> Option<ProposalTrace> {
    match &entry.payload {
        EntryPayload::Normal(command) if command.trace.is_recorded() => Some(command.trace.clone()),
        _ => None,
    }
}

/// Converts any range of log indexes to a half-open one.
fn to_half_open(range: &impl RangeBounds<u64>) -> Range<u64> {
    let start = match range.start_bound() {
        Bound::Included(&index) => index,
        Bound::Excluded(&index) => index.saturating_add(1),
        Bound::Unbounded => 0,
    };
    let end = match range.end_bound() {
        Bound::Included(&index) => index.saturating_add(1),
        Bound::Excluded(&index) => index,
        Bound::Unbounded => u64::MAX,
    };
    start..end
}

impl RaftLogReader<TypeConfig> for LogStore {
    async fn try_get_log_entries<RB>(&mut self, range: RB) -> io::Result<Vec<Entry>>
    where
        RB: RangeBounds<u64> + Clone + Debug + OptionalSend,
    {
        self.entries_stream(range).await.try_collect().await
    }

    async fn entries_stream<RB>(&mut self, range: RB) -> impl Stream<Item = io::Result<Entry>> + OptionalSend
    where
        RB: RangeBounds<u64> + Clone + Debug + OptionalSend,
    {
        let Range { start, end } = to_half_open(&range);
        let batches = stream::try_unfold((self.clone(), start), move |(log, start)| async move {
            let entries = log.read(start..end).await?;
            let Some(last) = entries.last() else {
                return Ok::<_, io::Error>(None);
            };

            let next_start = last.log_id.index + 1;
            let batch = stream::iter(entries.into_iter().map(Ok));
            Ok(Some((batch, (log, next_start))))
        });
        Box::pin(batches.try_flatten())
    }

    async fn limited_get_log_entries(&mut self, start: u64, end: u64) -> io::Result<Vec<Entry>> {
        self.read(start..end).await
    }

    async fn read_vote(&mut self) -> io::Result<Option<Vote>> {
        Ok(self.state.lock().vote)
    }
}

impl RaftLogStorage<TypeConfig> for LogStore {
    type LogReader = Self;

    async fn get_log_state(&mut self) -> io::Result<LogState<TypeConfig>> {
        let state = self.state.lock();
        Ok(LogState {
            last_purged_log_id: state.purged_log_id,
            last_log_id: state.last_log_id,
        })
    }

    async fn get_log_reader(&mut self) -> Self {
        self.clone()
    }

    async fn save_vote(&mut self, vote: &Vote) -> io::Result<()> {
        let permit = self.reserve_queue_permit().await?;
        let sequence = self.state.lock().next_sequence();
        let changes = vec![self.metadata_change(RecordKind::Vote, Some(wire::encode_vote(*vote)))];
        self.write_durably(permit, sequence, changes).await?;

        // Publish the vote only once it is durable. Replication must not act on a vote that a crash could lose.
        self.state.lock().vote = Some(*vote);
        Ok(())
    }

    async fn save_committed(&mut self, committed_log_id: Option<LogId>) -> io::Result<()> {
        // The next append persists the value. Losing it is safe: after a restart, the replica learns it again from the
        // leader.
        self.state.lock().committed_log_id = committed_log_id;
        Ok(())
    }

    async fn read_committed(&mut self) -> io::Result<Option<LogId>> {
        Ok(self.state.lock().committed_log_id)
    }

    async fn append<I>(&mut self, entries: I, callback: IOFlushed<TypeConfig>) -> io::Result<()>
    where
        I: IntoIterator<Item = Entry> + OptionalSend,
        I::IntoIter: OptionalSend,
    {
        let entries: Vec<Entry> = entries.into_iter().collect();
        let mut changes: Vec<Change> = entries.iter().map(|entry| self.entry_change(entry)).collect();
        let traces: Vec<ProposalTrace> = entries.iter().filter_map(recorded_trace).collect();

        let permit = self.reserve_queue_permit().await?;
        let sequence = {
            let mut state = self.state.lock();
            let sequence = state.next_sequence();

            let was_empty = state.end_index() == state.first_index;
            if was_empty && let Some(first) = entries.first() {
                state.first_index = first.log_id.index;
            }
            for (entry, change) in entries.into_iter().zip(&changes) {
                state.last_log_id = Some(entry.log_id);
                state.cache.push(entry, change.encoded_len(), sequence);
            }

            if state.committed_log_id != state.persisted_committed_log_id {
                state.persisted_committed_log_id = state.committed_log_id;
                changes.push(self.log_id_change(RecordKind::Committed, state.committed_log_id));
            }

            let durable_sequence = self.durable_sequence.load(Ordering::Acquire);
            state.cache.evict(durable_sequence, MAX_CACHED_BYTES);
            sequence
        };

        self.enqueue(permit, sequence, changes, callback, traces);
        Ok(())
    }

    async fn truncate_after(&mut self, last_kept: Option<LogId>) -> io::Result<()> {
        let permit = self.reserve_queue_permit().await?;
        let (sequence, first_removed) = {
            let mut state = self.state.lock();
            let first_removed = last_kept.next_index().max(state.first_index);
            if first_removed >= state.end_index() {
                return Ok(());
            }

            state.cache.truncate(first_removed);
            state.last_log_id = last_kept.max(state.purged_log_id);
            state.removal_count += 1;
            (state.next_sequence(), first_removed)
        };

        let changes = vec![Change::Truncate {
            group: self.group,
            from: first_removed,
        }];
        self.enqueue(permit, sequence, changes, IOFlushed::noop(), Vec::new());
        Ok(())
    }

    async fn purge(&mut self, last_purged: LogId) -> io::Result<()> {
        let permit = self.reserve_queue_permit().await?;
        let sequence = {
            let mut state = self.state.lock();
            if state.purged_log_id >= Some(last_purged) {
                return Ok(());
            }

            state.cache.purge(last_purged.index);
            state.purged_log_id = Some(last_purged);
            state.first_index = last_purged.index + 1;
            state.last_log_id = state.last_log_id.max(Some(last_purged));
            state.removal_count += 1;
            state.next_sequence()
        };

        let changes = vec![
            Change::Purge {
                group: self.group,
                to: last_purged.index + 1,
            },
            self.log_id_change(RecordKind::Purged, Some(last_purged)),
        ];
        self.enqueue(permit, sequence, changes, IOFlushed::noop(), Vec::new());
        Ok(())
    }
}

#[cfg(test)]
mod tests;
