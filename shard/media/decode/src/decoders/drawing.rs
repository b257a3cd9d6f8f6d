//! What formats without pixels of their own share: the size at which they are drawn, and their text.

use image::RgbImage;

use crate::decode::{Decode, Decoded, area};
use crate::error::{DecodeError, damaged};
use crate::format::Format;

/// The shorter side in pixels: as a rule, and if more are needed. Only the latter depends on the caller, so embeddings do not.
const SHORT: [u32; 2] = [1024, 1600];
const MAX_LONG: f32 = 8192.0;
/// Memory for each pixel, in bytes: the canvas, some layers, and the result.
const BYTES_PER_PIXEL: u64 = 32;
/// Memory for the pictures inside, in bytes. The sandbox spares as much again, so a scan of A4 at 600 dpi fits.
const EMBEDDED_BYTES: u64 = 256 << 20;
/// As `omma_common::limits::MAX_EXTRACTED_TEXT_BYTES`.
pub(super) const MAX_TEXT_BYTES: usize = 8 << 10;

impl Decode<'_> {
    /// The size in pixels for a drawing of this size in its own units. Reserves the memory for it and its `file`.
    pub(super) fn canvas(
        &mut self,
        format: Format,
        file: &[u8],
        (width, height): (f32, f32),
    ) -> Result<(u32, u32), DecodeError> {
        if !(width * height).is_normal() || width.min(height) < 0.0 {
            return Err(damaged(
                format.name(),
                format!("it declares a size of {width} x {height}"),
            ));
        }
        let short = self.needed.clamp(SHORT[0], SHORT[1]) as f32;
        let scale = (short / width.min(height)).min(MAX_LONG / width.max(height));
        let scale = scale.min((0.99 * self.max_pixels as f32 / (width * height)).sqrt());
        let [across, down] = [width, height].map(|side| ((side * scale).round() as u32).max(1));
        self.check_size(format, (across, down))?;
        (self.reserve)(parsing_bytes(file) + EMBEDDED_BYTES + area((across, down)) * BYTES_PER_PIXEL)?;
        Ok((across, down))
    }
}

/// Memory for the structure of a file, in bytes.
pub(crate) fn parsing_bytes(file: &[u8]) -> u64 {
    3 * file.len() as u64
}

/// A drawing with its `text`, which is not in its pixels for sure, and with its `title`.
pub(super) fn drawn(pixels: RgbImage, text: &str, title: &str) -> Decoded {
    let mut decoded = Decoded::of(pixels).with("document", true);
    for (name, text, most) in [("page_text", text, MAX_TEXT_BYTES), ("title", title, 256)] {
        let line = |line: &str| {
            Vec::from_iter(
                line.split(|c: char| c.is_whitespace() || c.is_control())
                    .filter(|word| !word.is_empty()),
            )
            .join(" ")
        };
        let text = Vec::from_iter(text.lines().map(line).filter(|line| !line.is_empty())).join("\n");
        if !text.is_empty() {
            decoded
                .facts
                .insert(name.to_owned(), text[..text.floor_char_boundary(most)].into());
        }
    }
    decoded
}

#[cfg(test)]
mod tests;
