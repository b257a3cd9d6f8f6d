//! Dispatches a file to the decoder for its format, and enforces the limits that all formats share.
//!
//! The declared size is checked before any pixel is decoded, and a large JPEG is decoded at a reduced size. 16-bit
//! samples become 8-bit; gray, palette and CMYK become RGB. Colors stay in the file's color space, and the caller gets
//! the conversion to sRGB. Transparent pixels get a background, and an animation is represented by its first frame with
//! visible content.

use std::io::Cursor;
use std::panic::{AssertUnwindSafe, catch_unwind};

use image::error::{ImageError, LimitErrorKind};
use image::metadata::Orientation;
use image::{DynamicImage, ImageDecoder, Limits, RgbImage, codecs};
use omma_media::error::{DecodeError, Limit, unsupported};
use omma_media::format::Format;
use omma_media::metadata::FileMetadata;

use super::animation;
use super::background::flatten_alpha;
use super::color::SrgbConversion;
use super::decoders::{dng, gif, png, raw, tiff, webp};
use super::error::{damaged, sanitize, unreadable};
use super::extent::Extent;
use super::inspect::detect_format;
use super::metadata;

/// The bytes that a decoder may need in addition to the pixels, for tables, row buffers and metadata.
pub(super) const WORKING_MEMORY_BYTES: u64 = 64 << 20;

/// The reason that error messages give for a truncated file.
pub(super) const TRUNCATED: &str = "it ends before its last pixels";

/// The maximum width and height in pixels. The memory for a resize filter grows with the length of a side.
pub(super) const MAX_SIDE: u32 = 1 << 17;

/// The pixels and the metadata of an image file.
pub struct DecodedImage {
    /// The upright pixels, still in the color space of the file.
    pub pixels: RgbImage,
    /// The conversion to sRGB, if one is needed. Callers apply it after resizing, when there are fewer pixels.
    pub color_conversion: Option<SrgbConversion>,
    /// How the full-size image maps onto `pixels`, if it was decoded at a reduced size.
    pub extent: Option<Extent>,
    /// The file's format, dimensions, and embedded metadata.
    pub metadata: FileMetadata,
}

/// The limits and options for decoding one file.
pub struct DecodeRequest<'a> {
    /// The maximum of width times height, as declared in the header.
    pub max_pixels: u64,
    /// The minimum length of the shorter side that the caller needs, in pixels. A JPEG that is several times larger is
    /// decoded at a reduced size.
    pub min_short_side: u32,
    /// The zero-based page of a TIFF or PDF, or frame of a DICOM file. Other formats ignore it.
    pub page: u32,
    /// Called with the number of bytes that decoding needs, before they are allocated. Each call replaces the previous
    /// reservation.
    pub reserve_memory: &'a mut dyn FnMut(u64) -> Result<(), DecodeError>,
}

/// Selects between [`DecodeRequest::run`] and its variants.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(crate) enum DecodeMode {
    Regular,
    Forensics,
    Libjpeg,
}

impl DecodeRequest<'_> {
    /// Decodes `file`, whose format is detected from its content. A panic in a decoder becomes an error.
    ///
    /// # Errors
    /// Fails if the file is damaged, unsupported or too large, or if `reserve_memory` fails.
    pub fn run(self, file: &[u8]) -> Result<DecodedImage, DecodeError> {
        self.run_inner(file, DecodeMode::Regular)
    }

    /// Like [`DecodeRequest::run`], but adds *forensics* to the metadata: measurements of the file's quality and hashes
    /// of its metadata. Duplicate detection uses them to choose which copy to keep.
    ///
    /// # Errors
    /// Fails in the same cases as [`DecodeRequest::run`].
    pub fn run_with_forensics(self, file: &[u8]) -> Result<DecodedImage, DecodeError> {
        self.run_inner(file, DecodeMode::Forensics)
    }

    /// Like [`DecodeRequest::run`], but decodes common JPEGs with the same rounding as libjpeg-turbo and Pillow.
    ///
    /// # Errors
    /// Fails in the same cases as [`DecodeRequest::run`].
    pub fn run_with_libjpeg(self, file: &[u8]) -> Result<DecodedImage, DecodeError> {
        self.run_inner(file, DecodeMode::Libjpeg)
    }

    fn run_inner(mut self, file: &[u8], mode: DecodeMode) -> Result<DecodedImage, DecodeError> {
        let format = detect_format(file)?;
        // Catching a panic is safe here: this function then returns, and drops any state that was left inconsistent.
        let decoded = catch_panic(|| self.decode(format, file, mode));
        let decoded = decoded.unwrap_or_else(|| Err(unreadable(format.name(), "its decoder failed")))?;

        let extent = decoded
            .reduction
            .map(|reduction| Extent::new(reduction.full_size, reduction.divisor, decoded.orientation));
        let full_size = match decoded.reduction {
            Some(reduction) => reduction.full_size,
            None => decoded.pixels.dimensions(),
        };
        // With a divisor of 1, `Extent` only applies the orientation, which may swap the width and the height.
        let divisor = 1;
        let upright_size = Extent::new(full_size, divisor, decoded.orientation).full_size;

        // Malformed metadata must not make the whole image fail.
        let exif = decoded.exif.as_deref();
        let mut metadata = catch_panic(|| metadata::read(file, format, upright_size, exif)).unwrap_or_default();
        if mode == DecodeMode::Forensics {
            let forensic_metadata = catch_panic(|| metadata::evidence::collect(file, format, &decoded));
            metadata.extend(forensic_metadata.unwrap_or_default());
        }
        metadata.extend(decoded.metadata);

        Ok(DecodedImage {
            pixels: rotate_upright(decoded.pixels, decoded.orientation),
            color_conversion: decoded.color_conversion,
            extent,
            metadata,
        })
    }

    fn decode(&mut self, format: Format, file: &[u8], mode: DecodeMode) -> Result<DecoderOutput, DecodeError> {
        match format {
            Format::Jpeg => self.decode_jpeg_in_mode(file, mode),
            Format::Png => self.decode_png(file),
            Format::Gif => self.decode_gif(file),
            Format::WebP => self.decode_webp(file),
            Format::Bmp => self.decode_bmp(file),
            Format::Tiff => self.decode_tiff(file),
            Format::Heic | Format::Avif => self.decode_heif(format, file),
            Format::JpegXl => self.decode_jxl(file),
            Format::Dicom => self.decode_dicom(file),
            Format::Raw => self.decode_raw(file),
            Format::Pdf => self.decode_pdf(file),
            Format::Svg => self.decode_svg(file),
        }
    }

    fn decode_bmp(&mut self, file: &[u8]) -> Result<DecoderOutput, DecodeError> {
        let format = Format::Bmp;
        let decoder = codecs::bmp::BmpDecoder::new(Cursor::new(file)).map_err(|e| map_image_error(format, e))?;
        let extra_bytes = 0;
        self.read_pixels(format, decoder, extra_bytes)
    }

    fn decode_png(&mut self, file: &[u8]) -> Result<DecoderOutput, DecodeError> {
        let format = Format::Png;

        // Compressed metadata chunks can inflate to a huge size. Chunks of this kind that precede the pixel data are
        // stripped here, and the decoder never inflates chunks that follow it. The allocation limit therefore only has
        // to cover row buffers and small chunks.
        let (stripped_file, profile_chunk) = png::without_metadata(file);
        let mut limits = Limits::no_limits();
        limits.max_alloc = Some(WORKING_MEMORY_BYTES);
        let decoder = codecs::png::PngDecoder::with_limits(Cursor::new(&*stripped_file), limits)
            .map_err(|e| map_image_error(format, e))?;

        let is_animated = decoder.is_apng().unwrap_or(false);
        let extra_bytes = animation_bytes(is_animated, decoder.dimensions());
        let is_gray = !decoder.color_type().has_color();
        let color_conversion = profile_chunk
            .and_then(png::inflate_profile)
            .and_then(|profile| SrgbConversion::from_icc_profile(&profile, is_gray));

        let mut decoded = self.read_pixels(format, decoder, extra_bytes)?;
        decoded.color_conversion = color_conversion;

        // Free the stripped copy before decoding more frames, because the memory reservation does not cover it.
        drop(stripped_file);
        Ok(select_frame(decoded, is_animated, format, file))
    }

    fn decode_gif(&mut self, file: &[u8]) -> Result<DecoderOutput, DecodeError> {
        let format = Format::Gif;
        let (frame_size, frame_data) = gif::first_frame(file).unwrap_or_default();
        if area(frame_size) > 0 {
            self.check_size(format, frame_size)?;
        }

        let decoder = codecs::gif::GifDecoder::new(Cursor::new(file)).map_err(|e| map_image_error(format, e))?;
        let is_animated = gif::has_next_frame(frame_data);
        // A frame that is narrower than the logical screen is decoded into a separate buffer, with one byte per pixel
        // for the palette index and four for the color.
        let extra_bytes = area(frame_size) * 5 + animation_bytes(is_animated, decoder.dimensions());

        let decoded = self.read_pixels(format, decoder, extra_bytes)?;
        Ok(select_frame(decoded, is_animated, format, file))
    }

    fn decode_webp(&mut self, file: &[u8]) -> Result<DecoderOutput, DecodeError> {
        let format = Format::WebP;
        let decoder = codecs::webp::WebPDecoder::new(Cursor::new(file)).map_err(|e| map_image_error(format, e))?;
        let canvas = decoder.dimensions();
        let max_frames = 1;
        if let Some((width, height)) = webp::find_oversized_frame(file, canvas, max_frames) {
            let (canvas_width, canvas_height) = canvas;
            let reason =
                format!("a frame of {width} x {height} pixels is on a canvas of {canvas_width} x {canvas_height}");
            return Err(damaged(format.name(), reason));
        }

        let is_animated = decoder.has_animation();
        // Five bytes per pixel cover the decoder's planes or its RGBA buffer.
        let extra_bytes = area(canvas) * 5 + animation_bytes(is_animated, canvas);

        let decoded = self.read_pixels(format, decoder, extra_bytes)?;
        Ok(select_frame(decoded, is_animated, format, file))
    }

    /// Decodes the best source in a camera raw file: a large preview, else uncompressed sensor data, else a small
    /// preview.
    fn decode_raw(&mut self, file: &[u8]) -> Result<DecoderOutput, DecodeError> {
        let large_preview = raw::largest_preview(file, raw::MIN_LARGE_PREVIEW_SIDE, self.max_pixels);
        let small_preview = raw::largest_preview(file, raw::MIN_SMALL_PREVIEW_SIDE, self.max_pixels);

        if let Some(sensor) = dng::SensorData::from_file(file)
            && large_preview.is_none()
        {
            self.check_size(Format::Raw, sensor.size)?;
            (self.reserve_memory)(area(sensor.size) * dng::BYTES_PER_PIXEL)?;
            return sensor.develop().ok_or_else(|| damaged(Format::Raw.name(), TRUNCATED));
        }

        let (preview, file_orientation) = large_preview
            .or(small_preview)
            .ok_or_else(|| unsupported("a camera raw file with compressed sensor data and without a preview"))?;
        let mut decoded = self.decode_jpeg(preview)?;
        // Most previews have no orientation tag, so fall back to the orientation of the raw file.
        if decoded.orientation == Orientation::NoTransforms {
            decoded.orientation = file_orientation;
        }
        Ok(decoded.with_trait_if("small_preview", large_preview.is_none()))
    }

    fn decode_tiff(&mut self, file: &[u8]) -> Result<DecoderOutput, DecodeError> {
        // `page` is a version of the file in which the requested page is the first page.
        let (page, page_count) =
            tiff::select_page(file, self.page).ok_or_else(|| damaged("TIFF", "a page is missing"))?;

        let mut decoded = self.decode_first_tiff_page(&tiff::normalize_fill_order(&page))?;
        decoded.metadata = metadata::page_metadata(self.page, page_count);
        Ok(decoded)
    }

    fn decode_first_tiff_page(&mut self, file: &[u8]) -> Result<DecoderOutput, DecodeError> {
        let format = Format::Tiff;
        let map_error = |e| map_image_error(format, e);
        if let Some(jpeg) = tiff::old_style_jpeg(file) {
            return self.decode_jpeg(jpeg);
        }

        if let Some(decoder) = tiff::FallbackDecoder::from_file(file) {
            let mut decoder = decoder.map_err(map_error)?;
            self.check_size(format, decoder.dimensions())?;
            let extra_bytes = tiff::check_decompressed_size(file, self.max_pixels)? + decoder.extra_bytes();
            return self.read_pixels(format, decoder, extra_bytes);
        }

        let decoder = codecs::tiff::TiffDecoder::new(Cursor::new(file)).map_err(map_error)?;
        self.check_size(format, decoder.dimensions())?;
        let extra_bytes = tiff::check_decompressed_size(file, self.max_pixels)?;
        self.read_pixels(format, decoder, extra_bytes)
    }

    /// Checks the limits, reserves memory, and runs a decoder that has already read the header.
    ///
    /// `extra_bytes` is the memory that the decoder holds in addition to its output.
    pub(super) fn read_pixels(
        &mut self,
        format: Format,
        mut decoder: impl ImageDecoder,
        extra_bytes: u64,
    ) -> Result<DecoderOutput, DecodeError> {
        self.check_size(format, decoder.dimensions())?;
        let map_error = |e| map_image_error(format, e);

        // Check that the decoder's output fits into the allocation limit, which allows four bytes per pixel. The check
        // uses a clone, because `Limits::reserve` also subtracts the size from the limit. The TIFF decoder subtracts
        // its output size too, so the output would otherwise be counted twice.
        let mut limits = Limits::default();
        limits.max_alloc = Some(self.max_pixels.saturating_mul(4).saturating_add(WORKING_MEMORY_BYTES));
        limits.clone().reserve(decoder.total_bytes()).map_err(map_error)?;

        // Converting the output to RGB or rotating it upright makes a copy.
        let copy_bytes = area(decoder.dimensions()) * 3;
        (self.reserve_memory)(decoder.total_bytes().saturating_add(copy_bytes + extra_bytes))?;
        if format == Format::Gif {
            // The GIF decoder applies the limit only to its frame buffer, not to its output. The memory for that buffer
            // was reserved as `extra_bytes`.
            limits.max_alloc = Some(extra_bytes);
        }
        decoder.set_limits(limits).map_err(map_error)?;

        let header = DecoderOutput::from_header(&mut decoder);
        let image = DynamicImage::from_decoder(decoder).map_err(map_error)?;
        let is_high_depth = image.color().bytes_per_pixel() > image.color().channel_count();
        let has_transparency = has_transparent_pixels(&image);
        let pixels = if has_unused_alpha(format, &image) {
            image.into_rgb8()
        } else {
            flatten_to_rgb(image)
        };

        let decoded = DecoderOutput { pixels, ..header };
        Ok(decoded
            .with_trait_if("high_depth", is_high_depth)
            .with_trait_if("transparency", has_transparency))
    }

    /// Rejects a declared size that is empty, has too many pixels, or has too long a side.
    pub(super) fn check_size(&self, format: Format, (width, height): (u32, u32)) -> Result<(), DecodeError> {
        let pixel_count = area((width, height));
        if pixel_count == 0 {
            return Err(damaged(format.name(), format!("it declares {width} x {height} pixels")));
        }

        let limit = self.max_pixels;
        if pixel_count > limit {
            let message = format!(
                "the image has {width} x {height} pixels; the server has memory to decode {limit}: send \
                 it smaller, or raise its --max-image-pixels (and --max-decode-memory-mib)"
            );
            return Err(DecodeError::TooLarge {
                message,
                limit: Some((Limit::Pixels, limit)),
            });
        }

        // This limit is fixed, because no camera or scanner produces images with a longer side.
        if width.max(height) > MAX_SIDE {
            let message = format!("the image is {width} x {height}; no side may be longer than {MAX_SIDE} pixels");
            return Err(DecodeError::TooLarge {
                message,
                limit: Some((Limit::Side, u64::from(MAX_SIDE))),
            });
        }
        Ok(())
    }
}

/// Runs `work`, and returns `None` if it panics. Anything that `work` was modifying may then be inconsistent.
pub fn catch_panic<T>(work: impl FnOnce() -> T) -> Option<T> {
    catch_unwind(AssertUnwindSafe(work)).ok()
}

pub(super) fn area((width, height): (u32, u32)) -> u64 {
    u64::from(width) * u64::from(height)
}

/// Returns the bytes needed to examine the frames of an animation, or 0 for a still image.
fn animation_bytes(is_animated: bool, canvas: (u32, u32)) -> u64 {
    if is_animated {
        area(canvas) * animation::BYTES_PER_PIXEL
    } else {
        0
    }
}

/// Replaces the first frame of an animation with its representative frame. Still images are returned unchanged.
fn select_frame(mut decoded: DecoderOutput, is_animated: bool, format: Format, file: &[u8]) -> DecoderOutput {
    if is_animated {
        decoded.pixels = animation::representative_frame(decoded.pixels, format, file);
    }
    decoded.with_trait_if("animation", is_animated)
}

/// How a JPEG was scaled down during decoding.
#[derive(Clone, Copy)]
pub(super) struct Reduction {
    /// The width and height stored in the file.
    pub(super) full_size: (u32, u32),
    /// The factor by which both sides were divided.
    pub(super) divisor: u32,
}

/// The result of a format-specific decoder, before the orientation is applied.
pub(super) struct DecoderOutput {
    pub(super) pixels: RgbImage,
    pub(super) orientation: Orientation,
    pub(super) color_conversion: Option<SrgbConversion>,
    /// Set if the image was decoded at a reduced size.
    pub(super) reduction: Option<Reduction>,
    /// The Exif block, starting at its TIFF header.
    pub(super) exif: Option<Vec<u8>>,
    /// Format-specific metadata that the generic parsers cannot find.
    pub(super) metadata: FileMetadata,
    /// The names of properties that the file has but `pixels` cannot show, such as "transparency" or "animation". They
    /// are reported in the file's metadata under the key `traits`.
    pub(super) traits: Vec<&'static str>,
}

impl DecoderOutput {
    /// Wraps pixels that are already upright and in sRGB.
    pub(super) fn from_pixels(pixels: RgbImage) -> Self {
        Self {
            pixels,
            orientation: Orientation::NoTransforms,
            color_conversion: None,
            reduction: None,
            exif: None,
            metadata: FileMetadata::new(),
            traits: Vec::new(),
        }
    }

    /// Derives the orientation and the color conversion from an Exif block and an ICC profile. `pixels` stays empty.
    pub(super) fn from_exif_and_profile(exif: Option<Vec<u8>>, profile: Option<&[u8]>, is_gray: bool) -> Self {
        // Some programs copy JPEG's Exif prefix into other formats.
        let exif = exif.map(|exif| exif.strip_prefix(b"Exif\0\0").unwrap_or(&exif).to_vec());
        // An invalid orientation is ignored.
        let orientation = exif
            .as_deref()
            .and_then(Orientation::from_exif_chunk)
            .unwrap_or(Orientation::NoTransforms);
        let color_conversion = profile.and_then(|profile| SrgbConversion::from_icc_profile(profile, is_gray));

        Self {
            orientation,
            color_conversion,
            exif,
            ..Self::from_pixels(RgbImage::default())
        }
    }

    /// Reads the Exif block, the orientation and the ICC profile from a decoder. `pixels` stays empty.
    pub(super) fn from_header(decoder: &mut impl ImageDecoder) -> Self {
        let exif = decoder.exif_metadata().ok().flatten();
        let profile = decoder.icc_profile().ok().flatten();
        let is_gray = !decoder.color_type().has_color();
        let mut output = Self::from_exif_and_profile(exif, profile.as_deref(), is_gray);

        // A TIFF stores its orientation as a regular tag, not in an Exif block.
        if let Ok(orientation) = decoder.orientation()
            && orientation != Orientation::NoTransforms
        {
            output.orientation = orientation;
        }
        output
    }

    /// Adds `name` to `traits` if `condition` is true.
    pub(super) fn with_trait_if(mut self, name: &'static str, condition: bool) -> Self {
        if condition {
            self.traits.push(name);
        }
        self
    }
}

/// Converts an image to 8-bit RGB, compositing it onto a background if it has an alpha channel.
pub(super) fn flatten_to_rgb(image: DynamicImage) -> RgbImage {
    if image.has_alpha() {
        flatten_alpha(&image.into_rgba8())
    } else {
        image.into_rgb8()
    }
}

fn has_transparent_pixels(image: &DynamicImage) -> bool {
    let pixel_bytes = usize::from(image.color().bytes_per_pixel());
    // Alpha is the last channel, so check the last byte of each pixel.
    let mut alpha_bytes = image.as_bytes().iter().skip(pixel_bytes - 1).step_by(pixel_bytes);
    image.has_alpha() && alpha_bytes.any(|&alpha| alpha != 255)
}

/// Whether the alpha channel is only padding. Many programs write BMPs with an alpha of zero in every pixel.
fn has_unused_alpha(format: Format, image: &DynamicImage) -> bool {
    format == Format::Bmp && image.has_alpha() && image.as_bytes().iter().skip(3).step_by(4).all(|&alpha| alpha == 0)
}

fn rotate_upright(pixels: RgbImage, orientation: Orientation) -> RgbImage {
    let mut image = DynamicImage::ImageRgb8(pixels);
    image.apply_orientation(orientation);
    image.into_rgb8()
}

/// Converts an error of the `image` crate into one that can be shown to the sender of the file.
pub(super) fn map_image_error(format: Format, error: ImageError) -> DecodeError {
    let name = format.name();
    match error {
        ImageError::Limits(e) if matches!(e.kind(), LimitErrorKind::InsufficientMemory) => DecodeError::TooLarge {
            message: format!(
                "the {name} image needs more memory to decode than is allowed; save it as a plain JPEG or PNG"
            ),
            limit: None,
        },
        ImageError::Unsupported(e) => unsupported(&format!("this kind of {name} ({})", sanitize(&e))),
        other => damaged(name, sanitize(&other)),
    }
}

#[cfg(test)]
mod malformed_tests;
#[cfg(test)]
pub(super) mod tests;
