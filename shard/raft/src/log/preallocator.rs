//! Preallocates the next segment and deletes obsolete segments on background threads, so that writes never wait for
//! either.
//!
//! A preallocated segment is filled with zeros and fsynced. Overwriting part of it and calling `fdatasync` then costs a
//! single disk write. Appending to a growing file, or writing to blocks that were reserved but never written, also
//! costs a write to the file system's journal.

use std::fs::File;
use std::io;
use std::os::unix::fs::FileExt;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::thread::JoinHandle;

use crate::disk_space::DiskSpace;

/// Name of the preallocated file until it becomes a segment.
const FILE_NAME: &str = "spare";
/// Number of zeros that are written and fsynced at a time. An fsync of the WAL may have to wait for one such chunk.
const CHUNK_BYTES: usize = 512 << 10;

/// Keeps one preallocated segment file ready for the writer. Dropping it waits for its threads.
pub(super) struct SegmentPreallocator {
    path: PathBuf,
    segment_bytes: usize,
    disk_space: DiskSpace,
    /// The thread that is preallocating the file. It returns `None` if it fails, for example for lack of disk space.
    preallocation_thread: Option<JoinHandle<Option<File>>>,
    ready_file: Option<File>,
    /// The most recently started thread that deletes segments.
    deletion_thread: Option<JoinHandle<()>>,
    /// Tells the preallocation thread to give up.
    canceled: Arc<AtomicBool>,
}

impl SegmentPreallocator {
    /// Creates the preallocator, and starts preallocating a file of `segment_bytes` in `dir`.
    pub(super) fn start(dir: &Path, segment_bytes: usize, disk_space: DiskSpace) -> Self {
        let mut preallocator = Self {
            path: dir.join(FILE_NAME),
            segment_bytes,
            disk_space,
            preallocation_thread: None,
            ready_file: None,
            deletion_thread: None,
            canceled: Arc::default(),
        };
        preallocator.preallocate_next();
        preallocator
    }

    /// Returns whether a preallocated file is ready. Does not wait for one.
    pub(super) fn is_ready(&mut self) -> bool {
        self.collect_finished_file();
        self.ready_file.is_some()
    }

    /// Takes the preallocated file and its path, if one is ready.
    ///
    /// The caller must rename the file before it calls [`Self::preallocate_next`], which reuses the path.
    pub(super) fn take(&mut self) -> Option<(File, PathBuf)> {
        self.collect_finished_file();
        let file = self.ready_file.take()?;
        Some((file, self.path.clone()))
    }

    /// Moves the result of the preallocation thread to `ready_file`, if the thread has finished.
    fn collect_finished_file(&mut self) {
        if let Some(thread) = self.preallocation_thread.take_if(|thread| thread.is_finished()) {
            self.ready_file = thread.join().ok().flatten();
        }
    }

    /// Starts preallocating a file, unless one is ready or in progress.
    ///
    /// If no thread can be spawned, nothing is preallocated, and the writer falls back to a sparse file.
    pub(super) fn preallocate_next(&mut self) {
        if self.is_ready() || self.preallocation_thread.is_some() {
            return;
        }

        let path = self.path.clone();
        let segment_bytes = self.segment_bytes;
        let disk_space = self.disk_space.clone();
        let canceled = self.canceled.clone();
        self.preallocation_thread = try_spawn(move || preallocate(&path, segment_bytes, &disk_space, &canceled));
    }

    /// Deletes the files at `paths` in order, in the background. Falls back to the calling thread if no thread can be
    /// spawned.
    pub(super) fn delete_segments(&mut self, paths: Vec<PathBuf>) {
        let previous_thread = self.deletion_thread.take();
        let paths = Arc::<[PathBuf]>::from(paths);
        let thread_paths = paths.clone();
        self.deletion_thread = try_spawn(move || {
            // Wait for earlier deletions, so that segments are always deleted oldest first.
            join(previous_thread);
            for path in thread_paths.iter() {
                delete_file(path);
            }
        });

        if self.deletion_thread.is_none() {
            for path in paths.iter() {
                delete_file(path);
            }
        }
    }
}

impl Drop for SegmentPreallocator {
    fn drop(&mut self) {
        self.canceled.store(true, Ordering::Relaxed);
        join(self.preallocation_thread.take());
        join(self.deletion_thread.take());
    }
}

/// Runs `work` on a new thread, or returns `None` if the thread cannot be spawned.
fn try_spawn<T: Send + 'static>(work: impl FnOnce() -> T + Send + 'static) -> Option<JoinHandle<T>> {
    std::thread::Builder::new()
        .name("raft-log-spare".to_owned())
        .spawn(work)
        .ok()
}

/// Waits for `thread`, if there is one. A panic is ignored, because the panic hook has already reported it.
fn join<T>(thread: Option<JoinHandle<T>>) {
    if let Some(thread) = thread {
        let _ = thread.join();
    }
}

/// Preallocates a file of `size` bytes if the disk has room for it. On failure, deletes the partial file and returns
/// `None`.
fn preallocate(path: &Path, size: usize, disk_space: &DiskSpace, canceled: &AtomicBool) -> Option<File> {
    let result = match disk_space.check_room_for_optional_file(size as u64) {
        Ok(()) => create_zeroed_file(path, size, canceled),
        Err(error) => Err(io::Error::other(error)),
    };

    match result {
        Ok(file) => Some(file),
        Err(error) => {
            tracing::debug!(%error, "cannot preallocate a segment of the Raft log");
            delete_file(path);
            None
        }
    }
}

fn create_zeroed_file(path: &Path, size: usize, canceled: &AtomicBool) -> io::Result<File> {
    let file = File::options()
        .read(true)
        .write(true)
        .create(true)
        .truncate(true)
        .open(path)?;

    let zeros = vec![0; CHUNK_BYTES.min(size)];
    for offset in (0..size).step_by(CHUNK_BYTES) {
        if canceled.load(Ordering::Relaxed) {
            return Err(io::Error::other("the Raft log is closed"));
        }
        let chunk = &zeros[..CHUNK_BYTES.min(size - offset)];
        file.write_all_at(chunk, offset as u64)?;
        file.sync_data()?;
    }
    Ok(file)
}

/// Deletes a file if it exists. A failure is only logged.
fn delete_file(path: &Path) {
    if let Err(error) = std::fs::remove_file(path)
        && error.kind() != io::ErrorKind::NotFound
    {
        tracing::warn!(path = %path.display(), %error, "cannot delete an obsolete file of the Raft log");
    }
}
