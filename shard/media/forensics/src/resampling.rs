//! Decides which of two copies of different sizes is the original: was the small one downscaled, or the large one
//! upscaled?
//!
//! Each image is predicted by resizing the other. The residual is the mean difference between an image and its
//! prediction. For the derived image, the residual is just compression noise. For the original, it includes lost
//! detail.
//!
//! An image's *expected noise* is the error that JPEG compression at its quality setting adds. Its *remaining fraction*
//! is the share of its residual that is left after the prediction has been JPEG-compressed like the image itself. A low
//! fraction means that the image is *reproduced*: resizing and compressing the other image yields the same artifacts.

use omma_resize::{Algorithm, CropBox, FilterType, Pixels, Resizer};

use crate::prediction::{PredictionResiduals, predict};
use crate::{luma, rgb};

const BICUBIC: Algorithm = Algorithm::Convolution(FilterType::CatmullRom);
/// The number of rows that are resized at a time. This bounds the memory.
const BAND_ROWS: u32 = 128;
/// The residual of a derived image is at least this multiple of the noise that is expected from its compression.
const MIN_NOISE_RATIO: f32 = 0.97;
/// The residual of a derived image is at most this multiple of the expected noise, plus [`MAX_FILTER_ERROR`].
const MAX_NOISE_RATIO: f32 = 1.3;
/// The maximum error, in luma levels, from rounding and from the nonlinear threshold of an unsharp mask.
const MAX_FILTER_ERROR: f32 = 1.5;
/// The minimum residual that indicates real detail, even in a lossless image.
const MIN_DETAIL_RESIDUAL: f32 = 2.0;
/// If the large image's residual is below this multiple of its expected noise, the small image predicts even the large
/// image's compression noise. The small image must then have been made from the large one.
const MAX_INHERITED_NOISE_RATIO: f32 = 0.85;
/// An image counts as reproduced if JPEG-compressing its prediction reduces the residual to at most this fraction.
const MAX_REMAINING_FRACTION: f32 = 0.85;
/// One image is reproduced clearly worse than the other if its remaining fraction is larger by this factor.
const MIN_REPRODUCTION_MARGIN: f32 = 1.1;

/// Returns the RGB bytes of `image`, scaled down to `size`.
///
/// # Errors
/// Fails if `image` has fewer bytes than its size requires.
pub fn downscale(image: Pixels<'_>, size: (u32, u32)) -> Result<Vec<u8>, String> {
    let whole_image = CropBox {
        left: 0.0,
        top: 0.0,
        width: image.width.into(),
        height: image.height.into(),
    };
    Resizer::new().resize(image, whole_image, size, BICUBIC)
}

/// Whether `large` could have been made by upscaling `small`, with or without sharpening.
///
/// Returns `false` only if `small` was clearly downscaled from `large`.
/// `large_quality` and `small_quality` are the JPEG qualities of the images, if they have one.
///
/// # Errors
/// Fails if an image has fewer bytes than its size requires.
pub fn may_be_upscaled(
    large: Pixels<'_>,
    small: Pixels<'_>,
    large_quality: Option<u8>,
    small_quality: Option<u8>,
) -> Result<bool, String> {
    // For a real original, bicubic upscaling gives the better prediction. If nearest-neighbor upscaling is at least as
    // good, `large` was probably made that way.
    let upscaling_error = resize_error(small, large, BICUBIC)?;
    if resize_error(small, large, Algorithm::Nearest)? <= upscaling_error {
        return Ok(true);
    }

    let large_residuals = predict(small, large, large_quality)?;
    let small_residuals = predict(large, small, small_quality)?;
    Ok(match (large_residuals, small_residuals) {
        (Some(large), Some(small)) => !is_clearly_downscaled(large, small),
        _ => true,
    })
}

/// Whether the prediction residuals show that the small image was derived from the large one.
fn is_clearly_downscaled(large: PredictionResiduals, small: PredictionResiduals) -> bool {
    let exceeds_noise = |residuals: PredictionResiduals| {
        let max_noise_residual = MAX_NOISE_RATIO * residuals.expected_noise + MAX_FILTER_ERROR;
        residuals.residual > max_noise_residual.max(MIN_DETAIL_RESIDUAL)
    };
    let remaining_fraction =
        |residuals: PredictionResiduals| residuals.compressed_residual / residuals.residual.max(f32::EPSILON);

    // The residual of a downscaled image matches its expected noise. A lower residual means that the large image has
    // inherited this noise through upscaling. A higher one means that the small image has detail of its own.
    if small.residual < MIN_NOISE_RATIO * small.expected_noise || exceeds_noise(small) {
        return false;
    }
    if exceeds_noise(large) {
        return true;
    }

    // The large image has no extra detail, but may be a heavily compressed original. In that case, downscaling and
    // compressing it must reproduce the compression artifacts of the small image.
    let is_small_reproduced = small.expected_noise > 0.0 && remaining_fraction(small) <= MAX_REMAINING_FRACTION;
    let is_noise_inherited = large.residual < MAX_INHERITED_NOISE_RATIO * large.expected_noise;
    let is_large_reproduced_worse = remaining_fraction(large) > MIN_REPRODUCTION_MARGIN * remaining_fraction(small);
    is_small_reproduced && (is_noise_inherited || is_large_reproduced_worse)
}

/// Resizes `source` to the size of `target`, and returns the root mean square difference of their luma.
fn resize_error(source: Pixels<'_>, target: Pixels<'_>, algorithm: Algorithm) -> Result<f64, String> {
    let source_row = |target_row: u32| f64::from(target_row) * f64::from(source.height) / f64::from(target.height);
    let columns: Vec<u32> = (0..target.width)
        .filter(|x| !is_between_source_pixels(*x, source.width, target.width))
        .collect();
    let mut resizer = Resizer::new();
    let mut squared_error = 0.0;
    let mut pixel_count = 0_u64;

    for top in (0..target.height).step_by(BAND_ROWS as usize) {
        let bottom = target.height.min(top + BAND_ROWS);
        let band = CropBox {
            left: 0.0,
            top: source_row(top),
            width: source.width.into(),
            height: source_row(bottom) - source_row(top),
        };
        let resized = resizer.resize(source, band, (target.width, bottom - top), algorithm)?;

        let resized = Pixels {
            height: bottom - top,
            bytes: &resized,
            ..target
        };

        for y in (top..bottom).filter(|y| !is_between_source_pixels(*y, source.height, target.height)) {
            for &x in &columns {
                let actual = luma(rgb(resized, x as usize, (y - top) as usize));
                let expected = luma(rgb(target, x as usize, y as usize));
                squared_error += f64::from(actual - expected).powi(2);
                pixel_count += 1;
            }
        }
    }

    Ok((squared_error / pixel_count.max(1) as f64).sqrt())
}

/// Whether the center of an upscaled pixel lies exactly between two source pixels. Implementations of nearest-neighbor
/// scaling break this tie differently.
fn is_between_source_pixels(index: u32, source_side: u32, target_side: u32) -> bool {
    // In source coordinates, the center is at `(index + 0.5) * source_side / target_side`, and lies between two pixels
    // if that is an integer. Multiplying by `2 * target_side` avoids the fractions.
    let scaled_center = (2 * u64::from(index) + 1) * u64::from(source_side);
    source_side < target_side && scaled_center.is_multiple_of(2 * u64::from(target_side))
}
