//! Decodes JPEGs: first the header, so that the size can be checked before any pixel is decoded.

use zune_jpeg::JpegDecoder;
use zune_jpeg::errors::DecodeErrors;
use zune_jpeg::zune_core::bytestream::ZCursor;
use zune_jpeg::zune_core::colorspace::ColorSpace;
use zune_jpeg::zune_core::options::DecoderOptions;

/// Why a JPEG cannot be decoded, with the library's message.
#[derive(Debug)]
pub enum JpegError {
    /// The library does not support this kind of JPEG.
    Unsupported(String),
    /// The JPEG is truncated, contradictory or otherwise damaged.
    Damaged(String),
}

/// A JPEG whose header has been read.
pub struct JpegReader<'a> {
    decoder: JpegDecoder<ZCursor<&'a [u8]>>,
    /// Whether the pixels have one channel, not three.
    pub gray: bool,
    /// Width and height.
    pub size: (u32, u32),
}

impl<'a> JpegReader<'a> {
    /// Reads the header of `jpeg`. Damaged pixels will be an error.
    ///
    /// # Errors
    /// If the header cannot be read.
    pub fn new(jpeg: &'a [u8]) -> Result<Self, JpegError> {
        let options = DecoderOptions::default()
            .set_strict_mode(true)
            .set_max_width(usize::MAX)
            .set_max_height(usize::MAX);
        let mut decoder = JpegDecoder::new_with_options(ZCursor::new(jpeg), options);
        decoder.decode_headers().map_err(refusal)?;
        let size = decoder
            .dimensions()
            .and_then(|(w, h)| Some((u32::try_from(w).ok()?, u32::try_from(h).ok()?)));
        let size = size.ok_or_else(|| JpegError::Damaged("it has no size".into()))?;
        let gray = decoder.input_colorspace() == Some(ColorSpace::Luma);
        decoder.set_options(options.jpeg_set_out_colorspace(if gray { ColorSpace::Luma } else { ColorSpace::RGB }));
        Ok(Self { decoder, gray, size })
    }

    /// The colour profile of a picture with four inks, for printing.
    pub fn cmyk_profile(&self) -> Option<Vec<u8>> {
        let has_inks = matches!(self.decoder.input_colorspace()?, ColorSpace::CMYK | ColorSpace::YCCK);
        (has_inks && self.decoder.info()?.components == 4)
            .then(|| self.profile())
            .flatten()
    }

    /// The colour profile, if there is one.
    pub fn profile(&self) -> Option<Vec<u8>> {
        self.decoder.icc_profile()
    }

    /// The Exif data, from its TIFF header on.
    pub fn exif(&self) -> Option<&[u8]> {
        self.decoder.exif().map(Vec::as_slice)
    }

    /// Decodes the stored inks of a picture that has four into `into`, four bytes per pixel; 255 is no ink. Returns
    /// whether the negative of the first three is stored as YCbCr.
    ///
    /// # Errors
    /// As [`JpegReader::read`].
    pub fn read_cmyk(mut self, into: &mut [u8]) -> Result<bool, JpegError> {
        let stored = self.decoder.input_colorspace().unwrap_or(ColorSpace::CMYK);
        self.decoder
            .set_options(self.decoder.options().jpeg_set_out_colorspace(stored));
        self.read(into).map(|()| stored == ColorSpace::YCCK)
    }

    /// Decodes the pixels into `into`, row by row.
    ///
    /// # Errors
    /// If they cannot be decoded, or `into` is too small.
    pub fn read(mut self, into: &mut [u8]) -> Result<(), JpegError> {
        self.decoder.decode_into(into).map_err(refusal)
    }
}

fn refusal(error: DecodeErrors) -> JpegError {
    match error {
        DecodeErrors::Unsupported(kind) => JpegError::Unsupported(format!("{kind:?}")),
        other => JpegError::Damaged(format!("{other:?}")),
    }
}
