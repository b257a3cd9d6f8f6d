//! Bicubic resizing whose result is identical to Pillow's.
//!
//! The regular resizer is much faster, but its 16-bit weights make a few values in 1,000 differ from Pillow's by a
//! rounding step. Embeddings tolerate that, but it can change a detector's score by more than 0.1.

use image::RgbImage;
use omma_decode::SrgbConversion;

/// The number of fractional bits in Pillow's fixed-point weights.
const WEIGHT_BITS: u32 = 22;
const FIXED_POINT_ONE: i32 = 1 << WEIGHT_BITS;
/// The distance beyond which [`cubic`] is zero.
const FILTER_RADIUS: f64 = 2.0;

/// Converts `image` to sRGB, and then stretches it to `width` × `height`. Returns the pixels as row-major RGB.
/// Neither the image nor the output may be empty.
pub(super) fn resize(image: &RgbImage, to_srgb: Option<&SrgbConversion>, (width, height): (u32, u32)) -> Vec<u8> {
    let row_bytes = 3 * width as usize;
    let horizontal_kernels: Vec<Kernel> = (0..width).map(|x| Kernel::new(x, image.width(), width)).collect();
    let mut intermediate: Vec<u8> = Vec::with_capacity(row_bytes * image.height() as usize);
    for source_row in image.as_raw().chunks_exact(3 * image.width() as usize) {
        let mut row = source_row.to_vec();
        if let Some(conversion) = to_srgb {
            conversion.apply(&mut row);
        }
        for kernel in &horizontal_kernels {
            intermediate.extend((0..3).map(|channel| kernel.apply(&row, channel, 3)));
        }
    }

    let mut output = Vec::with_capacity(row_bytes * height as usize);
    for y in 0..height {
        let kernel = Kernel::new(y, image.height(), height);
        output.extend((0..row_bytes).map(|offset| kernel.apply(&intermediate, offset, row_bytes)));
    }
    output
}

/// The weights of the consecutive source pixels that contribute to one output pixel, along one axis.
struct Kernel {
    first_pixel: usize,
    weights: Vec<i32>,
}

impl Kernel {
    fn new(output_pixel: u32, source_len: u32, output_len: u32) -> Self {
        let scale = f64::from(source_len) / f64::from(output_len);
        let center = (f64::from(output_pixel) + 0.5) * scale;
        // Downscaling widens the filter, which prevents aliasing.
        let stretch = scale.max(1.0);
        let start = (center - FILTER_RADIUS * stretch).round().max(0.0) as u32;
        let end = ((center + FILTER_RADIUS * stretch).round() as u32).min(source_len);

        let weight = |pixel: u32| cubic((f64::from(pixel) + 0.5 - center).abs() / stretch);
        let total: f64 = (start..end).map(weight).sum();
        let fixed_point_weight = |pixel: u32| (weight(pixel) / total * f64::from(FIXED_POINT_ONE)).round() as i32;
        Self {
            first_pixel: start as usize,
            weights: (start..end).map(fixed_point_weight).collect(),
        }
    }

    /// Returns one output value. Source pixel `n` has the value `values[offset + n * stride]`.
    fn apply(&self, values: &[u8], offset: usize, stride: usize) -> u8 {
        // The positive weights add up to less than 2, so the sum fits into 31 bits.
        let mut sum = FIXED_POINT_ONE / 2;
        for (pixel, &weight) in (self.first_pixel..).zip(&self.weights) {
            sum += weight * i32::from(values[offset + pixel * stride]);
        }
        (sum >> WEIGHT_BITS).clamp(0, 255) as u8
    }
}

/// The cubic convolution filter with a = -0.5 (Keys, 1981).
fn cubic(distance: f64) -> f64 {
    if distance < 1.0 {
        1.5 * distance.powi(3) - 2.5 * distance.powi(2) + 1.0
    } else if distance < FILTER_RADIUS {
        -0.5 * distance.powi(3) + 2.5 * distance.powi(2) - 4.0 * distance + 2.0
    } else {
        0.0
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_pixels_are_identical_to_those_of_pillow() {
        let noise: Vec<u8> = (0..6000_u32).map(|n| (n * n % 251) as u8).collect();
        let image = RgbImage::from_raw(50, 40, noise).unwrap();
        let checksum = |size: (u32, u32)| -> u64 {
            let pixels = resize(&image, None, size);
            (1_u64..).zip(pixels).map(|(n, value)| n * u64::from(value)).sum()
        };

        // In Python: `sum(n * value for n, value in enumerate(image.resize(size).tobytes(), 1))`.
        assert_eq!(checksum((96, 96)), 45_204_176_142);
        assert_eq!(checksum((23, 17)), 81_393_432);
        assert_eq!(checksum((50, 61)), 4_951_058_608);
    }
}
