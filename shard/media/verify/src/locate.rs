//! Finds an image (the *part*) inside another image (the *whole*).
//!
//! Coarse template matching proposes candidates. The best ones are then refined and scored at increasing resolutions.

mod refine;
mod template_matching;

use crate::affine::{Affine, Point, corners, distance, norm};
use crate::pixels::{self, Overlap};
use crate::plane::Plane;
use crate::pyramid::Pyramid;
use crate::thumbnail::{CHROMA_SUBSAMPLING, Thumbnail};

/// One stage of the coarse-to-fine refinement.
struct RefinementStage {
    /// The number of top candidates that enter the stage.
    max_candidates: usize,
    /// The approximate number of cells in the sampling grid.
    grid_cells: f32,
    /// The score that a candidate needs to pass the stage.
    min_score: f32,
}

const STAGES: [RefinementStage; 3] = [
    RefinementStage {
        max_candidates: 12,
        grid_cells: 160.0,
        min_score: 0.35,
    },
    RefinementStage {
        max_candidates: 4,
        grid_cells: 640.0,
        min_score: 0.5,
    },
    RefinementStage {
        max_candidates: 1,
        grid_cells: 3000.0,
        min_score: 0.7,
    },
];

/// The minimum number of columns and rows in a sampling grid, so that a narrow part has detail in both directions.
const MIN_GRID_SIDE: usize = 5;
/// The maximum number of cells in the grid on which chroma is compared.
const MAX_CHROMA_CELLS: f32 = 400.0;
/// Chroma is blurred with this sigma, in cells, before it is compared, because JPEG smears it.
const CHROMA_BLUR_SIGMA: f32 = 2.0;
/// The chroma difference that is always tolerated.
const CHROMA_ABSOLUTE_TOLERANCE: f32 = 10.0;
/// The additional tolerance, as a fraction of the chroma magnitude. Brightening an image increases that magnitude.
const CHROMA_RELATIVE_TOLERANCE: f32 = 0.25;
/// The minimum overlap, in pixels, for a full pixel comparison. In a smaller overlap, the blur from resizing would be
/// mistaken for different content.
const MIN_PIXELS_FOR_COMPARISON: f32 = 12_000.0;

/// Finds `part` in `whole`, and returns its bounding box as `[left, top, width, height]` in fractions (0 to 1) of the
/// size of `whole`.
///
/// The part may be resized, recompressed, brightened or rotated by a few degrees. It must cover at least 1.5 % of the
/// whole. Returns `None` if it is not found, or if it has too little detail to be identified, like a clear sky or a
/// single edge.
pub fn locate(part: &Thumbnail, whole: &Thumbnail) -> Option<[f32; 4]> {
    if part.is_tiny() || part.is_blank() || whole.is_tiny() || whole.is_blank() {
        return None;
    }

    let mut candidates = template_matching::find_candidates(part, whole);
    for stage in STAGES {
        candidates.sort_by(|a, b| b.score.total_cmp(&a.score));
        candidates = candidates
            .iter()
            .take(stage.max_candidates)
            .filter_map(|candidate| refine::refine_candidate(part, whole, candidate.transform, stage.grid_cells))
            .filter(|candidate| candidate.score >= stage.min_score)
            .collect();
    }

    let transform = candidates.first()?.transform;
    if !colors_match(part, whole, transform) || content_differs(part, whole, transform) {
        return None;
    }

    // Map the part's corners into the whole, and take their extent along the x axis (0) and the y axis (1).
    let [(left, right), (top, bottom)] = [0, 1].map(|axis| {
        let coordinates =
            corners(part.size()).map(|corner| (transform.apply(corner)[axis] / whole.size()[axis]).clamp(0.0, 1.0));
        let min = coordinates.into_iter().fold(1.0, f32::min);
        let max = coordinates.into_iter().fold(0.0, f32::max);
        (min, max)
    });
    Some([left, top, right - left, bottom - top])
}

/// A possible location of the part in the whole.
struct Candidate {
    /// Maps pixels of the part to pixels of the whole.
    transform: Affine,
    /// How well the images match at this location. A perfect match scores about 1.
    score: f32,
}

/// A sampling grid of nearly square cells that covers the part.
struct Grid {
    /// The number of columns and rows.
    size: [usize; 2],
    /// Maps grid coordinates to pixels of the part.
    to_part: Affine,
}

impl Grid {
    /// Creates a grid with approximately `cell_count` cells. A very narrow part gets more: see [`MIN_GRID_SIDE`].
    fn new(part_size: Point, cell_count: f32) -> Self {
        let cell_side = (part_size[0] * part_size[1] / cell_count).sqrt();
        let size = part_size.map(|side| ((side / cell_side).round() as usize).max(MIN_GRID_SIDE));
        Self {
            size,
            to_part: Affine::scaling([0, 1].map(|axis| part_size[axis] / size[axis] as f32)),
        }
    }
}

/// Returns the area of the part, in pixels of whichever image shows it at the lower resolution.
fn overlap_pixel_count(part: &Thumbnail, transform: Affine) -> f32 {
    part.gray.values.len() as f32 * transform.scale().min(1.0).powi(2)
}

/// Returns whether a full pixel comparison finds different content. This separates, for example, two filled-in copies
/// of the same form, which match on a coarse grid. Returns `false` if the overlap is too small to tell.
fn content_differs(part: &Thumbnail, whole: &Thumbnail, transform: Affine) -> bool {
    overlap_pixel_count(part, transform) >= MIN_PIXELS_FOR_COMPARISON
        && Overlap::new(part, whole, transform)
            .is_some_and(|mut overlap| pixels::refine_and_compare(&mut overlap).content_differs)
}

/// Returns whether the chroma matches in every cell. No outliers are allowed, because two variants of a product may
/// differ only in one patch of color.
fn colors_match(part: &Thumbnail, whole: &Thumbnail, transform: Affine) -> bool {
    let chroma_samples = overlap_pixel_count(part, transform) / CHROMA_SUBSAMPLING.pow(2) as f32;
    let grid = Grid::new(part.size(), MAX_CHROMA_CELLS.min(chroma_samples));
    let [part_cb, part_cr] = sample_chroma(part, grid.to_part, grid.size);
    let [whole_cb, whole_cr] = sample_chroma(whole, grid.to_part.then(transform), grid.size);

    (0..part_cb.values.len()).all(|cell| {
        let in_part = [part_cb.values[cell], part_cr.values[cell]];
        let in_whole = [whole_cb.values[cell], whole_cr.values[cell]];
        distance(in_part, in_whole) <= CHROMA_ABSOLUTE_TOLERANCE + CHROMA_RELATIVE_TOLERANCE * norm(in_part)
    })
}

/// Resamples the Cb and Cr planes of `image` onto a grid, and blurs them.
fn sample_chroma(image: &Thumbnail, grid_to_image: Affine, grid_size: [usize; 2]) -> [Plane; 2] {
    let image_to_chroma = Affine::scaling([0, 1].map(|axis| image.chroma[0].size()[axis] / image.size()[axis]));
    let grid_to_chroma = grid_to_image.then(image_to_chroma);
    image.chroma.each_ref().map(|plane| {
        let pyramid = Pyramid::new(plane.map(f32::from));
        pyramid.resample(grid_to_chroma, grid_size).blurred(CHROMA_BLUR_SIGMA)
    })
}
