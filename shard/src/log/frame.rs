//! Frames: each write to a segment is one frame. A start can tell a torn write from damage. Pure.
//!
//! A frame begins at a multiple of 32 bytes with a header of 32 bytes, little endian: checksum of the header and the
//! segment's salt (4), lengths of the record headers and of the entries (4, 4), their checksums (4, 4), blank sectors (4),
//! frame number (8). The record headers, the entries and a byte that is not zero follow. Numbers continue from segment to
//! segment.
//!
//! A frame is written once the previous one is on disk, and only over zeros. So only the last write can be torn, by a kill
//! or a power failure, and what it lacks is zero: its end, or whole sectors (disks write sectors as a whole, in any order).
//! The header lies within one sector, and counts the sectors of its frame that contain only zeros. Everything else is
//! damage: a wrong byte in the last frame, or a torn frame before the last.

use std::ops::Range;

use bytes::{Buf, BufMut};

use super::change::FrameContents;

const ALIGN: usize = 32;
/// Size of a frame's header.
pub(super) const HEADER: usize = 32;
/// Bytes that a disk writes as a whole.
pub(super) const SECTOR: usize = 512;
/// The last byte of a frame.
const END: u8 = 0xE5;

/// The bytes of a frame that is written at offset `at`.
pub(super) fn frame(contents: &FrameContents, at: usize, salt: u32, number: u64) -> Vec<u8> {
    let FrameContents {
        record_headers,
        entries,
    } = contents;
    let mut frame = Vec::with_capacity(HEADER + record_headers.len() + entries.len() + 1);
    frame.extend([0; HEADER]);
    frame.extend_from_slice(record_headers);
    frame.extend_from_slice(entries);
    frame.push(END);
    let blank = blank_sectors(&frame[HEADER..], at + HEADER);
    let mut header = &mut frame[4..HEADER];
    header.put_u32_le(record_headers.len() as u32);
    header.put_u32_le(entries.len() as u32);
    header.put_u32_le(crc32fast::hash(record_headers));
    header.put_u32_le(crc32fast::hash(entries));
    header.put_u32_le(blank);
    header.put_u64_le(number);
    let crc = checksum(salt, &frame[..HEADER]);
    frame[..4].copy_from_slice(&crc.to_le_bytes());
    frame
}

/// Where the next frame begins if the previous data end at `end`.
pub(super) fn aligned(end: usize) -> usize {
    end.next_multiple_of(ALIGN)
}

/// How many sectors the bytes at offset `at` touch with only zeros.
fn blank_sectors(bytes: &[u8], at: usize) -> u32 {
    let (first, rest) = bytes.split_at(bytes.len().min(SECTOR - at % SECTOR));
    let sectors = std::iter::once(first).chain(rest.chunks(SECTOR));
    sectors.filter(|sector| is_zero(sector)).count() as u32
}

pub(super) fn is_zero(bytes: &[u8]) -> bool {
    // In pieces, because `bytes` can be a whole segment.
    bytes.chunks(ALIGN).all(|piece| *piece == [0; ALIGN][..piece.len()])
}

struct Header {
    record_headers: usize,
    entries: usize,
    record_headers_crc: u32,
    entries_crc: u32,
    blank: u32,
    number: u64,
}

impl Header {
    /// `None` if `bytes` are no header of a segment with this salt.
    fn read(mut bytes: &[u8], salt: u32) -> Option<Self> {
        let crc = checksum(salt, bytes);
        (bytes.get_u32_le() == crc).then(|| Self {
            record_headers: bytes.get_u32_le() as usize,
            entries: bytes.get_u32_le() as usize,
            record_headers_crc: bytes.get_u32_le(),
            entries_crc: bytes.get_u32_le(),
            blank: bytes.get_u32_le(),
            number: bytes.get_u64_le(),
        })
    }
}

/// Clients choose the contents of entries, but do not know the salt. So no entry can pass for a frame.
pub(super) fn checksum(salt: u32, header: &[u8]) -> u32 {
    let mut hasher = crc32fast::Hasher::new();
    hasher.update(&salt.to_le_bytes());
    hasher.update(&header[4..]);
    hasher.finalize()
}

/// A frame in a segment.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(super) struct Frame<'a> {
    pub(super) record_headers: &'a [u8],
    /// Offsets of its entries in the segment.
    pub(super) entries: Range<usize>,
    /// Whether the entries are as they were written.
    pub(super) intact: bool,
}

/// The frames of a segment, in order. An error is the last item.
pub(super) struct Frames<'a> {
    segment: &'a [u8],
    salt: u32,
    /// Offset of the next frame, and its number.
    pub(super) at: usize,
    pub(super) number: u64,
    /// Number of the next segment's first frame, if there is one. All frames before it were on disk.
    until: Option<u64>,
    over: bool,
}

impl<'a> Frames<'a> {
    /// For a segment whose first frame is at `at`.
    pub(super) fn new(segment: &'a [u8], at: usize, salt: u32, number: u64, until: Option<u64>) -> Self {
        Self {
            segment,
            salt,
            at,
            number,
            until,
            over: false,
        }
    }

    /// The next frame; `None` if there is none, or only a torn write.
    fn read_next(&self) -> Result<Option<Frame<'a>>, &'static str> {
        let rest = self.segment.get(self.at..).unwrap_or_default();
        let Some(bytes) = rest.first_chunk::<HEADER>() else {
            return self.unwritten(None);
        };
        let Some(header) = Header::read(bytes, self.salt) else {
            // A torn write may have left only its first bytes, or everything but these.
            let is_torn = is_zero(bytes) || is_zero(&rest[HEADER..]);
            return if is_torn {
                self.unwritten(None)
            } else {
                Err("a frame's header is damaged")
            };
        };
        if header.number != self.number {
            return Err("a frame has a wrong number");
        }
        let record_headers = self.at + HEADER..self.at + HEADER + header.record_headers;
        let entries = record_headers.end..record_headers.end + header.entries;
        let read = |range: &Range<usize>, crc| {
            self.segment
                .get(range.clone())
                .filter(|bytes| crc32fast::hash(bytes) == crc)
        };
        let intact = read(&entries, header.entries_crc).is_some();
        let frame = read(&record_headers, header.record_headers_crc).map(|record_headers| Frame {
            record_headers,
            entries: entries.clone(),
            intact,
        });
        if frame.as_ref().is_some_and(|frame| frame.intact) {
            return Ok(frame);
        }
        // A file can end where nothing more was written.
        let body = self
            .segment
            .get(record_headers.start..(entries.end + 1).min(self.segment.len()))
            .unwrap_or_default();
        let ended = self.segment.get(entries.end).is_some_and(|end| *end != 0);
        if !ended || blank_sectors(body, record_headers.start) > header.blank {
            return self.unwritten(frame);
        }
        frame.map(Some).ok_or("a frame's record headers are damaged")
    }

    /// For a frame of which at most `readable` was written. It is damaged if something was written after it, because
    /// then it was on disk.
    fn unwritten(&self, readable: Option<Frame<'a>>) -> Result<Option<Frame<'a>>, &'static str> {
        match self.until.map_or_else(|| self.has_later(), |until| self.number < until) {
            true => readable
                .map(|frame| Some(Frame { intact: false, ..frame }))
                .ok_or("a frame is missing"),
            false => Ok(None),
        }
    }

    fn has_later(&self) -> bool {
        let most = (self.segment.len() / ALIGN) as u64;
        let later = self.number.saturating_add(1)..=self.number.saturating_add(most);
        let rest = self.segment.get(self.at + ALIGN..).unwrap_or_default();
        let mut headers = rest
            .chunks_exact(ALIGN)
            .filter_map(|bytes| bytes.first_chunk::<HEADER>());
        // The numbers are compared first, because there can be many places to look at.
        headers.any(|bytes| {
            let number = bytes.last_chunk().map(|number| u64::from_le_bytes(*number));
            number.is_some_and(|number| later.contains(&number)) && Header::read(bytes, self.salt).is_some()
        })
    }
}

impl<'a> Iterator for Frames<'a> {
    type Item = Result<Frame<'a>, &'static str>;

    fn next(&mut self) -> Option<Self::Item> {
        let found = if self.over { None } else { self.read_next().transpose() };
        match &found {
            Some(Ok(frame)) => {
                self.at = aligned(frame.entries.end + 1);
                self.number = self.number.saturating_add(1);
            }
            _ => self.over = true,
        }
        found
    }
}

#[cfg(test)]
mod tests;
