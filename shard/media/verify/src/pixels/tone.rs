//! Compensates for a change of brightness, contrast or gamma with one smooth tone curve for the whole image.
//!
//! The curve is fitted by iteratively reweighted least squares (Holland and Welsch, 1977), so that outliers such as a
//! caption do not distort it.
//!
//! The *overlap* is the area that the two aligned images have in common, resampled to one pixel grid. Image 0 is the
//! image that shows this area at the lower resolution, and image 1 is the other. A *block* is a small square of the
//! overlap.

use std::ops::RangeInclusive;

use super::Overlap;
use super::blocks::{BLOCK_SIDE, Block};
use crate::least_squares::LeastSquares;
use crate::statistics::{median, quantile};

const REWEIGHTING_ITERATIONS: usize = 5;
/// Gray levels outside this range may have been clipped, and are unreliable for fitting the curve.
const UNCLIPPED_RANGE: RangeInclusive<f32> = 4.0..=250.0;
/// The ridge penalties on the curve's coefficients. Those of the nonlinear terms are higher, which keeps the curve
/// straight where there are few samples.
const RIDGE: [f32; 4] = [0.001, 0.001, 0.01, 0.02];
/// A curve is only accepted if it reduces the median residual to less than this fraction.
const MAX_RESIDUAL_RATIO: f32 = 0.7;
/// A mean change of more than this many gray levels is visible.
const VISIBLE_CHANGE: f32 = 3.0;
/// The factors by which a photo filter plausibly scales the contrast. Outside this range, the images are more likely
/// different photos, for example of the same product in black and in white.
const CONTRAST_GAIN_RANGE: RangeInclusive<f32> = 0.4..=2.5;
/// The slope of the curve is checked between this many gray levels below and above the mean level.
const SLOPE_CHECK_RADIUS: f32 = 16.0;

/// Samples above this gray level are highlights.
const HIGHLIGHT_LEVEL: f32 = 244.0;
/// The minimum number of highlight samples in an overexposed image.
const MIN_HIGHLIGHT_SAMPLES: usize = 8;
/// Highlights have lost detail if the corresponding samples of the other image span more than this many gray levels.
const MIN_LOST_HIGHLIGHT_RANGE: f32 = 16.0;

/// How the tones of two images differ. The default value means that no tone curve explains their difference.
#[derive(Debug, Default)]
pub(super) struct ToneDifference {
    /// The mean absolute change that the curve makes, in gray levels, or 0 if the change is not visible.
    pub(super) mean_change: f32,
    /// The absolute difference between the images' mean gray levels, without clipped blocks. Blur does not affect it.
    pub(super) brightness_offset: f32,
    /// Whether the curve inverts the image, or changes its contrast more than a filter would.
    pub(super) is_implausible: bool,
    /// The index of the image whose highlights are clipped where the other image still has detail.
    pub(super) overexposed_image: Option<usize>,
}

/// The gray levels of both images at the same position.
type LevelPair = [f32; 2];

/// A tone curve, which adds a cubic polynomial of the gray level to the gray level.
#[derive(Clone, Copy)]
struct ToneCurve {
    /// The coefficients in order of increasing degree, for a gray level that is normalized to the range -1 to 1.
    coefficients: [f32; 4],
}

impl ToneCurve {
    const IDENTITY: Self = Self { coefficients: [0.0; 4] };

    /// Fits a curve that maps the first level of each pair to the second.
    fn fit(samples: &[LevelPair]) -> Self {
        let median_offset = median(samples.iter().map(|[source, target]| target - source));
        let mut curve = Self {
            coefficients: [median_offset, 0.0, 0.0, 0.0],
        };

        for _ in 0..REWEIGHTING_ITERATIONS {
            // Samples whose residual exceeds about three times the median get little weight. Adding half a gray level
            // keeps the scale positive for a perfect fit.
            let residual_scale = 3.0 * (curve.median_residual(samples) + 0.5);
            let mut system = LeastSquares::new(RIDGE);
            for &[source, target] in samples {
                // Skip a clipped sample if the curve predicts clipping too: its true value is unknown.
                let predicted = curve.apply(source);
                if !is_unclipped(target) && !is_unclipped(predicted) {
                    continue;
                }

                // The weight function is that of Geman and McClure.
                let residual = (predicted - target) / residual_scale;
                let weight = 1.0 / (1.0 + residual * residual).powi(2);
                let x = normalize(source);
                system.add_equation([1.0, x, x * x, x * x * x], target - source, weight);
            }
            curve.coefficients = system.solve();
        }
        curve
    }

    fn apply(self, level: f32) -> f32 {
        let [a, b, c, d] = self.coefficients;
        let x = normalize(level);
        (level + a + x * (b + x * (c + x * d))).clamp(0.0, 255.0)
    }

    fn median_residual(self, samples: &[LevelPair]) -> f32 {
        median(
            samples
                .iter()
                .map(|&[source, target]| (self.apply(source) - target).abs()),
        )
    }

    /// Returns whether the curve inverts the source levels of `samples`, or changes their contrast implausibly.
    fn is_implausible(self, samples: &[LevelPair]) -> bool {
        let mean_level = mean_over_sources(samples, |level| level);
        let is_inverted = self.apply(mean_level + SLOPE_CHECK_RADIUS) < self.apply(mean_level - SLOPE_CHECK_RADIUS);

        // Contrast is measured as the mean absolute deviation. The added constant stabilizes the ratio for flat images.
        let contrast_before = mean_over_sources(samples, |level| (level - mean_level).abs());
        let contrast_after = mean_over_sources(samples, |level| (self.apply(level) - self.apply(mean_level)).abs());
        let contrast_gain = (contrast_after + VISIBLE_CHANGE) / (contrast_before + VISIBLE_CHANGE);

        is_inverted || !CONTRAST_GAIN_RANGE.contains(&contrast_gain)
    }
}

/// Fits a tone curve between the planes of `overlap`. If it explains their difference, applies it to one of them.
pub(super) fn equalize(overlap: &mut Overlap, blocks: &[Block]) -> ToneDifference {
    // Each block contributes two samples: its mean and its center pixel.
    let mut samples: Vec<LevelPair> = Vec::with_capacity(2 * blocks.len());
    for block in blocks {
        let [x, y] = block.origin.map(|coordinate| coordinate + BLOCK_SIDE / 2);
        samples.push(block.means);
        samples.push(overlap.planes.each_ref().map(|plane| plane.at(x, y)));
    }
    let overexposed_image = (0..2).find(|&image| is_overexposed(&samples, image));

    // Clipping cannot be undone, so the curve is applied to the image with less clipping.
    let clipped_count = |image: usize| samples.iter().filter(|pair| !is_unclipped(pair[image])).count();
    let source_image: usize = if clipped_count(1) < clipped_count(0) { 1 } else { 0 };
    // Reorder each pair to `[source, target]`.
    for pair in &mut samples {
        pair.swap(0, source_image);
    }
    samples.retain(|&[source, target]| is_unclipped(source) || is_unclipped(target));

    let curve = ToneCurve::fit(&samples);
    if curve.median_residual(&samples) >= MAX_RESIDUAL_RATIO * ToneCurve::IDENTITY.median_residual(&samples) {
        return ToneDifference::default();
    }
    for level in &mut overlap.planes[source_image].values {
        *level = curve.apply(*level);
    }

    let mean_change = mean_over_sources(&samples, |level| (curve.apply(level) - level).abs());
    let is_visible = mean_change > VISIBLE_CHANGE;
    ToneDifference {
        mean_change: if is_visible { mean_change } else { 0.0 },
        brightness_offset: brightness_offset(blocks),
        is_implausible: curve.is_implausible(&samples),
        overexposed_image: if is_visible { overexposed_image } else { None },
    }
}

/// Maps a gray level to the range -1 to 1.
fn normalize(level: f32) -> f32 {
    level / 128.0 - 1.0
}

fn is_unclipped(level: f32) -> bool {
    UNCLIPPED_RANGE.contains(&level)
}

/// Returns the mean of `function` over the first level of each pair.
fn mean_over_sources(samples: &[LevelPair], function: impl Fn(f32) -> f32) -> f32 {
    samples.iter().map(|&[source, _]| function(source)).sum::<f32>() / samples.len() as f32
}

/// Returns the absolute difference between the images' mean gray levels, ignoring blocks that are clipped in both.
fn brightness_offset(blocks: &[Block]) -> f32 {
    let mut sum = 0.0;
    let mut count = 0.0_f32;
    for block in blocks {
        let [a, b] = block.means;
        if is_unclipped(a) || is_unclipped(b) {
            sum = sum + a - b;
            count += 1.0;
        }
    }
    sum.abs() / count.max(1.0)
}

/// Returns whether the image with the index `image` has clipped highlights where the other image has detail, measured
/// as the spread between the 10th and 90th percentile of its gray levels. Counting clipped pixels would not be enough:
/// an original has more of them than its darkened copy, and would wrongly count as overexposed. The darkened copy shows
/// those areas as a flat gray, so requiring detail rules this case out.
fn is_overexposed(samples: &[LevelPair], image: usize) -> bool {
    let other_levels = || {
        let highlights = samples.iter().filter(|pair| pair[image] > HIGHLIGHT_LEVEL);
        highlights.map(|pair| pair[1 - image])
    };
    other_levels().count() >= MIN_HIGHLIGHT_SAMPLES
        && quantile(other_levels(), 0.9) - quantile(other_levels(), 0.1) > MIN_LOST_HIGHLIGHT_RANGE
}
