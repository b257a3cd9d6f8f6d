//! Mends the markers in the data of a damaged JPEG, so that its decoder finds the next restart. ITU-T T.81, B.2.1 and F.1.2.3.

use super::{Header, Markers};

const FIRST_RESTART: u8 = 0xD0;
const END: u8 = 0xD9;
/// Restarts are numbered from 0 to 7. One that is further ahead than this is taken for damage itself.
const MAX_LOST: u8 = 5;

/// Whether the header announces restarts.
pub(super) fn are_used(jpeg: &[u8]) -> bool {
    memchr::memmem::find(&jpeg[..Markers::header_bytes(jpeg)], b"\xFF\xDD\0\x04").is_some()
}

/// Removes the markers that damage has made, and adds the restarts that it has destroyed. `None` if there are none, or if the
/// JPEG has no restarts, no end, or several scans.
pub(super) fn mend(jpeg: &[u8]) -> Option<Vec<u8>> {
    let (header, _, data) = Header::of(jpeg)?;
    if header.progressive || header.scan_components != header.components || !are_used(jpeg) {
        return None;
    }
    let is_marker = |at: &usize| data.get(at + 1).is_some_and(|next| !matches!(next, 0x00 | 0xFF));
    let mut markers = memchr::memchr_iter(0xFF, data)
        .filter(is_marker)
        .map(|at| (at, data[at + 1]))
        .peekable();
    let (mut mended, mut start, mut expected) = (jpeg[..jpeg.len() - data.len()].to_vec(), 0, 0u8);
    while let Some((at, marker)) = markers.next() {
        let between = &data[start..at];
        mended.extend(
            &between[..between
                .iter()
                .rposition(|byte| *byte != 0xFF)
                .map_or(0, |last| last + 1)],
        );
        start = at + 2;
        let lost = |marker: u8| (marker & 0xF8 == FIRST_RESTART).then(|| marker.wrapping_sub(expected) % 8);
        let next = markers.peek().and_then(|(_, next)| lost(*next));
        match lost(marker) {
            Some(lost) if lost == 0 || (lost <= MAX_LOST && next != Some(0)) => {
                mended.extend((0..=lost).flat_map(|n| [0xFF, FIRST_RESTART + (expected + n) % 8]));
                expected = (expected + lost + 1) % 8;
            }
            None if marker == END && next.is_none() => {
                mended.extend([0xFF, END]);
                return (!jpeg.starts_with(&mended)).then_some(mended);
            }
            _ => {}
        }
    }
    None
}

#[cfg(test)]
mod tests {
    use omma_resize::{Pixels, encode_jpeg};

    use super::*;

    #[test]
    fn false_markers_go_and_lost_ones_return() {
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
            &plain[2..Markers::header_bytes(&plain)],
        ]
        .concat();
        let mend = |data: &[u8]| mend(&[&header, data].concat()).map(|mended| mended[header.len()..].to_vec());
        let whole = b"a\xFF\0\xFF\xD0b\xFF\xD1c\xFF\xD9";
        assert_eq!([mend(whole), mend(&whole[..9])], [None, None]);
        for false_marker in [0x01, 0xC4, 0xD4, 0xD7, END] {
            let damaged = [&whole[..6], &[0xFF, 0xFF, false_marker], &whole[6..], b"a film"].concat();
            assert_eq!(mend(&damaged).unwrap(), whole, "{false_marker:#x}");
        }
        assert_eq!(mend(b"a\xFF\xD1c\xFF\xD9").unwrap(), b"a\xFF\xD0\xFF\xD1c\xFF\xD9");
    }
}
