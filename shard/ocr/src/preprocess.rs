//! Converts images to model inputs. The interpolation follows OpenCV, because the models were trained with it.

use omma_media::RgbImage;

use crate::geometry::Quad;

/// The value 1.0 in the 11-bit fixed-point weights of OpenCV's bilinear interpolation.
const WEIGHT_ONE: u32 = 1 << 11;

/// The normalization `(value - mean) / std_dev` of pixel values from 0 to 1, for each channel in BGR order.
#[derive(Clone, Copy)]
pub(crate) struct Normalization {
    pub(crate) mean: [f32; 3],
    pub(crate) std_dev: [f32; 3],
}

/// Resizes `image` to `width` x `height` with bilinear interpolation, and normalizes it.
///
/// Returns a tensor of the shape `[3, height, padded_width]`, with the channels in BGR order. The columns to the right
/// of the image are 0.
pub(crate) fn to_input_tensor(
    image: &RgbImage,
    (width, height): (usize, usize),
    padded_width: usize,
    normalization: Normalization,
) -> Vec<f32> {
    let column_taps = linear_taps(image.width(), width);
    let row_taps = linear_taps(image.height(), height);

    let mut tensor = vec![0.0; 3 * height * padded_width];
    for (y, rows) in row_taps.iter().enumerate() {
        for (x, columns) in column_taps.iter().enumerate() {
            let neighbors = [
                image[(columns.first, rows.first)].0,
                image[(columns.second, rows.first)].0,
                image[(columns.first, rows.second)].0,
                image[(columns.second, rows.second)].0,
            ];
            for bgr_channel in 0..3 {
                let values = neighbors.map(|rgb| u32::from(rgb[2 - bgr_channel]));
                let value = interpolate_bilinear(values, columns.second_weight, rows.second_weight) as f32 / 255.0;
                tensor[(bgr_channel * height + y) * padded_width + x] =
                    (value - normalization.mean[bgr_channel]) / normalization.std_dev[bgr_channel];
            }
        }
    }
    tensor
}

/// The two source pixels from which an output pixel is interpolated along one axis.
struct LinearTaps {
    first: u32,
    second: u32,
    /// The weight of the second pixel, from 0 to [`WEIGHT_ONE`].
    second_weight: u32,
}

/// Returns the taps of each output pixel for resizing one axis.
fn linear_taps(input_length: u32, output_length: usize) -> Vec<LinearTaps> {
    let taps_for = |output_index: usize| {
        let position = (output_index as f64 + 0.5) * f64::from(input_length) / output_length as f64 - 0.5;
        let position = (position as f32).clamp(0.0, input_length as f32 - 1.0);
        LinearTaps {
            first: position as u32,
            second: (position as u32 + 1).min(input_length - 1),
            second_weight: (position.fract() * WEIGHT_ONE as f32).round_ties_even() as u32,
        }
    };
    (0..output_length).map(taps_for).collect()
}

/// Interpolates between four 8-bit values in fixed point. The three shifts remove the 22 fractional bits in the same
/// steps as OpenCV does, so that the result is rounded identically.
#[inline]
fn interpolate_bilinear(
    [top_left, top_right, bottom_left, bottom_right]: [u32; 4],
    right_weight: u32,
    bottom_weight: u32,
) -> u32 {
    let interpolate_row = |left: u32, right: u32| (left * (WEIGHT_ONE - right_weight) + right * right_weight) >> 4;
    let top = (interpolate_row(top_left, top_right) * (WEIGHT_ONE - bottom_weight)) >> 16;
    let bottom = (interpolate_row(bottom_left, bottom_right) * bottom_weight) >> 16;
    (top + bottom + 2) >> 2
}

/// The four source pixels from which an output pixel is interpolated along one axis.
struct CubicTaps {
    indices: [u32; 4],
    weights: [f32; 4],
}

impl CubicTaps {
    /// Computes the taps of Keys' cubic convolution at `position`, on an axis with `length` pixels. The edge pixels are
    /// replicated.
    fn new(position: f32, length: u32) -> Self {
        // The kernel's free parameter, as in OpenCV.
        const A: f32 = -0.75;
        let inner_weight = |distance: f32| ((A + 2.0) * distance - (A + 3.0)) * distance * distance + 1.0;
        let outer_weight = |distance: f32| ((A * distance - 5.0 * A) * distance + 8.0 * A) * distance - 4.0 * A;

        let index = position as i32;
        let fraction = position - index as f32;
        Self {
            indices: [-1, 0, 1, 2].map(|offset| (index + offset).clamp(0, length as i32 - 1) as u32),
            weights: [
                outer_weight(fraction + 1.0),
                inner_weight(fraction),
                inner_weight(1.0 - fraction),
                outer_weight(2.0 - fraction),
            ],
        }
    }
}

/// Warps the part of `image` inside `quad` to an upright rectangle, with a perspective transform and bicubic
/// interpolation. The quad must have a nonzero width and height.
pub(crate) fn rectify(image: &RgbImage, quad: Quad) -> RgbImage {
    let (width, height) = quad.rectified_size();
    RgbImage::from_fn(width, height, |x, y| {
        let [source_x, source_y] = quad.point_at(x as f32 / width as f32, y as f32 / height as f32);
        let columns = CubicTaps::new(source_x, image.width());
        let rows = CubicTaps::new(source_y, image.height());

        // Starting at 0.5 makes the final truncation round to the nearest integer.
        let mut sums = [0.5_f32; 3];
        for (row, row_weight) in rows.indices.into_iter().zip(rows.weights) {
            for (column, column_weight) in columns.indices.into_iter().zip(columns.weights) {
                for (sum, value) in sums.iter_mut().zip(image[(column, row)].0) {
                    *sum += row_weight * column_weight * f32::from(value);
                }
            }
        }
        sums.map(|sum| sum as u8).into()
    })
}

/// Rotates an image counterclockwise. `degrees` must be a multiple of 90.
pub(crate) fn rotate_counterclockwise(image: &RgbImage, degrees: u32) -> RgbImage {
    let mut rotated = image.clone();
    for _ in 0..degrees / 90 {
        let (width, height) = rotated.dimensions();
        rotated = RgbImage::from_fn(height, width, |x, y| rotated[(width - 1 - y, x)]);
    }
    rotated
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Returns an image of 8 x 6 pixels in which red encodes the column and green encodes the row.
    fn coordinate_image() -> RgbImage {
        RgbImage::from_fn(8, 6, |x, y| [10 * x as u8, 10 * y as u8, 255].into())
    }

    #[test]
    fn rectifying_an_axis_aligned_quad_is_a_plain_crop() {
        let image = coordinate_image();
        let rectified = rectify(&image, Quad([[2.0, 1.0], [6.0, 1.0], [6.0, 3.0], [2.0, 3.0]]));
        assert_eq!(rectified, RgbImage::from_fn(4, 2, |x, y| image[(x + 2, y + 1)]));
    }

    #[test]
    fn rotation_is_counterclockwise() {
        let image = coordinate_image();
        assert_eq!(rotate_counterclockwise(&image, 90)[(0, 0)], image[(7, 0)]);
        assert_eq!(rotate_counterclockwise(&image, 360), image);
    }

    #[test]
    fn input_tensor_is_bgr_with_zero_padding() {
        let to_byte_range = Normalization {
            mean: [0.0; 3],
            std_dev: [1.0 / 255.0; 3],
        };

        let tensor = to_input_tensor(&coordinate_image(), (2, 1), 3, to_byte_range);

        let values: Vec<u8> = tensor.iter().map(|value| value.round() as u8).collect();
        assert_eq!(values, [255, 255, 0, 25, 25, 0, 15, 55, 0]);
    }
}
