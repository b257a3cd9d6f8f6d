//! Tests that the frame reader tells torn writes from damage.

use super::*;
use crate::log::fuzzing::{FIRST_FRAME, SALT, SEGMENT_HEADER_BYTES, build_segment, is_detected_or_harmless};
use proptest::prelude::*;

/// Returns frame contents of the given sizes. All bytes are nonzero, except for a run of `zeros_len` in the middle of
/// the entries.
fn contents(record_headers_len: usize, entries_len: usize, zeros_len: usize) -> FrameContents {
    let mut entries: Vec<u8> = (0..entries_len).map(|i| i as u8 | 1).collect();
    let zeros_start = entries_len.saturating_sub(zeros_len) / 2;
    let zeros_end = (zeros_start + zeros_len).min(entries_len);
    entries[zeros_start..zeros_end].fill(0);

    FrameContents {
        record_headers: vec![3; record_headers_len],
        entries,
    }
}

/// Returns a small frame, a frame without entries, and a large frame that contains all-zero sectors.
fn sample_frames() -> Vec<FrameContents> {
    vec![contents(40, 700, 0), contents(17, 0, 0), contents(60, 3000, 1600)]
}

fn read_frames(segment: &[u8], end_frame: Option<u64>) -> Vec<Result<Frame<'_>, &'static str>> {
    FrameReader::new(segment, SEGMENT_HEADER_BYTES, SALT, FIRST_FRAME, end_frame).collect()
}

fn is_intact(result: &Result<Frame<'_>, &'static str>) -> bool {
    result.as_ref().is_ok_and(|frame| frame.entries_intact)
}

#[test]
fn frames_round_trip() {
    let frames = sample_frames();
    let (segment, offsets) = build_segment(&frames, 4096);
    assert!(offsets.iter().all(|offset| offset % ALIGNMENT == 0));

    let decoded = read_frames(&segment, None);
    assert_eq!(decoded.len(), frames.len());
    for (result, written) in decoded.iter().zip(&frames) {
        let frame = result.as_ref().unwrap();
        assert!(frame.entries_intact);
        assert_eq!(frame.record_headers, written.record_headers);
        assert_eq!(segment[frame.entries.clone()], written.entries);
    }

    let expecting_four_frames = read_frames(&segment, Some(FIRST_FRAME + 4));
    assert!(
        expecting_four_frames.last().unwrap().is_err(),
        "a durable frame is missing"
    );
}

#[test]
fn flipped_bit_is_detected_or_harmless() {
    let frames = sample_frames();
    let (mut segment, _) = build_segment(&frames, 512);

    for offset in 0..segment.len() {
        for bit in [1, 0x80] {
            segment[offset] ^= bit;
            assert!(is_detected_or_harmless(&segment, &frames), "offset {offset}");
            segment[offset] ^= bit;
        }
    }
}

#[test]
fn damaged_entries_do_not_affect_other_frames() {
    let frames = sample_frames();
    let (mut segment, offsets) = build_segment(&frames, 4096);
    for (damaged_frame, offset) in [(0, offsets[1] - 100), (2, offsets[3] - 100)] {
        segment[offset] ^= 1;
        let intact: Vec<bool> = read_frames(&segment, None)
            .into_iter()
            .map(|result| result.unwrap().entries_intact)
            .collect();
        assert_eq!(intact, [damaged_frame != 0, true, damaged_frame != 2]);
        segment[offset] ^= 1;
    }

    // A lost sector looks like a torn write, but it is damage because another frame follows.
    let (mut segment, _) = build_segment(&[contents(40, 2000, 0), contents(17, 0, 0)], 8192);
    segment[1024..1536].fill(0);
    assert!(!read_frames(&segment, None)[0].as_ref().unwrap().entries_intact);
}

#[test]
fn write_torn_at_any_byte_is_discarded() {
    let frames = sample_frames();
    let (segment, offsets) = build_segment(&frames, 4096);
    let last_frame_start = offsets[2];
    let last_frame_len = FRAME_HEADER_BYTES + 60 + 3000 + 1;

    for cut in last_frame_start..last_frame_start + last_frame_len - 1 {
        let mut torn = segment.clone();
        torn[cut..].fill(0);

        let decoded = read_frames(&torn, None);
        assert_eq!(decoded.len(), 2, "cut at {cut}");
        assert!(decoded.iter().all(Result::is_ok), "cut at {cut}");

        // A file that was not preallocated can end at the cut.
        assert_eq!(read_frames(&torn[..cut], None).len(), 2, "cut at {cut}");

        // If the next segment proves that the frame was durable, the same bytes are damage.
        let decoded = read_frames(&torn, Some(FIRST_FRAME + 3));
        assert!(!is_intact(decoded.last().unwrap()), "cut at {cut} of a durable frame");
    }
}

#[test]
fn write_that_lost_any_sectors_is_discarded() {
    let frames = sample_frames();
    let (segment, offsets) = build_segment(&frames, 4096);
    let last_frame_sectors: Vec<usize> = (offsets[2] / SECTOR_BYTES..offsets[3].div_ceil(SECTOR_BYTES)).collect();

    // Each bit of `lost_mask` selects one sector.
    for lost_mask in 1..1u32 << last_frame_sectors.len() {
        let mut torn = segment.clone();
        for (bit, sector) in last_frame_sectors.iter().enumerate() {
            if (lost_mask >> bit) & 1 == 1 {
                let start = (sector * SECTOR_BYTES).max(offsets[2]);
                torn[start..(sector + 1) * SECTOR_BYTES].fill(0);
            }
        }

        let decoded = read_frames(&torn, None);
        assert!(decoded.iter().all(is_intact), "lost sectors {lost_mask:b}");
        // Losing a sector that was all zeros anyway changes nothing.
        let expected_frames = if torn == segment { 3 } else { 2 };
        assert_eq!(decoded.len(), expected_frames, "lost sectors {lost_mask:b}");
    }
}

#[test]
fn entry_cannot_be_mistaken_for_a_frame() {
    // A client fills an entry with copies of a later frame, but has to guess the salt.
    let forged_frame = encode_frame(&contents(17, 0, 0), 0, SALT + 1, FIRST_FRAME + 2);
    let mut entries = vec![1; 4000];
    for chunk in entries.chunks_exact_mut(forged_frame.len()) {
        chunk.copy_from_slice(&forged_frame);
    }
    let malicious = FrameContents {
        record_headers: vec![3; 17],
        entries,
    };
    let (mut segment, offsets) = build_segment(&[contents(17, 0, 0), malicious], 8192);

    // The write of that entry is torn, so the reader scans it for later frames.
    segment[offsets[1]..offsets[1] + 512].fill(0);
    assert_eq!(read_frames(&segment, None).len(), 1);
}

proptest! {
    #[test]
    fn reading_random_bytes_terminates(bytes in prop::collection::vec(any::<u8>(), 0..300), offset in 0usize..400) {
        let frames = FrameReader::new(&bytes, offset, SALT, u64::MAX, None);
        prop_assert!(frames.count() <= bytes.len() / ALIGNMENT + 1);
    }
}
