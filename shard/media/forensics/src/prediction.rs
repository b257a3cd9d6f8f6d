//! Predicts a *target* image from a *source* image of a different size, with the linear filter that fits best.
//! Duplicate detection uses the prediction error (the residual) to tell which image was resized from the other.
//!
//! The filter is fitted by least squares, so it reproduces any combination of resampling, sharpening and blurring. If
//! the target was made from the source in that way, only the noise of the target's own compression remains.

use std::collections::BTreeMap;
use std::ops::RangeInclusive;

use omma_resize::{Algorithm, CropBox, FilterType, Pixels, Resizer, decode_jpeg_scaled, encode_jpeg};

use crate::{luma, rgb};

/// The side of a JPEG block, in pixels.
const BLOCK_SIDE: usize = 8;
/// The largest side of the central region that is predicted. This bounds the time and the memory.
const MAX_REGION_SIDE: usize = 28 * BLOCK_SIDE;
/// The radius of the filter, in pixels of the target.
const FILTER_RADIUS: usize = 6;
/// The minimum number of unclipped pixels for a reliable estimate of the residuals.
const MIN_SAMPLES: usize = 500;
/// Pixels outside this range may have been clipped, which a linear filter cannot model.
const UNCLIPPED_LEVELS: RangeInclusive<u8> = 6..=249;

/// The resampling algorithms whose outputs are combined linearly into the prediction. Each is paired with the radius,
/// in pixels, of the filter kernel that is fitted to its output.
const BASIS_RESAMPLERS: [(Algorithm, usize); 4] = [
    (Algorithm::Convolution(FilterType::Lanczos3), FILTER_RADIUS),
    (Algorithm::Convolution(FilterType::Bilinear), 1),
    (Algorithm::Convolution(FilterType::CatmullRom), 1),
    (Algorithm::Nearest, 1),
];

/// How well an image is predicted. All values are mean absolute differences of luma, in levels from 0 to 255.
#[derive(Debug, Clone, Copy)]
pub(crate) struct PredictionResiduals {
    /// The difference between the prediction and the target.
    pub(crate) residual: f32,
    /// The difference that remains after compressing the prediction like the target, on the same grid of blocks.
    pub(crate) compressed_residual: f32,
    /// The noise that JPEG compression at the target's quality adds to the prediction, or 0 if no quality is given.
    pub(crate) expected_noise: f32,
}

/// Predicts the center of `target` from `source`. `quality` is the JPEG quality of the target.
///
/// Returns `None` if the target is tiny, or if almost all of its center is clipped.
///
/// # Errors
/// Fails if `source` has fewer bytes than its size requires.
pub(crate) fn predict(
    source: Pixels<'_>,
    target: Pixels<'_>,
    quality: Option<u8>,
) -> Result<Option<PredictionResiduals>, String> {
    let region = Region::center_of(target);
    let pixels: Vec<[u8; 3]> = region
        .positions()
        .map(|(x, y)| rgb(target, region.left + x, region.top + y))
        .collect();
    let sample_indices: Vec<usize> = (0..pixels.len())
        .filter(|index| pixels[*index].iter().all(|level| UNCLIPPED_LEVELS.contains(level)))
        .collect();
    if sample_indices.len() < MIN_SAMPLES {
        return Ok(None);
    }

    // Build the input variables of the regression: one for each resampler and ring. A ring is a set of neighbors that
    // lie symmetrically around a pixel, and therefore share one filter weight.
    let mut features = Vec::new();
    for (algorithm, radius) in BASIS_RESAMPLERS {
        let resized = region.resize_with_margin(source, target, algorithm)?;
        features.extend(rings(radius).iter().map(|ring| region.ring_means(&resized, ring)));
    }
    let target_luma: Vec<f32> = pixels.into_iter().map(luma).collect();
    let predicted = fit(&features, &target_luma, &sample_indices);

    let distance = |left: &[f32], right: &[f32]| {
        let total: f32 = sample_indices
            .iter()
            .map(|&index| (left[index] - right[index]).abs())
            .sum();
        total / sample_indices.len() as f32
    };
    let residual = distance(&predicted, &target_luma);
    let Some(quality) = quality else {
        return Ok(Some(PredictionResiduals {
            residual,
            compressed_residual: residual,
            expected_noise: 0.0,
        }));
    };

    // The prediction may already have the target's block artifacts. Recompressing it on the same grid would then
    // underestimate the noise, so the noise is measured on a shifted grid.
    let on_shifted_grid = region.compress(&predicted, quality, BLOCK_SIDE / 2)?;
    let on_same_grid = region.compress(&predicted, quality, 0)?;
    Ok(Some(PredictionResiduals {
        residual,
        compressed_residual: distance(&on_same_grid, &target_luma),
        expected_noise: distance(&on_shifted_grid, &predicted),
    }))
}

/// A part of the target that begins at a JPEG block, and is at least [`FILTER_RADIUS`] pixels away from all edges.
struct Region {
    left: usize,
    top: usize,
    width: usize,
    height: usize,
}

impl Region {
    fn center_of(image: Pixels<'_>) -> Self {
        // Returns the region's start and length along one axis. Starting at least one block from the edge leaves room
        // for the filter.
        let span = |side: usize| {
            let start = (side.saturating_sub(MAX_REGION_SIDE) / 2 / BLOCK_SIDE).max(1) * BLOCK_SIDE;
            (start, side.saturating_sub(start + FILTER_RADIUS).min(MAX_REGION_SIDE))
        };
        let (left, width) = span(image.width as usize);
        let (top, height) = span(image.height as usize);
        Self {
            left,
            top,
            width,
            height,
        }
    }

    /// Returns the positions `(x, y)` relative to the region, row by row.
    fn positions(&self) -> impl Iterator<Item = (usize, usize)> {
        (0..self.height).flat_map(|y| (0..self.width).map(move |x| (x, y)))
    }

    /// Returns the luma of `source` at the scale of `target`, in the region and [`FILTER_RADIUS`] pixels around it.
    fn resize_with_margin(
        &self,
        source: Pixels<'_>,
        target: Pixels<'_>,
        algorithm: Algorithm,
    ) -> Result<Vec<f32>, String> {
        let source_x = |x: usize| x as f64 * f64::from(source.width) / f64::from(target.width);
        let source_y = |y: usize| y as f64 * f64::from(source.height) / f64::from(target.height);
        let left = source_x(self.left - FILTER_RADIUS);
        let top = source_y(self.top - FILTER_RADIUS);
        // Rounding must not push the box over the edge of the source.
        let crop = CropBox {
            left,
            top,
            width: source_x(self.left + self.width + FILTER_RADIUS) - left - 1e-9,
            height: source_y(self.top + self.height + FILTER_RADIUS) - top - 1e-9,
        };

        let size = (
            (self.width + 2 * FILTER_RADIUS) as u32,
            (self.height + 2 * FILTER_RADIUS) as u32,
        );
        let bytes = Resizer::new().resize(source, crop, size, algorithm)?;
        Ok(bytes.as_chunks::<3>().0.iter().copied().map(luma).collect())
    }

    /// Returns, for each pixel of the region, the mean luma of its neighbors at the offsets in `ring`.
    fn ring_means(&self, padded_luma: &[f32], ring: &[(usize, usize)]) -> Vec<f32> {
        let stride = self.width + 2 * FILTER_RADIUS;
        let weight = 1.0 / ring.len() as f32;

        let mut means = vec![0.0; self.width * self.height];
        for (y, row) in means.chunks_exact_mut(self.width).enumerate() {
            for (offset_x, offset_y) in ring {
                let neighbors = &padded_luma[(y + offset_y) * stride + offset_x..];
                for (mean, level) in row.iter_mut().zip(neighbors) {
                    *mean += weight * level;
                }
            }
        }
        means
    }

    /// Returns the region's `levels` after JPEG compression, on a grid of blocks that is shifted by `shift` pixels.
    fn compress(&self, levels: &[f32], quality: u8, shift: usize) -> Result<Vec<f32>, String> {
        let mut bytes = Vec::new();
        for y in 0..self.height + shift {
            for x in 0..self.width + shift {
                let level = levels[y.saturating_sub(shift) * self.width + x.saturating_sub(shift)];
                bytes.extend([level.round() as u8; 3]);
            }
        }
        let padded = Pixels {
            width: (self.width + shift) as u32,
            height: (self.height + shift) as u32,
            bytes: &bytes,
        };

        let jpeg = encode_jpeg(padded, quality)?;
        let scale_divisor = 1;
        let decoded = decode_jpeg_scaled(&jpeg, scale_divisor).ok_or("the compressed prediction cannot be decoded")?;
        let decoded = Pixels {
            bytes: &decoded.rgb,
            ..padded
        };
        let level_at = |(x, y): (usize, usize)| luma(rgb(decoded, x + shift, y + shift));
        Ok(self.positions().map(level_at).collect())
    }
}

/// Groups the pixels within `radius` into rings that share one weight of a symmetric filter. The first ring is the
/// center.
///
/// The offsets are relative to the top left corner of a window with the radius [`FILTER_RADIUS`].
fn rings(radius: usize) -> Vec<Vec<(usize, usize)>> {
    /// Beyond this distance from the center, filter weights vary little. To fit fewer weights, all pixels on the
    /// outline of a square around the center then form a single ring.
    const DETAILED_RADIUS: usize = 3;

    let mut rings = BTreeMap::<_, Vec<_>>::new();
    for y in FILTER_RADIUS - radius..=FILTER_RADIUS + radius {
        for x in FILTER_RADIUS - radius..=FILTER_RADIUS + radius {
            let max_offset = x.abs_diff(FILTER_RADIUS).max(y.abs_diff(FILTER_RADIUS));
            let min_offset = x.abs_diff(FILTER_RADIUS).min(y.abs_diff(FILTER_RADIUS));
            let key = (max_offset, if max_offset <= DETAILED_RADIUS { min_offset } else { 0 });
            rings.entry(key).or_default().push((x, y));
        }
    }
    rings.into_values().collect()
}

/// Returns the weighted sum of `features` that is closest to `target_luma` at the pixels in `sample_indices`. The
/// weights add up to 1.
fn fit(features: &[Vec<f32>], target_luma: &[f32], sample_indices: &[usize]) -> Vec<f32> {
    // To make the weights add up to 1, start from the first feature, and fit weights only for the differences between
    // each other feature and the first.
    let baseline = &features[0];
    let corrections = &features[1..];
    let count = corrections.len();

    // The augmented matrix of the normal equations. Ridge regularization keeps it nonsingular for a flat image.
    let mut equations = vec![vec![0.0; count + 1]; count];
    for (index, equation) in equations.iter_mut().enumerate() {
        equation[index] = 1.0;
    }
    let mut values = Vec::new();
    for &sample in sample_indices {
        let levels = corrections
            .iter()
            .map(|feature| feature[sample])
            .chain([target_luma[sample]]);
        values.clear();
        values.extend(levels.map(|level| f64::from(level - baseline[sample])));
        for (equation, factor) in equations.iter_mut().zip(&values) {
            add_multiple(equation, &values, *factor);
        }
    }

    let mut predicted = baseline.clone();
    for (feature, weight) in corrections.iter().zip(solve(equations)) {
        for (index, level) in predicted.iter_mut().enumerate() {
            *level += weight as f32 * (feature[index] - baseline[index]);
        }
    }
    predicted
}

/// Solves linear equations by Gauss-Jordan elimination. Their matrix must be positive definite, so that no pivot is 0.
fn solve(mut equations: Vec<Vec<f64>>) -> Vec<f64> {
    let count = equations.len();
    for pivot in 0..count {
        let divisor = equations[pivot][pivot];
        let normalized: Vec<f64> = equations[pivot].iter().map(|value| value / divisor).collect();
        for equation in &mut equations {
            let factor = -equation[pivot];
            add_multiple(equation, &normalized, factor);
        }
        equations[pivot] = normalized;
    }
    equations.iter().map(|equation| equation[count]).collect()
}

fn add_multiple(totals: &mut [f64], values: &[f64], factor: f64) {
    for (total, value) in totals.iter_mut().zip(values) {
        *total += factor * value;
    }
}
