//! Refines and scores a candidate location with Lucas-Kanade image alignment. See Baker and Matthews, "Lucas-Kanade 20
//! years on" (2004).
//!
//! `part` is the image that is searched for inside the image `whole`. Both are resampled onto a coarse grid of cells.

use std::f32::consts::PI;

use super::{Candidate, Grid, overlap_pixel_count};
use crate::affine::Affine;
use crate::least_squares::LeastSquares;
use crate::plane::Plane;
use crate::thumbnail::Thumbnail;

/// The maximum number of Gauss-Newton iterations on one grid.
const MAX_ITERATIONS: usize = 4;
/// The alignment has converged when an update moves no point by this many cells.
const CONVERGENCE_THRESHOLD: f32 = 0.15;
/// The alignment has diverged when an update moves a point by more than this many cells.
const DIVERGENCE_THRESHOLD: f32 = 8.0;
/// The minimum area of a candidate, in pixels. A smaller patch matches too many things by chance.
const MIN_PIXELS: f32 = 300.0;
/// Both images are blurred with this sigma, in cells, to hide differences in resampling and compression.
const BLUR_SIGMA: f32 = 0.7;
/// Gradient magnitudes saturate at about this many gray levels per cell, so that the outline of an object on a white
/// background cannot outweigh its interior.
const GRADIENT_SATURATION: f32 = 6.0;
/// The number of directions in which the gradient correlation is evaluated.
const DIRECTION_COUNT: u8 = 32;
/// The fraction of the total gradient energy that counts as noise in every direction. A single slanted edge has a
/// little energy along its length because of aliasing, which must not be mistaken for matching detail.
const NOISE_FRACTION: f32 = 0.008;

/// Refines `transform` on a grid of approximately `grid_cells` cells, and scores the result.
/// Returns `None` if the candidate is too small or the alignment diverges.
pub(super) fn refine_candidate(
    part: &Thumbnail,
    whole: &Thumbnail,
    mut transform: Affine,
    grid_cells: f32,
) -> Option<Candidate> {
    let pixel_count = overlap_pixel_count(part, transform);
    if pixel_count < MIN_PIXELS {
        return None;
    }

    let grid = Grid::new(part.size(), grid_cells.min(pixel_count));
    let template = part.pyramid().resample(grid.to_part, grid.size).blurred(BLUR_SIGMA);
    let warp_whole = |transform| {
        let grid_to_whole = grid.to_part.then(transform);
        whole.pyramid().resample(grid_to_whole, grid.size).blurred(BLUR_SIGMA)
    };

    for _ in 0..MAX_ITERATIONS {
        let update = gauss_newton_update(&template, &warp_whole(transform));
        let displacement = update.max_displacement(template.size());
        if displacement > DIVERGENCE_THRESHOLD {
            return None;
        }
        // The update is in grid coordinates, so convert it to pixels of the part before composing the transforms.
        transform = grid.to_part.inverse().then(update).then(grid.to_part).then(transform);
        if displacement < CONVERGENCE_THRESHOLD {
            break;
        }
    }

    Some(Candidate {
        transform,
        score: min_gradient_correlation(&template, &warp_whole(transform)),
    })
}

/// Returns the similarity transform, in grid coordinates, that best maps `template` onto `warped` to first order.
/// Differences in brightness and contrast do not affect it.
fn gauss_newton_update(template: &Plane, warped: &Plane) -> Affine {
    let center = template.size().map(|side| side / 2.0);
    let template_mean = template.mean();

    // The six unknowns are the translation in x and y, the change of scale, the rotation, the change of contrast and
    // the change of brightness. Each has a ridge penalty of 1.
    let mut system = LeastSquares::new([1.0; 6]);
    for y in 1..template.height - 1 {
        for x in 1..template.width - 1 {
            let template_gradient = template.gradient(x, y);
            let warped_gradient = warped.gradient(x, y);
            let gx = (template_gradient[0] + warped_gradient[0]) / 2.0;
            let gy = (template_gradient[1] + warped_gradient[1]) / 2.0;
            let u = x as f32 + 0.5 - center[0];
            let v = y as f32 + 0.5 - center[1];

            let level = template.at(x, y);
            let jacobian = [gx, gy, gx * u + gy * v, gy * u - gx * v, level - template_mean, 1.0];
            let weight = 1.0;
            system.add_equation(jacobian, level - warped.at(x, y), weight);
        }
    }

    let [dx, dy, scale_change, rotation, ..] = system.solve();
    let scale = 1.0 + scale_change;
    let from_centered = Affine([scale, rotation, -rotation, scale, center[0] + dx, center[1] + dy]);
    Affine::translation(center.map(|coordinate| -coordinate)).then(from_centered)
}

/// Returns the correlation of the two images' directional derivatives, in the direction where it is lowest.
/// A smooth ramp or a single edge has no detail in one direction, and therefore scores about 0.
fn min_gradient_correlation(template: &Plane, warped: &Plane) -> f32 {
    // For a direction (cos, sin), `products` gives the sum of the products of both images' derivatives, and `energies`
    // the sum of their squares. Both are quadratic forms, stored as the coefficients of cos², cos sin and sin². One
    // pass over the pixels is therefore enough for all directions.
    let mut products = [0.0; 3];
    let mut energies = [0.0; 3];
    for y in 1..template.height - 1 {
        for x in 1..template.width - 1 {
            let [tx, ty] = saturated_gradient(template, x, y);
            let [wx, wy] = saturated_gradient(warped, x, y);
            products = [
                products[0] + tx * wx,
                products[1] + tx * wy + ty * wx,
                products[2] + ty * wy,
            ];
            energies = [
                energies[0] + tx * tx + wx * wx,
                energies[1] + 2.0 * (tx * ty + wx * wy),
                energies[2] + ty * ty + wy * wy,
            ];
        }
    }

    let noise = NOISE_FRACTION * (energies[0] + energies[2]);
    let correlation = |direction: u8| {
        let angle = PI * f32::from(direction) / f32::from(DIRECTION_COUNT);
        let (sin, cos) = angle.sin_cos();
        let evaluate = |[xx, xy, yy]: [f32; 3]| xx * cos * cos + xy * cos * sin + yy * sin * sin;
        // Adding 1 avoids a division by zero for flat images.
        2.0 * evaluate(products) / (evaluate(energies) + noise + 1.0)
    };
    (0..DIRECTION_COUNT).map(correlation).fold(1.0, f32::min)
}

/// Returns the gradient at a pixel, scaled so that its length approaches 1 for strong edges.
#[inline]
fn saturated_gradient(plane: &Plane, x: usize, y: usize) -> [f32; 2] {
    let [gx, gy] = plane.gradient(x, y);
    let length = (gx * gx + gy * gy + GRADIENT_SATURATION * GRADIENT_SATURATION).sqrt();
    [gx / length, gy / length]
}
