//! Checks in which direction a resize explains two images of different sizes.

use omma_resize::{Algorithm, CropBox, FilterType, Pixels, Resizer};

use crate::prediction::{Errors, predict};
use crate::{luma, rgb};

const BICUBIC: Algorithm = Algorithm::Convolution(FilterType::CatmullRom);
/// The number of rows that are resized at a time. This bounds the memory.
const BAND_ROWS: u32 = 128;
/// The residual of a derived image is at least this multiple of the noise that is expected from its compression.
const MIN_NOISE_RATIO: f32 = 0.97;
/// The residual of a derived image is at most this multiple of the expected noise, plus [`MAX_FILTER_ERROR`].
const MAX_NOISE_RATIO: f32 = 1.3;
/// The levels that rounding and the threshold of an unsharp mask can add to a residual.
const MAX_FILTER_ERROR: f32 = 1.5;
/// A smaller residual never counts as detail, even in a lossless image.
const MIN_DETAIL: f32 = 2.0;
/// A residual below this multiple of the expected noise shows that the other image contains this one's noise.
const MAX_INHERITED_NOISE_RATIO: f32 = 0.85;
/// Compressing the prediction reproduces an image if at most this fraction of the residual remains.
const MAX_REMAINING_FRACTION: f32 = 0.85;
/// The factor by which the remaining fractions of two images must differ.
const MIN_REPRODUCTION_MARGIN: f32 = 1.1;

/// Returns the RGB bytes of `image`, scaled down to `size`.
///
/// # Errors
/// Fails if `image` has fewer bytes than its size requires.
pub fn downscale(image: Pixels<'_>, size: (u32, u32)) -> Result<Vec<u8>, String> {
    let whole = CropBox {
        left: 0.0,
        top: 0.0,
        width: image.width.into(),
        height: image.height.into(),
    };
    Resizer::new().resize(image, whole, size, BICUBIC)
}

/// Whether `large` could have been made by upscaling `small`, with or without sharpening.
///
/// Each image is predicted from the other one. A derived image is its prediction plus the noise of its own compression, whereas
/// an original has more than its copy can predict. This returns `false` only if `small` is clearly the derived image.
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
    // Repeating pixels fits a real original worse than interpolating them does.
    let upscaling_error = resize_error(small, large, BICUBIC)?;
    if resize_error(small, large, Algorithm::Nearest)? <= upscaling_error {
        return Ok(true);
    }

    let large_errors = predict(small, large, large_quality)?;
    let small_errors = predict(large, small, small_quality)?;
    Ok(match (large_errors, small_errors) {
        (Some(large), Some(small)) => !is_clearly_downscaled(large, small),
        _ => true,
    })
}

/// Decides from the errors with which two images are predicted from each other whether the small one is derived.
fn is_clearly_downscaled(large: Errors, small: Errors) -> bool {
    let exceeds_noise = |errors: Errors| {
        let explained = MAX_NOISE_RATIO * errors.expected_noise + MAX_FILTER_ERROR;
        errors.residual > explained.max(MIN_DETAIL)
    };
    let remaining_fraction = |errors: Errors| errors.compressed_residual / errors.residual.max(f32::EPSILON);

    // An upscaled image contains the compression noise of its source, and therefore predicts that too well.
    if small.residual < MIN_NOISE_RATIO * small.expected_noise || exceeds_noise(small) {
        return false;
    }
    if exceeds_noise(large) {
        return true;
    }

    // A heavily compressed original has little detail. It must then reproduce even the noise of the small image.
    let is_small_reproduced = small.expected_noise > 0.0 && remaining_fraction(small) <= MAX_REMAINING_FRACTION;
    let is_noise_inherited = large.residual < MAX_INHERITED_NOISE_RATIO * large.expected_noise;
    let is_large_reproduced_worse = remaining_fraction(large) > MIN_REPRODUCTION_MARGIN * remaining_fraction(small);
    is_small_reproduced && (is_noise_inherited || is_large_reproduced_worse)
}

/// Resizes `source` to the size of `target`, and returns the root mean square difference of their luma.
fn resize_error(source: Pixels<'_>, target: Pixels<'_>, algorithm: Algorithm) -> Result<f64, String> {
    let source_row = |target_row: u32| f64::from(target_row) * f64::from(source.height) / f64::from(target.height);
    let columns: Vec<u32> = (0..target.width)
        .filter(|x| !is_ambiguous(*x, source.width, target.width))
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

        for y in (top..bottom).filter(|y| !is_ambiguous(*y, source.height, target.height)) {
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

/// Whether the center of an upscaled pixel lies exactly between two source pixels, so that programs differ in which one they repeat.
fn is_ambiguous(index: u32, source_side: u32, target_side: u32) -> bool {
    let scaled_center = (2 * u64::from(index) + 1) * u64::from(source_side);
    source_side < target_side && scaled_center.is_multiple_of(2 * u64::from(target_side))
}
