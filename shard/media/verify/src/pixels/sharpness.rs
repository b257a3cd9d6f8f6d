//! Equalizes the sharpness of two aligned images by blurring the sharper one.
//!
//! The *overlap* is the area that the two aligned images have in common, resampled to one pixel grid. Image 0 is the
//! image that shows this area at the lower resolution, and image 1 is the other. A *block* is a small square of the
//! overlap.

use super::Overlap;
use super::blocks::{self, Block};
use crate::statistics::weighted_median;

/// The maximum number of blurring steps. Several are needed, because each step underestimates a strong blur.
const MAX_ITERATIONS: usize = 4;
/// A blur with a lower variance than this, in squared pixels, has no noticeable effect on a sharp image.
const MIN_VARIANCE: f32 = 0.2;
/// The smallest noticeable blurring step starts at [`MIN_VARIANCE`], and grows linearly with the blur that has already
/// been applied. This is the applied variance at which it has doubled.
const MIN_STEP_DOUBLING_VARIANCE: f32 = 4.0;
/// The maximum total variance, which is a sigma of 4 pixels. With more blur, unrelated images begin to match.
const MAX_VARIANCE: f32 = 16.0;

/// The difference in sharpness between two images.
pub(super) struct BlurDifference {
    /// The sigma of the Gaussian blur that was applied to the sharper image, in pixels.
    pub(super) sigma: f32,
    /// The index of the image that was blurrier to begin with.
    pub(super) blurrier_image: usize,
}

/// Blurs the sharper image of `overlap` until it matches the other one, and updates `blocks` accordingly.
pub(super) fn equalize(overlap: &mut Overlap, blocks: &mut Vec<Block>) -> BlurDifference {
    // The estimate is positive if image 1 is sharper, and negative if image 0 is. Multiplying it by `sign` gives the
    // blur that the sharper image still needs.
    let sharper_image: usize = if estimate_blur_variance(blocks) > 0.0 { 1 } else { 0 };
    let sign = if sharper_image == 1 { 1.0 } else { -1.0 };

    let mut total_variance = 0.0;
    for _ in 0..MAX_ITERATIONS {
        let variance = (sign * estimate_blur_variance(blocks)).min(MAX_VARIANCE - total_variance);
        // The blurrier the image already is, the larger a step must be to matter.
        if variance < MIN_VARIANCE * (1.0 + total_variance / MIN_STEP_DOUBLING_VARIANCE) {
            break;
        }

        total_variance += variance;
        overlap.planes[sharper_image] = overlap.planes[sharper_image].blurred(variance.sqrt());
        // Blurred pixels near the edges are unreliable, so exclude a margin of one sigma from the comparison.
        overlap.update_row_spans(total_variance.sqrt());
        *blocks = blocks::measure(overlap);
    }

    BlurDifference {
        sigma: total_variance.sqrt(),
        blurrier_image: 1 - sharper_image,
    }
}

/// Combines the blocks' estimates of the blur that turns image 1 into image 0. Blocks that match well count more.
fn estimate_blur_variance(blocks: &[Block]) -> f32 {
    weighted_median(blocks.iter().map(|block| {
        let weight = block.blur_weight * block.correlation().max(0.0);
        (block.blur_variance, weight)
    }))
}
