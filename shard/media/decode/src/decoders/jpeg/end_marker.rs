//! Finds the end of a JPEG's compressed data, even without an end marker (ITU-T T.81, sections B.1, B.2.3 and G.1).
//!
//! Phones and cameras append videos and panoramas to a photo, and some omit the end marker in between. The image is
//! still complete if all scans are present and the last one is not truncated. The scan headers show whether all are
//! present. To detect truncation, the data is padded with 1 bits. No JPEG Huffman code consists only of 1 bits, so the
//! decoder fails if it needs the padding.

use std::borrow::Cow;

use super::marker::{EOI, RST0, RST7, SOI, SOS, TEM};

/// The maximum number of color components in a frame.
const MAX_COMPONENTS: usize = 4;
/// A bit mask with one bit for each of the 64 coefficients of a block.
const ALL_COEFFICIENTS: u64 = u64::MAX;

/// The bytes that are appended to data without an end marker. They consist of 64 one bits (longer than any Huffman code
/// plus its value), the end marker, and zeros for decoders that read ahead.
const SYNTHETIC_END: &[u8] = b"\xFF\0\xFF\0\xFF\0\xFF\0\xFF\0\xFF\0\xFF\0\xFF\0\xFF\xD9\0\0\0\0\0\0\0\0";

/// Where the compressed data ends.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum DataEnd {
    /// At an end marker.
    Marked,
    /// At this offset, without an end marker. All scans are present, but the last one may be truncated.
    Unmarked(usize),
    /// The file ends before all scans are present.
    Truncated,
}

impl DataEnd {
    /// Returns the JPEG with an end marker, and whether the marker had to be added. Returns `None` if scans are
    /// missing.
    pub(crate) fn with_end_marker(self, jpeg: &[u8]) -> Option<(Cow<'_, [u8]>, bool)> {
        match self {
            Self::Marked => Some((Cow::Borrowed(jpeg), false)),
            Self::Unmarked(offset) => Some((Cow::Owned([jpeg.get(..offset)?, SYNTHETIC_END].concat()), true)),
            Self::Truncated => None,
        }
    }
}

/// Tracks which coefficients the scans seen so far have delivered.
#[derive(Debug, Default)]
pub(super) struct ScanCoverage {
    /// Whether the JPEG is progressive: each scan has a part of the coefficients or of their bits.
    progressive: bool,
    /// Number of components in the frame.
    components: usize,
    /// For each component ID, a mask of the coefficients that have been delivered at full precision.
    finished: Vec<(u8, u64)>,
    /// Whether the last scan consists of raw bits without codes, so that its end cannot be detected.
    ends_with_raw_bits: bool,
}

impl ScanCoverage {
    pub(super) fn new(progressive: bool, components: u8) -> Self {
        Self {
            progressive,
            components: components.into(),
            ..Self::default()
        }
    }

    /// Records a scan, given its `header` starting at the length. Returns `None` if the header is invalid.
    pub(super) fn add(&mut self, header: &[u8]) -> Option<()> {
        // Each component has two bytes: its ID and its table selectors.
        let component_bytes = 3..3 + 2 * usize::from(*header.get(2)?);
        let &[first, last, approximation] = header.get(component_bytes.end..component_bytes.end + 3)? else {
            return None;
        };
        // Successive approximation: the lowest bit that the previous scan delivered, and the lowest that this one does.
        let previous_low_bit = approximation >> 4;
        let low_bit = approximation & 15;
        self.ends_with_raw_bits = self.progressive && first == 0 && previous_low_bit > 0;

        let delivered = if !self.progressive {
            ALL_COEFFICIENTS
        } else if low_bit > 0 || first > last || last > 63 {
            0
        } else {
            (ALL_COEFFICIENTS << first) & (ALL_COEFFICIENTS >> (63 - last))
        };

        for id in header.get(component_bytes)?.iter().step_by(2) {
            match self.finished.iter().position(|(known_id, _)| known_id == id) {
                Some(index) => self.finished[index].1 |= delivered,
                None if self.finished.len() < MAX_COMPONENTS => self.finished.push((*id, delivered)),
                None => return None,
            }
        }
        Some(())
    }

    fn is_complete(&self) -> bool {
        !self.ends_with_raw_bits
            && self.finished.len() == self.components
            && self
                .finished
                .iter()
                .all(|(_, coefficients)| *coefficients == ALL_COEFFICIENTS)
    }
}

/// Finds the end of the compressed data in `jpeg`; `rest` is what follows the header of its first scan.
pub(super) fn find_end(jpeg: &[u8], mut rest: &[u8], mut scans: ScanCoverage) -> DataEnd {
    // The offset of the first marker after the last scan, if it is not an end marker.
    let mut after_scans = None;

    // Both between segments and within entropy-coded data, every marker starts with 0xFF.
    while let Some(offset) = memchr::memchr(0xFF, rest) {
        let marker_offset = jpeg.len() - rest.len() + offset;
        rest = &rest[offset + 1..];
        match rest.first() {
            None => break,
            // Fill byte: the next 0xFF may start the marker.
            Some(0xFF) => continue,
            // A stuffed zero and standalone markers have no length.
            Some(&(0x00 | TEM | RST0..=RST7)) => {
                rest = &rest[1..];
                continue;
            }
            Some(&EOI) if after_scans.is_none() || !scans.progressive => return DataEnd::Marked,
            Some(&EOI) => break,
            Some(_) => {}
        }

        if after_scans.is_none() && scans.is_complete() {
            after_scans = Some(marker_offset);
        }

        // Another image may be appended to this one.
        if rest[0] == SOI {
            if after_scans.is_some() {
                break;
            }
            rest = &rest[1..];
            continue;
        }

        let Some(&[high, low]) = rest.get(1..3) else { break };
        let Some(next) = rest.get(1 + usize::from(u16::from_be_bytes([high, low]))..) else {
            break;
        };
        if rest[0] == SOS && after_scans.is_none() && scans.add(&rest[1..]).is_none() {
            return DataEnd::Truncated;
        }
        rest = next;
    }

    match after_scans {
        Some(offset) => DataEnd::Unmarked(offset),
        None if scans.is_complete() => DataEnd::Unmarked(jpeg.len()),
        None => DataEnd::Truncated,
    }
}

#[cfg(test)]
mod tests;
