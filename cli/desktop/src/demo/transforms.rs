//! The image transforms with which the demo makes altered copies, to use as queries and as duplicates.

use std::path::Path;

use omma_media::RgbImage;
use omma_media::render::Renderer;
use omma_resize::{Algorithm, CropBox, FilterType, Pixels, Resizer, encode_jpeg};

/// Explains why a step has no altered copies.
pub(super) const UNSUPPORTED_FORMAT_NOTE: &str = "skipped, because the demo cannot make altered copies of these files.";
/// The JPEG quality for transforms that are not meant to add compression artifacts.
const HIGH_JPEG_QUALITY: u8 = 90;

pub(super) struct Transform {
    /// Description such as "mirrored".
    pub(super) label: &'static str,
    alter: fn(&RgbImage) -> Option<RgbImage>,
    /// The JPEG quality with which the altered image is encoded, from 1 to 100.
    quality: u8,
}

const fn transform(label: &'static str, quality: u8, alter: fn(&RgbImage) -> Option<RgbImage>) -> Transform {
    Transform { label, alter, quality }
}

pub(super) static TRANSFORMS: [Transform; 4] = [
    transform("half size", HIGH_JPEG_QUALITY, halve),
    transform("cropped", HIGH_JPEG_QUALITY, crop_center),
    transform("mirrored", HIGH_JPEG_QUALITY, mirror),
    transform("JPEG quality 25", 25, |image| Some(image.clone())),
];

fn halve(image: &RgbImage) -> Option<RgbImage> {
    let size = (image.width().div_ceil(2), image.height().div_ceil(2));
    resize(image, [0, 0], size)
}

/// Crops 15 % from each side.
fn crop_center(image: &RgbImage) -> Option<RgbImage> {
    let (width, height) = image.dimensions();
    let [left, top] = [width, height].map(|side| side * 15 / 100);
    resize(image, [left, top], (width - 2 * left, height - 2 * top))
}

fn mirror(image: &RgbImage) -> Option<RgbImage> {
    let mut bytes = image.as_raw().clone();
    for row in bytes.chunks_exact_mut(3 * image.width() as usize) {
        row.as_chunks_mut::<3>().0.reverse();
    }
    RgbImage::from_raw(image.width(), image.height(), bytes)
}

/// Removes a horizontal and a vertical margin from both sides of `image`, and resizes the rest to `size`.
fn resize(image: &RgbImage, [left, top]: [u32; 2], size: (u32, u32)) -> Option<RgbImage> {
    let center = CropBox {
        left: left.into(),
        top: top.into(),
        width: (image.width() - 2 * left).into(),
        height: (image.height() - 2 * top).into(),
    };
    let algorithm = Algorithm::Convolution(FilterType::Bilinear);
    let bytes = Resizer::new().resize(as_pixels(image), center, size, algorithm).ok()?;
    RgbImage::from_raw(size.0, size.1, bytes)
}

fn as_pixels(image: &RgbImage) -> Pixels<'_> {
    Pixels {
        width: image.width(),
        height: image.height(),
        bytes: image.as_raw(),
    }
}

impl Transform {
    /// Returns an altered copy of an image file as JPEG, or `None` if the file cannot be decoded.
    pub(super) async fn apply_to_file(&'static self, path: &Path) -> Option<Vec<u8>> {
        let file = tokio::fs::read(path).await.ok()?;
        let task =
            tokio::task::spawn_blocking(move || self.apply_and_encode(&Renderer::default().render_pixels(&file).ok()?));
        task.await.ok()?
    }

    fn apply_and_encode(&self, image: &RgbImage) -> Option<Vec<u8>> {
        encode_jpeg(as_pixels(&(self.alter)(image)?), self.quality).ok()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Returns an image in which all rows and all columns are distinct.
    fn gradient() -> RgbImage {
        RgbImage::from_fn(320, 240, |x, y| {
            image::Rgb([(x * 255 / 319) as u8, y as u8, (x + y) as u8])
        })
    }

    #[test]
    fn every_transform_produces_the_expected_size() {
        let image = gradient();
        for transform in &TRANSFORMS {
            let decoded = image::load_from_memory(&transform.apply_and_encode(&image).unwrap())
                .unwrap()
                .into_rgb8();
            let expected = match transform.label {
                "cropped" => (224, 168),
                "half size" => (160, 120),
                _ => (320, 240),
            };
            assert_eq!(decoded.dimensions(), expected, "{}", transform.label);
            assert!(decoded != image, "{} changes nothing", transform.label);
        }
    }

    #[test]
    fn mirroring_swaps_left_and_right() {
        let image = gradient();
        let mirrored = (TRANSFORMS[2].alter)(&image).unwrap();
        assert_eq!(mirrored.get_pixel(0, 5), image.get_pixel(319, 5));
    }

    #[test]
    fn tiny_and_transparent_images_are_supported() {
        let mut png = std::io::Cursor::new(Vec::new());
        image::RgbaImage::new(1, 1)
            .write_to(&mut png, image::ImageFormat::Png)
            .unwrap();
        let dot = Renderer::default().render_pixels(png.get_ref()).unwrap();
        for transform in &TRANSFORMS {
            assert!(transform.apply_and_encode(&dot).is_some(), "{}", transform.label);
        }
    }
}
