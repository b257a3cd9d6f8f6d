//! Recognises pages of text: thin strokes on a plain ground.

use omma_resize::Pixels;

use crate::{luma, rgb};

const ROWS: usize = 96;
/// Levels within so many of the ground are paper, and those beyond the second number are ink.
const PAPER: (u8, u8) = (24, 48);
/// The least share of paper.
const GROUND: f32 = 0.6;
/// A stroke is at most this share of the width, and pages have so many of them in all sampled rows.
const STROKE: f32 = 0.025;
const FEWEST_STROKES: usize = 12;

/// Whether the picture looks like a document or a screenshot, in which small print may matter.
pub fn is_page_of_text(pixels: Pixels<'_>) -> bool {
    let (width, height) = (pixels.width as usize, pixels.height as usize);
    let (step, rows) = (width.div_ceil(1024), ROWS.min(height));
    let level = |row: usize, x: usize| luma(rgb(pixels, x, (2 * row + 1) * height / (2 * rows))) as u8;
    let (mut paper, mut all, mut strokes, mut patches) = (0, 0, 0, 0);
    for row in 0..rows {
        let levels = Vec::from_iter((0..width).step_by(step).map(|x| level(row, x)));
        // Each row has its own, as light falls unevenly on paper.
        let ground = *levels.clone().select_nth_unstable(levels.len() / 2).1;
        let widest = (STROKE * levels.len() as f32).max(3.0) as usize;
        all += levels.len();
        paper += levels.iter().filter(|level| level.abs_diff(ground) <= PAPER.0).count();
        for run in levels.split(|level| level.abs_diff(ground) <= PAPER.0) {
            if run.iter().any(|level| level.abs_diff(ground) > PAPER.1) {
                *(if run.len() <= widest {
                    &mut strokes
                } else {
                    &mut patches
                }) += run.len();
            }
        }
    }
    paper as f32 > GROUND * all as f32 && strokes >= FEWEST_STROKES && strokes > 2 * patches
}
