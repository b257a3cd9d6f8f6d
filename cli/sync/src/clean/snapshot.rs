//! Records the state of a file at the time it was checked. All functions block.

use std::io::{Error, Result};
use std::os::unix::fs::MetadataExt;
use std::path::{Path, PathBuf};

use super::xattrs::Xattrs;
use crate::sources::stamp::hash_file;

/// The largest file that is read into memory, in bytes.
const MAX_READ_BYTES: u64 = 1 << 30;

/// The content digest and metadata of a file at one point in time.
#[derive(Debug, Clone)]
pub(super) struct Snapshot {
    pub(super) path: PathBuf,
    pub(super) stat: Stat,
    pub(super) digest: blake3::Hash,
    pub(super) xattrs: Xattrs,
}

/// The metadata of a file. Any change to the file, even to an extended attribute, changes at least `changed`.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) struct Stat {
    /// The device and inode numbers.
    pub(super) inode: (u64, u64),
    pub(super) hard_links: u64,
    pub(super) bytes: u64,
    /// `mtime`, in seconds and nanoseconds.
    modified: (i64, i64),
    /// `ctime`, in seconds and nanoseconds.
    changed: (i64, i64),
}

impl Stat {
    /// Reads the metadata of a regular file, following links.
    pub(super) fn read(path: &Path) -> Result<Self> {
        let metadata = path.metadata()?;
        if !metadata.is_file() {
            return Err(Error::other(format!("{} is not a regular file", path.display())));
        }
        Ok(Self {
            inode: (metadata.dev(), metadata.ino()),
            hard_links: metadata.nlink(),
            bytes: metadata.len(),
            modified: (metadata.mtime(), metadata.mtime_nsec()),
            changed: (metadata.ctime(), metadata.ctime_nsec()),
        })
    }

    /// Returns true if both describe one file. Two mounts of a network share report different device numbers for the
    /// same file, so an equal inode number and change time are enough.
    pub(super) fn is_same_file(&self, other: &Self) -> bool {
        self.inode == other.inode || (self.inode.1 == other.inode.1 && self.changed == other.changed)
    }
}

impl Snapshot {
    pub(super) fn take(path: &Path) -> Result<Self> {
        // The metadata is read first, so that `is_unchanged` detects a write during the other reads.
        let stat = Stat::read(path)?;
        Ok(Self {
            path: path.to_owned(),
            stat,
            digest: hash_file(path)?,
            xattrs: Xattrs::read(path)?,
        })
    }

    pub(super) fn is_unchanged(&self) -> bool {
        Stat::read(&self.path).is_ok_and(|current| current == self.stat)
    }

    pub(super) fn read_content(&self) -> Result<Vec<u8>> {
        if self.stat.bytes > MAX_READ_BYTES {
            return Err(Error::other("it is too large to be compared"));
        }
        std::fs::read(&self.path)
    }
}
