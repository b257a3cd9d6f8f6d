//! How much of a picture is blown out: the share of its pixels in which a channel is clipped.

use omma_encoder::RgbImage;

use super::deriver::{OfPixels, Source};

pub(super) const SOURCE: Source = Source::number(
    "overexposure",
    "the share that is blown out, from 0 to 1",
    &OfPixels(overexposure),
);

/// A channel is clipped from this level on, and a pixel is white if all have the next. Compression moves them a little.
const CLIPPED: u8 = 250;
const WHITE: u8 = 245;
/// So many white pixels count as one, because white is often paper or a backdrop.
const WHITE_PER_PIXEL: u64 = 10;

/// From 0 to 1.
fn overexposure(pixels: &RgbImage) -> f64 {
    let mut clipped = 0;
    let mut all = 0;
    for pixel in pixels.pixels() {
        let weight = if pixel.0.iter().all(|level| *level >= WHITE) {
            1
        } else {
            WHITE_PER_PIXEL
        };
        all += weight;
        clipped += weight * u64::from(pixel.0.iter().any(|level| *level >= CLIPPED));
    }
    clipped as f64 / all as f64
}

#[cfg(test)]
mod tests {
    use image::Rgb;

    use super::*;

    #[test]
    fn a_white_backdrop_counts_less_than_a_clipped_color() {
        let with = |rows, color| {
            overexposure(&RgbImage::from_fn(1, 10, |_, y| {
                Rgb(if y < rows { color } else { [90, 120, 249] })
            }))
        };
        assert_eq!(
            [with(0, [255; 3]), with(5, [255, 220, 180]), with(10, [255; 3])],
            [0.0, 0.5, 1.0]
        );
        assert_eq!(with(5, [255; 3]), 1.0 / 11.0);
    }
}
