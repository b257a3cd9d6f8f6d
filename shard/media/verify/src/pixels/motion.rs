//! Estimates the optical flow between two aligned images, per block. See Lucas and Kanade, "An iterative image
//! registration technique with an application to stereo vision" (1981).
//!
//! The affine part of the flow is alignment error, and is used to correct the transform. Any other flow is caused by
//! parallax or a moving object, and shows that the images are different shots.
//!
//! A *block* is a small square of the area in which the images overlap. Its *residual* is the difference between the
//! two images' gray levels, after their brightness and contrast have been equalized.

use super::blocks::{Block, textured_count};
use crate::affine::{Affine, Point, dot};
use crate::least_squares::LeastSquares;

/// The number of iterations of reweighted least squares, which reduce the influence of outlier blocks.
const REWEIGHTING_ITERATIONS: usize = 3;
/// The mean squared residual that even a perfectly matching block is assumed to have, in squared gray levels.
const RESIDUAL_FLOOR: f32 = 2.0;
/// The ridge penalty, which keeps the correction at 0 in directions that the blocks do not constrain.
const RIDGE: f32 = 0.5;
/// The lower bound on the eigenvalues of a structure tensor, which avoids a division by 0 in flat blocks.
const MIN_EIGENVALUE: f32 = 0.01;
/// The flow, in pixels, above which a block of a sharp image has moved.
const MOTION_THRESHOLD: f32 = 0.3;
/// A block has only moved if the flow explains more than this fraction of its residual. This rules out blocks that
/// merely differ by noise.
const MIN_EXPLAINED_FRACTION: f32 = 0.45;

/// A block's flow along one eigenvector of its structure tensor.
struct FlowComponent {
    /// The eigenvector, with unit length.
    direction: Point,
    /// The gradient energy along `direction`. The higher it is, the more reliable the displacement.
    eigenvalue: f32,
    /// The displacement along `direction`, in pixels.
    displacement: f32,
}

/// Solves a block's Lucas-Kanade equations in the eigenbasis of its structure tensor, where they are independent.
fn flow_components(block: &Block) -> [FlowComponent; 2] {
    let [xx, xy, yy] = block.structure_tensor;
    let mean_eigenvalue = (xx + yy) / 2.0;
    let half_gap = (((xx - yy) / 2.0).powi(2) + xy * xy).sqrt();

    // The half-angle formulas give the direction of the first eigenvector.
    let cos_double_angle = ((xx - yy) / 2.0 / half_gap.max(f32::EPSILON)).clamp(-1.0, 1.0);
    let cos = ((1.0 + cos_double_angle) / 2.0).sqrt();
    let sin = ((1.0 - cos_double_angle) / 2.0).sqrt().copysign(xy);

    let component = |direction: Point, eigenvalue: f32| {
        let eigenvalue = eigenvalue.max(MIN_EIGENVALUE);
        FlowComponent {
            direction,
            eigenvalue,
            displacement: dot(direction, block.gradient_times_residual) / eigenvalue,
        }
    };
    [
        component([cos, sin], mean_eigenvalue + half_gap),
        component([-sin, cos], mean_eigenvalue - half_gap),
    ]
}

/// Fits an affine transform to the flow of all blocks. `width` and `height` are the size of the images' overlap. The
/// result maps each pixel of the overlap to the corrected position at which to sample the higher-resolution image.
pub(super) fn estimate_correction(blocks: &[Block], [width, height]: Point) -> Affine {
    // The parameters describe the flow as an affine function of the position, normalized to the range -0.5 to 0.5.
    let mut parameters = [0.0; 6];
    for iteration in 0..REWEIGHTING_ITERATIONS {
        let mut system = LeastSquares::new([RIDGE; 6]);
        for block in blocks.iter().filter(|block| block.correlation() > 0.0) {
            let x = block.center()[0] / width - 0.5;
            let y = block.center()[1] / height - 0.5;
            for flow in flow_components(block) {
                let [u, v] = flow.direction;
                let coefficients = [u * x, v * x, u * y, v * y, u, v];
                let mut weight =
                    block.correlation().powi(2) * flow.eigenvalue / (block.mean_squared_residual + RESIDUAL_FLOOR);
                if iteration > 0 {
                    // Apply the Cauchy weight function to the error of the previous fit.
                    let predicted: f32 = coefficients.iter().zip(parameters).map(|(c, p)| c * p).sum();
                    weight /= 1.0 + ((flow.displacement - predicted) / MOTION_THRESHOLD).powi(2);
                }
                system.add_equation(coefficients, flow.displacement, weight);
            }
        }
        parameters = system.solve();
    }

    // The fitted flow at the normalized position (x, y) is (a x + c y + e, b x + d y + f). Convert it to pixel
    // coordinates, and add the identity, so that the result gives positions instead of displacements.
    let [a, b, c, d, e, f] = parameters;
    Affine([
        1.0 + a / width,
        b / width,
        c / height,
        1.0 + d / height,
        e - (a + c) / 2.0,
        f - (b + d) / 2.0,
    ])
}

/// Returns the fraction of the textured blocks that have moved. `blur_sigma` is the blur, in pixels, that was applied
/// to equalize the images. It makes the flow less accurate, and therefore raises the threshold.
pub(super) fn moved_fraction(blocks: &[Block], blur_sigma: f32) -> f32 {
    let threshold = MOTION_THRESHOLD * (1.0 + blur_sigma / 2.0);
    let has_moved = |block: &&Block| {
        // A shift by d pixels causes a squared residual of about d² times the gradient energy. The measured flow and
        // the threshold are both converted to such residuals, and then compared.
        let explained_residual: f32 = flow_components(block)
            .iter()
            .map(|flow| flow.eigenvalue * flow.displacement * flow.displacement)
            .sum();
        let [xx, _, yy] = block.structure_tensor;
        let residual_at_threshold = threshold.powi(2) * (xx + yy);
        let min_explained = MIN_EXPLAINED_FRACTION * (block.mean_squared_residual + RESIDUAL_FLOOR);
        explained_residual > residual_at_threshold.max(min_explained)
    };

    // Each block counts with a weight from 0 (flat) to 1 (textured).
    let moved_count: f32 = blocks.iter().filter(has_moved).map(Block::texture).sum();
    moved_count / textured_count(blocks).max(1.0)
}
