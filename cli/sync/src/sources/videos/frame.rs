//! Uncompressed frames, as ffmpeg writes them: a header with the size (PPM), then three bytes for each pixel.

use bytes::Bytes;
use omma_decode::{ToneMap, Transfer};
use omma_resize::{Pixels, encode_jpeg};
use tokio::io::{AsyncBufRead, AsyncBufReadExt, AsyncReadExt};

/// Largest accepted frame, in bytes. ffmpeg is told to write smaller ones.
const MOST_BYTES: usize = 64 << 20;
const QUALITY: u8 = 85;
/// Rows and columns of a [`FrameSignature`].
const CELLS: usize = 16;
/// Least difference of a cell's red, green or blue, of 255, between frames that differ.
const DIFFERENCE: u8 = 6;

#[derive(Debug)]
pub(super) struct RawFrame {
    width: u32,
    height: u32,
    pixels: Vec<u8>,
    /// That of a high dynamic range, whose primaries are those of BT.2020.
    pub(super) transfer: Option<Transfer>,
}

/// Mean colors of 16 x 16 parts of a frame.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(super) struct FrameSignature([[u8; 3]; CELLS * CELLS]);

impl FrameSignature {
    /// Whether no part differs visibly.
    pub(super) fn is_like(&self, other: &Self) -> bool {
        self.0
            .as_flattened()
            .iter()
            .zip(other.0.as_flattened())
            .all(|(one, other)| one.abs_diff(*other) < DIFFERENCE)
    }
}

impl RawFrame {
    /// Reads a frame; `None` at the end.
    pub(super) async fn read(from: &mut (impl AsyncBufRead + Unpin)) -> Result<Option<Self>, String> {
        let odd = || "ffmpeg wrote a frame of an unknown format".to_owned();
        let mut header = Vec::new();
        for _ in 0..3 {
            if (&mut *from)
                .take(64)
                .read_until(b'\n', &mut header)
                .await
                .map_err(|e| e.to_string())?
                == 0
            {
                return Ok(None);
            }
        }
        let header = String::from_utf8(header).map_err(|_| odd())?;
        let mut words = header.split_ascii_whitespace();
        let mut number = |kind: &str| match words.next() {
            Some(word) if kind.is_empty() => word.parse::<u32>().map_err(|_| odd()),
            Some(word) if word == kind => Ok(0),
            _ => Err(odd()),
        };
        let (_, width, height, _) = (number("P6")?, number("")?, number("")?, number("255")?);
        let bytes = (width as usize).saturating_mul(height as usize).saturating_mul(3);
        if bytes == 0 || bytes > MOST_BYTES {
            return Err(odd());
        }
        let mut pixels = vec![0; bytes];
        match from.read_exact(&mut pixels).await {
            Ok(_) => Ok(Some(Self {
                width,
                height,
                pixels,
                transfer: None,
            })),
            // The process has ended, and its exit status says why.
            Err(_) => Ok(None),
        }
    }

    pub(super) fn signature(&self) -> FrameSignature {
        let width = self.width as usize;
        let height = self.height as usize;
        let mut sums = [([0u32; 3], 0u32); CELLS * CELLS];
        // Every second row and column is enough.
        for (y, row) in self.pixels.chunks_exact(width * 3).enumerate().step_by(2) {
            for (x, pixel) in row.chunks_exact(3).enumerate().step_by(2) {
                let cell = &mut sums[y * CELLS / height * CELLS + x * CELLS / width];
                cell.0
                    .iter_mut()
                    .zip(pixel)
                    .for_each(|(sum, value)| *sum += u32::from(*value));
                cell.1 += 1;
            }
        }
        FrameSignature(sums.map(|(sum, count)| sum.map(|sum| (sum / count.max(1)) as u8)))
    }

    pub(super) fn jpeg(mut self) -> Result<Bytes, String> {
        if let Some(transfer) = self.transfer {
            ToneMap::new(transfer, true).apply(&mut self.pixels);
        }
        let pixels = Pixels {
            width: self.width,
            height: self.height,
            bytes: &self.pixels,
        };
        encode_jpeg(pixels, QUALITY).map(Bytes::from)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test]
    async fn frames_are_read_one_by_one_and_compared() {
        let grey = |value: u8| [b"P6\n40 20\n255\n".as_slice(), &[value; 40 * 20 * 3]].concat();
        let mut spot = grey(100);
        let last = spot.len() - 4 * 40 * 3;
        spot[last..].fill(255);
        let all = [grey(100), grey(103), spot, b"P6\n40 20\n255\ncut off".to_vec()].concat();
        let mut from = all.as_slice();
        let mut signatures = Vec::new();
        while let Some(frame) = RawFrame::read(&mut from).await.unwrap() {
            signatures.push(frame.signature());
            assert!(frame.jpeg().unwrap().starts_with(b"\xFF\xD8"));
        }
        assert_eq!(signatures.len(), 3);
        assert!(signatures[0].is_like(&signatures[1]) && !signatures[0].is_like(&signatures[2]));
        assert!(RawFrame::read(&mut &b"P6\n99999 99999\n255\n"[..]).await.is_err());
        assert!(RawFrame::read(&mut &b"P5\n4 4\n255\n"[..]).await.is_err());
    }
}
