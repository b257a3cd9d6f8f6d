//! A strict JPEG decoder that reads the header first, so that callers can check the size before decoding any pixels.

use zune_jpeg::JpegDecoder;
use zune_jpeg::errors::DecodeErrors;
use zune_jpeg::zune_core::bytestream::ZCursor;
use zune_jpeg::zune_core::colorspace::ColorSpace;
use zune_jpeg::zune_core::options::DecoderOptions;

/// The reason why a JPEG cannot be decoded. Each variant holds the decoder's message.
#[derive(Debug)]
pub enum JpegError {
    /// The decoder does not support this kind of JPEG.
    Unsupported(String),
    /// The JPEG is truncated, inconsistent or otherwise corrupt.
    Damaged(String),
}

/// A JPEG whose header has been parsed, and whose pixels have not been decoded yet.
pub struct JpegReader<'a> {
    decoder: JpegDecoder<ZCursor<&'a [u8]>>,
    /// Whether [`JpegReader::read`] produces one grayscale channel instead of three RGB channels.
    pub is_grayscale: bool,
    /// The width and height in pixels.
    pub size: (u32, u32),
}

impl<'a> JpegReader<'a> {
    /// Parses the header of a JPEG. It does not limit the image size; the caller must check [`JpegReader::size`].
    ///
    /// # Errors
    /// Fails if the header is corrupt or describes an unsupported kind of JPEG.
    pub fn new(jpeg: &'a [u8]) -> Result<Self, JpegError> {
        let options = DecoderOptions::default()
            .set_strict_mode(true)
            .set_max_width(usize::MAX)
            .set_max_height(usize::MAX);
        let mut decoder = JpegDecoder::new_with_options(ZCursor::new(jpeg), options);
        decoder.decode_headers().map_err(convert_error)?;

        let size = decoder
            .dimensions()
            .and_then(|(width, height)| Some((u32::try_from(width).ok()?, u32::try_from(height).ok()?)))
            .ok_or_else(|| JpegError::Damaged("it has no size".into()))?;

        let is_grayscale = decoder.input_colorspace() == Some(ColorSpace::Luma);
        let output_color_space = if is_grayscale {
            ColorSpace::Luma
        } else {
            ColorSpace::RGB
        };
        decoder.set_options(options.jpeg_set_out_colorspace(output_color_space));
        Ok(Self {
            decoder,
            is_grayscale,
            size,
        })
    }

    /// Returns the ICC color profile if the image is CMYK or YCCK and has one.
    pub fn cmyk_profile(&self) -> Option<Vec<u8>> {
        let is_cmyk = matches!(self.decoder.input_colorspace()?, ColorSpace::CMYK | ColorSpace::YCCK);
        if is_cmyk && self.decoder.info()?.components == 4 {
            self.profile()
        } else {
            None
        }
    }

    /// Returns the ICC color profile, if the image has one.
    pub fn profile(&self) -> Option<Vec<u8>> {
        self.decoder.icc_profile()
    }

    /// Returns the Exif data, starting at its TIFF header.
    pub fn exif(&self) -> Option<&[u8]> {
        self.decoder.exif().map(Vec::as_slice)
    }

    /// Decodes a four-channel image into `output` without color conversion, with 4 bytes per pixel.
    ///
    /// Returns `false` if the channels are CMYK, where 255 means no ink. Returns `true` if they are YCCK, which stores
    /// the negative of the first three CMYK channels as YCbCr.
    ///
    /// # Errors
    /// Fails if the pixel data is corrupt, or if `output` is too small.
    pub fn read_cmyk(mut self, output: &mut [u8]) -> Result<bool, JpegError> {
        let stored_color_space = self.decoder.input_colorspace().unwrap_or(ColorSpace::CMYK);
        let options = self.decoder.options().jpeg_set_out_colorspace(stored_color_space);
        self.decoder.set_options(options);

        self.read(output)?;
        Ok(stored_color_space == ColorSpace::YCCK)
    }

    /// Decodes the pixels into `output` in row-major order, with 1 byte per pixel for grayscale and 3 for RGB.
    ///
    /// # Errors
    /// Fails if the pixel data is corrupt, or if `output` is too small.
    pub fn read(mut self, output: &mut [u8]) -> Result<(), JpegError> {
        self.decoder.decode_into(output).map_err(convert_error)
    }
}

fn convert_error(error: DecodeErrors) -> JpegError {
    match error {
        DecodeErrors::Unsupported(kind) => JpegError::Unsupported(format!("{kind:?}")),
        other => JpegError::Damaged(format!("{other:?}")),
    }
}
