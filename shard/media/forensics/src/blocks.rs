//! Samples the blocks of 8 x 8 pixels in which JPEG codes a picture.

use std::array::from_fn;
use std::f32::consts::{FRAC_1_SQRT_2, PI};

use omma_resize::Pixels;

use crate::{luma, rgb};

/// The lowest frequencies, down and across, in the zigzag order of JPEG. Most others are zero.
pub(crate) const FREQUENCIES: [(usize, usize); 10] = [
    (0, 0),
    (0, 1),
    (1, 0),
    (2, 0),
    (1, 1),
    (0, 2),
    (0, 3),
    (1, 2),
    (2, 1),
    (3, 0),
];
const MOST_BLOCKS: usize = 1536;

pub(crate) struct Block {
    /// Of the luma, for each of [`FREQUENCIES`].
    pub(crate) coefficients: [f32; 10],
    /// A channel is near its end somewhere, which moves the coefficients.
    pub(crate) is_clipped: bool,
    /// The sum of the squared steps in colour between neighbouring pixels.
    pub(crate) chroma_energy: f32,
}

/// Blocks from all over the picture; the same ones of all pictures of one size.
pub(crate) fn sample(pixels: Pixels<'_>) -> Vec<Block> {
    let cosine = |frequency: usize, at: usize| {
        0.5 * ((2 * at + 1) as f32 * frequency as f32 * PI / 16.0).cos()
            * if frequency == 0 { FRAC_1_SQRT_2 } else { 1.0 }
    };
    let cosines: [[f32; 8]; 4] = from_fn(|frequency| from_fn(|at| cosine(frequency, at)));
    // Each block needs a row and a column beyond it.
    let [across, down] = [pixels.width, pixels.height].map(|side| (side as usize).saturating_sub(1) / 8);
    let (all, taken) = (across * down, MOST_BLOCKS.min(across * down));
    (0..taken)
        .map(|n| n * all / taken)
        .map(|n| block(pixels, (n % across * 8, n / across * 8), &cosines))
        .collect()
}

fn block(pixels: Pixels<'_>, (left, top): (usize, usize), cosines: &[[f32; 8]; 4]) -> Block {
    let mut planes = [[[0.0; 9]; 9]; 3];
    let mut is_clipped = false;
    for (y, x) in (0..81).map(|at| (at / 9, at % 9)) {
        let pixel = rgb(pixels, left + x, top + y);
        let level = luma(pixel);
        is_clipped |= x < 8 && y < 8 && pixel.iter().any(|level| !(4..=251).contains(level));
        planes[0][y][x] = level - 128.0;
        planes[1][y][x] = f32::from(pixel[0]) - level;
        planes[2][y][x] = f32::from(pixel[2]) - level;
    }
    let dot = |values: &[f32], cosines: &[f32; 8]| values.iter().zip(cosines).map(|(a, b)| a * b).sum::<f32>();
    let rows: [[f32; 8]; 4] = from_fn(|across| from_fn(|y| dot(&planes[0][y], &cosines[across])));
    let steps = |plane: &[[f32; 9]; 9]| {
        let at = |y: usize, x: usize| (plane[y][x] - plane[y][x + 1]).powi(2) + (plane[y][x] - plane[y + 1][x]).powi(2);
        (0..64).map(|n| at(n / 8, n % 8)).sum::<f32>()
    };
    Block {
        coefficients: FREQUENCIES.map(|(down, across)| dot(&rows[across], &cosines[down])),
        is_clipped,
        chroma_energy: steps(&planes[1]) + steps(&planes[2]),
    }
}
