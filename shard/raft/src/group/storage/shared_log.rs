//! The node's write-ahead log (WAL), which all its Raft groups share. Writes go through a queue to a single writer
//! thread. Reads decode and verify the stored Raft entries.

use std::io;
use std::path::Path;
use std::sync::Arc;
use std::sync::atomic::AtomicUsize;

use omma_common::error::Reason;
use omma_common::ids::GroupId;
use omma_proto_internal::v1 as proto;
use tokio::sync::mpsc;

use crate::disk_space::DiskSpace;
use crate::group::error::GroupError;
use crate::group::types::Entry;
use crate::group::wire;
use crate::log::damage::{Damage, DamageRegistry};
use crate::log::queue::{self, WriterRequest};
use crate::log::record::{RecordKind, damaged, decode_record};
use crate::log::{self, OpenedLog, Reader, SEGMENT_BYTES};

/// The WAL that holds the logs of all groups on this node.
pub(in crate::group) struct SharedLog {
    /// The queue of the writer thread, through which all writes go.
    pub(in crate::group) writer_queue: mpsc::Sender<WriterRequest>,
    pub(in crate::group) reader: Reader,
    /// Records which groups have corrupt or missing data.
    pub(in crate::group) damage: DamageRegistry,
    /// Total size of the entries in the caches of all groups.
    pub(super) cached_bytes: Arc<AtomicUsize>,
}

impl SharedLog {
    /// Opens or creates the WAL in `dir`, and starts its writer thread. Performs blocking I/O.
    ///
    /// A damaged entry affects only its own group, so it is recorded in [`Self::damage`] and does not cause an error.
    ///
    /// # Errors
    /// Fails if the WAL cannot be opened, or the thread cannot be spawned.
    pub(in crate::group) fn open(dir: &Path, disk_space: DiskSpace) -> Result<Arc<Self>, GroupError> {
        let OpenedLog {
            writer,
            reader,
            suspect_entries,
        } = log::open(dir, SEGMENT_BYTES, disk_space)?;

        let registry = DamageRegistry::default();
        for (group, index) in suspect_entries {
            // Opening the WAL found that this entry may be corrupt. That only matters if the entry is still in the log,
            // because a later write may have truncated or purged it.
            if let Some(record) = reader.read_entry(group, index)?
                && let Err(damage) = decode_entry_record(group, index, &record)
            {
                registry.record(group, damage);
            }
        }

        let (writer_queue, requests) = mpsc::channel(queue::QUEUE_CAPACITY);
        std::thread::Builder::new()
            .name("raft-log".into())
            .spawn(move || queue::run_writer_loop(requests, writer))
            .map_err(|error| {
                let message = format!("cannot start the writer thread of the Raft log: {error}");
                GroupError::new(Reason::Internal, message)
            })?;

        Ok(Arc::new(Self {
            writer_queue,
            reader,
            damage: registry,
            cached_bytes: Arc::default(),
        }))
    }

    /// Waits until the queued operations are written and the WAL is closed. Later writes fail.
    pub(in crate::group) async fn close(&self) {
        // An error only means that the writer has already stopped.
        let _ = self.writer_queue.send(WriterRequest::Stop).await;
        self.writer_queue.closed().await;
    }

    /// Reads an entry from disk, and returns it with its stored size in bytes. Performs blocking I/O.
    ///
    /// # Errors
    /// Returns [`GroupError::Damaged`] if the entry is missing or damaged, and [`GroupError::Store`] on an I/O error.
    pub(in crate::group) fn read_entry(&self, group: GroupId, index: u64) -> Result<(Entry, usize), GroupError> {
        let Some(record) = self.reader.read_entry(group, index)? else {
            return Err(damaged(group, RecordKind::Entry, index, "the entry is missing").into());
        };
        let entry = decode_entry_record(group, index, &record)?;
        Ok((entry, record.len()))
    }

    /// Marks `group` as damaged if `error` reports damage.
    pub(in crate::group) fn record_if_damage(&self, group: GroupId, error: &GroupError) {
        if let GroupError::Damaged(damage) = error {
            self.damage.record(group, damage.clone());
        }
    }

    /// Reads the entries `start..end` from disk, and stops before their size exceeds `max_bytes`. The first entry is
    /// returned regardless of its size. Performs blocking I/O.
    ///
    /// Also returns the number of bytes read, including those of a last entry that did not fit.
    ///
    /// # Errors
    /// Fails on an I/O error, or if an entry is missing or damaged. Damage is also recorded in [`Self::damage`].
    pub(in crate::group) fn read_entries(
        &self,
        group: GroupId,
        start: u64,
        end: u64,
        max_bytes: usize,
    ) -> io::Result<(Vec<Entry>, usize)> {
        let mut entries = Vec::new();
        let mut bytes_read = 0;
        for index in start..end {
            let (entry, size) = self
                .read_entry(group, index)
                .inspect_err(|error| self.record_if_damage(group, error))
                .map_err(io::Error::other)?;

            bytes_read += size;
            if bytes_read > max_bytes && !entries.is_empty() {
                break;
            }
            entries.push(entry);
        }
        Ok((entries, bytes_read))
    }
}

/// Decodes the record that is stored for the entry at `index`, and checks that it really is that entry.
fn decode_entry_record(group: GroupId, index: u64, record: &[u8]) -> Result<Entry, Damage> {
    let message: proto::RaftEntry = decode_record(group, RecordKind::Entry, index, record)?;
    let entry = wire::decode_entry(message).map_err(|error| damaged(group, RecordKind::Entry, index, error))?;

    if entry.log_id.index != index {
        let reason = format!("the record contains entry {}", entry.log_id.index);
        return Err(damaged(group, RecordKind::Entry, index, reason));
    }
    Ok(entry)
}
