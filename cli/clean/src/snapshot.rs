//! Records the state of a file at the time it was checked. All functions block.

use std::io::{Error, Result};
use std::os::unix::fs::MetadataExt;
use std::path::{Path, PathBuf};

use omma_sync::hash_file;

use crate::xattrs::Xattrs;

/// The largest file that is read into memory, in bytes.
const MAX_READ_BYTES: u64 = 1 << 30;

/// The content digest and metadata of a file at one point in time.
#[derive(Debug, Clone)]
pub(crate) struct FileSnapshot {
    pub(crate) path: PathBuf,
    pub(crate) stat: Stat,
    pub(crate) digest: blake3::Hash,
    pub(crate) xattrs: Xattrs,
}

/// The inode metadata of a file. Any change to the file, even to an extended attribute, updates `ctime`.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) struct Stat {
    device: u64,
    inode: u64,
    pub(crate) hard_links: u64,
    pub(crate) bytes: u64,
    /// The modification time, in seconds and nanoseconds.
    mtime: (i64, i64),
    /// The status change time, in seconds and nanoseconds.
    ctime: (i64, i64),
}

impl Stat {
    /// Reads the metadata of a regular file, following links.
    pub(crate) fn read(path: &Path) -> Result<Self> {
        let metadata = path.metadata()?;
        if !metadata.is_file() {
            return Err(Error::other(format!("{} is not a regular file", path.display())));
        }
        Ok(Self {
            device: metadata.dev(),
            inode: metadata.ino(),
            hard_links: metadata.nlink(),
            bytes: metadata.len(),
            mtime: (metadata.mtime(), metadata.mtime_nsec()),
            ctime: (metadata.ctime(), metadata.ctime_nsec()),
        })
    }

    /// Returns whether both values describe the same file.
    ///
    /// Normally the device and inode numbers must match. Two mounts of a network share report different devices for the
    /// same file, so an equal inode number and `ctime` also count as a match.
    pub(crate) fn is_same_file(&self, other: &Self) -> bool {
        self.inode == other.inode && (self.device == other.device || self.ctime == other.ctime)
    }
}

impl FileSnapshot {
    pub(crate) fn take(path: &Path) -> Result<Self> {
        // The metadata is read first, so that `is_unchanged` detects a write during the other reads.
        let stat = Stat::read(path)?;
        Ok(Self {
            path: path.to_owned(),
            stat,
            digest: hash_file(path)?,
            xattrs: Xattrs::read(path)?,
        })
    }

    pub(crate) fn is_unchanged(&self) -> bool {
        Stat::read(&self.path).is_ok_and(|current| current == self.stat)
    }

    pub(crate) fn read_content(&self) -> Result<Vec<u8>> {
        if self.stat.bytes > MAX_READ_BYTES {
            return Err(Error::other("it is too large to be compared"));
        }
        std::fs::read(&self.path)
    }
}
