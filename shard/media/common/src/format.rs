//! Detects the format of an image from its first bytes. File names and media types are ignored, since they are often
//! wrong.

use self::DetectionMode::{Both, Decoding, Sniffing};
use super::error::{DecodeError, unsupported};

/// A format that can be decoded.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
#[allow(missing_docs, reason = "most variants are just the names of formats")]
pub enum Format {
    Jpeg,
    Png,
    Gif,
    WebP,
    Bmp,
    /// Either byte order, and BigTIFF.
    Tiff,
    /// HEVC in a HEIF container, the default on many phones.
    Heic,
    Avif,
    JpegXl,
    /// Medical images.
    Dicom,
    /// A camera raw file. Usually, its embedded JPEG preview is decoded.
    Raw,
    Pdf,
    Svg,
}

impl Format {
    /// Returns the name that error messages use.
    pub fn name(self) -> &'static str {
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

/// A supported format, or the name of an unsupported format.
type DetectedFormat = Result<Format, &'static str>;

/// Which kind of detection a signature is valid for.
///
/// [`detect_format`] gets bytes that are meant to be an image, so short signatures are enough. [`sniff`] gets arbitrary
/// files, and must not mistake text or an accidental match for an image.
#[derive(Clone, Copy, PartialEq, Eq)]
enum DetectionMode {
    /// Valid for both [`detect_format`] and [`sniff`].
    Both,
    /// Valid only for [`detect_format`].
    Decoding,
    /// Valid only for [`sniff`].
    Sniffing,
}

/// The magic numbers of known formats.
const SIGNATURES: &[(&[u8], DetectedFormat, DetectionMode)] = &[
    (b"\xFF\xD8\xFF", Ok(Format::Jpeg), Both),
    (b"\x89PNG\r\n\x1A\n", Ok(Format::Png), Both),
    (b"GIF87a", Ok(Format::Gif), Both),
    (b"GIF89a", Ok(Format::Gif), Both),
    (b"II*\0", Ok(Format::Tiff), Both),
    (b"MM\0*", Ok(Format::Tiff), Both),
    (b"II+\0", Ok(Format::Tiff), Both),
    (b"MM\0+", Ok(Format::Tiff), Both),
    (b"BM", Ok(Format::Bmp), Decoding),
    // Raw files that are not TIFFs, or use a nonstandard TIFF version number: Olympus, Panasonic, Fujifilm, Sigma,
    // Minolta.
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
    (PDF_HEADER, Ok(Format::Pdf), Both),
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

/// The brands that denote images, most specific first. A brand is a four-byte code in the `ftyp` box of an ISO base
/// media file, the container that HEIF shares with MP4. Most other brands denote videos.
const BRANDS: &[(&[&[u8; 4]], DetectedFormat, DetectionMode)] = &[
    (&[b"avif", b"avis"], Ok(Format::Avif), Both),
    (
        &[b"heic", b"heix", b"heim", b"heis", b"hevc", b"hevx"],
        Ok(Format::Heic),
        Both,
    ),
    // Generic HEIF brands. libheif detects whether the content is HEIC or AVIF.
    (&[b"heif", b"miaf", b"mif1", b"mif2", b"msf1"], Ok(Format::Heic), Both),
    (&[CANON_RAW], Ok(Format::Raw), Sniffing),
];

const PDF_HEADER: &[u8] = b"%PDF-";
/// The maximum number of arbitrary bytes before a PDF's header. PDF viewers have the same limit.
const MAX_PDF_HEADER_OFFSET: usize = 1024;

/// The root element of an SVG must begin within this many bytes.
const PROLOGUE_BYTES: usize = 4096;
const UTF8_BOM: &[u8] = b"\xEF\xBB\xBF";

/// Major brand of Canon's CR3.
const CANON_RAW: &[u8; 4] = b"crx ";

/// The number of bytes from the start of a file that [`sniff`] needs.
pub const SNIFFED_BYTES: usize = 132;

/// The classification of an image file by its first bytes.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum SniffResult {
    /// An image that is worth decoding; it may still be damaged, or of a variant that is not supported.
    Supported,
    /// An image in a format that cannot be decoded, with the name of that format.
    Unsupported(&'static str),
}

/// Classifies an arbitrary file by `start`, its first [`SNIFFED_BYTES`] or more. Returns `None` if it is not a known
/// image format.
pub fn sniff(start: &[u8]) -> Option<SniffResult> {
    // A text file can also begin with "BM", but it does not have four zero bytes at offset 6.
    let is_bmp = start.starts_with(b"BM") && start.get(6..10) == Some(&[0; 4]);
    // Only blank text may precede a PDF's header here, because other text may merely quote it.
    let without_bom = start.strip_prefix(UTF8_BOM).unwrap_or(start);
    let is_pdf = without_bom.trim_ascii_start().starts_with(PDF_HEADER);
    let detected = if is_dicom(start) {
        Ok(Format::Dicom)
    } else if start.get(4..8) == Some(b"ftyp") {
        detect_by_brand(start.get(8..12)?, Sniffing)?
    } else if is_bmp || is_pdf || is_webp(start) {
        return Some(SniffResult::Supported);
    } else {
        detect_by_signature(start, Sniffing)?
    };
    Some(detected.map_or_else(SniffResult::Unsupported, |_| SniffResult::Supported))
}

/// Returns the format of `file`. A camera raw file with the signature of a TIFF counts as a TIFF, because only its
/// directories tell them apart.
///
/// # Errors
/// Fails if the format is unknown or not supported.
pub fn detect_format(file: &[u8]) -> Result<Format, DecodeError> {
    // DICOM comes first, because its preamble may contain the signature of any other format.
    if is_dicom(file) {
        return Ok(Format::Dicom);
    }
    if is_webp(file) {
        return Ok(Format::WebP);
    }
    if has_raw_signature(file) {
        return Ok(Format::Raw);
    }
    if is_svg(file) {
        return Ok(Format::Svg);
    }

    let detected = detect_by_signature(file, Decoding).or_else(|| detect_by_ftyp_box(file));
    if !matches!(detected, Some(Ok(_))) && find_pdf_header(file).is_some() {
        return Ok(Format::Pdf);
    }

    let unknown = "the bytes are not an image of a known format; JPEG, PNG, GIF, WebP, HEIC, AVIF, JPEG XL, BMP, \
                   TIFF, DICOM, PDF, SVG and raw files of cameras are accepted";
    let format = detected.ok_or_else(|| DecodeError::Invalid(unknown.to_owned()))?;
    format.map_err(unsupported)
}

/// Returns the offset of a PDF's header. Some web servers and printer drivers write other bytes before it.
pub fn find_pdf_header(file: &[u8]) -> Option<usize> {
    let start = &file[..file.len().min(MAX_PDF_HEADER_OFFSET + PDF_HEADER.len())];
    memchr::memmem::find(start, PDF_HEADER)
}

/// Detects the format from the `ftyp` box, which lists the major brand, its version, and the compatible brands.
fn detect_by_ftyp_box(file: &[u8]) -> Option<DetectedFormat> {
    let size = usize::try_from(u32::from_be_bytes(*file.first_chunk()?)).ok()?;
    if file.get(4..8) != Some(b"ftyp") {
        return None;
    }
    let brands = file.get(8..size.min(file.len()))?;
    detect_by_brand(brands, Decoding)
}

/// Whether `file` has a signature that is unique to camera raw files. Most raw files have a TIFF signature instead.
fn has_raw_signature(file: &[u8]) -> bool {
    detect_by_signature(file, Decoding) == Some(Ok(Format::Raw))
        || (file.get(4..8) == Some(b"ftyp") && file.get(8..12) == Some(CANON_RAW))
}

/// Whether a file starts like a standard DICOM file: with 128 arbitrary bytes (the preamble), followed by `DICM`.
pub fn has_dicom_preamble(start: &[u8]) -> bool {
    start.get(128..SNIFFED_BYTES) == Some(b"DICM")
}

/// Whether a file is DICOM. A file without a preamble is recognized by its first data element. An element starts with
/// two 16-bit little-endian numbers: its group, which must be 2 or 8 here, and its element number, which must be low.
/// They are followed by a two-letter type code and a small length, or by the length alone.
fn is_dicom(start: &[u8]) -> bool {
    has_dicom_preamble(start)
        || matches!(start, [2, 0, 0, 0, b'U', b'L', 4, 0, ..])
        || matches!(
            start,
            [8, 0, 0..=0x20, 0, b'A'..=b'Z', b'A'..=b'Z', 0..=128, 0, ..] | [8, 0, 0..=0x20, 0, 2..=128, 0, 0, 0, ..]
        )
}

/// Whether a file is XML with an SVG in it.
fn is_svg(file: &[u8]) -> bool {
    let start = &file[..file.len().min(PROLOGUE_BYTES)];
    let start = start.strip_prefix(UTF8_BOM).unwrap_or(start);
    let is_xml = ["<svg", "<?xml", "<!--", "<!DOCTYPE svg"]
        .iter()
        .any(|prefix| start.trim_ascii_start().starts_with(prefix.as_bytes()));
    is_xml && memchr::memmem::find(start, b"<svg").is_some()
}

fn is_webp(start: &[u8]) -> bool {
    start.starts_with(b"RIFF") && start.get(8..12) == Some(b"WEBP")
}

fn detect_by_signature(start: &[u8], mode: DetectionMode) -> Option<DetectedFormat> {
    SIGNATURES
        .iter()
        .find(|(signature, _, valid_for)| [Both, mode].contains(valid_for) && start.starts_with(signature))
        .map(|(_, format, _)| *format)
}

/// Looks up a list of four-byte brands.
fn detect_by_brand(brands: &[u8], mode: DetectionMode) -> Option<DetectedFormat> {
    let brands = brands.as_chunks::<4>().0;
    let mut candidates = BRANDS.iter().filter(|(.., valid_for)| [Both, mode].contains(valid_for));
    candidates
        .find(|(format_brands, ..)| format_brands.iter().any(|brand| brands.contains(brand)))
        .map(|(_, format, _)| *format)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn distinguishes_supported_unsupported_and_unknown_formats() {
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
    fn sniffing_does_not_mistake_text_or_video_for_an_image() {
        let supported = Some(SniffResult::Supported);
        let unsupported = |name| Some(SniffResult::Unsupported(name));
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
            (b"\xEF\xBB\xBF\r\n%PDF-1.7", supported),
            (b"A PDF starts with %PDF-1.7", None),
            (b"<?xml version", None),
            (b"", None),
        ] {
            assert_eq!(sniff(start), sniffed, "{start:?}");
        }
    }
}
