//! Measures sharpness by blurring the image: a sharp image loses much of its detail, and a blurry one loses little.
//!
//! This is 1 minus the measure of Crété-Roffet, Dolmière, Ladret and Nicolas, "The blur effect: perception and
//! estimation with a new no-reference perceptual blur metric", Proc. SPIE 6492, 2007. Unlike the variance of the
//! Laplacian, it is a ratio of differences, so it does not depend on brightness or contrast.

use omma_media::RgbImage;

use super::deriver::{PixelMetric, Source};

/// Registers this module as a source of field values, which the server computes for each image.
pub(super) const SOURCE: Source = Source::numeric(
    "sharpness",
    "from 0 for blurred or blank to 1 for sharp",
    &PixelMetric(sharpness),
);

/// The radius of the paper's 9-pixel box filter. Changing it would make new values incomparable with stored ones.
const BLUR_RADIUS: usize = 4;
const BLUR_WINDOW_PIXELS: u64 = 2 * BLUR_RADIUS as u64 + 1;

/// Returns a value from 0 to 1. A blank image scores 0.
fn sharpness(pixels: &RgbImage) -> f64 {
    let width = pixels.width() as usize;
    let height = pixels.height() as usize;
    let gray: Vec<_> = pixels.pixels().map(|pixel| luma(pixel.0)).collect();
    let horizontal = lost_gradient_fraction(height, width, |y, x| gray[y * width + x]);
    let vertical = lost_gradient_fraction(width, height, |x, y| gray[y * width + x]);
    // Use the blurrier direction, because camera shake blurs only one.
    horizontal.into_iter().chain(vertical).reduce(f64::min).unwrap_or(0.0)
}

/// Returns the ITU-R BT.601 luma, scaled by 1,000. Rounding to whole levels would add false edges to dark images.
fn luma([red, green, blue]: [u8; 3]) -> u64 {
    299 * u64::from(red) + 587 * u64::from(green) + 114 * u64::from(blue)
}

/// Blurs each line of pixels (a row or a column), and returns the fraction of the total gradient that is lost. Returns
/// `None` if all lines are flat.
fn lost_gradient_fraction(line_count: usize, line_length: usize, gray: impl Fn(usize, usize) -> u64) -> Option<f64> {
    let mut total_gradient = 0;
    let mut lost_gradient = 0;
    for line in 0..line_count {
        for position in 1..line_length {
            let original_gradient = BLUR_WINDOW_PIXELS * gray(line, position).abs_diff(gray(line, position - 1));
            // When the blur window slides by one position, one pixel leaves it and one enters it. The blurred gradient
            // is their difference divided by the window size. To stay with integers, the original gradient is
            // multiplied by the window size instead. Border pixels are repeated.
            let leaving_pixel = position.saturating_sub(BLUR_RADIUS + 1);
            let entering_pixel = (position + BLUR_RADIUS).min(line_length - 1);
            let blurred_gradient = gray(line, entering_pixel).abs_diff(gray(line, leaving_pixel));
            total_gradient += original_gradient;
            lost_gradient += original_gradient.saturating_sub(blurred_gradient);
        }
    }
    (total_gradient > 0).then(|| lost_gradient as f64 / total_gradient as f64)
}

#[cfg(test)]
mod tests {
    use image::Rgb;
    use image::imageops::{blur, rotate90};

    use super::*;

    fn gray_image(level: impl Fn(u32, u32) -> u32) -> RgbImage {
        RgbImage::from_fn(96, 64, |x, y| Rgb([level(x, y) as u8; 3]))
    }

    fn squares(dark: u32, contrast: u32) -> RgbImage {
        gray_image(|x, y| dark + (x / 16 + y / 16) % 2 * contrast)
    }

    /// Returns the level of an edge that rises from 0 to 180 within `width` pixels.
    fn edge(position: u32, width: u32) -> u32 {
        position.saturating_sub(20).min(width) * 180 / width
    }

    #[test]
    fn a_wider_edge_is_less_sharp() {
        for (width, expected) in [(1, 8.0 / 9.0), (3, 6.0 / 9.0), (5, 4.0 / 9.0)] {
            assert_eq!(sharpness(&gray_image(|x, _| edge(x, width))), expected, "{width}");
        }
    }

    #[test]
    fn more_blur_ranks_lower() {
        let scores = [0.5, 1.0, 2.0, 4.0].map(|sigma| sharpness(&blur(&squares(0, 255), sigma)));
        assert!(scores.is_sorted_by(|a, b| a > b), "{scores:?}");
    }

    #[test]
    fn the_more_blurred_direction_counts() {
        let shaken = gray_image(|x, y| edge(x, 5) + edge(y, 1) / 3);
        assert_eq!([sharpness(&shaken), sharpness(&rotate90(&shaken))], [4.0 / 9.0; 2]);
    }

    #[test]
    fn brightness_and_contrast_do_not_count() {
        assert_eq!(
            [squares(0, 20), squares(200, 40)].map(|image| sharpness(&image)),
            [sharpness(&squares(0, 255)); 2]
        );
    }

    #[test]
    fn blank_and_tiny_images_are_in_range() {
        for (width, height) in [(1, 1), (1, 20), (20, 1), (2, 2), (64, 64)] {
            assert_eq!(sharpness(&RgbImage::from_pixel(width, height, Rgb([9, 99, 199]))), 0.0);
            let checkerboard = RgbImage::from_fn(width, height, |x, y| Rgb([((x + y) % 2 * 255) as u8; 3]));
            assert!((0.0..=1.0).contains(&sharpness(&checkerboard)), "{width} × {height}");
        }
    }
}
