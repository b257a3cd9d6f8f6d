//! The WAL's writer thread and its queue.
//!
//! The thread implements group commit: it takes the queued operations of all Raft groups, writes them as one frame with
//! one fsync, and then runs their callbacks. Between batches it compacts the WAL.
//!
//! A *frame* is one atomic write to the WAL.

use std::io;
use std::path::PathBuf;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Instant;

use tokio::sync::{mpsc, oneshot};

use crate::log::{Change, Writer};
use crate::metrics::{FSYNC_ENTRIES, FSYNC_SECONDS};
use crate::store::StoreError;

/// Maximum number of queued requests. A full queue applies backpressure: senders wait until it has room.
pub(crate) const QUEUE_CAPACITY: usize = 4096;
/// Maximum number of operations in a batch.
const MAX_BATCH_OPERATIONS: usize = 4096;
/// A batch is closed once it has reached this size. Its last operation may take it over the limit.
const MAX_BATCH_BYTES: usize = 4 << 20;

/// An atomic write to one group's log.
pub(crate) struct WriteOperation {
    pub(crate) changes: Vec<Change>,
    /// Position of this operation among the operations of its group.
    pub(crate) sequence: u64,
    /// The group's highest `sequence` that is on disk. The writer raises it before it calls `on_complete`.
    pub(crate) durable_sequence: Arc<AtomicU64>,
    pub(crate) on_complete: CompletionCallback,
}

/// A callback that runs on the writer thread once an operation is durable or has failed.
pub(crate) type CompletionCallback = Box<dyn FnOnce(FlushStats, io::Result<()>) + Send>;

/// Timing and size of one group commit: the write of a batch and its fsync.
#[derive(Debug, Clone, Copy)]
pub(crate) struct FlushStats {
    pub(crate) started_at: Instant,
    pub(crate) finished_at: Instant,
    /// Number of log entries in the batch, across all groups.
    pub(crate) entry_count: usize,
}

/// A request to the writer thread.
pub(crate) enum WriterRequest {
    Write(WriteOperation),
    /// Runs [`Writer::replace_all_segments`] after the operations that were queued earlier, and sends its result.
    ReplaceSegments(oneshot::Sender<Result<Vec<PathBuf>, StoreError>>),
    /// Stops the thread after it has written the operations that were queued earlier.
    Stop,
}

/// The main loop of the writer thread. Returns after [`WriterRequest::Stop`], or once all senders are dropped.
///
/// The order of the parameters matters. They are dropped in reverse, so by the time a sender sees the queue close,
/// `writer` has released the WAL's directory lock.
pub(crate) fn run_writer_loop(mut queue: mpsc::Receiver<WriterRequest>, mut writer: Writer) {
    while let Some(first_request) = queue.blocking_recv() {
        let mut batch = Vec::new();
        let other_request = fill_batch(first_request, &mut queue, &mut batch);

        let is_idle = || other_request.is_none() && queue.is_empty();
        if commit_batch(&mut writer, batch)
            && let Err(error) = writer.compact(is_idle)
        {
            tracing::error!(%error, "cannot compact the Raft log; it accepts no more writes");
        }

        match other_request {
            Some(WriterRequest::Stop) => return,
            // The sender may have stopped waiting for the result.
            Some(WriterRequest::ReplaceSegments(result)) => drop(result.send(writer.replace_all_segments())),
            Some(WriterRequest::Write(_)) | None => {}
        }
    }
}

/// Writes `batch` as one frame, and runs the callback of each operation.
///
/// Returns whether the write succeeded. After a failure, the WAL rejects all later writes.
fn commit_batch(writer: &mut Writer, mut batch: Vec<WriteOperation>) -> bool {
    let mut changes = Vec::new();
    for operation in &mut batch {
        changes.append(&mut operation.changes);
    }
    let entry_count = changes
        .iter()
        .filter(|change| matches!(change, Change::Entry { .. }))
        .count();

    let started_at = Instant::now();
    let result = writer.write(&changes).map_err(|error| error.to_string());
    let stats = FlushStats {
        started_at,
        finished_at: Instant::now(),
        entry_count,
    };

    if let Err(reason) = &result {
        tracing::error!(reason, "cannot write the Raft log");
    } else {
        FSYNC_SECONDS.observe_duration(stats.finished_at - started_at);
        FSYNC_ENTRIES.observe(entry_count as f64);
    }

    for operation in batch {
        if result.is_ok() {
            operation
                .durable_sequence
                .fetch_max(operation.sequence, Ordering::Release);
        }
        (operation.on_complete)(stats, result.clone().map_err(io::Error::other));
    }
    result.is_ok()
}

/// Adds `first_request` and the requests queued behind it to `batch`, until the queue is empty or the batch is full.
///
/// A request that is not a write also ends the batch, and is returned.
fn fill_batch(
    first_request: WriterRequest,
    queue: &mut mpsc::Receiver<WriterRequest>,
    batch: &mut Vec<WriteOperation>,
) -> Option<WriterRequest> {
    let mut batch_bytes = 0;
    let mut next_request = Some(first_request);
    while let Some(request) = next_request {
        let WriterRequest::Write(operation) = request else {
            return Some(request);
        };
        batch_bytes += operation.changes.iter().map(Change::encoded_len).sum::<usize>();
        batch.push(operation);

        if batch_bytes >= MAX_BATCH_BYTES || batch.len() >= MAX_BATCH_OPERATIONS {
            break;
        }
        next_request = queue.try_recv().ok();
    }
    None
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::disk_space::DiskSpace;
    use crate::log::{self, OpenedLog, SEGMENT_BYTES};

    #[test]
    fn queued_operations_share_one_fsync() {
        let (sender, mut queue) = mpsc::channel(QUEUE_CAPACITY);
        for group in 1..=3 {
            for index in 1..=100 {
                let operation = WriteOperation {
                    changes: vec![Change::Entry {
                        group,
                        index,
                        value: vec![7; 2500],
                    }],
                    sequence: 0,
                    durable_sequence: Arc::default(),
                    on_complete: Box::new(|_, _| ()),
                };
                assert!(sender.try_send(WriterRequest::Write(operation)).is_ok());
            }
        }
        assert!(sender.try_send(WriterRequest::Stop).is_ok());

        let first_request = queue.blocking_recv().unwrap();
        let mut batch = Vec::new();
        let other_request = fill_batch(first_request, &mut queue, &mut batch);
        let stopping = matches!(other_request, Some(WriterRequest::Stop));
        assert!(stopping, "all operations before the stop request form one batch");
        assert_eq!(batch.len(), 300);

        let dir = tempfile::tempdir().unwrap();
        let OpenedLog { mut writer, reader, .. } =
            log::open(dir.path(), SEGMENT_BYTES, DiskSpace::unchecked()).unwrap();
        commit_batch(&mut writer, batch);
        for group in 1..=3 {
            for index in 1..=100 {
                assert!(reader.read_entry(group, index).unwrap().is_some());
            }
        }
    }
}
