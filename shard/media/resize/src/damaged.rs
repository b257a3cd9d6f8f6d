//! Decodes JPEGs as libjpeg does, and so as viewers do: damaged parts become gray, up to the next restart marker.

use libjpeg_turbo_rs::{ColorSpace, DecodeLimits, DecodeWarning, Decoder, PixelFormat};

use crate::reduced::MAX_SCANS;

/// What could be read of a JPEG.
#[derive(Debug)]
pub struct DamagedJpeg {
    /// Width and height.
    pub size: (u32, u32),
    /// Row by row, three bytes each.
    pub pixels: Vec<u8>,
    /// Whether some pixels are not the picture's.
    pub is_damaged: bool,
    /// The Exif data, from its TIFF header on.
    pub exif: Option<Vec<u8>>,
    /// The colour profile.
    pub profile: Option<Vec<u8>>,
}

/// Decodes `jpeg`, if `allow` agrees to its width and height. `None` if not, or if nothing of it can be read.
pub fn read_around_damage(jpeg: &[u8], allow: impl FnOnce((u32, u32)) -> bool) -> Option<DamagedJpeg> {
    let limits = DecodeLimits {
        max_scans: MAX_SCANS,
        ..DecodeLimits::default()
    };
    let decoder = Decoder::new_with_limits(jpeg, limits).ok()?;
    let size = (
        u32::try_from(decoder.output_width()).ok()?,
        u32::try_from(decoder.output_height()).ok()?,
    );
    if !allow(size) {
        return None;
    }
    let has_inks = matches!(decoder.jpeg_color_space(), ColorSpace::Cmyk | ColorSpace::Ycck);
    let format = if has_inks { PixelFormat::Cmyk } else { PixelFormat::Rgb };
    let image = decoder
        .with_lenient(true)
        .with_output_format(format)
        .decode_image()
        .ok()?;
    let is_damaged = image
        .warnings
        .iter()
        .any(|warning| !matches!(warning, DecodeWarning::ExtraneousData { .. }));
    let (exif, profile) = (
        image.exif_data().map(<[u8]>::to_vec),
        image.icc_profile().map(<[u8]>::to_vec),
    );
    // 255 is no ink.
    let light = |&[c, m, y, k]: &[u8; 4]| [c, m, y].map(|ink| (u16::from(ink) * u16::from(k) / 255) as u8);
    let pixels = if has_inks {
        image.data.as_chunks().0.iter().flat_map(light).collect()
    } else {
        image.data
    };
    Some(DamagedJpeg {
        size,
        pixels,
        is_damaged,
        exif,
        profile,
    })
}
