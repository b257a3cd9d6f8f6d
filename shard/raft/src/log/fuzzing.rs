//! The fuzz target for WAL segments, and helpers that it shares with the frame tests.
//!
//! A *frame* is one atomic write to a segment. The *index* ([`WalIndex`]) records where each log entry is stored.

use super::change::{FrameContents, RecordHeader, decode_record_headers};
use super::frame::{FRAME_HEADER_BYTES, Frame, FrameReader, align_up, encode_frame, header_checksum};
use super::index::WalIndex;

/// The value that is mixed into the frame header checksums of the generated segments.
pub(super) const SALT: u32 = 77;
/// Sequence number of the first frame in the generated segments.
pub(super) const FIRST_FRAME: u64 = 5;
/// Offset of the first frame in the generated segments. The header itself is left as zeros.
pub(super) const SEGMENT_HEADER_BYTES: usize = 32;
/// Number of zeros after the last frame.
const TRAILING_ZEROS: usize = 1024;
/// Frames with a higher log index are not applied to the [`WalIndex`]. It fills each gap between log indexes with
/// placeholders, so such frames would only cause large allocations. A unit test covers the limit on that gap.
const MAX_ENTRY_INDEX: u64 = 1 << 12;

/// Fuzzes the encoding and decoding of frames, and the index.
///
/// The first two bytes of `input` select a byte of the segment to overwrite, and the third is its new value. The rest
/// is used twice: as the contents of the segment's frames (see [`parse_frames`]), and as a raw frame with an arbitrary
/// header.
///
/// # Panics
/// Panics if the frames do not round-trip, if the overwritten byte causes undetected damage, or if the index is
/// inconsistent.
pub fn segments(input: &[u8]) {
    let Some((&[offset_low, offset_high, new_value], input)) = input.split_first_chunk::<3>() else {
        return;
    };

    let frames = parse_frames(input);
    let (mut segment, _) = build_segment(&frames, TRAILING_ZEROS);
    let decoded = read_frames(&segment);
    assert!(frames_match(&decoded, &segment, &frames), "frames do not round-trip");
    check_index(decoded.into_iter().flatten());

    // Never write a zero: a sector that becomes all zeros is indistinguishable from one that was never written.
    if new_value != 0 {
        let offset = usize::from(u16::from_le_bytes([offset_low, offset_high])) % segment.len();
        segment[offset] = new_value;
        assert!(
            is_detected_or_harmless(&segment, &frames),
            "setting byte {offset} to {new_value} was not detected"
        );
    }

    check_arbitrary_header(input);
}

/// Splits fuzzer input into frame contents. Each is encoded as the length of the record headers (1 byte), the length of
/// the entries (1 byte), the record headers, and the entries.
fn parse_frames(mut input: &[u8]) -> Vec<FrameContents> {
    let mut frames = Vec::new();
    while let [record_headers_len, entries_len, rest @ ..] = input {
        let (record_headers, rest) = rest.split_at(rest.len().min((*record_headers_len).into()));
        let (entries, rest) = rest.split_at(rest.len().min((*entries_len).into()));
        frames.push(FrameContents {
            record_headers: record_headers.to_vec(),
            entries: entries.to_vec(),
        });
        input = rest;
    }
    frames
}

/// Builds a segment of `frames`, followed by `trailing_zeros` zero bytes.
///
/// Also returns the offset of each frame, and as the last element the offset at which another frame would start.
pub(super) fn build_segment(frames: &[FrameContents], trailing_zeros: usize) -> (Vec<u8>, Vec<usize>) {
    let mut segment = vec![0; SEGMENT_HEADER_BYTES];
    let mut offsets = vec![SEGMENT_HEADER_BYTES];
    for (sequence, contents) in (FIRST_FRAME..).zip(frames) {
        segment.extend(encode_frame(contents, segment.len(), SALT, sequence));
        segment.resize(align_up(segment.len()), 0);
        offsets.push(segment.len());
    }

    segment.resize(segment.len() + trailing_zeros, 0);
    (segment, offsets)
}

fn read_frames(segment: &[u8]) -> Vec<Result<Frame<'_>, &'static str>> {
    FrameReader::new(segment, SEGMENT_HEADER_BYTES, SALT, FIRST_FRAME, None).collect()
}

/// Returns whether the frames that were `decoded` from `segment` are exactly the `written` ones.
fn frames_match(decoded: &[Result<Frame<'_>, &str>], segment: &[u8], written: &[FrameContents]) -> bool {
    if decoded.len() != written.len() {
        return false;
    }

    decoded.iter().zip(written).all(|(result, contents)| {
        result.as_ref().is_ok_and(|frame| {
            frame.record_headers == contents.record_headers && segment[frame.entries.clone()] == contents.entries
        })
    })
}

/// Returns whether reading a modified `segment` either reports damage or still yields the `written` frames.
pub(super) fn is_detected_or_harmless(segment: &[u8], written: &[FrameContents]) -> bool {
    let decoded = read_frames(segment);
    let all_intact = decoded
        .iter()
        .all(|result| result.as_ref().is_ok_and(|frame| frame.entries_intact));
    !all_intact || frames_match(&decoded, segment, written)
}

/// Applies `frames` to an index, each as a separate segment, and checks the invariants of the index.
fn check_index<'a>(frames: impl Iterator<Item = Frame<'a>>) {
    let mut index = WalIndex::default();
    let mut last_segment = 0;
    for frame in frames {
        if exceeds_max_entry_index(&frame) {
            break;
        }
        last_segment += 1;
        if index.apply(last_segment, &frame).is_none() {
            break;
        }
    }

    // The running total of live bytes must equal the sum over all live (not truncated or purged) entries.
    let live_bytes: u64 = (1..=last_segment)
        .flat_map(|segment| index.live_entries_in(segment))
        .filter_map(|(group, log_index)| index.location(group, log_index))
        .map(|location| u64::from(location.length))
        .sum();
    assert_eq!(index.live_bytes(), live_bytes);

    // The first frame of a new segment must restore all metadata on its own.
    let snapshot = index.metadata_snapshot();
    let first_frame = Frame {
        record_headers: &snapshot.record_headers,
        entries: 0..0,
        entries_intact: true,
    };
    let mut restored = WalIndex::default();
    assert!(restored.apply(1, &first_frame).is_some());
    assert!(
        restored.metadata_snapshot().record_headers == snapshot.record_headers,
        "the metadata snapshot does not round-trip"
    );
}

fn exceeds_max_entry_index(frame: &Frame<'_>) -> bool {
    decode_record_headers(frame.record_headers)
        .any(|header| matches!(header, Some(RecordHeader::Entry { index, .. }) if index > MAX_ENTRY_INDEX))
}

/// Reads raw `input` as a segment. The first frame header is given a valid checksum, because the reader would otherwise
/// reject the header without ever using the fuzzer's values for its other fields.
fn check_arbitrary_header(input: &[u8]) {
    let mut segment = input.to_vec();
    let Some(header) = segment.first_chunk_mut::<FRAME_HEADER_BYTES>() else {
        return;
    };
    let crc = header_checksum(SALT, header);
    header[..4].copy_from_slice(&crc.to_le_bytes());
    // Make the reader expect the sequence number in the header's last field.
    let sequence = header.last_chunk().map_or(0, |bytes| u64::from_le_bytes(*bytes));

    check_index(FrameReader::new(&segment, 0, SALT, sequence, None).flatten());
}
