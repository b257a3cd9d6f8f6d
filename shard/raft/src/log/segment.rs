//! Names and headers of the WAL's segment files.
//!
//! Segments are numbered consecutively. A file's name is its number in eight hexadecimal digits, as in `0000000a.log`.
//!
//! The header is followed by *frames*, each of which is one atomic write.

use std::fs::File;
use std::io;
use std::path::{Path, PathBuf};
use std::sync::Arc;

use bytes::{Buf, BufMut};

use crate::store::StoreError;

/// Size of a segment header. The first frame starts right after it.
pub(super) const SEGMENT_HEADER_BYTES: usize = 32;
/// Offset of the checksum in a segment header. The checksum covers all bytes before it.
const CHECKSUM_OFFSET: usize = 28;
const MAGIC: &[u8; 8] = b"OMMA log";
const FORMAT_VERSION: u32 = 1;
const EXTENSION: &str = ".log";

/// The header at the start of every segment.
///
/// Integers are little-endian. Future format versions must keep this layout, so that an older program can tell a newer
/// format from damage.
///
/// | bytes | field |
/// |--:|---|
/// | 8 | magic number |
/// | 4 | format version |
/// | 4 | `salt` |
/// | 8 | `first_frame` |
/// | 4 | `initial_size` |
/// | 4 | CRC-32 of the preceding fields |
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) struct SegmentHeader {
    /// A random value that is mixed into the checksum of each frame header. See [`super::frame::header_checksum`].
    pub(super) salt: u32,
    /// Sequence number of the segment's first frame.
    pub(super) first_frame: u64,
    /// Size in bytes with which the file was created. A segment never shrinks, so a shorter file is damaged.
    pub(super) initial_size: u32,
}

/// Returns the error for a damaged segment at `path`.
pub(super) fn damaged(path: &Path, reason: impl ToString) -> StoreError {
    StoreError::Damaged {
        path: path.to_owned(),
        reason: reason.to_string(),
    }
}

impl SegmentHeader {
    pub(super) fn encode(self) -> Vec<u8> {
        let mut bytes = MAGIC.to_vec();
        bytes.put_u32_le(FORMAT_VERSION);
        bytes.put_u32_le(self.salt);
        bytes.put_u64_le(self.first_frame);
        bytes.put_u32_le(self.initial_size);
        bytes.put_u32_le(crc32fast::hash(&bytes));
        bytes
    }

    /// Decodes the header at the start of `segment`. `path` is used only in errors.
    ///
    /// # Errors
    /// Returns [`StoreError::Damaged`] if the header is incomplete or has a wrong magic number or checksum, and
    /// [`StoreError::Open`] if its format version is unknown.
    pub(super) fn decode(path: &Path, segment: &[u8]) -> Result<Self, StoreError> {
        let header = segment
            .first_chunk::<SEGMENT_HEADER_BYTES>()
            .ok_or_else(|| damaged(path, "the segment is truncated"))?;

        let mut fields = &header[MAGIC.len()..];
        let version = fields.get_u32_le();
        let salt = fields.get_u32_le();
        let first_frame = fields.get_u64_le();
        let initial_size = fields.get_u32_le();
        let checksum = fields.get_u32_le();

        if !header.starts_with(MAGIC) || checksum != crc32fast::hash(&header[..CHECKSUM_OFFSET]) {
            return Err(damaged(path, "the segment header is invalid"));
        }
        if version != FORMAT_VERSION {
            let reason = format!("the segment has format version {version}, which requires a newer version of Omma");
            return Err(StoreError::Open {
                path: path.to_owned(),
                source: Arc::new(io::Error::other(reason)),
            });
        }

        Ok(Self {
            salt,
            first_frame,
            initial_size,
        })
    }
}

/// Returns the path of segment `number` in `dir`.
pub(super) fn path(dir: &Path, number: u32) -> PathBuf {
    dir.join(format!("{number:08x}{EXTENSION}"))
}

/// Lists the numbers of the segments in `dir` in ascending order. Other files are ignored.
pub(super) fn list(dir: &Path) -> io::Result<Vec<u32>> {
    let mut numbers = Vec::new();
    for entry in std::fs::read_dir(dir)? {
        let name = entry?.file_name();
        if let Some(number) = name.to_str().and_then(parse_file_name) {
            numbers.push(number);
        }
    }

    numbers.sort_unstable();
    Ok(numbers)
}

/// Returns the segment number in a file name, or `None` if the file is not a segment.
fn parse_file_name(name: &str) -> Option<u32> {
    let digits = name.strip_suffix(EXTENSION)?;
    if digits.len() != 8 {
        return None;
    }
    u32::from_str_radix(digits, 16).ok()
}

/// Fsyncs a directory, so that a crash cannot undo the creation, renaming or deletion of its files.
pub(crate) fn sync_dir(dir: &Path) -> io::Result<()> {
    File::open(dir)?.sync_all()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn damaged_or_newer_segment_header_is_rejected() {
        let header = SegmentHeader {
            salt: 7,
            first_frame: 1 << 40 | 3,
            initial_size: 40,
        };
        let path = Path::new("0000000a.log");
        let mut segment = header.encode();

        let truncated = SegmentHeader::decode(path, &segment[..31]);
        assert!(matches!(truncated, Err(StoreError::Damaged { .. })));

        segment.resize(40, 0);
        assert_eq!(SegmentHeader::decode(path, &segment).unwrap(), header);

        for offset in 0..SEGMENT_HEADER_BYTES {
            segment[offset] ^= 4;
            let flipped = SegmentHeader::decode(path, &segment);
            assert!(matches!(flipped, Err(StoreError::Damaged { .. })), "offset {offset}");
            segment[offset] ^= 4;
        }

        // An intact header of format version 2.
        segment[8] = 2;
        let checksum = crc32fast::hash(&segment[..28]);
        segment[28..32].copy_from_slice(&checksum.to_le_bytes());
        let newer = SegmentHeader::decode(path, &segment);
        assert!(matches!(newer, Err(StoreError::Open { .. })));
    }

    #[test]
    fn list_ignores_files_that_are_not_segments() {
        let dir = tempfile::tempdir().unwrap();
        for name in ["0000000a.log", "00000009.log", "lock", "spare", "9.log", "0000000g.log"] {
            std::fs::write(dir.path().join(name), b"").unwrap();
        }

        assert_eq!(list(dir.path()).unwrap(), [9, 10]);
    }
}
