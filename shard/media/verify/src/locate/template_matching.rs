//! Multi-scale template matching by normalized cross-correlation (NCC). See Lewis, "Fast normalized cross-correlation"
//! (1995).
//!
//! `part` is the image that is searched for inside the image `whole`. A cell is one pixel of the downscaled template.

use super::{Candidate, Grid};
use crate::affine::Affine;
use crate::plane::{Plane, neighborhood};
use crate::thumbnail::Thumbnail;

/// The part is downscaled to a template of approximately this many cells.
const TEMPLATE_CELLS: f32 = 80.0;
/// The smallest area that is searched for, as a fraction of the whole. It bounds the cost.
const MIN_AREA_FRACTION: f32 = 0.012;
/// The ratio between successive scales. The true scale is at most half a step away from one that is tried, and the
/// later refinement of the candidates (module `refine`) can correct that much.
const SCALE_STEP: f32 = 0.87;
/// The minimum NCC of a candidate. It is low, because a true match correlates less if its position and scale lie
/// between the ones that are tried.
const MIN_NCC: f32 = 0.45;
/// The weight of the logarithm of the scale in a candidate's score. Larger candidates are slightly preferred: there are
/// fewer of them, so they correlate less often by chance.
const SCALE_BONUS: f32 = 0.05;

/// Returns the local maxima of the NCC at every scale, unsorted.
pub(super) fn find_candidates(part: &Thumbnail, whole: &Thumbnail) -> Vec<Candidate> {
    let grid = Grid::new(part.size(), TEMPLATE_CELLS);
    let template = part.pyramid().resample(grid.to_part, grid.size);

    let [part_width, part_height] = part.size();
    let [whole_width, whole_height] = whole.size();
    let max_scale = (whole_width / part_width).min(whole_height / part_height);
    let min_scale = (MIN_AREA_FRACTION * whole_width * whole_height / (part_width * part_height)).sqrt();

    let mut candidates = Vec::new();
    let mut scale = max_scale;
    while scale >= min_scale {
        // Resample the whole so that one of its pixels has the size of one template cell at this scale.
        let cell_size = grid.to_part.apply([scale; 2]);
        let search_size =
            [0, 1].map(|axis| ((whole.size()[axis] / cell_size[axis]).round() as usize).max(grid.size[axis]));
        let search_image = whole.pyramid().resample(Affine::scaling(cell_size), search_size);

        let ncc_map = match_template(&template, &search_image);
        for y in 0..ncc_map.height {
            for (x, &ncc) in ncc_map.row(y).iter().enumerate() {
                if ncc > MIN_NCC && is_local_maximum(&ncc_map, x, y) {
                    candidates.push(Candidate {
                        // A 2 x 2 scaling matrix, followed by the translation in x and y.
                        transform: Affine([scale, 0.0, 0.0, scale, x as f32 * cell_size[0], y as f32 * cell_size[1]]),
                        score: ncc + SCALE_BONUS * scale.ln(),
                    });
                }
            }
        }
        scale *= SCALE_STEP;
    }
    candidates
}

fn is_local_maximum(plane: &Plane, x: usize, y: usize) -> bool {
    let value = plane.at(x, y);
    neighborhood(y, plane.height).all(|row| {
        let neighbors = &plane.row(row)[neighborhood(x, plane.width)];
        neighbors.iter().all(|&neighbor| neighbor <= value)
    })
}

/// Returns the NCC for every position of the template's top left corner at which the template fits into `image`.
fn match_template(template: &Plane, image: &Plane) -> Plane {
    let output_width = image.width - template.width + 1;
    let output_height = image.height - template.height + 1;

    let template_mean = template.mean();
    let template = template.map(|level| level - template_mean);
    let template_energy: f32 = template.values.iter().map(|level| level * level).sum();

    // The image is treated as one long row, which gives long loops that the compiler vectorizes. Positions at which
    // the template wraps around the right edge are discarded at the end.
    let mut scores = vec![0.0; (output_height - 1) * image.width + output_width];
    for (index, weight) in template.values.iter().enumerate() {
        let offset = index / template.width * image.width + index % template.width;
        for (score, level) in scores.iter_mut().zip(&image.values[offset..]) {
            *score += weight * level;
        }
    }

    let window_sums = |plane: &Plane| {
        let column_sums = sliding_sums(&plane.values, template.height, image.width);
        sliding_sums(&column_sums, template.width, 1)
    };
    let sums = window_sums(image);
    let sums_of_squares = window_sums(&image.map(|level| level * level));
    let window_area = template.values.len() as f32;
    for ((score, sum), sum_of_squares) in scores.iter_mut().zip(sums).zip(sums_of_squares) {
        // The lower bound penalizes windows with much less contrast than the template, whose NCC may be high by chance.
        let window_energy = (sum_of_squares - sum * sum / window_area).max(template_energy / 2.0);
        // Adding 1 avoids a division by zero for a flat template.
        *score /= (template_energy * window_energy + 1.0).sqrt();
    }

    Plane::from_fn(output_width, output_height, |x, y| scores[y * image.width + x])
}

/// Returns, for each start index, the sum of `count` values that are `stride` apart.
fn sliding_sums(values: &[f32], count: usize, stride: usize) -> Vec<f32> {
    let mut sums = values[(count - 1) * stride..].to_vec();
    for term in 0..count - 1 {
        for (sum, value) in sums.iter_mut().zip(&values[term * stride..]) {
            *sum += value;
        }
    }
    sums
}
