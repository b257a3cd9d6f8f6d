//! Estimates a similarity transform (rotation, uniform scale and translation) from feature matches with outliers.
//!
//! The method is RANSAC (Fischler and Bolles, 1981). Instead of sampling at random, it tries the most distinctive
//! matches first, as in Chum and Matas, "Matching with PROSAC" (2005). That also makes it deterministic.

use std::ops::RangeInclusive;

use super::matching::{Match, complex_divide};
use crate::affine::{Affine, Point, distance};
use crate::least_squares::LeastSquares;

/// Each hypothesis is computed from two matches: a seed and a partner. This many of the best matches serve as seeds.
const MAX_SEED_MATCHES: usize = 40;
/// The maximum number of partners that yield a hypothesis for one seed.
const MAX_HYPOTHESES_PER_SEED: usize = 3;
/// The minimum distance between the two matches of a hypothesis, in pixels. Closer ones give an unreliable angle.
const MIN_PAIR_DISTANCE: f32 = 8.0;
/// The maximum reprojection error of an inlier, in pixels of the lower-resolution image.
const MAX_REPROJECTION_ERROR: f32 = 2.5;
/// The maximum relative difference between an inlier's rotation and scale and those of the transform. It corresponds to
/// about 20 degrees, or a third in scale.
const MAX_ROTATION_SCALE_ERROR: f32 = 0.35;
/// The accepted scale factors. Outside this range, too few pixels of a thumbnail remain for a comparison.
const SCALE_RANGE: RangeInclusive<f32> = 0.125..=8.0;

/// An estimated transform, and the number of matches that are consistent with it.
#[derive(Debug, Clone, Copy)]
pub(crate) struct TransformEstimate {
    pub(crate) transform: Affine,
    pub(crate) inlier_count: usize,
}

/// Returns the similarity transform with the most inliers, or `None` if there is no plausible one.
/// `matches` must be sorted with the most distinctive match first.
pub(super) fn estimate_similarity(matches: &[Match]) -> Option<TransformEstimate> {
    let evaluate = |transform| TransformEstimate {
        transform,
        inlier_count: inliers(matches, transform).count(),
    };

    let seeds = matches.iter().enumerate().take(MAX_SEED_MATCHES);
    let hypotheses = seeds.flat_map(|(index, seed)| {
        matches[index + 1..]
            .iter()
            .filter_map(move |partner| hypothesis_from_pair(seed, partner))
            .take(MAX_HYPOTHESES_PER_SEED)
    });
    let best = hypotheses.map(evaluate).max_by_key(|estimate| estimate.inlier_count)?;

    // The first fit can change the set of inliers, so it is repeated once.
    let refined = fit_to_inliers(matches, best.transform);
    let refined = fit_to_inliers(matches, refined);
    SCALE_RANGE.contains(&refined.scale()).then(|| evaluate(refined))
}

/// Returns the transform that multiplies a point by the complex number `a + bi`, and then translates it by `[x, y]`.
fn similarity_transform([a, b]: Point, [x, y]: Point) -> Affine {
    Affine([a, b, -b, a, x, y])
}

/// Returns the transform that two matches determine, or `None` if they are too close together or if it contradicts the
/// orientations and scales of their keypoints.
fn hypothesis_from_pair(seed: &Match, partner: &Match) -> Option<Affine> {
    let subtract = |p: Point, q: Point| [p[0] - q[0], p[1] - q[1]];
    let rotation_scale = complex_divide(
        subtract(partner.target, seed.target),
        subtract(partner.source, seed.source),
    );
    let rotated_source = similarity_transform(rotation_scale, [0.0; 2]).apply(seed.source);
    let transform = similarity_transform(rotation_scale, subtract(seed.target, rotated_source));

    let is_valid = is_inlier(seed, transform)
        && is_inlier(partner, transform)
        && distance(seed.source, partner.source) > MIN_PAIR_DISTANCE;
    is_valid.then_some(transform)
}

/// Whether a match agrees with `transform`, both in rotation and scale and in position. For a similarity transform,
/// `x_step` is its rotation and scale as a complex number.
fn is_inlier(candidate: &Match, transform: Affine) -> bool {
    let scale = transform.scale();
    distance(candidate.rotation_scale, transform.x_step()) < MAX_ROTATION_SCALE_ERROR * scale
        && distance(transform.apply(candidate.source), candidate.target) < MAX_REPROJECTION_ERROR * scale.max(1.0)
}

fn inliers(matches: &[Match], transform: Affine) -> impl Iterator<Item = &Match> {
    matches.iter().filter(move |candidate| is_inlier(candidate, transform))
}

/// Returns the least-squares fit of a similarity transform to the inliers of `transform`.
fn fit_to_inliers(matches: &[Match], transform: Affine) -> Affine {
    // The unknowns are the four parameters of `similarity_transform`. A tiny L2 penalty makes the solution unique.
    const RIDGE_PENALTY: f32 = 1e-6;
    let mut system = LeastSquares::new([RIDGE_PENALTY; 4]);
    for inlier in inliers(matches, transform) {
        let [x, y] = inlier.source;
        // Add one equation for each coordinate of the target. The last argument is the equation's weight.
        system.add_equation([x, -y, 1.0, 0.0], inlier.target[0], 1.0);
        system.add_equation([y, x, 0.0, 1.0], inlier.target[1], 1.0);
    }

    let [a, b, x, y] = system.solve();
    similarity_transform([a, b], [x, y])
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn recovers_the_transform_when_three_quarters_of_the_matches_are_outliers() {
        let expected = similarity_transform([0.6, 0.3], [20.0, -5.0]);
        let make_match = |i: usize| {
            let source = [(i * 37 % 200) as f32, (i * 91 % 170) as f32];
            let target = if i % 4 == 3 {
                expected.apply(source)
            } else {
                [(i * i * 13 % 211) as f32, (i * i * 7 % 190) as f32]
            };
            Match {
                source,
                target,
                rotation_scale: [0.6, 0.3],
            }
        };
        let matches: Vec<Match> = (0..40).map(make_match).collect();

        let estimate = estimate_similarity(&matches).unwrap();

        assert_eq!(estimate.inlier_count, 10);
        let error = estimate.transform.then(expected.inverse());
        assert!(error.max_displacement([200.0, 170.0]) < 0.1);
    }
}
