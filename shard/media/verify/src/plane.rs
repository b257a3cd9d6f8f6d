//! A single-channel image, with interpolation, Gaussian blur and resizing.
//!
//! In continuous coordinates, the center of the pixel `(x, y)` lies at `(x + 0.5, y + 0.5)`.

use std::ops::Range;

use crate::affine::Point;

/// The radius of a Gaussian kernel, in standard deviations.
const KERNEL_RADIUS_IN_SIGMAS: f32 = 2.5;
/// The value 1.0 in the fixed-point format of [`Plane::sample_line`], which has 16 fractional bits.
const FIXED_POINT_ONE: f32 = 65536.0;

/// One channel of an image. The width and height are never 0.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) struct Plane<T = f32> {
    pub(crate) width: usize,
    pub(crate) height: usize,
    /// The pixels in row-major order.
    pub(crate) values: Vec<T>,
}

impl<T: Copy> Plane<T> {
    /// Creates a plane by calling `pixel(x, y)` for each pixel.
    pub(crate) fn from_fn(width: usize, height: usize, mut pixel: impl FnMut(usize, usize) -> T) -> Self {
        let mut values = Vec::with_capacity(width * height);
        for y in 0..height {
            values.extend((0..width).map(|x| pixel(x, y)));
        }
        Self { width, height, values }
    }

    pub(crate) fn size(&self) -> Point {
        [self.width as f32, self.height as f32]
    }

    #[inline]
    pub(crate) fn at(&self, x: usize, y: usize) -> T {
        self.values[y * self.width + x]
    }

    #[inline]
    pub(crate) fn row(&self, y: usize) -> &[T] {
        &self.values[y * self.width..][..self.width]
    }

    pub(crate) fn map<U>(&self, convert: impl Fn(T) -> U) -> Plane<U> {
        Plane {
            width: self.width,
            height: self.height,
            values: self.values.iter().copied().map(convert).collect(),
        }
    }
}

impl Plane {
    /// Returns the bilinearly interpolated value at a point. Outside the plane, the edge pixels are replicated.
    #[inline]
    pub(crate) fn sample(&self, [x, y]: Point) -> f32 {
        let columns = Interpolation::new(x, self.width);
        let rows = Interpolation::new(y, self.height);
        let sample_row = |row: usize| {
            let left = self.values[row * self.width + columns.lower];
            let right = self.values[row * self.width + columns.upper];
            lerp(left, right, columns.fraction)
        };
        lerp(sample_row(rows.lower), sample_row(rows.upper), rows.fraction)
    }

    /// Fills `output` with bilinear samples along a line: `output[i]` is the value at `start + i * step`.
    pub(crate) fn sample_line(&self, start: Point, step: Point, output: &mut [f32]) {
        let point = |i: usize| [start[0] + i as f32 * step[0], start[1] + i as f32 * step[1]];
        let is_interior = |point: Point| (0..2).all(|axis| (1.0..self.size()[axis] - 1.0).contains(&point[axis]));
        if !(is_interior(start) && is_interior(point(output.len()))) {
            for (i, value) in output.iter_mut().enumerate() {
                *value = self.sample(point(i));
            }
            return;
        }

        // The line stays clear of the edges, so it needs no clamping. Fixed-point coordinates are then twice as fast.
        let to_fixed = |value: f32| (value * FIXED_POINT_ONE) as isize;
        let [x_step, y_step] = step.map(to_fixed);
        let mut x = to_fixed(start[0] - 0.5);
        let mut y = to_fixed(start[1] - 0.5);
        for value in output {
            // The low 16 bits of a coordinate are its fractional part, and the bits above them are the pixel index.
            let x_fraction = f32::from(x as u16) / FIXED_POINT_ONE;
            let y_fraction = f32::from(y as u16) / FIXED_POINT_ONE;
            let top_left = (y >> 16) as usize * self.width + (x >> 16) as usize;
            let window = &self.values[top_left..][..self.width + 2];

            let top = lerp(window[0], window[1], x_fraction);
            let bottom = lerp(window[self.width], window[self.width + 1], x_fraction);
            *value = lerp(top, bottom, y_fraction);
            x += x_step;
            y += y_step;
        }
    }

    /// Applies a Gaussian blur with a standard deviation of `sigma` pixels. The edge pixels are replicated.
    pub(crate) fn blurred(&self, sigma: f32) -> Self {
        let width = self.width;
        let kernel = gaussian_half_kernel(sigma);
        let radius = kernel.len() - 1;

        let mut values = vec![0.0; self.values.len()];
        let mut padded_row = vec![0.0; width + 2 * radius];
        for (y, output_row) in values.chunks_exact_mut(width).enumerate() {
            // Blur vertically.
            convolve_symmetric(&mut padded_row[radius..radius + width], &kernel, |offset| {
                let above = self.row(y.saturating_sub(offset));
                let below = self.row((y + offset).min(self.height - 1));
                (above, below)
            });

            // Pad the row, and blur horizontally.
            let first = padded_row[radius];
            let last = padded_row[radius + width - 1];
            padded_row[..radius].fill(first);
            padded_row[radius + width..].fill(last);
            convolve_symmetric(output_row, &kernel, |offset| {
                (&padded_row[radius - offset..], &padded_row[radius + offset..])
            });
        }
        Self { values, ..*self }
    }

    /// Resizes the plane with a triangle filter, which is bilinear interpolation with antialiasing.
    pub(crate) fn resized(&self, width: usize, height: usize) -> Self {
        let column_filters = triangle_filters(self.width, width);
        let mut values = Vec::with_capacity(width * height);
        let mut filtered_row = vec![0.0; self.width];
        for row_filter in triangle_filters(self.height, height) {
            filtered_row.fill(0.0);
            for (y, weight) in (row_filter.start..).zip(row_filter.weights) {
                for (sum, value) in filtered_row.iter_mut().zip(self.row(y)) {
                    *sum += weight * value;
                }
            }
            values.extend(column_filters.iter().map(|filter| filter.apply(&filtered_row)));
        }
        Self { width, height, values }
    }

    /// Returns the gradient by central differences, in gray levels per pixel. The pixel must not be on the edge.
    #[inline]
    pub(crate) fn gradient(&self, x: usize, y: usize) -> Point {
        [
            (self.at(x + 1, y) - self.at(x - 1, y)) / 2.0,
            (self.at(x, y + 1) - self.at(x, y - 1)) / 2.0,
        ]
    }

    pub(crate) fn mean(&self) -> f32 {
        self.values.iter().sum::<f32>() / self.values.len() as f32
    }
}

/// Returns the range from `index - 1` to `index + 1` inclusive, clipped to `0..length`.
#[inline]
pub(crate) fn neighborhood(index: usize, length: usize) -> Range<usize> {
    index.saturating_sub(1)..(index + 2).min(length)
}

/// The two pixel indices that enclose a coordinate on one axis.
struct Interpolation {
    lower: usize,
    upper: usize,
    /// The distance from the center of the lower pixel.
    fraction: f32,
}

impl Interpolation {
    #[inline]
    fn new(coordinate: f32, length: usize) -> Self {
        let position = (coordinate - 0.5).max(0.0);
        let last = length as i32 - 1;
        let lower = (position as i32).min(last);
        Self {
            lower: lower as usize,
            upper: (lower + 1).min(last) as usize,
            fraction: position - lower as f32,
        }
    }
}

#[inline]
fn lerp(from: f32, to: f32, fraction: f32) -> f32 {
    from + fraction * (to - from)
}

/// Returns the weights of a normalized Gaussian kernel, from its center outward.
fn gaussian_half_kernel(sigma: f32) -> Vec<f32> {
    let radius = ((KERNEL_RADIUS_IN_SIGMAS * sigma).round() as usize).max(1);
    let mut kernel: Vec<f32> = (0..=radius)
        .map(|offset| (-0.5 * (offset as f32 / sigma.max(0.01)).powi(2)).exp())
        .collect();

    // In the full kernel, every weight except the center occurs twice.
    let sum = 2.0 * kernel.iter().sum::<f32>() - kernel[0];
    for weight in &mut kernel {
        *weight /= sum;
    }
    kernel
}

/// Convolves with a symmetric kernel, given from its center outward. `shifted_inputs(offset)` must return the input
/// shifted by `offset` in each of the two directions.
fn convolve_symmetric<'a>(
    output: &mut [f32],
    half_kernel: &[f32],
    shifted_inputs: impl Fn(usize) -> (&'a [f32], &'a [f32]),
) {
    let (input, _) = shifted_inputs(0);
    for (sum, value) in output.iter_mut().zip(input) {
        *sum = half_kernel[0] * value;
    }

    for (offset, weight) in half_kernel.iter().enumerate().skip(1) {
        let (before, after) = shifted_inputs(offset);
        for ((sum, before), after) in output.iter_mut().zip(before).zip(after) {
            *sum += weight * (before + after);
        }
    }
}

/// The weights that compute one output pixel from consecutive input pixels.
struct Filter {
    /// The index of the first input pixel.
    start: usize,
    weights: Vec<f32>,
}

impl Filter {
    fn apply(&self, input: &[f32]) -> f32 {
        let taps = self.weights.iter().zip(&input[self.start..]);
        taps.map(|(weight, value)| weight * value).sum()
    }
}

/// Returns one normalized triangle filter for each output pixel along an axis.
fn triangle_filters(input_length: usize, output_length: usize) -> Vec<Filter> {
    let scale = input_length as f32 / output_length as f32;
    let radius = scale.max(1.0);
    let filter_for = |output_index: usize| {
        let center = (output_index as f32 + 0.5) * scale;
        let start = (center - radius + 0.5) as usize;
        let end = ((center + radius + 0.5) as usize).min(input_length);
        let weight = |index: usize| (radius - (index as f32 + 0.5 - center).abs()).max(0.0);
        let sum: f32 = (start..end).map(weight).sum();
        Filter {
            start,
            weights: (start..end).map(|index| weight(index) / sum).collect(),
        }
    };
    (0..output_length).map(filter_for).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn sampling_blurring_and_resizing_do_not_shift_a_linear_ramp() {
        let ramp = Plane::from_fn(40, 30, |x, y| x as f32 + 0.5 + 2.0 * (y as f32 + 0.5));
        assert!((ramp.sample([10.25, 7.75]) - 25.75).abs() < 1e-3);
        assert!((ramp.blurred(2.0).sample([20.0, 15.0]) - 50.0).abs() < 1e-3);
        assert!((ramp.resized(20, 10).sample([10.0, 5.0]) - 50.0).abs() < 1e-3);
        assert_eq!(ramp.sample([-5.0, 99.0]), ramp.at(0, 29));
    }

    #[test]
    fn blurred_impulse_has_the_requested_variance() {
        let impulse = Plane::from_fn(41, 1, |x, _| f32::from(x == 20));
        let blurred = impulse.blurred(2.0);
        let variance: f32 = (0..41).map(|x| blurred.at(x, 0) * (x as f32 - 20.0).powi(2)).sum();
        assert!((variance - 4.0).abs() < 0.3, "{variance}");
    }
}
