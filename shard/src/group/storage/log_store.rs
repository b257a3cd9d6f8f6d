//! One group's log and vote, in the store that all groups share.
//!
//! Every change is made in memory and then queued for the writer, so appended entries can be read at once. Memory keeps all
//! entries that are not in the store's files yet, and as many recent ones as fit. So replication and applying rarely read
//! the store.

use std::fmt::Debug;
use std::io;
use std::ops::{Bound, RangeBounds};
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

use super::loaded_log::LoadedLog;
use super::log_db::LogDb;
use crate::group::error::GroupError;
use crate::group::proposal_trace::ProposalTrace;
use crate::group::types::{Config, Entry, LogId, Vote};
use crate::group::wire;
use crate::log::Change;
use crate::log::queue::{CompletionCallback, WriteOperation, WriterRequest};
use crate::log::record::{RecordKind, encode_record};

/// Most bytes of entries that a group keeps in memory, besides those that wait for the writer.
const MAX_CACHED_BYTES: usize = 32 << 20;
/// Most bytes of entries per read, for one message or one step of applying. A read returns at least one entry.
const READ_BYTES: usize = 1 << 20;

/// One group's log, for openraft to write and read. Clones share it.
#[derive(Clone)]
pub(in crate::group) struct LogStore {
    db: Arc<LogDb>,
    group: GroupId,
    pub(in crate::group) log: Arc<Mutex<LoadedLog>>,
    /// Number of the last operation that the store's files contain.
    written: Arc<AtomicU64>,
}

fn closed<E>(_: E) -> io::Error {
    io::Error::other("the Raft log is closed")
}

impl LogStore {
    /// Opens the log of `group`. Call this once per group: only clones of the result share its memory. Blocks.
    pub(in crate::group) fn open(db: &Arc<LogDb>, group: GroupId) -> Result<Self, GroupError> {
        Ok(Self::new(db, group, LoadedLog::load(db, group)?))
    }

    /// Opens what is left of a damaged log, only to erase it.
    pub(in crate::group) fn damaged_log(db: &Arc<LogDb>, group: GroupId) -> Result<Self, GroupError> {
        Ok(Self::new(db, group, LoadedLog::load_damaged(db, group)?))
    }

    fn new(db: &Arc<LogDb>, group: GroupId, log: LoadedLog) -> Self {
        Self {
            db: db.clone(),
            group,
            log: Arc::new(Mutex::new(log)),
            written: Arc::default(),
        }
    }

    /// Sets or removes a record of the group that is not an entry.
    fn metadata_change(&self, kind: RecordKind, message: Option<impl Message>) -> Change {
        let value = message.map(|message| encode_record(self.group, kind, 0, &message));
        Change::GroupMetadata {
            group: self.group,
            kind: kind as u8,
            value: value.unwrap_or_default(),
        }
    }

    /// Reserves space in the writer's queue. Callers do that first, so that memory and queue change together even if
    /// the caller is cancelled.
    async fn permit(&self) -> io::Result<mpsc::Permit<'_, WriterRequest>> {
        self.db.jobs.reserve().await.map_err(closed)
    }

    fn job(
        &self,
        number: u64,
        changes: Vec<Change>,
        callback: IOFlushed<Config>,
        traces: Vec<ProposalTrace>,
    ) -> WriterRequest {
        let queued = Instant::now();
        let done: CompletionCallback = Box::new(move |flush, result| {
            traces.iter().for_each(|trace| trace.flushed(queued, flush));
            callback.io_completed(result);
        });
        WriterRequest::Write(WriteOperation {
            changes,
            sequence: number,
            durable_sequence: self.written.clone(),
            on_complete: done,
        })
    }

    /// Queues an operation, and waits until it is on disk.
    async fn write(
        &self,
        permit: mpsc::Permit<'_, WriterRequest>,
        number: u64,
        changes: Vec<Change>,
    ) -> io::Result<()> {
        let (sender, done) = Config::oneshot::<io::Result<()>>();
        permit.send(self.job(number, changes, IOFlushed::signal(sender), Vec::new()));
        done.await.map_err(closed)?
    }

    /// Whether this replica may vote for a candidate whose last log id is `last`. With the erased log it would have refused
    /// a candidate that lacks entries of it (Ongaro, "Consensus: bridging theory and practice", 3.6.1).
    pub(in crate::group) fn may_vote_for(&self, last: Option<LogId>) -> bool {
        let log = self.log.lock();
        log.last.max(last) >= log.erased
    }

    /// Removes everything but the vote, durably. No replica may use the log meanwhile.
    pub(in crate::group) async fn erase(&self) -> io::Result<()> {
        let permit = self.permit().await?;
        let (number, erased) = {
            let mut log = self.log.lock();
            log.cache.truncate(0);
            log.erased = log.erased.max(log.last);
            (log.committed, log.committed_stored, log.purged, log.last, log.first) = (None, None, None, None, 0);
            log.removals += 1;
            (log.next_operation(), log.erased)
        };
        let metadata = [
            (RecordKind::Committed, None),
            (RecordKind::Purged, None),
            (RecordKind::Erased, erased),
        ];
        let metadata = metadata.map(|(kind, id)| self.metadata_change(kind, id.map(wire::log_id)));
        let entries = Change::Truncate {
            group: self.group,
            from: 0,
        };
        self.write(permit, number, metadata.into_iter().chain([entries]).collect())
            .await
    }

    /// Reads entries of `from..end`, beginning with the first that the log has: about `budget` bytes, but at least one.
    async fn read(&self, from: u64, end: u64, budget: usize) -> io::Result<Vec<Entry>> {
        loop {
            let (from, stored_end, end, removals) = {
                let log = self.log.lock();
                let (from, end) = (from.max(log.first), end.min(log.end()));
                let stored_end = log.cache.first().unwrap_or(log.end()).min(end);
                if from >= stored_end {
                    return Ok(log.cache.read(from, end, budget));
                }
                (from, stored_end, end, log.removals)
            };
            let (db, group) = (self.db.clone(), self.group);
            let read = tokio::task::spawn_blocking(move || db.read(group, from, stored_end, budget)).await;
            let log = self.log.lock();
            if log.removals != removals {
                continue;
            }
            let (mut entries, bytes) = read.map_err(io::Error::other)??;
            if entries.len() as u64 == stored_end - from && bytes < budget {
                entries.extend(log.cache.read(stored_end, end, budget - bytes));
            }
            return Ok(entries);
        }
    }
}

/// The trace of an entry's command, if it is recorded.
fn recorded(entry: &Entry) -> Option<ProposalTrace> {
    match &entry.payload {
        EntryPayload::Normal(command) if command.1.is_recorded() => Some(command.1.clone()),
        _ => None,
    }
}

fn bounds(range: &impl RangeBounds<u64>) -> (u64, u64) {
    let from = match range.start_bound() {
        Bound::Included(&i) => i,
        Bound::Excluded(&i) => i.saturating_add(1),
        Bound::Unbounded => 0,
    };
    let end = match range.end_bound() {
        Bound::Included(&i) => i.saturating_add(1),
        Bound::Excluded(&i) => i,
        Bound::Unbounded => u64::MAX,
    };
    (from, end)
}

impl RaftLogReader<Config> for LogStore {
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
        let (from, end) = bounds(&range);
        let log = self.clone();
        let pieces = stream::try_unfold((log, from), move |(log, from)| async move {
            let entries = log.read(from, end, READ_BYTES).await?;
            let Some(last) = entries.last() else {
                return Ok::<_, io::Error>(None);
            };
            let next = last.log_id.index + 1;
            Ok(Some((stream::iter(entries.into_iter().map(Ok)), (log, next))))
        });
        Box::pin(pieces.try_flatten())
    }

    async fn limited_get_log_entries(&mut self, start: u64, end: u64) -> io::Result<Vec<Entry>> {
        self.read(start, end, READ_BYTES).await
    }

    async fn read_vote(&mut self) -> io::Result<Option<Vote>> {
        Ok(self.log.lock().vote)
    }
}

impl RaftLogStorage<Config> for LogStore {
    type LogReader = Self;

    async fn get_log_state(&mut self) -> io::Result<LogState<Config>> {
        let log = self.log.lock();
        Ok(LogState {
            last_purged_log_id: log.purged,
            last_log_id: log.last,
        })
    }

    async fn get_log_reader(&mut self) -> Self {
        self.clone()
    }

    async fn save_vote(&mut self, vote: &Vote) -> io::Result<()> {
        let permit = self.permit().await?;
        let number = self.log.lock().next_operation();
        let changes = vec![self.metadata_change(RecordKind::Vote, Some(wire::vote(*vote)))];
        self.write(permit, number, changes).await?;
        // Set only after the write: replication must not act under a vote that a crash could lose.
        self.log.lock().vote = Some(*vote);
        Ok(())
    }

    async fn save_committed(&mut self, committed: Option<LogId>) -> io::Result<()> {
        // The next append writes it. Without it, a restarted replica only has to wait for the leader.
        self.log.lock().committed = committed;
        Ok(())
    }

    async fn read_committed(&mut self) -> io::Result<Option<LogId>> {
        Ok(self.log.lock().committed)
    }

    async fn append<I>(&mut self, entries: I, callback: IOFlushed<Config>) -> io::Result<()>
    where
        I: IntoIterator<Item = Entry> + OptionalSend,
        I::IntoIter: OptionalSend,
    {
        let entries: Vec<Entry> = entries.into_iter().collect();
        let encoded = entries.iter().map(|entry| {
            let (group, index) = (self.group, entry.log_id.index);
            Change::Entry {
                group,
                index,
                value: encode_record(group, RecordKind::Entry, index, &wire::entry(entry)),
            }
        });
        let mut changes: Vec<_> = encoded.collect();
        let traces = entries.iter().filter_map(recorded).collect();
        let permit = self.permit().await?;
        let number = {
            let mut log = self.log.lock();
            let number = log.next_operation();
            if let (Some(first), true) = (entries.first(), log.end() == log.first) {
                log.first = first.log_id.index;
            }
            for (entry, bytes) in entries.into_iter().zip(changes.iter().map(Change::encoded_len)) {
                log.last = Some(entry.log_id);
                log.cache.push(entry, bytes, number);
            }
            if log.committed != log.committed_stored {
                log.committed_stored = log.committed;
                changes.push(self.metadata_change(RecordKind::Committed, log.committed.map(wire::log_id)));
            }
            log.cache.evict(self.written.load(Ordering::Acquire), MAX_CACHED_BYTES);
            number
        };
        permit.send(self.job(number, changes, callback, traces));
        Ok(())
    }

    async fn truncate_after(&mut self, last: Option<LogId>) -> io::Result<()> {
        let permit = self.permit().await?;
        let (number, keep) = {
            let mut log = self.log.lock();
            let keep = last.next_index().max(log.first);
            if keep >= log.end() {
                return Ok(());
            }
            log.cache.truncate(keep);
            log.last = last.max(log.purged);
            log.removals += 1;
            (log.next_operation(), keep)
        };
        let changes = vec![Change::Truncate {
            group: self.group,
            from: keep,
        }];
        permit.send(self.job(number, changes, IOFlushed::noop(), Vec::new()));
        Ok(())
    }

    async fn purge(&mut self, upto: LogId) -> io::Result<()> {
        let permit = self.permit().await?;
        let number = {
            let mut log = self.log.lock();
            if log.purged >= Some(upto) {
                return Ok(());
            }
            log.cache.purge(upto.index);
            log.purged = Some(upto);
            log.first = upto.index + 1;
            log.last = log.last.max(Some(upto));
            log.removals += 1;
            log.next_operation()
        };
        let removed = Change::Purge {
            group: self.group,
            to: upto.index + 1,
        };
        let changes = vec![
            removed,
            self.metadata_change(RecordKind::Purged, Some(wire::log_id(upto))),
        ];
        permit.send(self.job(number, changes, IOFlushed::noop(), Vec::new()));
        Ok(())
    }
}

#[cfg(test)]
mod tests;
