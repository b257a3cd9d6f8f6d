//! The in-memory state of one group's log, and how it is loaded from the write-ahead log (WAL).

use omma_common::ids::GroupId;
use openraft::LogIdOptionExt;
use prost::Message;

use super::entry_cache::EntryCache;
use super::shared_log::SharedLog;
use crate::group::error::GroupError;
use crate::group::types::{LogId, Vote};
use crate::group::wire;
use crate::log::damage::Damage;
use crate::log::record::{METADATA_INDEX, RecordKind, damaged, decode_record};

/// The state of one group's log, including the effects of operations that are queued but not durable yet.
#[derive(Default)]
pub(in crate::group) struct GroupLogState {
    /// The replica's vote. Unlike the other fields, it changes only after the write is durable.
    pub(in crate::group) vote: Option<Vote>,
    /// Log ID of the last entry that is known to be committed.
    pub(in crate::group) committed_log_id: Option<LogId>,
    /// The value of `committed_log_id` that was last sent to the WAL.
    pub(super) persisted_committed_log_id: Option<LogId>,
    /// Log ID of the last purged entry.
    pub(in crate::group) purged_log_id: Option<LogId>,
    /// If this node has erased the group's log, for example because it was damaged, the highest log ID that the erased
    /// log had reached. The replica votes only if its own log or the candidate's has reached this log ID.
    pub(in crate::group) erased_log_id: Option<LogId>,
    /// Index of the first entry, if there is one.
    pub(in crate::group) first_index: u64,
    /// Log ID of the last entry. If there are no entries, it equals `purged_log_id`.
    pub(in crate::group) last_log_id: Option<LogId>,
    pub(super) cache: EntryCache,
    /// Sequence number of the most recently queued write operation.
    last_sequence: u64,
    /// Incremented whenever entries are removed. If it changes during a read from disk, the result may be stale.
    pub(super) removal_count: u64,
}

impl GroupLogState {
    /// Loads the state of `group`. Performs blocking I/O.
    ///
    /// # Errors
    /// Fails if the WAL is closed or unreadable, if the group's metadata or last entry is damaged, or if the first
    /// entries are missing.
    pub(in crate::group) fn load(shared_log: &SharedLog, group: GroupId) -> Result<Self, GroupError> {
        if shared_log.writer_queue.is_closed() {
            return Err(GroupError::stopped(group));
        }

        let vote = read_metadata(shared_log, group, RecordKind::Vote)?.map(wire::decode_vote);
        let committed_log_id = read_metadata(shared_log, group, RecordKind::Committed)?.map(wire::decode_log_id);
        let purged_log_id = read_metadata(shared_log, group, RecordKind::Purged)?.map(wire::decode_log_id);
        let erased_log_id = read_metadata(shared_log, group, RecordKind::Erased)?.map(wire::decode_log_id);

        let first_index = purged_log_id.next_index();
        let stored_range = shared_log.reader.index().entry_range(group);
        let last_log_id = match stored_range {
            None => purged_log_id,
            Some((first_stored_index, _)) if first_stored_index > first_index => {
                return Err(damaged(group, RecordKind::Entry, first_index, "the entry is missing").into());
            }
            Some((_, end)) => {
                let (last_entry, _) = shared_log.read_entry(group, end - 1)?;
                Some(last_entry.log_id)
            }
        };

        Ok(Self {
            vote,
            committed_log_id,
            persisted_committed_log_id: committed_log_id,
            purged_log_id,
            erased_log_id,
            first_index,
            last_log_id,
            cache: EntryCache::new(shared_log.cached_bytes.clone()),
            ..Self::default()
        })
    }

    /// Loads just enough of a damaged log to erase it: the vote, and an upper bound for the last log ID.
    ///
    /// # Errors
    /// Fails if the vote itself is damaged.
    pub(super) fn load_damaged(shared_log: &SharedLog, group: GroupId) -> Result<Self, GroupError> {
        let vote = read_metadata(shared_log, group, RecordKind::Vote)?.map(wire::decode_vote);
        let erased_log_id = read_metadata(shared_log, group, RecordKind::Erased)
            .unwrap_or_default()
            .map(wire::decode_log_id);

        // The last entry may be unreadable, so overestimate its log ID. For the term, use the vote's, because no entry
        // can have a later one. If no entries are left, the last index is unknown, so assume `u64::MAX`. In elections,
        // only a log with a later term then counts as more up to date than this one.
        let stored_range = shared_log.reader.index().entry_range(group);
        let (first_index, last_index) = match stored_range {
            Some((first, end)) => (first, end - 1),
            None => (0, u64::MAX),
        };
        let last_log_id = vote.map(|vote| LogId {
            leader_id: vote.leader_id,
            index: last_index,
        });

        Ok(Self {
            vote,
            erased_log_id,
            first_index,
            last_log_id,
            ..Self::default()
        })
    }

    /// Returns the index after the last entry.
    pub(in crate::group) fn end_index(&self) -> u64 {
        self.last_log_id.next_index().max(self.first_index)
    }

    /// Allocates the sequence number for a new write operation.
    pub(super) fn next_sequence(&mut self) -> u64 {
        self.last_sequence += 1;
        self.last_sequence
    }
}

/// Reads and decodes the group's metadata record of the given `kind`, if it has one.
fn read_metadata<M: Message + Default>(
    shared_log: &SharedLog,
    group: GroupId,
    kind: RecordKind,
) -> Result<Option<M>, Damage> {
    let index = shared_log.reader.index();
    let Some(record) = index.group_metadata(group, kind as u8) else {
        return Ok(None);
    };
    decode_record(group, kind, METADATA_INDEX, record).map(Some)
}
