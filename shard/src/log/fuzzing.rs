//! The fuzz target for segments of the Raft log.

use super::change::{FrameContents, RecordHeader, record_headers};
use super::frame::{Frame, Frames, HEADER, aligned, checksum, frame};
use super::index::Index;

pub(super) const SALT: u32 = 77;
pub(super) const FIRST: u64 = 5;
/// Where the first frame begins.
pub(super) const SEGMENT_HEADER_BYTES: usize = 32;
/// Zeros after the last frame.
const TRAILING_ZEROS: usize = 1024;
/// Largest index of an entry. Missing entries before it take memory, up to a limit that has a test of its own.
const MAX_ENTRY_INDEX: u64 = 1 << 12;

/// The first three bytes choose a byte to change, and its new value. The others are read as frames (see [`frames`]), and as
/// one frame with any header.
///
/// If frames are not read as they were written, if a changed byte causes undetected damage, or if the index miscounts.
pub fn segments(bytes: &[u8]) {
    let Some(([low, high, byte], bytes)) = bytes.split_first_chunk() else {
        return;
    };
    let frames = frames(bytes);
    let (mut segment, _) = segment(&frames, TRAILING_ZEROS);
    assert!(same(&read(&segment), &segment, &frames), "not read as written");
    check_index(read(&segment).into_iter().flatten());
    let at = usize::from(u16::from_le_bytes([*low, *high])) % segment.len();
    // A sector that becomes all zeros looks as if it was never written.
    if *byte != 0 {
        segment[at] = *byte;
        assert!(
            is_reported_or_harmless(&segment, &frames),
            "byte {at} became {byte} unnoticed"
        );
    }
    check_any_header(bytes);
}

/// Each frame is the length of its record headers (1 byte), the length of its entries (1), and both of these.
fn frames(mut bytes: &[u8]) -> Vec<FrameContents> {
    let mut frames = Vec::new();
    while let [record_headers, entries, rest @ ..] = bytes {
        let (record_headers, rest) = rest.split_at(rest.len().min((*record_headers).into()));
        let (entries, rest) = rest.split_at(rest.len().min((*entries).into()));
        frames.push(FrameContents {
            record_headers: record_headers.to_vec(),
            entries: entries.to_vec(),
        });
        bytes = rest;
    }
    frames
}

/// A segment of `frames` with `more` zeros after them, and the offset of each frame and of the next one.
pub(super) fn segment(frames: &[FrameContents], more: usize) -> (Vec<u8>, Vec<usize>) {
    let (mut segment, mut locations) = (vec![0; SEGMENT_HEADER_BYTES], vec![SEGMENT_HEADER_BYTES]);
    for (number, contents) in (FIRST..).zip(frames) {
        segment.extend(frame(contents, segment.len(), SALT, number));
        segment.resize(aligned(segment.len()), 0);
        locations.push(segment.len());
    }
    segment.resize(segment.len() + more, 0);
    (segment, locations)
}

fn read(segment: &[u8]) -> Vec<Result<Frame<'_>, &'static str>> {
    Frames::new(segment, SEGMENT_HEADER_BYTES, SALT, FIRST, None).collect()
}

fn same(read: &[Result<Frame<'_>, &str>], segment: &[u8], frames: &[FrameContents]) -> bool {
    let is = |(found, written): (&Result<Frame<'_>, _>, &FrameContents)| {
        found
            .as_ref()
            .is_ok_and(|f| f.record_headers == written.record_headers && segment[f.entries.clone()] == written.entries)
    };
    read.len() == frames.len() && read.iter().zip(frames).all(is)
}

/// Whether damage is reported, or there is none.
pub(super) fn is_reported_or_harmless(segment: &[u8], frames: &[FrameContents]) -> bool {
    let read = read(segment);
    let wrong = read
        .iter()
        .any(|found| found.as_ref().map_or(true, |frame| !frame.intact));
    wrong || same(&read, segment, frames)
}

/// Checks an index of these frames, with each in a segment of its own.
fn check_index<'a>(frames: impl Iterator<Item = Frame<'a>>) {
    let mut index = Index::default();
    let far =
        |record_header| matches!(record_header, Some(RecordHeader::Entry { index, .. }) if index > MAX_ENTRY_INDEX);
    let mut segments = 0;
    for frame in frames.take_while(|frame| !record_headers(frame.record_headers).any(far)) {
        segments += 1;
        if index.apply(segments, &frame).is_none() {
            break;
        }
    }
    let entries = (1..=segments).flat_map(|segment| index.entries_of(segment));
    let bytes: u64 = entries
        .filter_map(|(group, at)| index.location(group, at))
        .map(|location| u64::from(location.length))
        .sum();
    assert_eq!(index.live_bytes(), bytes);
    let (known, mut again) = (index.metadata_snapshot(), Index::default());
    let first = Frame {
        record_headers: &known.record_headers,
        entries: 0..0,
        intact: true,
    };
    assert!(again.apply(1, &first).is_some());
    assert!(
        again.metadata_snapshot().record_headers == known.record_headers,
        "a segment does not begin with all metadata"
    );
}

/// Reads a frame with an arbitrary header whose checksum is right.
fn check_any_header(bytes: &[u8]) {
    let mut bytes = bytes.to_vec();
    let Some(header) = bytes.first_chunk_mut::<HEADER>() else {
        return;
    };
    let sum = checksum(SALT, header);
    header[..4].copy_from_slice(&sum.to_le_bytes());
    let number = header.last_chunk().map_or(0, |number| u64::from_le_bytes(*number));
    check_index(Frames::new(&bytes, 0, SALT, number, None).flatten());
}
