//! Creates thumbnails.

use image::RgbImage;
use omma_decode::{SrgbConversion, strip_metadata};
use omma_resize::{Algorithm, CropBox, FilterType, Pixels, Resizer, encode_jpeg};

/// Pixels on the shorter side of a thumbnail.
pub(crate) const SHORT_SIDE: u32 = 256;
/// The maximum length of the longer side. Panoramas are scaled down further to meet it.
const MAX_LONG_SIDE: u32 = 1024;
/// JPEG quality: a photo of 256 × 341 pixels has about 14 KB.
const QUALITY: u8 = 75;
/// A JPEG of up to this size is reused as its own thumbnail. It may be twice as large as a new thumbnail, but reusing
/// it saves the CPU time for resizing and encoding.
const MAX_REUSED_BYTES: usize = 32_000;
/// The maximum shorter side of a JPEG that is reused as its own thumbnail.
const MAX_REUSED_SHORT_SIDE: u32 = 2 * SHORT_SIDE;

/// Returns a JPEG thumbnail of `image`, which was decoded from `file`. The image is never upscaled. `to_srgb` is the
/// color conversion, if the image needs one.
///
/// # Errors
/// Returns the message of the resizer or the JPEG encoder. They only fail for an empty image.
pub(crate) fn thumbnail(
    file: &[u8],
    image: &RgbImage,
    to_srgb: Option<&SrgbConversion>,
    resizer: &mut Resizer,
) -> Result<Vec<u8>, String> {
    let width = image.width();
    let height = image.height();
    // A small JPEG can serve as its own thumbnail once its metadata is stripped. The metadata may be larger than the
    // image data, so files of up to four times the size limit are tried.
    let is_reusable = to_srgb.is_none()
        && file.len() < 4 * MAX_REUSED_BYTES
        && width.min(height) <= MAX_REUSED_SHORT_SIDE
        && width.max(height) <= MAX_LONG_SIDE;
    if is_reusable && let Some(stripped) = strip_metadata(file).filter(|jpeg| jpeg.len() <= MAX_REUSED_BYTES) {
        return Ok(stripped);
    }

    let pixels = Pixels {
        width,
        height,
        bytes: image.as_raw(),
    };
    let (small_width, small_height) = thumbnail_size(width, height);
    if (small_width, small_height) == (width, height) && to_srgb.is_none() {
        return encode_jpeg(pixels, QUALITY);
    }

    let whole_image = CropBox {
        left: 0.0,
        top: 0.0,
        width: width.into(),
        height: height.into(),
    };
    let mut resized_image = resizer.resize(
        pixels,
        whole_image,
        (small_width, small_height),
        Algorithm::Convolution(FilterType::Hamming),
    )?;
    if let Some(to_srgb) = to_srgb {
        to_srgb.apply(&mut resized_image);
    }
    encode_jpeg(
        Pixels {
            width: small_width,
            height: small_height,
            bytes: &resized_image,
        },
        QUALITY,
    )
}

fn thumbnail_size(width: u32, height: u32) -> (u32, u32) {
    let short_side = f64::from(width.min(height));
    let long_side = f64::from(width.max(height));
    let scale = (f64::from(SHORT_SIDE) / short_side)
        .min(f64::from(MAX_LONG_SIDE) / long_side)
        .min(1.0);
    let scaled = |side: u32| ((f64::from(side) * scale).round() as u32).max(1);
    (scaled(width), scaled(height))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_shorter_side_sets_the_size_except_for_panoramas() {
        assert_eq!(thumbnail_size(4000, 3000), (341, 256));
        assert_eq!(thumbnail_size(3000, 4000), (256, 341));
        assert_eq!(thumbnail_size(100, 80), (100, 80));
        assert_eq!(thumbnail_size(20_000, 1_000), (1024, 51));
        assert_eq!(thumbnail_size(1, 60_000), (1, 1024));
    }

    #[test]
    fn a_thumbnail_is_a_downscaled_copy() {
        let image = RgbImage::from_fn(800, 600, |x, _| image::Rgb([if x < 400 { 250 } else { 5 }, 100, 30]));
        let resized_image = thumbnail(b"", &image, None, &mut Resizer::new()).unwrap();
        assert!(resized_image.len() < 20_000, "{}", resized_image.len());
        let resized_image = image::load_from_memory(&resized_image).unwrap().to_rgb8();
        assert_eq!(resized_image.dimensions(), (341, 256));
        let has_red_near = |x, y, red: i32| (i32::from(resized_image.get_pixel(x, y)[0]) - red).abs() < 12;
        assert!(has_red_near(50, 50, 250) && has_red_near(300, 200, 5));
    }

    #[test]
    fn a_small_jpeg_is_its_own_thumbnail() {
        let mut resizer = Resizer::new();
        let image = RgbImage::from_pixel(400, 300, image::Rgb([9, 99, 199]));
        let file = encode_jpeg(
            Pixels {
                width: 400,
                height: 300,
                bytes: image.as_raw(),
            },
            90,
        )
        .unwrap();
        assert_eq!(thumbnail(&file, &image, None, &mut resizer).unwrap(), file);
        let noise = RgbImage::from_fn(400, 300, |x, y| {
            image::Rgb([(x * x * 7 + y * y * 13) as u8, (x * y) as u8, 0])
        });
        let file = encode_jpeg(
            Pixels {
                width: 400,
                height: 300,
                bytes: noise.as_raw(),
            },
            95,
        )
        .unwrap();
        assert!(
            thumbnail(&file, &noise, None, &mut resizer).unwrap().len() < file.len(),
            "{}",
            file.len()
        );
    }
}
