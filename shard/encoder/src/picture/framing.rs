//! Which parts of a picture a model sees. Pure. docs/guides/region-search.md has the measurements behind these numbers.

use omma_common::boxes;
use omma_proto::v1::BoundingBox;
use serde::{Deserialize, Serialize};

use super::preprocess::Preprocessing;

/// Left, top, width and height, in fractions of a picture.
pub(crate) type Window = [f32; 4];

/// Share of the squashed picture in an embedding, beside the publisher's crop. Alone it finds fewer pictures of the same kind:
/// their subject is mostly in the middle.
pub(crate) const SQUASHED_SHARE: f32 = 0.4;
/// A picture is long from this ratio of its sides on: phones' screens are, and 16:9 is not.
const LONG_RATIO: f32 = 1.9;
/// Most views along a picture. Those of a very long one are not square.
const MAX_VIEWS: f32 = 12.0;
/// Side of a region of the grid, as a fraction of the picture's.
const REGION_SIDE: f32 = 0.4;
/// No region of the grid is longer than this ratio of its sides, unless there would be more than `MAX_COLUMNS` in a row.
const REGION_RATIO: f32 = 1.8;
const MAX_COLUMNS: f32 = 8.0;
/// Neighboring windows overlap by at least this much of their length.
const OVERLAP: f32 = 0.25;

/// What is embedded of a picture. All but the regions begin with the embedding of the picture itself.
#[derive(Debug, Clone, Default, PartialEq, Serialize, Deserialize)]
pub enum Framing {
    /// What the model's publisher shows it, which may be only the middle.
    #[default]
    Published,
    /// All of it.
    Whole,
    /// All of it, and views along it if it is long.
    Views,
    /// Only these regions: left, top, width and height from 0 to 1. Without any, those of a grid.
    Regions(Vec<[f32; 4]>),
}

/// One run of a model.
#[derive(Debug, Clone, Copy, PartialEq)]
pub(crate) enum View {
    /// As the model's publisher prepares the picture.
    Published,
    /// All of the picture, whatever its shape.
    Squashed,
    /// A part of it, likewise, which has an embedding of its own.
    Part(Window),
}

impl Framing {
    /// The regions of these boxes.
    pub fn regions(named: &[BoundingBox]) -> Self {
        Self::Regions(named.iter().copied().map(boxes::to_array).collect())
    }

    /// The views of a picture of `size` for a model with these `steps`: 1 to 24.
    pub(crate) fn views(&self, steps: &Preprocessing, size: (u32, u32)) -> Vec<View> {
        let whole = if steps.crop.is_some() {
            vec![View::Published, View::Squashed]
        } else {
            vec![View::Published]
        };
        match self {
            Self::Published => vec![View::Published],
            Self::Whole => whole,
            Self::Views => whole
                .into_iter()
                .chain(along(size).into_iter().map(View::Part))
                .collect(),
            Self::Regions(named) if named.is_empty() => grid(size).into_iter().map(View::Part).collect(),
            Self::Regions(named) => named.iter().copied().map(View::Part).collect(),
        }
    }

    /// The shortest side of a view, as a fraction of the picture's shorter side, or less.
    pub(crate) fn least_side(&self) -> f32 {
        match self {
            Self::Regions(named) => named
                .iter()
                .map(|window| shorter_side(*window))
                .reduce(f32::min)
                .unwrap_or(REGION_SIDE),
            _ => 1.0,
        }
    }
}

pub(crate) fn shorter_side([_, _, width, height]: Window) -> f32 {
    width.min(height)
}

/// The views along a picture; none unless it is long.
fn along(size: (u32, u32)) -> Vec<Window> {
    if ratio(size) < LONG_RATIO {
        Vec::new()
    } else {
        windows(size, &spans(1.0 / ratio(size), MAX_VIEWS), &[(0.0, 1.0)])
    }
}

/// Three by three regions that overlap; more along a long picture.
fn grid(size: (u32, u32)) -> Vec<Window> {
    let length = REGION_SIDE * (REGION_RATIO / ratio(size)).min(1.0);
    windows(size, &spans(length, MAX_COLUMNS), &spans(REGION_SIDE, MAX_COLUMNS))
}

fn ratio((width, height): (u32, u32)) -> f32 {
    width.max(height) as f32 / width.min(height).max(1) as f32
}

/// Start and length of 2 to `most` even spans that cover 0 to 1. They have this `length`, or as much more as that takes.
fn spans(length: f32, most: f32) -> Vec<(f32, f32)> {
    let length = length.max(1.0 / (most - (most - 1.0) * OVERLAP));
    // The subtraction keeps rounding from adding a step.
    let steps = ((1.0 - length) / (length * (1.0 - OVERLAP)) - 0.001).ceil().max(1.0);
    (0..=steps as usize)
        .map(|step| (step as f32 * (1.0 - length) / steps, length))
        .collect()
}

/// A window for each span `along` the longer side of a picture with each one `across` it.
fn windows((width, height): (u32, u32), along: &[(f32, f32)], across: &[(f32, f32)]) -> Vec<Window> {
    let (columns, rows) = if width >= height {
        (along, across)
    } else {
        (across, along)
    };
    rows.iter()
        .flat_map(|(top, height)| columns.iter().map(|(left, width)| [*left, *top, *width, *height]))
        .collect()
}

/// Whether pixels (three bytes each, `width` in a row) show nothing: they have hardly an edge, like a sky or an empty page.
pub(crate) fn is_blank(pixels: &[u8], width: usize) -> bool {
    /// An edge is a difference of more than so many levels between pixels that are `APART`.
    const EDGE: u8 = 12;
    const APART: usize = 6;
    const MOST_EDGES_PER_MILLE: usize = 1;
    let pixels = pixels.as_chunks::<3>().0;
    let mut edges = 0;
    let mut looked_at = 0;
    for at in (0..pixels.len()).step_by(5).filter(|at| at % width + APART < width) {
        let differs = |other: &[u8; 3]| other.iter().zip(pixels[at]).any(|(a, b)| a.abs_diff(b) > EDGE);
        edges += usize::from(
            [APART, APART * width]
                .iter()
                .filter_map(|step| pixels.get(at + step))
                .any(differs),
        );
        looked_at += 1;
    }
    edges * 1000 < looked_at * MOST_EDGES_PER_MILLE
}

#[cfg(test)]
mod tests {
    use omma_common::limits::MAX_REGIONS;
    use proptest::prelude::*;

    use super::*;

    proptest! {
        #[test]
        fn parts_cover_the_picture(width in prop_oneof![1u32..500, 1u32..100_000], height in 1u32..500, x in 0f32..1.0, y in 0f32..1.0) {
            for size in [(width, height), (height, width)] {
                for parts in [grid(size), along(size)].into_iter().filter(|parts| !parts.is_empty()) {
                    prop_assert!(parts.len() <= MAX_REGIONS);
                    prop_assert!(parts.iter().all(|part| boxes::check(boxes::from_array(*part)).is_ok()), "{parts:?}");
                    let has = |[left, top, w, h]: &Window| (*left..left + w + 1e-5).contains(&x) && (*top..top + h + 1e-5).contains(&y);
                    prop_assert!(parts.iter().any(has), "{parts:?}");
                }
            }
        }
    }

    #[test]
    fn only_long_pictures_have_views_and_more_regions() {
        let sizes = [
            (100, 100),
            (4000, 3000),
            (1920, 1080),
            (390, 844),
            (2000, 500),
            (1, 20_000),
        ];
        let counts = sizes.map(|size| (along(size).len(), grid(size).len()));
        assert_eq!(counts, [(0, 9), (0, 9), (0, 9), (3, 12), (5, 24), (12, 24)]);
    }

    #[test]
    fn a_gradient_is_blank_and_a_small_mark_is_not() {
        let sky: Vec<u8> = (0..224 * 224).flat_map(|at| [90, 120, (at / 224) as u8]).collect();
        assert!(is_blank(&sky, 224));
        let mut bird = sky;
        (100..112).for_each(|row| bird[3 * (224 * row + 50)..][..3 * 12].fill(0));
        assert!(!is_blank(&bird, 224));
    }
}
