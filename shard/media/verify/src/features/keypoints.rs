//! Detects keypoints as extrema of the difference of Gaussians (DoG) over position and scale (Lowe 2004, sections 3
//! and 4).

use crate::affine::Point;
use crate::plane::Plane;

/// The number of scales that are searched in each octave.
const LAYERS_PER_OCTAVE: usize = 3;
/// The blur of an octave's first layer. It is below Lowe's 1.6 because, unlike him, we do not upsample the image first.
const BASE_SIGMA: f32 = 1.15;
/// The blur that the input image is assumed to have already.
const INPUT_SIGMA: f32 = 0.5;
/// The minimum absolute DoG response, in gray levels. It is low because a crop may show only a faint texture.
const CONTRAST_THRESHOLD: f32 = 0.4;
/// The maximum ratio of the principal curvatures. A more elongated extremum lies on an edge and is poorly localized.
const EDGE_THRESHOLD: f32 = 12.0;
/// Extrema within this many pixels of the image border are ignored, because the border distorts them.
const BORDER: usize = 3;
/// The minimum width and height of an octave, in pixels.
const MIN_OCTAVE_SIDE: usize = 14;

/// Increasingly blurred versions of an image, indexed by octave and layer. Each octave halves the resolution.
pub(super) type ScaleSpace = Vec<Vec<Plane>>;

/// A DoG extremum, which is the center of a bright or dark blob.
pub(super) struct Keypoint {
    pub(super) octave: usize,
    pub(super) layer: usize,
    /// The position, in pixels of the octave.
    pub(super) position: Point,
    /// The scale, in pixels of the octave.
    pub(super) sigma: f32,
    /// The DoG value, which is negative for bright blobs.
    pub(super) response: f32,
}

impl Keypoint {
    /// Returns the position in pixels of the input image.
    pub(super) fn image_position(&self) -> Point {
        // An octave keeps the even pixels of the previous one, so the center of the first pixel stays fixed.
        self.position
            .map(|coordinate| (coordinate - 0.5) * self.octave_scale() + 0.5)
    }

    /// Returns the size of one pixel of the keypoint's octave, in pixels of the input image.
    pub(super) fn octave_scale(&self) -> f32 {
        (1 << self.octave) as f32
    }

    pub(super) fn is_bright(&self) -> bool {
        self.response < 0.0
    }
}

/// Builds the Gaussian scale space of a grayscale image, and returns it with all keypoints found in it.
pub(super) fn detect_keypoints(gray: &Plane) -> (ScaleSpace, Vec<Keypoint>) {
    let mut scale_space = Vec::new();
    let mut keypoints = Vec::new();
    let mut base = gray.blurred((BASE_SIGMA.powi(2) - INPUT_SIGMA.powi(2)).sqrt());

    while base.width.min(base.height) >= MIN_OCTAVE_SIDE {
        let mut layers = vec![base];
        for layer in 0..LAYERS_PER_OCTAVE + 2 {
            let added_variance = layer_sigma(layer as f32 + 1.0).powi(2) - layer_sigma(layer as f32).powi(2);
            layers.push(layers[layer].blurred(added_variance.sqrt()));
        }

        let octave = scale_space.len();
        for layer in 1..=LAYERS_PER_OCTAVE {
            find_extrema(&layers, octave, layer, &mut keypoints);
        }

        // The layer with twice the base sigma, subsampled by two, starts the next octave.
        let double_sigma_layer = &layers[LAYERS_PER_OCTAVE];
        base = Plane::from_fn(
            double_sigma_layer.width.div_ceil(2),
            double_sigma_layer.height.div_ceil(2),
            |x, y| double_sigma_layer.at(2 * x, 2 * y),
        );
        layers.truncate(LAYERS_PER_OCTAVE + 1);
        scale_space.push(layers);
    }
    (scale_space, keypoints)
}

/// Returns the blur of a (possibly fractional) layer, in pixels of its octave.
fn layer_sigma(layer: f32) -> f32 {
    BASE_SIGMA * (layer / LAYERS_PER_OCTAVE as f32).exp2()
}

/// Appends the keypoints of one layer to `keypoints`.
fn find_extrema(layers: &[Plane], octave: usize, layer: usize, keypoints: &mut Vec<Keypoint>) {
    let current = &layers[layer];
    let next = &layers[layer + 1];
    let dog = Plane {
        width: current.width,
        height: current.height,
        values: next.values.iter().zip(&current.values).map(|(a, b)| a - b).collect(),
    };

    let inner_width = dog.width - 2 * BORDER;
    let mut extremum_mask = vec![false; inner_width];
    for y in BORDER..dog.height - BORDER {
        // `shifted_row(1, 1)` is row `y` itself. The other offsets give each of its pixels' eight neighbors.
        let shifted_row = |dx: usize, dy: usize| &dog.row(y + dy - 1)[BORDER + dx - 1..][..inner_width];
        let neighbors = [
            shifted_row(0, 0),
            shifted_row(1, 0),
            shifted_row(2, 0),
            shifted_row(0, 1),
            shifted_row(2, 1),
            shifted_row(0, 2),
            shifted_row(1, 2),
            shifted_row(2, 2),
        ];

        // This loop compiles without branches, so that it can be vectorized.
        for (i, (is_extremum, &value)) in extremum_mask.iter_mut().zip(shifted_row(1, 1)).enumerate() {
            let mut min = -CONTRAST_THRESHOLD;
            let mut max = CONTRAST_THRESHOLD;
            for neighbor in neighbors {
                min = if neighbor[i] < min { neighbor[i] } else { min };
                max = if neighbor[i] > max { neighbor[i] } else { max };
            }
            *is_extremum = (value < min) | (value > max);
        }

        let extrema = (BORDER..).zip(&extremum_mask).filter(|(_, is_extremum)| **is_extremum);
        keypoints.extend(extrema.filter_map(|(x, _)| refine_extremum(layers, octave, layer, x, y)));
    }
}

/// Refines a spatial extremum to subpixel position and fractional scale. Returns `None` if it is not also an extremum
/// in scale, or if it lies on an edge.
fn refine_extremum(layers: &[Plane], octave: usize, layer: usize, x: usize, y: usize) -> Option<Keypoint> {
    let dog_in_layer = |layer: usize, x: usize, y: usize| layers[layer + 1].at(x, y) - layers[layer].at(x, y);
    let response = dog_in_layer(layer, x, y);
    let finer = dog_in_layer(layer - 1, x, y);
    let coarser = dog_in_layer(layer + 1, x, y);
    // Multiplying by `response` lets the same test work for positive maxima and negative minima.
    if (response - finer) * response <= 0.0 || (response - coarser) * response <= 0.0 {
        return None;
    }

    // Reject edges by the trace and determinant of the Hessian.
    let dog = |x, y| dog_in_layer(layer, x, y);
    let dxx = dog(x + 1, y) + dog(x - 1, y) - 2.0 * response;
    let dyy = dog(x, y + 1) + dog(x, y - 1) - 2.0 * response;
    let dxy = (dog(x + 1, y + 1) + dog(x - 1, y - 1) - dog(x + 1, y - 1) - dog(x - 1, y + 1)) / 4.0;
    let determinant = dxx * dyy - dxy * dxy;
    if (dxx + dyy).powi(2) * EDGE_THRESHOLD >= (EDGE_THRESHOLD + 1.0).powi(2) * determinant {
        return None;
    }

    // Take one Newton step in position, and one in scale.
    let dx = (dog(x + 1, y) - dog(x - 1, y)) / 2.0;
    let dy = (dog(x, y + 1) - dog(x, y - 1)) / 2.0;
    let x_offset = ((dxy * dy - dyy * dx) / determinant).clamp(-1.0, 1.0);
    let y_offset = ((dxy * dx - dxx * dy) / determinant).clamp(-1.0, 1.0);
    let layer_offset = (finer - coarser) / (2.0 * (finer + coarser - 2.0 * response));
    Some(Keypoint {
        octave,
        layer,
        position: [x as f32 + 0.5 + x_offset, y as f32 + 0.5 + y_offset],
        sigma: layer_sigma(layer as f32 + layer_offset),
        response,
    })
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::affine::distance;

    #[test]
    fn detects_the_position_and_scale_of_a_gaussian_blob() {
        let center = [50.3, 41.8];
        for blob_sigma in [2.5, 7.0] {
            let image = Plane::from_fn(100, 90, |x, y| {
                let radius = distance([x as f32 + 0.5, y as f32 + 0.5], center);
                200.0 * (-0.5 * (radius / blob_sigma).powi(2)).exp()
            });

            let (_, keypoints) = detect_keypoints(&image);

            let brightest = keypoints
                .iter()
                .min_by(|a, b| a.response.total_cmp(&b.response))
                .unwrap();
            let position = brightest.image_position();
            assert!(distance(position, center) < 0.3, "{position:?}");
            let sigma = brightest.sigma * brightest.octave_scale();
            assert!((sigma / blob_sigma - 0.9).abs() < 0.1, "{sigma}");
        }
    }
}
