//! Recognizes camera raw files, and finds their embedded previews.
//!
//! Raw files hold sensor data in proprietary formats. Most also contain one or more JPEG previews, as rendered by the
//! camera. The largest one is decoded in place of the sensor data.
//!
//! Most raw formats are based on TIFF, in which a *directory* is a table of tags that describes one embedded image.

use image::metadata::Orientation;
use omma_media::jpeg_header;

use super::tiff_directory::{COMPRESSION, Directory, PHOTOMETRIC, Tiff};

/// The photometric interpretation of sensor data with one color per pixel.
pub(super) const COLOR_FILTER_ARRAY: u32 = 32803;
/// The photometric interpretation of unprocessed sensor data with all colors for each pixel.
pub(super) const LINEAR_RAW: u32 = 34892;
/// The compression schemes that occur only in raw files from Nikon, Sony, Samsung and Pentax.
const RAW_COMPRESSIONS: [u32; 4] = [34713, 32767, 32770, 65535];
/// A tag that every DNG file has.
pub(super) const DNG_VERSION: u16 = 50706;

/// The minimum shorter side of a preview that needs no upscaling for the embedding model, in pixels.
pub(crate) const MIN_LARGE_PREVIEW_SIDE: u32 = 224;
/// The minimum shorter side of a preview that is used as a last resort, in pixels.
pub(crate) const MIN_SMALL_PREVIEW_SIDE: u32 = 96;
/// The maximum number of JPEG signatures that are examined in a file whose directories list no usable preview.
const MAX_JPEG_CANDIDATES: usize = 64;
/// The maximum number of bytes that are searched for a header.
const MAX_HEADER_BYTES: usize = 1 << 18;

/// Whether `file` is a camera raw file that has the structure of a TIFF.
pub(crate) fn is_raw_tiff(file: &[u8]) -> bool {
    let Some(tiff) = Tiff::new(file) else {
        return false;
    };
    let is_canon_cr2 = file.get(8..10) == Some(b"CR");
    is_canon_cr2 || tiff.directories().iter().any(has_sensor_data)
}

fn has_sensor_data(directory: &Directory<'_>) -> bool {
    let compression = directory.integer(COMPRESSION);
    has_raw_photometric(directory)
        || compression.is_some_and(|scheme| RAW_COMPRESSIONS.contains(&scheme))
        || directory.integer(DNG_VERSION).is_some()
}

fn has_raw_photometric(directory: &Directory<'_>) -> bool {
    matches!(directory.integer(PHOTOMETRIC), Some(COLOR_FILTER_ARRAY | LINEAR_RAW))
}

/// Returns the largest embedded JPEG, and the orientation that the raw file declares. JPEGs with a side shorter than
/// `min_side`, or with more than `max_pixels`, are ignored.
pub(crate) fn largest_preview(file: &[u8], min_side: u32, max_pixels: u64) -> Option<(&[u8], Orientation)> {
    let directories = Tiff::new(file).map(Tiff::directories).unwrap_or_default();
    let root = directories.first().copied().or_else(|| canon_directory(file, b"CMT1"));
    let orientation = root.and_then(|root| root.orientation());

    // The sensor data itself may be stored as JPEG tiles with unprocessed colors. These must not be mistaken for
    // previews.
    let listed_jpegs = directories
        .iter()
        .filter(|directory| !has_raw_photometric(directory))
        .flat_map(Directory::jpegs);
    let may_have_raw_tiles = directories
        .iter()
        .any(|directory| directory.integer(PHOTOMETRIC) == Some(LINEAR_RAW));

    // If the directories list no usable preview, search the whole file for JPEG signatures. That search cannot tell a
    // preview from a tile of sensor data, so it is skipped if the file may have such tiles.
    let mut preview = largest_jpeg(listed_jpegs, min_side, max_pixels);
    if preview.is_none() && !may_have_raw_tiles {
        preview = largest_jpeg(scan_for_jpegs(file), min_side, max_pixels);
    }
    Some((preview?, orientation.unwrap_or(Orientation::NoTransforms)))
}

/// Returns the directory in one of the metadata boxes of a Canon CR3 file, each of which is a small TIFF.
///
/// `CMT1` holds the root directory, `CMT2` the Exif directory, and `CMT4` the GPS directory.
pub(crate) fn canon_directory<'a>(file: &'a [u8], box_type: &[u8; 4]) -> Option<Directory<'a>> {
    let offset = memchr::memmem::find(&file[..file.len().min(MAX_HEADER_BYTES)], box_type)?;
    Tiff::new(&file[offset + box_type.len()..])?
        .directories()
        .first()
        .copied()
}

/// Iterates over the suffixes of `file` that begin with a JPEG signature.
fn scan_for_jpegs(file: &[u8]) -> impl Iterator<Item = &[u8]> {
    file.windows(3)
        .enumerate()
        .filter(|(_, bytes)| *bytes == b"\xFF\xD8\xFF")
        .map(|(offset, _)| &file[offset..])
        .take(MAX_JPEG_CANDIDATES)
}

fn largest_jpeg<'a>(jpegs: impl Iterator<Item = &'a [u8]>, min_side: u32, max_pixels: u64) -> Option<&'a [u8]> {
    let candidates = jpegs.filter_map(|bytes| {
        let (width, height) = jpeg_header::size(&bytes[..bytes.len().min(MAX_HEADER_BYTES)])?;
        let area = u64::from(width) * u64::from(height);
        (width.min(height) >= min_side && area <= max_pixels).then_some((area, bytes))
    });
    candidates.max_by_key(|(area, _)| *area).map(|(_, bytes)| bytes)
}

#[cfg(test)]
mod tests {
    use image::{Rgb, RgbImage};
    use proptest::prelude::*;

    use super::super::tiff_directory::ORIENTATION;
    use super::super::tiff_directory::tests::tiff;
    use super::*;

    const NO_PIXEL_LIMIT: u64 = 1 << 30;
    // Values of the tags `PHOTOMETRIC` and `COMPRESSION`.
    const RGB: u32 = 2;
    const OLD_STYLE_JPEG: u32 = 6;
    const NEW_STYLE_JPEG: u32 = 7;
    /// The position at which `tiff` stores its data, directly after the header.
    const DATA_OFFSET: u32 = 8;
    // TIFF tags.
    const STRIP_OFFSETS: u16 = 273;
    const STRIP_BYTE_COUNTS: u16 = 279;
    const SUB_DIRECTORIES: u16 = 330;
    const JPEG_OFFSET: u16 = 513;
    const JPEG_LENGTH: u16 = 514;

    fn jpeg(width: u32, height: u32) -> Vec<u8> {
        let pixels = RgbImage::from_fn(width, height, |x, y| Rgb([x as u8, y as u8, 90]));
        let mut bytes = Vec::new();
        pixels
            .write_with_encoder(image::codecs::jpeg::JpegEncoder::new(&mut bytes))
            .unwrap();
        bytes
    }

    fn is_raw(file: &[u8]) -> bool {
        crate::inspect::detect_format(file) == Ok(omma_media::format::Format::Raw)
    }

    #[test]
    fn raw_files_are_recognized() {
        let plain = tiff(&[], &[&[(PHOTOMETRIC, RGB)]]);
        let nested = tiff(
            &[],
            &[
                &[(PHOTOMETRIC, RGB), (SUB_DIRECTORIES, 0)],
                &[(PHOTOMETRIC, COLOR_FILTER_ARRAY)],
            ],
        );
        let compressed = tiff(&[], &[&[(COMPRESSION, RAW_COMPRESSIONS[0])]]);
        let canon = tiff(b"CR\x02\0", &[&[(COMPRESSION, OLD_STYLE_JPEG)]]);
        for (file, raw) in [(&plain, false), (&nested, true), (&compressed, true), (&canon, true)] {
            assert_eq!(is_raw(file), raw, "{file:?}");
        }
        assert!(
            is_raw(b"FUJIFILMCCD-RAW 0201") && is_raw(b"\0\0\0\x18ftypcrx \0\0\0\x01") && is_raw(b"IIU\0\x08\0\0\0")
        );
        assert!(!is_raw(b"") && !is_raw(b"II") && !is_raw(b"\0\0\0\x18ftypheic"));
    }

    #[test]
    fn the_largest_preview_is_chosen() {
        let small = jpeg(160, 120);
        let large = jpeg(400, 300);
        let data = [&small[..], &large].concat();
        let small_length = small.len() as u32;
        let large_length = large.len() as u32;
        let listed = tiff(
            &data,
            &[
                &[(PHOTOMETRIC, RGB), (ORIENTATION, 8), (SUB_DIRECTORIES, 0)],
                &[(JPEG_OFFSET, DATA_OFFSET), (JPEG_LENGTH, small_length)],
                &[
                    (COMPRESSION, OLD_STYLE_JPEG),
                    (STRIP_OFFSETS, DATA_OFFSET + small_length),
                    (STRIP_BYTE_COUNTS, large_length),
                ],
            ],
        );
        assert_eq!(
            largest_preview(&listed, MIN_LARGE_PREVIEW_SIDE, NO_PIXEL_LIMIT),
            Some((&large[..], Orientation::Rotate270))
        );
        assert_eq!(
            largest_preview(&listed, MIN_LARGE_PREVIEW_SIDE, 400 * 300 - 1),
            None,
            "the other one is a thumbnail"
        );
        // No directory lists the JPEGs.
        let unlisted = [b"FUJIFILMCCD-RAW ", &data[..]].concat();
        assert_eq!(
            largest_preview(&unlisted, MIN_LARGE_PREVIEW_SIDE, NO_PIXEL_LIMIT).map(|(jpeg, _)| jpeg.len()),
            Some(large.len())
        );
        // Tiles of sensor data are not photos.
        let tiles = tiff(
            &data,
            &[&[
                (PHOTOMETRIC, LINEAR_RAW),
                (COMPRESSION, NEW_STYLE_JPEG),
                (STRIP_OFFSETS, DATA_OFFSET + small_length),
                (STRIP_BYTE_COUNTS, large_length),
            ]],
        );
        assert_eq!(largest_preview(&tiles, MIN_LARGE_PREVIEW_SIDE, NO_PIXEL_LIMIT), None);
    }

    proptest! {
        #[test]
        fn damaged_files_cause_no_panic(changes in prop::collection::vec((any::<prop::sample::Index>(), any::<u8>()), 0..20)) {
            let data = jpeg(230, 230);
            let root_tags = [(PHOTOMETRIC, COLOR_FILTER_ARRAY), (SUB_DIRECTORIES, 0)];
            let preview_tags = [(JPEG_OFFSET, DATA_OFFSET), (JPEG_LENGTH, data.len() as u32)];
            let mut file = tiff(&data, &[&root_tags, &preview_tags]);
            for (offset, value) in changes {
                let offset = offset.index(file.len());
                file[offset] = value;
            }
            is_raw(&file);
            prop_assert!(largest_preview(&file, MIN_LARGE_PREVIEW_SIDE, NO_PIXEL_LIMIT).is_none_or(|(jpeg, _)| jpeg.starts_with(b"\xFF\xD8")));
        }
    }
}
