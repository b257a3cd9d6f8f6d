//! Appends frames to the WAL, rolls over to new segments, and compacts old ones.
//!
//! Compaction has two parts. It *deletes* the oldest segments once they have no live entries. If a few live entries
//! keep an old segment from being deleted, it *rewrites* them: it appends copies, a chunk at a time, which replace the
//! originals in the index.
//!
//! A *frame* is one atomic write. An entry is *live* until it is truncated or purged.

use std::collections::VecDeque;
use std::fs::File;
use std::io;
use std::os::unix::fs::FileExt;
use std::path::{Path, PathBuf};
use std::sync::Arc;

use omma_common::ids::GroupId;

use super::change::{Change, FrameContents};
use super::frame::{FRAME_HEADER_BYTES, Frame, align_up, encode_frame, encoded_frame_len};
use super::newest;
use super::preallocator::SegmentPreallocator;
use super::reader::Reader;
use super::segment::{self, SEGMENT_HEADER_BYTES, SegmentHeader};
use crate::disk_space::DiskSpace;
use crate::store::StoreError;

/// The space budget of the sealed (no longer written) segments is twice the size of all live entries, plus this many
/// segments. Above the budget, compaction rewrites the oldest segment.
const SLACK_SEGMENTS: u64 = 4;
/// Live entries are rewritten in chunks of `segment size / REWRITE_CHUNKS_PER_SEGMENT` bytes. Under load, one chunk is
/// rewritten for every half chunk of regular writes. A write therefore waits for at most one chunk, and an old segment
/// is emptied before the copies and the regular writes together have filled two new segments.
const REWRITE_CHUNKS_PER_SEGMENT: usize = 16;
/// The next segment is preallocated only if the frames of the active segment are smaller than this on average.
/// Preallocation writes every byte twice to save a write per fsync, which does not pay for the frames of a bulk load.
const LARGE_FRAME_BYTES: usize = 64 << 10;
/// Temporary name of a segment that was not preallocated, until its first frame is durable.
const NEW_SEGMENT_NAME: &str = "new";

/// The newest segment, to which frames are appended. All other segments are *sealed*.
pub(super) struct ActiveSegment {
    pub(super) number: u32,
    pub(super) file: Arc<File>,
    /// See [`SegmentHeader::salt`].
    pub(super) salt: u32,
    /// Byte offset of the next frame.
    pub(super) write_offset: usize,
    /// Whether the file was filled with zeros in advance, which makes its fsyncs faster.
    pub(super) is_preallocated: bool,
    /// Number of frames that this process has appended to the segment.
    pub(super) appended_frames: usize,
}

/// Progress of rewriting the live entries of one segment.
#[derive(Default)]
struct Rewrite {
    segment: u32,
    /// Group and log index of the entries that have not been copied yet. Empty if no rewrite is in progress.
    pending_entries: VecDeque<(GroupId, u64)>,
}

/// The single writer of the WAL. Dropping it releases the directory lock.
pub(crate) struct Writer {
    reader: Reader,
    active: ActiveSegment,
    /// Sequence number of the next frame.
    next_frame: u64,
    segment_bytes: usize,
    preallocator: SegmentPreallocator,
    rewrite: Rewrite,
    /// Bytes appended since the last call of [`Self::rewrite_next_chunk`].
    bytes_since_rewrite: usize,
    /// Whether entries or segments may have been removed since the last call of [`Self::rewrite_next_chunk`].
    has_removals_since_rewrite: bool,
    /// Declared last, so that the lock is released only after the preallocator's threads have finished.
    _lock_file: File,
}

impl Writer {
    /// Creates a writer that appends to `last_segment`, starting with sequence number `next_frame`. If the WAL is new
    /// and has no segment, creates the first one.
    pub(super) fn new(
        reader: Reader,
        last_segment: Option<ActiveSegment>,
        mut next_frame: u64,
        segment_bytes: usize,
        disk_space: DiskSpace,
        lock_file: File,
    ) -> io::Result<Self> {
        let active = match last_segment {
            Some(segment) => segment,
            None => {
                let first_segment_number = 0;
                let file = SegmentFile::create_sparse(&reader.0.dir, 0)?;
                let segment = create_segment(&reader, first_segment_number, next_frame, file)?;
                // `create_segment` has written one frame.
                next_frame += 1;
                segment
            }
        };
        let preallocator = SegmentPreallocator::start(&reader.0.dir, segment_bytes, disk_space);

        Ok(Self {
            reader,
            active,
            next_frame,
            segment_bytes,
            preallocator,
            rewrite: Rewrite::default(),
            bytes_since_rewrite: 0,
            has_removals_since_rewrite: true,
            _lock_file: lock_file,
        })
    }

    /// Writes `changes` atomically. They are durable when this returns.
    ///
    /// # Errors
    /// Fails on an I/O error, now or in any earlier operation: after the first failure, the WAL rejects all writes.
    pub(crate) fn write(&mut self, changes: &[Change]) -> Result<(), StoreError> {
        let mut contents = FrameContents::default();
        for change in changes {
            contents.push(change);
            if matches!(change, Change::Purge { .. } | Change::Truncate { .. }) {
                self.has_removals_since_rewrite = true;
            }
        }

        self.run_unless_failed(|writer| writer.append_frame(&contents))
    }

    /// Reclaims disk space. Call this after each write, once the write has been acknowledged.
    ///
    /// Under load, compaction is paced by the volume of writes. While `is_idle` reports that no write is waiting, it
    /// runs to completion instead, because on a full disk there may be no further write to drive it.
    ///
    /// # Errors
    /// Fails on an I/O error, now or in any earlier operation: after the first failure, the WAL rejects all writes.
    pub(crate) fn compact(&mut self, is_idle: impl Fn() -> bool) -> Result<(), StoreError> {
        self.run_unless_failed(|writer| {
            // Rewrite only segments that are older than the active segment. This call then never copies an entry twice,
            // so the loop terminates.
            let end_segment = writer.active.number;
            loop {
                writer.delete_obsolete_segments()?;

                let is_chunk_due = writer.bytes_since_rewrite >= writer.rewrite_chunk_bytes() / 2;
                let may_have_work = writer.has_removals_since_rewrite || !writer.rewrite.pending_entries.is_empty();
                let has_idle_work = may_have_work && is_idle();
                if !is_chunk_due && !has_idle_work {
                    return Ok(());
                }

                let made_progress = writer.rewrite_next_chunk(end_segment)?;
                if !made_progress {
                    return Ok(());
                }
            }
        })
    }

    /// Moves all live entries to a new segment, so that the WAL keeps no byte of a truncated or purged entry. Writes
    /// wait meanwhile, so the caller should first purge what it can.
    ///
    /// Returns the paths of all older segments, which are deleted in the background.
    ///
    /// # Errors
    /// Fails on an I/O error, now or in any earlier operation: after the first failure, the WAL rejects all writes.
    pub(crate) fn replace_all_segments(&mut self) -> Result<Vec<PathBuf>, StoreError> {
        let mut old_paths = Vec::new();
        self.run_unless_failed(|writer| {
            let dir = &writer.reader.0.dir;
            old_paths.extend(segment::list(dir)?.into_iter().map(|number| segment::path(dir, number)));

            writer.roll_over()?;
            let first_new_segment = writer.active.number;
            let oldest_old_segment = |writer: &Self| {
                let oldest = writer.reader.index().oldest_live_segment();
                oldest.filter(|segment| *segment < first_new_segment)
            };
            while let Some(segment) = oldest_old_segment(writer) {
                writer.begin_rewrite(segment);
                while !writer.rewrite.pending_entries.is_empty() {
                    writer.copy_pending_chunk()?;
                }
            }
            writer.delete_obsolete_segments()
        })?;
        Ok(old_paths)
    }

    #[cfg(test)]
    pub(super) fn is_active_segment_preallocated(&self) -> bool {
        self.active.is_preallocated
    }

    /// Returns how many bytes of entries are rewritten in one frame.
    fn rewrite_chunk_bytes(&self) -> usize {
        self.segment_bytes / REWRITE_CHUNKS_PER_SEGMENT
    }

    /// Runs `operation` unless the WAL has already failed. An error from `operation` becomes the WAL's fatal error.
    fn run_unless_failed(&mut self, operation: impl FnOnce(&mut Self) -> io::Result<()>) -> Result<(), StoreError> {
        if let Some(fatal_error) = self.reader.fatal_error() {
            return Err(fatal_error);
        }

        let Err(source) = operation(self) else {
            return Ok(());
        };
        let shared = &self.reader.0;
        let fatal_error = shared
            .fatal_error
            .get_or_init(|| StoreError::from_io(&shared.dir, source));
        Err(fatal_error.clone())
    }

    /// Appends one frame, fsyncs it, and then applies it to the index.
    fn append_frame(&mut self, contents: &FrameContents) -> io::Result<()> {
        let is_full = self.active.write_offset + encoded_frame_len(contents) > self.segment_bytes;
        // A segment that was not preallocated has slow fsyncs, so it is sealed as soon as a preallocated one is ready.
        if is_full || (!self.active.is_preallocated && self.preallocator.is_ready()) {
            self.roll_over()?;
        }
        // Large frames would have filled the segment by this count. If it still has room, its frames are small, and the
        // next segment is worth preallocating.
        let large_frames_per_segment = self.segment_bytes / LARGE_FRAME_BYTES;
        if self.active.appended_frames == large_frames_per_segment {
            self.preallocator.preallocate_next();
        }

        let active = &mut self.active;
        let bytes = encode_frame(contents, active.write_offset, active.salt, self.next_frame);
        active.file.write_all_at(&bytes, active.write_offset as u64)?;
        // Tests can inject a `no-fsync` fault, which skips the fsync. Frames without entries are fsynced even then,
        // because they may hold votes, and a node that loses its votes cannot restart.
        if !crate::broken::skips_fsync() || contents.entries.is_empty() {
            active.file.sync_data()?;
        }

        let entries_start = active.write_offset + FRAME_HEADER_BYTES + contents.record_headers.len();
        let frame = Frame {
            record_headers: &contents.record_headers,
            entries: entries_start..entries_start + contents.entries.len(),
            entries_intact: true,
        };
        let applied = self.reader.index().apply(active.number, &frame);
        if applied.is_none() {
            return Err(io::Error::other("the written frame is invalid"));
        }

        active.write_offset = align_up(active.write_offset + bytes.len());
        active.appended_frames += 1;
        self.next_frame += 1;
        self.bytes_since_rewrite += bytes.len();
        Ok(())
    }

    /// Seals the active segment and starts the next one.
    fn roll_over(&mut self) -> io::Result<()> {
        let file = match self.preallocator.take() {
            Some((file, temporary_path)) => SegmentFile {
                file,
                temporary_path,
                is_preallocated: true,
            },
            None => SegmentFile::create_sparse(&self.reader.0.dir, self.segment_bytes)?,
        };
        self.active = create_segment(&self.reader, self.active.number + 1, self.next_frame, file)?;
        // `create_segment` has written one frame.
        self.next_frame += 1;
        Ok(())
    }

    /// Returns the oldest segment with live entries if it is worth rewriting: either its live entries fit in one chunk,
    /// or the sealed segments exceed their space budget (see [`SLACK_SEGMENTS`]).
    ///
    /// This is too expensive to call on every write, because it calls `fstat` on each segment while it blocks all
    /// readers.
    fn pick_segment_to_rewrite(&self) -> Option<u32> {
        let contents = self.reader.0.contents.lock();
        let oldest = contents.index.oldest_live_segment()?;

        let sealed_bytes: u64 = contents
            .segments
            .iter()
            .filter(|(number, _)| **number != self.active.number)
            .map(|(_, file)| file.metadata().map_or(0, |metadata| metadata.len()))
            .sum();
        let budget_bytes = 2 * contents.index.live_bytes() + SLACK_SEGMENTS * self.segment_bytes as u64;
        let fits_in_one_chunk = contents.index.live_bytes_in(oldest) <= self.rewrite_chunk_bytes() as u64;

        (sealed_bytes > budget_bytes || fits_in_one_chunk).then_some(oldest)
    }

    /// Copies the next chunk of live entries from an old segment to the end of the WAL. If no rewrite is in progress,
    /// starts one, but only of a segment before `end_segment`.
    ///
    /// Returns `false` if there was nothing to rewrite.
    fn rewrite_next_chunk(&mut self, end_segment: u32) -> io::Result<bool> {
        self.bytes_since_rewrite = 0;
        self.has_removals_since_rewrite = false;

        if self.rewrite.pending_entries.is_empty() {
            let Some(segment) = self.pick_segment_to_rewrite().filter(|segment| *segment < end_segment) else {
                return Ok(false);
            };
            self.begin_rewrite(segment);
        }
        self.copy_pending_chunk()?;
        Ok(true)
    }

    fn begin_rewrite(&mut self, segment: u32) {
        let pending_entries = self.reader.index().live_entries_in(segment);
        self.rewrite = Rewrite {
            segment,
            pending_entries,
        };
    }

    /// Appends copies of the next entries of the rewrite that is in progress.
    fn copy_pending_chunk(&mut self) -> io::Result<()> {
        let mut contents = FrameContents::default();
        while contents.entries.len() < self.rewrite_chunk_bytes()
            && let Some((group, index)) = self.rewrite.pending_entries.pop_front()
        {
            // The entry may have been removed or replaced since the rewrite started.
            let location = self.reader.index().location(group, index);
            if location.is_some_and(|location| location.segment == self.rewrite.segment)
                && let Some(value) = self.reader.read_entry(group, index).map_err(io::Error::other)?
            {
                contents.push(&Change::Entry { group, index, value });
            }
        }
        if !contents.record_headers.is_empty() {
            self.append_frame(&contents)?;
        }

        // The copies do not count as regular writes.
        self.bytes_since_rewrite = 0;
        Ok(())
    }

    /// Deletes all segments before the oldest one that has live entries.
    fn delete_obsolete_segments(&mut self) -> io::Result<()> {
        let index = self.reader.index();
        let oldest_needed = index.oldest_live_segment().unwrap_or(self.active.number);
        if oldest_needed <= index.oldest_segment {
            return Ok(());
        }
        drop(index);

        self.has_removals_since_rewrite = true;

        // Durably record which segment is now the oldest before deleting any file. Otherwise recovery would report the
        // deleted segments as missing.
        let mut marker = FrameContents::default();
        marker.push_oldest_segment(oldest_needed);
        self.append_frame(&marker)?;

        let mut contents = self.reader.0.contents.lock();
        let kept = contents.segments.split_off(&oldest_needed);
        let obsolete = std::mem::replace(&mut contents.segments, kept);
        let paths = obsolete
            .into_keys()
            .map(|number| segment::path(&self.reader.0.dir, number))
            .collect();
        self.preallocator.delete_segments(paths);
        Ok(())
    }
}

/// A file that is about to become a segment.
struct SegmentFile {
    file: File,
    temporary_path: PathBuf,
    is_preallocated: bool,
}

impl SegmentFile {
    /// Creates a file of `size` bytes without writing them. Recovery uses the size to detect a truncated segment.
    fn create_sparse(dir: &Path, size: usize) -> io::Result<Self> {
        let temporary_path = dir.join(NEW_SEGMENT_NAME);
        let file = File::options()
            .read(true)
            .write(true)
            .create(true)
            .truncate(true)
            .open(&temporary_path)?;
        file.set_len(size as u64)?;
        Ok(Self {
            file,
            temporary_path,
            is_preallocated: false,
        })
    }
}

/// Turns `file` into segment `number`.
///
/// The segment's first frame repeats the metadata of all Raft groups, such as their votes, so that older segments can
/// be deleted. That frame gets the sequence number `first_frame`. The file is renamed to its final name only after the
/// frame is durable, so recovery never sees a partially created segment.
fn create_segment(reader: &Reader, number: u32, first_frame: u64, file: SegmentFile) -> io::Result<ActiveSegment> {
    let dir = &reader.0.dir;
    let SegmentFile {
        file,
        temporary_path,
        is_preallocated,
    } = file;

    let header = SegmentHeader {
        salt: rand::random(),
        first_frame,
        initial_size: file.metadata()?.len() as u32,
    };
    let metadata = reader.index().metadata_snapshot();
    let mut bytes = header.encode();
    bytes.extend(encode_frame(&metadata, SEGMENT_HEADER_BYTES, header.salt, first_frame));

    file.write_all_at(&bytes, 0)?;
    file.sync_all()?;
    std::fs::rename(temporary_path, segment::path(dir, number))?;
    segment::sync_dir(dir)?;
    newest::write(dir, number)?;

    let file = Arc::new(file);
    reader.0.contents.lock().segments.insert(number, file.clone());
    Ok(ActiveSegment {
        number,
        file,
        salt: header.salt,
        write_offset: align_up(bytes.len()),
        is_preallocated,
        appended_frames: 0,
    })
}
