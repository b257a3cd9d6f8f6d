//! Detects the format of a picture from its first bytes. File names and media types are ignored, since they are often
//! wrong.

use super::decoders::raw;
use super::error::{DecodeError, unsupported};

/// A format that can be decoded.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Format {
    Jpeg,
    Png,
    Gif,
    WebP,
    Bmp,
    /// Either byte order, and BigTIFF.
    Tiff,
    /// The format of phones.
    Heic,
    /// Sensor data of a camera; the JPEG inside is decoded.
    Raw,
}

impl Format {
    /// The name for messages.
    pub(super) fn name(self) -> &'static str {
        match self {
            Format::Jpeg => "JPEG",
            Format::Png => "PNG",
            Format::Gif => "GIF",
            Format::WebP => "WebP",
            Format::Bmp => "BMP",
            Format::Tiff => "TIFF",
            Format::Heic => "HEIC",
            Format::Raw => "camera raw",
        }
    }
}

/// The format, or the name of one that cannot be decoded.
type Detected = Result<Format, &'static str>;

const SIGNATURES: &[(&[u8], Detected)] = &[
    (b"\xFF\xD8\xFF", Ok(Format::Jpeg)),
    (b"\x89PNG\r\n\x1A\n", Ok(Format::Png)),
    (b"GIF87a", Ok(Format::Gif)),
    (b"GIF89a", Ok(Format::Gif)),
    (b"II*\0", Ok(Format::Tiff)),
    (b"MM\0*", Ok(Format::Tiff)),
    (b"II+\0", Ok(Format::Tiff)),
    (b"MM\0+", Ok(Format::Tiff)),
    (b"BM", Ok(Format::Bmp)),
    (b"\0\0\x01\0", Err("ICO")),
    (b"\0\0\x02\0", Err("CUR")),
    (b"8BPS", Err("Photoshop")),
    (b"%PDF-", Err("PDF")),
    (b"<svg", Err("SVG")),
    (b"<?xml", Err("XML or SVG")),
    (b"DDS ", Err("DDS")),
    (b"qoif", Err("QOI")),
    (b"farbfeld", Err("farbfeld")),
    (b"#?RADIANCE", Err("Radiance HDR")),
    (b"\x76\x2F\x31\x01", Err("OpenEXR")),
    (b"\xFF\x0A", Err("JPEG XL")),
    (b"\0\0\0\x0CJXL ", Err("JPEG XL")),
    (b"\0\0\0\x0CjP  ", Err("JPEG 2000")),
    (b"\xFF\x4F\xFF\x51", Err("JPEG 2000")),
];

/// Brands of the ISO base media format that hold pictures, the more specific ones first.
const BRANDS: [(&[&[u8; 4]], Detected); 3] = [
    (&[b"avif", b"avis"], Err("AVIF")),
    (&[b"heic", b"heix", b"heim", b"heis", b"hevc", b"hevx"], Ok(Format::Heic)),
    (&[b"j2ki", b"miaf", b"mif1", b"msf1"], Err("HEIF")),
];

/// Returns the format of `picture`, or an error if it is unknown or not supported.
pub(super) fn detect_format(picture: &[u8]) -> Result<Format, DecodeError> {
    if picture.starts_with(b"RIFF") && picture.get(8..12) == Some(b"WEBP") {
        return Ok(Format::WebP);
    }
    if raw::is_raw(picture) {
        return Ok(Format::Raw);
    }
    let signed = SIGNATURES.iter().find(|(signature, _)| picture.starts_with(signature)).map(|(_, format)| *format);
    let unknown = "the bytes are not a picture of a known format; JPEG, PNG, GIF, WebP, HEIC, BMP, TIFF and raw files \
                   of cameras are accepted";
    let format = signed.or_else(|| branded(picture)).ok_or_else(|| DecodeError::Invalid(unknown.to_owned()))?;
    format.map_err(unsupported)
}

/// Looks up the brands in the first box: the major brand, its version, and the compatible ones.
fn branded(picture: &[u8]) -> Option<Detected> {
    let size = usize::try_from(u32::from_be_bytes(*picture.first_chunk()?)).ok()?;
    let brands = picture.get(8..size.min(picture.len())).filter(|_| picture.get(4..8) == Some(b"ftyp"))?;
    let brands = brands.as_chunks::<4>().0;
    BRANDS.iter().find(|(known, _)| known.iter().any(|known| brands.contains(known))).map(|(_, format)| *format)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn decodable_known_and_unknown_formats() {
        assert_eq!(detect_format(b"RIFF\x10\0\0\0WEBPVP8 "), Ok(Format::WebP));
        assert_eq!(detect_format(b"\xFF\xD8\xFF\xE0"), Ok(Format::Jpeg));
        let unsupported = |what: &str| Err(unsupported(what));
        assert_eq!(detect_format(b"\0\0\0\x1Cftypavif\0\0\0\0"), unsupported("AVIF"));
        assert_eq!(detect_format(b"\0\0\0\x18ftypmif1\0\0\0\0mif1heic\0\0"), Ok(Format::Heic));
        assert_eq!(detect_format(b"\0\0\0\x10ftypmif1\0\0\0\0mif1heic\0\0"), unsupported("HEIF"));
        assert_eq!(detect_format(b"IIU\0\x18\0\0\0"), Ok(Format::Raw));
        assert_eq!(detect_format(b"<svg xmlns"), unsupported("SVG"));
        for bytes in [b"".as_slice(), b"\xFF", b"\xFF\xD8", b"RIFF\x10\0\0\0WAVE", b"<html>", b"\0\0\0\x1Cftypisom"] {
            assert!(matches!(detect_format(bytes), Err(DecodeError::Invalid(_))), "{bytes:?}");
        }
    }
}
