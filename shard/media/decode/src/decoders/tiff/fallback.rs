//! Decodes the TIFF variants that the `image` crate does not support: palettes, 2-bit and 4-bit gray, gray with alpha,
//! and YCbCr. Scanners, fax machines and archives write them (TIFF 6.0, sections 5, 18 and 21).

use std::borrow::Cow;
use std::io::Cursor;

use image::error::{DecodingError, ImageError, LimitErrorKind};
use image::metadata::Orientation;
use image::{ColorType, ImageDecoder, ImageFormat, ImageResult};
use tiff::decoder::{Decoder, DecodingResult, Limits};
use tiff::tags::Tag;
use tiff::{TiffError, TiffResult};

use crate::color::ycbcr_to_rgb;
use crate::decoders::tiff_directory::{BITS_PER_SAMPLE, Directory, PHOTOMETRIC, SAMPLES_PER_PIXEL, Tiff};
use crate::error::unsupported_feature;

// Photometric interpretations.
const WHITE_IS_ZERO: u32 = 0;
const BLACK_IS_ZERO: u32 = 1;
const PALETTE: u32 = 3;
const YCBCR: u32 = 6;

/// The meaning of a pixel's samples.
#[derive(Debug, Clone, PartialEq, Eq)]
enum PixelKind {
    /// An index into these colors.
    Palette(Vec<[u8; 3]>),
    Gray,
    GrayAlpha,
    YCbCr,
}

/// A decoder for a TIFF that the `image` crate cannot read. Creating it parses the first directory.
pub(crate) struct FallbackDecoder<'a> {
    decoder: Decoder<Cursor<Cow<'a, [u8]>>>,
    kind: PixelKind,
    size: (u32, u32),
    /// Bits per sample.
    bit_depth: u8,
    orientation: Orientation,
    limits: Limits,
}

impl<'a> FallbackDecoder<'a> {
    /// Reads the first directory. Returns `None` if there is none, or if the file should go to the `image` crate.
    pub(crate) fn from_file(file: &'a [u8]) -> Option<ImageResult<Self>> {
        let directory = *Tiff::new(file)?.directories().first()?;
        let bit_depth = u8::try_from(directory.integer(BITS_PER_SAMPLE).unwrap_or(1)).ok()?;
        let photometric = directory.integer(PHOTOMETRIC)?;
        let samples_per_pixel = directory.integer(SAMPLES_PER_PIXEL).unwrap_or(1);
        let kind = match (photometric, samples_per_pixel, bit_depth) {
            (PALETTE, 1, 1 | 2 | 4 | 8) => PixelKind::Palette(Vec::new()),
            (WHITE_IS_ZERO | BLACK_IS_ZERO, 1, 2 | 4) => PixelKind::Gray,
            (BLACK_IS_ZERO, 2, 8) => PixelKind::GrayAlpha,
            (YCBCR, 3, 8) => PixelKind::YCbCr,
            _ => return None,
        };

        let orientation = directory.orientation().unwrap_or(Orientation::NoTransforms);
        Some(Self::open(file, directory, kind, bit_depth, orientation).map_err(map_tiff_error))
    }

    fn open(
        file: &'a [u8],
        directory: Directory<'_>,
        mut kind: PixelKind,
        bit_depth: u8,
        orientation: Orientation,
    ) -> TiffResult<Self> {
        let mut patched = Cow::Borrowed(file);
        if matches!(kind, PixelKind::Palette(_))
            && let Some(offset) = directory.low_byte_offset(PHOTOMETRIC)
        {
            // The `tiff` crate does not support palettes. Declare the image as grayscale in a copy of the file, so that
            // the crate returns the palette indices as gray values. `convert_row` then looks up their colors.
            patched.to_mut()[offset] = BLACK_IS_ZERO as u8;
        }

        let mut decoder = Decoder::new(Cursor::new(patched))?;
        if let PixelKind::Palette(palette) = &mut kind {
            let values = decoder.get_tag_u16_vec(Tag::ColorMap)?;
            // Some programs write 8-bit values in place of 16-bit ones.
            let shift = if values.iter().all(|&value| value < 256) { 0 } else { 8 };
            // The color map lists all red values, then all green ones, then all blue ones.
            let count = values.len() / 3;
            let color = |index: usize| {
                [index, index + count, index + 2 * count].map(|position| (values[position] >> shift) as u8)
            };
            palette.extend((0..count).map(color));
        }

        let size = decoder.dimensions()?;
        Ok(Self {
            decoder,
            kind,
            size,
            bit_depth,
            orientation,
            limits: Limits::default(),
        })
    }

    /// Returns the bytes held in addition to the output: the raw samples, and the patched copy of the file, if any.
    pub(crate) fn extra_bytes(&mut self) -> u64 {
        let copy = match self.decoder.inner().get_ref() {
            Cow::Owned(copy) => copy.len() as u64,
            Cow::Borrowed(_) => 0,
        };
        self.row_bytes() as u64 * u64::from(self.size.1) + copy
    }

    fn row_bytes(&self) -> usize {
        let samples = match self.kind {
            PixelKind::Palette(_) | PixelKind::Gray => 1,
            PixelKind::GrayAlpha => 2,
            PixelKind::YCbCr => 3,
        };
        (self.size.0 as usize * samples * usize::from(self.bit_depth)).div_ceil(8)
    }
}

/// Decodes the samples of all rows.
fn read_samples(mut decoder: Decoder<Cursor<Cow<'_, [u8]>>>) -> ImageResult<Vec<u8>> {
    let mut samples = DecodingResult::U8(Vec::new());
    let layout = decoder.read_image_to_buffer(&mut samples).map_err(map_tiff_error)?;
    match samples {
        DecodingResult::U8(samples) if layout.planes == 1 => Ok(samples),
        _ => Err(unsupported_feature(
            ImageFormat::Tiff.into(),
            "planar sample layout".to_owned(),
        )),
    }
}

impl ImageDecoder for FallbackDecoder<'_> {
    fn dimensions(&self) -> (u32, u32) {
        self.size
    }

    fn color_type(&self) -> ColorType {
        match self.kind {
            PixelKind::Palette(_) | PixelKind::YCbCr => ColorType::Rgb8,
            PixelKind::Gray => ColorType::L8,
            PixelKind::GrayAlpha => ColorType::La8,
        }
    }

    fn orientation(&mut self) -> ImageResult<Orientation> {
        Ok(self.orientation)
    }

    fn set_limits(&mut self, limits: image::Limits) -> ImageResult<()> {
        let max_bytes = limits
            .max_alloc
            .and_then(|max_bytes| usize::try_from(max_bytes).ok())
            .unwrap_or(usize::MAX);
        self.limits.decoding_buffer_size = max_bytes;
        self.limits.intermediate_buffer_size = max_bytes;
        Ok(())
    }

    fn read_image(self, output: &mut [u8]) -> ImageResult<()> {
        let input_row_bytes = self.row_bytes();
        let output_row_bytes = output.len() / (self.size.1 as usize).max(1);
        let samples = read_samples(self.decoder.with_limits(self.limits))?;

        let input_rows = samples.chunks_exact(input_row_bytes.max(1));
        let output_rows = output.chunks_exact_mut(output_row_bytes.max(1));
        for (input_row, output_row) in input_rows.zip(output_rows) {
            convert_row(&self.kind, self.bit_depth, input_row, output_row);
        }
        Ok(())
    }

    fn read_image_boxed(self: Box<Self>, output: &mut [u8]) -> ImageResult<()> {
        (*self).read_image(output)
    }
}

/// Converts one row of packed samples to the output format of [`FallbackDecoder`].
fn convert_row(kind: &PixelKind, bit_depth: u8, row: &[u8], output: &mut [u8]) {
    match kind {
        PixelKind::GrayAlpha => output.copy_from_slice(row),
        PixelKind::Gray => {
            let max_sample = u16::from(u8::MAX >> (8 - bit_depth));
            for (x, gray) in output.iter_mut().enumerate() {
                *gray = (u16::from(sample_at(row, x, bit_depth)) * 255 / max_sample) as u8;
            }
        }
        PixelKind::Palette(palette) => {
            for (x, pixel) in output.as_chunks_mut().0.iter_mut().enumerate() {
                let index = usize::from(sample_at(row, x, bit_depth));
                *pixel = palette.get(index).copied().unwrap_or_default();
            }
        }
        PixelKind::YCbCr => {
            for (samples, pixel) in row.as_chunks().0.iter().zip(output.as_chunks_mut().0) {
                *pixel = ycbcr_to_rgb(*samples);
            }
        }
    }
}

/// Returns the sample at position `x` of a packed `row`. `bit_depth` is 1, 2, 4 or 8.
fn sample_at(row: &[u8], x: usize, bit_depth: u8) -> u8 {
    let position = x * usize::from(bit_depth);
    let shift = 8 - bit_depth - (position % 8) as u8;
    let mask = u8::MAX >> (8 - bit_depth);
    (row[position / 8] >> shift) & mask
}

fn map_tiff_error(error: TiffError) -> ImageError {
    let format = ImageFormat::Tiff.into();
    match error {
        TiffError::UnsupportedError(what) => unsupported_feature(format, what.to_string()),
        TiffError::LimitsExceeded => ImageError::Limits(LimitErrorKind::InsufficientMemory.into()),
        other => ImageError::Decoding(DecodingError::new(format, other)),
    }
}
