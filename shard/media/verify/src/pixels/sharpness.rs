//! Blurs the sharper of two pictures until it is as soft as the other.

use super::Overlap;
use super::blocks::{self, Block};
use crate::least_squares::weighted_median;

/// The estimate falls short for a strong blur, so it is repeated.
const ROUNDS: usize = 4;
/// A blur with less variance than this makes no difference.
const NEGLIGIBLE: f32 = 0.2;
/// The variance of the strongest blur, 4 pixels: with more, anything looks like anything.
const STRONGEST: f32 = 16.0;

/// Returns the blur that was added, in pixels, the index of the picture that had it already, and the blocks after it.
pub(super) fn equalise(overlap: &mut Overlap, mut blocks: Vec<Block>) -> (f32, usize, Vec<Block>) {
    let estimate = |blocks: &[Block]| {
        weighted_median(
            blocks
                .iter()
                .map(|block| (block.blur.0, block.blur.1 * block.correlation().max(0.0))),
        )
    };
    let finer_is_sharper = estimate(&blocks) > 0.0;
    let (sharper, sign) = (usize::from(finer_is_sharper), if finer_is_sharper { 1.0 } else { -1.0 });
    let mut added = 0.0;
    for _ in 0..ROUNDS {
        let variance = (sign * estimate(&blocks)).min(STRONGEST - added);
        if variance < NEGLIGIBLE * (1.0 + added / 4.0) {
            break;
        }
        added += variance;
        overlap.planes[sharper] = overlap.planes[sharper].blurred(variance.sqrt());
        overlap.keep_away_from_edges(added.sqrt());
        blocks = blocks::measure(overlap);
    }
    (added.sqrt(), 1 - sharper, blocks)
}
