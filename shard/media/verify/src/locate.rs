//! Finds a picture inside another: a coarse search proposes places, and ever finer grids fit and judge the best.

mod fit;
mod pyramid;
mod search;

pub(crate) use pyramid::Pyramid;

use crate::affine::{Affine, Point, corners, distance};
use crate::picture::{COLOUR_STEP, Picture};
use crate::pixels::{self, Overlap};

/// For each round of fitting: how many places take part, the cells of its grid, and the score that they must reach.
const ROUNDS: [(usize, f32, f32); 3] = [(12, 160.0, 0.35), (4, 640.0, 0.5), (1, 3000.0, 0.7)];
/// Colours are compared in so many cells at most, and blurred by so many, as JPEG smears them.
const COLOUR_GRID: (f32, f32) = (400.0, 2.0);
/// A colour may be off by so many levels, plus this share of its saturation, which grows with the brightness.
const COLOUR_TOLERANCE: (f32, f32) = (10.0, 0.25);
/// In fewer pixels, that judge takes what resizing has blurred for other content.
const ENOUGH_PIXELS: f32 = 12_000.0;

/// Where `part` lies in `whole`: left, top, width and height in fractions 0..1 of `whole`.
///
/// The part may be resized, recompressed, brighter or turned by a few degrees, and covers 1.5 % of the whole or more.
/// `None` if it is not there, or if it has too little detail to tell, like a clear sky or a single edge.
pub fn locate(part: &Picture, whole: &Picture) -> Option<[f32; 4]> {
    if [part, whole]
        .iter()
        .any(|picture| picture.is_tiny() || picture.is_blank())
    {
        return None;
    }
    let mut places = search::places(part, whole);
    for (count, cells, least) in ROUNDS {
        places.sort_by(|a, b| b.score.total_cmp(&a.score));
        let fitted = places
            .iter()
            .take(count)
            .filter_map(|place| fit::fitted(part, whole, place.map, cells));
        places = fitted.filter(|place| place.score >= least).collect();
    }
    let map = places
        .first()
        .map(|place| place.map)
        .filter(|&map| colours_agree(part, whole, map) && !has_other_content(part, whole, map))?;
    let [(left, right), (top, bottom)] = [0, 1].map(|i| {
        let ends = corners(part.size()).map(|corner| (map.apply(corner)[i] / whole.size()[i]).clamp(0.0, 1.0));
        (
            ends.into_iter().fold(1.0, f32::min),
            ends.into_iter().fold(0.0, f32::max),
        )
    });
    Some([left, top, right - left, bottom - top])
}

/// A map from the part's pixels to the whole's, and how well they agree there, which is 1 at best.
struct Place {
    map: Affine,
    score: f32,
}

/// Nearly square cells that cover the part.
struct Grid {
    /// Columns and rows.
    size: [usize; 2],
    /// From cells to the part's pixels.
    map: Affine,
}

impl Grid {
    /// About so many cells; a narrow part gets more, or nothing would be seen across it.
    fn new(part: Point, cells: f32) -> Self {
        let cell = (part[0] * part[1] / cells).sqrt();
        let size = part.map(|side| ((side / cell).round() as usize).max(5));
        Self {
            size,
            map: Affine::scaling([0, 1].map(|i| part[i] / size[i] as f32)),
        }
    }
}

/// The pixels of the part in the picture that shows it smaller.
fn shared_pixels(part: &Picture, map: Affine) -> f32 {
    part.grey.values.len() as f32 * map.scale().min(1.0).powi(2)
}

/// Two pages of one form agree on a coarse grid. Where there are enough pixels, the judge of duplicates can tell them apart.
fn has_other_content(part: &Picture, whole: &Picture, map: Affine) -> bool {
    let is_other = |mut overlap| pixels::refine_and_compare(&mut overlap).other_content;
    shared_pixels(part, map) >= ENOUGH_PIXELS && Overlap::new(part, whole, map).is_some_and(is_other)
}

/// Every cell must agree, as two flavours of a product may differ in little but one patch of colour.
fn colours_agree(part: &Picture, whole: &Picture, map: Affine) -> bool {
    let grid = Grid::new(
        part.size(),
        COLOUR_GRID.0.min(shared_pixels(part, map) / COLOUR_STEP.pow(2) as f32),
    );
    let [ours, theirs] = [(part, grid.map), (whole, grid.map.then(map))].map(|(picture, map)| {
        let map = map.then(Affine::scaling(
            [0, 1].map(|i| picture.colour[0].size()[i] / picture.size()[i]),
        ));
        let pyramids = picture
            .colour
            .each_ref()
            .map(|plane| Pyramid::new(plane.map(f32::from)));
        pyramids.map(|pyramid| pyramid.view(map, grid.size).blurred(COLOUR_GRID.1).values)
    });
    (0..ours[0].len()).all(|i| {
        let [ours, theirs] = [&ours, &theirs].map(|[blue, red]| [blue[i], red[i]]);
        distance(ours, theirs) <= COLOUR_TOLERANCE.0 + COLOUR_TOLERANCE.1 * distance(ours, [0.0; 2])
    })
}
