//! The store of all groups' logs. Only the log writer writes to it.

use std::io;
use std::path::Path;
use std::sync::Arc;
use std::sync::atomic::AtomicUsize;

use omma_common::error::Reason;
use omma_common::ids::GroupId;
use omma_proto::internal::v1 as proto;
use tokio::sync::mpsc;

use crate::disk_space::DiskSpace;
use crate::group::error::GroupError;
use crate::group::types::Entry;
use crate::group::wire;
use crate::log::damage::{Damage, DamageRegistry};
use crate::log::queue::{self, WriterRequest};
use crate::log::record::{RecordKind, damaged, decode_record};
use crate::log::{self, OpenedLog, Reader, SEGMENT_BYTES};

/// The store of all logs.
pub(in crate::group) struct LogDb {
    pub(in crate::group) jobs: mpsc::Sender<WriterRequest>,
    pub(in crate::group) log: Reader,
    pub(in crate::group) damage: DamageRegistry,
    /// Bytes of entries in memory, over all groups.
    pub(super) cached_bytes: Arc<AtomicUsize>,
}

impl LogDb {
    /// Opens or creates the store in `folder` and starts the writer. Blocks.
    pub(in crate::group) fn open(folder: &Path, disk_space: DiskSpace) -> Result<Arc<Self>, GroupError> {
        let OpenedLog {
            writer,
            reader: log,
            suspect_entries,
        } = log::open(folder, SEGMENT_BYTES, disk_space)?;
        let damage = DamageRegistry::default();
        for (group, index) in suspect_entries {
            // It may have been removed since.
            if let Some(record) = log.read_entry(group, index)?
                && let Err(found) = read_entry(group, index, &record)
            {
                damage.record(group, found);
            }
        }
        let (jobs, waiting) = mpsc::channel(queue::QUEUE_CAPACITY);
        let thread = std::thread::Builder::new()
            .name("raft-log".into())
            .spawn(move || queue::run(waiting, writer));
        thread.map_err(|e| GroupError::new(Reason::Internal, format!("cannot start the log's writer: {e}")))?;
        Ok(Arc::new(Self {
            jobs,
            log,
            damage,
            cached_bytes: Arc::default(),
        }))
    }

    /// Writes what waits, and closes the store. Later operations fail.
    pub(in crate::group) async fn close(&self) {
        // An error means that the writer has already ended.
        let _ = self.jobs.send(WriterRequest::Stop).await;
        self.jobs.closed().await;
    }

    /// An entry and its size in bytes. Blocks.
    pub(in crate::group) fn entry(&self, group: GroupId, index: u64) -> Result<(Entry, usize), GroupError> {
        let record = self.log.read_entry(group, index)?;
        let record = record.ok_or_else(|| damaged(group, RecordKind::Entry, index, "it is missing"))?;
        Ok((read_entry(group, index, &record)?, record.len()))
    }

    /// Notes that `error` damages the copy of `group`, if it does.
    pub(in crate::group) fn note_damage(&self, group: GroupId, error: &GroupError) {
        if let GroupError::Damaged(found) = error {
            self.damage.record(group, found.clone());
        }
    }

    /// Reads stored entries of `from..end`: up to about `budget` bytes, but at least one. Also returns their size. Blocks.
    pub(in crate::group) fn read(
        &self,
        group: GroupId,
        from: u64,
        end: u64,
        budget: usize,
    ) -> io::Result<(Vec<Entry>, usize)> {
        let (mut entries, mut bytes) = (Vec::new(), 0);
        for index in from..end {
            let entry = self
                .entry(group, index)
                .inspect_err(|error| self.note_damage(group, error));
            let (entry, length) = entry.map_err(io::Error::other)?;
            bytes += length;
            if bytes > budget && !entries.is_empty() {
                break;
            }
            entries.push(entry);
        }
        Ok((entries, bytes))
    }
}

fn read_entry(group: GroupId, index: u64, record: &[u8]) -> Result<Entry, Damage> {
    let entry: proto::RaftEntry = decode_record(group, RecordKind::Entry, index, record)?;
    let entry = wire::read_entry(entry).map_err(|e| damaged(group, RecordKind::Entry, index, e))?;
    match entry.log_id.index == index {
        true => Ok(entry),
        false => Err(damaged(
            group,
            RecordKind::Entry,
            index,
            format!("it is entry {}", entry.log_id.index),
        )),
    }
}
