//! Selects keypoints, and computes an orientation and a SIFT descriptor for each (Lowe 2004, sections 5 and 6).
//!
//! Descriptors are normalized as in RootSIFT: Arandjelović and Zisserman, "Three things everyone should know to improve
//! object retrieval" (2012).
//!
//! A keypoint's *sigma* is its scale: the standard deviation of the Gaussian blur at which it was detected.

mod keypoints;

use std::array::from_fn;
use std::f32::consts::{FRAC_1_SQRT_2, TAU};
use std::sync::LazyLock;

use self::keypoints::{Keypoint, detect_keypoints};
use crate::affine::Point;
use crate::plane::Plane;

/// The maximum number of features per image. The cost of matching is quadratic in it.
const MAX_FEATURES: usize = 360;
/// Keypoints are selected from all cells of a grid with this many cells per side, so that any crop of the image still
/// contains keypoints to match.
const SELECTION_GRID_SIDE: usize = 6;

/// The number of bins in the histogram that determines a keypoint's orientation.
const ORIENTATION_BINS: usize = 16;
/// The side of the patch that determines a keypoint's orientation, in samples.
const ORIENTATION_PATCH_SIDE: usize = 9;
/// The distance between the samples of the orientation patch, as a multiple of the keypoint's sigma.
const ORIENTATION_SAMPLE_SPACING: f32 = 1.2;

/// A descriptor is a square grid of gradient histograms, with this many cells per side.
const DESCRIPTOR_CELLS: usize = 4;
/// The number of orientation bins in each cell of a descriptor.
const DESCRIPTOR_BINS: usize = 8;
const DESCRIPTOR_LENGTH: usize = DESCRIPTOR_CELLS * DESCRIPTOR_CELLS * DESCRIPTOR_BINS;
/// The side of a descriptor cell, in samples.
const SAMPLES_PER_CELL: usize = 3;
/// The side of the descriptor patch, in samples. It includes a border of one sample for computing gradients.
const DESCRIPTOR_PATCH_SIDE: usize = SAMPLES_PER_CELL * DESCRIPTOR_CELLS + 2;
/// The distance between the samples of the descriptor patch, as a multiple of the keypoint's sigma.
const DESCRIPTOR_SAMPLE_SPACING: f32 = 1.1;
/// The factor that quantizes a unit-length descriptor to bytes. Its components rarely exceed one third.
const QUANTIZATION_SCALE: f32 = 700.0;

static ORIENTATION_DIRECTIONS: LazyLock<BinDirections<ORIENTATION_BINS>> = LazyLock::new(BinDirections::new);
static DESCRIPTOR_DIRECTIONS: LazyLock<BinDirections<DESCRIPTOR_BINS>> = LazyLock::new(BinDirections::new);

/// Gradient histograms, indexed by cell row, cell column and bin, all relative to the keypoint's orientation.
pub(crate) type Descriptor = [u8; DESCRIPTOR_LENGTH];

/// The directions of the evenly spaced bins of an orientation histogram.
#[derive(Clone, Copy)]
struct BinDirections<const BINS: usize> {
    cosines: [f32; BINS],
    sines: [f32; BINS],
}

impl<const BINS: usize> BinDirections<BINS> {
    fn new() -> Self {
        let angle = |bin: usize| TAU * bin as f32 / BINS as f32;
        Self {
            cosines: from_fn(|bin| angle(bin).cos()),
            sines: from_fn(|bin| angle(bin).sin()),
        }
    }
}

/// A keypoint with its orientation and descriptor.
#[derive(Debug, Clone)]
pub(crate) struct Feature {
    /// The position in image pixels.
    pub(crate) position: Point,
    /// A vector along the dominant gradient direction. Its length is the keypoint's sigma in image pixels.
    pub(crate) orientation: Point,
    /// Whether the keypoint is a bright blob on a darker background, rather than the reverse.
    pub(crate) is_bright: bool,
    pub(crate) descriptor: Descriptor,
}

impl Feature {
    /// Returns the feature as it would be extracted from the image with its y coordinates negated.
    pub(crate) fn flipped_vertically(&self) -> Self {
        let source_cells = self.descriptor.as_chunks::<DESCRIPTOR_BINS>().0;
        let mut descriptor = self.descriptor;
        let flipped_cells = descriptor.as_chunks_mut::<DESCRIPTOR_BINS>().0;
        for (index, cell) in flipped_cells.iter_mut().enumerate() {
            let source_row = DESCRIPTOR_CELLS - 1 - index / DESCRIPTOR_CELLS;
            let source = source_cells[source_row * DESCRIPTOR_CELLS + index % DESCRIPTOR_CELLS];
            *cell = from_fn(|bin| source[(DESCRIPTOR_BINS - bin) % DESCRIPTOR_BINS]);
        }

        Self {
            position: [self.position[0], -self.position[1]],
            orientation: [self.orientation[0], -self.orientation[1]],
            is_bright: self.is_bright,
            descriptor,
        }
    }
}

/// Extracts up to [`MAX_FEATURES`] features from a grayscale image. All dark features precede all bright ones.
pub(crate) fn extract_features(gray: &Plane) -> Vec<Feature> {
    let (scale_space, keypoints) = detect_keypoints(gray);
    let mut keypoints = select_keypoints(keypoints, gray.size());
    keypoints.sort_by_key(|keypoint| (keypoint.is_bright(), keypoint.octave, keypoint.layer));

    let describe = |keypoint: &Keypoint| {
        let layer = &scale_space[keypoint.octave][keypoint.layer];
        let orientation = dominant_orientation(layer, keypoint).map(|component| component * keypoint.sigma);
        Feature {
            position: keypoint.image_position(),
            orientation: orientation.map(|component| component * keypoint.octave_scale()),
            is_bright: keypoint.is_bright(),
            descriptor: compute_descriptor(layer, keypoint.position, orientation),
        }
    };
    keypoints.iter().map(describe).collect()
}

/// Keeps the best [`MAX_FEATURES`] keypoints. It prefers keypoints that have a strong response, that are large (only
/// those survive downscaling), and that have few stronger keypoints in their grid cell.
fn select_keypoints(mut keypoints: Vec<Keypoint>, image_size: Point) -> Vec<Keypoint> {
    let strength = |keypoint: &Keypoint| keypoint.response.abs() * keypoint.sigma * keypoint.octave_scale();
    keypoints.sort_by(|a, b| strength(b).total_cmp(&strength(a)));

    let mut cell_counts = [[0.0; SELECTION_GRID_SIDE]; SELECTION_GRID_SIDE];
    let mut scored = Vec::with_capacity(keypoints.len());
    for keypoint in keypoints {
        let [column, row] = [0, 1].map(|axis| {
            let fraction = keypoint.image_position()[axis] / image_size[axis];
            ((fraction * SELECTION_GRID_SIDE as f32) as usize).min(SELECTION_GRID_SIDE - 1)
        });
        cell_counts[row][column] += 1.0;
        let score = strength(&keypoint).sqrt() / cell_counts[row][column];
        scored.push((score, keypoint));
    }

    scored.sort_by(|(a, _), (b, _)| b.total_cmp(a));
    scored.truncate(MAX_FEATURES);
    scored.into_iter().map(|(_, keypoint)| keypoint).collect()
}

/// Samples a rotated square patch around `center`. `[dx, dy]` is the step from one sample of a row to the next.
fn sample_patch<const SIDE: usize>(layer: &Plane, center: Point, [dx, dy]: Point) -> [[f32; SIDE]; SIDE] {
    let half_side = (SIDE as f32 - 1.0) / 2.0;
    let mut patch = [[0.0; SIDE]; SIDE];
    for (y, row) in patch.iter_mut().enumerate() {
        // (u, v) is the row's first sample, in patch coordinates relative to the center.
        let u = -half_side;
        let v = y as f32 - half_side;
        let start = [center[0] + u * dx - v * dy, center[1] + u * dy + v * dx];
        layer.sample_line(start, [dx, dy], row);
    }
    patch
}

/// Distributes the gradient at `(x, y)` over the orientation bins. Bins that are 45 degrees or more away get nothing.
#[inline]
fn gradient_votes<const SIDE: usize, const BINS: usize>(
    patch: &[[f32; SIDE]; SIDE],
    x: usize,
    y: usize,
    directions: &BinDirections<BINS>,
) -> [f32; BINS] {
    let gx = patch[y][x + 1] - patch[y][x - 1];
    let gy = patch[y + 1][x] - patch[y - 1][x];
    let projection_at_45_degrees = (gx * gx + gy * gy).sqrt() * FRAC_1_SQRT_2;

    let mut votes = [0.0; BINS];
    for (bin, vote) in votes.iter_mut().enumerate() {
        let excess = gx * directions.cosines[bin] + gy * directions.sines[bin] - projection_at_45_degrees;
        *vote = if excess > 0.0 { excess } else { 0.0 };
    }
    votes
}

#[inline]
fn add_votes<const BINS: usize>(histogram: &mut [f32; BINS], votes: &[f32; BINS], weight: f32) {
    for (bin, vote) in histogram.iter_mut().zip(votes) {
        *bin += weight * vote;
    }
}

/// Returns the dominant gradient direction around a keypoint, as a unit vector.
fn dominant_orientation(layer: &Plane, keypoint: &Keypoint) -> Point {
    let step = [keypoint.sigma * ORIENTATION_SAMPLE_SPACING, 0.0];
    let patch = sample_patch::<ORIENTATION_PATCH_SIDE>(layer, keypoint.position, step);
    let directions = *ORIENTATION_DIRECTIONS;

    let radius = (ORIENTATION_PATCH_SIDE / 2) as f32;
    let mut histogram = [0.0; ORIENTATION_BINS];
    for y in 1..ORIENTATION_PATCH_SIDE - 1 {
        for x in 1..ORIENTATION_PATCH_SIDE - 1 {
            let squared_distance = (x as f32 - radius).powi(2) + (y as f32 - radius).powi(2);
            let weight = (1.0 - squared_distance / radius.powi(2)).max(0.0);
            add_votes(&mut histogram, &gradient_votes(&patch, x, y, &directions), weight);
        }
    }

    let mut peak = 0;
    for (bin, &votes) in histogram.iter().enumerate() {
        if votes > histogram[peak] {
            peak = bin;
        }
    }

    // Interpolate between bins by fitting a parabola to the peak and its two neighbors.
    let previous = histogram[(peak + ORIENTATION_BINS - 1) % ORIENTATION_BINS];
    let next = histogram[(peak + 1) % ORIENTATION_BINS];
    let offset = (next - previous) / (2.0 * (2.0 * histogram[peak] - previous - next)).max(f32::EPSILON);
    let angle = TAU * (peak as f32 + offset) / ORIENTATION_BINS as f32;
    [angle.cos(), angle.sin()]
}

/// Computes the descriptor at `position`. The length of `orientation` is the keypoint's sigma in pixels of `layer`.
fn compute_descriptor(layer: &Plane, position: Point, orientation: Point) -> Descriptor {
    let step = orientation.map(|component| component * DESCRIPTOR_SAMPLE_SPACING);
    let patch = sample_patch::<DESCRIPTOR_PATCH_SIDE>(layer, position, step);
    let directions = *DESCRIPTOR_DIRECTIONS;

    // Each sample is distributed bilinearly over the nearest cells. A border of extra cells absorbs the votes that
    // fall outside the descriptor.
    const PADDED_CELLS: usize = DESCRIPTOR_CELLS + 2;
    let cell_and_fraction = |sample: usize| {
        let cell = (sample + 1) / SAMPLES_PER_CELL;
        let fraction = ((sample + 1) % SAMPLES_PER_CELL) as f32 / SAMPLES_PER_CELL as f32;
        (cell, fraction)
    };
    let mut padded = [[[0.0; DESCRIPTOR_BINS]; PADDED_CELLS]; PADDED_CELLS];
    for y in 1..DESCRIPTOR_PATCH_SIDE - 1 {
        let mut row_histograms = [[0.0; DESCRIPTOR_BINS]; PADDED_CELLS];
        for x in 1..DESCRIPTOR_PATCH_SIDE - 1 {
            let votes = gradient_votes(&patch, x, y, &directions);
            let (column, fraction) = cell_and_fraction(x);
            add_votes(&mut row_histograms[column], &votes, 1.0 - fraction);
            add_votes(&mut row_histograms[column + 1], &votes, fraction);
        }

        let (row, fraction) = cell_and_fraction(y);
        for (column, votes) in row_histograms.iter().enumerate() {
            add_votes(&mut padded[row][column], votes, 1.0 - fraction);
            add_votes(&mut padded[row + 1][column], votes, fraction);
        }
    }
    let histograms: [[[f32; DESCRIPTOR_BINS]; DESCRIPTOR_CELLS]; DESCRIPTOR_CELLS] =
        from_fn(|row| from_fn(|column| padded[row + 1][column + 1]));

    // RootSIFT: normalize to a sum of 1, then take square roots.
    let bins = histograms.as_flattened().as_flattened();
    let factor = QUANTIZATION_SCALE.powi(2) / bins.iter().sum::<f32>().max(f32::EPSILON);
    let mut descriptor = [0; DESCRIPTOR_LENGTH];
    for (byte, bin) in descriptor.iter_mut().zip(bins) {
        *byte = (bin * factor).sqrt() as u8;
    }
    descriptor
}
