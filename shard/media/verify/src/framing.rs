//! Compares the framing of two aligned images: does one extend beyond the other, and what does it show there?
//!
//! The part of an image that lies outside the other image is called its *margin*. Distances are in pixels of the
//! lower-resolution image. A *caption bar* is a strip of plain background with text that was added to an image.

use omma_media::compare::Kind;

use crate::affine::{Affine, Point, corners, distance};
use crate::thumbnail::Thumbnail;

/// The margin width that rounding and alignment error can cause.
const EDGE_TOLERANCE: f32 = 1.2;
/// The maximum offset between the centers of two equally framed copies. A larger one means that the camera has moved.
const MAX_CENTER_OFFSET: f32 = 0.45;
/// An image only counts as a crop if more than this fraction of the other image was cut off.
const MIN_CROPPED_FRACTION: f32 = 0.04;
/// Pixels within this many gray levels of the background level count as background.
const BACKGROUND_TOLERANCE: usize = 6;
/// A margin is a solid border if more than this fraction of it is background.
const SOLID_BORDER_BACKGROUND_FRACTION: f32 = 0.97;
/// A margin can be a caption bar if more than this fraction of it is background.
const CAPTION_BAR_BACKGROUND_FRACTION: f32 = 0.6;
/// The maximum fraction of an image that caption bars can cover.
const MAX_CAPTION_BAR_AREA: f32 = 0.45;
/// The maximum anisotropy (relative difference in scale between directions) of a crop. Cropping preserves shapes, while
/// a change of viewpoint does not.
const MAX_ANISOTROPY: f32 = 0.015;
/// The horizontal and vertical stride at which a margin is sampled.
const SAMPLE_STRIDE: usize = 3;

/// How the framing of two aligned images differs.
pub(crate) struct Framing {
    /// How the images are related, provided that their pixels match in the overlap.
    pub(crate) kind: Kind,
    /// Whether either image has an axis-aligned border or caption bar that the other lacks.
    pub(crate) has_border: bool,
    /// For the first and the second image, whether it was padded with a border, or with corner fill after a rotation.
    pub(crate) is_padded: [bool; 2],
    /// The fraction of the larger image that the other image covers.
    pub(crate) overlap_fraction: f32,
}

/// The part of an image that lies outside the other image.
struct Margin {
    /// The area, as a fraction of the image.
    area_fraction: f32,
    /// The largest distance by which the image extends beyond the other.
    width: f32,
    /// Whether the margin is a solid color or a caption bar.
    is_border: bool,
    /// Whether the margin is a border that was added, as opposed to a continuation of a solid background.
    is_padding: bool,
}

impl Margin {
    fn has_content(&self) -> bool {
        self.width > EDGE_TOLERANCE && !self.is_border
    }

    fn has_border(&self) -> bool {
        self.width > EDGE_TOLERANCE && self.is_border
    }
}

/// Compares the framing of two images. `transform` maps pixels of `first` to pixels of `second`.
pub(crate) fn compare_framing(first: &Thumbnail, second: &Thumbnail, transform: Affine) -> Framing {
    let first_margin = measure_margin(first, second, transform);
    let second_margin = measure_margin(second, first, transform.inverse());
    let is_axis_aligned = transform.is_axis_aligned();

    let kind = if first_margin.width.max(second_margin.width) <= EDGE_TOLERANCE {
        if center_offset(first, second, transform) > MAX_CENTER_OFFSET {
            Kind::SimilarShot
        } else {
            Kind::SameImage
        }
    } else if transform.anisotropy() > MAX_ANISOTROPY {
        Kind::SimilarShot
    } else if !is_axis_aligned && is_rotated_in_place(first, second, transform) {
        Kind::SameImage
    } else {
        match (first_margin.has_content(), second_margin.has_content()) {
            // Each image shows something that the other does not, so the camera has moved.
            (true, true) => Kind::SimilarShot,
            (true, false) if first_margin.area_fraction > MIN_CROPPED_FRACTION => Kind::SecondIsPart,
            (false, true) if second_margin.area_fraction > MIN_CROPPED_FRACTION => Kind::FirstIsPart,
            _ => Kind::SameImage,
        }
    };

    Framing {
        kind,
        has_border: is_axis_aligned && (first_margin.has_border() || second_margin.has_border()),
        is_padded: [first_margin.is_padding, second_margin.is_padding],
        overlap_fraction: 1.0 - first_margin.area_fraction.max(second_margin.area_fraction),
    }
}

/// Returns whether one image is the other rotated about its center on a canvas of the same size, which cuts off the
/// corners.
fn is_rotated_in_place(first: &Thumbnail, second: &Thumbnail, transform: Affine) -> bool {
    let scaled_size = first.size().map(|side| side * transform.scale());
    // The division converts from pixels of `second` to pixels of the lower-resolution image.
    let size_difference = distance(scaled_size, second.size()) / transform.scale().max(1.0);
    center_offset(first, second, transform) < 2.0 * EDGE_TOLERANCE && size_difference < 4.0 * EDGE_TOLERANCE
}

/// Returns the distance between the centers of the aligned images.
fn center_offset(first: &Thumbnail, second: &Thumbnail, transform: Affine) -> f32 {
    let center = |image: &Thumbnail| image.size().map(|side| side / 2.0);
    distance(transform.apply(center(first)), center(second)) / transform.scale().max(1.0)
}

/// Measures the part of `image` that lies outside `other`. `transform` maps pixels of `image` to pixels of `other`.
fn measure_margin(image: &Thumbnail, other: &Thumbnail, transform: Affine) -> Margin {
    let [other_width, other_height] = other.size();
    // The size of a pixel of the lower-resolution image, in pixels of `other`.
    let pixel_size = transform.scale().max(1.0);
    // The signed distance from the edge of `other`: positive outside, and negative inside.
    let distance_outside = |point: Point| {
        let [x, y] = transform.apply(point);
        (-x).max(x - other_width).max(-y).max(y - other_height) / pixel_size
    };

    let width = corners(image.size())
        .into_iter()
        .map(distance_outside)
        .fold(0.0, f32::max);
    if width <= EDGE_TOLERANCE {
        return Margin {
            area_fraction: 0.0,
            width,
            is_border: false,
            is_padding: false,
        };
    }

    // Build histograms of the margin, and of a thin strip just inside the overlap. Both omit the pixels closest to the
    // edge of `other`, which alignment error could put on the wrong side.
    let mut margin_histogram = [0.0_f32; 256];
    let mut strip_histogram = [0.0_f32; 256];
    let mut samples_outside = 0.0_f32;
    let mut sample_count = 0.0;
    for y in (0..image.gray.height).step_by(SAMPLE_STRIDE) {
        for x in (0..image.gray.width).step_by(SAMPLE_STRIDE) {
            let distance = distance_outside([x as f32 + 0.5, y as f32 + 0.5]);
            let level = usize::from(image.gray.at(x, y));
            if distance > 2.0 * EDGE_TOLERANCE {
                margin_histogram[level] += 1.0;
            }
            if (-4.0 * EDGE_TOLERANCE..-EDGE_TOLERANCE).contains(&distance) {
                strip_histogram[level] += 1.0;
            }
            if distance > 0.0 {
                samples_outside += 1.0;
            }
            sample_count += 1.0;
        }
    }
    let area_fraction = samples_outside / sample_count;

    // The background is the most common gray level of the margin.
    let background = (0..256)
        .max_by(|&a, &b| count_near(&margin_histogram, a).total_cmp(&count_near(&margin_histogram, b)))
        .unwrap_or(0);
    let background_fraction =
        |histogram: &[f32; 256]| count_near(histogram, background) / histogram.iter().sum::<f32>().max(1.0);

    // Distinguish a caption bar from the cropped-off part of a document. Both are mostly background, but a document's
    // background continues into the overlap.
    let background_ends_at_edge = background_fraction(&strip_histogram) < CAPTION_BAR_BACKGROUND_FRACTION / 2.0;
    let is_solid = background_fraction(&margin_histogram) > SOLID_BORDER_BACKGROUND_FRACTION;
    let is_caption_bar = background_fraction(&margin_histogram) > CAPTION_BAR_BACKGROUND_FRACTION
        && background_ends_at_edge
        && area_fraction < MAX_CAPTION_BAR_AREA;
    let is_border = is_solid || is_caption_bar;
    Margin {
        area_fraction,
        width,
        is_border,
        is_padding: is_border && (background_ends_at_edge || !transform.is_axis_aligned()),
    }
}

/// Returns the number of samples within [`BACKGROUND_TOLERANCE`] of `level`.
fn count_near(histogram: &[f32; 256], level: usize) -> f32 {
    let levels = level.saturating_sub(BACKGROUND_TOLERANCE)..=(level + BACKGROUND_TOLERANCE).min(255);
    histogram[levels].iter().sum()
}
