//! Opens the log: reads all segments in order, removes a torn last write, and reports damage.

use std::fs::{File, TryLockError};
use std::io;
use std::os::unix::fs::FileExt;
use std::path::Path;
use std::sync::{Arc, OnceLock};
use std::time::{Duration, Instant};

use omma_common::ids::GroupId;
use parking_lot::Mutex;

use super::change::{RecordHeader, record_headers};
use super::frame::{Frames, SECTOR, is_zero};
use super::reader::{LogContents, Reader, Shared};
use super::segment::{self, SEGMENT_HEADER_BYTES, SegmentHeader, damaged};
use super::writer::{ActiveSegment, Writer};
use crate::disk_space::DiskSpace;
use crate::store::StoreError;

/// How long to retry if the log is locked: a new child process holds the locks of this process until it runs its own
/// program.
const LOCK_TIMEOUT: Duration = Duration::from_secs(1);
const LOCK_RETRY_INTERVAL: Duration = Duration::from_millis(10);

/// An open log.
pub(crate) struct Opened {
    pub(crate) writer: Writer,
    pub(crate) reader: Reader,
    /// Entries of frames in which at least one entry is damaged.
    pub(crate) suspects: Vec<(GroupId, u64)>,
}

/// Opens or creates the log in `folder`, with segments of about `size` bytes. Only one process may have it open. Blocks.
///
/// Damage beyond single entries is reported as [`StoreError::Damaged`].
pub(crate) fn open(folder: &Path, size: usize, disk_space: DiskSpace) -> Result<Opened, StoreError> {
    let failed = |source| match StoreError::of(folder, source) {
        StoreError::Io { path, source } => StoreError::Open { path, source },
        known => known,
    };
    if !folder.exists() {
        let created = std::fs::create_dir_all(folder);
        created
            .and_then(|()| folder.parent().map_or(Ok(()), segment::sync_folder))
            .map_err(failed)?;
    }
    let lock = lock(folder).map_err(failed)?;
    let mut found = LogScan::read(folder)?;
    found.remove_old(folder).map_err(failed)?;
    let contents = Mutex::new(found.contents);
    let shared = Shared {
        folder: folder.to_owned(),
        contents,
        fatal_error: OnceLock::new(),
    };
    let reader = Reader(Arc::new(shared));
    let writer = Writer::new(reader.clone(), found.last, found.next, size, disk_space, lock).map_err(failed)?;
    Ok(Opened {
        writer,
        reader,
        suspects: found.suspects,
    })
}

fn lock(folder: &Path) -> io::Result<File> {
    let lock = File::options()
        .create(true)
        .truncate(false)
        .write(true)
        .open(folder.join("lock"))?;
    let begun = Instant::now();
    loop {
        match lock.try_lock() {
            Ok(()) => return Ok(lock),
            Err(TryLockError::WouldBlock) if begun.elapsed() < LOCK_TIMEOUT => std::thread::sleep(LOCK_RETRY_INTERVAL),
            Err(error) => return Err(error.into()),
        }
    }
}

/// What the segments contain.
#[derive(Default)]
struct LogScan {
    contents: LogContents,
    suspects: Vec<(GroupId, u64)>,
    /// The newest segment; `None` in a new folder.
    last: Option<ActiveSegment>,
    /// Number of the next frame.
    next: u64,
}

impl LogScan {
    fn read(folder: &Path) -> Result<Self, StoreError> {
        let numbers = segment::numbers(folder).map_err(|e| StoreError::of(folder, e))?;
        // Segments before a gap are no longer needed. They are deleted from the first on, but a power failure can bring some
        // back.
        let consecutive = numbers
            .windows(2)
            .rev()
            .take_while(|pair| pair[0] + 1 == pair[1])
            .count();
        let numbers = &numbers[numbers.len().saturating_sub(consecutive + 1)..];
        let mut found = Self::default();
        for (nth, number) in numbers.iter().enumerate() {
            found.read_segment(folder, *number, nth + 1 == numbers.len())?;
        }
        match numbers.first() {
            Some(first) if found.contents.index.oldest < *first => Err(damaged(
                &segment::path(folder, found.contents.index.oldest),
                "it is missing",
            )),
            _ => Ok(found),
        }
    }

    fn read_segment(&mut self, folder: &Path, number: u32, is_last: bool) -> Result<(), StoreError> {
        let path = segment::path(folder, number);
        let failed = |source| StoreError::of(&path, source);
        let file = File::options().read(true).write(true).open(&path).map_err(failed)?;
        let bytes = std::fs::read(&path).map_err(failed)?;
        let start = SegmentHeader::read(&path, &bytes)?;
        if bytes.len() < start.size as usize {
            return Err(damaged(&path, "it is truncated"));
        }
        if self.last.is_some() && start.first != self.next {
            return Err(damaged(
                &path,
                format!("it begins with frame {}, not {}", start.first, self.next),
            ));
        }
        let until = if is_last {
            None
        } else {
            Self::first_frame_after(folder, number)?
        };
        let mut frames = Frames::new(&bytes, SEGMENT_HEADER_BYTES, start.salt, start.first, until);
        while let Some(frame) = frames.next() {
            let at = frames.at;
            let frame = frame.map_err(|reason| damaged(&path, format!("{reason}, at {at}")))?;
            let applied = self.contents.index.apply(number, &frame);
            applied.ok_or_else(|| damaged(&path, format!("the frame before {at} is invalid")))?;
            for record_header in record_headers(frame.record_headers).flatten().filter(|_| !frame.intact) {
                if let RecordHeader::Entry { group, index, .. } = record_header {
                    self.suspects.push((group, index));
                }
            }
        }
        if frames.number == start.first {
            return Err(damaged(&path, "its first frame is missing"));
        }
        if is_last {
            remove_torn_write(&file, &bytes, frames.at).map_err(failed)?;
        }
        let (at, file) = (frames.at, Arc::new(file));
        self.contents.segments.insert(number, file.clone());
        self.next = frames.number;
        self.last = Some(ActiveSegment {
            number,
            file,
            salt: start.salt,
            at,
            prepared: start.size,
        });
        Ok(())
    }

    /// Number of the first frame in the segment after `number`.
    fn first_frame_after(folder: &Path, number: u32) -> Result<Option<u64>, StoreError> {
        let path = segment::path(folder, number + 1);
        let mut bytes = [0; SEGMENT_HEADER_BYTES];
        let read = File::open(&path).and_then(|file| file.read_exact_at(&mut bytes, 0));
        read.map_err(|e| StoreError::of(&path, e))?;
        // If the segment is damaged, that is reported when it is read.
        Ok(SegmentHeader::read(&path, &bytes).ok().map(|start| start.first))
    }

    /// Deletes segments that are no longer needed.
    fn remove_old(&mut self, folder: &Path) -> io::Result<()> {
        let oldest = self.contents.index.oldest;
        self.contents.segments.retain(|number, _| *number >= oldest);
        for number in segment::numbers(folder)?.into_iter().filter(|number| *number < oldest) {
            std::fs::remove_file(segment::path(folder, number))?;
        }
        Ok(())
    }
}

/// Overwrites what was written after `end` with zeros, and syncs what is before: the last write may not be on disk yet.
fn remove_torn_write(file: &File, segment: &[u8], end: usize) -> io::Result<()> {
    let rest = segment.get(end..).unwrap_or_default();
    if let Some(last) = rest.chunks(SECTOR).rposition(|sector| !is_zero(sector)) {
        tracing::info!("removing the last write from the Raft log: it was not finished");
        file.write_all_at(&vec![0; ((last + 1) * SECTOR).min(rest.len())], end as u64)?;
    }
    file.sync_all()
}
