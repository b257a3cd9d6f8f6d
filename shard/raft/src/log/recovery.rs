//! Opens the WAL: replays all segments in order to rebuild the index, discards a torn write at the end, and reports
//! damage. A segment is one file of the WAL. It consists of *frames*, each of which is one atomic write.

use std::fs::{File, TryLockError};
use std::io;
use std::os::unix::fs::{FileExt, MetadataExt};
use std::path::Path;
use std::sync::{Arc, OnceLock};
use std::time::{Duration, Instant};

use omma_common::ids::GroupId;
use parking_lot::Mutex;

use super::change::{RecordHeader, decode_record_headers};
use super::frame::{Frame, FrameReader, SECTOR_BYTES, is_all_zeros};
use super::newest;
use super::reader::{LogContents, Reader, SharedState};
use super::segment::{self, SEGMENT_HEADER_BYTES, SegmentHeader, damaged};
use super::writer::{ActiveSegment, Writer};
use crate::disk_space::DiskSpace;
use crate::store::StoreError;

/// How long to retry while the WAL's directory is locked. A lock can briefly outlive the WAL that took it, because a
/// forked child process shares its parent's file locks until it calls `exec`.
const LOCK_TIMEOUT: Duration = Duration::from_secs(1);
const LOCK_RETRY_INTERVAL: Duration = Duration::from_millis(10);

/// The result of [`open`].
pub(crate) struct OpenedLog {
    pub(crate) writer: Writer,
    pub(crate) reader: Reader,
    /// Group and index of each entry that may be damaged. All entries of a frame share one checksum, so the caller must
    /// check these records individually to find the damaged ones.
    pub(crate) suspect_entries: Vec<(GroupId, u64)>,
}

/// Opens or creates the WAL in `dir`, with segments of about `segment_bytes`. Performs blocking I/O.
///
/// # Errors
/// Returns [`StoreError::Open`] if another process has the WAL open, and [`StoreError::Damaged`] if the damage affects
/// more than the contents of entries; damaged entries are listed in [`OpenedLog::suspect_entries`] instead. Also fails
/// on I/O errors.
pub(crate) fn open(dir: &Path, segment_bytes: usize, disk_space: DiskSpace) -> Result<OpenedLog, StoreError> {
    let open_error = |source| match StoreError::from_io(dir, source) {
        StoreError::Io { path, source } => StoreError::Open { path, source },
        other => other,
    };

    if !dir.exists() {
        create_dir(dir).map_err(open_error)?;
    }
    let lock_file = lock_dir(dir).map_err(open_error)?;

    let mut replay = Replay::run(dir)?;
    replay.delete_obsolete_segments(dir).map_err(open_error)?;

    let reader = Reader(Arc::new(SharedState {
        dir: dir.to_owned(),
        contents: Mutex::new(replay.contents),
        fatal_error: OnceLock::new(),
    }));
    let writer = Writer::new(
        reader.clone(),
        replay.last_segment,
        replay.next_frame,
        segment_bytes,
        disk_space,
        lock_file,
    )
    .map_err(open_error)?;

    Ok(OpenedLog {
        writer,
        reader,
        suspect_entries: replay.suspect_entries,
    })
}

/// Creates `dir` and fsyncs its parent.
fn create_dir(dir: &Path) -> io::Result<()> {
    std::fs::create_dir_all(dir)?;
    dir.parent().map_or(Ok(()), segment::sync_dir)
}

/// Takes an exclusive lock on `dir`, which is held until the returned file is closed.
fn lock_dir(dir: &Path) -> io::Result<File> {
    let lock_file = File::options()
        .create(true)
        .truncate(false)
        .write(true)
        .open(dir.join("lock"))?;

    let started_at = Instant::now();
    loop {
        match lock_file.try_lock() {
            Ok(()) => return Ok(lock_file),
            Err(TryLockError::WouldBlock) if started_at.elapsed() < LOCK_TIMEOUT => {
                std::thread::sleep(LOCK_RETRY_INTERVAL);
            }
            Err(error) => return Err(error.into()),
        }
    }
}

/// The state that is rebuilt by replaying the segments.
#[derive(Default)]
struct Replay {
    contents: LogContents,
    suspect_entries: Vec<(GroupId, u64)>,
    /// The segment that was replayed last, or `None` if the WAL is new.
    last_segment: Option<ActiveSegment>,
    /// Sequence number of the next frame.
    next_frame: u64,
}

impl Replay {
    /// Replays the segments in `dir`.
    fn run(dir: &Path) -> Result<Self, StoreError> {
        let all_segments = segment::list(dir).map_err(|error| StoreError::from_io(dir, error))?;

        if let Some(newest) = newest::read(dir)
            && all_segments.last() < Some(&newest)
        {
            return Err(damaged(&segment::path(dir, newest), "the segment is missing"));
        }

        // Replay only the last run of consecutively numbered segments. A power failure can undo the deletion of any
        // obsolete segment, which then reappears, separated from the needed segments by a gap in the numbering.
        let consecutive_pairs = all_segments
            .windows(2)
            .rev()
            .take_while(|pair| pair[0] + 1 == pair[1])
            .count();
        let segments = &all_segments[all_segments.len().saturating_sub(consecutive_pairs + 1)..];

        let mut replay = Self::default();
        for (position, number) in segments.iter().enumerate() {
            let is_last = position + 1 == segments.len();
            replay.replay_segment(dir, *number, is_last)?;
        }

        // The WAL itself records which segments it still needs, so a lost segment is not mistaken for a deleted one.
        let oldest_needed = replay.contents.index.oldest_segment;
        if segments.first().is_some_and(|first| oldest_needed < *first) {
            return Err(damaged(&segment::path(dir, oldest_needed), "the segment is missing"));
        }
        Ok(replay)
    }

    /// Applies all frames of segment `number` to the index. If it is the last segment, also discards a torn write.
    fn replay_segment(&mut self, dir: &Path, number: u32, is_last: bool) -> Result<(), StoreError> {
        let path = segment::path(dir, number);
        let io_error = |source| StoreError::from_io(&path, source);
        let file = File::options().read(true).write(true).open(&path).map_err(io_error)?;
        let bytes = std::fs::read(&path).map_err(io_error)?;

        let header = SegmentHeader::decode(&path, &bytes)?;
        if bytes.len() < header.initial_size as usize {
            return Err(damaged(&path, "the segment is truncated"));
        }
        if self.last_segment.is_some() && header.first_frame != self.next_frame {
            let reason = format!(
                "the segment starts with frame {}, expected frame {}",
                header.first_frame, self.next_frame
            );
            return Err(damaged(&path, reason));
        }

        let end_frame = if is_last {
            None
        } else {
            Self::first_frame_of_next_segment(dir, number)?
        };
        let mut frames = FrameReader::new(&bytes, SEGMENT_HEADER_BYTES, header.salt, header.first_frame, end_frame);
        while let Some(frame) = frames.next() {
            let offset = frames.offset;
            let frame = frame.map_err(|reason| damaged(&path, format!("{reason} at offset {offset}")))?;
            if self.contents.index.apply(number, &frame).is_none() {
                return Err(damaged(&path, format!("the frame before offset {offset} is invalid")));
            }
            if !frame.entries_intact {
                self.mark_entries_suspect(&frame);
            }
        }
        // A segment file gets its name only after its first frame is durable, so a segment without frames is damaged.
        if frames.next_frame == header.first_frame {
            return Err(damaged(&path, "the first frame of the segment is missing"));
        }

        if is_last {
            discard_torn_write(&file, &bytes, frames.offset).map_err(io_error)?;
        }

        // `stat` counts blocks of 512 bytes on every file system.
        let allocated_bytes = 512 * file.metadata().map_err(io_error)?.blocks();
        let is_sparse = allocated_bytes < u64::from(header.initial_size);

        let file = Arc::new(file);
        self.contents.segments.insert(number, file.clone());
        self.next_frame = frames.next_frame;
        self.last_segment = Some(ActiveSegment {
            number,
            file,
            salt: header.salt,
            write_offset: frames.offset,
            is_preallocated: header.initial_size > 0 && !is_sparse,
            appended_frames: 0,
        });
        Ok(())
    }

    fn mark_entries_suspect(&mut self, frame: &Frame<'_>) {
        for record_header in decode_record_headers(frame.record_headers).flatten() {
            if let RecordHeader::Entry { group, index, .. } = record_header {
                self.suspect_entries.push((group, index));
            }
        }
    }

    /// Returns the sequence number of the first frame in segment `number + 1`, or `None` if that segment's header is
    /// invalid. An invalid header is reported later, when its own segment is replayed.
    fn first_frame_of_next_segment(dir: &Path, number: u32) -> Result<Option<u64>, StoreError> {
        let path = segment::path(dir, number + 1);
        let mut bytes = [0; SEGMENT_HEADER_BYTES];
        File::open(&path)
            .and_then(|file| file.read_exact_at(&mut bytes, 0))
            .map_err(|error| StoreError::from_io(&path, error))?;

        let header = SegmentHeader::decode(&path, &bytes).ok();
        Ok(header.map(|header| header.first_frame))
    }

    /// Deletes the segments that the WAL has recorded as obsolete but that still exist.
    fn delete_obsolete_segments(&mut self, dir: &Path) -> io::Result<()> {
        let oldest_needed = self.contents.index.oldest_segment;
        self.contents.segments.retain(|number, _| *number >= oldest_needed);

        for number in segment::list(dir)? {
            if number < oldest_needed {
                std::fs::remove_file(segment::path(dir, number))?;
            }
        }
        Ok(())
    }
}

/// Overwrites everything after the last valid frame, which ends at `valid_end`, with zeros.
///
/// The file is fsynced even if there is no torn write: after a process crash, the last valid frame may still be only in
/// the page cache.
fn discard_torn_write(file: &File, segment: &[u8], valid_end: usize) -> io::Result<()> {
    let tail = segment.get(valid_end..).unwrap_or_default();
    if let Some(last_written_sector) = tail.chunks(SECTOR_BYTES).rposition(|sector| !is_all_zeros(sector)) {
        tracing::info!("discarding a torn write at the end of the Raft log");
        let torn_bytes = ((last_written_sector + 1) * SECTOR_BYTES).min(tail.len());
        file.write_all_at(&vec![0; torn_bytes], valid_end as u64)?;
    }

    file.sync_all()
}
