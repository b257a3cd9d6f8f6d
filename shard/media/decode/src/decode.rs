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

use super::animation;
use super::background::flatten_alpha;
use super::colours::SrgbConversion;
use super::decoders::{dng, gif, png, raw, tiff, webp};
use super::error::{DecodeError, Limit, damaged, short, unreadable, unsupported};
use super::extent::Extent;
use super::facts::{self, Facts};
use super::format::{Format, detect_format};

/// Memory that a decoder may need beside its pixels, in bytes: tables, rows, metadata.
pub(super) const WORKING_MEMORY: u64 = 64 << 20;

/// Memory that decoding needs per pixel, in bytes, for all common pictures. A progressive JPEG needs the most: four
/// planes of 16-bit coefficients, the pixels and a copy of them. Rare files need more: up to 19 for TIFFs of 32-bit
/// floats, JPEGs a few pixels wide (they consist of whole blocks) and progressive CMYK JPEGs; up to 35 for animations.
pub const MAX_DECODE_BYTES_PER_PIXEL: u64 = 14;

/// What is wrong with a truncated picture.
pub(super) const TRUNCATED: &str = "it ends before its last pixels";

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
    /// What the file knows.
    pub facts: Facts,
}

/// What a caller allows and needs of a picture.
pub struct Decode<'a> {
    /// Most pixels: width times height, from the header.
    pub max_pixels: u64,
    /// Pixels needed on the shorter side. A JPEG with several times as many is decoded at a reduced size.
    pub needed: u32,
    /// Which page of a TIFF or PDF, or frame of a DICOM file, from 0. Other formats have only one.
    pub page: u32,
    /// Reserves the memory that the picture needs, in bytes, before it is used. A second call replaces the first
    /// reservation.
    pub reserve: &'a mut dyn FnMut(u64) -> Result<(), DecodeError>,
}

impl Decode<'_> {
    /// Decodes `picture`, whose format is detected from its bytes. A panic in a decoder becomes an error.
    ///
    /// # Errors
    /// If the picture is damaged, not supported or too large, or if `reserve` fails.
    pub fn run(self, picture: &[u8]) -> Result<Picture, DecodeError> {
        self.run_with(picture, false)
    }

    /// Like [`Decode::run`], but also collects the measurements and digests by which duplicates are judged.
    ///
    /// That takes a millisecond or two. For a large JPEG that does not come straight from a camera, it doubles the decoding time.
    ///
    /// # Errors
    /// Fails in the same cases as [`Decode::run`].
    pub fn examine(self, picture: &[u8]) -> Result<Picture, DecodeError> {
        self.run_with(picture, true)
    }

    fn run_with(mut self, picture: &[u8], wants_evidence: bool) -> Result<Picture, DecodeError> {
        let format = detect_format(picture)?;
        // Nothing that the closure may leave half done is used after a panic.
        let decoded = catch_panic(|| self.decode(format, picture));
        let decoded = decoded.unwrap_or_else(|| Err(unreadable(format.name(), "its decoder failed")))?;
        let extent = decoded
            .reduced
            .map(|(size, divisor)| Extent::new(size, divisor, decoded.orientation));
        let size = Extent::new(
            decoded.reduced.map_or(decoded.pixels.dimensions(), |(size, _)| size),
            1,
            decoded.orientation,
        )
        .size;
        // What is wrong with these must not cost the picture.
        let mut found = catch_panic(|| facts::read(picture, format, size, decoded.exif.as_deref())).unwrap_or_default();
        if wants_evidence {
            found.extend(
                catch_panic(|| facts::evidence::collect(picture, format, &decoded, &found)).unwrap_or_default(),
            );
        }
        found.extend(decoded.facts);
        Ok(Picture {
            pixels: upright(decoded.pixels, decoded.orientation),
            colours: decoded.colours,
            extent,
            facts: found,
        })
    }

    fn decode(&mut self, format: Format, picture: &[u8]) -> Result<Decoded, DecodeError> {
        let reader = Cursor::new(picture);
        let error = |e| from_image(format, e);
        let mut animated = false;
        let mut decoded = match format {
            Format::Jpeg => self.jpeg(picture)?,
            Format::Heic | Format::Avif => self.heif(format, picture)?,
            Format::JpegXl => self.jxl(picture)?,
            Format::Dicom => self.dicom(picture)?,
            Format::Raw => self.raw(picture)?,
            Format::Pdf => self.pdf(picture)?,
            Format::Svg => self.svg(picture)?,
            Format::Tiff => {
                let (page, count) =
                    tiff::page(picture, self.page).ok_or_else(|| damaged("TIFF", "a page is missing"))?;
                Decoded {
                    facts: facts::pages(self.page, count),
                    ..self.tiff(&tiff::in_usual_bit_order(&page))?
                }
            }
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
                let colours = profile
                    .and_then(png::inflate)
                    .and_then(|profile| SrgbConversion::of(&profile, gray));
                Decoded {
                    colours,
                    ..self.pixels(format, decoder, extra_bytes)?
                }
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
        if animated {
            decoded.pixels = animation::representative_frame(decoded.pixels, format, picture);
        }
        Ok(decoded.with("animation", animated))
    }

    fn raw(&mut self, picture: &[u8]) -> Result<Decoded, DecodeError> {
        let largest = |least| raw::photo(picture, least, self.max_pixels);
        let (large, small) = (largest(raw::MIN_SIDE), largest(raw::MIN_PREVIEW_SIDE));
        if let Some(sensor) = dng::Sensor::of(picture).filter(|_| large.is_none()) {
            self.check_size(Format::Raw, sensor.size)?;
            (self.reserve)(area(sensor.size) * dng::BYTES_PER_PIXEL)?;
            return sensor.develop().ok_or_else(|| damaged(Format::Raw.name(), TRUNCATED));
        }
        let without = || unsupported("a camera raw file with compressed sensor data and without a preview");
        let (photo, declared) = large.or(small).ok_or_else(without)?;
        let decoded = self.jpeg(photo)?.with("small_preview", large.is_none());
        // Most previews have no orientation of their own.
        let orientation = if decoded.orientation == Orientation::NoTransforms {
            declared
        } else {
            decoded.orientation
        };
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
    pub(super) fn pixels(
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
        let without_pixels = Decoded::header(&mut decoder);
        let image = DynamicImage::from_decoder(decoder).map_err(error)?;
        let (is_deep, is_clear) = (
            image.color().bytes_per_pixel() > image.color().channel_count(),
            is_transparent(&image),
        );
        let pixels = if has_unused_alpha(format, &image) {
            image.into_rgb8()
        } else {
            opaque(image)
        };
        Ok(Decoded {
            pixels,
            ..without_pixels
        }
        .with("high_depth", is_deep)
        .with("transparency", is_clear))
    }

    /// Checks the size in the header.
    pub(super) fn check_size(&self, format: Format, (width, height): (u32, u32)) -> Result<(), DecodeError> {
        let limit = self.max_pixels;
        let too_large = |message, name, limit| DecodeError::TooLarge {
            message,
            limit: Some((name, limit)),
        };
        match area((width, height)) {
            0 => Err(damaged(format.name(), format!("it declares {width} x {height} pixels"))),
            pixels if pixels > limit => Err(too_large(
                format!(
                    "the picture says that it has {width} x {height} pixels; the server has memory to decode {limit}: send \
                 it smaller, or raise its --max-picture-pixels (and --max-decode-memory-mib)"
                ),
                Limit::Pixels,
                limit,
            )),
            // No camera or scanner makes such pictures.
            _ if width.max(height) > MAX_SIDE => Err(too_large(
                format!("the picture says that it is {width} x {height}; no side may be longer than {MAX_SIDE} pixels"),
                Limit::Side,
                u64::from(MAX_SIDE),
            )),
            _ => Ok(()),
        }
    }
}

/// Runs `work`; `None` if it panics. What `work` was changing may then be in any state.
pub fn catch_panic<T>(work: impl FnOnce() -> T) -> Option<T> {
    catch_unwind(AssertUnwindSafe(work)).ok()
}

pub(super) fn area((width, height): (u32, u32)) -> u64 {
    u64::from(width) * u64::from(height)
}

/// Memory for the frames of an animation, in bytes; 0 for a still picture.
fn animation_bytes(animated: bool, canvas: (u32, u32)) -> u64 {
    if animated {
        area(canvas) * animation::BYTES_PER_PIXEL
    } else {
        0
    }
}

/// Output of a decoder, not yet upright.
pub(super) struct Decoded {
    pub(super) pixels: RgbImage,
    pub(super) orientation: Orientation,
    pub(super) colours: Option<SrgbConversion>,
    /// Size of the picture, and what its sides were divided by, if it was decoded at a reduced size.
    pub(super) reduced: Option<((u32, u32), u32)>,
    /// From its TIFF header on.
    pub(super) exif: Option<Vec<u8>>,
    /// What only this decoder knows.
    pub(super) facts: Facts,
    /// What the file has, or lacks, that the pixels do not show.
    pub(super) traits: Vec<&'static str>,
}

impl Decoded {
    pub(super) fn with(mut self, name: &'static str, is_so: bool) -> Self {
        self.traits.extend(is_so.then_some(name));
        self
    }

    /// Pixels that are upright and in sRGB.
    pub(super) fn of(pixels: RgbImage) -> Self {
        let orientation = Orientation::NoTransforms;
        Self {
            pixels,
            orientation,
            colours: None,
            reduced: None,
            exif: None,
            facts: Facts::new(),
            traits: Vec::new(),
        }
    }

    /// All but the pixels, from the Exif data and the colour profile of a picture that is `gray` or has colours.
    pub(super) fn described(exif: Option<Vec<u8>>, profile: Option<&[u8]>, gray: bool) -> Self {
        // Some programs copy the prefix that JPEG has into other formats.
        let exif = exif.map(|exif| exif.strip_prefix(b"Exif\0\0").unwrap_or(&exif).to_vec());
        // An invalid orientation is ignored.
        let orientation = exif
            .as_deref()
            .and_then(Orientation::from_exif_chunk)
            .unwrap_or(Orientation::NoTransforms);
        let colours = profile.and_then(|profile| SrgbConversion::of(profile, gray));
        Self {
            orientation,
            colours,
            exif,
            ..Self::of(RgbImage::default())
        }
    }

    /// As [`Decoded::described`], from a decoder.
    pub(super) fn header(decoder: &mut impl ImageDecoder) -> Self {
        let (exif, profile) = (
            decoder.exif_metadata().ok().flatten(),
            decoder.icc_profile().ok().flatten(),
        );
        let described = Self::described(exif, profile.as_deref(), !decoder.color_type().has_color());
        // A TIFF has it among its own tags.
        let own = decoder
            .orientation()
            .ok()
            .filter(|own| *own != Orientation::NoTransforms);
        Self {
            orientation: own.unwrap_or(described.orientation),
            ..described
        }
    }
}

/// Lays a picture on its background, if it has transparency.
pub(super) fn opaque(image: DynamicImage) -> RgbImage {
    if image.has_alpha() {
        flatten_alpha(&image.into_rgba8())
    } else {
        image.into_rgb8()
    }
}

fn is_transparent(image: &DynamicImage) -> bool {
    let size = usize::from(image.color().bytes_per_pixel());
    image.has_alpha()
        && image
            .as_bytes()
            .iter()
            .skip(size - 1)
            .step_by(size)
            .any(|&alpha| alpha != 255)
}

/// Whether the alpha channel is unused: many programs write BMPs with zeros there.
fn has_unused_alpha(format: Format, image: &DynamicImage) -> bool {
    format == Format::Bmp && image.has_alpha() && image.as_bytes().iter().skip(3).step_by(4).all(|&alpha| alpha == 0)
}

fn upright(pixels: RgbImage, orientation: Orientation) -> RgbImage {
    let mut upright = DynamicImage::ImageRgb8(pixels);
    upright.apply_orientation(orientation);
    upright.into_rgb8()
}

pub(super) fn from_image(format: Format, error: ImageError) -> DecodeError {
    let name = format.name();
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
