//! Tries a miniature of the part everywhere and in all sizes: Lewis, "Fast normalized cross-correlation" (1995).

use std::iter::successors;

use super::{Grid, Place};
use crate::affine::Affine;
use crate::picture::Picture;
use crate::plane::Plane;

/// About so many cells make the miniature.
const CELLS: f32 = 80.0;
/// The smallest share of the whole that is tried. It bounds the cost.
const SMALLEST_SHARE: f32 = 0.012;
/// From one size to the next; fitting bridges half of that.
const STEP: f32 = 0.87;
/// The right place correlates better than this, even between two cells and two sizes.
const LEAST_CORRELATION: f32 = 0.45;
/// Larger places are preferred a little: there are fewer of them, so they correlate less often by chance.
const BONUS_OF_SIZE: f32 = 0.05;

/// The places that correlate better than their neighbours, in no order.
pub(super) fn places(part: &Picture, whole: &Picture) -> Vec<Place> {
    let (grid, [width, height], size) = (Grid::new(part.size(), CELLS), part.size(), whole.size());
    let miniature = part.pyramid().view(grid.map, grid.size);
    let largest = (size[0] / width).min(size[1] / height);
    let smallest = (SMALLEST_SHARE * size[0] * size[1] / (width * height)).sqrt();
    let mut places = Vec::new();
    for scale in successors(Some(largest), |scale| Some(scale * STEP)).take_while(|&scale| scale >= smallest) {
        let cell = grid.map.apply([scale; 2]);
        let cells = [0, 1].map(|i| ((size[i] / cell[i]).round() as usize).max(grid.size[i]));
        let scores = correlations(&miniature, &whole.pyramid().view(Affine::scaling(cell), cells));
        let near = |at: usize, side: usize| at.saturating_sub(1)..(at + 2).min(side);
        for (i, &score) in scores
            .values
            .iter()
            .enumerate()
            .filter(|(_, score)| **score > LEAST_CORRELATION)
        {
            let (x, y) = (i % scores.width, i / scores.width);
            if near(y, scores.height).all(|y| scores.row(y)[near(x, scores.width)].iter().all(|&other| other <= score))
            {
                let map = Affine([scale, 0.0, 0.0, scale, x as f32 * cell[0], y as f32 * cell[1]]);
                places.push(Place {
                    map,
                    score: score + BONUS_OF_SIZE * scale.ln(),
                });
            }
        }
    }
    places
}

/// The correlation for each top left corner at which `miniature` fits into `view`.
fn correlations(miniature: &Plane, view: &Plane) -> Plane {
    let (width, height) = (view.width - miniature.width + 1, view.height - miniature.height + 1);
    let (mean, count) = (miniature.mean(), miniature.values.len() as f32);
    let miniature = miniature.map(|level| level - mean);
    let spread: f32 = miniature.values.iter().map(|level| level * level).sum();
    // All rows are treated as one long line, which makes for long loops that the compiler vectorises.
    let length = (height - 1) * view.width + width;
    let mut products = vec![0.0; length];
    for (i, weight) in miniature.values.iter().enumerate() {
        let shifted = &view.values[i / miniature.width * view.width + i % miniature.width..];
        products
            .iter_mut()
            .zip(shifted)
            .for_each(|(sum, level)| *sum += weight * level);
    }
    let summed = |values: &[f32], terms: usize, step: usize| {
        let mut sums = values[(terms - 1) * step..].to_vec();
        (0..terms - 1).for_each(|i| {
            sums.iter_mut()
                .zip(&values[i * step..])
                .for_each(|(sum, value)| *sum += value)
        });
        sums
    };
    let [sums, squares] = [view, &view.map(|level| level * level)]
        .map(|plane| summed(&summed(&plane.values, miniature.height, view.width), miniature.width, 1));
    for ((product, sum), square) in products.iter_mut().zip(sums).zip(squares) {
        // A place with far less contrast than the part must not win by its faint pattern.
        *product /= (spread * (square - sum * sum / count).max(spread / 2.0) + 1.0).sqrt();
    }
    Plane::from_fn(width, height, |x, y| products[y * view.width + x])
}
