//! Aligns two uncropped copies of an image by the normalized cross-correlation (NCC) of their previews, which are
//! grayscale versions of 16 x 16 pixels.
//!
//! All eight combinations of flips and 90-degree rotations are tried. This is much cheaper than matching features.

use crate::affine::Affine;
use crate::thumbnail::{PREVIEW_SIDE, Thumbnail};

/// The minimum NCC for accepting an alignment, which the caller then checks pixel by pixel. A copy with a large added
/// caption has a lower NCC, and is aligned by matching SIFT features instead.
const MIN_NCC: f32 = 0.9;
/// The stricter NCC threshold for images with different aspect ratios, which only match if one was stretched.
const MIN_NCC_IF_STRETCHED: f32 = 0.985;
/// The relative difference between aspect ratios that rounding the image size can cause.
const ASPECT_RATIO_TOLERANCE: f32 = 0.03;
/// The margin by which an orientation must beat an earlier one, so that noise cannot make a symmetric image appear
/// mirrored.
const MIN_NCC_IMPROVEMENT: f32 = 1e-4;
/// A transform that moves no point by this many pixels is replaced by the identity, which needs no resampling.
const IDENTITY_TOLERANCE: f32 = 0.01;

/// Returns the transform that maps all of `first` onto all of `second` in the best orientation, or `None` if the
/// previews do not correlate well in any orientation.
pub(crate) fn align_globally(first: &Thumbnail, second: &Thumbnail) -> Option<Affine> {
    let first_preview = normalized_preview(first);
    let second_preview = normalized_preview(second);

    let mut best: Option<(f32, Affine)> = None;
    for orientation in orientations() {
        let mut transform = Affine::scaling(first.size())
            .inverse()
            .then(orientation)
            .then(Affine::scaling(second.size()));
        if transform.max_displacement(first.size()) < IDENTITY_TOLERANCE {
            transform = Affine::IDENTITY;
        }

        let ncc = correlate(&first_preview, &second_preview, orientation);
        let min_ncc = if transform.anisotropy() < ASPECT_RATIO_TOLERANCE {
            MIN_NCC
        } else {
            MIN_NCC_IF_STRETCHED
        };
        if ncc > min_ncc && best.is_none_or(|(best_ncc, _)| ncc > best_ncc + MIN_NCC_IMPROVEMENT) {
            best = Some((ncc, transform));
        }
    }
    best.map(|(_, transform)| transform)
}

/// Returns the NCC of two normalized previews, where `orientation` maps the first onto the second.
fn correlate(first: &[f32], second: &[f32], orientation: Affine) -> f32 {
    let side = PREVIEW_SIDE as f32;
    let index_in_second = |index: usize| {
        let pixel = [index % PREVIEW_SIDE, index / PREVIEW_SIDE];
        let [x, y] = orientation.apply(pixel.map(|coordinate| (coordinate as f32 + 0.5) / side));
        (y * side) as usize * PREVIEW_SIDE + (x * side) as usize
    };
    first
        .iter()
        .enumerate()
        .map(|(index, value)| value * second[index_in_second(index)])
        .sum()
}

/// Returns the pixels of the preview, normalized to zero mean and unit length.
fn normalized_preview(image: &Thumbnail) -> Vec<f32> {
    let values = &image.preview.values;
    let mean = image.preview.mean();
    let sum_of_squares: f32 = values.iter().map(|value| (value - mean).powi(2)).sum();
    let length = sum_of_squares.sqrt().max(f32::EPSILON);
    values.iter().map(|value| (value - mean) / length).collect()
}

/// Returns the eight symmetries of the unit square, starting with the identity.
fn orientations() -> impl Iterator<Item = Affine> {
    let transpose = Affine([0.0, 1.0, 1.0, 0.0, 0.0, 0.0]);
    // Each pair holds the signs of the x and y axes. A negated axis is shifted by 1, back into the unit square.
    let flips = [[1.0, 1.0], [-1.0, 1.0], [1.0, -1.0], [-1.0, -1.0]]
        .map(|[x, y]| Affine([x, 0.0, 0.0, y, (1.0 - x) / 2.0, (1.0 - y) / 2.0]));
    [Affine::IDENTITY, transpose]
        .into_iter()
        .flat_map(move |base| flips.map(|flip| base.then(flip)))
}
