//! Describes where an image lies within its pixels after it was decoded at a reduced size.
//!
//! For example, a width of 10 decoded at a quarter of the size gives 3 pixels, of which the image covers only 2.5.
//! Rotating or flipping can move the partly covered pixel to the start, so that the image begins at 0.5. This matters
//! because a shift by a quarter of a pixel already changes embeddings.

use image::metadata::Orientation;

/// Size and position of an image that was decoded at a reduced size.
#[derive(Debug, Clone, Copy, PartialEq)]
pub struct Extent {
    /// Width and height of the full image.
    pub full_size: (u32, u32),
    /// The factor by which both sides were divided.
    pub divisor: u32,
    /// The position `(x, y)` of the image's top left corner, in reduced pixels.
    pub start: (f64, f64),
}

impl Extent {
    /// Computes the extent of an image with the given stored size, after dividing its sides by `divisor` and then
    /// applying `orientation`.
    pub fn new((width, height): (u32, u32), divisor: u32, orientation: Orientation) -> Self {
        let uncovered_fraction = |side: u32| f64::from(side.div_ceil(divisor)) - f64::from(side) / f64::from(divisor);
        let right_gap = uncovered_fraction(width);
        let bottom_gap = uncovered_fraction(height);

        let (full_size, start) = match orientation {
            Orientation::NoTransforms => ((width, height), (0.0, 0.0)),
            Orientation::FlipHorizontal => ((width, height), (right_gap, 0.0)),
            Orientation::FlipVertical => ((width, height), (0.0, bottom_gap)),
            Orientation::Rotate180 => ((width, height), (right_gap, bottom_gap)),
            Orientation::Rotate90 => ((height, width), (bottom_gap, 0.0)),
            Orientation::Rotate270 => ((height, width), (0.0, right_gap)),
            Orientation::Rotate90FlipH => ((height, width), (0.0, 0.0)),
            Orientation::Rotate270FlipH => ((height, width), (bottom_gap, right_gap)),
        };
        Self {
            full_size,
            divisor,
            start,
        }
    }
}

#[cfg(test)]
mod tests {
    use image::{DynamicImage, Luma};

    use super::*;

    /// 10 x 7 pixels at a quarter of the size become 3 x 2. Half of the last column and a quarter of the last row are
    /// not covered by the image.
    #[test]
    fn partly_covered_pixels_rotate_with_the_image() {
        // Bit 0 marks the pixels of the last column, and bit 1 those of the last row.
        let edge_flags = image::GrayImage::from_fn(3, 2, |x, y| Luma([(x == 2) as u8 + 2 * (y == 1) as u8]));
        for exif_value in 1..=8 {
            let orientation = Orientation::from_exif(exif_value).unwrap();
            let mut rotated = DynamicImage::from(edge_flags.clone());
            rotated.apply_orientation(orientation);
            let rotated = rotated.into_luma8();
            let uncovered_fraction = |value: u8| [0.0, 0.5, 0.25, 0.75][usize::from(value)];
            // A flag that the top left pixel has and its right neighbor lacks means that a partly covered edge is now
            // on the left. Likewise, a flag that the neighbor below lacks means that such an edge is at the top.
            let top_left = rotated.get_pixel(0, 0)[0];
            let right = rotated.get_pixel(1, 0)[0];
            let below = rotated.get_pixel(0, 1)[0];
            let start = (
                uncovered_fraction(top_left & !right),
                uncovered_fraction(top_left & !below),
            );
            let extent = Extent::new((10, 7), 4, orientation);
            assert_eq!(
                (extent.start, extent.full_size.0.div_ceil(4)),
                (start, rotated.width()),
                "{orientation:?}"
            );
        }
    }
}
