//! Decodes the pixels of a lossy still WebP with libwebp, and everything else with the `image` crate.
//!
//! Both produce the same pixels for an intact file, which the stored pixel hashes rely on. libwebp is three times as
//! fast for lossy images, but no faster for lossless ones.

use std::io::Cursor;

use image::{ColorType, ImageDecoder, ImageResult, codecs};

use super::libwebp;

/// A WebP whose header has been read.
pub(crate) struct WebPDecoder<'a> {
    file: &'a [u8],
    inner: codecs::webp::WebPDecoder<Cursor<&'a [u8]>>,
}

impl<'a> WebPDecoder<'a> {
    /// Reads the header of `file`.
    pub(crate) fn new(file: &'a [u8]) -> ImageResult<Self> {
        let inner = codecs::webp::WebPDecoder::new(Cursor::new(file))?;
        Ok(Self { file, inner })
    }

    pub(crate) fn has_animation(&self) -> bool {
        self.inner.has_animation()
    }

    /// Returns whether libwebp filled `output`. It does not if it sees another size than the one that was checked
    /// against the limits.
    fn read_with_libwebp(&self, output: &mut [u8]) -> bool {
        let size = self.dimensions();
        libwebp::lossy_still_size(self.file) == Some(size)
            && libwebp::decode_into(self.file, size.0, self.color_type(), output)
    }
}

impl ImageDecoder for WebPDecoder<'_> {
    fn dimensions(&self) -> (u32, u32) {
        self.inner.dimensions()
    }

    fn color_type(&self) -> ColorType {
        self.inner.color_type()
    }

    fn icc_profile(&mut self) -> ImageResult<Option<Vec<u8>>> {
        self.inner.icc_profile()
    }

    fn exif_metadata(&mut self) -> ImageResult<Option<Vec<u8>>> {
        self.inner.exif_metadata()
    }

    fn read_image(self, output: &mut [u8]) -> ImageResult<()> {
        if self.read_with_libwebp(output) {
            return Ok(());
        }
        // This also gets damaged lossy files. Unlike libwebp, it accepts one that lacks only its last few bytes, and
        // says what is wrong with the others.
        self.inner.read_image(output)
    }

    fn read_image_boxed(self: Box<Self>, output: &mut [u8]) -> ImageResult<()> {
        (*self).read_image(output)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Lossy images of 45 x 31 pixels. The odd sides leave half a chroma sample at two edges.
    const OPAQUE: &[u8] = include_bytes!("../samples/lossy.webp");
    const TRANSPARENT: &[u8] = include_bytes!("../samples/lossy-alpha.webp");

    fn read(decoder: impl ImageDecoder) -> Option<Vec<u8>> {
        let mut pixels = vec![0; decoder.total_bytes() as usize];
        decoder.read_image(&mut pixels).ok()?;
        Some(pixels)
    }

    fn read_without_libwebp(file: &[u8]) -> Option<Vec<u8>> {
        read(WebPDecoder::new(file).ok()?.inner)
    }

    #[test]
    fn libwebp_returns_the_same_pixels_as_the_image_crate() {
        for (file, channels) in [(OPAQUE, 3), (TRANSPARENT, 4)] {
            let mut pixels = vec![0; 45 * 31 * channels];
            assert!(WebPDecoder::new(file).unwrap().read_with_libwebp(&mut pixels));
            assert_eq!(Some(pixels), read_without_libwebp(file));
        }
    }

    #[test]
    fn libwebp_does_not_decide_which_truncated_files_are_accepted() {
        for file in [OPAQUE, TRANSPARENT] {
            assert!(read_without_libwebp(&file[..file.len() - 1]).is_some());
            for end in 0..file.len() {
                let truncated = &file[..end];
                let pixels = WebPDecoder::new(truncated).ok().and_then(read);
                assert_eq!(pixels, read_without_libwebp(truncated), "{end}");
            }
        }
    }

    #[test]
    fn libwebp_rejects_a_buffer_that_is_too_small() {
        let mut pixels = vec![0; 45 * 31 * 3];
        assert!(!libwebp::decode_into(OPAQUE, 45, ColorType::Rgb8, &mut pixels[1..]));
        assert!(!libwebp::decode_into(OPAQUE, 44, ColorType::Rgb8, &mut pixels));
    }
}
