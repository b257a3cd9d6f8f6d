//! Strips everything but the pixels from a JPEG: author, location, profiles, previews and appended videos
//! (ITU-T T.81, sections B.1 and B.2).

use image::metadata::Orientation;
use omma_media::jpeg_header::marker::{APP0, APP1, APP14, APP15, COM, DHT, DQT, DRI, EOI, RST0, RST7, SOF0, SOF2, SOS};

const EXIF_PREFIX: &[u8] = b"Exif\0\0";
/// The content length of a JFIF segment without a thumbnail.
const PLAIN_JFIF_BYTES: usize = 14;
/// The content length of a standard Adobe segment.
const PLAIN_ADOBE_BYTES: usize = 12;

/// Returns a copy of `jpeg` without any metadata. The pixels are not re-encoded.
///
/// Returns `None` if the image needs its Exif orientation to be displayed upright, or if it is not a complete baseline
/// or progressive JPEG with one or three 8-bit components.
pub fn strip_metadata(jpeg: &[u8]) -> Option<Vec<u8>> {
    let mut rest = jpeg.strip_prefix(b"\xFF\xD8")?;
    let mut stripped = b"\xFF\xD8".to_vec();
    loop {
        let &[0xFF, marker, ref after_marker @ ..] = rest else {
            return None;
        };
        // Fill bytes may precede a marker.
        if marker == 0xFF {
            rest = &rest[1..];
            continue;
        }
        if marker == EOI {
            stripped.extend([0xFF, marker]);
            return Some(stripped);
        }

        let length = usize::from(u16::from_be_bytes(*after_marker.first_chunk()?));
        let (segment, after_segment) = after_marker.split_at_checked(length.max(2))?;
        let content = &segment[2..];
        let is_needed = match marker {
            // A frame header has the bit depth at offset 0, and the number of components at offset 5.
            SOF0 | SOF2 if content.first() == Some(&8) && matches!(content.get(5), Some(1 | 3)) => true,
            DHT | DQT | DRI | SOS => true,
            // The JFIF and Adobe segments declare the color space. Keep them unless they carry extra data.
            APP0 => content.len() == PLAIN_JFIF_BYTES,
            APP14 => content.len() == PLAIN_ADOBE_BYTES,
            APP1 if content.strip_prefix(EXIF_PREFIX).is_some_and(is_rotated) => return None,
            APP1..=APP15 | COM => false,
            _ => return None,
        };

        // Only a scan header is followed by entropy-coded data.
        let data_length = if marker == SOS { scan_length(after_segment)? } else { 0 };
        if is_needed {
            stripped.extend([0xFF, marker]);
            stripped.extend_from_slice(segment);
            stripped.extend_from_slice(&after_segment[..data_length]);
        }
        rest = &after_segment[data_length..];
    }
}

fn is_rotated(exif: &[u8]) -> bool {
    Orientation::from_exif_chunk(exif).is_some_and(|orientation| orientation != Orientation::NoTransforms)
}

/// Returns the length of a scan's data, which ends at the first marker other than a restart marker. The sequence 0xFF
/// 0x00 is not a marker, but an escaped data byte.
fn scan_length(data: &[u8]) -> Option<usize> {
    let is_end = |&offset: &usize| !matches!(data.get(offset + 1), Some(0x00 | RST0..=RST7));
    memchr::memchr_iter(0xFF, data).find(is_end)
}

#[cfg(test)]
mod tests {
    use super::*;

    const PROGRESSIVE: &[u8] = include_bytes!("passes.jpg");

    /// Returns `PROGRESSIVE` with one more segment at its start.
    fn with_segment(marker: u8, content: &[u8]) -> Vec<u8> {
        let length = (content.len() as u16 + 2).to_be_bytes();
        [&PROGRESSIVE[..2], &[0xFF, marker], &length, content, &PROGRESSIVE[2..]].concat()
    }

    /// An Exif directory that only has an orientation.
    fn exif(orientation: u8) -> Vec<u8> {
        [
            EXIF_PREFIX,
            b"MM\0*\0\0\0\x08\0\x01\x01\x12\0\x03\0\0\0\x01\0",
            &[orientation],
            b"\0\0\0\0\0\0",
        ]
        .concat()
    }

    #[test]
    fn everything_but_the_pixels_is_removed() {
        let plain = strip_metadata(PROGRESSIVE).unwrap();
        let pixels = |jpeg: &[u8]| image::load_from_memory(jpeg).unwrap().into_rgb8();
        assert!(plain.len() <= PROGRESSIVE.len() && pixels(&plain) == pixels(PROGRESSIVE));
        for tagged in [
            with_segment(0xE1, &exif(1)),
            with_segment(0xFE, b"at home"),
            with_segment(0xED, b"Photoshop 3.0"),
            with_segment(0xE0, &[0; 99]),
        ] {
            assert!(strip_metadata(&tagged).as_ref() == Some(&plain));
        }
        assert!(strip_metadata(&[PROGRESSIVE, b"a video"].concat()).as_ref() == Some(&plain));
    }

    #[test]
    fn unusual_jpegs_are_rejected() {
        assert!(
            strip_metadata(&with_segment(0xE1, &exif(6))).is_none(),
            "the image needs its orientation"
        );
        let component_count_offset = PROGRESSIVE
            .windows(2)
            .position(|marker| marker == [0xFF, 0xC2])
            .unwrap()
            + 9;
        let mut four_components = PROGRESSIVE.to_vec();
        four_components[component_count_offset] = 4;
        assert!(strip_metadata(&four_components).is_none() && strip_metadata(b"\x89PNG").is_none());
        for end in 0..PROGRESSIVE.len() - 1 {
            assert!(strip_metadata(&PROGRESSIVE[..end]).is_none(), "{end}");
        }
    }
}
