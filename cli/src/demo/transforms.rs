//! The image transforms with which the demo makes altered copies to use as queries.

use std::io::Cursor;
use std::path::Path;

use image::codecs::jpeg::JpegEncoder;
use image::imageops::FilterType;
use image::{DynamicImage, GenericImageView, ImageDecoder, ImageReader};

/// Longest side of a thumbnail, in pixels.
const THUMBNAIL_SIZE: u32 = 240;
const THUMBNAIL_JPEG_QUALITY: u8 = 80;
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

pub(super) static TRANSFORMS: [Transform; 8] = [
    transform("cropped to the middle 70 %", HIGH_JPEG_QUALITY, |image| {
        let margin_of_15_percent = |full_length: u32, _crop_length: u32| full_length * 15 / 100;
        crop(image, 70, margin_of_15_percent)
    }),
    transform("recompressed as JPEG of quality 25", 25, DynamicImage::clone),
    transform("mirrored", HIGH_JPEG_QUALITY, DynamicImage::fliph),
    transform("shrunk to 160 pixels", HIGH_JPEG_QUALITY, |image| {
        image.resize(160, 160, FilterType::Triangle)
    }),
    transform("cropped to its lower right", HIGH_JPEG_QUALITY, |image| {
        crop(image, 75, |full_length, crop_length| full_length - crop_length)
    }),
    transform("brightened, with less contrast", HIGH_JPEG_QUALITY, |image| {
        image.brighten(35).adjust_contrast(-20.0)
    }),
    transform("converted to grayscale", HIGH_JPEG_QUALITY, DynamicImage::grayscale),
    transform("blurred", HIGH_JPEG_QUALITY, |image| {
        // Scale the blur with the image, so that it looks equally strong at any resolution.
        let shorter_side = image.width().min(image.height()) as f32;
        let sigma_pixels = (shorter_side / 200.0).max(0.8);
        image.fast_blur(sigma_pixels)
    }),
];

/// Crops to `percent` of the width and height. `offset` computes where the crop starts on each axis, from the full and
/// the cropped length.
fn crop(image: &DynamicImage, percent: u32, offset: fn(u32, u32) -> u32) -> DynamicImage {
    let (width, height) = image.dimensions();
    let [crop_width, crop_height] = [width, height].map(|side| (side * percent / 100).max(1));
    image.crop_imm(
        offset(width, crop_width),
        offset(height, crop_height),
        crop_width,
        crop_height,
    )
}

impl Transform {
    pub(super) fn apply_and_encode(&self, image: &DynamicImage) -> image::ImageResult<Vec<u8>> {
        encode_jpeg(&(self.alter)(image), self.quality)
    }
}

pub(super) fn thumbnail(image: &DynamicImage) -> image::ImageResult<Vec<u8>> {
    encode_jpeg(&image.thumbnail(THUMBNAIL_SIZE, THUMBNAIL_SIZE), THUMBNAIL_JPEG_QUALITY)
}

/// Decodes a file and applies its EXIF orientation.
pub(super) fn open_image(path: &Path) -> image::ImageResult<DynamicImage> {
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
                "cropped to the middle 70 %" => (224, 168),
                "cropped to its lower right" => (240, 180),
                "shrunk to 160 pixels" => (160, 120),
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
        assert!(thumbnail(&dot).is_ok());
    }
}
