//! Decodes kinds of TIFF that the image library does not support: palettes, 2 or 4 bits of gray, gray with alpha, and
//! YCbCr. Scanners, faxes and archives write them. TIFF 6.0, sections 5, 18 and 21.

use std::borrow::Cow;
use std::io::Cursor;

use image::error::{DecodingError, ImageError, LimitErrorKind};
use image::metadata::Orientation;
use image::{ColorType, ImageDecoder, ImageFormat, ImageResult};
use tiff::decoder::{Decoder, DecodingResult, Limits};
use tiff::tags::Tag;
use tiff::{TiffError, TiffResult};

use crate::colours::ycbcr_to_rgb;
use crate::decoders::tiff_directory::{BITS, Directory, ORIENTATION, PHOTOMETRIC, SAMPLES, Tiff};
use crate::error::unsupported_feature;

/// What a pixel's samples mean.
#[derive(Debug, Clone, PartialEq, Eq)]
enum Kind {
    /// An index into these colours.
    Palette(Vec<[u8; 3]>),
    Gray,
    GrayAlpha,
    /// YCbCr, the colours of JPEG.
    YCbCr,
}

/// Such a TIFF, after its directory has been read.
pub(crate) struct Samples<'a> {
    decoder: Decoder<Cursor<Cow<'a, [u8]>>>,
    kind: Kind,
    size: (u32, u32),
    /// Bits per sample.
    bits: u8,
    orientation: Orientation,
    limits: Limits,
}

impl<'a> Samples<'a> {
    /// Reads the directory. `None` if there is none, or the image library supports `picture`.
    pub(crate) fn of(picture: &'a [u8]) -> Option<ImageResult<Self>> {
        let directory = *Tiff::of(picture)?.directories().first()?;
        let bits = u8::try_from(directory.number(BITS).unwrap_or(1)).ok()?;
        let kind = match (
            directory.number(PHOTOMETRIC)?,
            directory.number(SAMPLES).unwrap_or(1),
            bits,
        ) {
            (3, 1, 1 | 2 | 4 | 8) => Kind::Palette(Vec::new()),
            (0 | 1, 1, 2 | 4) => Kind::Gray,
            (1, 2, 8) => Kind::GrayAlpha,
            (6, 3, 8) => Kind::YCbCr,
            _ => return None,
        };
        let orientation = directory
            .number(ORIENTATION)
            .and_then(|n| Orientation::from_exif(n.try_into().ok()?));
        let orientation = orientation.unwrap_or(Orientation::NoTransforms);
        Some(Self::open(picture, directory, kind, bits, orientation).map_err(refusal))
    }

    fn open(
        picture: &'a [u8],
        directory: Directory<'_>,
        mut kind: Kind,
        bits: u8,
        orientation: Orientation,
    ) -> TiffResult<Self> {
        let mut file = Cow::Borrowed(picture);
        if let (Kind::Palette(_), Some(offset)) = (&kind, directory.value_offset(PHOTOMETRIC)) {
            // The library does not support palettes, but reads the indices if they are declared as gray values.
            let one = if picture.starts_with(b"MM") { [0, 1] } else { [1, 0] };
            file.to_mut()[offset..offset + 2].copy_from_slice(&one);
        }
        let mut decoder = Decoder::new(Cursor::new(file))?;
        if let Kind::Palette(colours) = &mut kind {
            let values = decoder.get_tag_u16_vec(Tag::ColorMap)?;
            // Some programs write 8-bit values in place of 16-bit ones.
            let shift = if values.iter().all(|&value| value < 256) { 0 } else { 8 };
            let count = values.len() / 3;
            let colour = |n: usize| [n, n + count, n + 2 * count].map(|at| (values[at] >> shift) as u8);
            colours.extend((0..count).map(colour));
        }
        let size = decoder.dimensions()?;
        Ok(Self {
            decoder,
            kind,
            size,
            bits,
            orientation,
            limits: Limits::default(),
        })
    }

    /// Memory that is held beside the output, in bytes: the samples, and a copy of the file if there is one.
    pub(crate) fn extra_bytes(&mut self) -> u64 {
        let copy = match self.decoder.inner().get_ref() {
            Cow::Owned(copy) => copy.len() as u64,
            Cow::Borrowed(_) => 0,
        };
        self.row_bytes() as u64 * u64::from(self.size.1) + copy
    }

    fn row_bytes(&self) -> usize {
        let samples = match self.kind {
            Kind::Palette(_) | Kind::Gray => 1,
            Kind::GrayAlpha => 2,
            Kind::YCbCr => 3,
        };
        (self.size.0 as usize * samples * usize::from(self.bits)).div_ceil(8)
    }
}

/// Decodes the samples of all rows.
fn samples(mut decoder: Decoder<Cursor<Cow<'_, [u8]>>>) -> ImageResult<Vec<u8>> {
    let mut samples = DecodingResult::U8(Vec::new());
    let layout = decoder.read_image_to_buffer(&mut samples).map_err(refusal)?;
    match samples {
        DecodingResult::U8(samples) if layout.planes == 1 => Ok(samples),
        _ => Err(unsupported_feature(
            ImageFormat::Tiff.into(),
            "samples in planes of their own".to_owned(),
        )),
    }
}

impl ImageDecoder for Samples<'_> {
    fn dimensions(&self) -> (u32, u32) {
        self.size
    }

    fn color_type(&self) -> ColorType {
        match self.kind {
            Kind::Palette(_) | Kind::YCbCr => ColorType::Rgb8,
            Kind::Gray => ColorType::L8,
            Kind::GrayAlpha => ColorType::La8,
        }
    }

    fn orientation(&mut self) -> ImageResult<Orientation> {
        Ok(self.orientation)
    }

    fn set_limits(&mut self, limits: image::Limits) -> ImageResult<()> {
        let most = limits
            .max_alloc
            .and_then(|most| usize::try_from(most).ok())
            .unwrap_or(usize::MAX);
        (self.limits.decoding_buffer_size, self.limits.intermediate_buffer_size) = (most, most);
        Ok(())
    }

    fn read_image(self, output: &mut [u8]) -> ImageResult<()> {
        let row = self.row_bytes();
        let samples = samples(self.decoder.with_limits(self.limits))?;
        let (width, bits) = (self.size.0 as usize, self.bits);
        let row_bytes = output.len() / (self.size.1 as usize).max(1);
        for (row, output) in samples
            .chunks_exact(row.max(1))
            .zip(output.chunks_exact_mut(row_bytes.max(1)))
        {
            match &self.kind {
                Kind::GrayAlpha => output.copy_from_slice(row),
                Kind::Gray => {
                    let most = u16::from(u8::MAX >> (8 - bits));
                    (0..width).for_each(|x| output[x] = (u16::from(sample_at(row, x, bits)) * 255 / most) as u8);
                }
                Kind::Palette(colours) => {
                    for (x, output) in output.as_chunks_mut().0.iter_mut().enumerate() {
                        *output = colours
                            .get(usize::from(sample_at(row, x, bits)))
                            .copied()
                            .unwrap_or_default();
                    }
                }
                Kind::YCbCr => {
                    let pixels = row.as_chunks().0.iter().zip(output.as_chunks_mut().0);
                    pixels.for_each(|(samples, output)| *output = ycbcr_to_rgb(*samples));
                }
            }
        }
        Ok(())
    }

    fn read_image_boxed(self: Box<Self>, output: &mut [u8]) -> ImageResult<()> {
        (*self).read_image(output)
    }
}

/// The sample at position `x` of `row`, with at most 8 `bits`.
fn sample_at(row: &[u8], x: usize, bits: u8) -> u8 {
    let at = x * usize::from(bits);
    let below = 8 - bits - (at % 8) as u8;
    row[at / 8] >> below & u8::MAX >> (8 - bits)
}

fn refusal(error: TiffError) -> ImageError {
    let format = ImageFormat::Tiff.into();
    match error {
        TiffError::UnsupportedError(what) => unsupported_feature(format, what.to_string()),
        TiffError::LimitsExceeded => ImageError::Limits(LimitErrorKind::InsufficientMemory.into()),
        other => ImageError::Decoding(DecodingError::new(format, other)),
    }
}
