//! Compares the colors of two aligned images.
//!
//! A photo filter changes all colors in the same way, and the filtered image still counts as a copy. If only one object
//! changes its color, as between two variants of a product, the images are different.
//!
//! A color is represented by its chroma vector `[Cb, Cr]`. Its length is the saturation, and its direction is the hue.
//!
//! The *overlap* is the area that the two aligned images have in common, resampled to one pixel grid. Image 0 is the
//! image that shows this area at the lower resolution, and image 1 is the other. `tone_change` is the mean change of
//! the gray levels that was needed to equalize the images' brightness and contrast, or 0 if they did not differ
//! visibly.

use std::ops::RangeInclusive;

use super::Overlap;
use super::region::Region;
use crate::affine::{Affine, Point, distance, dot, norm};
use crate::plane::{Plane, neighborhood};
use crate::statistics::{median, weighted_median};
use crate::thumbnail::CHROMA_SUBSAMPLING;

/// Colors are compared in square cells with this side, in pixels of the overlap.
pub(super) const CHROMA_CELL_SIDE: usize = 6;
/// All cells of a grayscale image have a saturation below this.
const MAX_GRAY_SATURATION: f32 = 2.5;
/// A cell with a saturation above this is clearly colored.
const MIN_COLOR_SATURATION: f32 = 6.0;
/// The factors by which a filter or a brightness change can scale the saturation.
const SATURATION_GAIN_RANGE: RangeInclusive<f32> = 0.5..=2.0;
/// The maximum offset that a change of white balance adds to Cb or Cr.
const MAX_TINT: f32 = 12.0;
/// A chroma offset that is longer than this is visible.
const VISIBLE_TINT: f32 = 4.0;
/// A saturation gain is visible if the absolute value of its natural logarithm exceeds this.
const VISIBLE_LOG_GAIN: f32 = 0.2;
/// The chroma difference that is tolerated in every cell.
const BASE_TOLERANCE: f32 = 6.0;
/// The additional chroma tolerance per unit of image noise. Noise is measured in gray levels, on a scale of 0 to 255.
const TOLERANCE_PER_NOISE: f32 = 3.0;
/// The additional chroma tolerance, as a fraction of the cell's saturation.
const RELATIVE_TOLERANCE: f32 = 0.12;
/// The number of mismatched cells that indicates a recolored object.
const MIN_RECOLORED_CELLS: f32 = 3.0;
/// The increase of [`MIN_RECOLORED_CELLS`] per gray level of noise.
const RECOLORED_CELLS_PER_NOISE: f32 = 2.0;
/// If an RGB channel of a cell lies outside this range, some of its pixels may be clipped, which shifts the hue.
const UNCLIPPED_RANGE: RangeInclusive<f32> = 8.0..=225.0;
/// Hues of clipped cells are only compared above this saturation.
const MIN_SATURATION_FOR_HUE: f32 = 12.0;
/// The cosine of the largest hue shift that clipping can cause.
const MIN_HUE_COSINE: f32 = 0.65;
/// The minimum hue concentration of an image with a single hue. The concentration is `|sum of chroma vectors| / sum of
/// |chroma vector|`, which is 1 if all hues are equal.
const MIN_HUE_CONCENTRATION: f32 = 0.97;
/// The largest luma difference that a cell's color can cause between two copies, as a fraction of the saturation. Color
/// "leaks" into the luma if a copy was converted to grayscale with other RGB weights, or had a strong tone change.
const MAX_CHROMA_LEAKAGE: f32 = 0.4;
/// The tone change, in gray levels, at which the leakage reaches [`MAX_CHROMA_LEAKAGE`].
const STRONG_TONE_CHANGE: f32 = 25.0;
/// Photo filters change each RGB channel separately, but this crate equalizes the images with a single tone curve for
/// the luma. This constant is the luma error that remains afterward, as a fraction of the tone change.
const TONE_CURVE_ERROR: f32 = 0.15;
/// The value of [`TONE_CURVE_ERROR`] for cells in which a channel is clipped.
const CLIPPED_TONE_CURVE_ERROR: f32 = 0.7;

/// The column and row of a cell.
type Cell = [usize; 2];

/// The chroma of both images of an [`Overlap`], sampled on a common grid of cells.
pub(super) struct ChromaGrid<'a> {
    overlap: &'a Overlap<'a>,
    /// For each image, the chroma vector of each cell.
    planes: [Plane<Point>; 2],
    /// The cells that lie entirely inside the overlap.
    cells: Vec<Cell>,
    /// The index of the grayscale image, if one image is grayscale and the other is clearly colored.
    pub(super) grayscale_image: Option<usize>,
}

/// How the colors of two images differ.
#[derive(Default)]
pub(super) struct ColorDifference {
    /// Whether an object has a different color.
    pub(super) is_recolored: bool,
    /// Whether all colors are visibly shifted or saturated in the same way.
    pub(super) is_tinted: bool,
}

impl<'a> ChromaGrid<'a> {
    pub(super) fn new(overlap: &'a Overlap<'a>) -> Self {
        let columns = overlap.planes[0].width.div_ceil(CHROMA_CELL_SIDE);
        let rows = overlap.planes[0].height.div_ceil(CHROMA_CELL_SIDE);
        let planes = [0, 1].map(|image| sample_chroma(overlap, image, columns, rows));

        // Chroma bleeds further than luma, so cells that cross the boundary of the overlap are left out.
        let is_inside = |&cell: &Cell| {
            let [x, y] = cell_center(cell);
            let radius = CHROMA_CELL_SIDE / 2;
            overlap.contains_rectangle([x - radius, y - radius], [x + radius, y + radius])
        };
        let cells: Vec<Cell> = (0..rows)
            .flat_map(|row| (0..columns).map(move |column| [column, row]))
            .filter(is_inside)
            .collect();

        let max_saturations = planes.each_ref().map(|plane| {
            let saturations = cells.iter().map(|&[column, row]| norm(plane.at(column, row)));
            saturations.fold(0.0, f32::max)
        });
        let grayscale_image = (0..2).find(|&image| {
            max_saturations[image] < MAX_GRAY_SATURATION && max_saturations[1 - image] > MIN_COLOR_SATURATION
        });

        Self {
            overlap,
            planes,
            cells,
            grayscale_image,
        }
    }

    /// Returns whether, within each image, all colored cells have nearly the same hue.
    pub(super) fn each_image_has_one_hue(&self) -> bool {
        self.planes.iter().all(|plane| {
            let mut chroma_sum = [0.0; 2];
            let mut saturation_sum = 0.0;
            for &[column, row] in &self.cells {
                let chroma = plane.at(column, row);
                let saturation = norm(chroma);
                if saturation > MIN_COLOR_SATURATION {
                    chroma_sum = [chroma_sum[0] + chroma[0], chroma_sum[1] + chroma[1]];
                    saturation_sum += saturation;
                }
            }
            norm(chroma_sum) >= MIN_HUE_CONCENTRATION * saturation_sum
        })
    }

    /// Returns the extra luma tolerance of each cell. Photo filters operate on the RGB channels, so their effect on the
    /// luma depends on the cell's color. `tone_change` and the result are in gray levels.
    pub(super) fn luma_tolerance(&self, tone_change: f32) -> Plane {
        let leakage = if self.grayscale_image.is_some() {
            MAX_CHROMA_LEAKAGE
        } else {
            MAX_CHROMA_LEAKAGE * (tone_change / STRONG_TONE_CHANGE).min(1.0)
        };

        Plane::from_fn(self.planes[0].width, self.planes[0].height, |column, row| {
            let curve_error = if tone_change > 0.0 && self.is_clipped([column, row]) {
                CLIPPED_TONE_CURVE_ERROR
            } else {
                TONE_CURVE_ERROR
            };
            let [a, b] = self.chroma_pair([column, row]);
            leakage * norm(a).max(norm(b)) + curve_error * tone_change
        })
    }

    /// Compares the colors outside `changed_regions`. `noise` and `tone_change` are in gray levels.
    pub(super) fn compare(&self, changed_regions: &[Region], noise: f32, tone_change: f32) -> ColorDifference {
        if self.grayscale_image.is_some() {
            return ColorDifference::default();
        }

        let brightness_differs = tone_change > 0.0;
        let (clipped_cells, cells): (Vec<Cell>, Vec<Cell>) = self
            .cells
            .iter()
            .filter(|&&cell| !changed_regions.iter().any(|region| is_near_region(cell, region)))
            .partition(|&&cell| brightness_differs && self.is_clipped(cell));

        // Count the mismatched cells with and without the fitted filter, and use the lower count.
        let filter = self.fit_filter(&cells);
        let tolerance = BASE_TOLERANCE + TOLERANCE_PER_NOISE * noise + TONE_CURVE_ERROR * tone_change;
        let mismatches_with_filter = self.count_mismatches(&cells, filter, tolerance);
        let mismatches_without_filter = self.count_mismatches(&cells, ColorFilter::IDENTITY, tolerance);

        // Clipping changes the saturation unpredictably, so only the hue is compared in clipped cells.
        let hue_mismatches = clipped_cells
            .iter()
            .filter(|&&cell| hues_differ(self.chroma_pair(cell)))
            .count();
        let mismatches = mismatches_with_filter.min(mismatches_without_filter) + hue_mismatches;

        let saturation_differs = !brightness_differs && filter.gain.ln().abs() > VISIBLE_LOG_GAIN;
        ColorDifference {
            is_recolored: mismatches as f32 >= MIN_RECOLORED_CELLS + RECOLORED_CELLS_PER_NOISE * noise,
            is_tinted: saturation_differs || norm(filter.tint) > VISIBLE_TINT + noise,
        }
    }

    /// Robustly estimates the filter that turns the colors of image 0 into those of image 1.
    fn fit_filter(&self, cells: &[Cell]) -> ColorFilter {
        let chroma_pairs = || cells.iter().map(|&cell| self.chroma_pair(cell));

        let weighted_gains = chroma_pairs().map(|[a, b]| {
            // Adding 1 keeps the ratio stable for gray cells, whose saturation is near 0.
            let gain = (norm(b) + 1.0) / (norm(a) + 1.0);
            let weight = norm(a).min(norm(b));
            (gain, weight)
        });
        // Add a heavily weighted sample with a gain of 1 (no change) to the median. Otherwise a few colored cells in a
        // gray image, such as the heading of a document, would decide the gain, and their change would pass as a
        // filter.
        let prior_weight = 1.0 + cells.len() as f32;
        let gain = weighted_median(weighted_gains.chain([(1.0, prior_weight)]))
            .clamp(*SATURATION_GAIN_RANGE.start(), *SATURATION_GAIN_RANGE.end());

        let tint = [0, 1].map(|channel| {
            let offsets = chroma_pairs().map(|[a, b]| b[channel] - gain * a[channel]);
            median(offsets).clamp(-MAX_TINT, MAX_TINT)
        });
        ColorFilter { gain, tint }
    }

    /// Counts the cells whose colors differ after `filter` is applied to image 0.
    fn count_mismatches(&self, cells: &[Cell], filter: ColorFilter, tolerance: f32) -> usize {
        let filtered = self.planes[0].map(|chroma| filter.apply(chroma));
        let target = &self.planes[1];
        let is_mismatch = |cell: Cell| {
            is_outside_local_range(&filtered, target, cell, tolerance)
                || is_outside_local_range(target, &filtered, cell, tolerance)
        };
        cells.iter().filter(|&&cell| is_mismatch(cell)).count()
    }

    /// Returns the chroma of a cell in both images.
    fn chroma_pair(&self, [column, row]: Cell) -> [Point; 2] {
        [self.planes[0].at(column, row), self.planes[1].at(column, row)]
    }

    /// Returns whether an RGB channel of the cell may be clipped in either image.
    fn is_clipped(&self, cell: Cell) -> bool {
        let [x, y] = cell_center(cell);
        (0..2).any(|image| {
            let luma = self.overlap.planes[image].sample([x as f32, y as f32]);
            let [cb, cr] = self.chroma_pair(cell)[image];
            // The conversion from YCbCr to RGB that JPEG uses.
            let rgb = [1.402 * cr, -0.344 * cb - 0.714 * cr, 1.772 * cb].map(|offset| luma + offset);
            rgb.iter().any(|channel| !UNCLIPPED_RANGE.contains(channel))
        })
    }
}

/// A global color change, which scales the saturation and then adds an offset.
#[derive(Clone, Copy)]
struct ColorFilter {
    gain: f32,
    tint: Point,
}

impl ColorFilter {
    const IDENTITY: Self = Self {
        gain: 1.0,
        tint: [0.0; 2],
    };

    fn apply(self, [cb, cr]: Point) -> Point {
        [self.gain * cb + self.tint[0], self.gain * cr + self.tint[1]]
    }
}

/// Returns the center of a cell, in pixels of the overlap.
fn cell_center(cell: Cell) -> [usize; 2] {
    cell.map(|index| index * CHROMA_CELL_SIDE + CHROMA_CELL_SIDE / 2)
}

/// Samples the chroma of one image of the overlap at the center of every cell, after blurring it to avoid aliasing.
fn sample_chroma(overlap: &Overlap, image: usize, columns: usize, rows: usize) -> Plane<Point> {
    let thumbnail = overlap.images[image];
    let to_image = overlap.to_images[image];
    // The sigma is half the side of a cell, in pixels of the subsampled chroma planes.
    let sigma = to_image.scale() * CHROMA_CELL_SIDE as f32 / CHROMA_SUBSAMPLING as f32 / 2.0;
    let [cb, cr] = thumbnail
        .chroma
        .each_ref()
        .map(|plane| plane.map(f32::from).blurred(sigma));

    let to_chroma = to_image
        .then(Affine::scaling(thumbnail.size()).inverse())
        .then(Affine::scaling(cb.size()));
    Plane::from_fn(columns, rows, |column, row| {
        let position = to_chroma.apply(cell_center([column, row]).map(|coordinate| coordinate as f32));
        [cb.sample(position), cr.sample(position)]
    })
}

/// Returns whether the center of `cell` is within two cells of the region's bounding box.
fn is_near_region(cell: Cell, region: &Region) -> bool {
    let center = cell_center(cell);
    let margin = 2 * CHROMA_CELL_SIDE;
    (0..2).all(|axis| center[axis] + margin > region.min[axis] && center[axis] < region.max[axis] + margin)
}

fn hues_differ([a, b]: [Point; 2]) -> bool {
    norm(a).min(norm(b)) > MIN_SATURATION_FOR_HUE && dot(a, b) < MIN_HUE_COSINE * norm(a) * norm(b)
}

/// Returns whether the chroma of a cell in `plane` lies outside the range that `reference` has in the 3 x 3 cells
/// around it, by more than the tolerance. The neighbors are included because compression smears chroma.
fn is_outside_local_range(
    plane: &Plane<Point>,
    reference: &Plane<Point>,
    [column, row]: Cell,
    absolute_tolerance: f32,
) -> bool {
    let chroma = plane.at(column, row);
    let tolerance = absolute_tolerance + RELATIVE_TOLERANCE * norm(chroma);
    if distance(chroma, reference.at(column, row)) <= tolerance {
        return false;
    }

    let nearest_in_range = [0, 1].map(|channel| {
        let mut min = f32::MAX;
        let mut max = f32::MIN;
        for y in neighborhood(row, reference.height) {
            for x in neighborhood(column, reference.width) {
                let value = reference.at(x, y)[channel];
                min = min.min(value);
                max = max.max(value);
            }
        }
        chroma[channel].max(min).min(max)
    });
    distance(chroma, nearest_in_range) > tolerance
}
