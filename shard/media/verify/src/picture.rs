//! What comparisons need of one thumbnail.

use std::cmp::Ordering;
use std::sync::OnceLock;

use crate::affine::Point;
use crate::align::{self, Feature, MINIATURE};
use crate::locate::Pyramid;
use crate::plane::Plane;

/// Larger pictures are reduced to the usual thumbnail's short and long side, which bounds the cost of all that follows.
const LARGEST: (f32, f32) = (256.0, 1024.0);
/// Colour is kept for squares of so many pixels: JPEG keeps little more.
pub(crate) const COLOUR_STEP: usize = 4;
/// With a side below this, a picture has no room for features and blocks.
const SMALLEST_SIDE: usize = 24;
/// A blank picture's levels are no further apart than compression puts them.
const BLANK_RANGE: u8 = 4;
/// Every so many-th pixel is counted to find the ground; a prime, so that they form no columns.
const GROUND_STEP: usize = 13;

/// What comparisons need of one thumbnail: grey pixels, coarse colour and, once needed, features and a pyramid.
#[derive(Debug)]
pub struct Picture {
    pub(crate) grey: Plane<u8>,
    /// Cb and Cr of JPEG, around 0.
    pub(crate) colour: [Plane<i8>; 2],
    /// The grey pixels, squashed to a small square.
    pub(crate) miniature: Plane,
    is_blank: bool,
    features: OnceLock<Vec<Feature>>,
    pyramid: OnceLock<Pyramid>,
}

impl Picture {
    /// `rgb` is sRGB, 3 bytes a pixel, row by row. `None` if its length does not fit or a side is 0.
    pub fn new(width: u32, height: u32, rgb: &[u8]) -> Option<Self> {
        let (width, height) = (width as usize, height as usize);
        if rgb.is_empty() || width.checked_mul(height)?.checked_mul(3)? != rgb.len() {
            return None;
        }
        let pixels = rgb.as_chunks::<3>().0;
        let values = pixels
            .iter()
            .map(|&[red, green, blue]| luma([red.into(), green.into(), blue.into()]))
            .collect();
        let mut grey = Plane { width, height, values };
        let scale = (LARGEST.0 / width.min(height) as f32).min(LARGEST.1 / width.max(height) as f32);
        if scale < 1.0 {
            let scaled = |side: usize| ((side as f32 * scale).round() as usize).max(1);
            grey = grey.resized(scaled(width), scaled(height));
        }
        let colour = coarse_colour(
            pixels,
            width,
            [grey.width, grey.height].map(|side| side.div_ceil(COLOUR_STEP)),
        );
        let miniature = grey.resized(MINIATURE, MINIATURE);
        let grey = grey.map(|level| (level + 0.5) as u8);
        let (low, high) = grey
            .values
            .iter()
            .fold((u8::MAX, 0), |(low, high), &v| (low.min(v), high.max(v)));
        Some(Self {
            grey,
            colour,
            miniature,
            is_blank: high - low <= BLANK_RANGE,
            features: OnceLock::new(),
            pyramid: OnceLock::new(),
        })
    }

    pub(crate) fn features(&self) -> &[Feature] {
        self.features.get_or_init(|| align::features(&self.grey.map(f32::from)))
    }

    pub(crate) fn pyramid(&self) -> &Pyramid {
        self.pyramid.get_or_init(|| Pyramid::new(self.grey.map(f32::from)))
    }

    pub(crate) fn size(&self) -> Point {
        self.grey.size()
    }

    pub(crate) fn is_tiny(&self) -> bool {
        self.grey.width.min(self.grey.height) < SMALLEST_SIDE
    }

    pub(crate) fn is_blank(&self) -> bool {
        self.is_blank
    }

    /// The most common level, and the share of the pixels that have about that.
    pub(crate) fn ground(&self) -> (usize, f32) {
        let mut counts = [0_u32; 256];
        self.grey
            .values
            .iter()
            .step_by(GROUND_STEP)
            .for_each(|&level| counts[usize::from(level)] += 1);
        let near = counts
            .windows(usize::from(BLANK_RANGE) + 1)
            .map(|near| near.iter().sum::<u32>());
        let (level, count) = near.enumerate().max_by_key(|(_, count)| *count).unwrap_or_default();
        (level, count as f32 / counts.iter().sum::<u32>() as f32)
    }

    /// An order that depends only on the pixels.
    pub(crate) fn order(&self, other: &Self) -> Ordering {
        (&self.grey, &self.colour).cmp(&(&other.grey, &other.colour))
    }
}

/// As in JPEG (ITU-R BT.601).
#[inline]
fn luma([red, green, blue]: [f32; 3]) -> f32 {
    0.299 * red + 0.587 * green + 0.114 * blue
}

/// The means of Cb and Cr in a grid of so many columns and rows.
fn coarse_colour(pixels: &[[u8; 3]], width: usize, [columns, rows]: [usize; 2]) -> [Plane<i8>; 2] {
    let height = pixels.len() / width;
    let mut means = Plane {
        width: columns,
        height: rows,
        values: Vec::with_capacity(columns * rows),
    };
    let mut sums = vec![[0.0; 3]; width];
    for row in 0..rows {
        let (top, bottom) = (row * height / rows, (row + 1) * height / rows);
        sums.fill([0.0; 3]);
        for line in pixels[top * width..bottom * width].chunks_exact(width) {
            sums.as_flattened_mut()
                .iter_mut()
                .zip(line.as_flattened())
                .for_each(|(sum, &v)| *sum += f32::from(v));
        }
        means.values.extend((0..columns).map(|column| {
            let cell = &sums[column * width / columns..(column + 1) * width / columns];
            let count = (cell.len() * (bottom - top)) as f32;
            let [red, green, blue] = cell
                .iter()
                .fold([0.0; 3], |a, b| [a[0] + b[0], a[1] + b[1], a[2] + b[2]]);
            [red / count, green / count, blue / count]
        }));
    }
    [(2, 0.564), (0, 0.713)]
        .map(|(channel, factor)| means.map(|rgb| (factor * (rgb[channel] - luma(rgb))).round() as i8))
}
