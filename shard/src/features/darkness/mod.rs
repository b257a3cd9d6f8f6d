//! How dark a picture is: what even its bright parts lack of full brightness.

use omma_encoder::RgbImage;

use super::deriver::{OfPixels, Source};

pub(super) const SOURCE: Source = Source::number(
    "darkness",
    "from 0 if something is bright to 1 for black",
    &OfPixels(darkness),
);

/// One in so many pixels may be a lamp, and does not count.
const LAMPS: usize = 100;

/// From 0 to 1. The brightest channel counts, so that a deep blue is not dark.
fn darkness(pixels: &RgbImage) -> f64 {
    let mut levels = Vec::from_iter(pixels.pixels().map(|pixel| pixel[0].max(pixel[1]).max(pixel[2])));
    let lamps = levels.len() / LAMPS;
    let (_, bright, _) = levels.select_nth_unstable_by(lamps, |a, b| b.cmp(a));
    1.0 - f64::from(*bright) / 255.0
}

#[cfg(test)]
mod tests {
    use image::Rgb;

    use super::*;

    #[test]
    fn a_lamp_does_not_light_the_night_but_a_small_subject_does() {
        let lit = |rows| {
            darkness(&RgbImage::from_fn(10, 200, |_, y| {
                Rgb([0, 0, if y < rows { 255 } else { 51 }])
            }))
        };
        assert_eq!([lit(0), lit(2), lit(3)], [0.8, 0.8, 0.0]);
        assert_eq!(darkness(&RgbImage::new(1, 1)), 1.0);
    }
}
