//! Measures the mean color of an image.

use crate::luma;

/// Returns the means of red, green, blue and saturation as fixed-point numbers: the 8-bit value times 64. `rgb` has
/// three bytes per pixel.
///
/// Saturation is the distance of red and blue from the luma. Resizing and compression hardly affect these means, but
/// editing the brightness or white balance shifts them.
pub fn mean_color(rgb: &[u8]) -> [u16; 4] {
    let (pixels, _) = rgb.as_chunks::<3>();

    let mut sums = [0.0_f32; 4];
    for &pixel in pixels {
        let [red, green, blue] = pixel.map(f32::from);
        let saturation = (red - luma(pixel)).abs() + (blue - luma(pixel)).abs();
        for (sum, value) in sums.iter_mut().zip([red, green, blue, saturation]) {
            *sum += value;
        }
    }

    sums.map(|sum| (64.0 * sum / pixels.len() as f32) as u16)
}
