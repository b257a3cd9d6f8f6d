//! Corrupts the files of a node's Raft log. The `log` module of `omma-shard` documents their format.

use std::ops::Range;
use std::path::{Path, PathBuf};

use anyhow::{Result, ensure};

/// A record kind: its tag byte and, for records other than log entries, the index that identifies the record.
pub(crate) type Kind = (u8, Option<u64>);
pub(crate) const ENTRY: Kind = (1, None);
pub(crate) const VOTE: Kind = (2, Some(0));

/// The size of a segment header, and of a frame header.
const HEADER_BYTES: usize = 32;

const RECORD_HEADER_BYTES: usize = 17;

/// Returns the paths of the log segments, oldest first.
fn segments(folder: &Path) -> Result<Vec<PathBuf>> {
    let mut matches = Vec::new();
    for file in std::fs::read_dir(folder)? {
        matches.push(file?.path());
    }
    matches.retain(|path| path.extension().is_some_and(|extension| extension == "log"));
    matches.sort();
    ensure!(!matches.is_empty(), "no log in {}", folder.display());
    Ok(matches)
}

/// Flips a bit in the header of the log's first frame. Returns the file and its previous content.
pub(crate) fn flip_header(folder: &Path) -> Result<(PathBuf, Vec<u8>)> {
    let path = segments(folder)?.remove(0);
    let original = std::fs::read(&path)?;
    let mut bytes = original.clone();
    bytes[HEADER_BYTES + 8] ^= 4;
    std::fs::write(&path, bytes)?;
    Ok((path, original))
}

/// Flips a bit in the last record of this kind and group.
pub(crate) fn flip_last(folder: &Path, group: u32, kind: Kind) -> Result<()> {
    for path in segments(folder)?.iter().rev() {
        let mut bytes = std::fs::read(path)?;
        if let Some(value) = value_ranges(&bytes, group, kind).pop() {
            bytes[value.start + value.len() / 2] ^= 0x10;
            return Ok(std::fs::write(path, bytes)?);
        }
    }
    anyhow::bail!("no such record of group {group} in {}", folder.display())
}

fn read_u32(bytes: &[u8], offset: usize) -> usize {
    bytes[offset..]
        .first_chunk()
        .map_or(0, |chunk| u32::from_le_bytes(*chunk)) as usize
}

/// Byte ranges of the values of all records of this kind and group in a segment.
fn value_ranges(segment: &[u8], group: u32, (tag, expected_index): Kind) -> Vec<Range<usize>> {
    let mut matches = Vec::new();
    let mut frame = HEADER_BYTES;
    while frame + HEADER_BYTES < segment.len() && read_u32(segment, frame) != 0 {
        let mut offset = frame + HEADER_BYTES;
        let headers_end = offset + read_u32(segment, frame + 4);
        let mut entry = headers_end;
        let frame_end = headers_end + read_u32(segment, frame + 8) + 1;
        while offset < headers_end {
            let record_tag = segment[offset];
            let record_group = read_u32(segment, offset + 1);
            let index = read_u32(segment, offset + 5);
            let length = read_u32(segment, offset + 13);
            offset += RECORD_HEADER_BYTES;
            let cursor = if record_tag == ENTRY.0 { &mut entry } else { &mut offset };
            let value = *cursor..*cursor + length;
            *cursor = value.end;
            if record_tag == tag
                && record_group == group as usize
                && expected_index.is_none_or(|expected_index| expected_index == index as u64)
                && length > 0
            {
                matches.push(value);
            }
        }
        frame = frame_end.next_multiple_of(HEADER_BYTES);
    }
    matches
}
