//! Detects document pages that may show text that their embedded text lacks, such as a scan with a digital stamp, or a
//! poster whose letters were converted to outlines. OCR reads these pages even though they have embedded text.

use hayro::kurbo::Rect;

use crate::output::DecoderOutput;

/// Equal to `omma_common::file_attributes::HAS_RASTER_CONTENT`.
const RASTER_CONTENT_ATTRIBUTE: &str = "has_raster_content";
const GRID_SIDE: usize = 32;
/// Images that together cover a smaller fraction of the page are considered decoration, such as a logo.
const MIN_IMAGE_FRACTION: f64 = 0.1;
/// If embedded text covers this fraction of the images, they are a background or a scan that already has a text layer.
const TEXT_LAYER_FRACTION: f64 = 0.3;
/// The number of curve segments in the outlines of about 20 letters. A logo or a few rounded boxes have fewer.
const MIN_OUTLINE_CURVES: usize = 150;

type Grid = [[bool; GRID_SIDE]; GRID_SIDE];

/// The cells of a coarse grid over the page that contain raster images, and those that contain embedded text.
pub(super) struct Coverage {
    page_size: (f32, f32),
    images: Grid,
    text: Grid,
    /// The number of curve segments in the page's filled paths.
    curves: usize,
}

impl Coverage {
    /// Creates an empty grid. All bounds must have the same unit as `page_size`.
    pub(super) fn new(page_size: (f32, f32)) -> Self {
        Self {
            page_size,
            images: Grid::default(),
            text: Grid::default(),
            curves: 0,
        }
    }

    pub(super) fn add_image(&mut self, bounds: Rect) {
        mark(&mut self.images, bounds, self.page_size);
    }

    pub(super) fn add_text(&mut self, bounds: Rect) {
        mark(&mut self.text, bounds, self.page_size);
    }

    pub(super) fn add_curves(&mut self, count: usize) {
        self.curves += count;
    }

    /// Records in the metadata whether the page has large images without a text layer, or shapes that may be letters.
    pub(super) fn write_metadata(&self, output: &mut DecoderOutput) {
        let cells = self.images.as_flattened().iter().zip(self.text.as_flattened());
        let image_cells = cells.filter(|(has_image, _)| **has_image);
        let image_area = image_cells.clone().count() as f64;
        let text_area = image_cells.filter(|(_, has_text)| **has_text).count() as f64;

        let page_area = (GRID_SIDE * GRID_SIDE) as f64;
        if image_area >= MIN_IMAGE_FRACTION * page_area && text_area < TEXT_LAYER_FRACTION * image_area {
            output.metadata.insert(RASTER_CONTENT_ATTRIBUTE.to_owned(), true.into());
        }
        if self.curves >= MIN_OUTLINE_CURVES {
            output.traits.push("outlines");
        }
    }
}

/// Marks the cells that `bounds` touches.
fn mark(grid: &mut Grid, bounds: Rect, (width, height): (f32, f32)) {
    let cell_range = |start: f64, end: f64, page_side: f32| {
        let scale = GRID_SIDE as f64 / f64::from(page_side);
        let end = ((end * scale).ceil() as usize).min(GRID_SIDE);
        ((start * scale) as usize).min(end)..end
    };
    for row in &mut grid[cell_range(bounds.y0, bounds.y1, height)] {
        row[cell_range(bounds.x0, bounds.x1, width)].fill(true);
    }
}
