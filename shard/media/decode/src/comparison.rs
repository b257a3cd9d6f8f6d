//! Compares two duplicate files at full resolution, as the last check before one of them is deleted.
//!
//! `copy` is the file that would be deleted, and `kept` is the file that stays.

use omma_forensics::{Tolerance, downscale, first_difference, may_be_upscaled};
use omma_resize::Pixels;
use serde::{Deserialize, Serialize};
use serde_json::Value;

use crate::decode::{DecodedImage, area};
use crate::metadata::FileMetadata;
use crate::metadata::evidence::as_pixels;

/// The JPEG quality that is assumed for lossy formats that do not record one.
const ASSUMED_QUALITY: u8 = 60;
/// For pages of text, the tolerance is computed from at least this JPEG quality. A lower quality would tolerate so much
/// noise that a changed digit could be missed.
const MIN_TEXT_QUALITY: u8 = 50;

/// The result of comparing a copy with the file that is kept.
#[derive(Debug, Serialize, Deserialize)]
pub struct Comparison {
    /// A position `(x, y)` in the smaller image at which the two differ by more than the copy's compression explains.
    pub difference: Option<(u32, u32)>,
    /// Whether the sizes differ, and the larger image could have been made by upscaling the smaller one.
    pub may_be_upscaled: bool,
    /// The metadata of the copy and of the kept file.
    pub metadata: [FileMetadata; 2],
}

/// Compares two images after scaling the larger one to the size of the smaller one.
///
/// The tolerance depends only on the compression of the copy. If the kept file is much more heavily compressed, the
/// images are reported as different, because deleting the copy would lose detail.
pub(crate) fn compare([mut copy, mut kept]: [DecodedImage; 2]) -> Result<Comparison, String> {
    for image in [&mut copy, &mut kept] {
        if let Some(conversion) = &image.color_conversion {
            conversion.apply(&mut image.pixels);
        }
    }

    let tolerance = Tolerance::for_quality(lossy_quality(&copy.metadata));
    let mut images_by_size = [&copy, &kept];
    images_by_size.sort_by_key(|image| area(image.pixels.dimensions()));
    let [small, large] = images_by_size.map(|image| as_pixels(&image.pixels));
    let small_quality = jpeg_quality(&images_by_size[0].metadata);
    // The upscaling check looks for detail that only the larger image has, and must not mistake compression noise for
    // such detail. To estimate that noise, it needs a quality for the larger image in any lossy format, not only JPEG.
    let large_quality = lossy_quality(&images_by_size[1].metadata);

    let is_resized = copy.pixels.dimensions() != kept.pixels.dimensions();
    let difference = if is_resized {
        let bytes = downscale(large, (small.width, small.height))?;
        first_difference(
            Pixels { bytes: &bytes, ..small },
            small,
            tolerance.with_resampling_margin(),
        )
    } else {
        first_difference(large, small, tolerance)
    };
    let may_be_upscaled = is_resized && may_be_upscaled(large, small, large_quality, small_quality)?;

    Ok(Comparison {
        difference,
        may_be_upscaled,
        metadata: [copy.metadata, kept.metadata],
    })
}

/// Returns the quality of a JPEG file, or `None` for any other format.
fn jpeg_quality(metadata: &FileMetadata) -> Option<u8> {
    if metadata.get("format")? != "JPEG" {
        return None;
    }
    metadata.get("quality")?.as_u64()?.try_into().ok()
}

/// Returns the JPEG-equivalent quality from which the noise tolerance is computed, or `None` if the file is lossless.
fn lossy_quality(metadata: &FileMetadata) -> Option<u8> {
    let recorded_quality = metadata.get("quality").and_then(Value::as_u64);
    let quality = recorded_quality
        .and_then(|quality| quality.try_into().ok())
        .unwrap_or(ASSUMED_QUALITY);
    // The metadata records a quality of 100 for lossless files. A JPEG is lossy even at that quality.
    if quality == 100 && metadata.get("format").is_some_and(|format| format != "JPEG") {
        return None;
    }

    // `traits` lists properties that were detected during decoding. It contains "text" for a page of text.
    let traits = metadata.get("traits").and_then(Value::as_array);
    let is_text = traits.is_some_and(|traits| traits.contains(&"text".into()));
    Some(if is_text {
        quality.max(MIN_TEXT_QUALITY)
    } else {
        quality
    })
}
