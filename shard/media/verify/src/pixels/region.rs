//! A connected region of changed pixels, and heuristics that classify its shape.
//!
//! A pixel is *changed* if two aligned images differ at it. A *run* is a horizontal sequence of adjacent changed
//! pixels.

use crate::affine::Point;

/// The minimum ratio of width to height for a line of text.
const MIN_TEXT_LINE_ASPECT_RATIO: f32 = 2.5;
/// Multi-line text and logos consist of strokes, so their rows have at least this many separate runs on average.
const MIN_RUNS_PER_ROW: f32 = 4.0;
/// A diagonal watermark is wider than this fraction of the image.
const MIN_DIAGONAL_WATERMARK_WIDTH: f32 = 0.3;
/// A diagonal watermark fills less than this fraction of its bounding box.
const MAX_DIAGONAL_WATERMARK_FILL: f32 = 0.2;
/// A corner logo lies within this fraction of the image's width and height from a corner.
const CORNER_FRACTION: f32 = 0.25;
/// A row is solid if it has an unbroken run of this fraction of the region's width. Rows of letters have gaps.
const SOLID_ROW_RUN_FRACTION: f32 = 0.6;
/// The minimum fraction of solid rows in a banner.
const MIN_BANNER_SOLID_ROW_FRACTION: f32 = 0.15;
/// The minimum width of a banner in pixels, which exceeds that of any single letter.
const MIN_BANNER_WIDTH: f32 = 48.0;
/// The minimum height of a banner in pixels. A thinner region may be tiny text, whose letters merge into solid rows.
const MIN_BANNER_HEIGHT: f32 = 11.0;

/// A group of changed pixels that are close to each other.
pub(super) struct Region {
    /// The `[x, y]` coordinates of the pixels, relative to the area in which the two images overlap.
    pub(super) pixels: Vec<[usize; 2]>,
    /// The top left pixel of the bounding box.
    pub(super) min: [usize; 2],
    /// The bottom right pixel of the bounding box.
    pub(super) max: [usize; 2],
    /// The total difference of the pixels, scaled so that 1 is the threshold for a significant change.
    pub(super) significance: f32,
}

impl Region {
    /// Creates an empty region. Its bounding box is invalid until a pixel is added.
    pub(super) fn new() -> Self {
        Self {
            pixels: Vec::new(),
            min: [usize::MAX; 2],
            max: [0; 2],
            significance: 0.0,
        }
    }

    pub(super) fn add_pixel(&mut self, [x, y]: [usize; 2], significance: f32) {
        self.pixels.push([x, y]);
        self.min = [self.min[0].min(x), self.min[1].min(y)];
        self.max = [self.max[0].max(x), self.max[1].max(y)];
        self.significance += significance;
    }

    /// Returns whether the region is shaped like text, a watermark or a logo. A compact blob that is not in a corner is
    /// more likely an object that has come into view.
    pub(super) fn has_overlay_shape(&self, image_size: Point) -> bool {
        let [width, height] = self.size();
        let is_near_edge = |axis: usize| {
            self.max[axis] as f32 <= CORNER_FRACTION * image_size[axis]
                || self.min[axis] as f32 >= (1.0 - CORNER_FRACTION) * image_size[axis]
        };

        let is_text_line = width >= MIN_TEXT_LINE_ASPECT_RATIO * height;
        let is_in_corner = is_near_edge(0) && is_near_edge(1);
        let is_diagonal_watermark = width > MIN_DIAGONAL_WATERMARK_WIDTH * image_size[0]
            && (self.pixels.len() as f32) < MAX_DIAGONAL_WATERMARK_FILL * width * height;
        is_text_line
            || is_in_corner
            || is_diagonal_watermark
            || self.run_lengths().len() as f32 >= MIN_RUNS_PER_ROW * height
    }

    /// Returns whether the region is a banner: a solid band that serves as the background of a caption.
    pub(super) fn is_banner(&self) -> bool {
        let [width, height] = self.size();
        if width < MIN_BANNER_WIDTH.max(MIN_TEXT_LINE_ASPECT_RATIO * height) || height < MIN_BANNER_HEIGHT {
            return false;
        }

        let solid_rows = self
            .run_lengths()
            .into_iter()
            .filter(|&length| length as f32 >= SOLID_ROW_RUN_FRACTION * width)
            .count();
        solid_rows as f32 >= MIN_BANNER_SOLID_ROW_FRACTION * height
    }

    /// Returns the width and height of the bounding box.
    pub(super) fn size(&self) -> Point {
        [0, 1].map(|axis| (self.max[axis] - self.min[axis] + 1) as f32)
    }

    /// Returns the lengths of all horizontal runs of consecutive pixels.
    fn run_lengths(&self) -> Vec<usize> {
        // Pack each pixel into one integer, with x in the low 16 bits and y above them. These keys sort in row-major
        // order, and two keys differ by 1 only if their pixels are horizontal neighbors.
        let mut keys: Vec<usize> = self.pixels.iter().map(|&[x, y]| y << 16 | x).collect();
        keys.sort_unstable();
        keys.chunk_by(|left, right| left + 1 == *right)
            .map(<[_]>::len)
            .collect()
    }
}
