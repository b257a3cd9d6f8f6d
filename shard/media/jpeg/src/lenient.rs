//! Decodes corrupt JPEGs the way libjpeg, and therefore most image viewers, do: corrupt data is shown as gray, and
//! decoding resumes at the next restart marker.

use libjpeg_turbo_rs::{ColorSpace, DecodeWarning, PixelFormat};

use crate::turbo_decoder;

/// The pixels and metadata that could be recovered from a JPEG.
#[derive(Debug)]
pub struct RecoveredJpeg {
    /// The width and height in pixels.
    pub size: (u32, u32),
    /// The RGB pixels in row-major order, with 3 bytes per pixel.
    pub pixels: Vec<u8>,
    /// Whether the decoder encountered corrupt or missing data, so that some pixels may be wrong.
    pub is_damaged: bool,
    /// The Exif data, starting at its TIFF header.
    pub exif: Option<Vec<u8>>,
    /// The ICC color profile.
    pub profile: Option<Vec<u8>>,
}

/// Decodes a JPEG that may be corrupt.
///
/// `accept_size` is called with the width and height before any pixels are decoded. The result is `None` if
/// `accept_size` rejects the size, or if nothing can be recovered.
pub fn decode_jpeg_lenient(jpeg: &[u8], accept_size: impl FnOnce((u32, u32)) -> bool) -> Option<RecoveredJpeg> {
    let decoder = turbo_decoder(jpeg)?;
    let width = u32::try_from(decoder.output_width()).ok()?;
    let height = u32::try_from(decoder.output_height()).ok()?;
    if !accept_size((width, height)) {
        return None;
    }

    let is_cmyk = matches!(decoder.jpeg_color_space(), ColorSpace::Cmyk | ColorSpace::Ycck);
    let format = if is_cmyk { PixelFormat::Cmyk } else { PixelFormat::Rgb };
    let image = decoder
        .with_lenient(true)
        .with_output_format(format)
        .decode_image()
        .ok()?;

    let is_damaged = image
        .warnings
        .iter()
        .any(|warning| !matches!(warning, DecodeWarning::ExtraneousData { .. }));
    let exif = image.exif_data().map(<[u8]>::to_vec);
    let profile = image.icc_profile().map(<[u8]>::to_vec);
    let pixels = if is_cmyk {
        image.data.as_chunks().0.iter().flat_map(inverted_cmyk_to_rgb).collect()
    } else {
        image.data
    };
    Some(RecoveredJpeg {
        size: (width, height),
        pixels,
        is_damaged,
        exif,
        profile,
    })
}

/// Converts a CMYK pixel in which 255 means no ink to RGB, without color management.
fn inverted_cmyk_to_rgb(&[c, m, y, k]: &[u8; 4]) -> [u8; 3] {
    [c, m, y].map(|channel| (u16::from(channel) * u16::from(k) / 255) as u8)
}
