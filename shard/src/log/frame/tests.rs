use super::*;
use crate::log::fuzzing::{FIRST, SALT, SEGMENT_HEADER_BYTES, is_reported_or_harmless, segment};
use proptest::prelude::*;

/// Contents of a frame, with a run of zeros in the middle of the entries.
fn contents(record_headers: usize, entries: usize, zeros: usize) -> FrameContents {
    let mut bytes: Vec<u8> = (0..entries).map(|i| i as u8 | 1).collect();
    let middle = entries.saturating_sub(zeros) / 2;
    bytes[middle..(middle + zeros).min(entries)].fill(0);
    FrameContents {
        record_headers: vec![3; record_headers],
        entries: bytes,
    }
}

fn read(segment: &[u8], until: Option<u64>) -> Vec<Result<Frame<'_>, &'static str>> {
    Frames::new(segment, SEGMENT_HEADER_BYTES, SALT, FIRST, until).collect()
}

fn some() -> Vec<FrameContents> {
    vec![contents(40, 700, 0), contents(17, 0, 0), contents(60, 3000, 1600)]
}

#[test]
fn frames_are_read_as_they_were_written() {
    let frames = some();
    let (bytes, locations) = segment(&frames, 4096);
    let read = read(&bytes, None);
    assert_eq!(read.len(), frames.len());
    for (found, written) in read.iter().zip(&frames) {
        let found = found.as_ref().unwrap();
        assert!(
            found.intact
                && found.record_headers == written.record_headers
                && bytes[found.entries.clone()] == written.entries
        );
    }
    assert!(locations.iter().all(|at| at % ALIGN == 0));
    assert!(
        self::read(&bytes, Some(FIRST + 4)).last().unwrap().is_err(),
        "one more was on disk"
    );
}

#[test]
fn a_flipped_bit_in_a_frame_is_harmless_or_reported() {
    let frames = some();
    let (mut bytes, _) = segment(&frames, 512);
    for at in 0..bytes.len() {
        for bit in [1, 0x80] {
            bytes[at] ^= bit;
            assert!(is_reported_or_harmless(&bytes, &frames), "{at}");
            bytes[at] ^= bit;
        }
    }
}

#[test]
fn damaged_entries_do_not_affect_other_frames() {
    let frames = some();
    let (mut bytes, locations) = segment(&frames, 4096);
    for (nth, at) in [(0, locations[1] - 100), (2, locations[3] - 100)] {
        bytes[at] ^= 1;
        let read = read(&bytes, None);
        assert_eq!(
            read.iter().map(|f| f.as_ref().unwrap().intact).collect::<Vec<_>>(),
            [nth != 0, true, nth != 2]
        );
        bytes[at] ^= 1;
    }
    // One sector was lost, but only the last frame can be torn.
    let (mut bytes, _) = segment(&[contents(40, 2000, 0), contents(17, 0, 0)], 8192);
    bytes[1024..1536].fill(0);
    assert!(!read(&bytes, None)[0].as_ref().unwrap().intact);
}

#[test]
fn a_write_can_be_torn_at_any_byte() {
    let frames = some();
    let (bytes, locations) = segment(&frames, 4096);
    let (begin, length) = (locations[2], HEADER + 60 + 3000 + 1);
    for cut in begin..begin + length - 1 {
        let mut bytes = bytes.clone();
        bytes[cut..].fill(0);
        assert_eq!(read(&bytes, None).len(), 2, "{cut}");
        assert!(read(&bytes, None).iter().all(Result::is_ok), "{cut}");
        // The file may have grown only this far.
        assert_eq!(read(&bytes[..cut], None).len(), 2, "{cut}");
        assert!(
            read(&bytes, Some(FIRST + 3))
                .last()
                .unwrap()
                .as_ref()
                .map_or(true, |f| !f.intact),
            "{cut}: was on disk"
        );
    }
}

#[test]
fn a_torn_write_can_lack_any_sectors() {
    let frames = some();
    let (bytes, locations) = segment(&frames, 4096);
    let sectors: Vec<usize> = (locations[2] / SECTOR..locations[3].div_ceil(SECTOR)).collect();
    for missing in 1..1u32 << sectors.len() {
        let mut torn = bytes.clone();
        for (_, sector) in sectors.iter().enumerate().filter(|(nth, _)| missing >> nth & 1 == 1) {
            let from = (sector * SECTOR).max(locations[2]);
            torn[from..(sector + 1) * SECTOR].fill(0);
        }
        let read = read(&torn, None);
        assert!(
            read.iter().all(|found| found.as_ref().is_ok_and(|frame| frame.intact)),
            "{missing:b}"
        );
        assert_eq!(read.len(), if torn == bytes { 3 } else { 2 }, "{missing:b}");
    }
}

#[test]
fn an_entry_cannot_pass_for_a_frame() {
    // A client stores what a later frame would look like, but in a segment with another salt.
    let later = frame(&contents(17, 0, 0), 0, SALT + 1, FIRST + 2);
    let mut entries = vec![1; 4000];
    entries
        .chunks_exact_mut(later.len())
        .for_each(|location| location.copy_from_slice(&later));
    let (mut bytes, locations) = segment(
        &[
            contents(17, 0, 0),
            FrameContents {
                record_headers: vec![3; 17],
                entries,
            },
        ],
        8192,
    );
    bytes[locations[1]..locations[1] + 512].fill(0);
    assert_eq!(read(&bytes, None).len(), 1);
}

proptest! {
    #[test]
    fn reading_random_bytes_ends(bytes in prop::collection::vec(any::<u8>(), 0..300), at in 0usize..400) {
        let read = Frames::new(&bytes, at, SALT, u64::MAX, None);
        prop_assert!(read.count() <= bytes.len() / ALIGN + 1);
    }
}
