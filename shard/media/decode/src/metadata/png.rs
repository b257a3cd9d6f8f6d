//! Extracts the metadata blocks of a PNG (W3C PNG, section 11.3).
//!
//! They can be in an `eXIf` chunk, in a compressed text chunk, or in a hex dump that ImageMagick wrote into a text
//! chunk.

use std::io::Read;

use omma_media::metadata::parse_time;

use super::iptc;
use crate::decoders::png::chunks;

/// The maximum number of chunks that are extracted.
const MAX_CHUNKS: usize = 16;
/// The maximum decompressed size of one text chunk.
const MAX_CHUNK_BYTES: u64 = 1 << 20;
/// The start of the keyword of an ImageMagick hex dump.
const HEX_DUMP_PREFIX: &[u8] = b"Raw profile type ";

/// Decompresses and concatenates the metadata blocks of a PNG.
///
/// The Exif, XMP and IPTC parsers find their data by searching for the signatures that it has in a JPEG. Each block is
/// therefore converted to that form: Exif data with its prefix, an XMP packet, or Photoshop resources.
pub(super) fn extract_blocks(png: &[u8]) -> Vec<u8> {
    let is_metadata_text = |data: &[u8]| {
        // Exclude hex dumps of the types "icc" and "icm", which are color profiles rather than metadata.
        let is_metadata_dump = data
            .strip_prefix(HEX_DUMP_PREFIX)
            .is_some_and(|name| !name.starts_with(b"ic"));
        data.starts_with(b"XML:com.adobe.xmp\0") || is_metadata_dump
    };
    let metadata_chunks = chunks(png).filter(|(kind, data)| *kind == b"eXIf" || is_metadata_text(data));

    let mut blocks = Vec::new();
    for (kind, data) in metadata_chunks.take(MAX_CHUNKS) {
        if kind == b"eXIf" {
            blocks.extend_from_slice(b"Exif\0\0");
            blocks.extend_from_slice(data);
        } else if let Some(text) = read_text_chunk(kind, data) {
            blocks.extend(text);
        }
    }
    blocks
}

/// Parses the text chunk "Creation Time", if it is in Exif or RFC 3339 format.
pub(super) fn creation_time(png: &[u8]) -> Option<serde_json::Value> {
    let (kind, data) = chunks(png).find(|(_, data)| data.starts_with(b"Creation Time\0"))?;
    let text = read_text_chunk(kind, data)?;
    parse_time(str::from_utf8(&text).ok()?)
}

/// Returns the value of a text chunk, after decompressing it and decoding a hex dump.
fn read_text_chunk(kind: &[u8], data: &[u8]) -> Option<Vec<u8>> {
    let (keyword, rest) = data.split_at(data.iter().position(|byte| *byte == 0)? + 1);
    let (is_compressed, value) = match kind {
        b"zTXt" => (true, rest.get(1..)?),
        b"iTXt" => {
            // The compression flag and method are followed by a language tag and a translated keyword.
            let value = rest.get(2..)?.splitn(3, |byte| *byte == 0).nth(2)?;
            (rest.first() == Some(&1), value)
        }
        _ => (false, rest),
    };

    let reader: Box<dyn Read> = if is_compressed {
        Box::new(flate2::read::ZlibDecoder::new(value))
    } else {
        Box::new(value)
    };
    let mut text = Vec::new();
    reader.take(MAX_CHUNK_BYTES).read_to_end(&mut text).ok()?;

    if keyword.starts_with(HEX_DUMP_PREFIX) {
        decode_hex_dump(&text)
    } else {
        Some(text)
    }
}

/// Decodes an ImageMagick dump, which consists of an empty line, the type, the length, and lines of hex digits.
fn decode_hex_dump(text: &[u8]) -> Option<Vec<u8>> {
    let hex = text.splitn(4, |byte| *byte == b'\n').nth(3)?;
    let digits: Vec<u32> = hex.iter().filter_map(|digit| char::from(*digit).to_digit(16)).collect();
    let pairs = digits.as_chunks::<2>().0;
    let bytes: Vec<u8> = pairs.iter().map(|[high, low]| (high << 4 | low) as u8).collect();

    // Prefix bare Exif and IPTC data with the signatures that their parsers search for. Exif data starts with its byte
    // order, "II" or "MM". IPTC data is wrapped in a Photoshop resource: "8BIM", the ID 0x0404, an empty name, and the
    // length.
    Some(match bytes[..] {
        [b'I', b'I', ..] | [b'M', b'M', ..] => [b"Exif\0\0", &bytes[..]].concat(),
        [iptc::TAG_MARKER, ..] => [b"8BIM\x04\x04\0\0", &(bytes.len() as u32).to_be_bytes()[..], &bytes].concat(),
        _ => bytes,
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn text_chunks_are_converted_to_their_jpeg_form() {
        assert_eq!(
            read_text_chunk(b"tEXt", b"Raw profile type exif\0\nexif\n   3\n4d4d\n00\n").unwrap(),
            b"Exif\0\0MM\0"
        );
        assert_eq!(
            read_text_chunk(b"iTXt", b"XML:com.adobe.xmp\0\0\0\0\0<rdf").unwrap(),
            b"<rdf"
        );
        assert_eq!(read_text_chunk(b"zTXt", b"XML:com.adobe.xmp\0\0junk"), None);
    }
}
