//! Finds the regions in which two pictures differ by more than compression and resampling explain.

use std::ops::Range;

use super::Overlap;
use super::blocks::{Block, dot, mix, patch};
use super::colour::STEP;
use super::region::Region;
use crate::least_squares::median;
use crate::plane::Plane;

/// The difference in levels that any copy may have.
const BASE: f32 = 6.0;
/// More is allowed: so many times the noise,
const PER_NOISE: f32 = 3.5;
/// and this share of the edges that both have, with a share more for each level of noise.
const PER_EDGE: (f32, f32) = (0.35, 0.12);
/// The mean squared gradient of a block that is neither blank nor has edges, and a level that it stays below.
const SHADED: Range<f32> = 0.2..25.0;
const WHITE: f32 = 245.0;
/// With fewer such blocks than this share, they may be just what has changed.
const ENOUGH_SHADED: f32 = 0.1;
/// Changed pixels are gathered in cells of this side. Cells that touch are a region, which joins letters to words.
const CELL: usize = 6;
/// A region counts if its pixels together pass their tolerance by so many levels, and more for each level of noise.
const LEAST_WEIGHT: (f32, f32) = (25.0, 25.0);
/// So many times that in a turned picture, whose edges may have become stairs.
const IF_TURNED: f32 = 4.0;

/// The usual difference in levels, in the flatter half of the blocks: other content and other places show at edges,
/// compression everywhere.
pub(super) fn noise(overlap: &Overlap, blocks: &[Block]) -> f32 {
    let energy = |block: &Block| block.energies[0].max(block.energies[1]);
    let difference = |block: &Block| {
        let [ours, theirs] = &overlap.planes;
        let difference = mix(&patch(ours, block.corner), 1.0, &patch(theirs, block.corner), -1.0);
        dot(&difference, &difference).sqrt()
    };
    // Compression leaves a white ground as it is, but not the thing on it.
    let is_shaded = |block: &&Block| SHADED.contains(&energy(block)) && block.means.iter().all(|mean| *mean < WHITE);
    let shaded: Vec<f32> = blocks.iter().filter(is_shaded).map(difference).collect();
    let in_shades = if shaded.len() as f32 > ENOUGH_SHADED * blocks.len() as f32 {
        median(shaded.into_iter())
    } else {
        0.0
    };
    let usual = median(blocks.iter().map(energy));
    median(blocks.iter().filter(|block| energy(block) <= usual).map(difference)).max(in_shades)
}

/// `leeway` is what else is allowed, on the coarse grid of the colours.
pub(super) fn regions(overlap: &Overlap, noise: f32, leeway: &Plane) -> Vec<Region> {
    let [ours, theirs] = &overlap.planes;
    let columns = ours.width.div_ceil(CELL);
    let mut cells = vec![Vec::new(); columns * ours.height.div_ceil(CELL)];
    let (base, per_edge) = (BASE + PER_NOISE * noise, PER_EDGE.0 + PER_EDGE.1 * noise);
    for (y, span) in overlap.spans.iter().enumerate() {
        let differences = ours.row(y)[span.clone()]
            .iter()
            .zip(&theirs.row(y)[span.clone()])
            .map(|(a, b)| (a - b).abs());
        for (x, difference) in span
            .clone()
            .zip(differences)
            .filter(|(_, difference)| *difference > base)
        {
            let excess =
                difference - base - leeway.at(x / STEP, y / STEP) - per_edge * edge(ours, x, y).min(edge(theirs, x, y));
            if excess > 0.0 {
                cells[y / CELL * columns + x / CELL].push(([x, y], excess));
            }
        }
    }
    let least = (LEAST_WEIGHT.0 + LEAST_WEIGHT.1 * noise) * if overlap.map().is_upright() { 1.0 } else { IF_TURNED };
    let regions = (0..cells.len()).map(|start| gather(&mut cells, columns, start, least));
    regions.filter(|region| region.weight >= 1.0).collect()
}

/// How much a small shift or blur changes this pixel.
fn edge(plane: &Plane, x: usize, y: usize) -> f32 {
    let around = [
        plane.at(x - 1, y),
        plane.at(x + 1, y),
        plane.at(x, y - 1),
        plane.at(x, y + 1),
    ];
    around.iter().map(|level| (level - plane.at(x, y)).abs()).sum::<f32>() / 2.0
}

/// Empties the cell `start` and all that hang together with it.
fn gather(cells: &mut [Vec<([usize; 2], f32)>], columns: usize, start: usize, least: f32) -> Region {
    let mut region = Region {
        pixels: Vec::new(),
        bounds: [[usize::MAX; 2], [0; 2]],
        weight: 0.0,
    };
    let mut open = if cells[start].is_empty() {
        Vec::new()
    } else {
        vec![start]
    };
    while let Some(cell) = open.pop() {
        if cells[cell].is_empty() {
            continue;
        }
        for (pixel, excess) in std::mem::take(&mut cells[cell]) {
            let [low, high] = region.bounds;
            region.bounds = [
                [0, 1].map(|i| low[i].min(pixel[i])),
                [0, 1].map(|i| high[i].max(pixel[i])),
            ];
            region.weight += excess / least;
            region.pixels.push(pixel);
        }
        let near = |at: usize, count: usize| at.saturating_sub(1)..(at + 2).min(count);
        for row in near(cell / columns, cells.len() / columns) {
            open.extend(near(cell % columns, columns).map(|column| row * columns + column));
        }
    }
    region
}
