//! Decides whether the changed regions are an overlay, such as a caption or a watermark, or different content.
//!
//! The decision rests on the outline of each region. An edge is *exclusive* to an image if the other image lacks it.
//! The outline of an overlay is exclusive to the image that has the overlay. Replaced text or a moved object has
//! exclusive edges in both images, and a recolored object has an outline that both images share.
//!
//! The *overlap* is the area that the two aligned images have in common, resampled to one pixel grid. Image 0 is the
//! image that shows this area at the lower resolution, and image 1 is the other. A *region* is a group of nearby pixels
//! at which the images differ.

use super::Overlap;
use super::region::Region;
use crate::affine::{dot, norm};
use crate::statistics::quantile;

/// An edge is exclusive to an image if its strength in the other image is below this fraction of its strength in this
/// image.
const EXCLUSIVE_EDGE_RATIO: f32 = 0.5;
/// More than this fraction of an overlay's outline must be exclusive to the image that has the overlay.
const MIN_OUTLINE_FRACTION: f32 = 0.55;
/// At most this fraction of an overlay's outline may be exclusive to the other image.
const MAX_OPPOSING_OUTLINE_FRACTION: f32 = 0.2;
/// Replaces [`MIN_OUTLINE_FRACTION`] for a banner, which is a solid band behind a caption. Where a banner happens to
/// have the same gray level as the pixels that it covers, the changed region has holes. The edges of these holes are
/// exclusive to the image without the banner, so less of the outline is exclusive to the image with it.
const MIN_BANNER_OUTLINE_FRACTION: f32 = 0.4;
/// The maximum fraction of the overlap that overlays may cover.
const MAX_OVERLAY_AREA_FRACTION: f32 = 0.3;
/// At most this fraction of an overlay's pixels may cover salient edges of the other image.
const MAX_SALIENT_EDGE_FRACTION: f32 = 0.02;
/// The surroundings of a region extend this many pixels beyond its bounding box.
const SURROUNDINGS_RADIUS: usize = 12;
/// An edge is salient if its gradient exceeds this quantile of the surrounding gradients by [`SALIENCE_MARGIN`].
const SALIENCE_QUANTILE: f32 = 0.95;
/// The margin by which a salient edge exceeds the surrounding gradients, in gray levels per pixel.
const SALIENCE_MARGIN: f32 = 4.0;
/// A gradient above this many gray levels per pixel is salient in any surroundings.
const ALWAYS_SALIENT_GRADIENT: f32 = 35.0;
/// In a document, a region that is narrower than this fraction of the overlap is a single word. That is too small to
/// tell whether it was added or replaced.
const MAX_WORD_WIDTH_FRACTION: f32 = 0.15;
/// A pixel with a gradient below this many gray levels per pixel is flat.
const FLAT_GRADIENT: f32 = 1.0;

/// The explanation for the changed regions of an overlap.
#[derive(Debug, PartialEq, Eq)]
pub(super) enum ChangeKind {
    /// There are no changed regions.
    Unchanged,
    /// All changed regions are overlays on the image with this index.
    Overlay { image: usize },
    /// The images have different content.
    Content,
}

/// Pixel counts along the outline of a region.
#[derive(Debug, Default)]
struct OutlineCounts {
    total: f32,
    /// For each image, the number of pixels at which the edge is exclusive to it.
    exclusive: [f32; 2],
    /// For each image, the number of pixels at which it is flat.
    flat: [f32; 2],
}

/// Classifies the changed regions. `is_document` says whether both images largely consist of a solid background.
pub(super) fn classify_changes(overlap: &Overlap, regions: &[Region], is_document: bool) -> ChangeKind {
    let Some(main_region) = regions.iter().max_by(|a, b| a.significance.total_cmp(&b.significance)) else {
        return ChangeKind::Unchanged;
    };

    // If there is an overlay, it is on the image with more exclusive edges along the main region's outline.
    let outline = measure_outline(overlap, main_region);
    let image: usize = if outline.exclusive[1] > outline.exclusive[0] {
        1
    } else {
        0
    };

    // Text that was added to the empty background of a document is content: a filled-in form, or a new chat message.
    let is_on_empty_background = outline.flat[1 - image] > MIN_OUTLINE_FRACTION * outline.total;
    let is_single_word = main_region.size()[0] < MAX_WORD_WIDTH_FRACTION * overlap.size()[0];
    if is_document && (is_on_empty_background || is_single_word) {
        return ChangeKind::Content;
    }

    let changed_area: usize = regions.iter().map(|region| region.pixels.len()).sum();
    let overlap_area: usize = overlap.row_spans.iter().map(ExactSizeIterator::len).sum();
    let is_overlay = changed_area as f32 <= MAX_OVERLAY_AREA_FRACTION * overlap_area as f32
        && main_region.has_overlay_shape(overlap.size())
        && regions.iter().all(|region| is_overlay_on(overlap, region, image));
    if is_overlay {
        ChangeKind::Overlay { image }
    } else {
        ChangeKind::Content
    }
}

/// Returns whether the edges of a region indicate that it was drawn on top of the image with the index `image`.
fn is_overlay_on(overlap: &Overlap, region: &Region, image: usize) -> bool {
    let other = 1 - image;
    let OutlineCounts { total, exclusive, .. } = measure_outline(overlap, region);
    if region.is_banner() {
        return exclusive[image] > MIN_BANNER_OUTLINE_FRACTION * total && exclusive[image] > exclusive[other];
    }

    exclusive[image] > MIN_OUTLINE_FRACTION * total
        && exclusive[other] <= MAX_OPPOSING_OUTLINE_FRACTION * total
        && salient_edge_fraction(overlap, region, other) <= MAX_SALIENT_EDGE_FRACTION
}

/// Examines the first and the last pixel of each row and each column of a region. This skips the interior, where a
/// banner covers edges of the image.
fn measure_outline(overlap: &Overlap, region: &Region) -> OutlineCounts {
    let mut counts = OutlineCounts::default();
    // A scan line is a row if `scan_axis` is 0, and a column if it is 1.
    for scan_axis in 0..2 {
        let line_axis = 1 - scan_axis;
        let first_line = region.min[line_axis];
        // The first and the last position of the region on each scan line. `first > last` marks an empty line.
        let mut extents = vec![(usize::MAX, 0); region.max[line_axis] - first_line + 1];
        for pixel in &region.pixels {
            let (first, last) = &mut extents[pixel[line_axis] - first_line];
            *first = pixel[scan_axis].min(*first);
            *last = pixel[scan_axis].max(*last);
        }

        for (line, (first, last)) in (first_line..).zip(extents) {
            if first > last {
                // The region has no pixel on this line.
                continue;
            }
            let pixel_at = |offset: usize| if scan_axis == 0 { [offset, line] } else { [line, offset] };
            for (inside, outside) in [(first, first - 1), (last, last + 1)] {
                // Where the boundary of the overlap cuts the region off, it has no outline.
                let [x, y] = pixel_at(outside);
                if overlap.contains(x, y) {
                    counts.add_pixel(overlap, pixel_at(inside));
                }
            }
        }
    }
    counts
}

impl OutlineCounts {
    fn add_pixel(&mut self, overlap: &Overlap, [x, y]: [usize; 2]) {
        // The gradient of the difference image is normal to the outline. Edge strengths are measured along it.
        let gradients = overlap.planes.each_ref().map(|plane| plane.gradient(x, y));
        let normal = [gradients[0][0] - gradients[1][0], gradients[0][1] - gradients[1][1]];
        let strengths = gradients.map(|gradient| dot(gradient, normal).abs());

        self.total += 1.0;
        for (image, [gx, gy]) in gradients.into_iter().enumerate() {
            if is_exclusive(strengths[image], strengths[1 - image]) {
                self.exclusive[image] += 1.0;
            }
            if gx.abs() + gy.abs() < FLAT_GRADIENT {
                self.flat[image] += 1.0;
            }
        }
    }
}

/// Returns the fraction of a region in which the image with the index `image` has exclusive edges that stand out from
/// their surroundings.
///
/// Such edges suggest that this image has text of its own there, because text must stand out to be legible. Whatever a
/// caption happens to cover usually resembles its surroundings.
fn salient_edge_fraction(overlap: &Overlap, region: &Region, image: usize) -> f32 {
    let gradient_magnitudes =
        |[x, y]: [usize; 2]| [image, 1 - image].map(|index| norm(overlap.planes[index].gradient(x, y)));

    // Derive the threshold from every second pixel in and around the region. Edges that are exclusive to the other
    // image are skipped, because they belong to the suspected overlay.
    let surroundings = |axis: usize| {
        let start = region.min[axis].saturating_sub(SURROUNDINGS_RADIUS);
        (start..=region.max[axis] + SURROUNDINGS_RADIUS).step_by(2)
    };
    let shared_gradients = surroundings(1)
        .flat_map(|y| surroundings(0).map(move |x| [x, y]))
        .filter(|&[x, y]| overlap.contains(x, y))
        .map(gradient_magnitudes)
        .filter(|&[in_image, in_other]| !is_exclusive(in_other, in_image + FLAT_GRADIENT))
        .map(|[in_image, in_other]| in_image.min(in_other));
    let threshold = (quantile(shared_gradients, SALIENCE_QUANTILE) + SALIENCE_MARGIN).min(ALWAYS_SALIENT_GRADIENT);

    let salient_count = region
        .pixels
        .iter()
        .map(|&pixel| gradient_magnitudes(pixel))
        .filter(|&[in_image, in_other]| in_image > threshold && is_exclusive(in_image, in_other))
        .count();
    salient_count as f32 / region.pixels.len() as f32
}

fn is_exclusive(strength: f32, strength_in_other_image: f32) -> bool {
    strength_in_other_image < EXCLUSIVE_EDGE_RATIO * strength
}
