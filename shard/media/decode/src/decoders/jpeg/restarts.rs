//! Repairs the markers in the scan data of a damaged JPEG, so that the decoder can resume at the next restart marker
//! (ITU-T T.81, sections B.2.1 and F.1.2.3).

use omma_media::jpeg_header::Header;
use omma_media::jpeg_header::marker::{EOI, RST0};

use super::Markers;

/// The maximum number of consecutive restart markers that are assumed to be lost. Restart markers are numbered
/// cyclically from 0 to 7. A marker whose number implies a larger gap is treated as corrupt data, and removed.
const MAX_SKIPPED_RESTARTS: u8 = 5;

/// Whether the header has a DRI segment, which announces restart markers.
pub(super) fn has_restart_interval(jpeg: &[u8]) -> bool {
    // FF DD is the DRI (define restart interval) marker, and 00 04 is the length of its segment.
    memchr::memmem::find(&jpeg[..Markers::header_len(jpeg)], b"\xFF\xDD\0\x04").is_some()
}

/// Removes the spurious markers that damage has created, and inserts the restart markers that it has destroyed.
///
/// Returns `None` if there is nothing to repair, or if the JPEG has no restart interval, no end marker, or several
/// scans.
pub(super) fn repair(jpeg: &[u8]) -> Option<Vec<u8>> {
    let header = Header::parse(jpeg)?;
    if header.has_several_scans() || !has_restart_interval(jpeg) {
        return None;
    }

    let data = header.scan_data;
    // 0xFF starts a marker, unless it is followed by 0x00 (an escaped data byte) or by another 0xFF (padding).
    let is_marker = |offset: &usize| data.get(offset + 1).is_some_and(|next| !matches!(next, 0x00 | 0xFF));
    let mut markers = memchr::memchr_iter(0xFF, data)
        .filter(is_marker)
        .map(|offset| (offset, data[offset + 1]))
        .peekable();

    let mut repaired = jpeg[..jpeg.len() - data.len()].to_vec();
    let mut data_start = 0;
    let mut expected_number = 0u8;
    while let Some((offset, marker)) = markers.next() {
        repaired.extend_from_slice(trim_fill_bytes(&data[data_start..offset]));
        data_start = offset + 2;

        // Look ahead: this is `Some(0)` if the following marker is the expected restart marker, and `None` if no
        // restart marker follows.
        let skipped_before_next = markers
            .peek()
            .and_then(|(_, next)| skipped_restarts(*next, expected_number));
        match skipped_restarts(marker, expected_number) {
            // Keep a restart marker, and insert any that are missing before it. A marker with an unexpected number is
            // not kept if the expected marker follows it, since nothing is missing in that case.
            Some(skipped) if skipped == 0 || (skipped <= MAX_SKIPPED_RESTARTS && skipped_before_next != Some(0)) => {
                for step in 0..=skipped {
                    repaired.extend([0xFF, RST0 + (expected_number + step) % 8]);
                }
                expected_number = (expected_number + skipped + 1) % 8;
            }
            // Accept an end marker as the real end of the data, unless a restart marker follows it.
            None if marker == EOI && skipped_before_next.is_none() => {
                repaired.extend([0xFF, EOI]);
                let has_changed = !jpeg.starts_with(&repaired);
                return has_changed.then_some(repaired);
            }
            // Any other marker is spurious, and is left out of the repaired file.
            _ => {}
        }
    }
    None
}

/// Returns how many restart markers are missing before `marker`, or `None` if it is not a restart marker.
fn skipped_restarts(marker: u8, expected_number: u8) -> Option<u8> {
    // The low three bits of a restart marker are its number.
    let is_restart_marker = marker & 0xF8 == RST0;
    is_restart_marker.then(|| marker.wrapping_sub(expected_number) % 8)
}

/// Removes the trailing 0xFF bytes, which are padding before a marker.
fn trim_fill_bytes(data: &[u8]) -> &[u8] {
    let length = data.iter().rposition(|byte| *byte != 0xFF).map_or(0, |last| last + 1);
    &data[..length]
}

#[cfg(test)]
mod tests {
    use omma_resize::{Pixels, encode_jpeg};

    use super::*;

    #[test]
    fn spurious_markers_are_removed_and_lost_ones_are_restored() {
        let plain = encode_jpeg(
            Pixels {
                width: 8,
                height: 8,
                bytes: &[9; 192],
            },
            90,
        )
        .unwrap();
        let header = [
            &plain[..2],
            b"\xFF\xDD\0\x04\0\x01",
            &plain[2..Markers::header_len(&plain)],
        ]
        .concat();
        let repair = |data: &[u8]| repair(&[&header, data].concat()).map(|repaired| repaired[header.len()..].to_vec());
        let intact = b"a\xFF\0\xFF\xD0b\xFF\xD1c\xFF\xD9";
        assert_eq!([repair(intact), repair(&intact[..9])], [None, None]);
        for false_marker in [0x01, 0xC4, 0xD4, 0xD7, EOI] {
            let damaged = [&intact[..6], &[0xFF, 0xFF, false_marker], &intact[6..], b"a video"].concat();
            assert_eq!(repair(&damaged).unwrap(), intact, "{false_marker:#x}");
        }
        assert_eq!(repair(b"a\xFF\xD1c\xFF\xD9").unwrap(), b"a\xFF\xD0\xFF\xD1c\xFF\xD9");
    }
}
