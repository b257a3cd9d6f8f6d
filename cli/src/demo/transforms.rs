//! The image transforms with which the demo makes altered copies, to use as queries and as duplicates.

use std::io::Cursor;
use std::path::Path;

use image::codecs::jpeg::JpegEncoder;
use image::imageops::FilterType;
use image::{DynamicImage, GenericImageView, ImageDecoder, ImageReader};

/// Explains why a step has no altered copies. The demo decodes fewer formats than the server.
pub(super) const UNSUPPORTED_FORMAT_NOTE: &str = "skipped, because the demo cannot make altered copies of these files.";
/// The JPEG quality for transforms that are not meant to add compression artifacts.
const HIGH_JPEG_QUALITY: u8 = 90;

pub(super) struct Transform {
    /// Description such as "mirrored".
    pub(super) label: &'static str,
    alter: fn(&DynamicImage) -> DynamicImage,
    /// The JPEG quality with which the altered image is encoded, from 1 to 100.
    quality: u8,
}

const fn transform(label: &'static str, quality: u8, alter: fn(&DynamicImage) -> DynamicImage) -> Transform {
    Transform { label, alter, quality }
}

pub(super) static TRANSFORMS: [Transform; 4] = [
    transform("half size", HIGH_JPEG_QUALITY, |image| {
        image.resize(
            image.width().div_ceil(2),
            image.height().div_ceil(2),
            FilterType::Triangle,
        )
    }),
    transform("cropped", HIGH_JPEG_QUALITY, crop_center),
    transform("mirrored", HIGH_JPEG_QUALITY, DynamicImage::fliph),
    transform("JPEG quality 25", 25, DynamicImage::clone),
];

/// Crops 15 % from each side.
fn crop_center(image: &DynamicImage) -> DynamicImage {
    let (width, height) = image.dimensions();
    let [left, top] = [width, height].map(|side| side * 15 / 100);
    image.crop_imm(left, top, width - 2 * left, height - 2 * top)
}

impl Transform {
    /// Returns an altered copy of an image file as JPEG, or `None` if the file cannot be decoded.
    pub(super) async fn apply_to_file(&'static self, path: &Path) -> Option<Vec<u8>> {
        let path = path.to_owned();
        let task = tokio::task::spawn_blocking(move || self.apply_and_encode(&open_image(&path)?));
        task.await.ok()?.ok()
    }

    fn apply_and_encode(&self, image: &DynamicImage) -> image::ImageResult<Vec<u8>> {
        encode_jpeg(&(self.alter)(image), self.quality)
    }
}

/// Decodes a file and applies its EXIF orientation.
fn open_image(path: &Path) -> image::ImageResult<DynamicImage> {
    let mut decoder = ImageReader::open(path)?.with_guessed_format()?.into_decoder()?;
    let orientation = decoder.orientation()?;
    let mut image = DynamicImage::from_decoder(decoder)?;
    image.apply_orientation(orientation);
    Ok(image)
}

fn encode_jpeg(image: &DynamicImage, quality: u8) -> image::ImageResult<Vec<u8>> {
    let mut bytes = Cursor::new(Vec::new());
    JpegEncoder::new_with_quality(&mut bytes, quality).encode_image(&image.to_rgb8())?;
    Ok(bytes.into_inner())
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Returns an image in which all rows and all columns are distinct.
    fn gradient() -> DynamicImage {
        image::RgbImage::from_fn(320, 240, |x, y| {
            image::Rgb([(x * 255 / 319) as u8, y as u8, (x + y) as u8])
        })
        .into()
    }

    #[test]
    fn every_transform_produces_the_expected_size() {
        let image = gradient();
        for transform in &TRANSFORMS {
            let decoded = image::load_from_memory(&transform.apply_and_encode(&image).unwrap()).unwrap();
            let expected = match transform.label {
                "cropped" => (224, 168),
                "half size" => (160, 120),
                _ => (320, 240),
            };
            assert_eq!(decoded.dimensions(), expected, "{}", transform.label);
            assert!(
                decoded.to_rgb8() != image.to_rgb8(),
                "{} changes nothing",
                transform.label
            );
        }
    }

    #[test]
    fn mirroring_swaps_left_and_right() {
        let image = gradient();
        let mirrored = (TRANSFORMS[2].alter)(&image);
        assert_eq!(mirrored.get_pixel(0, 5), image.get_pixel(319, 5));
    }

    #[test]
    fn tiny_and_transparent_images_are_supported() {
        let dot = DynamicImage::new_rgba8(1, 1);
        for transform in &TRANSFORMS {
            assert!(transform.apply_and_encode(&dot).is_ok(), "{}", transform.label);
        }
    }
}
