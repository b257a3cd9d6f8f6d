//! Decodes a JPEG at a reduced scale.
//!
//! Only the common kinds of JPEG are supported here: lossy, Huffman-coded, 8-bit grayscale or YCbCr.
//! [`JpegReader`](crate::JpegReader) supports more color spaces, and reports why a file cannot be decoded.

use libjpeg_turbo_rs::{ColorSpace, Decoder, PixelFormat, ScalingFactor};

use crate::turbo_decoder;

/// A decoded RGB image.
#[derive(Debug)]
pub struct DecodedPixels {
    /// The width and height in pixels.
    pub size: (u32, u32),
    /// The pixels in row-major order, with 3 bytes per pixel.
    pub rgb: Vec<u8>,
}

/// Decodes a JPEG with its width and height divided by `divisor` (1, 2, 4 or 8) and rounded up.
///
/// The scaling happens in the DCT domain: each 8 x 8 block is decoded directly to fewer pixels, which approximate the
/// means of the pixels that they replace.
///
/// Returns `None` if the file is corrupt, or is not a lossy, Huffman-coded, 8-bit grayscale or YCbCr JPEG.
pub fn decode_jpeg_scaled(jpeg: &[u8], divisor: u32) -> Option<DecodedPixels> {
    let decoder = open_if_supported(jpeg)?;
    let scale = ScalingFactor::try_new(1, divisor).ok()?;
    decode_rgb(decoder.with_scale(scale))
}

fn open_if_supported(jpeg: &[u8]) -> Option<Decoder<'_>> {
    let decoder = turbo_decoder(jpeg)?;
    let header = decoder.header();
    let is_supported = header.precision == 8
        && !header.is_lossless
        && !decoder.is_arithmetic()
        && matches!(decoder.jpeg_color_space(), ColorSpace::Grayscale | ColorSpace::YCbCr);
    is_supported.then_some(decoder)
}

fn decode_rgb(decoder: Decoder<'_>) -> Option<DecodedPixels> {
    let image = decoder.with_output_format(PixelFormat::Rgb).decode_image().ok()?;
    if image.data.len() != image.width * image.height * 3 {
        return None;
    }

    let width = u32::try_from(image.width).ok()?;
    let height = u32::try_from(image.height).ok()?;
    Some(DecodedPixels {
        size: (width, height),
        rgb: image.data,
    })
}
