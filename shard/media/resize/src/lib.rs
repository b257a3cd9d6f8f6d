//! Resizes RGB pixels, reads and writes JPEGs. The libraries for it consist of generic code, which takes minutes to
//! compile in each crate that uses it, tests included. This crate compiles it once.

#![forbid(unsafe_code)]

use fast_image_resize::images::{Image, TypedImageRef};
use fast_image_resize::pixels::U8x3;
use fast_image_resize::{PixelType, ResizeOptions, Resizer as Inner};

mod damaged;
mod reader;
mod reduced;

pub use damaged::{DamagedJpeg, read_around_damage};
pub use fast_image_resize::{FilterType, ResizeAlg as Algorithm};
pub use reader::{JpegError, JpegReader};
pub use reduced::{read_part, read_reduced};

/// Pixels, row by row, three bytes each.
#[derive(Debug, Clone, Copy)]
pub struct Pixels<'a> {
    /// Pixels in a row.
    pub width: u32,
    /// Rows.
    pub height: u32,
    /// `3 * width * height` bytes.
    pub bytes: &'a [u8],
}

/// A rectangle of the source, in pixels; its edges may be fractional.
#[derive(Debug, Clone, Copy)]
#[allow(missing_docs)]
pub struct CropBox {
    pub left: f64,
    pub top: f64,
    pub width: f64,
    pub height: f64,
}

/// Resizes pictures, and keeps its buffers between them.
#[derive(Debug, Default)]
pub struct Resizer(Inner);

impl Resizer {
    /// Creates a resizer without buffers.
    pub fn new() -> Self {
        Self::default()
    }

    /// Resizes `part` of `source` to `width` x `height` pixels, three bytes each.
    ///
    /// # Errors
    /// If `source` has fewer pixels than it declares, or `part` is not inside it: the library's message.
    pub fn resize(
        &mut self,
        source: Pixels<'_>,
        part: CropBox,
        (width, height): (u32, u32),
        algorithm: Algorithm,
    ) -> Result<Vec<u8>, String> {
        let pixels = TypedImageRef::<U8x3>::from_buffer(source.width, source.height, source.bytes);
        let pixels = pixels.map_err(|e| e.to_string())?;
        let mut resized = Image::new(width, height, PixelType::U8x3);
        let mut into = resized.typed_image_mut::<U8x3>().ok_or("pixels of another type")?;
        let options = ResizeOptions::new()
            .resize_alg(algorithm)
            .crop(part.left, part.top, part.width, part.height);
        self.0
            .resize_typed(&pixels, &mut into, &options)
            .map_err(|e| e.to_string())?;
        Ok(resized.into_vec())
    }

    /// Frees its buffers if they have more than `bytes` in all.
    pub fn keep_at_most(&mut self, bytes: usize) {
        if self.0.size_of_internal_buffers() > bytes {
            self.0.reset_internal_buffers();
        }
    }
}

/// Encodes the pixels as a JPEG of this `quality`, 1 to 100.
///
/// # Errors
/// If a side has more than 65,535 pixels, or there are fewer pixels than declared: the library's message.
pub fn jpeg(pixels: Pixels<'_>, quality: u8) -> Result<Vec<u8>, String> {
    let side = |pixels: u32| u16::try_from(pixels).map_err(|e| e.to_string());
    let (width, height) = (side(pixels.width)?, side(pixels.height)?);
    let mut written = Vec::new();
    let encoder = jpeg_encoder::Encoder::new(&mut written, quality);
    encoder
        .encode(pixels.bytes, width, height, jpeg_encoder::ColorType::Rgb)
        .map_err(|e| e.to_string())?;
    Ok(written)
}
