//! Prepares the next segment and deletes old ones on other threads, so that no write waits for this.
//!
//! A prepared segment consists of zeros that are on disk. Overwriting them and syncing takes one disk write. In a file that
//! grows, or in blocks that were never written, it also takes a write to the file system's journal.

use std::fs::File;
use std::io;
use std::os::unix::fs::FileExt;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::thread::JoinHandle;

use crate::disk_space::DiskSpace;

const NAME: &str = "spare";
/// Bytes per write. A sync of the log may have to wait for one.
const WRITE_BYTES: usize = 512 << 10;

pub(super) struct SegmentPreallocator {
    path: PathBuf,
    size: usize,
    disk_space: DiskSpace,
    /// Prepares a segment; the result is `None` if there is no disk space.
    preparing: Option<JoinHandle<Option<File>>>,
    ready: Option<File>,
    /// Deletes old segments.
    removing: Option<JoinHandle<()>>,
    stopped: Arc<AtomicBool>,
}

impl SegmentPreallocator {
    /// Starts to prepare a segment of `size` bytes.
    pub(super) fn start(folder: &Path, size: usize, disk_space: DiskSpace) -> Self {
        let (path, stopped) = (folder.join(NAME), Arc::default());
        let mut preallocated = Self {
            path,
            size,
            disk_space,
            preparing: None,
            ready: None,
            removing: None,
            stopped,
        };
        preallocated.prepare();
        preallocated
    }

    /// Whether a prepared segment is ready.
    pub(super) fn is_ready(&mut self) -> bool {
        if let Some(prepared) = self.preparing.take_if(|thread| thread.is_finished()) {
            self.ready = prepared.join().ok().flatten();
        }
        self.ready.is_some()
    }

    /// The prepared segment and its path, if it is ready. Rename the file before preparing the next one.
    pub(super) fn take(&mut self) -> Option<(File, PathBuf)> {
        self.is_ready();
        self.ready.take().map(|file| (file, self.path.clone()))
    }

    /// Starts to prepare a segment, unless one is ready or in preparation.
    pub(super) fn prepare(&mut self) {
        if !self.is_ready() && self.preparing.is_none() {
            let (path, size, disk_space) = (self.path.clone(), self.size, self.disk_space.clone());
            let stopped = self.stopped.clone();
            self.preparing = spawn(move || prepare(&path, size, &disk_space, &stopped));
        }
    }

    pub(super) fn remove(&mut self, paths: Vec<PathBuf>) {
        let (earlier, paths) = (self.removing.take(), Arc::<[PathBuf]>::from(paths));
        let removed = paths.clone();
        self.removing = spawn(move || {
            // Segments are deleted from the first on.
            let _ = earlier.map(JoinHandle::join);
            removed.iter().for_each(|path| remove(path));
        });
        if self.removing.is_none() {
            paths.iter().for_each(|path| remove(path));
        }
    }
}

/// Without a thread to prepare them, segments grow.
fn spawn<T: Send + 'static>(work: impl FnOnce() -> T + Send + 'static) -> Option<JoinHandle<T>> {
    std::thread::Builder::new()
        .name("raft-log-spare".to_owned())
        .spawn(work)
        .ok()
}

impl Drop for SegmentPreallocator {
    fn drop(&mut self) {
        self.stopped.store(true, Ordering::Relaxed);
        // A panic was reported when it happened.
        let _ = self.preparing.take().map(JoinHandle::join);
        let _ = self.removing.take().map(JoinHandle::join);
    }
}

fn prepare(path: &Path, size: usize, disk_space: &DiskSpace, stopped: &AtomicBool) -> Option<File> {
    let prepared = match disk_space.check_for_file(size as u64) {
        Ok(()) => fill(path, size, stopped),
        Err(why) => Err(io::Error::other(why)),
    };
    let failed = |error: &io::Error| {
        tracing::debug!(%error, "cannot preallocate a segment of the Raft log");
        remove(path);
    };
    prepared.inspect_err(failed).ok()
}

fn fill(path: &Path, size: usize, stopped: &AtomicBool) -> io::Result<File> {
    let file = File::options()
        .read(true)
        .write(true)
        .create(true)
        .truncate(true)
        .open(path)?;
    let zeros = vec![0; WRITE_BYTES.min(size)];
    for at in (0..size).step_by(WRITE_BYTES) {
        if stopped.load(Ordering::Relaxed) {
            return Err(io::Error::other("the log is closed"));
        }
        file.write_all_at(&zeros[..WRITE_BYTES.min(size - at)], at as u64)?;
        file.sync_data()?;
    }
    Ok(file)
}

fn remove(path: &Path) {
    if let Err(error) = std::fs::remove_file(path)
        && error.kind() != io::ErrorKind::NotFound
    {
        tracing::warn!(path = %path.display(), %error, "cannot delete an unneeded file of the Raft log");
    }
}
