//! The turn, scale and shift on which most matches agree: RANSAC (Fischler and Bolles 1981), but with the clearest
//! matches in their order instead of random ones (Chum and Matas, "Matching with PROSAC", 2005).

use std::ops::RangeInclusive;

use super::matching::{Match, divide};
use crate::affine::{Affine, Point, distance};
use crate::least_squares::LeastSquares;

/// So many of the clearest matches are tried, each with so many partners.
const TRIES: (usize, usize) = (40, 3);
/// Two matches nearer than this, in pixels, give no usable angle.
const SHORTEST_BASE: f32 = 8.0;
/// How far, in pixels of the coarser picture, a match may lie from where a map puts it.
const TOLERANCE: f32 = 2.5;
/// How far a match's own turn and scale may be from a map's: about 20 degrees, or a third in size.
const TURN_TOLERANCE: f32 = 0.35;
/// Beyond these scales, too few pixels are left of a thumbnail to judge by.
const SCALES: RangeInclusive<f32> = 0.125..=8.0;

/// A map, and how many matches agree with it.
#[derive(Debug, Clone, Copy)]
pub(crate) struct Fit {
    pub(crate) map: Affine,
    pub(crate) matches: usize,
}

pub(super) fn fit(matches: &[Match]) -> Option<Fit> {
    let count = |map| Fit {
        map,
        matches: matches.iter().filter(|one| agrees(one, map)).count(),
    };
    let guesses = matches.iter().enumerate().take(TRIES.0).flat_map(|(i, one)| {
        matches[i + 1..]
            .iter()
            .filter_map(move |other| through(one, other))
            .take(TRIES.1)
    });
    let best = guesses.map(count).max_by_key(|fit| fit.matches)?;
    let better = count(refit(matches, refit(matches, best.map)));
    SCALES.contains(&better.map.scale()).then_some(better)
}

fn similarity([a, b]: Point, [x, y]: Point) -> Affine {
    Affine([a, b, -b, a, x, y])
}

/// The map through two matches, if their own turns agree with it.
fn through(one: &Match, other: &Match) -> Option<Affine> {
    let step = |from: Point, to: Point| [to[0] - from[0], to[1] - from[1]];
    let turn = divide(step(one.to, other.to), step(one.from, other.from));
    let map = similarity(turn, step(similarity(turn, [0.0; 2]).apply(one.from), one.to));
    (agrees(one, map) && agrees(other, map) && distance(one.from, other.from) > SHORTEST_BASE).then_some(map)
}

fn agrees(one: &Match, map: Affine) -> bool {
    let scale = map.scale();
    distance(one.turn, [map.0[0], map.0[1]]) < TURN_TOLERANCE * scale
        && distance(map.apply(one.from), one.to) < TOLERANCE * scale.max(1.0)
}

/// The map that is nearest to all the matches that agree with `map`.
fn refit(matches: &[Match], map: Affine) -> Affine {
    let mut fit = LeastSquares::new([1e-6; 4]);
    for Match { from: [x, y], to, .. } in matches.iter().filter(|one| agrees(one, map)) {
        fit.add([*x, -y, 1.0, 0.0], to[0], 1.0);
        fit.add([*y, *x, 0.0, 1.0], to[1], 1.0);
    }
    let [a, b, x, y] = fit.solve();
    similarity([a, b], [x, y])
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_quarter_of_true_matches_is_enough() {
        let truth = similarity([0.6, 0.3], [20.0, -5.0]);
        let one = |i: usize| {
            let from = [(i * 37 % 200) as f32, (i * 91 % 170) as f32];
            let to = if i % 4 == 3 {
                truth.apply(from)
            } else {
                [(i * i * 13 % 211) as f32, (i * i * 7 % 190) as f32]
            };
            Match {
                from,
                to,
                turn: [0.6, 0.3],
            }
        };
        let found = fit(&(0..40).map(one).collect::<Vec<_>>()).unwrap();
        assert_eq!(found.matches, 10);
        assert!(found.map.then(truth.inverse()).largest_move([200.0, 170.0]) < 0.1);
    }
}
