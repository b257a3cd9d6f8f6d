//! Alters copies of pictures, which are then used as queries.

use std::io::Cursor;
use std::path::Path;

use image::codecs::jpeg::JpegEncoder;
use image::imageops::FilterType;
use image::{DynamicImage, GenericImageView, ImageDecoder, ImageReader};

/// Longest side of a thumbnail, in pixels.
const THUMBNAIL: u32 = 240;

pub(super) struct Transform {
    /// Description such as "mirrored".
    pub(super) label: &'static str,
    alter: fn(&DynamicImage) -> DynamicImage,
    /// Quality of the JPEG.
    quality: u8,
}

const fn transform(label: &'static str, quality: u8, alter: fn(&DynamicImage) -> DynamicImage) -> Transform {
    Transform { label, alter, quality }
}

pub(super) static TRANSFORMS: [Transform; 8] = [
    transform("cropped to the middle 70 %", 90, |picture| {
        crop(picture, 70, |whole, _| whole * 15 / 100)
    }),
    transform("recompressed as JPEG of quality 25", 25, DynamicImage::clone),
    transform("mirrored", 90, DynamicImage::fliph),
    transform("shrunk to 160 pixels", 90, |picture| {
        picture.resize(160, 160, FilterType::Triangle)
    }),
    transform("cropped to its lower right", 90, |picture| {
        crop(picture, 75, |whole, part| whole - part)
    }),
    transform("brightened, with less contrast", 90, |picture| {
        picture.brighten(35).adjust_contrast(-20.0)
    }),
    transform("in grey", 90, DynamicImage::grayscale),
    transform("blurred", 90, |picture| {
        picture.fast_blur((picture.width().min(picture.height()) as f32 / 200.0).max(0.8))
    }),
];

/// Cuts out `percent` of the width and of the height. `begin` returns where, given a whole side and the part of it.
fn crop(picture: &DynamicImage, percent: u32, begin: fn(u32, u32) -> u32) -> DynamicImage {
    let (width, height) = picture.dimensions();
    let [w, h] = [width, height].map(|side| (side * percent / 100).max(1));
    picture.crop_imm(begin(width, w), begin(height, h), w, h)
}

impl Transform {
    pub(super) fn encode(&self, picture: &DynamicImage) -> image::ImageResult<Vec<u8>> {
        jpeg(&(self.alter)(picture), self.quality)
    }
}

pub(super) fn thumbnail(picture: &DynamicImage) -> image::ImageResult<Vec<u8>> {
    jpeg(&picture.thumbnail(THUMBNAIL, THUMBNAIL), 80)
}

/// Decodes a file and turns the picture as its EXIF orientation says.
pub(super) fn open(path: &Path) -> image::ImageResult<DynamicImage> {
    let mut decoder = ImageReader::open(path)?.with_guessed_format()?.into_decoder()?;
    let orientation = decoder.orientation()?;
    let mut picture = DynamicImage::from_decoder(decoder)?;
    picture.apply_orientation(orientation);
    Ok(picture)
}

fn jpeg(picture: &DynamicImage, quality: u8) -> image::ImageResult<Vec<u8>> {
    let mut bytes = Cursor::new(Vec::new());
    JpegEncoder::new_with_quality(&mut bytes, quality).encode_image(&picture.to_rgb8())?;
    Ok(bytes.into_inner())
}

#[cfg(test)]
mod tests {
    use super::*;

    /// A picture in which no two columns and no two rows are the same.
    fn picture() -> DynamicImage {
        image::RgbImage::from_fn(320, 240, |x, y| {
            image::Rgb([(x * 255 / 319) as u8, y as u8, (x + y) as u8])
        })
        .into()
    }

    #[test]
    fn every_transform_gives_a_picture_of_the_right_size() {
        let picture = picture();
        for transform in &TRANSFORMS {
            let decoded = image::load_from_memory(&transform.encode(&picture).unwrap()).unwrap();
            let expected = match transform.label {
                "cropped to the middle 70 %" => (224, 168),
                "cropped to its lower right" => (240, 180),
                "shrunk to 160 pixels" => (160, 120),
                _ => (320, 240),
            };
            assert_eq!(decoded.dimensions(), expected, "{}", transform.label);
            assert!(
                decoded.to_rgb8() != picture.to_rgb8(),
                "{} changes nothing",
                transform.label
            );
        }
    }

    #[test]
    fn mirroring_swaps_left_and_right() {
        let picture = picture();
        let mirrored = (TRANSFORMS[2].alter)(&picture);
        assert_eq!(mirrored.get_pixel(0, 5), picture.get_pixel(319, 5));
    }

    #[test]
    fn tiny_and_transparent_pictures_are_no_problem() {
        let dot = DynamicImage::new_rgba8(1, 1);
        for transform in &TRANSFORMS {
            assert!(transform.encode(&dot).is_ok(), "{}", transform.label);
        }
        assert!(thumbnail(&dot).is_ok());
    }
}
