//! Recognizes pages of text: thin strokes on a plain background.

use omma_resize::Pixels;

use crate::{luma, rgb};

const SAMPLED_ROWS: usize = 96;
const MAX_SAMPLED_COLUMNS: usize = 1024;
/// A pixel is paper if its luma is within this many levels of the background.
const MAX_PAPER_CONTRAST: u8 = 24;
/// A pixel is ink if its luma is more than this many levels from the background.
const MIN_INK_CONTRAST: u8 = 48;
/// The fraction of a page that must be paper.
const MIN_PAPER_FRACTION: f32 = 0.6;
/// The width of the widest stroke, as a fraction of the image's width.
const MAX_STROKE_WIDTH: f32 = 0.025;
/// The number of sampled pixels that must belong to strokes.
const MIN_STROKE_PIXELS: usize = 12;

/// Whether the image looks like a document or a screenshot, in which small print may matter.
pub fn is_page_of_text(image: Pixels<'_>) -> bool {
    let width = image.width as usize;
    let height = image.height as usize;
    let row_count = SAMPLED_ROWS.min(height);
    let column_step = width.div_ceil(MAX_SAMPLED_COLUMNS);

    let mut sampled_pixels = 0;
    let mut paper_pixels = 0;
    let mut stroke_pixels = 0;
    let mut wide_run_pixels = 0;
    for row in 0..row_count {
        // Divide the image into `row_count` horizontal bands, and sample the middle row of each band.
        let y = (2 * row + 1) * height / (2 * row_count);
        let levels: Vec<u8> = (0..width)
            .step_by(column_step)
            .map(|x| luma(rgb(image, x, y)) as u8)
            .collect();
        // Estimate the background for each row, because a photographed page may be lit unevenly.
        let background = median(levels.clone());
        let is_paper = |level: &u8| level.abs_diff(background) <= MAX_PAPER_CONTRAST;
        let is_ink = |level: &u8| level.abs_diff(background) > MIN_INK_CONTRAST;
        let max_stroke_width = (MAX_STROKE_WIDTH * levels.len() as f32).max(3.0) as usize;

        sampled_pixels += levels.len();
        paper_pixels += levels.iter().filter(|level| is_paper(level)).count();
        // Examine each run of non-paper pixels that contains ink. A narrow run counts as the stroke of a letter, and a
        // wide run as evidence against text.
        for run in levels.split(is_paper).filter(|run| run.iter().any(is_ink)) {
            if run.len() <= max_stroke_width {
                stroke_pixels += run.len();
            } else {
                wide_run_pixels += run.len();
            }
        }
    }

    paper_pixels as f32 > MIN_PAPER_FRACTION * sampled_pixels as f32
        && stroke_pixels >= MIN_STROKE_PIXELS
        && stroke_pixels > 2 * wide_run_pixels
}

fn median(mut levels: Vec<u8>) -> u8 {
    let middle = levels.len() / 2;
    *levels.select_nth_unstable(middle).1
}
