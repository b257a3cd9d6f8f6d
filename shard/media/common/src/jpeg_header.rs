//! Parses the segments of a JPEG that precede its compressed data (ITU-T T.81, section B.1.1).
//!
//! "The decoder" in this file is zune-jpeg, which decodes the pixels afterward. Up to the first scan, this parser must
//! split the file into the same segments as the decoder. Otherwise, a crafted file could bypass the memory estimate
//! with a frame header that only the decoder sees. The parser therefore copies the decoder's quirks, such as treating
//! restart markers and other standalone markers as segments with a length.

use xxhash_rust::xxh3::xxh3_64_with_seed;

/// The second bytes of the markers, named as in ITU-T T.81, table B.1. The first byte is always 0xFF.
pub mod marker {
    /// For temporary use in arithmetic coding. It has no length.
    pub const TEM: u8 = 0x01;
    /// Start of a baseline frame.
    pub const SOF0: u8 = 0xC0;
    /// Start of a progressive frame.
    pub const SOF2: u8 = 0xC2;
    /// Define Huffman tables.
    pub const DHT: u8 = 0xC4;
    /// Define arithmetic coding conditioning.
    pub const DAC: u8 = 0xCC;
    /// The first of the eight restart markers.
    pub const RST0: u8 = 0xD0;
    /// The last restart marker.
    pub const RST7: u8 = 0xD7;
    /// Start of image.
    pub const SOI: u8 = 0xD8;
    /// End of image.
    pub const EOI: u8 = 0xD9;
    /// Start of scan.
    pub const SOS: u8 = 0xDA;
    /// Define quantization tables.
    pub const DQT: u8 = 0xDB;
    /// Define number of lines.
    pub const DNL: u8 = 0xDC;
    /// Define restart interval.
    pub const DRI: u8 = 0xDD;
    /// The application segment for JFIF.
    pub const APP0: u8 = 0xE0;
    /// The application segment for Exif and XMP.
    pub const APP1: u8 = 0xE1;
    /// The application segment for Adobe's color transform flag.
    pub const APP14: u8 = 0xEE;
    /// The last application segment.
    pub const APP15: u8 = 0xEF;
    /// Comment.
    pub const COM: u8 = 0xFE;
}

/// The quantization steps of the ten lowest frequencies of the luma, in zigzag order.
pub type LumaSteps = [u16; 10];

/// Returns the width and height, or `None` if the header is unreadable or declares an empty image.
pub fn size(jpeg: &[u8]) -> Option<(u32, u32)> {
    let (width, height) = Header::parse(jpeg)?.size;
    (width > 0 && height > 0).then_some((width, height))
}

/// Whether a segment with this marker holds metadata. Adobe's segment does not, because it selects the color transform.
fn is_metadata(code: u8) -> bool {
    code != marker::APP14 && matches!(code, marker::APP0..=marker::APP15 | marker::COM)
}

/// Everything that precedes the data of the first scan.
#[derive(Default)]
pub struct Header<'a> {
    /// Whether any frame is progressive.
    pub is_progressive: bool,
    /// The number of components in the frame.
    pub component_count: u8,
    /// The number of components in the first scan.
    scan_component_count: u8,
    /// The largest width and the largest height in any frame header.
    pub size: (u32, u32),
    /// The first entries of the luma quantization table, from which the JPEG quality is estimated.
    pub luma_steps: Option<LumaSteps>,
    /// A hash of all segments other than metadata, such as the quantization tables and the frame header.
    pub coding_hash: u64,
    /// The header of the first scan, starting at its length.
    pub scan_header: &'a [u8],
    /// The rest of the file after `scan_header`.
    pub scan_data: &'a [u8],
}

impl<'a> Header<'a> {
    /// Returns `None` only if the decoder cannot read the header either.
    pub fn parse(jpeg: &'a [u8]) -> Option<Self> {
        let mut header = Self::default();
        let mut rest = jpeg.get(2..)?;
        loop {
            let (code, after_marker) = next_marker(rest)?;
            let mut length = usize::from(u16::from_be_bytes(*after_marker.first_chunk()?));
            // The length includes its own two bytes.
            if length < 2 {
                return None;
            }
            let segment = after_marker.get(..length)?;
            if !is_metadata(code) {
                header.coding_hash = xxh3_64_with_seed(segment, header.coding_hash ^ u64::from(code));
            }

            match code {
                // The decoder stops at these markers.
                marker::EOI | marker::DAC | marker::DNL => return None,
                marker::SOF0..=marker::SOF2 => {
                    // The height is at offset 3, after the length and the sample precision.
                    let &[height_high, height_low, width_high, width_low, component_count] = segment.get(3..8)? else {
                        return None;
                    };
                    let width = u32::from(u16::from_be_bytes([width_high, width_low]));
                    let height = u32::from(u16::from_be_bytes([height_high, height_low]));
                    header.is_progressive |= code == marker::SOF2;
                    header.size = (header.size.0.max(width), header.size.1.max(height));
                    header.component_count = component_count;
                }
                marker::DQT => header.luma_steps = luma_steps(&segment[2..]).or(header.luma_steps),
                marker::SOS => {
                    header.scan_component_count = *segment.get(2)?;
                    header.scan_header = segment;
                    header.scan_data = after_marker.get(length..)?;
                    return Some(header);
                }
                // The decoder reads five bytes of an APP0 segment's content even if there are only four (a length of
                // 6). Skip the same extra byte here.
                marker::APP0 if length == 6 => length = 7,
                _ => {}
            }
            rest = after_marker.get(length..)?;
        }
    }

    /// Whether the image is spread over several scans.
    pub fn has_several_scans(&self) -> bool {
        self.is_progressive || self.scan_component_count != self.component_count
    }
}

/// Returns the first quantization steps of the luma table (table 0), given the content of a DQT segment.
fn luma_steps(mut tables: &[u8]) -> Option<LumaSteps> {
    loop {
        let (precision_and_id, rest) = tables.split_first()?;
        let step_bytes: usize = if precision_and_id >> 4 == 0 { 1 } else { 2 };
        let table_id = precision_and_id & 0x0F;
        let (table, rest) = rest.split_at_checked(64 * step_bytes)?;

        if table_id == 0 {
            let read_step = |index: usize| {
                let bytes = &table[index * step_bytes..][..step_bytes];
                bytes.iter().fold(0, |step, byte| step << 8 | u16::from(*byte))
            };
            return Some(std::array::from_fn(read_step));
        }
        tables = rest;
    }
}

/// Returns the code of the next marker, and the bytes after it.
fn next_marker(bytes: &[u8]) -> Option<(u8, &[u8])> {
    let is_fill = |byte| matches!(byte, 0x00 | 0xFF);
    let mut position = 0;
    let mut previous = 0;
    loop {
        let mut byte = *bytes.get(position)?;
        // After 0xFF, skip any run of 0xFF and 0x00. The next byte is a marker code only if the run ends in 0xFF.
        if previous == 0xFF {
            while is_fill(byte) {
                previous = byte;
                position += 1;
                byte = *bytes.get(position)?;
            }
        }

        position += 1;
        if previous == 0xFF {
            return Some((byte, bytes.get(position..)?));
        }
        previous = byte;
    }
}
