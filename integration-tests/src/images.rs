//! Generates and encodes synthetic test images. Each seed produces a different image.

use std::io::Cursor;

use anyhow::Result;
use bytes::Bytes;
use image::codecs::jpeg::JpegEncoder;
use image::{ImageFormat, Rgb, RgbImage, imageops};
use rand::RngExt;

use crate::vectors::generator;

/// Draws random shapes on a gradient.
pub fn draw(seed: u64, width: u32, height: u32) -> RgbImage {
    let mut rng = generator(seed, 0x91C7);
    let mut color = || Rgb([rng.random::<u8>(), rng.random::<u8>(), rng.random::<u8>()]);
    let from = color();
    let to = color();
    let colors: Vec<_> = (0..6).map(|_| color()).collect();
    let shapes: Vec<(f32, f32, f32, bool)> = (0..6)
        .map(|_| (rng.random(), rng.random(), rng.random_range(0.05..0.35), rng.random()))
        .collect();
    RgbImage::from_fn(width, height, |x, y| {
        let u = x as f32 / width as f32;
        let v = y as f32 / height as f32;
        let shape = shapes.iter().rposition(|&(cx, cy, size, round)| {
            let dx = (u - cx).abs();
            let dy = (v - cy).abs();
            if round {
                dx * dx + dy * dy < size * size
            } else {
                dx < size && dy < size * 0.6
            }
        });
        match shape {
            Some(i) => colors[i],
            None => Rgb(std::array::from_fn(|c| {
                (f32::from(from.0[c]) * (1.0 - v) + f32::from(to.0[c]) * v) as u8
            })),
        }
    })
}

/// Draws an image with enough corners for geometric verification. Embedding models distinguish these images by their
/// large shapes.
pub fn scene(seed: u64) -> RgbImage {
    let mut rng = generator(seed, 0xD0B1);
    let mut image = draw(seed, 400, 300);
    for _ in 0..150 {
        let left = rng.random_range(0..380);
        let top = rng.random_range(0..280);
        let factor = rng.random_range(0.5..0.8);
        let right = left + rng.random_range(6..20);
        let bottom = top + rng.random_range(6..20);
        for (x, y) in (top..bottom).flat_map(|y| (left..right).map(move |x| (x, y))) {
            image[(x, y)] = Rgb(image[(x, y)].0.map(|level| (f32::from(level) * factor) as u8));
        }
    }
    image
}

/// Encodes an image as PNG.
pub fn png(image: &RgbImage) -> Result<Bytes> {
    encode(image, ImageFormat::Png)
}

/// Encodes an image in any format that needs no options.
pub fn encode(image: &RgbImage, format: ImageFormat) -> Result<Bytes> {
    let mut out = Cursor::new(Vec::new());
    image.write_to(&mut out, format)?;
    Ok(out.into_inner().into())
}

/// Encodes an image as JPEG with a quality from 1 to 100.
pub fn jpeg(image: &RgbImage, quality: u8) -> Result<Bytes> {
    let mut out = Vec::new();
    image.write_with_encoder(JpegEncoder::new_with_quality(&mut out, quality))?;
    Ok(out.into())
}

/// Returns a center crop that keeps `fraction` (0 to 1) of the width and height.
pub fn crop(image: &RgbImage, fraction: f32) -> RgbImage {
    let w = (image.width() as f32 * fraction) as u32;
    let h = (image.height() as f32 * fraction) as u32;
    imageops::crop_imm(image, (image.width() - w) / 2, (image.height() - h) / 2, w, h).to_image()
}

/// Builds a small PNG whose header falsely declares `width` × `height` pixels.
pub fn png_with_forged_size(width: u32, height: u32) -> Result<Bytes> {
    let mut bytes = png(&draw(1, 16, 16))?.to_vec();
    bytes[16..20].copy_from_slice(&width.to_be_bytes());
    bytes[20..24].copy_from_slice(&height.to_be_bytes());
    let crc = crc32(&bytes[12..29]);
    bytes[29..33].copy_from_slice(&crc.to_be_bytes());
    Ok(bytes.into())
}

/// Computes the CRC-32 of a PNG chunk (polynomial 0xEDB88320).
fn crc32(bytes: &[u8]) -> u32 {
    !bytes.iter().fold(!0u32, |crc, &b| {
        (0..8).fold(crc ^ u32::from(b), |c, _| {
            if c & 1 == 1 { (c >> 1) ^ 0xEDB8_8320 } else { c >> 1 }
        })
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn images_are_deterministic_and_round_trip() {
        let image = draw(5, 40, 30);
        assert_eq!(image, draw(5, 40, 30));
        assert_ne!(image, draw(6, 40, 30));
        assert_eq!(image::load_from_memory(&png(&image).unwrap()).unwrap().to_rgb8(), image);
        assert_eq!(
            image::load_from_memory(&jpeg(&image, 80).unwrap())
                .unwrap()
                .to_rgb8()
                .dimensions(),
            (40, 30)
        );
        assert_eq!(crop(&image, 0.5).dimensions(), (20, 15));
    }

    #[test]
    fn forged_png_header_is_well_formed() {
        assert_eq!(crc32(b"123456789"), 0xCBF4_3926);
        let reader = image::ImageReader::new(Cursor::new(png_with_forged_size(50_000, 40_000).unwrap()));
        let dimensions = reader.with_guessed_format().unwrap().into_dimensions().unwrap();
        assert_eq!(dimensions, (50_000, 40_000));
    }
}
