//! How empty a picture is: the share of its area in which the color hardly changes. Unlike the entropy of its levels, that also
//! sees a wall in uneven light, and is not raised by noise.

use omma_encoder::RgbImage;

use super::deriver::{OfPixels, Source};

pub(super) const SOURCE: Source = Source::number(
    "emptiness",
    "the share that is plain, from 0 to 1",
    &OfPixels(emptiness),
);

/// The shorter side has so many square cells.
const CELLS: u32 = 32;
/// Two cells are alike if their means differ by less in each channel.
const LEVELS: u32 = 6;

/// The share of the cells that are like the ones to their right and below them, from 0 to 1.
fn emptiness(pixels: &RgbImage) -> f64 {
    let side = (pixels.width().min(pixels.height()) / CELLS).max(1);
    let columns = (pixels.width() / side) as usize;
    let rows = (pixels.height() / side) as usize;
    let mut sums = vec![vec![[0; 3]; columns]; rows];
    for (x, y, pixel) in pixels.enumerate_pixels() {
        if let Some(sum) = sums
            .get_mut((y / side) as usize)
            .and_then(|row| row.get_mut((x / side) as usize))
        {
            sum.iter_mut()
                .zip(pixel.0)
                .for_each(|(sum, level)| *sum += u32::from(level));
        }
    }
    let alike = |a: [u32; 3], b: [u32; 3]| a.iter().zip(b).all(|(a, b)| a.abs_diff(b) < LEVELS * side * side);
    let is_plain = |&(x, y): &(usize, usize)| {
        [sums[y][(x + 1).min(columns - 1)], sums[(y + 1).min(rows - 1)][x]]
            .iter()
            .all(|next| alike(sums[y][x], *next))
    };
    (0..rows)
        .flat_map(|y| (0..columns).map(move |x| (x, y)))
        .filter(is_plain)
        .count() as f64
        / (columns * rows) as f64
}

#[cfg(test)]
mod tests {
    use image::Rgb;

    use super::*;

    #[test]
    fn uneven_light_and_noise_are_empty_and_a_pattern_is_not() {
        let of =
            |level: fn(u32, u32) -> u32| emptiness(&RgbImage::from_fn(128, 128, |x, y| Rgb([0, level(x, y) as u8, 0])));
        assert_eq!(of(|x, y| x + (x + y) % 2 * 40), 1.0);
        assert_eq!(of(|x, y| (x / 4 + y / 4) % 2 * 40), 1.0 / 1024.0);
        assert_eq!(of(|x, _| if x < 64 { x / 4 % 2 * 40 } else { 200 }), 0.5);
    }

    #[test]
    fn a_blank_picture_of_any_size_is_empty() {
        for (width, height) in [(1, 1), (1, 20), (20, 1), (67, 65), (900, 3)] {
            assert_eq!(emptiness(&RgbImage::new(width, height)), 1.0, "{width} × {height}");
        }
    }
}
