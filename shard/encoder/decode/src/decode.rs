//! Decodes a picture into upright RGB pixels.
//!
//! Its size in pixels is checked before any pixel is decoded, and a large JPEG is decoded at a reduced size. 16-bit
//! samples become 8-bit; gray, palette and CMYK become RGB. The conversion to sRGB is returned beside the pixels.
//! Transparent pixels get a background, and of an animation the first frame with visible content is returned.

use std::io::Cursor;
use std::panic::{AssertUnwindSafe, catch_unwind};

use image::error::{ImageError, LimitErrorKind};
use image::metadata::Orientation;
use image::{DynamicImage, ImageDecoder, Limits, RgbImage, codecs};
use omma_resize::read_reduced;

use super::animation;
use super::background::flatten_alpha;
use super::colours::SrgbConversion;
use super::decoders::heic::HeicDecoder;
use super::decoders::{gif, heic, jpeg, png, raw, tiff, webp};
use super::error::{DecodeError, damaged, unsupported};
use super::extent::Extent;
use super::format::{Format, detect_format};

/// Memory that a decoder may need beside its pixels, in bytes: tables, rows, metadata.
pub(super) const WORKING_MEMORY: u64 = 64 << 20;

/// Memory that decoding needs per pixel, in bytes, for all common pictures. A progressive JPEG needs the most: four
/// planes of 16-bit coefficients, the pixels and a copy of them. Rare files need more: up to 19 for TIFFs of 32-bit
/// floats, JPEGs a few pixels wide (they consist of whole blocks) and progressive CMYK JPEGs; up to 35 for animations.
pub const MAX_DECODE_BYTES_PER_PIXEL: u64 = 14;

/// What is wrong with a truncated picture.
pub(super) const TRUNCATED: &str = "it ends before its last pixels";

/// Memory that a JPEG decoded at a reduced size needs per pixel of that size, in bytes: three planes, the same again
/// where chroma is subsampled, the pixels, and a rotated copy.
const REDUCED_BYTES_PER_PIXEL: u64 = 12;

/// Longest side in pixels: the memory for a resize filter grows with it.
pub(super) const MAX_SIDE: u32 = 1 << 17;

/// A decoded picture.
pub struct Picture {
    /// Upright, in the colours of the file.
    pub pixels: RgbImage,
    /// Conversion to sRGB; `None` if none is needed. Resizing comes first, so that it converts fewer pixels.
    pub colours: Option<SrgbConversion>,
    /// Position of the picture in `pixels`, if it was decoded at a reduced size; `None` if it fills them.
    pub extent: Option<Extent>,
}

/// What a caller allows and needs of a picture.
pub struct Decode<'a> {
    /// Most pixels: width times height, from the header.
    pub max_pixels: u64,
    /// Pixels needed on the shorter side. A JPEG with several times as many is decoded at a reduced size.
    pub needed: u32,
    /// Reserves the memory that the picture needs, in bytes, before it is used. A second call replaces the first
    /// reservation.
    pub reserve: &'a mut dyn FnMut(u64) -> Result<(), DecodeError>,
}

impl Decode<'_> {
    /// Decodes `picture`, whose format is detected from its bytes. A panic in a decoder becomes an error; the panic
    /// hook still sees it.
    ///
    /// # Errors
    /// If the picture is damaged, not supported or too large, or if `reserve` fails.
    pub fn run(mut self, picture: &[u8]) -> Result<Picture, DecodeError> {
        let format = detect_format(picture)?;
        // Nothing that the closure may leave half done is used after a panic.
        catch_panic(|| self.decode(format, picture))
            .unwrap_or_else(|| Err(damaged(format.name(), "its decoder failed")))
    }

    fn decode(&mut self, format: Format, picture: &[u8]) -> Result<Picture, DecodeError> {
        let reader = Cursor::new(picture);
        let error = |e| from_image(format, e);
        let mut animated = false;
        let decoded = match format {
            Format::Jpeg => self.jpeg(picture)?,
            Format::Heic => self.heic(picture)?,
            Format::Raw => self.raw(picture)?,
            Format::Tiff => self.tiff(picture)?,
            Format::Bmp => self.pixels(format, codecs::bmp::BmpDecoder::new(reader).map_err(error)?, 0)?,
            Format::Png => {
                // Chunks behind the pixels are not inflated either: this limit only has to cover rows and small chunks.
                let (stripped, profile) = png::without_metadata(picture);
                let mut limits = Limits::no_limits();
                limits.max_alloc = Some(WORKING_MEMORY);
                let reader = Cursor::new(&*stripped);
                let decoder = codecs::png::PngDecoder::with_limits(reader, limits).map_err(error)?;
                animated = decoder.is_apng().unwrap_or(false);
                let extra_bytes = animation_bytes(animated, decoder.dimensions());
                let gray = !decoder.color_type().has_color();
                let colours = profile.and_then(png::inflate).and_then(|profile| SrgbConversion::of(&profile, gray));
                Decoded { colours, ..self.pixels(format, decoder, extra_bytes)? }
            }
            Format::Gif => {
                // A frame that is narrower than the screen is decoded separately: one byte per pixel for its palette
                // indices, four for its colours.
                let (frame, behind) = gif::first_frame(picture).unwrap_or_default();
                if area(frame) > 0 {
                    self.check_size(format, frame)?;
                }
                let decoder = codecs::gif::GifDecoder::new(reader).map_err(error)?;
                animated = gif::has_next_frame(behind);
                let extra_bytes = area(frame) * 5 + animation_bytes(animated, decoder.dimensions());
                self.pixels(format, decoder, extra_bytes)?
            }
            Format::WebP => {
                let decoder = codecs::webp::WebPDecoder::new(reader).map_err(error)?;
                let canvas @ (w, h) = decoder.dimensions();
                if let Some((width, height)) = webp::oversized_frame(picture, canvas, 1) {
                    let reason = format!("a frame of {width} x {height} pixels is on a canvas of {w} x {h}");
                    return Err(damaged(format.name(), reason));
                }
                animated = decoder.has_animation();
                // The decoder's planes or RGBA pixels, and the canvas of an animation.
                let extra_bytes = area(canvas) * 5 + animation_bytes(animated, canvas);
                self.pixels(format, decoder, extra_bytes)?
            }
        };
        let Decoded { mut pixels, orientation, colours, reduced } = decoded;
        if animated {
            pixels = animation::representative_frame(pixels, format, picture);
        }
        let extent = reduced.map(|(size, divisor)| Extent::new(size, divisor, orientation));
        Ok(Picture { pixels: upright(pixels, orientation), colours, extent })
    }

    fn jpeg(&mut self, picture: &[u8]) -> Result<Decoded, DecodeError> {
        let format = Format::Jpeg;
        let markers = jpeg::Markers::of(picture);
        let (whole, strict) = markers.end.terminated(picture).ok_or_else(|| damaged(format.name(), TRUNCATED))?;
        let mut decoder = jpeg::JpegDecoder::new(&whole, strict).map_err(|e| from_image(format, e))?;
        let extra_bytes = markers.extra_bytes(decoder.dimensions());
        if !strict && let Some(decoded) = self.reduced_jpeg(&whole, &mut decoder, extra_bytes)? {
            return Ok(decoded);
        }
        let extra_bytes = extra_bytes + decoder.extra_bytes();
        self.pixels(format, decoder, extra_bytes).map_err(|error| match error {
            DecodeError::Invalid(_) if strict => damaged(format.name(), TRUNCATED),
            _ => error,
        })
    }

    /// Decodes `jpeg` at a quarter or an eighth of its size, if that has enough pixels. Half the size would take as
    /// long as the full size. `None` if it has not, or if the reduced decoder fails: the full decoder may succeed, or
    /// else reports the error.
    fn reduced_jpeg(
        &mut self,
        jpeg: &[u8],
        decoder: &mut jpeg::JpegDecoder<'_>,
        extra_bytes: u64,
    ) -> Result<Option<Decoded>, DecodeError> {
        let (width, height) = decoder.dimensions();
        // A sixth more than needed keeps embeddings close enough to those of the full picture.
        let min_side = self.needed.saturating_add(self.needed / 6);
        let Some(divisor) = [8, 4].into_iter().find(|divisor| width.min(height) / divisor >= min_side) else {
            return Ok(None);
        };
        self.check_size(Format::Jpeg, (width, height))?;
        let pixels = area((width.div_ceil(divisor), height.div_ceil(divisor)));
        (self.reserve)(extra_bytes + pixels * REDUCED_BYTES_PER_PIXEL)?;
        let reduced = catch_panic(|| read_reduced(jpeg, divisor)).flatten();
        Ok(reduced.and_then(|((reduced_width, reduced_height), rgb)| {
            let pixels = RgbImage::from_raw(reduced_width, reduced_height, rgb)?;
            let (orientation, colours) = orientation_and_colours(decoder);
            Some(Decoded { pixels, orientation, colours, reduced: Some(((width, height), divisor)) })
        }))
    }

    fn heic(&mut self, picture: &[u8]) -> Result<Decoded, DecodeError> {
        let decoder = HeicDecoder::new(picture).map_err(|e| from_image(Format::Heic, heic::refusal(e)))?;
        self.check_size(Format::Heic, decoder.dimensions())?;
        if decoder.coded > self.max_pixels.saturating_mul(2) {
            return Err(unsupported("a HEIC whose tiles are much larger than the picture"));
        }
        let extra_bytes = decoder.coded * heic::BYTES_PER_PIXEL;
        self.pixels(Format::Heic, decoder, extra_bytes)
    }

    fn raw(&mut self, picture: &[u8]) -> Result<Decoded, DecodeError> {
        let without = || unsupported("a camera raw file without a large preview");
        let (photo, declared) = raw::photo(picture, self.max_pixels).ok_or_else(without)?;
        let decoded = self.jpeg(photo)?;
        // Most previews have no orientation of their own.
        let orientation = if decoded.orientation == Orientation::NoTransforms { declared } else { decoded.orientation };
        Ok(Decoded { orientation, ..decoded })
    }

    fn tiff(&mut self, picture: &[u8]) -> Result<Decoded, DecodeError> {
        let format = Format::Tiff;
        let error = |e| from_image(format, e);
        if let Some(old) = tiff::old_jpeg(picture) {
            return self.jpeg(old);
        }
        if let Some(samples) = tiff::Samples::of(picture) {
            let mut samples = samples.map_err(error)?;
            self.check_size(format, samples.dimensions())?;
            let extra_bytes = tiff::check(picture, self.max_pixels)? + samples.extra_bytes();
            return self.pixels(format, samples, extra_bytes);
        }
        let decoder = codecs::tiff::TiffDecoder::new(Cursor::new(picture)).map_err(error)?;
        self.check_size(format, decoder.dimensions())?;
        self.pixels(format, decoder, tiff::check(picture, self.max_pixels)?)
    }

    /// Decodes the pixels, after the header. `extra_bytes`: memory that the decoder holds beside its output.
    fn pixels(
        &mut self,
        format: Format,
        mut decoder: impl ImageDecoder,
        extra_bytes: u64,
    ) -> Result<Decoded, DecodeError> {
        self.check_size(format, decoder.dimensions())?;
        let error = |e| from_image(format, e);
        let mut limits = Limits::default();
        limits.max_alloc = Some(self.max_pixels.saturating_mul(4).saturating_add(WORKING_MEMORY));
        limits.clone().reserve(decoder.total_bytes()).map_err(error)?;
        // The decoder's output, and an RGB copy that is converted or turned upright.
        let copy = area(decoder.dimensions()) * 3;
        (self.reserve)(decoder.total_bytes().saturating_add(copy + extra_bytes))?;
        // The full limit: the TIFF decoder subtracts its pixels itself.
        if format == Format::Gif {
            // The GIF decoder counts its frame alone, which must fit into the memory reserved for it.
            limits.max_alloc = Some(extra_bytes);
        }
        decoder.set_limits(limits).map_err(error)?;
        let (orientation, colours) = orientation_and_colours(&mut decoder);
        let image = DynamicImage::from_decoder(decoder).map_err(error)?;
        let pixels = match image.has_alpha() && !has_unused_alpha(format, &image) {
            true => flatten_alpha(&image.into_rgba8()),
            false => image.into_rgb8(),
        };
        Ok(Decoded { pixels, orientation, colours, reduced: None })
    }

    /// Checks the size in the header.
    fn check_size(&self, format: Format, (width, height): (u32, u32)) -> Result<(), DecodeError> {
        let limit = self.max_pixels;
        let too_large = |message, name, limit| DecodeError::TooLarge { message, limit: Some((name, limit)) };
        match area((width, height)) {
            0 => Err(damaged(format.name(), format!("it declares {width} x {height} pixels"))),
            pixels if pixels > limit => Err(too_large(
                format!(
                    "the picture says that it has {width} x {height} pixels; the server has memory to decode {limit}: send \
                 it smaller, or raise its --max-picture-pixels (and --max-decode-memory-mib)"
                ),
                "max-picture-pixels",
                limit,
            )),
            // No camera or scanner makes such pictures.
            _ if width.max(height) > MAX_SIDE => Err(too_large(
                format!("the picture says that it is {width} x {height}; no side may be longer than {MAX_SIDE} pixels"),
                "picture side",
                u64::from(MAX_SIDE),
            )),
            _ => Ok(()),
        }
    }
}

/// Runs `work`; `None` if it panics. What `work` was changing may then be in any state.
pub(super) fn catch_panic<T>(work: impl FnOnce() -> T) -> Option<T> {
    catch_unwind(AssertUnwindSafe(work)).ok()
}

fn area((width, height): (u32, u32)) -> u64 {
    u64::from(width) * u64::from(height)
}

/// Memory for the frames of an animation, in bytes; 0 for a still picture.
fn animation_bytes(animated: bool, canvas: (u32, u32)) -> u64 {
    if animated { area(canvas) * animation::BYTES_PER_PIXEL } else { 0 }
}

/// Output of a decoder, not yet upright.
struct Decoded {
    pixels: RgbImage,
    orientation: Orientation,
    colours: Option<SrgbConversion>,
    /// Size of the picture, and what its sides were divided by, if it was decoded at a reduced size.
    reduced: Option<((u32, u32), u32)>,
}

/// Orientation, and conversion to sRGB from the colour profile.
fn orientation_and_colours(decoder: &mut impl ImageDecoder) -> (Orientation, Option<SrgbConversion>) {
    // An invalid orientation is ignored.
    let orientation = decoder.orientation().unwrap_or(Orientation::NoTransforms);
    let gray = !decoder.color_type().has_color();
    (orientation, decoder.icc_profile().ok().flatten().and_then(|profile| SrgbConversion::of(&profile, gray)))
}

/// Whether the alpha channel is unused: many programs write BMPs with zeros there.
fn has_unused_alpha(format: Format, image: &DynamicImage) -> bool {
    format == Format::Bmp && image.as_bytes().iter().skip(3).step_by(4).all(|&alpha| alpha == 0)
}

fn upright(pixels: RgbImage, orientation: Orientation) -> RgbImage {
    let mut upright = DynamicImage::ImageRgb8(pixels);
    upright.apply_orientation(orientation);
    upright.into_rgb8()
}

fn from_image(format: Format, error: ImageError) -> DecodeError {
    let name = format.name();
    // Shortened, as the message may quote the file.
    let short =
        |e: &dyn std::fmt::Display| -> String { e.to_string().chars().filter(|c| !c.is_control()).take(200).collect() };
    match error {
        ImageError::Limits(e) if matches!(e.kind(), LimitErrorKind::InsufficientMemory) => DecodeError::TooLarge {
            message: format!(
                "the {name} picture needs more memory to decode than is allowed; save it as a plain JPEG or PNG"
            ),
            limit: None,
        },
        ImageError::Unsupported(e) => unsupported(&format!("this kind of {name} ({})", short(&e))),
        other => damaged(name, short(&other)),
    }
}

#[cfg(test)]
pub(super) mod tests;
