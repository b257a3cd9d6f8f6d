//! How far the blocks of two pictures are shifted against each other: Lucas and Kanade, "An iterative image
//! registration technique with an application to stereo vision" (1981). What all blocks share corrects the map; what
//! is left is parallax, or something that moved.

use super::blocks::Block;
use crate::affine::{Affine, Point};
use crate::least_squares::LeastSquares;

/// Rounds in which blocks that disagree with the rest lose weight.
const ROUNDS: usize = 3;
/// The squared difference in levels that even good blocks have.
const NOISE: f32 = 2.0;
/// Keeps the correction at 0 in directions about which the blocks say nothing.
const INERTIA: f32 = 0.5;
/// A block has moved if it is shifted by more than so many pixels, and as many again for each two of blur...
const SHIFTED: f32 = 0.3;
/// ...and if the shift explains this share of its difference, which noise does not.
const EXPLAINED: f32 = 0.45;

/// A direction in which a block's gradients are independent: its unit vector, their mean square, and the shift.
fn shifts(block: &Block) -> [(Point, f32, f32); 2] {
    let [xx, xy, yy] = block.tensor;
    let (middle, spread) = ((xx + yy) / 2.0, (((xx - yy) / 2.0).powi(2) + xy * xy).sqrt());
    let cosine = ((xx - yy) / 2.0 / spread.max(f32::EPSILON)).clamp(-1.0, 1.0);
    let (x, y) = (
        ((1.0 + cosine) / 2.0).sqrt(),
        ((1.0 - cosine) / 2.0).sqrt().copysign(xy),
    );
    [([x, y], middle + spread), ([-y, x], middle - spread)].map(|(direction, energy)| {
        let energy = energy.max(0.01);
        (
            direction,
            energy,
            (direction[0] * block.pull[0] + direction[1] * block.pull[1]) / energy,
        )
    })
}

/// The map from a grid of this size to the places where the finer picture should be sampled instead.
pub(super) fn correction(blocks: &[Block], [width, height]: Point) -> Affine {
    let mut terms = [0.0; 6];
    for round in 0..ROUNDS {
        let mut fit = LeastSquares::new([INERTIA; 6]);
        for block in blocks.iter().filter(|block| block.correlation() > 0.0) {
            let [x, y] = [block.centre()[0] / width - 0.5, block.centre()[1] / height - 0.5];
            for ([u, v], energy, shift) in shifts(block) {
                let factors = [u * x, v * x, u * y, v * y, u, v];
                let miss = shift
                    - factors
                        .iter()
                        .zip(terms)
                        .map(|(factor, term)| factor * term)
                        .sum::<f32>();
                let doubt = if round == 0 {
                    1.0
                } else {
                    1.0 + (miss / SHIFTED).powi(2)
                };
                fit.add(
                    factors,
                    shift,
                    block.correlation().powi(2) * energy / (block.residual + NOISE) / doubt,
                );
            }
        }
        terms = fit.solve();
    }
    let [a, b, c, d, e, f] = terms;
    Affine([
        1.0 + a / width,
        b / width,
        c / height,
        1.0 + d / height,
        e - (a + c) / 2.0,
        f - (b + d) / 2.0,
    ])
}

/// The share of the blocks with details that have moved, in pictures blurred by `blur` pixels.
pub(super) fn moved(blocks: &[Block], blur: f32) -> f32 {
    let has_moved = |block: &&Block| {
        let explained: f32 = shifts(block)
            .iter()
            .map(|(_, energy, shift)| energy * shift * shift)
            .sum();
        let least = (SHIFTED * (1.0 + blur / 2.0)).powi(2) * (block.tensor[0] + block.tensor[2]);
        explained > least.max(EXPLAINED * (block.residual + NOISE))
    };
    blocks.iter().filter(has_moved).map(Block::detail).sum::<f32>() / super::blocks::details(blocks).max(1.0)
}
