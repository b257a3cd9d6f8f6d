//! The area that two aligned images have in common, resampled to one pixel grid.

use std::ops::Range;

use crate::affine::{Affine, Point, corners};
use crate::plane::Plane;
use crate::thumbnail::Thumbnail;

/// Both images are blurred with this sigma, in pixels, which hides resampling artifacts and most JPEG ringing.
const SMOOTHING_SIGMA: f32 = 0.8;
/// The variance of the blur that is inherent in a pixel, whose sigma is about half the pixel's side.
const PIXEL_VARIANCE: f32 = 0.25;
/// This many pixels along the edges are ignored. They may be mixed with the color of an added border, or with the color
/// that fills the empty corners of a rotated image.
const EDGE_MARGIN: f32 = 2.5;
/// The stride at which rows are sampled to compute the mean difference.
const ROW_STRIDE: usize = 3;
/// Rows are resampled in chunks of this many pixels, so that only the chunks near an edge take the slow path of
/// [`Plane::sample_line`].
const RESAMPLING_CHUNK: usize = 32;

/// Two aligned images on a common pixel grid.
///
/// In every per-image array, index 0 is the image that shows the overlap at the lower resolution, and index 1 is the
/// other one. The grid is a rectangle of pixels of image 0, and image 1 is warped onto it.
pub(crate) struct Overlap<'a> {
    pub(super) images: [&'a Thumbnail; 2],
    /// The transforms from the grid to the pixels of each image.
    pub(super) to_images: [Affine; 2],
    /// The smoothed gray levels of each image on the grid.
    pub(super) planes: [Plane; 2],
    /// For each row of the grid, the columns that lie well inside both images. They never touch the edge of the grid.
    pub(super) row_spans: Vec<Range<usize>>,
    /// Image 1 after smoothing and before warping.
    warp_source: Plane,
    /// Whether image 0 is the `second` argument of [`Overlap::new`].
    is_swapped: bool,
}

impl<'a> Overlap<'a> {
    /// Resamples two images to a common grid. `transform` maps pixels of `first` to pixels of `second`.
    /// Returns `None` if the images do not overlap.
    pub(crate) fn new(first: &'a Thumbnail, second: &'a Thumbnail, transform: Affine) -> Option<Self> {
        let is_swapped = transform.scale() < 1.0;
        let [low_res, high_res] = if is_swapped { [second, first] } else { [first, second] };
        let low_to_high = if is_swapped { transform.inverse() } else { transform };

        // The grid is the bounding box of the high-resolution image, clipped to the low-resolution image.
        let high_res_corners = corners(high_res.size()).map(|corner| low_to_high.inverse().apply(corner));
        let [columns, rows] = [0, 1].map(|axis| {
            let coordinates = high_res_corners.map(|corner| corner[axis]);
            let min = coordinates.into_iter().fold(f32::MAX, f32::min);
            let max = coordinates.into_iter().fold(0.0, f32::max);
            min as usize..max.ceil().min(low_res.size()[axis]) as usize
        });
        if columns.is_empty() || rows.is_empty() {
            return None;
        }

        let mut cropped = Plane {
            width: columns.len(),
            height: rows.len(),
            values: Vec::new(),
        };
        for y in rows.clone() {
            let levels = &low_res.gray.row(y)[columns.clone()];
            cropped.values.extend(levels.iter().map(|&level| f32::from(level)));
        }
        let low_res_plane = cropped.blurred(SMOOTHING_SIGMA);

        // Blur the high-resolution image so that both have the same total blur on the grid.
        let total_variance = (SMOOTHING_SIGMA.powi(2) + PIXEL_VARIANCE) * low_to_high.scale().powi(2);
        let warp_source = high_res
            .gray
            .map(f32::from)
            .blurred((total_variance - PIXEL_VARIANCE).sqrt());

        let grid_to_low = Affine::translation([columns.start as f32, rows.start as f32]);
        let mut overlap = Self {
            images: [low_res, high_res],
            to_images: [grid_to_low, grid_to_low.then(low_to_high)],
            planes: [low_res_plane.clone(), low_res_plane],
            row_spans: Vec::new(),
            warp_source,
            is_swapped,
        };
        // This fills in `planes[1]` and `row_spans`.
        overlap.apply_correction(Affine::IDENTITY);
        Some(overlap)
    }

    /// Converts the index of an image in this overlap to its position in the arguments of [`Overlap::new`].
    pub(super) fn input_index(&self, image: usize) -> usize {
        if self.is_swapped { 1 - image } else { image }
    }

    /// Returns the current transform from pixels of the `first` image to pixels of the `second`.
    pub(crate) fn transform(&self) -> Affine {
        let low_to_high = self.to_images[0].inverse().then(self.to_images[1]);
        if self.is_swapped {
            low_to_high.inverse()
        } else {
            low_to_high
        }
    }

    /// Returns the width and height of the grid.
    pub(super) fn size(&self) -> Point {
        self.planes[0].size()
    }

    /// Warps image 1 again, sampling it at the positions to which `correction` maps the grid.
    pub(super) fn apply_correction(&mut self, correction: Affine) {
        let warp = correction.then(self.to_images[1]);
        let width = self.planes[1].width;
        let is_identity_warp = warp == Affine::IDENTITY && width == self.warp_source.width;

        for (y, row) in self.planes[1].values.chunks_exact_mut(width).enumerate() {
            if is_identity_warp {
                row.copy_from_slice(self.warp_source.row(y));
                continue;
            }
            for (x, chunk) in (0..).step_by(RESAMPLING_CHUNK).zip(row.chunks_mut(RESAMPLING_CHUNK)) {
                let start = warp.apply([x as f32 + 0.5, y as f32 + 0.5]);
                self.warp_source.sample_line(start, warp.x_step(), chunk);
            }
        }

        self.to_images[1] = warp;
        self.update_row_spans(0.0);
    }

    /// Recomputes `row_spans`, leaving out [`EDGE_MARGIN`] plus `extra_margin` pixels along the edges of both images.
    pub(super) fn update_row_spans(&mut self, extra_margin: f32) {
        let margin = EDGE_MARGIN + extra_margin;
        self.row_spans = (0..self.planes[0].height)
            .map(|row| self.row_span(row, margin))
            .collect();
    }

    /// Returns the columns of a row that lie at least `margin` pixels inside both images.
    fn row_span(&self, row: usize, margin: f32) -> Range<usize> {
        let [width, height] = self.size();
        let warp = self.to_images[1];
        let source_margin = margin * warp.scale();
        let y = row as f32 + 0.5;

        // The row is a line in image 1. Clip it against that image's edges, one axis at a time.
        let mut start = margin;
        let mut end = width - margin;
        for axis in 0..2 {
            let origin = warp.apply([0.0, y])[axis];
            let step = warp.x_step()[axis];
            // Avoid a division by zero if the row is parallel to these edges.
            let step = if step.abs() < f32::EPSILON { f32::EPSILON } else { step };
            let edges = [source_margin, self.warp_source.size()[axis] - source_margin];
            let mut crossings = edges.map(|edge| (edge - origin) / step);
            if step < 0.0 {
                crossings.reverse();
            }
            start = start.max(crossings[0]);
            end = end.min(crossings[1]);
        }

        if start < end && (margin..=height - margin).contains(&y) {
            start.round() as usize..end.round() as usize
        } else {
            0..0
        }
    }

    /// Returns whether a pixel of the grid lies well inside both images.
    pub(super) fn contains(&self, x: usize, y: usize) -> bool {
        self.row_spans.get(y).is_some_and(|span| span.contains(&x))
    }

    /// Returns whether the overlap contains a rectangle, given by its top left and bottom right pixels. The overlap is
    /// convex, so only the corners are checked.
    pub(super) fn contains_rectangle(&self, [left, top]: [usize; 2], [right, bottom]: [usize; 2]) -> bool {
        [top, bottom]
            .into_iter()
            .all(|y| self.contains(left, y) && self.contains(right, y))
    }

    /// Estimates the mean absolute difference between the images, in gray levels.
    pub(super) fn mean_absolute_difference(&self) -> f32 {
        let mut sum = 0.0;
        let mut count = 0;
        for (y, span) in self.row_spans.iter().enumerate().step_by(ROW_STRIDE) {
            let [a, b] = self.planes.each_ref().map(|plane| &plane.row(y)[span.clone()]);
            sum += a.iter().zip(b).map(|(a, b)| (a - b).abs()).sum::<f32>();
            count += span.len();
        }
        sum / count.max(1) as f32
    }
}
