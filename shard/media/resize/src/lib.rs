//! Resizes RGB images, and encodes them as JPEG. It uses no other crate of Omma.
//!
//! The underlying libraries consist of generic code, which takes minutes to compile in every crate that instantiates
//! it. This crate wraps them in non-generic functions, so that they are compiled only once.
//!
//! # Example
//!
//! ```
//! use omma_resize::{Algorithm, CropBox, FilterType, Pixels, Resizer, encode_jpeg};
//!
//! let rgb = vec![128; 64 * 48 * 3];
//! let source = Pixels { width: 64, height: 48, bytes: &rgb };
//!
//! // Resize the left half to 16 x 24 pixels.
//! let left_half = CropBox { left: 0.0, top: 0.0, width: 32.0, height: 48.0 };
//! let lanczos = Algorithm::Convolution(FilterType::Lanczos3);
//! let resized = Resizer::new().resize(source, left_half, (16, 24), lanczos)?;
//!
//! let jpeg = encode_jpeg(Pixels { width: 16, height: 24, bytes: &resized }, 90)?;
//! assert!(jpeg.starts_with(b"\xFF\xD8"));
//! # Ok::<(), String>(())
//! ```

#![forbid(unsafe_code)]

use fast_image_resize::images::{Image, TypedImageRef};
use fast_image_resize::pixels::U8x3;
use fast_image_resize::{PixelType, ResizeOptions};

pub use fast_image_resize::{FilterType, ResizeAlg as Algorithm};

/// A borrowed RGB image with 8 bits per channel.
#[derive(Debug, Clone, Copy)]
pub struct Pixels<'a> {
    /// The width in pixels.
    pub width: u32,
    /// The height in pixels.
    pub height: u32,
    /// The pixels in row-major order, without padding: `3 * width * height` bytes.
    pub bytes: &'a [u8],
}

/// A rectangle in a source image. Its edges may lie between pixels.
#[derive(Debug, Clone, Copy)]
pub struct CropBox {
    /// The distance from the left edge of the image, in pixels.
    pub left: f64,
    /// The distance from the top edge of the image, in pixels.
    pub top: f64,
    /// The width in pixels.
    pub width: f64,
    /// The height in pixels.
    pub height: f64,
}

/// Resizes images, and reuses its scratch buffers from one image to the next.
#[derive(Debug, Default)]
pub struct Resizer(fast_image_resize::Resizer);

impl Resizer {
    /// Creates a resizer. Its buffers are allocated on first use.
    pub fn new() -> Self {
        Self::default()
    }

    /// Resizes the rectangle `crop` of `source` to `width` x `height` pixels, and returns them as row-major RGB.
    ///
    /// # Errors
    /// Returns a message if `source` has too few bytes for its size, or if `crop` does not lie inside it.
    pub fn resize(
        &mut self,
        source: Pixels<'_>,
        crop: CropBox,
        (width, height): (u32, u32),
        algorithm: Algorithm,
    ) -> Result<Vec<u8>, String> {
        let input = TypedImageRef::<U8x3>::from_buffer(source.width, source.height, source.bytes)
            .map_err(|error| error.to_string())?;
        let mut resized = Image::new(width, height, PixelType::U8x3);
        let mut output = resized
            .typed_image_mut::<U8x3>()
            .ok_or("the output buffer is not RGB")?;

        let options = ResizeOptions::new()
            .resize_alg(algorithm)
            .crop(crop.left, crop.top, crop.width, crop.height);
        self.0
            .resize_typed(&input, &mut output, &options)
            .map_err(|error| error.to_string())?;
        Ok(resized.into_vec())
    }

    /// Frees the scratch buffers if their total size exceeds `max_bytes`.
    pub fn free_buffers_above(&mut self, max_bytes: usize) {
        if self.0.size_of_internal_buffers() > max_bytes {
            self.0.reset_internal_buffers();
        }
    }
}

/// Encodes an image as a JPEG with the given `quality`, from 1 to 100.
///
/// # Errors
/// Returns a message if the width or height exceeds 65,535, or if `pixels` has too few bytes for its size.
pub fn encode_jpeg(pixels: Pixels<'_>, quality: u8) -> Result<Vec<u8>, String> {
    let width = u16::try_from(pixels.width).map_err(|error| error.to_string())?;
    let height = u16::try_from(pixels.height).map_err(|error| error.to_string())?;

    let mut jpeg = Vec::new();
    jpeg_encoder::Encoder::new(&mut jpeg, quality)
        .encode(pixels.bytes, width, height, jpeg_encoder::ColorType::Rgb)
        .map_err(|error| error.to_string())?;
    Ok(jpeg)
}
