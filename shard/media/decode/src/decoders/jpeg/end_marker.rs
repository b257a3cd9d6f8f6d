//! Finds the end of a JPEG's compressed data, even without an end marker (ITU-T T.81, sections B.1, B.2.3 and G.1).
//!
//! Phones and cameras append videos and panoramas to a photo, and some omit the end marker in between. The image is
//! still complete if all scans are present and the last one is not truncated. The scan headers show whether all are
//! present. To detect truncation, the data is padded with bits that are all set to 1. No JPEG Huffman code consists
//! only of ones, so decoding fails if the last scan is incomplete and the decoder reads on into the padding.

use std::borrow::Cow;

use omma_media::jpeg_header::marker::{EOI, RST0, RST7, SOI, SOS, TEM};

/// The maximum number of color components in a frame.
const MAX_COMPONENTS: usize = 4;
/// A bit mask with one bit for each of the 64 coefficients of a block.
const ALL_COEFFICIENTS: u64 = u64::MAX;

/// The bytes that are appended to data without an end marker. They consist of 64 bits set to 1 (longer than any Huffman
/// code plus its value), the end marker, and zeros for decoders that read ahead. JPEG escapes each 0xFF data byte by
/// appending a zero byte.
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
    is_progressive: bool,
    /// Number of components in the frame.
    component_count: usize,
    /// For each component ID, a mask of the coefficients that have been delivered at full precision.
    coverage_by_component: Vec<(u8, u64)>,
    /// Whether the last scan is a DC refinement scan. Such a scan consists of raw bits instead of Huffman codes, so the
    /// padding would be valid data for it, and truncation could not be detected.
    ends_with_raw_bits: bool,
}

impl ScanCoverage {
    pub(super) fn new(is_progressive: bool, component_count: u8) -> Self {
        Self {
            is_progressive,
            component_count: component_count.into(),
            ..Self::default()
        }
    }

    /// Records a scan, given its `header`, which starts with a two-byte length and the number of components. Returns
    /// `None` if the header is invalid.
    pub(super) fn add(&mut self, header: &[u8]) -> Option<()> {
        // Each component has two bytes: its ID and its table selectors.
        let component_bytes = 3..3 + 2 * usize::from(*header.get(2)?);
        // The scan covers the coefficients from `band_start` to `band_end`, in zigzag order.
        let &[band_start, band_end, approximation] = header.get(component_bytes.end..component_bytes.end + 3)? else {
            return None;
        };
        // Successive approximation: the lowest bit that the previous scan delivered, and the lowest that this one does.
        let previous_low_bit = approximation >> 4;
        let low_bit = approximation & 15;
        self.ends_with_raw_bits = self.is_progressive && band_start == 0 && previous_low_bit > 0;

        // A coefficient only reaches full precision in the scan that delivers its bit 0.
        let completed_mask = if !self.is_progressive {
            ALL_COEFFICIENTS
        } else if low_bit > 0 || band_start > band_end || band_end > 63 {
            0
        } else {
            (ALL_COEFFICIENTS << band_start) & (ALL_COEFFICIENTS >> (63 - band_end))
        };

        for id in header.get(component_bytes)?.iter().step_by(2) {
            match self
                .coverage_by_component
                .iter()
                .position(|(known_id, _)| known_id == id)
            {
                Some(index) => self.coverage_by_component[index].1 |= completed_mask,
                None if self.coverage_by_component.len() < MAX_COMPONENTS => {
                    self.coverage_by_component.push((*id, completed_mask));
                }
                None => return None,
            }
        }
        Some(())
    }

    fn is_complete(&self) -> bool {
        !self.ends_with_raw_bits
            && self.coverage_by_component.len() == self.component_count
            && self
                .coverage_by_component
                .iter()
                .all(|(_, coefficients)| *coefficients == ALL_COEFFICIENTS)
    }
}

/// Finds the end of the compressed data in `jpeg`; `rest` is what follows the header of its first scan.
pub(super) fn find_end(jpeg: &[u8], mut rest: &[u8], mut scans: ScanCoverage) -> DataEnd {
    // The offset of the first marker after the last scan, if it is not an end marker.
    let mut scans_end_offset = None;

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
            Some(&EOI) if scans_end_offset.is_none() || !scans.is_progressive => return DataEnd::Marked,
            Some(&EOI) => break,
            Some(_) => {}
        }

        if scans_end_offset.is_none() && scans.is_complete() {
            scans_end_offset = Some(marker_offset);
        }

        // A start-of-image marker after the last scan begins an appended image, so the search ends there.
        if rest[0] == SOI {
            if scans_end_offset.is_some() {
                break;
            }
            rest = &rest[1..];
            continue;
        }

        let Some(&[high, low]) = rest.get(1..3) else { break };
        let Some(next) = rest.get(1 + usize::from(u16::from_be_bytes([high, low]))..) else {
            break;
        };
        if rest[0] == SOS && scans_end_offset.is_none() && scans.add(&rest[1..]).is_none() {
            return DataEnd::Truncated;
        }
        rest = next;
    }

    match scans_end_offset {
        Some(offset) => DataEnd::Unmarked(offset),
        None if scans.is_complete() => DataEnd::Unmarked(jpeg.len()),
        None => DataEnd::Truncated,
    }
}

#[cfg(test)]
mod tests;
