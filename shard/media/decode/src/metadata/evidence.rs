//! Takes forensic measurements of a file, such as its JPEG quality and pixel hash.
//!
//! They are stored as file attributes, mostly under `evidence.*`. `omma_cluster::duplicates` uses them to decide which
//! of two duplicates is the better copy, and whether the other one can be deleted without loss.

use image::RgbImage;
use image::metadata::Orientation;
use memchr::memmem;
use omma_forensics::{is_page_of_text, mean_color};
use omma_media::format::Format;
use omma_media::metadata::{FileMetadata, from_entries};
use omma_resize::Pixels;
use xxhash_rust::xxh3::{xxh3_64, xxh3_64_with_seed};

use super::digests;
use crate::decoders::jpeg::{self, Markers};
use crate::output::DecoderOutput;

/// The attribute that is 1 if the image still has the dimensions that its camera recorded in Exif, and 0 if they
/// differ.
pub(super) const IS_NATIVE_SIZE_ATTRIBUTE: &str = "evidence.native";
/// The attribute that is present if the image has an orientation tag that must be applied to display it upright.
/// Despite the stored name, which is kept for compatibility, it means that the file's pixels are *not* upright.
/// Equal to `omma_common::file_attributes::HAS_ORIENTATION_TAG`.
const HAS_ORIENTATION_TAG: &str = "evidence.upright";
/// The attribute that holds the image's mean color.
const MEAN_COLOR_ATTRIBUTE: &str = "evidence.tint";
/// The signatures (`ftyp` box type and brand) of the videos that phones append to motion photos.
const VIDEO_SIGNATURES: [&[u8]; 3] = [b"ftypmp4", b"ftypisom", b"ftypqt  "];

/// Measures a file. `decoded` is not rotated upright yet.
pub(crate) fn collect(file: &[u8], format: Format, decoded: &DecoderOutput) -> FileMetadata {
    // Quality is on the JPEG scale. Formats that are normally lossless get the maximum of 100.
    let quality = match format {
        Format::Jpeg => jpeg::estimate_quality(file),
        Format::Png | Format::Bmp | Format::Tiff => Some(100),
        _ => None,
    };
    let traits = traits(file, format, decoded);
    let is_rotated = decoded.orientation != Orientation::NoTransforms;

    let mut evidence = from_entries([
        ("quality", quality.map(Into::into)),
        ("traits", (!traits.is_empty()).then(|| traits.into())),
        ("evidence.pixels", Some(pixel_hash(file, format, decoded).into())),
        (MEAN_COLOR_ATTRIBUTE, Some(packed_mean_color(decoded).into())),
        (HAS_ORIENTATION_TAG, is_rotated.then(|| 1.into())),
    ]);
    evidence.extend(digests::digest_file(file, format));
    evidence
}

/// Borrows the pixels of an image.
fn as_pixels(image: &RgbImage) -> Pixels<'_> {
    Pixels {
        width: image.width(),
        height: image.height(),
        bytes: image.as_raw(),
    }
}

/// Hashes the format, the dimensions and the pixels. A JPEG may have been decoded at a reduced size, so its image data
/// is hashed instead.
fn pixel_hash(file: &[u8], format: Format, decoded: &DecoderOutput) -> i64 {
    let hash = match format {
        Format::Jpeg => jpeg::hash_image_data(file).unwrap_or_else(|| xxh3_64(file)),
        _ => {
            // The number of bytes and the width determine the height.
            let seed = xxh3_64_with_seed(format.name().as_bytes(), decoded.pixels.width().into());
            xxh3_64_with_seed(decoded.pixels.as_raw(), seed)
        }
    };
    hash as i64
}

/// Returns the values of the attribute `traits`: content that a thumbnail does not show, such as an embedded video.
fn traits(file: &[u8], format: Format, decoded: &DecoderOutput) -> Vec<&'static str> {
    let header_length = if format == Format::Jpeg {
        Markers::header_len(file)
    } else {
        // For HEIC and AVIF, this covers the leading `ftyp` box, which lists the file's brands (format codes).
        file.len().min(64)
    };
    let (header, body) = file.split_at(header_length);
    let header_contains = |marker: &[u8]| memmem::find(header, marker).is_some();
    let is_heif = matches!(format, Format::Heic | Format::Avif);

    let mut traits = decoded.traits.clone();
    // The brands `avis` and `msf1` denote image sequences.
    if is_heif && (header_contains(b"avis") || header_contains(b"msf1")) {
        traits.push("animation");
    }
    if (is_heif || format == Format::Jpeg) && contains_video(body) {
        traits.push("video");
    }
    // The Multi-Picture Format (CIPA DC-007) holds a second view, a depth map or a gain map.
    if format == Format::Jpeg && header_contains(b"MPF\0") {
        traits.push("attachments");
    }
    if is_page_of_text(as_pixels(&decoded.pixels)) {
        traits.push("text");
    }
    traits
}

fn contains_video(bytes: &[u8]) -> bool {
    let is_video = |offset: usize| {
        VIDEO_SIGNATURES
            .iter()
            .any(|signature| bytes[offset..].starts_with(signature))
    };
    memmem::find_iter(bytes, b"ftyp").any(is_video)
}

/// Returns the mean red, green, blue and saturation of a grid of sample pixels in sRGB. The four values are packed into
/// one integer, with 16 bits each and red in the highest bits.
fn packed_mean_color(decoded: &DecoderOutput) -> i64 {
    const GRID_SIDE: u32 = 96;
    let image = &decoded.pixels;
    let cell_center =
        |cell: u32, side: u32| (u64::from(2 * cell + 1) * u64::from(side) / u64::from(2 * GRID_SIDE)) as u32;

    let mut grid = RgbImage::from_fn(GRID_SIDE, GRID_SIDE, |x, y| {
        image[(cell_center(x, image.width()), cell_center(y, image.height()))]
    });
    if let Some(conversion) = &decoded.color_conversion {
        conversion.apply(&mut grid);
    }

    mean_color(&grid)
        .iter()
        .fold(0, |packed, mean| packed << 16 | i64::from(*mean))
}

#[cfg(test)]
mod tests {
    use std::collections::HashSet;

    use super::*;

    #[test]
    fn the_pixel_hash_covers_the_format_the_dimensions_and_the_pixels() {
        let variants = [
            (Format::Png, (4, 6), 0),
            (Format::Bmp, (4, 6), 0),
            (Format::Png, (6, 4), 0),
            (Format::Png, (4, 7), 0),
            (Format::Png, (4, 6), 1),
        ];
        let hashes = variants.map(|(format, (width, height), level)| {
            let pixels = RgbImage::from_pixel(width, height, [level; 3].into());
            pixel_hash(&[], format, &DecoderOutput::from_pixels(pixels))
        });
        assert_eq!(HashSet::from(hashes).len(), variants.len());
    }
}
