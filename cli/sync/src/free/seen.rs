//! A file as it was when it was read. Blocks.

use std::io::{Error, Result};
use std::os::unix::fs::MetadataExt;
use std::path::{Path, PathBuf};

use crate::sources::stamp::digest_of;

/// Largest file that is read into memory, in bytes.
const MOST_BYTES: u64 = 1 << 30;

#[derive(Debug, Clone)]
pub(super) struct Seen {
    pub(super) path: PathBuf,
    pub(super) digest: blake3::Hash,
    pub(super) state: State,
}

/// Whatever is done to a file changes this.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) struct State {
    /// The device and the inode.
    pub(super) file: (u64, u64),
    pub(super) names: u64,
    pub(super) bytes: u64,
    times: [i64; 4],
}

impl State {
    fn of(path: &Path) -> Result<Self> {
        let now = path.metadata()?;
        let times = [now.mtime(), now.mtime_nsec(), now.ctime(), now.ctime_nsec()];
        Ok(Self {
            file: (now.dev(), now.ino()),
            names: now.nlink(),
            bytes: now.len(),
            times,
        })
    }
}

impl Seen {
    pub(super) fn now(path: &Path) -> Result<Self> {
        Ok(Self {
            path: path.to_owned(),
            state: State::of(path)?,
            digest: digest_of(path)?,
        })
    }

    pub(super) fn is_unchanged(&self) -> bool {
        State::of(&self.path).is_ok_and(|now| now == self.state)
    }

    pub(super) fn bytes(&self) -> Result<Vec<u8>> {
        match self.state.bytes {
            0..=MOST_BYTES => std::fs::read(&self.path),
            _ => Err(Error::other("it is too large to be compared")),
        }
    }
}
