//! The thread that writes the logs of all groups. It writes all waiting operations at once, so that they share one fsync.

use std::io;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Instant;

use tokio::sync::mpsc;

use crate::log::{Change, Writer};
use crate::metrics::{FSYNC_ENTRIES, FSYNC_SECONDS};

/// Operations that may wait for the writer. When the queue is full, appending waits.
pub(crate) const QUEUE_LENGTH: usize = 4096;
/// A batch ends at this many operations or bytes.
const BATCH_OPS: usize = 4096;
const BATCH_BYTES: usize = 4 << 20;

/// One change of one group's log.
pub(crate) struct WriteOperation {
    pub(crate) changes: Vec<Change>,
    /// Raised to the number once the log's files contain the change.
    pub(crate) written: (Arc<AtomicU64>, u64),
    pub(crate) done: OnDone,
}

/// Is called on the writer's thread once an operation is on disk, or has failed.
pub(crate) type OnDone = Box<dyn FnOnce(Flushed, io::Result<()>) + Send>;

/// One flush of the log.
#[derive(Debug, Clone, Copy)]
pub(crate) struct Flushed {
    pub(crate) begun: Instant,
    pub(crate) done: Instant,
    /// Entries that the flush made durable.
    pub(crate) entries: usize,
}

/// A job for the writer.
pub(crate) enum Job {
    Write(WriteOperation),
    /// Write what waits, and end the thread.
    Stop,
}

/// Runs until it is stopped or the last sender is gone. The last parameter is dropped first, so the log is closed once
/// the queue is.
pub(crate) fn run(mut queue: mpsc::Receiver<Job>, mut log: Writer) {
    let (mut ops, mut stopping) = (Vec::new(), false);
    while !stopping && let Some(job) = queue.blocking_recv() {
        stopping = fill_batch(job, &mut queue, &mut ops);
        if write(&mut log, std::mem::take(&mut ops))
            && let Err(error) = log.compact(|| !stopping && queue.is_empty())
        {
            tracing::error!(%error, "the Raft log cannot be written any more");
        }
    }
}

/// Writes all operations at once and reports them done. Returns false after a failure; then the log accepts nothing more.
fn write(log: &mut Writer, mut ops: Vec<WriteOperation>) -> bool {
    let changes: Vec<Change> = ops.iter_mut().flat_map(|op| std::mem::take(&mut op.changes)).collect();
    let entries = changes
        .iter()
        .filter(|change| matches!(change, Change::Entry { .. }))
        .count();
    let begun = Instant::now();
    let failure = log.write(&changes).err().map(|error| error.to_string());
    let flush = Flushed {
        begun,
        done: Instant::now(),
        entries,
    };
    if let Some(reason) = &failure {
        tracing::error!(reason, "the Raft log cannot be written");
    } else {
        FSYNC_SECONDS.observe_duration(flush.done - begun);
        FSYNC_ENTRIES.observe(entries as f64);
    }
    for op in ops {
        if failure.is_none() {
            op.written.0.fetch_max(op.written.1, Ordering::Release);
        }
        (op.done)(
            flush,
            failure.clone().map_or(Ok(()), |reason| Err(io::Error::other(reason))),
        );
    }
    failure.is_none()
}

/// Collects `first` and the operations behind it, up to a batch's limits. Returns whether to stop afterwards.
fn fill_batch(first: Job, queue: &mut mpsc::Receiver<Job>, ops: &mut Vec<WriteOperation>) -> bool {
    let mut bytes = 0;
    let mut next = Some(first);
    loop {
        match next {
            None => return false,
            Some(Job::Stop) => return true,
            Some(Job::Write(op)) => {
                bytes += op.changes.iter().map(Change::bytes).sum::<usize>();
                ops.push(op);
            }
        }
        if bytes >= BATCH_BYTES || ops.len() >= BATCH_OPS {
            return false;
        }
        next = queue.try_recv().ok();
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::disk_space::DiskSpace;
    use crate::log::{self, Opened, SEGMENT_BYTES};

    #[test]
    fn operations_that_wait_share_one_fsync() {
        let (jobs, mut queue) = mpsc::channel(QUEUE_LENGTH);
        for (group, index) in (1..=3).flat_map(|group| (1..=100).map(move |index| (group, index))) {
            let operation = WriteOperation {
                changes: vec![Change::Entry {
                    group,
                    index,
                    value: vec![7; 2500],
                }],
                written: Default::default(),
                done: Box::new(|_, _| ()),
            };
            assert!(jobs.try_send(Job::Write(operation)).is_ok());
        }
        assert!(jobs.try_send(Job::Stop).is_ok());
        let (first, mut ops) = (queue.blocking_recv().unwrap(), Vec::new());
        assert!(
            fill_batch(first, &mut queue, &mut ops),
            "everything before the end is one batch"
        );
        assert_eq!(ops.len(), 300);
        let folder = tempfile::tempdir().unwrap();
        let Opened { mut writer, reader, .. } =
            log::open(folder.path(), SEGMENT_BYTES, DiskSpace::unchecked()).unwrap();
        write(&mut writer, ops);
        let is_written = |group, index| reader.entry(group, index).unwrap().is_some();
        assert!((1..=3).all(|group| (1..=100).all(|index| is_written(group, index))));
    }
}
