//! Digests all metadata in a file, so that no copy is called redundant while it alone has some of it.
//!
//! The parsers beside this module produce values for searching, and drop a lot: translations, the end of a long caption, a value
//! that another block overrides. So the digests do not use them. They cover the raw bytes of everything in the container, except for
//! short lists of fields that only describe the encoding. Whatever cannot be split into fields is digested as a whole.

mod exif;
#[cfg(test)]
mod tests;
pub(super) mod xmp;

use super::FileMetadata;
use super::named_digests::{self, MetadataDigests, OTHER};
use crate::decoders::png;
use crate::format::Format;

const EXIF_PREFIX: &[u8] = b"Exif\0\0";
const JPEG_XMP_PREFIX: &[u8] = b"http://ns.adobe.com/xap/1.0/\0";
/// The keyword and the empty options of a text chunk with uncompressed XMP.
const PNG_XMP_PREFIX: &[u8] = b"XML:com.adobe.xmp\0\0\0\0\0";

/// The markers and prefixes of JPEG segments that describe the encoding or name the encoder.
const JPEG_ENCODING_SEGMENTS: [(u8, &[u8]); 5] = [
    (0xE0, b"JFIF\0"),
    (0xE2, b"ICC_PROFILE\0"),
    (0xEE, b"Adobe"),
    (0xFE, b"CREATOR: gd-jpeg"),
    (0xFE, b"Lavc"),
];
/// The PNG chunks that hold the pixels or describe their encoding.
const PNG_ENCODING_CHUNKS: [&[u8]; 14] = [
    b"IHDR", b"PLTE", b"IDAT", b"IEND", b"tRNS", b"gAMA", b"cHRM", b"sRGB", b"iCCP", b"cICP", b"sBIT", b"bKGD",
    b"pHYs", b"tIME",
];
/// The prefixes of PNG texts that encoders add by themselves.
const PNG_ENCODER_TEXTS: [&[u8]; 3] = [b"Software\0", b"date:", b"Thumb::"];
/// The WebP chunks that hold the pixels or describe their encoding.
const WEBP_ENCODING_CHUNKS: [&[u8]; 5] = [b"VP8 ", b"VP8L", b"VP8X", b"ALPH", b"ICCP"];

/// The digests of one file. Each standard has its own, so that adding XMP to a file does not change the digests of its Exif data.
#[derive(Default)]
struct FileDigests {
    exif: MetadataDigests,
    xmp: MetadataDigests,
    other: MetadataDigests,
}

/// Returns the attribute [`super::DIGESTS_ATTRIBUTE`] of a file, or nothing if the file has no metadata.
pub(super) fn digest_file(file: &[u8], format: Format) -> FileMetadata {
    let mut digests = FileDigests::default();
    match format {
        Format::Jpeg => digests.add_jpeg(file),
        Format::Png => digests.add_png(file),
        Format::WebP => digests.add_webp(file),
        Format::Tiff => digests.add_exif(file),
        Format::Bmp => {}
        // These containers are not split, so only a file with the same bytes is known to have all of their metadata.
        _ => digests.other.add(OTHER, file),
    }
    named_digests::to_metadata([digests.exif, digests.xmp, digests.other])
}

impl FileDigests {
    fn add_jpeg(&mut self, file: &[u8]) {
        let mut rest = file.get(2..).unwrap_or_default();
        while let Some((marker, content)) = next_jpeg_segment(&mut rest) {
            let is_metadata = matches!(marker, 0xE0..=0xEF | 0xFE);
            let is_encoding = |(known, prefix): &(u8, &[u8])| *known == marker && content.starts_with(prefix);
            if !is_metadata || JPEG_ENCODING_SEGMENTS.iter().any(is_encoding) {
                continue;
            }

            match (
                marker,
                content.strip_prefix(EXIF_PREFIX),
                content.strip_prefix(JPEG_XMP_PREFIX),
            ) {
                (0xE1, Some(block), _) => self.add_exif(block),
                (0xE1, _, Some(packet)) => xmp::add_packet(&mut self.xmp, packet),
                (0xED, ..) => self.other.add("IPTC", content),
                (0xFE, ..) => self.other.add("comment", content),
                _ => self.other.add(OTHER, content),
            }
        }
        self.add_trailer(rest.strip_prefix(b"\xFF\xD9").unwrap_or(rest));
    }

    fn add_png(&mut self, file: &[u8]) {
        let mut end = png::SIGNATURE_BYTES;
        for (kind, content) in png::chunks(file) {
            end += png::CHUNK_OVERHEAD + content.len();
            let is_text = matches!(kind, b"tEXt" | b"zTXt" | b"iTXt");
            let is_from_encoder = is_text && PNG_ENCODER_TEXTS.iter().any(|prefix| content.starts_with(prefix));
            if is_from_encoder || PNG_ENCODING_CHUNKS.contains(&kind) {
                continue;
            }

            if kind == b"eXIf" {
                self.add_exif(content);
            } else if let Some(packet) = content.strip_prefix(PNG_XMP_PREFIX) {
                xmp::add_packet(&mut self.xmp, packet);
            } else if is_text {
                let keyword = content.split(|byte| *byte == 0).next().unwrap_or_default();
                self.other.add(&String::from_utf8_lossy(keyword), content);
            } else {
                self.other.add_field(OTHER, kind, content);
            }
        }
        self.add_trailer(file.get(end..).unwrap_or_default());
    }

    fn add_webp(&mut self, file: &[u8]) {
        let mut rest = file.get(12..).unwrap_or_default();
        while let Some((kind, content)) = next_riff_chunk(&mut rest) {
            match kind {
                b"EXIF" => self.add_exif(content.strip_prefix(EXIF_PREFIX).unwrap_or(content)),
                b"XMP " => xmp::add_packet(&mut self.xmp, content),
                _ if WEBP_ENCODING_CHUNKS.contains(&kind) => {}
                _ => self.other.add_field(OTHER, kind, content),
            }
        }
        self.add_trailer(rest);
    }

    /// Adds an Exif block or a whole TIFF, which have the same structure.
    fn add_exif(&mut self, block: &[u8]) {
        if exif::add_tags(self, block).is_none() {
            self.exif.add(OTHER, block);
        }
    }

    /// Adds the bytes after the last valid block of a file, unless they are only padding.
    fn add_trailer(&mut self, trailer: &[u8]) {
        if trailer.iter().any(|byte| !matches!(byte, 0x00 | 0xFF)) {
            self.other.add("appended_data", trailer);
        }
    }
}

/// Removes a segment and its scan data from the front of `rest`, and returns its marker and content (ITU-T T.81, B.1.1).
///
/// Returns `None` at the end-of-image marker, and if `rest` does not begin with a complete segment.
fn next_jpeg_segment<'a>(rest: &mut &'a [u8]) -> Option<(u8, &'a [u8])> {
    // Any number of fill bytes may precede a marker.
    while rest.starts_with(b"\xFF\xFF") {
        *rest = &rest[1..];
    }
    let (&[0xFF, marker, high, low], after_header) = rest.split_first_chunk::<4>()? else {
        return None;
    };
    if !matches!(marker, 0xC0..=0xCF | 0xDA..=0xEF | 0xFE) {
        return None;
    }
    let length = usize::from(u16::from_be_bytes([high, low])).checked_sub(2)?;
    let (content, after) = after_header.split_at_checked(length)?;

    // Scan data ends at the first marker that is neither a stuffed zero nor a restart.
    let is_marker = |offset: &usize| !matches!(after.get(offset + 1), Some(0x00 | 0xD0..=0xD7));
    let scan_length = match marker {
        0xDA => memchr::memchr_iter(0xFF, after).find(is_marker).unwrap_or(after.len()),
        _ => 0,
    };
    *rest = &after[scan_length..];
    Some((marker, content))
}

/// Removes a chunk from the front of `rest`, and returns its type and content (RFC 9649, section 2.3).
fn next_riff_chunk<'a>(rest: &mut &'a [u8]) -> Option<(&'a [u8], &'a [u8])> {
    let (kind, after_kind) = rest.split_at_checked(4)?;
    let (length, after_header) = after_kind.split_first_chunk::<4>()?;
    let (content, after) = after_header.split_at_checked(u32::from_le_bytes(*length) as usize)?;

    *rest = after.get(content.len() % 2..).unwrap_or_default();
    Some((kind, content))
}
