//! Writes the log, and keeps it small.

use std::collections::VecDeque;
use std::fs::File;
use std::io;
use std::os::unix::fs::FileExt;
use std::path::PathBuf;
use std::sync::Arc;

use omma_common::ids::GroupId;

use super::change::{Change, FrameContents};
use super::frame::{Frame, HEADER, aligned, frame};
use super::preallocator::SegmentPreallocator;
use super::reader::{Reader, Shared};
use super::segment::{self, SEGMENT_HEADER_BYTES, SegmentHeader};
use crate::disk_space::DiskSpace;
use crate::store::StoreError;

/// Segments may take twice the bytes of their live entries, and this many segments more.
const EXTRA_SEGMENTS: u64 = 4;
/// Live entries are written again in pieces of a segment divided by this number. Half as many bytes of other writes come
/// before each piece. So a write waits for at most one piece, and a segment is cleared before the next two are full.
const REWRITE_PIECES: usize = 16;
/// Name of a segment that was not prepared, until it has its first frame.
const NEW_SEGMENT_NAME: &str = "new";

/// The segment that is being written.
pub(super) struct ActiveSegment {
    pub(super) number: u32,
    pub(super) file: Arc<File>,
    pub(super) salt: u32,
    /// Offset of the next frame.
    pub(super) at: usize,
    /// Size to which the file was preallocated; 0 if it grows.
    pub(super) prepared: u32,
}

/// The only writer of the log. Dropping it releases the folder.
pub(crate) struct Writer {
    reader: Reader,
    active: ActiveSegment,
    /// Number of the next frame.
    next: u64,
    segment_bytes: usize,
    preallocated: SegmentPreallocator,
    /// A segment, and its entries that are still to be written again.
    rewriting: (u32, VecDeque<(GroupId, u64)>),
    /// Bytes written since entries were last written again, or did not have to be.
    since_rewrite: usize,
    /// Whether entries or segments may have been removed since then.
    has_removed: bool,
    _lock: File,
}

impl Writer {
    /// Continues after frame `next - 1`, which is the last of the segment `last`.
    pub(super) fn new(
        reader: Reader,
        last: Option<ActiveSegment>,
        next: u64,
        segment_bytes: usize,
        disk_space: DiskSpace,
        lock: File,
    ) -> io::Result<Self> {
        let (active, next) = match last {
            Some(last) => (last, next),
            None => (create_segment(&reader, 0, next, None)?, next + 1),
        };
        let preallocated = SegmentPreallocator::start(&reader.0.folder, segment_bytes, disk_space);
        let (rewriting, since_rewrite, has_removed) = (Default::default(), 0, true);
        Ok(Self {
            reader,
            active,
            next,
            segment_bytes,
            preallocated,
            rewriting,
            since_rewrite,
            has_removed,
            _lock: lock,
        })
    }

    /// Writes `changes`, all or none. They are on disk when it returns. After a failure the log accepts nothing more.
    pub(crate) fn write(&mut self, changes: &[Change]) -> Result<(), StoreError> {
        let mut contents = FrameContents::default();
        changes.iter().for_each(|change| contents.add(change));
        self.has_removed |= changes
            .iter()
            .any(|change| matches!(change, Change::Purge { .. } | Change::Truncate { .. }));
        self.attempt(|log| log.append(&contents))
    }

    /// Frees disk space. Call this after each write, once its callers have their answers.
    ///
    /// While `is_idle` says that no write waits, it goes on until it is done: on a full disk no further write may come.
    pub(crate) fn compact(&mut self, is_idle: impl Fn() -> bool) -> Result<(), StoreError> {
        self.attempt(|log| {
            // What this call writes again is not cleared by it, so that it ends.
            let end = log.active.number;
            loop {
                log.delete_obsolete_segments()?;
                let is_due = log.since_rewrite >= log.piece() / 2;
                let goes_on = (log.has_removed || !log.rewriting.1.is_empty()) && is_idle();
                if !((is_due || goes_on) && log.rewrite_live_entries(end)?) {
                    return Ok(());
                }
            }
        })
    }

    /// Bytes of entries that are written again at once.
    fn piece(&self) -> usize {
        self.segment_bytes / REWRITE_PIECES
    }

    fn attempt(&mut self, work: impl FnOnce(&mut Self) -> io::Result<()>) -> Result<(), StoreError> {
        if let Some(fatal_error) = self.reader.fatal_error() {
            return Err(fatal_error);
        }
        let done = work(self);
        let Shared {
            folder, fatal_error, ..
        } = &*self.reader.0;
        done.map_err(|source| fatal_error.get_or_init(|| StoreError::of(folder, source)).clone())
    }

    fn append(&mut self, contents: &FrameContents) -> io::Result<()> {
        let length = HEADER + contents.record_headers.len() + contents.entries.len() + 1;
        // A segment that grows is slow: a prepared one replaces it as soon as possible.
        if self.active.at + length > self.segment_bytes || self.active.prepared == 0 && self.preallocated.is_ready() {
            self.start_next_segment()?;
        }
        let active = &mut self.active;
        let bytes = frame(contents, active.at, active.salt, self.next);
        active.file.write_all_at(&bytes, active.at as u64)?;
        // Even the broken node keeps its votes: without them it could not start again.
        if !crate::broken::skips_fsync() || contents.entries.is_empty() {
            active.file.sync_data()?;
        }
        let entries = active.at + HEADER + contents.record_headers.len();
        let written = Frame {
            record_headers: &contents.record_headers,
            entries: entries..entries + contents.entries.len(),
            intact: true,
        };
        let applied = self.reader.index().apply(active.number, &written);
        applied.ok_or_else(|| io::Error::other("the written frame is invalid"))?;
        active.at = aligned(active.at + bytes.len());
        self.next += 1;
        self.since_rewrite += bytes.len();
        Ok(())
    }

    fn start_next_segment(&mut self) -> io::Result<()> {
        let next = create_segment(
            &self.reader,
            self.active.number + 1,
            self.next,
            self.preallocated.take(),
        )?;
        self.next += 1;
        self.preallocated.prepare();
        self.active = next;
        Ok(())
    }

    /// The oldest segment, if its live entries should be written again: they are few, or old segments take much more than their
    /// live entries. Not for every write: this asks the file system about every segment while readers wait.
    fn segment_to_clear(&self) -> Option<u32> {
        let contents = self.reader.0.contents.lock();
        let oldest = contents.index.first_needed()?;
        let full = contents
            .segments
            .iter()
            .filter(|(number, _)| **number != self.active.number);
        let taken: u64 = full.map(|(_, file)| file.metadata().map_or(0, |file| file.len())).sum();
        let allowed = 2 * contents.index.live_bytes() + EXTRA_SEGMENTS * self.segment_bytes as u64;
        (taken > allowed || contents.index.live_bytes_of(oldest) <= self.piece() as u64).then_some(oldest)
    }

    /// Writes some entries of the oldest segment again, if it is before segment `end` and worth it. Returns whether it was.
    fn rewrite_live_entries(&mut self, end: u32) -> io::Result<bool> {
        (self.since_rewrite, self.has_removed) = (0, false);
        if self.rewriting.1.is_empty() {
            let Some(oldest) = self.segment_to_clear().filter(|oldest| *oldest < end) else {
                return Ok(false);
            };
            self.rewriting = (oldest, self.reader.index().entries_of(oldest));
        }
        let mut contents = FrameContents::default();
        while contents.entries.len() < self.piece()
            && let Some((group, index)) = self.rewriting.1.pop_front()
        {
            let location = self.reader.index().location(group, index);
            // It may have been removed since.
            if location.is_some_and(|location| location.segment == self.rewriting.0)
                && let Some(value) = self.reader.entry(group, index).map_err(io::Error::other)?
            {
                contents.add(&Change::Entry { group, index, value });
            }
        }
        if !contents.record_headers.is_empty() {
            self.append(&contents)?;
        }
        self.since_rewrite = 0;
        Ok(true)
    }

    /// Deletes the segments before the first with live entries, once the log itself says that they are not needed.
    fn delete_obsolete_segments(&mut self) -> io::Result<()> {
        let index = self.reader.index();
        let needed = index.first_needed().unwrap_or(self.active.number);
        if needed <= index.oldest {
            return Ok(());
        }
        drop(index);
        self.has_removed = true;
        let mut contents = FrameContents::default();
        contents.oldest(needed);
        self.append(&contents)?;
        let mut contents = self.reader.0.contents.lock();
        let kept = contents.segments.split_off(&needed);
        let old = std::mem::replace(&mut contents.segments, kept).into_keys();
        self.preallocated
            .remove(old.map(|number| segment::path(&self.reader.0.folder, number)).collect());
        Ok(())
    }
}

/// Creates a segment, from a prepared file if there is one. The file gets its final name once it has its first frame, which
/// contains all metadata.
fn create_segment(
    reader: &Reader,
    number: u32,
    first: u64,
    prepared: Option<(File, PathBuf)>,
) -> io::Result<ActiveSegment> {
    let folder = &reader.0.folder;
    let (file, path) = match prepared {
        Some(prepared) => prepared,
        None => {
            let path = folder.join(NEW_SEGMENT_NAME);
            (
                File::options()
                    .read(true)
                    .write(true)
                    .create(true)
                    .truncate(true)
                    .open(&path)?,
                path,
            )
        }
    };
    let size = file.metadata()?.len() as u32;
    let start = SegmentHeader {
        salt: rand::random(),
        first,
        size,
    };
    let metadata_snapshot = reader.index().metadata_snapshot();
    let bytes = [
        &start.write()[..],
        &frame(&metadata_snapshot, SEGMENT_HEADER_BYTES, start.salt, first),
    ]
    .concat();
    file.write_all_at(&bytes, 0)?;
    file.sync_all()?;
    std::fs::rename(path, segment::path(folder, number))?;
    segment::sync_folder(folder)?;
    let file = Arc::new(file);
    reader.0.contents.lock().segments.insert(number, file.clone());
    Ok(ActiveSegment {
        number,
        file,
        salt: start.salt,
        at: aligned(bytes.len()),
        prepared: size,
    })
}
