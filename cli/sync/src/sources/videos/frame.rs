//! Reads the uncompressed frames that ffmpeg writes in PPM format: a header with the dimensions, then RGB pixels.

use bytes::Bytes;
use omma_media::hdr::{ToneMap, Transfer};
use omma_resize::{Pixels, encode_jpeg};
use tokio::io::{AsyncBufRead, AsyncBufReadExt, AsyncReadExt};

/// The maximum size of a frame. ffmpeg's scale filter keeps normal frames well below it.
const MAX_FRAME_BYTES: usize = 64 << 20;
const JPEG_QUALITY: u8 = 85;
const MAX_HEADER_LINE_BYTES: u64 = 64;

#[derive(Debug)]
pub(super) struct RawFrame {
    width: u32,
    height: u32,
    pixels: Vec<u8>,
    /// The transfer function of an HDR frame, whose primaries are assumed to be BT.2020.
    pub(super) transfer: Option<Transfer>,
}

impl RawFrame {
    /// Reads the next frame, or returns `None` at the end of the stream.
    pub(super) async fn read(reader: &mut (impl AsyncBufRead + Unpin)) -> Result<Option<Self>, String> {
        let format_error = || "ffmpeg wrote a frame of an unknown format".to_owned();
        let mut header = Vec::new();
        // The header has three lines: "P6", the width and height, and the maximum channel value.
        for _ in 0..3 {
            let mut line = (&mut *reader).take(MAX_HEADER_LINE_BYTES);
            let count = line.read_until(b'\n', &mut header).await.map_err(|e| e.to_string())?;
            if count == 0 {
                return Ok(None);
            }
        }

        let header = String::from_utf8(header).map_err(|_| format_error())?;
        let words: Vec<_> = header.split_ascii_whitespace().collect();
        let ["P6", width, height, "255", ..] = words[..] else {
            return Err(format_error());
        };
        let width: u32 = width.parse().map_err(|_| format_error())?;
        let height: u32 = height.parse().map_err(|_| format_error())?;
        let bytes = (width as usize).saturating_mul(height as usize).saturating_mul(3);
        if bytes == 0 || bytes > MAX_FRAME_BYTES {
            return Err(format_error());
        }

        let mut pixels = vec![0; bytes];
        match reader.read_exact(&mut pixels).await {
            Ok(_) => Ok(Some(Self {
                width,
                height,
                pixels,
                transfer: None,
            })),
            // ffmpeg has exited. The caller reports its exit status.
            Err(_) => Ok(None),
        }
    }

    pub(super) fn pixels(&self) -> Pixels<'_> {
        Pixels {
            width: self.width,
            height: self.height,
            bytes: &self.pixels,
        }
    }

    pub(super) fn into_jpeg(mut self) -> Result<Bytes, String> {
        if let Some(transfer) = self.transfer {
            let is_wide_gamut = true;
            ToneMap::new(transfer, is_wide_gamut).apply(&mut self.pixels);
        }
        encode_jpeg(self.pixels(), JPEG_QUALITY).map(Bytes::from)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test]
    async fn frames_are_read_one_by_one() {
        let gray = |value: u8| [b"P6\n40 20\n255\n".as_slice(), &[value; 40 * 20 * 3]].concat();
        let stream = [gray(100), gray(103), b"P6\n40 20\n255\ncut off".to_vec()].concat();
        let mut reader = stream.as_slice();
        let mut values = Vec::new();
        while let Some(frame) = RawFrame::read(&mut reader).await.unwrap() {
            values.push(frame.pixels[0]);
            assert!(frame.into_jpeg().unwrap().starts_with(b"\xFF\xD8"));
        }
        assert_eq!(values, [100, 103]);
        assert!(RawFrame::read(&mut &b"P6\n99999 99999\n255\n"[..]).await.is_err());
        assert!(RawFrame::read(&mut &b"P5\n4 4\n255\n"[..]).await.is_err());
    }
}
