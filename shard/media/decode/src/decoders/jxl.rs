//! Decodes JPEG XL (ISO/IEC 18181). Of an animation, the first frame is read.

use image::{DynamicImage, ImageBuffer};
use jxl_oxide::{AuxBoxData, EnumColourEncoding, JxlImage, PixelFormat, RenderingIntent};

use crate::colours::{SrgbConversion, cmyk_to_srgb};
use crate::decode::{Decode, Decoded, TRUNCATED, area, opaque};
use crate::error::{DecodeError, damaged, unreadable, unsupported};
use crate::facts::parse_xmp;
use crate::format::Format;

/// Memory per pixel, in bytes: the decoder keeps several planes of floats.
const BYTES_PER_PIXEL: u64 = 40;

impl Decode<'_> {
    pub(crate) fn jxl(&mut self, picture: &[u8]) -> Result<Decoded, DecodeError> {
        let name = Format::JpegXl.name();
        let mut image = JxlImage::builder()
            .read(picture)
            .map_err(|error| unreadable(name, error))?;
        let (width, height) = (image.width(), image.height());
        self.check_size(Format::JpegXl, (width, height))?;
        if image.num_loaded_keyframes() == 0 {
            return Err(damaged(name, TRUNCATED));
        }
        (self.reserve)(area((width, height)) * BYTES_PER_PIXEL)?;
        if image.hdr_type().is_some() {
            // It maps the tones itself.
            image.request_color_encoding(EnumColourEncoding::srgb(RenderingIntent::Relative));
        }
        let (format, profile) = (image.pixel_format(), image.rendered_icc());
        let frame = image.render_frame(0).map_err(|error| unreadable(name, error))?;
        // The stream is upright.
        let mut stream = if format.has_black() {
            frame.stream_no_alpha()
        } else {
            frame.stream()
        };
        let mut bytes = vec![0u8; width as usize * height as usize * stream.channels() as usize];
        stream.write_to_buffer(&mut bytes);
        let pixels = match format {
            PixelFormat::Gray => ImageBuffer::from_raw(width, height, bytes).map(DynamicImage::ImageLuma8),
            PixelFormat::Graya => ImageBuffer::from_raw(width, height, bytes).map(DynamicImage::ImageLumaA8),
            PixelFormat::Rgb => ImageBuffer::from_raw(width, height, bytes).map(DynamicImage::ImageRgb8),
            PixelFormat::Rgba => ImageBuffer::from_raw(width, height, bytes).map(DynamicImage::ImageRgba8),
            PixelFormat::Cmyk | PixelFormat::Cmyka => {
                let rgb = printed(bytes, &profile).and_then(|rgb| ImageBuffer::from_raw(width, height, rgb));
                rgb.map(DynamicImage::ImageRgb8)
            }
        };
        let pixels = opaque(pixels.ok_or_else(|| unsupported("this kind of JPEG XL"))?);
        let exif = match image.aux_boxes().first_exif() {
            Ok(AuxBoxData::Data(exif)) => exif
                .payload()
                .get(exif.tiff_header_offset() as usize..)
                .map(<[u8]>::to_vec),
            _ => None,
        };
        // It may be compressed, so that a search of the file's bytes would miss it.
        let mut facts = parse_xmp(image.aux_boxes().first_xml().unwrap_or(&[]));
        facts.retain(|name, _| exif.is_none() || ["keywords", "rating", "title", "caption"].contains(&name.as_str()));
        let colours = SrgbConversion::of(&profile, format.is_grayscale());
        let decoded = Decoded {
            colours,
            exif,
            facts,
            ..Decoded::of(pixels)
        };
        Ok(decoded
            .with("animation", image.num_loaded_keyframes() > 1)
            .with("transparency", format.has_alpha()))
    }
}

/// The colours of `inks`, four bytes per pixel, of which 255 is no ink.
fn printed(mut inks: Vec<u8>, profile: &[u8]) -> Option<Vec<u8>> {
    inks.iter_mut().for_each(|ink| *ink = 255 - *ink);
    let mut rgb = vec![0; inks.len() / 4 * 3];
    cmyk_to_srgb(profile)?.transform(&inks, &mut rgb).ok().map(|()| rgb)
}
