//! Measures overexposure: the fraction of pixels in which at least one channel is clipped.

use omma_media::RgbImage;

use super::deriver::{PixelMetric, Source};

/// Registers this module as a source of field values, which the server computes for each image.
pub(super) const SOURCE: Source = Source::numeric(
    "overexposure",
    "the fraction of the area that is overexposed, from 0 to 1",
    &PixelMetric(overexposure),
);

/// A channel counts as clipped at or above this level. It is below 255 to allow for compression artifacts.
const CLIPPED_LEVEL: u8 = 250;
/// A pixel counts as white if all channels are at or above this level.
const WHITE_LEVEL: u8 = 245;
/// The weight of a non-white pixel relative to a white one. White areas are often just paper or a backdrop.
const NON_WHITE_WEIGHT: u64 = 10;

/// Returns the weighted fraction of clipped pixels, from 0 to 1.
fn overexposure(pixels: &RgbImage) -> f64 {
    let mut clipped_weight = 0;
    let mut total_weight = 0;
    for pixel in pixels.pixels() {
        let weight = if pixel.0.iter().all(|level| *level >= WHITE_LEVEL) {
            1
        } else {
            NON_WHITE_WEIGHT
        };
        total_weight += weight;
        if pixel.0.iter().any(|level| *level >= CLIPPED_LEVEL) {
            clipped_weight += weight;
        }
    }
    clipped_weight as f64 / total_weight as f64
}

#[cfg(test)]
mod tests {
    use image::Rgb;

    use super::*;

    #[test]
    fn a_white_backdrop_counts_less_than_a_clipped_color() {
        let measure = |rows, color| {
            overexposure(&RgbImage::from_fn(1, 10, |_, y| {
                Rgb(if y < rows { color } else { [90, 120, 249] })
            }))
        };
        assert_eq!(
            [measure(0, [255; 3]), measure(5, [255, 220, 180]), measure(10, [255; 3])],
            [0.0, 0.5, 1.0]
        );
        assert_eq!(measure(5, [255; 3]), 1.0 / 11.0);
    }
}
