//! Measures how empty an image is: the fraction of its area in which the color is nearly uniform. Unlike histogram
//! entropy, this detects an unevenly lit wall, and is robust against noise.

use omma_media::RgbImage;

use super::deriver::{PixelMetric, Source};

/// Lets users add an `emptiness` field to a collection. The server then computes this number for each image.
pub(super) const SOURCE: Source = Source::numeric(
    "emptiness",
    "the fraction of the area that is uniform, from 0 to 1",
    &PixelMetric(emptiness),
);

/// The image is divided into a grid of square cells, with this many along its shorter side.
const CELLS_PER_SIDE: u32 = 32;
/// Two cells are similar if their means differ by less than this in every channel.
const SIMILARITY_THRESHOLD: u32 = 6;

/// Returns the fraction of cells that are similar to both their right and their lower neighbor, from 0 to 1.
fn emptiness(pixels: &RgbImage) -> f64 {
    let cell_size = (pixels.width().min(pixels.height()) / CELLS_PER_SIDE).max(1);
    let columns = (pixels.width() / cell_size) as usize;
    let rows = (pixels.height() / cell_size) as usize;

    // Sum each color channel over each cell. Pixels beyond the last complete row or column of cells are ignored.
    let mut cell_sums = vec![vec![[0; 3]; columns]; rows];
    for (x, y, pixel) in pixels.enumerate_pixels() {
        if let Some(sum) = cell_sums
            .get_mut((y / cell_size) as usize)
            .and_then(|row| row.get_mut((x / cell_size) as usize))
        {
            for (sum, level) in sum.iter_mut().zip(pixel.0) {
                *sum += u32::from(level);
            }
        }
    }

    // The cells hold sums instead of means, so scale the threshold by the number of pixels in a cell.
    let is_similar = |a: [u32; 3], b: [u32; 3]| {
        a.iter()
            .zip(b)
            .all(|(a, b)| a.abs_diff(b) < SIMILARITY_THRESHOLD * cell_size * cell_size)
    };
    let is_uniform = |&(x, y): &(usize, usize)| {
        [
            cell_sums[y][(x + 1).min(columns - 1)],
            cell_sums[(y + 1).min(rows - 1)][x],
        ]
        .iter()
        .all(|neighbor| is_similar(cell_sums[y][x], *neighbor))
    };
    let cells = (0..rows).flat_map(|y| (0..columns).map(move |x| (x, y)));
    cells.filter(is_uniform).count() as f64 / (columns * rows) as f64
}

#[cfg(test)]
mod tests {
    use image::Rgb;

    use super::*;

    #[test]
    fn uneven_light_and_noise_are_empty_and_a_pattern_is_not() {
        let measure =
            |level: fn(u32, u32) -> u32| emptiness(&RgbImage::from_fn(128, 128, |x, y| Rgb([0, level(x, y) as u8, 0])));
        // A gradient with pixel noise.
        assert_eq!(measure(|x, y| x + (x + y) % 2 * 40), 1.0);
        // A checkerboard of 32 × 32 cells. Only the bottom-right cell, which is compared with itself, is uniform.
        assert_eq!(measure(|x, y| (x / 4 + y / 4) % 2 * 40), 1.0 / 1024.0);
        // Stripes on the left half, and a solid color on the right.
        assert_eq!(measure(|x, _| if x < 64 { x / 4 % 2 * 40 } else { 200 }), 0.5);
    }

    #[test]
    fn a_blank_image_of_any_size_is_empty() {
        for (width, height) in [(1, 1), (1, 20), (20, 1), (67, 65), (900, 3)] {
            assert_eq!(emptiness(&RgbImage::new(width, height)), 1.0, "{width} × {height}");
        }
    }
}
