//! How sharp a picture is: blurring takes much from a sharp picture, and little from one that is blurred already.
//!
//! This is 1 minus the measure of Crété-Roffet, Dolmière, Ladret and Nicolas, "The blur effect: perception and estimation with a
//! new no-reference perceptual blur metric", Proc. SPIE 6492, 2007. It is a ratio of differences, so brightness and contrast
//! cancel out, which they do not in the variance of the Laplacian.

use omma_encoder::RgbImage;

use super::deriver::{OfPixels, Source};

pub(super) const SOURCE: Source = Source::number(
    "sharpness",
    "from 0 for blurred or blank to 1 for sharp",
    &OfPixels(sharpness),
);

/// The paper blurs with the mean of 9 pixels in a line. With another size, new values would not compare with stored ones.
const RADIUS: usize = 4;
const WINDOW: u64 = 2 * RADIUS as u64 + 1;

/// From 0 to 1; 0 for a blank picture.
fn sharpness(pixels: &RgbImage) -> f64 {
    let width = pixels.width() as usize;
    let height = pixels.height() as usize;
    let grey: Vec<_> = pixels.pixels().map(|pixel| luma(pixel.0)).collect();
    let across = lost_share(height, width, |y, x| grey[y * width + x]);
    let down = lost_share(width, height, |x, y| grey[y * width + x]);
    // The worse direction counts, because a shaken camera blurs only one.
    across.into_iter().chain(down).reduce(f64::min).unwrap_or(0.0)
}

/// By ITU-R BT.601, in thousandths of a level: rounding would add steps to dark pictures.
fn luma([red, green, blue]: [u8; 3]) -> u64 {
    299 * u64::from(red) + 587 * u64::from(green) + 114 * u64::from(blue)
}

/// The share of the differences between neighbors that a blur along the lines removes; `None` if there are none.
fn lost_share(lines: usize, length: usize, grey: impl Fn(usize, usize) -> u64) -> Option<f64> {
    let mut all = 0;
    let mut lost = 0;
    for line in 0..lines {
        for at in 1..length {
            let sharp = WINDOW * grey(line, at).abs_diff(grey(line, at - 1));
            // The windows of two neighbors differ only in their ends. Beyond the border, its pixel repeats.
            let first = at.saturating_sub(RADIUS + 1);
            let last = (at + RADIUS).min(length - 1);
            let blurred = grey(line, last).abs_diff(grey(line, first));
            all += sharp;
            lost += sharp.saturating_sub(blurred);
        }
    }
    (all > 0).then(|| lost as f64 / all as f64)
}

#[cfg(test)]
mod tests {
    use image::Rgb;
    use image::imageops::{blur, rotate90};

    use super::*;

    fn drawn(level: impl Fn(u32, u32) -> u32) -> RgbImage {
        RgbImage::from_fn(96, 64, |x, y| Rgb([level(x, y) as u8; 3]))
    }

    fn squares(dark: u32, contrast: u32) -> RgbImage {
        drawn(|x, y| dark + (x / 16 + y / 16) % 2 * contrast)
    }

    /// Rises from 0 to 180 within `width` pixels.
    fn edge(at: u32, width: u32) -> u32 {
        at.saturating_sub(20).min(width) * 180 / width
    }

    #[test]
    fn an_edge_loses_what_the_window_is_wider() {
        for (width, expected) in [(1, 8.0 / 9.0), (3, 6.0 / 9.0), (5, 4.0 / 9.0)] {
            assert_eq!(sharpness(&drawn(|x, _| edge(x, width))), expected, "{width}");
        }
    }

    #[test]
    fn more_blur_ranks_lower() {
        let found = [0.5, 1.0, 2.0, 4.0].map(|sigma| sharpness(&blur(&squares(0, 255), sigma)));
        assert!(found.is_sorted_by(|a, b| a > b), "{found:?}");
    }

    #[test]
    fn the_more_blurred_direction_counts() {
        let shaken = drawn(|x, y| edge(x, 5) + edge(y, 1) / 3);
        assert_eq!([sharpness(&shaken), sharpness(&rotate90(&shaken))], [4.0 / 9.0; 2]);
    }

    #[test]
    fn brightness_and_contrast_do_not_count() {
        assert_eq!(
            [squares(0, 20), squares(200, 40)].map(|dull| sharpness(&dull)),
            [sharpness(&squares(0, 255)); 2]
        );
    }

    #[test]
    fn blank_and_tiny_pictures_are_in_range() {
        for (width, height) in [(1, 1), (1, 20), (20, 1), (2, 2), (64, 64)] {
            assert_eq!(sharpness(&RgbImage::from_pixel(width, height, Rgb([9, 99, 199]))), 0.0);
            let chequered = RgbImage::from_fn(width, height, |x, y| Rgb([((x + y) % 2 * 255) as u8; 3]));
            assert!((0.0..=1.0).contains(&sharpness(&chequered)), "{width} × {height}");
        }
    }
}
