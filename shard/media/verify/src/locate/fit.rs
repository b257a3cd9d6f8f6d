//! Moves a place to where it fits best, after Baker and Matthews, "Lucas-Kanade 20 years on" (2004).

use std::f32::consts::PI;

use super::{Grid, Place, shared_pixels};
use crate::affine::Affine;
use crate::least_squares::LeastSquares;
use crate::picture::Picture;
use crate::plane::Plane;

/// Steps on one grid at most.
const STEPS: usize = 4;
/// A step of less than so many cells is the last.
const SETTLED: f32 = 0.15;
/// A step of more than so many cells has lost its way.
const ASTRAY: f32 = 8.0;
/// Fewer pixels than these look like too many things.
const FEWEST_PIXELS: f32 = 300.0;
/// A blur of so many cells hides that the two pictures were sampled and compressed differently.
const BLUR: f32 = 0.7;
/// Gradients of more levels a cell all count about the same, so an outline on white cannot outvote what is inside it.
const STRONG: f32 = 6.0;
/// So many directions are tried.
const DIRECTIONS: u8 = 32;
/// This share of all gradients counts as noise in each direction; the steps of a slanted edge stay below it.
const NOISE: f32 = 0.008;

/// The place near `map` that fits best on a grid of about so many cells; `None` if there is none.
pub(super) fn fitted(part: &Picture, whole: &Picture, mut map: Affine, cells: f32) -> Option<Place> {
    let pixels = shared_pixels(part, map);
    if pixels < FEWEST_PIXELS {
        return None;
    }
    let grid = Grid::new(part.size(), cells.min(pixels));
    let ours = part.pyramid().view(grid.map, grid.size).blurred(BLUR);
    let view = |map| whole.pyramid().view(grid.map.then(map), grid.size).blurred(BLUR);
    for _ in 0..STEPS {
        let step = step(&ours, &view(map));
        let distance = step.largest_move(ours.size());
        if distance > ASTRAY {
            return None;
        }
        map = grid.map.inverse().then(step).then(grid.map).then(map);
        if distance < SETTLED {
            break;
        }
    }
    Some(Place {
        map,
        score: agreement(&ours, &view(map)),
    })
}

/// The cells that have a gradient.
fn inner(plane: &Plane) -> impl Iterator<Item = (usize, usize)> {
    (1..plane.height - 1).flat_map(|y| (1..plane.width - 1).map(move |x| (x, y)))
}

/// The shift, growth and turn that take our cells to theirs, whatever the brightness and contrast.
fn step(ours: &Plane, theirs: &Plane) -> Affine {
    let (centre, mean, mut fit) = (
        ours.size().map(|side| side / 2.0),
        ours.mean(),
        LeastSquares::new([1.0; 6]),
    );
    inner(ours).for_each(|(x, y)| {
        let ([a, b], [c, d]) = (ours.gradient(x, y), theirs.gradient(x, y));
        let (across, down) = ((a + c) / 2.0, (b + d) / 2.0);
        let (u, v) = (x as f32 + 0.5 - centre[0], y as f32 + 0.5 - centre[1]);
        // The last two unknowns take up contrast and brightness.
        let factors = [
            across,
            down,
            across * u + down * v,
            down * u - across * v,
            ours.at(x, y) - mean,
            1.0,
        ];
        fit.add(factors, ours.at(x, y) - theirs.at(x, y), 1.0);
    });
    let [x, y, growth, turn, ..] = fit.solve();
    let about_centre = Affine([1.0 + growth, turn, -turn, 1.0 + growth, centre[0] + x, centre[1] + y]);
    Affine::shift(centre.map(|at| -at)).then(about_centre)
}

/// The correlation of the gradients in the worst direction, so that a ramp or a single edge scores nothing.
fn agreement(ours: &Plane, theirs: &Plane) -> f32 {
    let (mut shared, mut all) = ([0.0; 3], [0.0; 3]);
    inner(ours).for_each(|(x, y)| {
        let [[a, b], [c, d]] = [ours, theirs].map(|plane| {
            let [across, down] = plane.gradient(x, y);
            let length = (across * across + down * down + STRONG * STRONG).sqrt();
            [across / length, down / length]
        });
        shared = [shared[0] + a * c, shared[1] + a * d + b * c, shared[2] + b * d];
        all = [
            all[0] + a * a + c * c,
            all[1] + 2.0 * (a * b + c * d),
            all[2] + b * b + d * d,
        ];
    });
    let correlation = |direction: u8| {
        let (sin, cos) = (PI * f32::from(direction) / f32::from(DIRECTIONS)).sin_cos();
        let along = |[xx, xy, yy]: [f32; 3]| xx * cos * cos + xy * cos * sin + yy * sin * sin;
        2.0 * along(shared) / (along(all) + NOISE * (all[0] + all[2]) + 1.0)
    };
    (0..DIRECTIONS).map(correlation).fold(1.0, f32::min)
}
