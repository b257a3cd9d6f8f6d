//! Measures how dark an image is: 1 minus the 99th percentile of its brightness.

use omma_media::RgbImage;

use super::deriver::{PixelMetric, Source};

/// Registers this module as a source of field values, which the server computes for each image.
pub(super) const SOURCE: Source = Source::numeric(
    "darkness",
    "from 0 for an image with bright areas to 1 for black",
    &PixelMetric(darkness),
);

/// The percentage of the brightest pixels that is ignored, so that a small light source does not make an image bright.
const HIGHLIGHT_PERCENT: usize = 1;

/// Returns a value from 0 to 1. A pixel's brightness is its highest channel, so a saturated blue is not dark.
fn darkness(pixels: &RgbImage) -> f64 {
    let mut levels: Vec<_> = pixels
        .pixels()
        .map(|pixel| pixel[0].max(pixel[1]).max(pixel[2]))
        .collect();
    let highlight_count = levels.len() * HIGHLIGHT_PERCENT / 100;
    let (_, percentile, _) = levels.select_nth_unstable_by(highlight_count, |a, b| b.cmp(a));
    1.0 - f64::from(*percentile) / 255.0
}

#[cfg(test)]
mod tests {
    use image::Rgb;

    use super::*;

    #[test]
    fn ignores_only_the_brightest_percent_of_pixels() {
        let with_bright_rows = |rows| {
            darkness(&RgbImage::from_fn(10, 200, |_, y| {
                Rgb([0, 0, if y < rows { 255 } else { 51 }])
            }))
        };
        assert_eq!(
            [with_bright_rows(0), with_bright_rows(2), with_bright_rows(3)],
            [0.8, 0.8, 0.0]
        );
        assert_eq!(darkness(&RgbImage::new(1, 1)), 1.0);
    }
}
