//! Chooses the views of an image that a model embeds. A *view* is one crop of the image, resized to the model's input
//! size. A *region* is a view that gets its own embedding, so that a search can match that part of the image. A region
//! is given by the caller, or is a cell of a grid, or is a *tile*: one of a row of squares along an elongated image.
//!
//! docs/reference/benchmarks.md has the measurements behind the constants.

use serde::{Deserialize, Serialize};

use super::preprocessing::Preprocessing;

/// A rectangle as left, top, width and height, in fractions of the image size.
pub type Rectangle = [f32; 4];

/// The weight of the stretched whole image when its embedding is blended with that of the center crop. Using only the
/// stretched image lowers recall, because the main object of a photo is usually at the center.
pub const STRETCHED_WEIGHT: f32 = 0.4;
/// The minimum aspect ratio of an elongated image. Phone screenshots count as elongated, but 16:9 photos do not.
const MIN_ELONGATED_RATIO: f32 = 1.9;
/// The maximum number of tiles along an elongated image. Tiles are square, but are made longer if this many squares
/// cannot cover the image.
const MAX_TILES: f32 = 12.0;
/// The side length of a grid region, as a fraction of the image's side.
const REGION_SIDE: f32 = 0.4;
/// The maximum aspect ratio of a grid region, unless that would exceed `MAX_REGIONS_PER_SIDE`.
const MAX_REGION_RATIO: f32 = 1.8;
/// The maximum number of grid regions along one side of the image.
const MAX_REGIONS_PER_SIDE: f32 = 8.0;
/// Neighboring tiles or grid regions overlap by at least this much of their length.
const OVERLAP: f32 = 0.25;

/// Selects which parts of an image are embedded. All variants except `Regions` produce an embedding of the image as a
/// whole.
#[derive(Debug, Clone, Default, PartialEq, Serialize, Deserialize)]
pub enum CropMode {
    /// Uses the model's standard preprocessing, which may crop the image to its center.
    #[default]
    ModelDefault,
    /// Embeds the whole image, including the parts outside the center crop.
    WholeImage,
    /// Embeds the whole image. An elongated image is also cut into overlapping tiles along its longer side.
    WholeImageAndTiles,
    /// Embeds only these regions, given as left, top, width and height from 0 to 1. An empty list selects a grid.
    Regions(Vec<Rectangle>),
}

/// The part of an image that is the input of one inference run.
#[derive(Debug, Clone, Copy, PartialEq)]
pub enum View {
    /// The result of the model's standard preprocessing.
    ModelDefault,
    /// The whole image, stretched to the model's input size.
    Stretched,
    /// A region, stretched to the model's input size. It gets its own embedding.
    Region(Rectangle),
}

impl CropMode {
    /// Returns the 1 to 24 views of an image of `size`.
    pub fn views(&self, preprocessing: &Preprocessing, size: (u32, u32)) -> Vec<View> {
        // If the standard preprocessing crops the image, add a stretched view to cover the parts that it cuts off.
        let whole_image_views = if preprocessing.crop.is_some() {
            vec![View::ModelDefault, View::Stretched]
        } else {
            vec![View::ModelDefault]
        };
        match self {
            Self::ModelDefault => vec![View::ModelDefault],
            Self::WholeImage => whole_image_views,
            Self::WholeImageAndTiles => whole_image_views
                .into_iter()
                .chain(tiles(size).into_iter().map(View::Region))
                .collect(),
            Self::Regions(regions) if regions.is_empty() => grid(size).into_iter().map(View::Region).collect(),
            Self::Regions(regions) => regions.iter().copied().map(View::Region).collect(),
        }
    }

    /// Returns a lower bound on the side length of a view, as a fraction of the image's shorter side.
    pub fn min_view_side(&self) -> f32 {
        match self {
            Self::Regions(regions) => regions
                .iter()
                .map(|rectangle| shorter_side(*rectangle))
                .reduce(f32::min)
                .unwrap_or(REGION_SIDE),
            _ => 1.0,
        }
    }
}

/// Returns the width or the height of a rectangle, whichever is smaller.
pub fn shorter_side([_, _, width, height]: Rectangle) -> f32 {
    width.min(height)
}

/// Returns overlapping tiles along an elongated image, and none for other images.
fn tiles(size: (u32, u32)) -> Vec<Rectangle> {
    if aspect_ratio(size) < MIN_ELONGATED_RATIO {
        Vec::new()
    } else {
        let square_length = 1.0 / aspect_ratio(size);
        let whole_short_side = [(0.0, 1.0)];
        rectangles(size, &spans(square_length, MAX_TILES), &whole_short_side)
    }
}

/// Returns a 3 × 3 grid of overlapping regions. An elongated image gets more regions along its longer side.
fn grid(size: (u32, u32)) -> Vec<Rectangle> {
    let length = REGION_SIDE * (MAX_REGION_RATIO / aspect_ratio(size)).min(1.0);
    rectangles(
        size,
        &spans(length, MAX_REGIONS_PER_SIDE),
        &spans(REGION_SIDE, MAX_REGIONS_PER_SIDE),
    )
}

fn aspect_ratio((width, height): (u32, u32)) -> f32 {
    width.max(height) as f32 / width.min(height).max(1) as f32
}

/// Returns the start and length of 2 to `max_count` evenly spaced spans that cover the range from 0 to 1. `length` is
/// increased if the spans could not cover the range otherwise.
fn spans(length: f32, max_count: f32) -> Vec<(f32, f32)> {
    // The length at which `max_count` spans with the minimum overlap cover the range exactly.
    let min_length = 1.0 / (max_count - (max_count - 1.0) * OVERLAP);
    let length = length.max(min_length);
    // Subtract an epsilon, so that a floating-point error does not round up to an extra step.
    let step_count = ((1.0 - length) / (length * (1.0 - OVERLAP)) - 0.001).ceil().max(1.0);
    (0..=step_count as usize)
        .map(|step| (step as f32 * (1.0 - length) / step_count, length))
        .collect()
}

/// Returns a rectangle for each combination of a span on the image's longer side and a span on its shorter side.
fn rectangles(
    (width, height): (u32, u32),
    long_side_spans: &[(f32, f32)],
    short_side_spans: &[(f32, f32)],
) -> Vec<Rectangle> {
    let (columns, rows) = if width >= height {
        (long_side_spans, short_side_spans)
    } else {
        (short_side_spans, long_side_spans)
    };
    rows.iter()
        .flat_map(|(top, height)| columns.iter().map(|(left, width)| [*left, *top, *width, *height]))
        .collect()
}

#[cfg(test)]
mod tests {
    use omma_common::boxes;
    use omma_common::limits::MAX_REGIONS;
    use proptest::prelude::*;

    use super::*;

    proptest! {
        #[test]
        fn regions_cover_the_image(width in prop_oneof![1u32..500, 1u32..100_000], height in 1u32..500, x in 0f32..1.0, y in 0f32..1.0) {
            for size in [(width, height), (height, width)] {
                for regions in [grid(size), tiles(size)].into_iter().filter(|regions| !regions.is_empty()) {
                    prop_assert!(regions.len() <= MAX_REGIONS);
                    let is_valid = |region: &Rectangle| boxes::check(boxes::from_array(*region)).is_ok();
                    prop_assert!(regions.iter().all(is_valid), "{regions:?}");
                    let contains_point = |[left, top, w, h]: &Rectangle| (*left..left + w + 1e-5).contains(&x) && (*top..top + h + 1e-5).contains(&y);
                    prop_assert!(regions.iter().any(contains_point), "{regions:?}");
                }
            }
        }
    }

    #[test]
    fn only_elongated_images_get_tiles_and_a_larger_grid() {
        let sizes = [
            (100, 100),
            (4000, 3000),
            (1920, 1080),
            (390, 844),
            (2000, 500),
            (1, 20_000),
        ];
        let counts = sizes.map(|size| (tiles(size).len(), grid(size).len()));
        assert_eq!(counts, [(0, 9), (0, 9), (0, 9), (3, 12), (5, 24), (12, 24)]);
    }
}
