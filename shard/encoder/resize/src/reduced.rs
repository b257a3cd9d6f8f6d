//! Decodes JPEGs at a half, a quarter or an eighth of their size: of each block of 8 x 8 pixels, only 4 x 4, 2 x 2 or
//! one are computed, which are nearly the means of the others.

use libjpeg_turbo_rs::{ColorSpace, DecodeLimits, Decoder, PixelFormat, ScalingFactor};

/// Most scans of a JPEG. Only files that are meant to keep decoders busy have more.
pub(crate) const MAX_SCANS: usize = 100;

/// Decodes `jpeg` with each side divided by `divisor`: 2, 4 or 8. Returns width and height, which are rounded up, and
/// the pixels, row by row, three bytes each. `None` if it is damaged or of an unusual kind: supported are gray and
/// YCbCr with 8 bits. [`JpegReader`](crate::JpegReader) supports more, and reports what is wrong.
pub fn read_reduced(jpeg: &[u8], divisor: u32) -> Option<((u32, u32), Vec<u8>)> {
    let limits = DecodeLimits { max_scans: MAX_SCANS, ..DecodeLimits::default() };
    let decoder = Decoder::new_with_limits(jpeg, limits).ok()?;
    let (frame, colours) = (decoder.header(), decoder.jpeg_color_space());
    let supported = frame.precision == 8 && !frame.is_lossless && !decoder.is_arithmetic();
    if !supported || !matches!(colours, ColorSpace::Grayscale | ColorSpace::YCbCr) {
        return None;
    }
    let scale = ScalingFactor::try_new(1, divisor).ok()?;
    let image = decoder.with_output_format(PixelFormat::Rgb).with_scale(scale).decode_image().ok()?;
    let size = (u32::try_from(image.width).ok()?, u32::try_from(image.height).ok()?);
    (image.data.len() == image.width * image.height * 3).then_some((size, image.data))
}
