//! Chooses how a JPEG is decoded: at a reduced size, whole, or around its damage.

use image::{ImageDecoder, RgbImage};
use omma_resize::{DecodedPixels, decode_jpeg_lenient, decode_jpeg_scaled};

use super::{JpegDecoder, Markers, restarts};
use crate::decode::{Decode, Decoded, MAX_DECODE_BYTES_PER_PIXEL, TRUNCATED, area, catch_panic, from_image};
use crate::error::{DecodeError, damaged};
use crate::format::Format;

/// Memory that a JPEG decoded at a reduced size needs per pixel of that size, in bytes: three planes, the same again
/// where chroma is subsampled, the pixels, and a rotated copy.
const REDUCED_BYTES_PER_PIXEL: u64 = 12;
/// What decoders fill in for lost pixels.
const FILLING: [u8; 3] = [128; 3];
/// A picture that has lost more is refused: it would have the wrong neighbours in a search.
const MAX_LOST_PERCENT: u64 = 20;

impl Decode<'_> {
    pub(crate) fn jpeg(&mut self, picture: &[u8]) -> Result<Decoded, DecodeError> {
        match self.intact_jpeg(picture) {
            Err(error @ (DecodeError::Invalid(_) | DecodeError::Unsupported(_))) => {
                self.damaged_jpeg(picture)?.map(|(decoded, _)| decoded).ok_or(error)
            }
            Ok(decoded) if decoded.reduced.is_none() && may_be_damaged(picture, &decoded.pixels) => {
                let mended = self.damaged_jpeg(picture)?.filter(|(_, is_damaged)| *is_damaged);
                Ok(mended.map_or(decoded, |(mended, _)| mended))
            }
            decoded => decoded,
        }
    }

    fn intact_jpeg(&mut self, picture: &[u8]) -> Result<Decoded, DecodeError> {
        let (format, markers) = (Format::Jpeg, Markers::of(picture));
        let (whole, lacks_end) = markers
            .end
            .terminated(picture)
            .ok_or_else(|| damaged(format.name(), TRUNCATED))?;
        let mut decoder = JpegDecoder::new(&whole).map_err(|e| from_image(format, e))?;
        let extra_bytes = markers.extra_bytes(decoder.dimensions());
        if !lacks_end && let Some(decoded) = self.reduced_jpeg(&whole, &mut decoder, extra_bytes)? {
            return Ok(decoded);
        }
        let extra_bytes = extra_bytes + decoder.extra_bytes();
        let decoded = self.pixels(format, decoder, extra_bytes).map_err(|error| match error {
            DecodeError::Invalid(_) if lacks_end => damaged(format.name(), TRUNCATED),
            _ => error,
        })?;
        // Programs that recover files fill in zeros for what is lost, and those decode.
        Ok(decoded.with("damage", lacks_end && picture.ends_with(&[0; 64])))
    }

    /// Decodes as viewers do, which go on at the next restart marker; this also reads rare kinds, such as arithmetic coding.
    /// Also returns whether it has met damage. `None` if it fails, too, or if the file is cut off.
    fn damaged_jpeg(&mut self, picture: &[u8]) -> Result<Option<(Decoded, bool)>, DecodeError> {
        let mended = restarts::mend(picture);
        let picture = mended.as_deref().unwrap_or(picture);
        let has_end = memchr::memmem::rfind(&picture[Markers::header_bytes(picture)..], b"\xFF\xD9").is_some();
        let mut refusal = None;
        let allow = |size| {
            let checked = self.check_size(Format::Jpeg, size);
            refusal = checked
                .and_then(|()| (self.reserve)(area(size) * MAX_DECODE_BYTES_PER_PIXEL))
                .err();
            refusal.is_none()
        };
        let read = catch_panic(|| has_end.then(|| decode_jpeg_lenient(picture, allow)))
            .flatten()
            .flatten();
        let Some(read) = read else {
            return refusal.map_or(Ok(None), Err);
        };
        let Some(pixels) = RgbImage::from_raw(read.size.0, read.size.1, read.pixels) else {
            return Ok(None);
        };
        let percent = 100 * pixels.pixels().filter(|pixel| pixel.0 == FILLING).count() as u64 / area(read.size);
        let is_damaged = read.is_damaged || mended.is_some();
        if is_damaged && percent > MAX_LOST_PERCENT {
            return Err(damaged("JPEG", format!("{percent} % of its pixels are lost")));
        }
        let decoded = Decoded {
            pixels,
            ..Decoded::described(read.exif, read.profile.as_deref(), false)
        };
        Ok(Some((decoded.with("damage", is_damaged), is_damaged)))
    }

    /// Decodes `jpeg` at a quarter or an eighth of its size, if that has enough pixels. Half the size would take as
    /// long as the full size. `None` if it has not, or if the reduced decoder fails: the full decoder may succeed, or
    /// else reports the error.
    fn reduced_jpeg(
        &mut self,
        jpeg: &[u8],
        decoder: &mut JpegDecoder<'_>,
        extra_bytes: u64,
    ) -> Result<Option<Decoded>, DecodeError> {
        let (width, height) = decoder.dimensions();
        // A sixth more than needed keeps embeddings close enough to those of the full picture.
        let min_side = self.needed.saturating_add(self.needed / 6);
        let Some(divisor) = [8, 4]
            .into_iter()
            .find(|divisor| width.min(height) / divisor >= min_side)
        else {
            return Ok(None);
        };
        self.check_size(Format::Jpeg, (width, height))?;
        let pixels = area((width.div_ceil(divisor), height.div_ceil(divisor)));
        (self.reserve)(extra_bytes + pixels * REDUCED_BYTES_PER_PIXEL)?;
        let reduced = catch_panic(|| decode_jpeg_scaled(jpeg, divisor)).flatten();
        Ok(reduced.and_then(|DecodedPixels { size, rgb }| {
            let pixels = RgbImage::from_raw(size.0, size.1, rgb)?;
            Some(Decoded {
                pixels,
                reduced: Some(((width, height), divisor)),
                ..Decoded::header(decoder)
            })
        }))
    }
}

/// The decoder of whole pictures does not say when it has missed a restart, or when the data have ended early: it then makes
/// up the same block again and again. The reduced one does, and is asked in such cases.
fn may_be_damaged(jpeg: &[u8], pixels: &RgbImage) -> bool {
    const BLOCK: usize = 3 * 16;
    let last = &pixels.as_raw()[pixels.len().saturating_sub(3 * BLOCK)..];
    let value = |at: usize| i32::from(last[at]);
    // Its brightness may drift.
    let repeats =
        (2 * BLOCK..last.len()).all(|at| (value(at) - 2 * value(at - BLOCK) + value(at - 2 * BLOCK)).abs() <= 3);
    (repeats || pixels.width() < 48 || restarts::are_used(jpeg))
        && catch_panic(|| decode_jpeg_scaled(jpeg, 8)).flatten().is_none()
}
