//! Finds local differences between two images of the same size. The images are compared in small windows, so that even
//! a single changed digit is detected.

use omma_resize::Pixels;

use crate::{luma, rgb};

/// The side of the blocks in which colors are compared, in pixels. Encoders store color more coarsely than luma.
const COLOR_BLOCK_SIDE: usize = 16;
/// The side of the large blocks in which mean colors are compared. Noise averages out over such a block, which reveals
/// even a slight change of white balance.
const TONE_BLOCK_SIDE: usize = 96;
/// Different resampling filters give different pixels near edges. A resized copy may therefore exceed the tolerance by
/// this fraction of the local contrast.
const RESAMPLING_ERROR: f32 = 0.14;

/// How much a copy may differ from its original, in levels from 0 to 255.
#[derive(Debug, Clone, Copy)]
pub struct Tolerance {
    /// The tolerance for the mean luma of 3 x 3 pixels, and for the mean color of a small block.
    max_local_difference: f32,
    /// The tolerance for the mean color of a large block.
    max_tone_difference: f32,
    is_resized: bool,
}

impl Tolerance {
    /// Returns the tolerance for a copy with this JPEG quality, from 1 to 100. `None` means that the copy is lossless.
    pub fn for_quality(quality: Option<u8>) -> Self {
        // The factor by which libjpeg scales its quantization tables.
        let step_scale = match quality.map(|quality| f32::from(quality.clamp(1, 100))) {
            None => 0.0,
            Some(quality) if quality < 50.0 => 50.0 / quality,
            Some(quality) => 2.0 - quality / 50.0,
        };
        let rounding_error = if quality.is_some() { 2.1 } else { 0.1 };

        // Both tolerances have a constant term, and a term that grows with the quantization steps.
        Self {
            max_local_difference: rounding_error + 24.0 * step_scale.sqrt(),
            max_tone_difference: 1.3 + 2.0 * step_scale,
            is_resized: false,
        }
    }

    /// Returns a wider tolerance for a resized copy, which allows for the differences between resampling filters.
    pub fn with_resampling_margin(self) -> Self {
        const RESAMPLING_MARGIN_LEVELS: f32 = 3.9;
        Self {
            max_local_difference: self.max_local_difference + RESAMPLING_MARGIN_LEVELS,
            is_resized: true,
            ..self
        }
    }
}

/// Returns a position `(x, y)` at which the images differ by more than `tolerance`, or `None` if they match.
///
/// Images of different sizes differ at `(0, 0)`.
pub fn first_difference(original: Pixels<'_>, copy: Pixels<'_>, tolerance: Tolerance) -> Option<(u32, u32)> {
    if (original.width, original.height) != (copy.width, copy.height) {
        return Some((0, 0));
    }

    let (x, y) = find_luma_difference(original, copy, tolerance)
        .or_else(|| find_block_difference(original, copy, COLOR_BLOCK_SIDE, tolerance.max_local_difference))
        .or_else(|| find_block_difference(original, copy, TONE_BLOCK_SIDE, tolerance.max_tone_difference))?;
    Some((x as u32, y as u32))
}

/// Compares the mean luma in each window of 3 x 3 pixels. This averages out noise, but still detects a thin pen stroke.
fn find_luma_difference(original: Pixels<'_>, copy: Pixels<'_>, tolerance: Tolerance) -> Option<(usize, usize)> {
    let width = original.width as usize;
    // The differences in the last three rows, padded with zeros on the right.
    let mut rows: [Vec<f32>; 3] = std::array::from_fn(|_| vec![0.0; width + 2]);

    for y in 0..original.height as usize {
        for (x, difference) in rows[y % 3][..width].iter_mut().enumerate() {
            *difference = luma(rgb(original, x, y)) - luma(rgb(copy, x, y));
        }

        for x in 0..width {
            let sum: f32 = rows.iter().map(|row| row[x] + row[x + 1] + row[x + 2]).sum();
            let excess = sum.abs() / 9.0 - tolerance.max_local_difference;
            if excess > 0.0 && (!tolerance.is_resized || excess > RESAMPLING_ERROR * contrast(original, x, y)) {
                return Some((x, y));
            }
        }
    }
    None
}

/// Returns the difference between the highest and the lowest luma in a window of 3 x 3 pixels and a border of one pixel
/// around it. `(left, bottom)` is the window's bottom left pixel.
fn contrast(image: Pixels<'_>, left: usize, bottom: usize) -> f32 {
    let mut darkest = 255.0_f32;
    let mut brightest = 0.0_f32;
    for y in bottom.saturating_sub(3)..(bottom + 2).min(image.height as usize) {
        for x in left.saturating_sub(1)..(left + 4).min(image.width as usize) {
            let level = luma(rgb(image, x, y));
            darkest = darkest.min(level);
            brightest = brightest.max(level);
        }
    }
    brightest - darkest
}

/// Returns the top left corner of the first block in which the mean of a channel differs by more than `max_levels`.
fn find_block_difference(
    original: Pixels<'_>,
    copy: Pixels<'_>,
    side: usize,
    max_levels: f32,
) -> Option<(usize, usize)> {
    let width = original.width as usize;
    let height = original.height as usize;
    let max_sum = max_levels * (side * side) as f32;

    for top in (0..height).step_by(side) {
        for left in (0..width).step_by(side) {
            let mut sums = [0_i32; 3];
            for y in top..height.min(top + side) {
                for x in left..width.min(left + side) {
                    let expected = rgb(original, x, y);
                    let actual = rgb(copy, x, y);
                    for (channel, sum) in sums.iter_mut().enumerate() {
                        *sum += i32::from(expected[channel]) - i32::from(actual[channel]);
                    }
                }
            }
            if sums.iter().any(|sum| sum.abs() as f32 > max_sum) {
                return Some((left, top));
            }
        }
    }
    None
}
