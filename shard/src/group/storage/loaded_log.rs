//! One group's log in memory, and how it is loaded.

use omma_common::ids::GroupId;
use openraft::LogIdOptionExt;
use prost::Message;

use super::entry_cache::EntryCache;
use super::log_db::LogDb;
use crate::group::error::GroupError;
use crate::group::types::{LogId, Vote};
use crate::group::wire;
use crate::log::damage::Damage;
use crate::log::record::{RecordKind, damaged, decode_record};

/// One group's log as it will be once all queued operations are done.
#[derive(Default)]
pub(in crate::group) struct LoadedLog {
    pub(in crate::group) vote: Option<Vote>,
    pub(in crate::group) committed: Option<LogId>,
    /// The value of `committed` in the store.
    pub(super) committed_stored: Option<LogId>,
    /// Id of the last purged entry.
    pub(in crate::group) purged: Option<LogId>,
    /// Id of the last entry of an earlier log that was erased here.
    pub(super) erased: Option<LogId>,
    /// Index of the first entry, if there is one.
    pub(in crate::group) first: u64,
    /// Id of the last entry, or `purged` if there is none.
    pub(in crate::group) last: Option<LogId>,
    pub(super) cache: EntryCache,
    /// Number of the last queued operation.
    last_operation: u64,
    /// How often entries were removed. If it changes while the files are read, the result may be outdated.
    pub(super) removals: u64,
}

impl LoadedLog {
    /// Loads the log of `group`. Blocks.
    pub(in crate::group) fn load(db: &LogDb, group: GroupId) -> Result<Self, GroupError> {
        if db.jobs.is_closed() {
            return Err(GroupError::stopped(group));
        }
        let vote = metadata(db, group, RecordKind::Vote)?.map(wire::read_vote);
        let committed = metadata(db, group, RecordKind::Committed)?.map(wire::read_log_id);
        let purged = metadata(db, group, RecordKind::Purged)?.map(wire::read_log_id);
        let erased = metadata(db, group, RecordKind::Erased)?.map(wire::read_log_id);
        let (first, range) = (purged.next_index(), db.log.index().entry_range(group));
        let last = match range {
            None => purged,
            Some((begin, _)) if begin > first => {
                return Err(damaged(group, RecordKind::Entry, first, "it is missing").into());
            }
            Some((_, end)) => Some(db.entry(group, end - 1)?.0.log_id),
        };
        let cache = EntryCache::new(db.cached_bytes.clone());
        Ok(Self {
            vote,
            committed,
            committed_stored: committed,
            purged,
            erased,
            first,
            last,
            cache,
            ..Self::default()
        })
    }

    /// Loads what is needed to erase a damaged log: its vote, and a last log id that is not before the real one.
    pub(super) fn load_damaged(db: &LogDb, group: GroupId) -> Result<Self, GroupError> {
        let vote = metadata(db, group, RecordKind::Vote)?.map(wire::read_vote);
        let erased = metadata(db, group, RecordKind::Erased)
            .unwrap_or_default()
            .map(wire::read_log_id);
        // No entry has a later term than the vote. Without entries the log's end is unknown: then only logs of a later
        // term count as longer.
        let (first, index) = db
            .log
            .index()
            .entry_range(group)
            .map_or((0, u64::MAX), |(first, end)| (first, end - 1));
        let last = vote.map(|vote| LogId {
            leader_id: vote.leader_id,
            index,
        });
        Ok(Self {
            vote,
            erased,
            first,
            last,
            ..Self::default()
        })
    }

    /// Index after the last entry.
    pub(in crate::group) fn end(&self) -> u64 {
        self.last.next_index().max(self.first)
    }

    pub(super) fn next_operation(&mut self) -> u64 {
        self.last_operation += 1;
        self.last_operation
    }
}

fn metadata<M: Message + Default>(db: &LogDb, group: GroupId, kind: RecordKind) -> Result<Option<M>, Damage> {
    db.log
        .index()
        .group_metadata(group, kind as u8)
        .map(|record| decode_record(group, kind, 0, record))
        .transpose()
}
