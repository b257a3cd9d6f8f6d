//! Parses Exif data, which has the structure of a TIFF (CIPA DC-008).

use omma_media::metadata::{
    FileMetadata, MAX_TEXT_BYTES, camera_name, decimal_degrees, decode_text, description_metadata, from_entries,
    location_metadata, parse_time, time_metadata,
};

use super::evidence::IS_NATIVE_SIZE_ATTRIBUTE;
use crate::decoders::raw::canon_directory;
use crate::decoders::tiff_directory::{Directory, Tiff};

// Tags of the root directory. Windows writes the XP tags, in UTF-16.
const IMAGE_DESCRIPTION: u16 = 270;
const MAKE: u16 = 271;
const MODEL: u16 = 272;
const SOFTWARE: u16 = 305;
const RATING: u16 = 0x4746;
pub(super) const EXIF_DIRECTORY: u16 = 0x8769;
pub(super) const GPS_DIRECTORY: u16 = 0x8825;
const XP_TITLE: u16 = 0x9C9B;
const XP_COMMENT: u16 = 0x9C9C;
const XP_KEYWORDS: u16 = 0x9C9E;

// Tags of the Exif directory.
const EXPOSURE_TIME: u16 = 0x829A;
const F_NUMBER: u16 = 0x829D;
const ISO: u16 = 0x8827;
const DATE_TIME_ORIGINAL: u16 = 0x9003;
const DATE_TIME_DIGITIZED: u16 = 0x9004;
const EXPOSURE_BIAS: u16 = 0x9204;
const SUBSEC_TIME_ORIGINAL: u16 = 0x9291;
const SUBSEC_TIME_DIGITIZED: u16 = 0x9292;
const PIXEL_X_DIMENSION: u16 = 0xA002;
const PIXEL_Y_DIMENSION: u16 = 0xA003;

// Tags of the GPS directory.
const LATITUDE_REF: u16 = 1;
const LATITUDE: u16 = 2;
const LONGITUDE_REF: u16 = 3;
const LONGITUDE: u16 = 4;

/// Searches `bytes` for an Exif block, and returns everything from its TIFF header on.
pub(super) fn find(bytes: &[u8]) -> Option<&[u8]> {
    const PREFIX: &[u8] = b"Exif\0\0";
    const BIG_ENDIAN_TIFF_MAGIC: &[u8] = b"MM\0*";
    const LITTLE_ENDIAN_TIFF_MAGIC: &[u8] = b"II*\0";
    memchr::memmem::find_iter(bytes, PREFIX)
        .map(|offset| &bytes[offset + PREFIX.len()..])
        .find(|block| block.starts_with(BIG_ENDIAN_TIFF_MAGIC) || block.starts_with(LITTLE_ENDIAN_TIFF_MAGIC))
}

/// Returns the root, Exif and GPS directories of an Exif block, a TIFF, or a camera raw file.
fn directories(file: &[u8]) -> [Option<Directory<'_>>; 3] {
    match Tiff::new(file).and_then(|tiff| tiff.directories().first().copied()) {
        Some(root) => [
            Some(root),
            root.subdirectory(EXIF_DIRECTORY),
            root.subdirectory(GPS_DIRECTORY),
        ],
        // A Canon CR3 file stores each directory in a separate box.
        None => [b"CMT1", b"CMT2", b"CMT4"].map(|box_type| canon_directory(file, box_type)),
    }
}

/// Reads the camera, exposure, software, capture time and location. `size` is the actual size of the image.
pub(super) fn read_camera_data(file: &[u8], size: (u32, u32)) -> FileMetadata {
    let [root, exif, gps] = directories(file);
    let camera = camera_name(text(root, MAKE), text(root, MODEL));
    let software = text(root, SOFTWARE).map(str::trim).filter(|name| !name.is_empty());

    // An image has its native size if its dimensions match those that the camera recorded, in either orientation.
    let [width, height] = [PIXEL_X_DIMENSION, PIXEL_Y_DIMENSION].map(|tag| exif?.integer(tag).filter(|side| *side > 0));
    let is_native = match (width, height) {
        (Some(width), Some(height)) if camera.is_some() => Some(size == (width, height) || size == (height, width)),
        _ => None,
    };

    let mut metadata = from_entries([
        ("camera", camera),
        ("exposure", exif.and_then(format_exposure).map(Into::into)),
        ("software", software.map(Into::into)),
        (
            IS_NATIVE_SIZE_ATTRIBUTE,
            is_native.map(|is_native| u8::from(is_native).into()),
        ),
    ]);

    let read_time = |tag, subsecond_tag| {
        let date_time = text(exif, tag).or_else(|| text(root, tag))?.trim();
        let subseconds = text(exif, subsecond_tag).unwrap_or_default().trim();
        parse_time(&format!("{date_time}.{subseconds}"))
    };
    let captured = read_time(DATE_TIME_ORIGINAL, SUBSEC_TIME_ORIGINAL);
    let digitized = read_time(DATE_TIME_DIGITIZED, SUBSEC_TIME_DIGITIZED);
    metadata.extend(time_metadata(captured, digitized));

    let read_coordinate =
        |tag, direction_tag| decimal_degrees(gps?.rationals(tag), text(gps, direction_tag).unwrap_or_default());
    let latitude = read_coordinate(LATITUDE, LATITUDE_REF);
    let longitude = read_coordinate(LONGITUDE, LONGITUDE_REF);
    metadata.extend(location_metadata(latitude, longitude));
    metadata
}

/// Formats the exposure settings, for example as "1/250 s, f/2.8, ISO 100, -1.0 EV".
fn format_exposure(exif: Directory<'_>) -> Option<String> {
    let rational = |tag| exif.rationals(tag).next().filter(|number| number.is_normal());

    let mut parts = Vec::new();
    match rational(EXPOSURE_TIME) {
        Some(seconds) if seconds < 0.3 => parts.push(format!("1/{:.0} s", 1.0 / seconds)),
        Some(seconds) => parts.push(format!("{seconds:.1} s")),
        None => {}
    }
    if let Some(f_number) = rational(F_NUMBER) {
        parts.push(format!("f/{f_number:.1}"));
    }
    if let Some(speed) = exif.integer(ISO).filter(|speed| *speed > 0) {
        parts.push(format!("ISO {speed}"));
    }
    if let Some(stops) = rational(EXPOSURE_BIAS) {
        parts.push(format!("{stops:+.1} EV"));
    }
    (!parts.is_empty()).then(|| parts.join(", "))
}

/// Reads the title, caption, keywords and rating.
pub(super) fn read_description(file: &[u8]) -> FileMetadata {
    let [Some(root), ..] = directories(file) else {
        return FileMetadata::new();
    };

    let [title, comment, keywords] = [XP_TITLE, XP_COMMENT, XP_KEYWORDS].map(|tag| {
        let units = root.bytes(tag)?.as_chunks().0.iter().copied().map(u16::from_le_bytes);
        let units: Vec<u16> = units.take_while(|unit| *unit != 0).collect();
        Some(String::from_utf16_lossy(&units))
    });
    let description = root
        .bytes(IMAGE_DESCRIPTION)
        .and_then(|bytes| bytes.split(|byte| *byte == 0).next())
        .map(decode_text);
    let caption = description.filter(|text| !text.trim().is_empty()).or(comment);
    let keywords = keywords.unwrap_or_default();
    let rating = root.integer(RATING).filter(|stars| *stars <= 5);

    let mut metadata = description_metadata(title.as_deref(), caption.as_deref(), keywords.split(';'));
    metadata.extend(from_entries([("rating", rating.map(Into::into))]));
    metadata
}

/// Returns the NUL-terminated string in `tag`, if it is valid UTF-8 and not too long.
fn text<'a>(directory: Option<Directory<'a>>, tag: u16) -> Option<&'a str> {
    let bytes = directory?.bytes(tag)?.split(|byte| *byte == 0).next()?;
    str::from_utf8(bytes).ok().filter(|text| text.len() <= MAX_TEXT_BYTES)
}
