//! Adapts the JPEG decoder of `omma_jpeg` to the trait `ImageDecoder`, and adds color-managed CMYK.

use std::sync::Arc;

use image::error::{DecodingError, ImageError};
use image::{ColorType, ImageDecoder, ImageFormat, ImageResult};
use moxcms::Transform8BitExecutor;
use omma_jpeg::{JpegError, JpegReader};

use crate::color;
use crate::error::unsupported_feature;

/// A JPEG whose header has been read.
pub(crate) struct JpegDecoder<'a> {
    reader: JpegReader<'a>,
    /// Conversion from CMYK to sRGB, by the embedded profile.
    cmyk_transform: Option<Arc<Transform8BitExecutor>>,
}

impl<'a> JpegDecoder<'a> {
    /// Reads the header of `jpeg`.
    pub(crate) fn new(jpeg: &'a [u8]) -> ImageResult<Self> {
        let reader = JpegReader::new(jpeg).map_err(map_jpeg_error)?;
        let cmyk_transform = reader.cmyk_profile().and_then(|profile| color::cmyk_to_srgb(&profile));
        Ok(Self { reader, cmyk_transform })
    }

    /// Returns the memory that the decoder needs in addition to its output: for CMYK, a buffer of 4 bytes per pixel.
    pub(crate) fn extra_bytes(&self) -> u64 {
        let (width, height) = self.reader.size;
        if self.cmyk_transform.is_some() {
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

    fn read_image(self, output: &mut [u8]) -> ImageResult<()> {
        let Some(transform) = self.cmyk_transform else {
            return self.reader.read(output).map_err(map_jpeg_error);
        };

        let mut cmyk_pixels = vec![0; output.len() / 3 * 4];
        let is_ycbcr = self.reader.read_cmyk(&mut cmyk_pixels).map_err(map_jpeg_error)?;
        for pixel in cmyk_pixels.as_chunks_mut().0 {
            let [first, second, third, black] = *pixel;
            // The color transform expects 0 to mean no ink. A JPEG stores CMYK either inverted (255 means no ink), or
            // as YCCK, where the YCbCr-to-RGB formula yields cyan, magenta and yellow. Black is inverted in both.
            let [cyan, magenta, yellow] = if is_ycbcr {
                color::ycbcr_to_rgb([first, second, third])
            } else {
                [first, second, third].map(|value| 255 - value)
            };
            *pixel = [cyan, magenta, yellow, 255 - black];
        }
        transform
            .transform(&cmyk_pixels, output)
            .map_err(|error| map_jpeg_error(JpegError::Damaged(error.to_string())))
    }

    fn read_image_boxed(self: Box<Self>, output: &mut [u8]) -> ImageResult<()> {
        (*self).read_image(output)
    }
}

fn map_jpeg_error(error: JpegError) -> ImageError {
    let format = ImageFormat::Jpeg.into();
    match error {
        JpegError::Unsupported(kind) => unsupported_feature(format, kind),
        JpegError::Damaged(reason) => ImageError::Decoding(DecodingError::new(format, reason)),
    }
}
