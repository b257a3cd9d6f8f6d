//! Checks in which direction a resize explains two images of different sizes.

use omma_resize::{Algorithm, CropBox, FilterType, Pixels, Resizer};

use crate::{luma, rgb};

const BICUBIC: Algorithm = Algorithm::Convolution(FilterType::CatmullRom);
/// The number of rows that are resized at a time. This bounds the memory.
const BAND_ROWS: u32 = 128;
/// The upper limit of the margin in [`may_be_upscaled`].
const MAX_MARGIN: f64 = 1.3;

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

/// Whether `large` could have been made by upscaling `small`.
///
/// An original reproduces its downscaled copy, but the copy cannot reproduce the original. So this returns `false` only if
/// downscaling `large` comes clearly closer to `small` than upscaling `small` comes to `large`.
///
/// # Errors
/// Fails if an image has fewer bytes than its size requires.
pub fn may_be_upscaled(large: Pixels<'_>, small: Pixels<'_>) -> Result<bool, String> {
    let downscaling_error = resize_error(large, small, BICUBIC)?;
    let upscaling_error = resize_error(small, large, BICUBIC)?;

    // Repeating pixels fits a real original worse than interpolating them does.
    if resize_error(small, large, Algorithm::Nearest)? <= upscaling_error {
        return Ok(true);
    }

    // Downscaling also averages away some compression noise, which must not be mistaken for detail.
    let scale = f64::from(large.width) / f64::from(small.width);
    let margin = scale.sqrt().min(MAX_MARGIN);
    Ok(upscaling_error <= margin * downscaling_error)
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
