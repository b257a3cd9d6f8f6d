//! The cheap test: do the miniatures look alike in one of the eight orientations?

use crate::affine::Affine;
use crate::picture::Picture;

/// The side of a miniature.
pub(crate) const MINIATURE: usize = 16;
/// The correlation from which the pixels are worth a look. Copies with a large caption fall below, and are left to the
/// features.
const ALIKE: f32 = 0.9;
/// The same for pictures of different shapes, where only a squashed copy can be found this way.
const ALIKE_IF_SQUASHED: f32 = 0.985;
/// Shapes are equal if their ratios differ by no more than rounding makes them.
const SAME_SHAPE: f32 = 0.03;
/// What another orientation must be better by: a symmetric picture is not called mirrored for its noise.
const CLEARLY_BETTER: f32 = 1e-4;
/// A map that moves less than this, in pixels, is the identity, which needs no resampling.
const ROUNDING: f32 = 0.01;

/// The map that lays frame on frame, if the pictures look alike that way.
pub(crate) fn glance(first: &Picture, second: &Picture) -> Option<Affine> {
    let (ours, theirs) = (normalised(first), normalised(second));
    let mut best: Option<(f32, Affine)> = None;
    for orientation in orientations() {
        let mut map = Affine::scaling(first.size())
            .inverse()
            .then(orientation)
            .then(Affine::scaling(second.size()));
        if map.largest_move(first.size()) < ROUNDING {
            map = Affine::IDENTITY;
        }
        let side = MINIATURE as f32;
        let there = |at: usize| {
            let [x, y] = orientation.apply([at % MINIATURE, at / MINIATURE].map(|i| (i as f32 + 0.5) / side));
            theirs[(y * side) as usize * MINIATURE + (x * side) as usize]
        };
        let correlation: f32 = ours.iter().enumerate().map(|(at, value)| value * there(at)).sum();
        let needed = if map.distortion() < SAME_SHAPE {
            ALIKE
        } else {
            ALIKE_IF_SQUASHED
        };
        if correlation > needed && best.is_none_or(|(best, _)| correlation > best + CLEARLY_BETTER) {
            best = Some((correlation, map));
        }
    }
    best.map(|(_, map)| map)
}

/// The miniature with mean 0 and length 1.
fn normalised(picture: &Picture) -> Vec<f32> {
    let mean = picture.miniature.mean();
    let length = picture
        .miniature
        .values
        .iter()
        .map(|value| (value - mean).powi(2))
        .sum::<f32>()
        .sqrt();
    picture
        .miniature
        .values
        .iter()
        .map(|value| (value - mean) / length.max(f32::EPSILON))
        .collect()
}

/// The maps of the unit square onto itself, the identity first.
fn orientations() -> impl Iterator<Item = Affine> {
    let flips = [[1.0, 1.0], [-1.0, 1.0], [1.0, -1.0], [-1.0, -1.0]];
    [Affine::IDENTITY, Affine([0.0, 1.0, 1.0, 0.0, 0.0, 0.0])]
        .into_iter()
        .flat_map(move |swap| flips.map(|[x, y]| swap.then(Affine([x, 0.0, 0.0, y, (1.0 - x) / 2.0, (1.0 - y) / 2.0]))))
}
