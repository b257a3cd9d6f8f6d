//! What the file system knows of a file.

use std::fs::Metadata;
use std::io::Result;
use std::os::unix::fs::MetadataExt;
use std::path::Path;
use std::time::{SystemTime, UNIX_EPOCH};

/// Size and time of a file. They show whether it has changed.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub struct Stamp {
    /// Size of the file.
    pub bytes: u64,
    /// Nanoseconds since 1970; 0 if unknown.
    pub modified: u64,
}

impl From<&Metadata> for Stamp {
    fn from(metadata: &Metadata) -> Self {
        Self {
            bytes: metadata.len(),
            modified: metadata.modified().map_or(0, nanos),
        }
    }
}

/// Nanoseconds since 1970; 0 for what is before.
pub(crate) fn nanos(time: SystemTime) -> u64 {
    let since = time.duration_since(UNIX_EPOCH).unwrap_or_default();
    u64::try_from(since.as_nanos()).unwrap_or_default()
}

/// The same for all names of one file, also after its disk was mounted again, which may change the device's number.
pub(crate) fn identity(metadata: &Metadata) -> u64 {
    metadata.ino().rotate_left(32) ^ metadata.created().map_or(0, nanos)
}

/// Of all its bytes. Blocks.
pub(crate) fn digest_of(path: &Path) -> Result<blake3::Hash> {
    Ok(blake3::Hasher::new()
        .update_reader(std::fs::File::open(path)?)?
        .finalize())
}
