//! Finds where the compressed data of a JPEG ends, with or without an end marker. ITU-T T.81, B.1, B.2.3 and G.1.
//!
//! Phones and cameras append videos and panoramas to a picture, and some omit the end marker between the two. The
//! picture is still complete if it has all scans and the last one is not cut off. The headers of the scans show whether
//! all are there. The decoder shows whether the last one is cut off: the data is followed by 1 bits, which alone form
//! no code of a JPEG, so it fails if it needs them.

use std::borrow::Cow;

/// Most components of a frame.
const MAX_COMPONENTS: usize = 4;
/// All 64 coefficients of a block, one bit each.
const ALL_COEFFICIENTS: u64 = u64::MAX;

/// Follows data that has no end marker: more 1 bits than the longest code and its value have, the marker, and zeros for
/// decoders that read ahead.
const ENDING: &[u8] = b"\xFF\0\xFF\0\xFF\0\xFF\0\xFF\0\xFF\0\xFF\0\xFF\0\xFF\xD9\0\0\0\0\0\0\0\0";

/// Where the compressed data ends.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum End {
    /// At an end marker.
    Marked,
    /// At this offset, without an end marker, if the last scan is complete; no scans are missing.
    Unmarked(usize),
    /// Nowhere: scans are missing.
    Truncated,
}

impl End {
    /// Returns the JPEG with an end marker, and whether that was added; `None` if scans are missing.
    pub(crate) fn terminated(self, jpeg: &[u8]) -> Option<(Cow<'_, [u8]>, bool)> {
        match self {
            Self::Marked => Some((Cow::Borrowed(jpeg), false)),
            Self::Unmarked(at) => Some((Cow::Owned([jpeg.get(..at)?, ENDING].concat()), true)),
            Self::Truncated => None,
        }
    }
}

/// The coefficients in the scans so far.
#[derive(Debug, Default)]
pub(super) struct Scans {
    /// Whether the JPEG is progressive: each scan has a part of the coefficients or of their bits.
    progressive: bool,
    /// Number of components in the frame.
    components: usize,
    /// For each component, the coefficients whose last bits were in a scan.
    finished: Vec<(u8, u64)>,
    /// Whether the last scan consists of raw bits without codes, so that its end cannot be detected.
    raw_bits: bool,
}

impl Scans {
    pub(super) fn new(progressive: bool, components: u8) -> Self {
        Self {
            progressive,
            components: components.into(),
            ..Self::default()
        }
    }

    /// Adds a scan; `header` starts at its length. `None` if it is invalid.
    pub(super) fn add(&mut self, header: &[u8]) -> Option<()> {
        let names = 3..3 + 2 * usize::from(*header.get(2)?);
        let &[first, last, bits] = header.get(names.end..names.end + 3)? else {
            return None;
        };
        let (above, below) = (bits >> 4, bits & 15);
        self.raw_bits = self.progressive && first == 0 && above > 0;
        let seen = match self.progressive {
            false => ALL_COEFFICIENTS,
            true if below > 0 || first > last || last > 63 => 0,
            true => (ALL_COEFFICIENTS << first) & (ALL_COEFFICIENTS >> (63 - last)),
        };
        for name in header.get(names)?.iter().step_by(2) {
            match self.finished.iter().position(|(known, _)| known == name) {
                Some(at) => self.finished[at].1 |= seen,
                None if self.finished.len() < MAX_COMPONENTS => self.finished.push((*name, seen)),
                None => return None,
            }
        }
        Some(())
    }

    fn complete(&self) -> bool {
        !self.raw_bits
            && self.finished.len() == self.components
            && self
                .finished
                .iter()
                .all(|(_, coefficients)| *coefficients == ALL_COEFFICIENTS)
    }
}

/// Finds the end of the compressed data in `jpeg`; `rest` is what follows the header of its first scan.
pub(super) fn find_end(jpeg: &[u8], mut rest: &[u8], mut scans: Scans) -> End {
    // Offset of the first marker after the last scan, if that is no end marker.
    let mut after_scans = None;
    // Between segments and in entropy-coded data alike: on to the next 0xFF that starts a marker.
    while let Some(at) = memchr::memchr(0xFF, rest) {
        let here = jpeg.len() - rest.len() + at;
        rest = &rest[at + 1..];
        match rest.first() {
            None => break,
            // Fill byte: the next 0xFF may start the marker.
            Some(0xFF) => continue,
            // Stuffed zero, TEM, restart markers: no length follows.
            Some(0x00 | 0x01 | 0xD0..=0xD7) => {
                rest = &rest[1..];
                continue;
            }
            Some(0xD9) if after_scans.is_none() || !scans.progressive => return End::Marked,
            Some(0xD9) => break,
            Some(_) => {}
        }
        if after_scans.is_none() && scans.complete() {
            after_scans = Some(here);
        }
        // Start of another image, behind this one.
        if rest[0] == 0xD8 {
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
        if rest[0] == 0xDA && after_scans.is_none() && scans.add(&rest[1..]).is_none() {
            return End::Truncated;
        }
        rest = next;
    }
    match after_scans {
        Some(at) => End::Unmarked(at),
        None if scans.complete() => End::Unmarked(jpeg.len()),
        None => End::Truncated,
    }
}

#[cfg(test)]
mod tests;
