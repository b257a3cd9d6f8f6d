//! Removes everything from a JPEG but its pixels: author, location, profiles, previews, appended videos. ITU-T T.81,
//! B.1 and B.2.

use image::metadata::Orientation;

const EXIF: &[u8] = b"Exif\0\0";

/// Returns `jpeg` with nothing but its pixels. `None` if it is to be rotated, or is of an unusual kind: supported are
/// baseline and progressive JPEGs of one or three 8-bit components.
pub fn strip_metadata(jpeg: &[u8]) -> Option<Vec<u8>> {
    let mut rest = jpeg.strip_prefix(b"\xFF\xD8")?;
    let mut stripped = b"\xFF\xD8".to_vec();
    loop {
        let &[0xFF, marker, ref behind @ ..] = rest else {
            return None;
        };
        match marker {
            0xFF => {
                rest = &rest[1..];
                continue;
            }
            0xD9 => {
                stripped.extend([0xFF, marker]);
                return Some(stripped);
            }
            _ => {}
        }
        let length = usize::from(u16::from_be_bytes(*behind.first_chunk()?));
        let (segment, after) = behind.split_at_checked(length.max(2))?;
        let content = &segment[2..];
        let is_needed = match marker {
            0xC0 | 0xC2 if content.first() == Some(&8) && matches!(content.get(5), Some(1 | 3)) => true,
            // Tables, restarts, scans.
            0xC4 | 0xDA | 0xDB | 0xDD => true,
            // These say how colours are stored. Longer ones contain more.
            0xE0 => content.len() == 14,
            0xEE => content.len() == 12,
            0xE1 if content.strip_prefix(EXIF).is_some_and(is_rotated) => return None,
            0xE1..=0xEF | 0xFE => false,
            _ => return None,
        };
        // Only scans have data behind their headers.
        let data = if marker == 0xDA { scan_length(after)? } else { 0 };
        if is_needed {
            stripped.extend([0xFF, marker]);
            stripped.extend([segment, &after[..data]].concat());
        }
        rest = &after[data..];
    }
}

fn is_rotated(exif: &[u8]) -> bool {
    Orientation::from_exif_chunk(exif).is_some_and(|orientation| orientation != Orientation::NoTransforms)
}

/// Length of a scan's data, in bytes. It ends at the first marker that is neither a stuffed zero nor a restart.
fn scan_length(data: &[u8]) -> Option<usize> {
    let is_end = |&at: &usize| !matches!(data.get(at + 1), Some(0x00 | 0xD0..=0xD7));
    memchr::memchr_iter(0xFF, data).find(is_end)
}

#[cfg(test)]
mod tests {
    use super::*;

    const PROGRESSIVE: &[u8] = include_bytes!("passes.jpg");

    /// `PROGRESSIVE` with another segment before all others.
    fn with(marker: u8, content: &[u8]) -> Vec<u8> {
        let length = (content.len() as u16 + 2).to_be_bytes();
        [&PROGRESSIVE[..2], &[0xFF, marker], &length, content, &PROGRESSIVE[2..]].concat()
    }

    /// An Exif directory that only has an orientation.
    fn exif(orientation: u8) -> Vec<u8> {
        [
            EXIF,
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
            with(0xE1, &exif(1)),
            with(0xFE, b"at home"),
            with(0xED, b"Photoshop 3.0"),
            with(0xE0, &[0; 99]),
        ] {
            assert!(strip_metadata(&tagged).as_ref() == Some(&plain));
        }
        assert!(strip_metadata(&[PROGRESSIVE, b"a film"].concat()).as_ref() == Some(&plain));
    }

    #[test]
    fn unusual_jpegs_are_refused() {
        assert!(strip_metadata(&with(0xE1, &exif(6))).is_none(), "it is to be rotated");
        let components = PROGRESSIVE
            .windows(2)
            .position(|marker| marker == [0xFF, 0xC2])
            .unwrap()
            + 9;
        let mut four_components = PROGRESSIVE.to_vec();
        four_components[components] = 4;
        assert!(strip_metadata(&four_components).is_none() && strip_metadata(b"\x89PNG").is_none());
        for end in 0..PROGRESSIVE.len() - 1 {
            assert!(strip_metadata(&PROGRESSIVE[..end]).is_none(), "{end}");
        }
    }
}
