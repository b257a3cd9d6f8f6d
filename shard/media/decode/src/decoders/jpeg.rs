//! Reads from the markers of a JPEG how much memory its decoding takes and whether it is complete. ITU-T T.81, B.1.1.
//!
//! Up to the first scan, the markers are parsed exactly as the decoder parses them: it treats markers without a length,
//! such as restarts, as segments. Otherwise a file could hide from this check what the decoder sees.

mod bare;
mod decoder;
mod end_marker;
mod quality;
mod read;
mod restarts;

pub use bare::strip_metadata;
pub(crate) use decoder::JpegDecoder;
pub(crate) use end_marker::End;
use end_marker::Scans;
use quality::LumaSteps;

/// Size of a coefficient in bytes. The decoder may keep one per pixel and component until the last scan.
const COEFFICIENT_BYTES: u64 = 2;
/// Most components of a frame.
const MAX_COMPONENTS: u64 = 4;
/// Frames are padded to a multiple of this many pixels: up to four blocks of eight pixels form a unit of the scan.
const MAX_UNIT_SIDE: u64 = 32;

/// Properties of a JPEG, from its markers.
#[derive(Debug, PartialEq, Eq)]
pub(crate) struct Markers {
    /// Where the compressed data ends.
    pub end: End,
    /// Width and height, from the frame header.
    pub size: (u32, u32),
    /// Whether the decoder keeps all coefficients: the JPEG is progressive, or its first scan lacks some components.
    keeps_coefficients: bool,
}

impl Markers {
    pub(crate) fn of(jpeg: &[u8]) -> Self {
        match Header::of(jpeg) {
            Some((
                Header {
                    progressive,
                    components,
                    scan_components,
                    size,
                    ..
                },
                scan,
                rest,
            )) => {
                let mut scans = Scans::new(progressive, components);
                let end = scans
                    .add(scan)
                    .map_or(End::Truncated, |()| end_marker::find_end(jpeg, rest, scans));
                Self {
                    end,
                    size,
                    keeps_coefficients: progressive || scan_components != components,
                }
            }
            // The decoder reports what is wrong with it.
            None => Self {
                end: End::Marked,
                size: (0, 0),
                keeps_coefficients: true,
            },
        }
    }

    /// Bytes before the data of the first scan; 0 if the header cannot be read.
    pub(crate) fn header_bytes(jpeg: &[u8]) -> usize {
        Header::of(jpeg).map_or(0, |(.., rest)| jpeg.len() - rest.len())
    }

    /// Memory that the decoder holds beside the pixels, in bytes.
    pub(crate) fn extra_bytes(&self, (width, height): (u32, u32)) -> u64 {
        let padded = |side: u32| u64::from(side).next_multiple_of(MAX_UNIT_SIDE);
        if self.keeps_coefficients {
            padded(width) * padded(height) * MAX_COMPONENTS * COEFFICIENT_BYTES
        } else {
            0
        }
    }
}

/// Width and height, if the decoder can read the header of `jpeg`.
pub(crate) fn size(jpeg: &[u8]) -> Option<(u32, u32)> {
    Header::of(jpeg)
        .map(|(header, ..)| header.size)
        .filter(|(width, height)| *width > 0 && *height > 0)
}

/// Estimates the quality from 1 to 100 with which a JPEG was written. Returns `None` if its header cannot be read.
pub(crate) fn estimate_quality(jpeg: &[u8]) -> Option<u8> {
    let (header, ..) = Header::of(jpeg)?;
    header.luma_steps.as_ref().map(quality::estimate)
}

/// A JPEG that claims to have only its first `rows`, so that a decoder ends there.
pub(crate) fn top(jpeg: &[u8], rows: u32) -> Option<Vec<u8>> {
    let (Header { behind_height, .. }, mut top) = (Header::of(jpeg)?.0, jpeg.to_vec());
    top.get_mut(jpeg.len() - behind_height..)?
        .first_chunk_mut::<2>()?
        .copy_from_slice(&u16::try_from(rows).ok()?.to_be_bytes());
    Some(top)
}

/// The header, up to the data of the first scan.
#[derive(Default)]
struct Header {
    /// Whether the frame is progressive.
    progressive: bool,
    /// Number of components in the frame.
    components: u8,
    /// Number of components in the first scan.
    scan_components: u8,
    /// The largest width and height of all frame headers.
    size: (u32, u32),
    /// Bytes from the frame's height to the end of the file.
    behind_height: usize,
    luma_steps: Option<LumaSteps>,
}

impl Header {
    /// Parses the header. Also returns the first scan's header, from its length on, and what follows it. `None` if the
    /// decoder cannot read the header either.
    fn of(jpeg: &[u8]) -> Option<(Self, &[u8], &[u8])> {
        let (mut header, mut rest) = (Self::default(), jpeg.get(2..)?);
        loop {
            let (marker, after) = next_marker(rest)?;
            let &[high, low] = after.get(..2)? else { return None };
            let mut length = usize::from(u16::from_be_bytes([high, low]));
            let segment = after.get(..length).filter(|_| length >= 2)?;
            match marker {
                // The decoder stops at these markers.
                0xD9 | 0xCC | 0xDC => return None,
                0xC0..=0xC2 => {
                    header.progressive |= marker == 0xC2;
                    let &[a, b, c, d, components] = segment.get(3..8)? else {
                        return None;
                    };
                    let side = |most: u32, bytes| most.max(u16::from_be_bytes(bytes).into());
                    header.size = (side(header.size.0, [c, d]), side(header.size.1, [a, b]));
                    (header.components, header.behind_height) = (components, after.len() - 3);
                }
                0xDB => header.luma_steps = first_table(&segment[2..]).or(header.luma_steps),
                0xDA => {
                    header.scan_components = *segment.get(2)?;
                    return Some((header, segment, after.get(length..)?));
                }
                // The decoder reads five bytes of this segment, even if it has four.
                0xE0 if length == 6 => length = 7,
                _ => {}
            }
            rest = after.get(length..)?;
        }
    }
}

/// The first steps of the table 0 in a segment of quantisation tables.
fn first_table(mut tables: &[u8]) -> Option<LumaSteps> {
    loop {
        let (kind, rest) = tables.split_first()?;
        let width = 1 + usize::from(kind >> 4 != 0);
        let (table, rest) = rest.split_at_checked(64 * width)?;
        if kind & 15 == 0 {
            let step = |at: usize| {
                table[at * width..][..width]
                    .iter()
                    .fold(0, |step, byte| step << 8 | u16::from(*byte))
            };
            return Some(std::array::from_fn(step));
        }
        tables = rest;
    }
}

/// The next marker and what follows it.
fn next_marker(bytes: &[u8]) -> Option<(u8, &[u8])> {
    let is_fill = |byte| matches!(byte, 0x00 | 0xFF);
    let (mut at, mut last) = (0, 0);
    loop {
        let mut byte = *bytes.get(at)?;
        // Skips fill bytes. A byte after a zero is no marker.
        if last == 0xFF {
            while is_fill(byte) {
                last = byte;
                at += 1;
                byte = *bytes.get(at)?;
            }
        }
        at += 1;
        if last == 0xFF {
            return Some((byte, bytes.get(at..)?));
        }
        last = byte;
    }
}

#[cfg(test)]
pub(crate) mod tests {
    use super::*;

    const TABLES: &[u8] = &[0xFF, 0xDB, 0, 3, 0];

    fn frame(kind: u8, components: u8) -> Vec<u8> {
        let length = 8 + 3 * components;
        [
            vec![0xFF, kind, 0, length, 8, 0, 30, 0, 40, components],
            vec![1; 3 * usize::from(components)],
        ]
        .concat()
    }

    fn scan(components: u8) -> Vec<u8> {
        [
            vec![0xFF, 0xDA, 0, 6 + 2 * components, components],
            vec![1; 2 * usize::from(components)],
            vec![0, 63, 0],
        ]
        .concat()
    }

    fn keeps(parts: &[&[u8]]) -> bool {
        let jpeg = [&[0xFF, 0xD8][..], TABLES, &parts.concat(), &[7, 0xFF, 0, 7, 0xFF, 0xD9]].concat();
        let markers = Markers::of(&jpeg);
        assert_eq!(markers.end, End::Marked);
        assert_eq!(
            markers.extra_bytes((40, 30)),
            if markers.keeps_coefficients { 64 * 32 * 8 } else { 0 }
        );
        markers.keeps_coefficients
    }

    #[test]
    fn progressive_and_separate_scans_keep_all_coefficients() {
        assert!(!keeps(&[&frame(0xC0, 3), &scan(3)]) && !keeps(&[&frame(0xC1, 1), &scan(1)]));
        assert!(keeps(&[&frame(0xC2, 3), &scan(3)]), "progressive");
        assert!(
            keeps(&[&frame(0xC0, 3), &scan(1)]) && keeps(&[&frame(0xC0, 4), &scan(3)]),
            "one component after another"
        );
        assert!(
            keeps(&[&scan(3)]) && keeps(&[&frame(0xC0, 3)]),
            "what the decoder will refuse"
        );
    }

    /// Before the frame, the decoder treats these markers as segments, even if they contain an end marker or a frame.
    #[test]
    fn no_marker_hides_the_frame() {
        let decoy = [&frame(0xC0, 3)[..], &scan(3)].concat();
        for hiding in [0x01, 0x02, 0xD0, 0xD7, 0xD8, 0xFE, 0xE0] {
            let end: &[u8] = &[0xFF, hiding, 0, 4, 0xFF, 0xD9];
            let another = [&[0xFF, hiding, 0, decoy.len() as u8 + 2], &decoy[..]].concat();
            for before in [end, &another, &[end, &another].concat()] {
                assert!(keeps(&[before, &frame(0xC2, 3), &scan(3)]), "{hiding:#x}");
                assert!(!keeps(&[before, &frame(0xC0, 3), &scan(3)]), "{hiding:#x}");
            }
        }
        // The decoder reads one byte beyond the end of this segment.
        let short = &[0xFF, 0xE0, 0, 6, 1, 2, 3, 4, 0xFF];
        assert!(keeps(&[short, &[0xC2], &decoy]) == keeps(&[&decoy]));
        // Fill bytes start a marker, a zero after them does not.
        assert!(keeps(&[&[0xFF, 0xFF, 0xFF], &frame(0xC2, 3), &scan(3)]));
        assert!(!keeps(&[&[0xFF, 0, 0xC2], &decoy]));
    }
}
