//! Decodes JPEGs at a half, a quarter or an eighth of their size: of each block of 8 x 8 pixels, only 4 x 4, 2 x 2 or
//! one are computed, which are nearly the means of the others.

use libjpeg_turbo_rs::{ColorSpace, DecodeLimits, Decoder, PixelFormat, ScalingFactor};

/// Most scans of a JPEG. Only files that are meant to keep decoders busy have more.
pub(crate) const MAX_SCANS: usize = 100;

/// Decodes `jpeg` with each side divided by `divisor`: 2, 4 or 8. Returns width and height, which are rounded up, and
/// the pixels, row by row, three bytes each. `None` if it is damaged or of an unusual kind: supported are gray and
/// YCbCr with 8 bits. [`JpegReader`](crate::JpegReader) supports more, and reports what is wrong.
pub fn read_reduced(jpeg: &[u8], divisor: u32) -> Option<((u32, u32), Vec<u8>)> {
    pixels(decoder(jpeg)?.with_scale(ScalingFactor::try_new(1, divisor).ok()?))
}

/// As [`read_reduced`], but a `part` at its full size: left, top, width and height. Left is a multiple of 32. It takes the time of
/// reading all coded data, and up to three bytes for each pixel of the whole picture.
pub fn read_part(jpeg: &[u8], part: [u32; 4]) -> Option<((u32, u32), Vec<u8>)> {
    let (mut decoder, [left, top, width, height]) = (decoder(jpeg)?, part.map(|pixels| pixels as usize));
    decoder.set_crop_region(left, top, width, height);
    pixels(decoder)
}

fn decoder(jpeg: &[u8]) -> Option<Decoder<'_>> {
    let limits = DecodeLimits {
        max_scans: MAX_SCANS,
        ..DecodeLimits::default()
    };
    let decoder = Decoder::new_with_limits(jpeg, limits).ok()?;
    let (frame, colours) = (decoder.header(), decoder.jpeg_color_space());
    let supported = frame.precision == 8 && !frame.is_lossless && !decoder.is_arithmetic();
    (supported && matches!(colours, ColorSpace::Grayscale | ColorSpace::YCbCr)).then_some(decoder)
}

fn pixels(decoder: Decoder<'_>) -> Option<((u32, u32), Vec<u8>)> {
    let image = decoder.with_output_format(PixelFormat::Rgb).decode_image().ok()?;
    let size = (u32::try_from(image.width).ok()?, u32::try_from(image.height).ok()?);
    (image.data.len() == image.width * image.height * 3).then_some((size, image.data))
}
