//! Detects the format of a picture from its first bytes. File names and media types are ignored, since they are often
//! wrong.

use self::Purpose::{Both, Decoding, Sniffing};
use super::decoders::{raw, svg};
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
    Avif,
    JpegXl,
    /// The format of medicine.
    Dicom,
    /// Sensor data of a camera; the JPEG inside is decoded.
    Raw,
    Pdf,
    Svg,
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
            Format::Avif => "AVIF",
            Format::JpegXl => "JPEG XL",
            Format::Dicom => "DICOM",
            Format::Raw => "camera raw",
            Format::Pdf => "PDF",
            Format::Svg => "SVG",
        }
    }
}

/// The format, or the name of one that cannot be decoded.
type Detected = Result<Format, &'static str>;

/// What a signature is used for. Decoding gets bytes that are meant to be a picture. [`sniff`] gets any file, and must not take a
/// text, or bytes that match by chance, for a picture.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Purpose {
    Both,
    Decoding,
    Sniffing,
}

/// First bytes of known formats.
const SIGNATURES: &[(&[u8], Detected, Purpose)] = &[
    (b"\xFF\xD8\xFF", Ok(Format::Jpeg), Both),
    (b"\x89PNG\r\n\x1A\n", Ok(Format::Png), Both),
    (b"GIF87a", Ok(Format::Gif), Both),
    (b"GIF89a", Ok(Format::Gif), Both),
    (b"II*\0", Ok(Format::Tiff), Both),
    (b"MM\0*", Ok(Format::Tiff), Both),
    (b"II+\0", Ok(Format::Tiff), Both),
    (b"MM\0+", Ok(Format::Tiff), Both),
    (b"BM", Ok(Format::Bmp), Decoding),
    // Raw files that are no TIFFs or have another version number: Olympus, Panasonic, Fujifilm, Sigma, Minolta.
    (b"IIRO", Ok(Format::Raw), Both),
    (b"IIRS", Ok(Format::Raw), Both),
    (b"MMOR", Ok(Format::Raw), Both),
    (b"IIU\0", Ok(Format::Raw), Both),
    (b"FUJIFILMCCD-RAW", Ok(Format::Raw), Both),
    (b"FOVb", Ok(Format::Raw), Both),
    (b"\0MRM", Ok(Format::Raw), Decoding),
    (b"\0\0\x01\0", Err("ICO"), Decoding),
    (b"\0\0\x02\0", Err("CUR"), Decoding),
    (b"8BPS", Err("Photoshop"), Both),
    (b"gimp xcf ", Err("GIMP"), Sniffing),
    (b"%PDF-", Ok(Format::Pdf), Both),
    (b"<svg", Ok(Format::Svg), Both),
    (b"<?xml", Err("XML"), Decoding),
    (b"DDS ", Err("DDS"), Decoding),
    (b"qoif", Err("QOI"), Decoding),
    (b"farbfeld", Err("farbfeld"), Decoding),
    (b"#?RADIANCE", Err("Radiance HDR"), Decoding),
    (b"\x76\x2F\x31\x01", Err("OpenEXR"), Decoding),
    (b"\xFF\x0A", Ok(Format::JpegXl), Decoding),
    (b"\0\0\0\x0CJXL ", Ok(Format::JpegXl), Both),
    (b"\0\0\0\x0CjP  ", Err("JPEG 2000"), Both),
    (b"\xFF\x4F\xFF\x51", Err("JPEG 2000"), Both),
];

/// Brands of the ISO base media format that hold pictures, the more specific ones first; most others are films.
const BRANDS: &[(&[&[u8; 4]], Detected, Purpose)] = &[
    (&[b"avif", b"avis"], Ok(Format::Avif), Both),
    (
        &[b"heic", b"heix", b"heim", b"heis", b"hevc", b"hevx"],
        Ok(Format::Heic),
        Both,
    ),
    // The container of both, whose decoder finds out what is inside.
    (&[b"heif", b"miaf", b"mif1", b"mif2", b"msf1"], Ok(Format::Heic), Both),
    (&[CANON_RAW], Ok(Format::Raw), Sniffing),
];

/// Major brand of Canon's CR3.
const CANON_RAW: &[u8; 4] = b"crx ";

/// Bytes at the start of a file that tell its format.
pub const SNIFFED_BYTES: usize = 132;

/// What the first bytes of a file say about it.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Sniffed {
    /// A picture that is worth decoding; it may still be damaged, or of a variant that is not supported.
    Supported,
    /// A picture in the format of this name, which cannot be decoded.
    Unsupported(&'static str),
}

/// Recognises a picture among files of any kind by `start`: its first [`SNIFFED_BYTES`] or more. `None` if it is no known picture.
pub fn sniff(start: &[u8]) -> Option<Sniffed> {
    // Texts may begin with these two letters, too, but not with four zeros at byte 6.
    let is_bmp = start.starts_with(b"BM") && start.get(6..10) == Some(&[0; 4]);
    let detected = if is_dicom(start) {
        Ok(Format::Dicom)
    } else if start.get(4..8) == Some(b"ftyp") {
        by_brand(start.get(8..12)?, Sniffing)?
    } else if is_bmp || is_webp(start) {
        return Some(Sniffed::Supported);
    } else {
        by_signature(start, Sniffing)?
    };
    Some(detected.map_or_else(Sniffed::Unsupported, |_| Sniffed::Supported))
}

/// Returns the format of `picture`, or an error if it is unknown or not supported.
pub(super) fn detect_format(picture: &[u8]) -> Result<Format, DecodeError> {
    // Its first bytes may be those of any other format.
    if is_dicom(picture) {
        return Ok(Format::Dicom);
    }
    if is_webp(picture) {
        return Ok(Format::WebP);
    }
    if raw::is_raw(picture) {
        return Ok(Format::Raw);
    }
    if svg::is_svg(picture) {
        return Ok(Format::Svg);
    }
    let signed = by_signature(picture, Decoding);
    let unknown = "the bytes are not a picture of a known format; JPEG, PNG, GIF, WebP, HEIC, AVIF, JPEG XL, BMP, \
                   TIFF, DICOM, PDF, SVG and raw files of cameras are accepted";
    let format = signed
        .or_else(|| branded(picture))
        .ok_or_else(|| DecodeError::Invalid(unknown.to_owned()))?;
    format.map_err(unsupported)
}

/// Looks up the brands in the first box: the major brand, its version, and the compatible ones.
fn branded(picture: &[u8]) -> Option<Detected> {
    let size = usize::try_from(u32::from_be_bytes(*picture.first_chunk()?)).ok()?;
    let brands = picture
        .get(8..size.min(picture.len()))
        .filter(|_| picture.get(4..8) == Some(b"ftyp"))?;
    by_brand(brands, Decoding)
}

/// Whether `picture` begins as only camera raw files do. Most of them begin as TIFFs instead.
pub(super) fn has_raw_signature(picture: &[u8]) -> bool {
    by_signature(picture, Decoding) == Some(Ok(Format::Raw))
        || (picture.get(4..8) == Some(b"ftyp") && picture.get(8..12) == Some(CANON_RAW))
}

pub(super) fn has_preamble(start: &[u8]) -> bool {
    start.get(128..SNIFFED_BYTES) == Some(b"DICM")
}

/// Without a preamble, it begins with an early element of the group 2 or 8: with its type, or with a short length.
fn is_dicom(start: &[u8]) -> bool {
    has_preamble(start)
        || matches!(start, [2, 0, 0, 0, b'U', b'L', 4, 0, ..])
        || matches!(
            start,
            [8, 0, 0..=0x20, 0, b'A'..=b'Z', b'A'..=b'Z', 0..=128, 0, ..] | [8, 0, 0..=0x20, 0, 2..=128, 0, 0, 0, ..]
        )
}

fn is_webp(start: &[u8]) -> bool {
    start.starts_with(b"RIFF") && start.get(8..12) == Some(b"WEBP")
}

fn by_signature(start: &[u8], purpose: Purpose) -> Option<Detected> {
    let mut rows = SIGNATURES.iter().filter(|(.., used)| [Both, purpose].contains(used));
    rows.find(|(signature, ..)| start.starts_with(signature))
        .map(|(_, format, _)| *format)
}

/// `brands`: four bytes each.
fn by_brand(brands: &[u8], purpose: Purpose) -> Option<Detected> {
    let brands = brands.as_chunks::<4>().0;
    let mut rows = BRANDS.iter().filter(|(.., used)| [Both, purpose].contains(used));
    rows.find(|(known, ..)| known.iter().any(|known| brands.contains(known)))
        .map(|(_, format, _)| *format)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn decodable_known_and_unknown_formats() {
        assert_eq!(detect_format(b"RIFF\x10\0\0\0WEBPVP8 "), Ok(Format::WebP));
        assert_eq!(detect_format(b"\xFF\xD8\xFF\xE0"), Ok(Format::Jpeg));
        let unsupported = |what: &str| Err(unsupported(what));
        assert_eq!(detect_format(b"\0\0\0\x1Cftypavif\0\0\0\0"), Ok(Format::Avif));
        assert_eq!(
            detect_format(b"\0\0\0\x18ftypmif1\0\0\0\0mif1heic\0\0"),
            Ok(Format::Heic)
        );
        assert_eq!(
            detect_format(&[&b"II*\0"[..], &[0; 124], b"DICM"].concat()),
            Ok(Format::Dicom)
        );
        assert_eq!(detect_format(b"IIU\0\x18\0\0\0"), Ok(Format::Raw));
        assert_eq!(detect_format(b" <!-- a -->\n<svg xmlns"), Ok(Format::Svg));
        assert_eq!(detect_format(b"<?xml version='1.0'?><note/>"), unsupported("XML"));
        for bytes in [
            b"".as_slice(),
            b"\xFF",
            b"\xFF\xD8",
            b"RIFF\x10\0\0\0WAVE",
            b"<html>",
            b"\0\0\0\x1Cftypisom",
        ] {
            assert!(
                matches!(detect_format(bytes), Err(DecodeError::Invalid(_))),
                "{bytes:?}"
            );
        }
    }

    #[test]
    fn sniffing_takes_no_text_or_film_for_a_picture() {
        let (supported, unsupported) = (Some(Sniffed::Supported), |name| Some(Sniffed::Unsupported(name)));
        for (start, sniffed) in [
            (b"RIFF\x10\0\0\0WEBPVP8 ".as_slice(), supported),
            (b"FUJIFILMCCD-RAW ", supported),
            (b"BM\x46\0\0\0\0\0\0\0\x36", supported),
            (b"\0\0\0\x18ftypmif1", supported),
            (b"\0\0\0\x18ftypcrx ", supported),
            (b"\0\0\0\x18ftypavis", supported),
            (b"gimp xcf v011", unsupported("GIMP")),
            (b"\0\0\0\x18ftypisom\0\0\0\0heic", None),
            (b"\0\0\0\x18ftyp", None),
            (b"BMW and others", None),
            (b"%PDF-1.7", supported),
            (b"<?xml version", None),
            (b"", None),
        ] {
            assert_eq!(sniff(start), sniffed, "{start:?}");
        }
    }
}
