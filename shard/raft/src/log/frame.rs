//! The on-disk format of the write-ahead log. Each write to a segment file is one *frame*. This module performs no I/O.
//!
//! # Layout
//! A frame starts at a multiple of 32 bytes. Integers are little-endian.
//!
//! | bytes | field |
//! |--:|---|
//! | 4 | CRC-32 of the segment's random salt and the rest of this 32-byte header |
//! | 4 | length of the record headers |
//! | 4 | length of the entries |
//! | 4 | CRC-32 of the record headers |
//! | 4 | CRC-32 of the entries |
//! | 4 | number of sectors in which the frame's body (everything after the header) is all zeros |
//! | 8 | sequence number, which continues from one segment to the next |
//! | variable | record headers (see [`super::change`]) |
//! | variable | entries: the payloads of the Raft log entries that the record headers describe |
//! | 1 | a nonzero end marker |
//!
//! # Torn writes and damage
//! Recovery must discard a torn write, which was never acknowledged, but must report damage to an acknowledged write.
//! Two rules let it tell them apart: a frame is written only after the previous one is durable, and only over zeros.
//!
//! A crash or a power failure can therefore tear only the last frame, and the missing parts read as zeros. A frame can
//! be torn in two ways:
//!
//! - Its end is missing. The end marker is then zero.
//! - Whole sectors are missing, because a disk writes sectors atomically but in any order. The frame then has more
//!   all-zero sectors than its header has counted. The header itself never spans two sectors.
//!
//! Anything else is damage: a wrong byte in the last frame, or an incomplete frame that is not the last.

use std::ops::Range;

use bytes::{Buf, BufMut};

use super::change::FrameContents;

/// Every frame starts at a multiple of this many bytes.
const ALIGNMENT: usize = 32;
/// Size of a frame header.
pub(super) const FRAME_HEADER_BYTES: usize = 32;
/// Size of the unit that a disk writes atomically.
pub(super) const SECTOR_BYTES: usize = 512;
/// The last byte of every frame.
const END_MARKER: u8 = 0xE5;
const END_MARKER_BYTES: usize = 1;
/// Size of the checksum at the start of a frame header.
const HEADER_CRC_BYTES: usize = 4;

/// Returns the size of the frame for `contents`, without the padding that follows it.
pub(super) fn encoded_frame_len(contents: &FrameContents) -> usize {
    FRAME_HEADER_BYTES + contents.record_headers.len() + contents.entries.len() + END_MARKER_BYTES
}

/// Encodes the frame with the given `sequence` number, to be written at `offset` in a segment with the given `salt`.
pub(super) fn encode_frame(contents: &FrameContents, offset: usize, salt: u32, sequence: u64) -> Vec<u8> {
    let mut frame = Vec::with_capacity(encoded_frame_len(contents));
    frame.extend([0; FRAME_HEADER_BYTES]);
    frame.extend_from_slice(&contents.record_headers);
    frame.extend_from_slice(&contents.entries);
    frame.push(END_MARKER);

    let zero_sectors = count_zero_sectors(&frame[FRAME_HEADER_BYTES..], offset + FRAME_HEADER_BYTES);
    let mut header = &mut frame[HEADER_CRC_BYTES..FRAME_HEADER_BYTES];
    header.put_u32_le(contents.record_headers.len() as u32);
    header.put_u32_le(contents.entries.len() as u32);
    header.put_u32_le(crc32fast::hash(&contents.record_headers));
    header.put_u32_le(crc32fast::hash(&contents.entries));
    header.put_u32_le(zero_sectors);
    header.put_u64_le(sequence);

    let crc = header_checksum(salt, &frame[..FRAME_HEADER_BYTES]);
    frame[..HEADER_CRC_BYTES].copy_from_slice(&crc.to_le_bytes());
    frame
}

/// Rounds `offset` up to the next position at which a frame can start.
pub(super) fn align_up(offset: usize) -> usize {
    offset.next_multiple_of(ALIGNMENT)
}

/// Splits `bytes`, which are located at `offset` in a segment, at sector boundaries, and counts the parts that are all
/// zeros.
fn count_zero_sectors(bytes: &[u8], offset: usize) -> u32 {
    let bytes_to_boundary = SECTOR_BYTES - offset % SECTOR_BYTES;
    let (first_sector, rest) = bytes.split_at(bytes.len().min(bytes_to_boundary));

    let sectors = std::iter::once(first_sector).chain(rest.chunks(SECTOR_BYTES));
    sectors.filter(|sector| is_all_zeros(sector)).count() as u32
}

pub(super) fn is_all_zeros(bytes: &[u8]) -> bool {
    // `bytes` can be a whole segment, and comparing chunks is faster than comparing single bytes.
    bytes
        .chunks(ALIGNMENT)
        .all(|chunk| *chunk == [0; ALIGNMENT][..chunk.len()])
}

/// A decoded frame header. The module documentation describes the fields.
struct FrameHeader {
    record_headers_len: usize,
    entries_len: usize,
    record_headers_crc: u32,
    entries_crc: u32,
    zero_sectors: u32,
    sequence: u64,
}

impl FrameHeader {
    /// Decodes a header of a segment with the given `salt`, or returns `None` if the checksum does not match.
    fn decode(mut bytes: &[u8], salt: u32) -> Option<Self> {
        let expected_crc = header_checksum(salt, bytes);
        if bytes.get_u32_le() != expected_crc {
            return None;
        }

        Some(Self {
            record_headers_len: bytes.get_u32_le() as usize,
            entries_len: bytes.get_u32_le() as usize,
            record_headers_crc: bytes.get_u32_le(),
            entries_crc: bytes.get_u32_le(),
            zero_sectors: bytes.get_u32_le(),
            sequence: bytes.get_u64_le(),
        })
    }
}

/// Computes the checksum of a frame header. The first four bytes of `header`, which store the checksum, are skipped.
///
/// Clients control the contents of entries but do not know the segment's random `salt`, so they cannot craft an entry
/// that recovery mistakes for a frame.
pub(super) fn header_checksum(salt: u32, header: &[u8]) -> u32 {
    let mut hasher = crc32fast::Hasher::new();
    hasher.update(&salt.to_le_bytes());
    hasher.update(&header[HEADER_CRC_BYTES..]);
    hasher.finalize()
}

/// A decoded frame.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(super) struct Frame<'a> {
    /// The encoded record headers. Their checksum has been verified.
    pub(super) record_headers: &'a [u8],
    /// Byte range of the entries in the segment.
    pub(super) entries: Range<usize>,
    /// Whether the entries match their checksum. If not, at least one of them is damaged.
    pub(super) entries_intact: bool,
}

/// An iterator over the frames of one segment.
///
/// It ends at the end of the data or at a torn write. If it finds damage outside the entries, it yields a description
/// of the damage and then ends.
pub(super) struct FrameReader<'a> {
    segment: &'a [u8],
    salt: u32,
    /// Byte offset of the next frame.
    pub(super) offset: usize,
    /// Sequence number of the next frame.
    pub(super) next_frame: u64,
    /// Sequence number of the next segment's first frame, if known. All frames before it were durable, so none can be
    /// torn.
    end_frame: Option<u64>,
    finished: bool,
}

impl<'a> FrameReader<'a> {
    /// Creates a reader for a segment whose first frame is at `offset` and has the sequence number `first_frame`.
    /// `end_frame` is the sequence number with which the next segment starts, or `None` for the last segment.
    pub(super) fn new(segment: &'a [u8], offset: usize, salt: u32, first_frame: u64, end_frame: Option<u64>) -> Self {
        Self {
            segment,
            salt,
            offset,
            next_frame: first_frame,
            end_frame,
            finished: false,
        }
    }

    /// Decodes the frame at the current offset. Returns `None` at the end of the data or at a torn write.
    fn decode_next(&self) -> Result<Option<Frame<'a>>, &'static str> {
        let rest = self.segment.get(self.offset..).unwrap_or_default();
        let Some(header_bytes) = rest.first_chunk::<FRAME_HEADER_BYTES>() else {
            return self.classify_incomplete(None);
        };
        let Some(header) = FrameHeader::decode(header_bytes, self.salt) else {
            // A torn write either lost the header's whole sector, or stopped within the header.
            let may_be_torn = is_all_zeros(header_bytes) || is_all_zeros(&rest[FRAME_HEADER_BYTES..]);
            if may_be_torn {
                return self.classify_incomplete(None);
            }
            return Err("damaged frame header");
        };
        if header.sequence != self.next_frame {
            return Err("unexpected frame sequence number");
        }

        let body_start = self.offset + FRAME_HEADER_BYTES;
        let entries_start = body_start + header.record_headers_len;
        let entries_end = entries_start + header.entries_len;
        let entries = self.verified_bytes(entries_start..entries_end, header.entries_crc);
        let record_headers = self.verified_bytes(body_start..entries_start, header.record_headers_crc);
        let frame = record_headers.map(|record_headers| Frame {
            record_headers,
            entries: entries_start..entries_end,
            entries_intact: entries.is_some(),
        });
        if frame.as_ref().is_some_and(|frame| frame.entries_intact) {
            return Ok(frame);
        }

        // A checksum does not match, so look for the signs of a torn write. If the segment was not preallocated, the
        // file may end within the frame.
        let body_end = (entries_end + END_MARKER_BYTES).min(self.segment.len());
        let body = self.segment.get(body_start..body_end).unwrap_or_default();
        let has_end_marker = self.segment.get(entries_end).is_some_and(|marker| *marker != 0);
        if !has_end_marker || count_zero_sectors(body, body_start) > header.zero_sectors {
            return self.classify_incomplete(frame);
        }

        // The frame was written completely, and damaged later.
        frame.map(Some).ok_or("damaged record headers in the frame")
    }

    /// Returns the bytes in `range` if the segment contains them and their checksum is `crc`.
    fn verified_bytes(&self, range: Range<usize>, crc: u32) -> Option<&'a [u8]> {
        self.segment.get(range).filter(|bytes| crc32fast::hash(bytes) == crc)
    }

    /// Decides whether an absent or incomplete frame at the current offset is the end of the log or damage.
    /// `partial_frame` is the frame, if its record headers are readable.
    ///
    /// If a later frame exists, this one must have been durable, so it is damaged. Otherwise it is a torn write or was
    /// never written, and the result is `None`.
    fn classify_incomplete(&self, partial_frame: Option<Frame<'a>>) -> Result<Option<Frame<'a>>, &'static str> {
        let was_durable = match self.end_frame {
            Some(end_frame) => self.next_frame < end_frame,
            None => self.has_later_frame(),
        };
        if !was_durable {
            return Ok(None);
        }

        let frame = partial_frame.ok_or("missing frame")?;
        Ok(Some(Frame {
            entries_intact: false,
            ..frame
        }))
    }

    /// Scans the rest of the segment for a valid frame header with a higher sequence number.
    fn has_later_frame(&self) -> bool {
        let max_frames = (self.segment.len() / ALIGNMENT) as u64;
        let later_sequences = self.next_frame.saturating_add(1)..=self.next_frame.saturating_add(max_frames);

        let rest = self.segment.get(self.offset + ALIGNMENT..).unwrap_or_default();
        let mut candidates = rest
            .chunks_exact(ALIGNMENT)
            .filter_map(|bytes| bytes.first_chunk::<FRAME_HEADER_BYTES>());
        candidates.any(|header| {
            // There are many candidates, so check the sequence number (the last field) before computing the checksum.
            let sequence = header.last_chunk().map(|bytes| u64::from_le_bytes(*bytes));
            sequence.is_some_and(|sequence| later_sequences.contains(&sequence))
                && FrameHeader::decode(header, self.salt).is_some()
        })
    }
}

impl<'a> Iterator for FrameReader<'a> {
    type Item = Result<Frame<'a>, &'static str>;

    fn next(&mut self) -> Option<Self::Item> {
        if self.finished {
            return None;
        }

        let item = self.decode_next().transpose();
        if let Some(Ok(frame)) = &item {
            // Skip the end marker and the padding.
            self.offset = align_up(frame.entries.end + END_MARKER_BYTES);
            self.next_frame = self.next_frame.saturating_add(1);
        } else {
            self.finished = true;
        }
        item
    }
}

#[cfg(test)]
mod tests;
