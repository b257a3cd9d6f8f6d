//! Decodes text strings (ISO 32000, 7.9.2.2), which hold the text that is not tied to a font, such as form values.

use hayro::hayro_syntax::object::Object;

/// The characters 0x80 to 0xA0 of PDFDocEncoding. Its other letters are the same as in Latin-1.
const PDF_DOC_CHARACTERS: &str = "•†‡…—–ƒ⁄‹›−‰„“”‘’‚™ﬁﬂŁŒŠŸŽıłœšž\u{fffd}€";

/// Returns the text of a string or stream, or `None` for other objects.
pub(super) fn object_text(object: Object<'_>) -> Option<String> {
    match object {
        Object::String(string) => Some(decode_string(string.as_bytes())),
        Object::Stream(stream) => Some(decode_string(&stream.decoded().ok()?)),
        _ => None,
    }
}

/// Decodes a text string in UTF-16, UTF-8 or PDFDocEncoding.
pub(super) fn decode_string(bytes: &[u8]) -> String {
    match bytes {
        [0xFE, 0xFF, utf16 @ ..] => decode_utf16(utf16, u16::from_be_bytes),
        [0xFF, 0xFE, utf16 @ ..] => decode_utf16(utf16, u16::from_le_bytes),
        _ => match str::from_utf8(bytes) {
            Ok(text) => text.trim_start_matches('\u{feff}').to_owned(),
            Err(_) => bytes.iter().copied().map(decode_pdf_doc_byte).collect(),
        },
    }
}

fn decode_utf16(bytes: &[u8], decode_unit: fn([u8; 2]) -> u16) -> String {
    let units: Vec<u16> = bytes.as_chunks().0.iter().copied().map(decode_unit).collect();
    String::from_utf16_lossy(&units)
}

fn decode_pdf_doc_byte(byte: u8) -> char {
    byte.checked_sub(0x80)
        .and_then(|index| PDF_DOC_CHARACTERS.chars().nth(index.into()))
        .unwrap_or(byte.into())
}
