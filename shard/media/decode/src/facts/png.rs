//! Finds the metadata of a PNG: in their own chunk, in compressed texts, and in the hex dumps of ImageMagick. W3C PNG, 11.3.

use std::io::Read;

use crate::decoders::png::chunks;

/// Most texts that are unpacked, and most bytes of each.
const MAX_TEXTS: usize = 16;
const MAX_BYTES: u64 = 1 << 20;
const DUMP: &[u8] = b"Raw profile type ";

/// What a search of the file's bytes would miss. Each is as a JPEG has it: Exif data after their prefix, an XMP packet, or the
/// resources of Photoshop.
pub(super) fn unpacked(png: &[u8]) -> Vec<u8> {
    let is_wanted = |data: &[u8]| {
        data.starts_with(b"XML:com.adobe.xmp\0") || (data.starts_with(DUMP) && !data[DUMP.len()..].starts_with(b"ic"))
    };
    let of = |(kind, data): (&[u8], &[u8])| {
        if kind == b"eXIf" {
            Some([b"Exif\0\0", data].concat())
        } else {
            text(kind, data)
        }
    };
    chunks(png)
        .filter(|(kind, data)| *kind == b"eXIf" || is_wanted(data))
        .take(MAX_TEXTS)
        .filter_map(of)
        .flatten()
        .collect()
}

/// The text of that name, if it has the form of Exif or of RFC 3339.
pub(super) fn creation_time(png: &[u8]) -> Option<serde_json::Value> {
    let (kind, data) = chunks(png).find(|(_, data)| data.starts_with(b"Creation Time\0"))?;
    super::time(str::from_utf8(&text(kind, data)?).ok()?)
}

fn text(kind: &[u8], data: &[u8]) -> Option<Vec<u8>> {
    let (name, rest) = data.split_at(data.iter().position(|byte| *byte == 0)? + 1);
    let (is_packed, rest) = match kind {
        b"zTXt" => (true, rest.get(1..)?),
        // A language and a translated name follow the two bytes about compression.
        b"iTXt" => (
            rest.first() == Some(&1),
            rest.get(2..)?.splitn(3, |byte| *byte == 0).nth(2)?,
        ),
        _ => (false, rest),
    };
    let mut text = Vec::new();
    let reader: Box<dyn Read> = if is_packed {
        Box::new(flate2::read::ZlibDecoder::new(rest))
    } else {
        Box::new(rest)
    };
    reader.take(MAX_BYTES).read_to_end(&mut text).ok()?;
    if name.starts_with(DUMP) {
        from_dump(&text)
    } else {
        Some(text)
    }
}

/// An empty line, the name, the length, and lines of hex.
fn from_dump(text: &[u8]) -> Option<Vec<u8>> {
    let digits = text
        .splitn(4, |byte| *byte == b'\n')
        .nth(3)?
        .iter()
        .filter_map(|digit| char::from(*digit).to_digit(16));
    let bytes = Vec::from_iter(
        Vec::from_iter(digits)
            .as_chunks()
            .0
            .iter()
            .map(|[high, low]| (high << 4 | low) as u8),
    );
    Some(match bytes[..] {
        [b'I', b'I', ..] | [b'M', b'M', ..] => [b"Exif\0\0", &bytes[..]].concat(),
        [0x1C, ..] => [b"8BIM\x04\x04\0\0", &(bytes.len() as u32).to_be_bytes()[..], &bytes].concat(),
        _ => bytes,
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_dump_is_as_a_jpeg_has_it() {
        assert_eq!(
            text(b"tEXt", b"Raw profile type exif\0\nexif\n   3\n4d4d\n00\n").unwrap(),
            b"Exif\0\0MM\0"
        );
        assert_eq!(text(b"iTXt", b"XML:com.adobe.xmp\0\0\0\0\0<rdf").unwrap(), b"<rdf");
        assert_eq!(text(b"zTXt", b"XML:com.adobe.xmp\0\0junk"), None);
    }
}
