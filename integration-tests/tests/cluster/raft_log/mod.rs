//! Damages the files of a node's Raft log. The folder `log` of `omma-shard` describes their format.

use std::ops::Range;
use std::path::{Path, PathBuf};

use anyhow::{Result, ensure};

/// Kind of a record: its first byte, and for notes the number of the note.
pub(crate) type Kind = (u8, Option<u64>);
pub(crate) const ENTRY: Kind = (1, None);
pub(crate) const VOTE: Kind = (2, Some(0));

/// Bytes of a segment's header, and of a frame's header.
const HEADER: usize = 32;
/// Bytes of a record's header.
const HEAD: usize = 17;

/// The segments, oldest first.
fn segments(folder: &Path) -> Result<Vec<PathBuf>> {
    let mut found = Vec::new();
    for file in std::fs::read_dir(folder)? {
        found.push(file?.path());
    }
    found.retain(|path| path.extension().is_some_and(|extension| extension == "log"));
    found.sort();
    ensure!(!found.is_empty(), "no log in {}", folder.display());
    Ok(found)
}

/// Flips a bit in the header of the log's first frame. Returns the file and its previous content.
pub(crate) fn flip_header(folder: &Path) -> Result<(PathBuf, Vec<u8>)> {
    let path = segments(folder)?.remove(0);
    let whole = std::fs::read(&path)?;
    let mut bytes = whole.clone();
    bytes[HEADER + 8] ^= 4;
    std::fs::write(&path, bytes)?;
    Ok((path, whole))
}

/// Flips a bit in the last record of this kind and group.
pub(crate) fn flip_last(folder: &Path, group: u32, kind: Kind) -> Result<()> {
    for path in segments(folder)?.iter().rev() {
        let mut bytes = std::fs::read(path)?;
        if let Some(value) = values(&bytes, group, kind).pop() {
            bytes[value.start + value.len() / 2] ^= 0x10;
            return Ok(std::fs::write(path, bytes)?);
        }
    }
    anyhow::bail!("no such record of group {group} in {}", folder.display())
}

fn number(bytes: &[u8], at: usize) -> usize {
    bytes[at..]
        .first_chunk()
        .map_or(0, |number| u32::from_le_bytes(*number)) as usize
}

/// Byte ranges of the values of all records of this kind and group in a segment.
fn values(segment: &[u8], group: u32, (tag, which): Kind) -> Vec<Range<usize>> {
    let mut found = Vec::new();
    let mut frame = HEADER;
    while frame + HEADER < segment.len() && number(segment, frame) != 0 {
        let mut at = frame + HEADER;
        let heads_end = at + number(segment, frame + 4);
        let mut entry = heads_end;
        let frame_end = heads_end + number(segment, frame + 8) + 1;
        while at < heads_end {
            let is = segment[at];
            let of = number(segment, at + 1);
            let index = number(segment, at + 5);
            let length = number(segment, at + 13);
            at += HEAD;
            let place = if is == ENTRY.0 { &mut entry } else { &mut at };
            let value = *place..*place + length;
            *place = value.end;
            if is == tag && of == group as usize && which.is_none_or(|which| which == index as u64) && length > 0 {
                found.push(value);
            }
        }
        frame = frame_end.next_multiple_of(HEADER);
    }
    found
}
