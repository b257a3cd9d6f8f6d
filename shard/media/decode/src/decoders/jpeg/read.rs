//! Decodes a JPEG with one of three decoders:
//!
//! - The *scaled* decoder reads a large image directly at a reduced size, and records this as the output's `reduction`.
//!   It is a port of libjpeg-turbo, so [`DecodeMode::Libjpeg`] also uses it at full size.
//! - The *regular* decoder reads the image at full size, and fails on most kinds of corrupt data.
//! - The *lenient* decoder is the fallback, which recovers what it can from a damaged file.
//!
//! A damaged file that can still be decoded gets the label `damage` in the `traits` list of its metadata.

use image::{ImageDecoder, RgbImage};
use omma_jpeg::{DecodedPixels, decode_jpeg_lenient, decode_jpeg_scaled};
use omma_media::MAX_DECODE_BYTES_PER_PIXEL;
use omma_media::error::DecodeError;
use omma_media::format::Format;

use super::{JpegDecoder, Markers, restarts};
use crate::error::{damaged, map_image_error};
use crate::output::{DecoderOutput, Reduction};
use crate::request::{DecodeMode, DecodeRequest, TRUNCATED, area, catch_panic};

/// The memory per output pixel of a scaled decoding: three planes, three more for upsampled chroma, the RGB pixels, and
/// a rotated copy.
const REDUCED_BYTES_PER_PIXEL: u64 = 12;
/// The color that decoders substitute for lost pixels.
const LOST_PIXEL: [u8; 3] = [128; 3];
/// An image that has lost more than this percentage of its pixels is rejected, because its embedding would be wrong.
const MAX_LOST_PERCENT: u64 = 20;

/// The result of the lenient decoder.
struct LenientOutput {
    output: DecoderOutput,
    is_damaged: bool,
}

impl DecodeRequest<'_> {
    pub(crate) fn decode_jpeg(&mut self, file: &[u8]) -> Result<DecoderOutput, DecodeError> {
        self.decode_jpeg_in_mode(file, DecodeMode::Regular)
    }

    pub(crate) fn decode_jpeg_in_mode(&mut self, file: &[u8], mode: DecodeMode) -> Result<DecoderOutput, DecodeError> {
        match self.decode_intact_jpeg(file, mode) {
            Err(error @ (DecodeError::Invalid(_) | DecodeError::Unsupported(_))) => {
                let lenient = self.decode_jpeg_leniently(file)?;
                lenient.map(|lenient| lenient.output).ok_or(error)
            }
            Ok(output) if output.reduction.is_none() && may_be_damaged(file, &output.pixels) => {
                match self.decode_jpeg_leniently(file)? {
                    Some(lenient) if lenient.is_damaged => Ok(lenient.output),
                    _ => Ok(output),
                }
            }
            result => result,
        }
    }

    fn decode_intact_jpeg(&mut self, file: &[u8], mode: DecodeMode) -> Result<DecoderOutput, DecodeError> {
        let format = Format::Jpeg;
        let markers = Markers::parse(file);
        let (terminated_jpeg, lacked_end_marker) = markers
            .end
            .with_end_marker(file)
            .ok_or_else(|| damaged(format.name(), TRUNCATED))?;
        let mut decoder = JpegDecoder::new(&terminated_jpeg).map_err(|e| map_image_error(format, e))?;
        let coefficient_bytes = markers.coefficient_bytes(decoder.dimensions());

        if !lacked_end_marker
            && let Some(output) = self.decode_scaled_jpeg(&terminated_jpeg, &mut decoder, coefficient_bytes, mode)?
        {
            return Ok(output);
        }

        let extra_bytes = coefficient_bytes + decoder.extra_bytes();
        let output = self
            .read_pixels(format, decoder, extra_bytes)
            .map_err(|error| match error {
                DecodeError::Invalid(_) if lacked_end_marker => damaged(format.name(), TRUNCATED),
                _ => error,
            })?;

        // File recovery tools replace lost data with zeros. Zeros decode without an error, so such damage is recognized
        // by a file that ends in a run of zeros instead of an end marker.
        let is_zero_filled = lacked_end_marker && file.ends_with(&[0; 64]);
        Ok(output.with_trait_if("damage", is_zero_filled))
    }

    /// Decodes like an image viewer, which resumes at the next restart marker after an error. This decoder also
    /// supports rare variants such as arithmetic coding.
    ///
    /// Returns `None` if it fails as well, or if the file is truncated.
    fn decode_jpeg_leniently(&mut self, file: &[u8]) -> Result<Option<LenientOutput>, DecodeError> {
        let repaired = restarts::repair(file);
        let file = repaired.as_deref().unwrap_or(file);
        let scan_data = &file[Markers::header_len(file)..];
        let has_end_marker = memchr::memmem::rfind(scan_data, b"\xFF\xD9").is_some();
        if !has_end_marker {
            return Ok(None);
        }

        let mut limit_error = None;
        let allow_size = |size| {
            limit_error = self
                .check_size(Format::Jpeg, size)
                .and_then(|()| (self.reserve_memory)(area(size) * MAX_DECODE_BYTES_PER_PIXEL))
                .err();
            limit_error.is_none()
        };
        let decoded = catch_panic(|| decode_jpeg_lenient(file, allow_size)).flatten();
        let Some(decoded) = decoded else {
            return match limit_error {
                Some(error) => Err(error),
                None => Ok(None),
            };
        };
        let Some(pixels) = RgbImage::from_raw(decoded.size.0, decoded.size.1, decoded.pixels) else {
            return Ok(None);
        };

        let lost_count = pixels.pixels().filter(|pixel| pixel.0 == LOST_PIXEL).count() as u64;
        let lost_percent = 100 * lost_count / area(decoded.size);
        let is_damaged = decoded.is_damaged || repaired.is_some();
        if is_damaged && lost_percent > MAX_LOST_PERCENT {
            return Err(damaged("JPEG", format!("{lost_percent} % of its pixels are lost")));
        }

        let is_gray = false;
        let output = DecoderOutput {
            pixels,
            ..DecoderOutput::from_exif_and_profile(decoded.exif, decoded.profile.as_deref(), is_gray)
        };
        Ok(Some(LenientOutput {
            output: output.with_trait_if("damage", is_damaged),
            is_damaged,
        }))
    }

    /// Decodes `jpeg` at a quarter or an eighth of its size. Half the size is not used, because it is no faster than
    /// the full size. With [`DecodeMode::Libjpeg`], an image that is too small to reduce is decoded at full size.
    ///
    /// Returns `None` if the result would have too few pixels, or if the scaled decoder fails. The regular decoder then
    /// either succeeds or reports the error.
    fn decode_scaled_jpeg(
        &mut self,
        jpeg: &[u8],
        decoder: &mut JpegDecoder<'_>,
        extra_bytes: u64,
        mode: DecodeMode,
    ) -> Result<Option<DecoderOutput>, DecodeError> {
        let (width, height) = decoder.dimensions();
        // Decode at least one sixth larger than requested, so that embeddings stay close to those of the full image.
        let min_side = self.min_short_side.saturating_add(self.min_short_side / 6);
        let divisor = [8, 4]
            .into_iter()
            .find(|divisor| width.min(height) / divisor >= min_side);
        let divisor = match divisor {
            Some(divisor) => divisor,
            None if mode == DecodeMode::Libjpeg => 1,
            None => return Ok(None),
        };

        self.check_size(Format::Jpeg, (width, height))?;
        let pixel_count = area((width.div_ceil(divisor), height.div_ceil(divisor)));
        (self.reserve_memory)(extra_bytes + pixel_count * REDUCED_BYTES_PER_PIXEL)?;

        let pixels = catch_panic(|| decode_jpeg_scaled(jpeg, divisor))
            .flatten()
            .and_then(|DecodedPixels { size, rgb }| RgbImage::from_raw(size.0, size.1, rgb));
        Ok(pixels.map(|pixels| DecoderOutput {
            pixels,
            reduction: (divisor > 1).then_some(Reduction {
                full_size: (width, height),
                divisor,
            }),
            ..DecoderOutput::from_header(decoder)
        }))
    }
}

/// Detects damage that the regular decoder does not report.
///
/// The regular decoder ignores a missing restart marker. If the data ends early, it repeats the same block until the
/// image is full. The scaled decoder fails in both cases, so suspicious files are decoded again at 1/8 size as a test.
fn may_be_damaged(jpeg: &[u8], pixels: &RgbImage) -> bool {
    const BLOCK_WIDTH: usize = 16;
    const BLOCK_BYTES: usize = 3 * BLOCK_WIDTH;

    // Check whether the last three blocks of the bottom row are repetitions. Each repetition may be brighter or darker
    // than the previous one by a constant amount, so test for a second difference near 0 rather than for equality.
    let tail = &pixels.as_raw()[pixels.len().saturating_sub(3 * BLOCK_BYTES)..];
    let value = |offset: usize| i32::from(tail[offset]);
    let second_difference =
        |offset: usize| value(offset) - 2 * value(offset - BLOCK_BYTES) + value(offset - 2 * BLOCK_BYTES);
    let ends_in_repeated_blocks = (2 * BLOCK_BYTES..tail.len()).all(|offset| second_difference(offset).abs() <= 3);
    let is_too_narrow_to_tell = (pixels.width() as usize) < 3 * BLOCK_WIDTH;

    let needs_check = ends_in_repeated_blocks || is_too_narrow_to_tell || restarts::has_restart_interval(jpeg);
    needs_check && catch_panic(|| decode_jpeg_scaled(jpeg, 8)).flatten().is_none()
}
