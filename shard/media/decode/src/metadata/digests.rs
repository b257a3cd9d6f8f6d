//! Hashes all metadata in a file. Duplicate detection compares these digests, so that it never suggests deleting a file
//! whose caption, location or other metadata the remaining copy lacks.
//!
//! The digests cover the raw bytes of the metadata, except for a few fields that only describe the encoding. Data that
//! cannot be split into fields is hashed as a whole. The parsed, searchable values are not used, because the parsers
//! drop data such as translations and the end of a long caption.

mod exif;
#[cfg(test)]
mod tests;

use omma_media::format::Format;
use omma_media::metadata::{FileMetadata, MetadataDigests, OTHER_DIGEST, add_xmp_packet, digests_metadata};

use crate::decoders::png;

const EXIF_PREFIX: &[u8] = b"Exif\0\0";
const JPEG_XMP_PREFIX: &[u8] = b"http://ns.adobe.com/xap/1.0/\0";
/// The keyword and the empty options of a text chunk with uncompressed XMP.
const PNG_XMP_PREFIX: &[u8] = b"XML:com.adobe.xmp\0\0\0\0\0";

// JPEG markers.
const APP0: u8 = 0xE0;
const APP1: u8 = 0xE1;
const APP2: u8 = 0xE2;
const APP13: u8 = 0xED;
const APP14: u8 = 0xEE;
const APP15: u8 = 0xEF;
const COMMENT: u8 = 0xFE;
const START_OF_SCAN: u8 = 0xDA;

/// The markers and prefixes of JPEG segments that describe the encoding or name the encoder.
const JPEG_ENCODING_SEGMENTS: [(u8, &[u8]); 5] = [
    (APP0, b"JFIF\0"),
    (APP2, b"ICC_PROFILE\0"),
    (APP14, b"Adobe"),
    (COMMENT, b"CREATOR: gd-jpeg"),
    (COMMENT, b"Lavc"),
];
/// The PNG chunks that hold the pixels or describe their encoding.
const PNG_ENCODING_CHUNKS: [&[u8]; 14] = [
    b"IHDR", b"PLTE", b"IDAT", b"IEND", b"tRNS", b"gAMA", b"cHRM", b"sRGB", b"iCCP", b"cICP", b"sBIT", b"bKGD",
    b"pHYs", b"tIME",
];
/// The prefixes of PNG text chunks that encoders add automatically.
const PNG_ENCODER_TEXTS: [&[u8]; 3] = [b"Software\0", b"date:", b"Thumb::"];
/// The WebP chunks that hold the pixels or describe their encoding.
const WEBP_ENCODING_CHUNKS: [&[u8]; 5] = [b"VP8 ", b"VP8L", b"VP8X", b"ALPH", b"ICCP"];

/// The digests of one file. Exif and XMP are hashed separately, so that adding XMP does not change the Exif digests.
#[derive(Default)]
struct FileDigests {
    exif: MetadataDigests,
    xmp: MetadataDigests,
    other: MetadataDigests,
}

/// Returns a map whose only key, `DIGESTS_ATTRIBUTE`, lists the digests of the file's metadata. The map is
/// empty if the file has no metadata.
pub(super) fn digest_file(file: &[u8], format: Format) -> FileMetadata {
    let mut digests = FileDigests::default();
    match format {
        Format::Jpeg => digests.add_jpeg(file),
        Format::Png => digests.add_png(file),
        Format::WebP => digests.add_webp(file),
        Format::Tiff => digests.add_exif(file),
        Format::Bmp => {}
        // Other formats are not parsed here. Hash the whole file, so that only an identical file has the same digest.
        _ => digests.other.add(OTHER_DIGEST, file),
    }
    digests_metadata([digests.exif, digests.xmp, digests.other])
}

impl FileDigests {
    fn add_jpeg(&mut self, file: &[u8]) {
        // Skip the start-of-image marker.
        let mut rest = file.get(2..).unwrap_or_default();
        while let Some((marker, content)) = next_jpeg_segment(&mut rest) {
            let is_metadata = matches!(marker, APP0..=APP15 | COMMENT);
            let is_encoding = |(code, prefix): &(u8, &[u8])| *code == marker && content.starts_with(prefix);
            if !is_metadata || JPEG_ENCODING_SEGMENTS.iter().any(is_encoding) {
                continue;
            }

            match (
                marker,
                content.strip_prefix(EXIF_PREFIX),
                content.strip_prefix(JPEG_XMP_PREFIX),
            ) {
                (APP1, Some(block), _) => self.add_exif(block),
                (APP1, _, Some(packet)) => add_xmp_packet(&mut self.xmp, packet),
                (APP13, ..) => self.other.add("IPTC", content),
                (COMMENT, ..) => self.other.add("comment", content),
                _ => self.other.add(OTHER_DIGEST, content),
            }
        }
        // The end-of-image marker does not count as appended data.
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
                add_xmp_packet(&mut self.xmp, packet);
            } else if is_text {
                let keyword = content.split(|byte| *byte == 0).next().unwrap_or_default();
                self.other.add(&String::from_utf8_lossy(keyword), content);
            } else {
                self.other.add_field(OTHER_DIGEST, kind, content);
            }
        }
        self.add_trailer(file.get(end..).unwrap_or_default());
    }

    fn add_webp(&mut self, file: &[u8]) {
        // Skip the file header: `RIFF`, the size, and `WEBP`.
        let mut rest = file.get(12..).unwrap_or_default();
        while let Some((kind, content)) = next_riff_chunk(&mut rest) {
            match kind {
                b"EXIF" => self.add_exif(content.strip_prefix(EXIF_PREFIX).unwrap_or(content)),
                b"XMP " => add_xmp_packet(&mut self.xmp, content),
                _ if WEBP_ENCODING_CHUNKS.contains(&kind) => {}
                _ => self.other.add_field(OTHER_DIGEST, kind, content),
            }
        }
        self.add_trailer(rest);
    }

    /// Adds an Exif block or a whole TIFF, which have the same structure.
    fn add_exif(&mut self, block: &[u8]) {
        // If the block cannot be split into tags, hash it as a whole.
        if exif::add_tags(self, block).is_none() {
            self.exif.add(OTHER_DIGEST, block);
        }
    }

    /// Adds the bytes after the last valid block of a file, unless they are only padding.
    fn add_trailer(&mut self, trailer: &[u8]) {
        if trailer.iter().any(|byte| !matches!(byte, 0x00 | 0xFF)) {
            self.other.add("appended_data", trailer);
        }
    }
}

/// Removes a segment and its scan data from the front of `rest`, and returns its marker and content (ITU-T T.81,
/// B.1.1).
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
    // Accept only markers that are followed by a length.
    if !matches!(marker, 0xC0..=0xCF | START_OF_SCAN..=APP15 | COMMENT) {
        return None;
    }
    // The stored length includes its own two bytes.
    let length = usize::from(u16::from_be_bytes([high, low])).checked_sub(2)?;
    let (content, after) = after_header.split_at_checked(length)?;

    // Scan data ends at the first 0xFF that starts neither an escaped data byte (0x00) nor a restart marker.
    let is_marker = |offset: &usize| !matches!(after.get(offset + 1), Some(0x00 | 0xD0..=0xD7));
    let scan_length = match marker {
        START_OF_SCAN => memchr::memchr_iter(0xFF, after).find(is_marker).unwrap_or(after.len()),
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

    // A chunk of odd length is followed by one byte of padding.
    *rest = after.get(content.len() % 2..).unwrap_or_default();
    Some((kind, content))
}
