//! Segment files: their names and headers.

use std::fs::File;
use std::io;
use std::path::{Path, PathBuf};
use std::sync::Arc;

use bytes::{Buf, BufMut};

use crate::store::StoreError;

/// Size of a segment's header. The frames follow.
pub(super) const SEGMENT_HEADER_BYTES: usize = 32;
const MAGIC: &[u8; 8] = b"OMMA log";
const VERSION: u32 = 1;
const EXTENSION: &str = ".log";

/// A segment's header: magic (8 bytes), version (4), salt (4), number of its first frame (8), size (4), CRC-32 of all that
/// (4); little endian. Other versions keep this layout.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) struct SegmentHeader {
    /// Random for each segment; see [`super::frame`].
    pub(super) salt: u32,
    pub(super) first: u64,
    /// Size to which the file was preallocated. It never gets shorter.
    pub(super) size: u32,
}

pub(super) fn damaged(path: &Path, reason: impl ToString) -> StoreError {
    StoreError::Damaged {
        path: path.to_owned(),
        reason: reason.to_string(),
    }
}

impl SegmentHeader {
    pub(super) fn write(self) -> Vec<u8> {
        let mut bytes = MAGIC.to_vec();
        bytes.put_u32_le(VERSION);
        bytes.put_u32_le(self.salt);
        bytes.put_u64_le(self.first);
        bytes.put_u32_le(self.size);
        bytes.put_u32_le(crc32fast::hash(&bytes));
        bytes
    }

    /// Reads the header at the beginning of the segment `path`.
    pub(super) fn read(path: &Path, segment: &[u8]) -> Result<Self, StoreError> {
        let header = segment
            .first_chunk::<SEGMENT_HEADER_BYTES>()
            .ok_or_else(|| damaged(path, "it is truncated"))?;
        let mut fields = &header[MAGIC.len()..];
        let (version, salt) = (fields.get_u32_le(), fields.get_u32_le());
        let (first, size) = (fields.get_u64_le(), fields.get_u32_le());
        if !header.starts_with(MAGIC) || fields.get_u32_le() != crc32fast::hash(&header[..28]) {
            return Err(damaged(path, "its header is damaged"));
        }
        if version != VERSION {
            let reason = format!("it has format {version}, which needs a newer version of this program");
            return Err(StoreError::Open {
                path: path.to_owned(),
                source: Arc::new(io::Error::other(reason)),
            });
        }
        Ok(Self { salt, first, size })
    }
}

pub(super) fn path(folder: &Path, number: u32) -> PathBuf {
    folder.join(format!("{number:08x}{EXTENSION}"))
}

/// Numbers of the segments in `folder`, ascending.
pub(super) fn numbers(folder: &Path) -> io::Result<Vec<u32>> {
    let mut numbers = Vec::new();
    for file in std::fs::read_dir(folder)? {
        let name = file?.file_name();
        let digits = name
            .to_str()
            .and_then(|name| name.strip_suffix(EXTENSION))
            .filter(|digits| digits.len() == 8);
        numbers.extend(digits.and_then(|digits| u32::from_str_radix(digits, 16).ok()));
    }
    numbers.sort_unstable();
    Ok(numbers)
}

/// Syncs `folder`, so that a crash does not undo the creation, renaming or deletion of its files.
pub(crate) fn sync_folder(folder: &Path) -> io::Result<()> {
    File::open(folder)?.sync_all()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_damaged_segment_header_is_reported() {
        let start = SegmentHeader {
            salt: 7,
            first: 1 << 40 | 3,
            size: 40,
        };
        let (path, mut segment) = (Path::new("0000000a.log"), start.write());
        assert!(matches!(
            SegmentHeader::read(path, &segment[..31]),
            Err(StoreError::Damaged { .. })
        ));
        segment.resize(40, 0);
        assert_eq!(SegmentHeader::read(path, &segment).unwrap(), start);
        for at in 0..SEGMENT_HEADER_BYTES {
            segment[at] ^= 4;
            assert!(
                matches!(SegmentHeader::read(path, &segment), Err(StoreError::Damaged { .. })),
                "{at}"
            );
            segment[at] ^= 4;
        }
        segment[8] = 2;
        let crc = crc32fast::hash(&segment[..28]);
        segment[28..32].copy_from_slice(&crc.to_le_bytes());
        assert!(matches!(
            SegmentHeader::read(path, &segment),
            Err(StoreError::Open { .. })
        ));
    }

    #[test]
    fn other_files_are_ignored() {
        let dir = tempfile::tempdir().unwrap();
        for name in ["0000000a.log", "00000009.log", "lock", "spare", "9.log", "0000000g.log"] {
            std::fs::write(dir.path().join(name), b"").unwrap();
        }
        assert_eq!(numbers(dir.path()).unwrap(), [9, 10]);
    }
}
