//! Camera raw files: sensor data in the formats of the camera makers. Most of them also contain the photo as a JPEG, as
//! the camera shows it. That one is decoded, not the smaller previews.

use image::metadata::Orientation;

use super::jpeg;
use super::tiff_directory::{COMPRESSION, Directory, ORIENTATION, PHOTOMETRIC, Tiff};
use crate::format::has_raw_signature;

/// Photometric interpretations of sensor data: one colour per pixel behind a colour filter array, or all colours,
/// unprocessed.
pub(super) const COLOUR_FILTER_ARRAY: u32 = 32803;
pub(super) const LINEAR_RAW: u32 = 34892;
/// Compression schemes that only raw files of Nikon, Sony, Samsung and Pentax have.
const RAW_COMPRESSIONS: [u32; 4] = [34713, 32767, 32770, 65535];
/// Tag that every DNG file has.
pub(super) const DNG_VERSION: u16 = 50706;

/// Least pixels on the shorter side of the photo: as many as the model sees. Smaller JPEGs are previews.
pub(crate) const MIN_SIDE: u32 = 224;
/// The same of a preview that is better than nothing.
pub(crate) const MIN_PREVIEW_SIDE: u32 = 96;
/// In files whose directories list no JPEG: most JPEG starts that are examined, and most bytes of each header.
const MAX_JPEG_STARTS: usize = 64;
const MAX_HEADER_BYTES: usize = 1 << 18;

/// Whether `picture` is a camera raw file.
pub(crate) fn is_raw(picture: &[u8]) -> bool {
    let Some(tiff) = Tiff::of(picture) else {
        return has_raw_signature(picture);
    };
    has_raw_signature(picture) || picture.get(8..10) == Some(b"CR") || tiff.directories().iter().any(has_sensor_data)
}

fn has_sensor_data(directory: &Directory<'_>) -> bool {
    matches!(directory.number(PHOTOMETRIC), Some(COLOUR_FILTER_ARRAY | LINEAR_RAW))
        || directory
            .number(COMPRESSION)
            .is_some_and(|how| RAW_COMPRESSIONS.contains(&how))
        || directory.number(DNG_VERSION).is_some()
}

/// The photo in `picture`: its largest JPEG with no side below `least` and at most `pixels`, and the orientation that the file
/// declares.
pub(crate) fn photo(picture: &[u8], least: u32, pixels: u64) -> Option<(&[u8], Orientation)> {
    let directories = Tiff::of(picture).map(Tiff::directories).unwrap_or_default();
    let first = directories
        .first()
        .copied()
        .or_else(|| canon_directory(picture, b"CMT1"));
    let orientation = first.and_then(|first| Orientation::from_exif(first.number(ORIENTATION)?.try_into().ok()?));
    // Sensor data may itself be stored as JPEGs: tiles of the photo in unprocessed colours.
    let listed = directories
        .iter()
        .filter(|d| !matches!(d.number(PHOTOMETRIC), Some(COLOUR_FILTER_ARRAY | LINEAR_RAW)));
    let photo = largest(listed.flat_map(Directory::jpegs), least, pixels).or_else(|| {
        let has_tiles = directories.iter().any(|d| d.number(PHOTOMETRIC) == Some(LINEAR_RAW));
        if has_tiles {
            None
        } else {
            largest(jpeg_starts(picture), least, pixels)
        }
    });
    Some((photo?, orientation.unwrap_or(Orientation::NoTransforms)))
}

/// The directory in a box of a CR3, each of which is a TIFF: `CMT1` has the first one, `CMT2` the Exif data, `CMT4` the place.
pub(crate) fn canon_directory<'a>(picture: &'a [u8], kind: &[u8; 4]) -> Option<Directory<'a>> {
    let at = memchr::memmem::find(&picture[..picture.len().min(MAX_HEADER_BYTES)], kind)?;
    Tiff::of(&picture[at + kind.len()..])?.directories().first().copied()
}

/// Everything from a JPEG signature on.
fn jpeg_starts(picture: &[u8]) -> impl Iterator<Item = &[u8]> {
    let starts = picture
        .windows(3)
        .enumerate()
        .filter(|(_, bytes)| *bytes == b"\xFF\xD8\xFF");
    starts.map(|(at, _)| &picture[at..]).take(MAX_JPEG_STARTS)
}

fn largest<'a>(jpegs: impl Iterator<Item = &'a [u8]>, least: u32, pixels: u64) -> Option<&'a [u8]> {
    let sized = jpegs.filter_map(|bytes| {
        let (width, height) = jpeg::size(&bytes[..bytes.len().min(MAX_HEADER_BYTES)])?;
        let area = u64::from(width) * u64::from(height);
        (width.min(height) >= least && area <= pixels).then_some((area, bytes))
    });
    sized.max_by_key(|(area, _)| *area).map(|(_, bytes)| bytes)
}

#[cfg(test)]
mod tests {
    use image::{Rgb, RgbImage};
    use proptest::prelude::*;

    use super::super::tiff_directory::tests::tiff;
    use super::*;

    const ANY: u64 = 1 << 30;

    fn jpeg(width: u32, height: u32) -> Vec<u8> {
        let pixels = RgbImage::from_fn(width, height, |x, y| Rgb([x as u8, y as u8, 90]));
        let mut bytes = Vec::new();
        pixels
            .write_with_encoder(image::codecs::jpeg::JpegEncoder::new(&mut bytes))
            .unwrap();
        bytes
    }

    #[test]
    fn raw_files_are_recognised() {
        let plain = tiff(&[], &[&[(PHOTOMETRIC, 2)]]);
        let below = tiff(
            &[],
            &[&[(PHOTOMETRIC, 2), (330, 0)], &[(PHOTOMETRIC, COLOUR_FILTER_ARRAY)]],
        );
        let packed = tiff(&[], &[&[(COMPRESSION, 34713)]]);
        let canon = tiff(b"CR\x02\0", &[&[(COMPRESSION, 6)]]);
        for (file, raw) in [(&plain, false), (&below, true), (&packed, true), (&canon, true)] {
            assert_eq!(is_raw(file), raw, "{file:?}");
        }
        assert!(
            is_raw(b"FUJIFILMCCD-RAW 0201") && is_raw(b"\0\0\0\x18ftypcrx \0\0\0\x01") && is_raw(b"IIU\0\x08\0\0\0")
        );
        assert!(!is_raw(b"") && !is_raw(b"II") && !is_raw(b"\0\0\0\x18ftypheic"));
    }

    #[test]
    fn the_largest_jpeg_is_the_photo() {
        let (small, large) = (jpeg(160, 120), jpeg(400, 300));
        let data = [&small[..], &large].concat();
        let [first, second] = [small.len() as u32, large.len() as u32];
        let listed = tiff(
            &data,
            &[
                &[(PHOTOMETRIC, 2), (ORIENTATION, 8), (330, 0)],
                &[(513, 8), (514, first)],
                &[(COMPRESSION, 6), (273, 8 + first), (279, second)],
            ],
        );
        assert_eq!(
            photo(&listed, MIN_SIDE, ANY),
            Some((&large[..], Orientation::Rotate270))
        );
        assert_eq!(
            photo(&listed, MIN_SIDE, 400 * 300 - 1),
            None,
            "the other one is a thumbnail"
        );
        // No directory lists the JPEGs.
        let other = [b"FUJIFILMCCD-RAW ", &data[..]].concat();
        assert_eq!(
            photo(&other, MIN_SIDE, ANY).map(|(jpeg, _)| jpeg.len()),
            Some(large.len())
        );
        // Tiles of sensor data are not photos.
        let tiles = tiff(
            &data,
            &[&[
                (PHOTOMETRIC, LINEAR_RAW),
                (COMPRESSION, 7),
                (273, 8 + first),
                (279, second),
            ]],
        );
        assert_eq!(photo(&tiles, MIN_SIDE, ANY), None);
    }

    proptest! {
        #[test]
        fn damaged_files_cause_no_panic(changes in prop::collection::vec((any::<prop::sample::Index>(), any::<u8>()), 0..20)) {
            let data = jpeg(230, 230);
            let mut file = tiff(&data, &[&[(PHOTOMETRIC, COLOUR_FILTER_ARRAY), (330, 0)], &[(513, 8), (514, data.len() as u32)]]);
            for (at, value) in changes {
                let at = at.index(file.len());
                file[at] = value;
            }
            is_raw(&file);
            prop_assert!(photo(&file, MIN_SIDE, ANY).is_none_or(|(jpeg, _)| jpeg.starts_with(b"\xFF\xD8")));
        }
    }
}
