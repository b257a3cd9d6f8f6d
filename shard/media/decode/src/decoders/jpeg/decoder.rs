//! The JPEG decoder, behind the same trait as those of the other formats.

use std::sync::Arc;

use image::error::{DecodingError, ImageError};
use image::{ColorType, ImageDecoder, ImageFormat, ImageResult};
use moxcms::Transform8BitExecutor;
use omma_resize::{JpegError, JpegReader};

use crate::colours;
use crate::error::unsupported_feature;

/// A JPEG whose header has been read.
pub(crate) struct JpegDecoder<'a> {
    reader: JpegReader<'a>,
    /// Conversion from CMYK to sRGB, by the embedded profile.
    cmyk: Option<Arc<Transform8BitExecutor>>,
}

impl<'a> JpegDecoder<'a> {
    /// Reads the header of `jpeg`.
    pub(crate) fn new(jpeg: &'a [u8]) -> ImageResult<Self> {
        let reader = JpegReader::new(jpeg).map_err(refusal)?;
        let cmyk = reader
            .cmyk_profile()
            .and_then(|profile| colours::cmyk_to_srgb(&profile));
        Ok(Self { reader, cmyk })
    }

    /// Memory that the decoder holds beside its output, in bytes.
    pub(crate) fn extra_bytes(&self) -> u64 {
        let (width, height) = self.reader.size;
        if self.cmyk.is_some() {
            u64::from(width) * u64::from(height) * 4
        } else {
            0
        }
    }
}

impl ImageDecoder for JpegDecoder<'_> {
    fn dimensions(&self) -> (u32, u32) {
        self.reader.size
    }

    fn color_type(&self) -> ColorType {
        if self.reader.is_grayscale {
            ColorType::L8
        } else {
            ColorType::Rgb8
        }
    }

    fn icc_profile(&mut self) -> ImageResult<Option<Vec<u8>>> {
        Ok(self.reader.profile())
    }

    fn exif_metadata(&mut self) -> ImageResult<Option<Vec<u8>>> {
        Ok(self.reader.exif().map(<[u8]>::to_vec))
    }

    fn read_image(self, into: &mut [u8]) -> ImageResult<()> {
        let Some(transform) = self.cmyk else {
            return self.reader.read(into).map_err(refusal);
        };
        let mut inks = vec![0; into.len() / 3 * 4];
        let is_ycbcr = self.reader.read_cmyk(&mut inks).map_err(refusal)?;
        for pixel in inks.as_chunks_mut().0 {
            let [first, second, third, black] = *pixel;
            let [cyan, magenta, yellow] = match is_ycbcr {
                true => colours::ycbcr_to_rgb([first, second, third]),
                false => [first, second, third].map(|value| 255 - value),
            };
            *pixel = [cyan, magenta, yellow, 255 - black];
        }
        transform
            .transform(&inks, into)
            .map_err(|error| refusal(JpegError::Damaged(error.to_string())))
    }

    fn read_image_boxed(self: Box<Self>, into: &mut [u8]) -> ImageResult<()> {
        (*self).read_image(into)
    }
}

fn refusal(error: JpegError) -> ImageError {
    let format = ImageFormat::Jpeg.into();
    match error {
        JpegError::Unsupported(kind) => unsupported_feature(format, kind),
        JpegError::Damaged(reason) => ImageError::Decoding(DecodingError::new(format, reason)),
    }
}
