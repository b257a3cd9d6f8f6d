//! File system metadata for change detection.

use std::fs::Metadata;
use std::io::Result;
use std::os::unix::fs::MetadataExt;
use std::path::Path;
use std::time::{SystemTime, UNIX_EPOCH};

/// The size and modification time of a file, which are compared to detect changes.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub struct FileStat {
    /// The file size.
    pub bytes: u64,
    /// The modification time in nanoseconds since the Unix epoch, or 0 if unknown.
    pub mtime_nanos: u64,
}

impl From<&Metadata> for FileStat {
    fn from(metadata: &Metadata) -> Self {
        Self {
            bytes: metadata.len(),
            mtime_nanos: metadata.modified().map_or(0, unix_nanos),
        }
    }
}

/// Converts a time to nanoseconds since the Unix epoch. Earlier times become 0.
pub fn unix_nanos(time: SystemTime) -> u64 {
    let since_epoch = time.duration_since(UNIX_EPOCH).unwrap_or_default();
    u64::try_from(since_epoch.as_nanos()).unwrap_or_default()
}

/// Returns an identifier that all links to a file share, by mixing its inode number with its creation time. The device
/// number is not included, because it may change on a remount.
pub(crate) fn inode_id(metadata: &Metadata) -> u64 {
    metadata.ino().rotate_left(32) ^ metadata.created().map_or(0, unix_nanos)
}

/// Hashes the content of a file. Performs blocking I/O.
///
/// # Errors
/// Fails if the file cannot be read.
pub fn hash_file(path: &Path) -> Result<blake3::Hash> {
    Ok(blake3::Hasher::new()
        .update_reader(std::fs::File::open(path)?)?
        .finalize())
}
