//! Parses the markers of a JPEG to find out how much memory decoding needs, and whether the file is complete
//! (ITU-T T.81, section B.1.1).
//!
//! "The decoder" in this file is zune-jpeg, which decodes the pixels afterward.

mod decoder;
mod end_marker;
mod quality;
mod read;
mod restarts;
mod strip;

pub(crate) use decoder::JpegDecoder;
pub(crate) use end_marker::DataEnd;
use end_marker::ScanCoverage;
use omma_media::jpeg_header::Header;
pub use strip::strip_metadata;
use xxhash_rust::xxh3::xxh3_64_with_seed;

/// The size of a DCT coefficient. The decoder may keep one per pixel and component until the last scan.
const COEFFICIENT_BYTES: u64 = 2;
/// The maximum number of color components in a frame.
const MAX_COMPONENTS: u64 = 4;
/// The longest side of a minimum coded unit (MCU): four blocks of eight pixels. Frames are padded to whole MCUs.
const MAX_MCU_SIDE: u64 = 32;

/// The properties of a JPEG that its markers reveal.
#[derive(Debug, PartialEq, Eq)]
pub(crate) struct Markers {
    /// Where the compressed data ends.
    pub end: DataEnd,
    /// The width and height from the frame header.
    pub size: (u32, u32),
    /// Whether the decoder must hold the DCT coefficients of the whole image in memory. That is the case if the image
    /// is spread over several scans: the JPEG is progressive, or its first scan lacks some components.
    keeps_coefficients: bool,
}

impl Markers {
    pub(crate) fn parse(jpeg: &[u8]) -> Self {
        let Some(header) = Header::parse(jpeg) else {
            // Return placeholder values instead of an error, so that the file reaches the decoder, which reports what
            // exactly is wrong with the header.
            return Self {
                end: DataEnd::Marked,
                size: (0, 0),
                keeps_coefficients: true,
            };
        };

        let mut scans = ScanCoverage::new(header.is_progressive, header.component_count);
        let end = match scans.add(header.scan_header) {
            Some(()) => end_marker::find_end(jpeg, header.scan_data, scans),
            None => DataEnd::Truncated,
        };
        Self {
            end,
            size: header.size,
            keeps_coefficients: header.has_several_scans(),
        }
    }

    /// Returns the offset at which the data of the first scan begins, or 0 if the header is unreadable.
    pub(crate) fn header_len(jpeg: &[u8]) -> usize {
        Header::parse(jpeg).map_or(0, |header| jpeg.len() - header.scan_data.len())
    }

    /// Returns the memory that the decoder needs for DCT coefficients, in addition to the pixels.
    pub(crate) fn coefficient_bytes(&self, (width, height): (u32, u32)) -> u64 {
        let padded = |side: u32| u64::from(side).next_multiple_of(MAX_MCU_SIDE);
        if self.keeps_coefficients {
            padded(width) * padded(height) * MAX_COMPONENTS * COEFFICIENT_BYTES
        } else {
            0
        }
    }
}

/// Estimates the quality from 1 to 100 with which a JPEG was written. Returns `None` if its header cannot be read.
pub(crate) fn estimate_quality(jpeg: &[u8]) -> Option<u8> {
    let header = Header::parse(jpeg)?;
    header.luma_steps.as_ref().map(quality::estimate)
}

/// Hashes the compressed data together with the tables and headers that are needed to decode it. Metadata before the
/// first scan does not affect the hash. Returns `None` if the header is unreadable.
pub(crate) fn hash_image_data(jpeg: &[u8]) -> Option<u64> {
    let header = Header::parse(jpeg)?;
    Some(xxh3_64_with_seed(header.scan_data, header.coding_hash))
}

#[cfg(test)]
pub(crate) mod tests {
    use omma_media::jpeg_header::marker;

    use super::*;

    const TABLES: &[u8] = &[0xFF, 0xDB, 0, 3, 0];

    fn frame(kind: u8, component_count: u8) -> Vec<u8> {
        let length = 8 + 3 * component_count;
        [
            vec![0xFF, kind, 0, length, 8, 0, 30, 0, 40, component_count],
            vec![1; 3 * usize::from(component_count)],
        ]
        .concat()
    }

    fn scan(component_count: u8) -> Vec<u8> {
        [
            vec![0xFF, 0xDA, 0, 6 + 2 * component_count, component_count],
            vec![1; 2 * usize::from(component_count)],
            vec![0, 63, 0],
        ]
        .concat()
    }

    fn keeps_coefficients(parts: &[&[u8]]) -> bool {
        let jpeg = [&[0xFF, 0xD8][..], TABLES, &parts.concat(), &[7, 0xFF, 0, 7, 0xFF, 0xD9]].concat();
        let markers = Markers::parse(&jpeg);
        assert_eq!(markers.end, DataEnd::Marked);
        assert_eq!(
            markers.coefficient_bytes((40, 30)),
            if markers.keeps_coefficients { 64 * 32 * 8 } else { 0 }
        );
        markers.keeps_coefficients
    }

    #[test]
    fn the_image_data_hash_covers_every_byte_but_the_metadata() {
        let plain = strip_metadata(include_bytes!("jpeg/passes.jpg")).unwrap();
        let hash = hash_image_data(&plain).unwrap();
        for code in [marker::APP0, marker::APP1, marker::APP15, marker::COM] {
            let tagged = [&plain[..2], &[0xFF, code, 0, 4, 1, 2], &plain[2..]].concat();
            assert_eq!(hash_image_data(&tagged), Some(hash), "{code:X}");
        }

        let first_table = memchr::memmem::find(&plain, &[0xFF, marker::DQT]).unwrap();
        for offset in first_table..plain.len() {
            let mut changed = plain.clone();
            changed[offset] ^= 1;
            assert_ne!(hash_image_data(&changed), Some(hash), "offset {offset}");
        }
    }

    #[test]
    fn progressive_and_separate_scans_keep_all_coefficients() {
        assert!(!keeps_coefficients(&[&frame(0xC0, 3), &scan(3)]) && !keeps_coefficients(&[&frame(0xC1, 1), &scan(1)]));
        assert!(keeps_coefficients(&[&frame(0xC2, 3), &scan(3)]), "progressive");
        assert!(
            keeps_coefficients(&[&frame(0xC0, 3), &scan(1)]) && keeps_coefficients(&[&frame(0xC0, 4), &scan(3)]),
            "one component after another"
        );
        assert!(
            keeps_coefficients(&[&scan(3)]) && keeps_coefficients(&[&frame(0xC0, 3)]),
            "a header that the decoder will reject"
        );
    }

    /// Before the frame header, the decoder reads a length after each of the markers below, and skips that many bytes.
    /// The parser must skip them too, even if they look like an end marker or a frame header.
    #[test]
    fn no_marker_hides_the_frame() {
        let decoy = [&frame(0xC0, 3)[..], &scan(3)].concat();
        for hiding_marker in [0x01, 0x02, 0xD0, 0xD7, 0xD8, 0xFE, 0xE0] {
            let end: &[u8] = &[0xFF, hiding_marker, 0, 4, 0xFF, 0xD9];
            let hidden_frame = [&[0xFF, hiding_marker, 0, decoy.len() as u8 + 2], &decoy[..]].concat();
            for before in [end, &hidden_frame, &[end, &hidden_frame].concat()] {
                assert!(
                    keeps_coefficients(&[before, &frame(0xC2, 3), &scan(3)]),
                    "{hiding_marker:#x}"
                );
                assert!(
                    !keeps_coefficients(&[before, &frame(0xC0, 3), &scan(3)]),
                    "{hiding_marker:#x}"
                );
            }
        }
        // The decoder reads one byte beyond the end of this segment.
        let short = &[0xFF, 0xE0, 0, 6, 1, 2, 3, 4, 0xFF];
        assert!(keeps_coefficients(&[short, &[0xC2], &decoy]) == keeps_coefficients(&[&decoy]));
        // A marker is still recognized after extra 0xFF bytes, but a code that follows 0xFF 0x00 is not a marker.
        assert!(keeps_coefficients(&[&[0xFF, 0xFF, 0xFF], &frame(0xC2, 3), &scan(3)]));
        assert!(!keeps_coefficients(&[&[0xFF, 0, 0xC2], &decoy]));
    }
}
