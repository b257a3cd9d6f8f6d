//! Position of a picture in its pixels, if it was decoded at a reduced size: the last pixel of a row or column may
//! cover less of the picture than the others. A shift by a quarter of a pixel already changes embeddings.

use image::metadata::Orientation;

/// Size and position of a picture that was decoded at a reduced size.
#[derive(Debug, Clone, Copy, PartialEq)]
pub struct Extent {
    /// Width and height of the full picture.
    pub size: (u32, u32),
    /// Its sides were divided by this.
    pub divisor: u32,
    /// Where the picture begins, in reduced pixels.
    pub start: (f64, f64),
}

impl Extent {
    /// A picture of `size` whose sides were divided by `divisor`, after it was turned by `orientation`: partly covered
    /// pixels on the right or at the bottom move to another side.
    pub fn new((width, height): (u32, u32), divisor: u32, orientation: Orientation) -> Self {
        let missing = |side: u32| f64::from(side.div_ceil(divisor)) - f64::from(side) / f64::from(divisor);
        let (right, below) = (missing(width), missing(height));
        let (size, start) = match orientation {
            Orientation::NoTransforms => ((width, height), (0.0, 0.0)),
            Orientation::FlipHorizontal => ((width, height), (right, 0.0)),
            Orientation::FlipVertical => ((width, height), (0.0, below)),
            Orientation::Rotate180 => ((width, height), (right, below)),
            Orientation::Rotate90 => ((height, width), (below, 0.0)),
            Orientation::Rotate270 => ((height, width), (0.0, right)),
            Orientation::Rotate90FlipH => ((height, width), (0.0, 0.0)),
            Orientation::Rotate270FlipH => ((height, width), (below, right)),
        };
        Self { size, divisor, start }
    }
}

#[cfg(test)]
mod tests {
    use image::{DynamicImage, Luma};

    use super::*;

    /// 10 x 7 pixels at a quarter of the size become 3 x 2: the last column lacks a half, the last row a quarter.
    #[test]
    fn partly_covered_pixels_turn_with_the_picture() {
        let numbers = image::GrayImage::from_fn(3, 2, |x, y| Luma([(x == 2) as u8 + 2 * (y == 1) as u8]));
        for number in 1..=8 {
            let orientation = Orientation::from_exif(number).unwrap();
            let mut turned = DynamicImage::from(numbers.clone());
            turned.apply_orientation(orientation);
            let turned = turned.into_luma8();
            let missing = |value: u8| [0.0, 0.5, 0.25, 0.75][usize::from(value)];
            // The first pixel may lack a part along one side or both.
            let (first, right, below) = (
                turned.get_pixel(0, 0)[0],
                turned.get_pixel(1, 0)[0],
                turned.get_pixel(0, 1)[0],
            );
            let start = (missing(first & !right), missing(first & !below));
            let extent = Extent::new((10, 7), 4, orientation);
            assert_eq!(
                (extent.start, extent.size.0.div_ceil(4)),
                (start, turned.width()),
                "{orientation:?}"
            );
        }
    }
}
