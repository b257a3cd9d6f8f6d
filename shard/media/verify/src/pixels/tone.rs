//! Undoes a change of brightness, contrast or gamma: one smooth curve for the whole picture. It is fitted with
//! reweighted least squares (Holland and Welsch 1977), so that a caption does not bend it.

use std::ops::RangeInclusive;

use super::Overlap;
use super::blocks::{Block, SIDE};
use crate::least_squares::{LeastSquares, median, quantile};

/// Rounds of reweighting.
const ROUNDS: usize = 5;
/// Levels outside these may have been clipped, and say nothing about the curve.
const UNCLIPPED: RangeInclusive<f32> = 4.0..=250.0;
/// Draws the curve's terms to 0, the bent ones more, where few levels are known.
const STIFFNESS: [f32; 4] = [0.001, 0.001, 0.01, 0.02];
/// A curve is only believed if it leaves no more than this share of the difference.
const MOST_LEFT: f32 = 0.7;
/// The mean change in levels from which people see it.
const VISIBLE: f32 = 3.0;
/// What a filter does to the contrast; beyond, it is more likely a black and a white model of one thing.
const CONTRASTS: RangeInclusive<f32> = 0.4..=2.5;

/// Highlights are burnt out if so many places are above this level, and the other picture's levels there are so far apart.
const BURNT: (usize, f32, f32) = (8, 244.0, 16.0);

#[derive(Debug, Default)]
pub(super) struct Tone {
    /// The mean change in levels; 0 if people would not see it.
    pub(super) change: f32,
    /// How much lighter or darker the blocks are that are not clipped, on average. Blur does not change this.
    pub(super) shade: f32,
    pub(super) is_extreme: bool,
    /// The index of the picture whose highlights are burnt out where the other still has shades.
    pub(super) burnt: Option<usize>,
}

/// The terms of a cubic, which is added to a level.
#[derive(Clone, Copy)]
struct Curve([f32; 4]);

impl Curve {
    fn powers(level: f32) -> [f32; 4] {
        let x = level / 128.0 - 1.0;
        [1.0, x, x * x, x * x * x]
    }

    fn apply(self, level: f32) -> f32 {
        let ([a, b, c, d], x) = (self.0, level / 128.0 - 1.0);
        (level + a + x * (b + x * (c + x * d))).clamp(0.0, 255.0)
    }
}

/// Brings one picture to the tones of the other.
pub(super) fn equalise(overlap: &mut Overlap, blocks: &[Block]) -> Tone {
    let levels = |[x, y]: [usize; 2]| {
        overlap
            .planes
            .each_ref()
            .map(|plane| plane.at(x + SIDE / 2, y + SIDE / 2))
    };
    let mut pairs: Vec<[f32; 2]> = blocks
        .iter()
        .flat_map(|block| [block.means, levels(block.corner)])
        .collect();
    // What was clipped cannot be brought back, so the other picture is clipped too.
    let clipped = |side: usize| pairs.iter().filter(|pair| !UNCLIPPED.contains(&pair[side])).count();
    let changed = usize::from(clipped(1) < clipped(0));
    let burnt = (0..2).find(|side| is_burnt(&pairs, *side));
    pairs.iter_mut().for_each(|pair| pair.swap(0, changed));
    pairs.retain(|pair| pair.iter().any(|level| UNCLIPPED.contains(level)));
    let curve = fit(&pairs);
    let left = |curve: Curve| median(pairs.iter().map(|[from, to]| (curve.apply(*from) - to).abs()));
    if left(curve) >= MOST_LEFT * left(Curve([0.0; 4])) {
        return Tone::default();
    }
    overlap.planes[changed]
        .values
        .iter_mut()
        .for_each(|level| *level = curve.apply(*level));
    let mean = |of: &dyn Fn(f32) -> f32| pairs.iter().map(|[from, _]| of(*from)).sum::<f32>() / pairs.len() as f32;
    let middle = mean(&|level| level);
    let spread = |of: &dyn Fn(f32) -> f32| mean(&|level| (of(level) - of(middle)).abs()) + VISIBLE;
    let contrast = spread(&|level| curve.apply(level)) / spread(&|level| level);
    let change = mean(&|level| (curve.apply(level) - level).abs());
    let is_reversed = curve.apply(middle + 16.0) < curve.apply(middle - 16.0);
    let steps = blocks
        .iter()
        .map(|block| block.means)
        .filter(|means| means.iter().any(|mean| UNCLIPPED.contains(mean)));
    let (sum, count) = steps.fold((0.0, 0.0), |(sum, count), [ours, theirs]| {
        (sum + ours - theirs, count + 1.0_f32)
    });
    Tone {
        burnt: burnt.filter(|_| change > VISIBLE),
        shade: sum.abs() / count.max(1.0),
        change: if change > VISIBLE { change } else { 0.0 },
        is_extreme: is_reversed || !CONTRASTS.contains(&contrast),
    }
}

/// A darkened copy has fewer clipped places, too, but no shades in them.
fn is_burnt(pairs: &[[f32; 2]], side: usize) -> bool {
    let others = || {
        pairs
            .iter()
            .filter(|pair| pair[side] > BURNT.1)
            .map(|pair| pair[1 - side])
    };
    others().count() >= BURNT.0 && quantile(others(), 0.9) - quantile(others(), 0.1) > BURNT.2
}

fn fit(pairs: &[[f32; 2]]) -> Curve {
    let mut curve = Curve([median(pairs.iter().map(|[from, to]| to - from)), 0.0, 0.0, 0.0]);
    for _ in 0..ROUNDS {
        let usual = median(pairs.iter().map(|[from, to]| (curve.apply(*from) - to).abs())) + 0.5;
        let mut fit = LeastSquares::new(STIFFNESS);
        for &[from, to] in pairs {
            let miss = (curve.apply(from) - to) / (3.0 * usual);
            // A clipped level only says that the curve reaches it.
            if UNCLIPPED.contains(&to) || UNCLIPPED.contains(&curve.apply(from)) {
                fit.add(Curve::powers(from), to - from, 1.0 / (1.0 + miss * miss).powi(2));
            }
        }
        curve = Curve(fit.solve());
    }
    curve
}
