//! A region of changed pixels, and what its shape says.

use crate::affine::Point;

/// A line of words is at least so many times as long as high.
const LINE: f32 = 2.5;
/// Several lines of words, or a logo, are strokes: the region's rows cross so many on average.
const STROKES: f32 = 4.0;
/// A watermark at a slant is wider than this share of the picture, and fills less than that share of its bounds.
const SLANTED: (f32, f32) = (0.3, 0.2);
/// Logos sit within this share of the sides from a corner.
const CORNER: f32 = 0.25;
/// In a plate, at least this share of the rows has an unbroken run of that share of its width. Letters have gaps.
const PLATE: (f32, f32) = (0.15, 0.6);
/// A plate is wider than any one letter, and higher than letters that run into each other.
const SMALLEST_PLATE: Point = [48.0, 11.0];

/// Changed pixels near each other.
pub(super) struct Region {
    pub(super) pixels: Vec<[usize; 2]>,
    /// The least and the greatest x and y.
    pub(super) bounds: [[usize; 2]; 2],
    /// How often it has the weight that a region needs.
    pub(super) weight: f32,
}

impl Region {
    /// A line, strokes, or anything in a corner of a picture of this size. A lump elsewhere is more likely a thing that
    /// came into view.
    pub(super) fn is_mark(&self, size: Point) -> bool {
        let ([low, high], [width, height]) = (self.bounds, self.size());
        let is_at_side = |i: usize| high[i] as f32 <= CORNER * size[i] || low[i] as f32 >= (1.0 - CORNER) * size[i];
        width >= LINE * height
            || (is_at_side(0) && is_at_side(1))
            || (width > SLANTED.0 * size[0] && (self.pixels.len() as f32) < SLANTED.1 * width * height)
            || self.runs().len() as f32 >= STROKES * height
    }

    /// The solid band on which a caption is written.
    pub(super) fn is_plate(&self) -> bool {
        let [width, height] = self.size();
        let long = || {
            self.runs()
                .into_iter()
                .filter(|&length| length as f32 >= PLATE.1 * width)
                .count()
        };
        width >= SMALLEST_PLATE[0].max(LINE * height)
            && height >= SMALLEST_PLATE[1]
            && long() as f32 >= PLATE.0 * height
    }

    pub(super) fn size(&self) -> Point {
        [0, 1].map(|i| (self.bounds[1][i] - self.bounds[0][i] + 1) as f32)
    }

    /// The lengths of the unbroken runs of pixels in all rows.
    fn runs(&self) -> Vec<usize> {
        let mut pixels: Vec<_> = self.pixels.iter().map(|&[x, y]| y << 16 | x).collect();
        pixels.sort_unstable();
        pixels
            .chunk_by(|left, right| left + 1 == *right)
            .map(<[_]>::len)
            .collect()
    }
}
