//! Finds the regions in which two images differ by more than compression and resampling can explain.
//!
//! The *overlap* is the area that the two aligned images have in common, resampled to one pixel grid. Image 0 is the
//! image that shows this area at the lower resolution, and image 1 is the other. A *block* is a small square of the
//! overlap.

use std::ops::Range;

use super::Overlap;
use super::blocks::{Block, extract_patch, mean_square, weighted_sum};
use super::color::CHROMA_CELL_SIDE;
use super::region::Region;
use crate::plane::{Plane, neighborhood};
use crate::statistics::median;

/// The difference, in gray levels, that is tolerated at every pixel.
const BASE_TOLERANCE: f32 = 6.0;
/// The additional tolerance per gray level of noise.
const TOLERANCE_PER_NOISE: f32 = 3.5;
/// The additional tolerance on an edge that both images have, as a fraction of the edge's strength.
const EDGE_TOLERANCE: f32 = 0.35;
/// The increase of [`EDGE_TOLERANCE`] per gray level of noise.
const EDGE_TOLERANCE_PER_NOISE: f32 = 0.12;
/// The gradient energy of a smooth block, which is neither a solid color nor crossed by edges.
const SMOOTH_ENERGY_RANGE: Range<f32> = 0.2..25.0;
/// Blocks with at least this mean gray level are treated as white background, and never as smooth.
const WHITE_LEVEL: f32 = 245.0;
/// Smooth blocks are only used to estimate noise if they exceed this fraction of all blocks. If there are fewer, they
/// may be exactly the blocks that were edited.
const MIN_SMOOTH_FRACTION: f32 = 0.1;
/// Changed pixels are grouped in square cells with this side. Adjacent cells form a region, which joins letters into
/// words.
const CELL_SIDE: usize = 6;
/// A pixel's excess is its difference minus the tolerance. A region is significant if the excess of its pixels adds up
/// to this many gray levels.
const MIN_REGION_EXCESS: f32 = 25.0;
/// The increase of [`MIN_REGION_EXCESS`] per gray level of noise.
const REGION_EXCESS_PER_NOISE: f32 = 25.0;
/// The required excess is multiplied by this factor for a rotation that is not axis-aligned, which can make edges
/// jagged.
const ROTATION_EXCESS_FACTOR: f32 = 4.0;

/// A pixel at which the images differ by more than the tolerance.
#[derive(Clone)]
struct ChangedPixel {
    position: [usize; 2],
    /// The absolute difference minus the tolerance, in gray levels.
    excess: f32,
}

/// Estimates the compression noise in gray levels, as the median RMS difference of the flatter half of the blocks.
/// Misalignment and different content mostly show at edges, while compression affects flat blocks too.
pub(super) fn estimate_noise(overlap: &Overlap, blocks: &[Block]) -> f32 {
    let energy = |block: &Block| block.gradient_energies[0].max(block.gradient_energies[1]);
    let rms_difference = |block: &Block| {
        let a = extract_patch(&overlap.planes[0], block.origin);
        let b = extract_patch(&overlap.planes[1], block.origin);
        mean_square(&weighted_sum(&a, 1.0, &b, -1.0)).sqrt()
    };

    let median_energy = median(blocks.iter().map(energy));
    let flat_blocks = blocks.iter().filter(|block| energy(block) <= median_energy);
    let flat_noise = median(flat_blocks.map(rms_difference));

    // In a product photo, the flat blocks are a white background, which compression leaves unchanged. Measure the
    // smooth blocks as well, to capture the noise on the product.
    let is_smooth = |block: &&Block| {
        SMOOTH_ENERGY_RANGE.contains(&energy(block)) && block.means.iter().all(|&mean| mean < WHITE_LEVEL)
    };
    let smooth_differences: Vec<f32> = blocks.iter().filter(is_smooth).map(rms_difference).collect();
    let smooth_noise = if smooth_differences.len() as f32 > MIN_SMOOTH_FRACTION * blocks.len() as f32 {
        median(smooth_differences.into_iter())
    } else {
        0.0
    };

    flat_noise.max(smooth_noise)
}

/// Returns the significant regions of changed pixels.
///
/// `noise` is in gray levels. `extra_tolerance` holds an additional tolerance, also in gray levels, for each square of
/// [`CHROMA_CELL_SIDE`] pixels, because the effect of a photo filter on the gray level depends on the local color.
pub(super) fn find_changed_regions(overlap: &Overlap, noise: f32, extra_tolerance: &Plane) -> Vec<Region> {
    let [a, b] = &overlap.planes;
    let base_tolerance = BASE_TOLERANCE + TOLERANCE_PER_NOISE * noise;
    let edge_tolerance = EDGE_TOLERANCE + EDGE_TOLERANCE_PER_NOISE * noise;

    let columns = a.width.div_ceil(CELL_SIDE);
    let mut cells = vec![Vec::new(); columns * a.height.div_ceil(CELL_SIDE)];
    for (y, span) in overlap.row_spans.iter().enumerate() {
        let levels = a.row(y)[span.clone()].iter().zip(&b.row(y)[span.clone()]);
        for (x, (a_level, b_level)) in span.clone().zip(levels) {
            let difference = (a_level - b_level).abs();
            if difference <= base_tolerance {
                continue;
            }

            let cell_tolerance = extra_tolerance.at(x / CHROMA_CELL_SIDE, y / CHROMA_CELL_SIDE);
            let shared_edge = edge_strength(a, x, y).min(edge_strength(b, x, y));
            let excess = difference - base_tolerance - cell_tolerance - edge_tolerance * shared_edge;
            if excess > 0.0 {
                let position = [x, y];
                cells[y / CELL_SIDE * columns + x / CELL_SIDE].push(ChangedPixel { position, excess });
            }
        }
    }

    let mut min_excess = MIN_REGION_EXCESS + REGION_EXCESS_PER_NOISE * noise;
    if !overlap.transform().is_axis_aligned() {
        min_excess *= ROTATION_EXCESS_FACTOR;
    }

    let mut regions = Vec::new();
    for start in 0..cells.len() {
        if cells[start].is_empty() {
            continue;
        }
        let region = take_connected_region(&mut cells, columns, start, min_excess);
        // The significance is the total excess of the region's pixels, divided by `min_excess`.
        if region.significance >= 1.0 {
            regions.push(region);
        }
    }
    regions
}

/// Returns half the sum of a pixel's absolute differences from its four neighbors. This indicates how much a small
/// shift or blur would change the pixel.
fn edge_strength(plane: &Plane, x: usize, y: usize) -> f32 {
    let center = plane.at(x, y);
    let neighbors = [
        plane.at(x - 1, y),
        plane.at(x + 1, y),
        plane.at(x, y - 1),
        plane.at(x, y + 1),
    ];
    neighbors.iter().map(|level| (level - center).abs()).sum::<f32>() / 2.0
}

/// Flood-fills the 8-connected, non-empty cells from the cell `start`, and moves their pixels into a new region.
fn take_connected_region(cells: &mut [Vec<ChangedPixel>], columns: usize, start: usize, min_excess: f32) -> Region {
    let rows = cells.len() / columns;
    let mut region = Region::new();
    let mut stack = vec![start];
    while let Some(cell) = stack.pop() {
        if cells[cell].is_empty() {
            continue;
        }
        for pixel in std::mem::take(&mut cells[cell]) {
            region.add_pixel(pixel.position, pixel.excess / min_excess);
        }
        for row in neighborhood(cell / columns, rows) {
            stack.extend(neighborhood(cell % columns, columns).map(|column| row * columns + column));
        }
    }
    region
}
