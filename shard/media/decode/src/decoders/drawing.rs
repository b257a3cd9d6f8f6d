//! Code that the vector formats PDF and SVG share: choosing the size to render at, and storing extracted text.

use image::RgbImage;
use omma_media::error::DecodeError;
use omma_media::format::Format;

use crate::error::damaged;
use crate::output::DecoderOutput;
use crate::request::{DecodeRequest, area};

/// The default length of the canvas's shorter side, in pixels. A request for fewer pixels is also rendered at this
/// size, so that a page has the same pixels, and thus the same embedding, for all such requests.
const DEFAULT_SHORT_SIDE: u32 = 1024;
/// The maximum length of the shorter side, for callers that need more pixels.
const MAX_SHORT_SIDE: u32 = 1600;
const MAX_LONG_SIDE: f32 = 8192.0;
/// The memory per pixel for the canvas, a few layers, and the output.
const BYTES_PER_PIXEL: u64 = 32;
/// The memory reserved for raster images inside the document. The sandboxed decoder process may exceed its
/// reservation by another 256 MiB. The resulting 512 MiB are enough for an A4 scan at 600 dpi.
const EMBEDDED_IMAGE_BYTES: u64 = 256 << 20;
/// The maximum length of the text extracted from a page. Equal to `omma_common::limits::MAX_EXTRACTED_TEXT_BYTES`.
pub(super) const MAX_TEXT_BYTES: usize = 16 << 10;
const MAX_TITLE_BYTES: usize = 256;

impl DecodeRequest<'_> {
    /// Chooses the canvas size in pixels for a drawing whose size is given in the document's units, and reserves the
    /// memory for parsing and rendering `file`.
    pub(super) fn reserve_canvas(
        &mut self,
        format: Format,
        file: &[u8],
        (width, height): (f32, f32),
    ) -> Result<(u32, u32), DecodeError> {
        if !(width * height).is_normal() || width.min(height) < 0.0 {
            let reason = format!("it declares a size of {width} x {height}");
            return Err(damaged(format.name(), reason));
        }

        let short_side = self.min_short_side.clamp(DEFAULT_SHORT_SIDE, MAX_SHORT_SIDE) as f32;
        let scale_for_sides = (short_side / width.min(height)).min(MAX_LONG_SIDE / width.max(height));
        // The margin of 1 % leaves room for rounding the sides up.
        let scale_for_area = (0.99 * self.max_pixels as f32 / (width * height)).sqrt();
        let scale = scale_for_sides.min(scale_for_area);
        let scaled = |side: f32| ((side * scale).round() as u32).max(1);
        let canvas = (scaled(width), scaled(height));

        self.check_size(format, canvas)?;
        (self.reserve_memory)(estimate_parser_memory(file) + EMBEDDED_IMAGE_BYTES + area(canvas) * BYTES_PER_PIXEL)?;
        Ok(canvas)
    }
}

/// Estimates the memory for the parsed structure of a file.
pub(crate) fn estimate_parser_memory(file: &[u8]) -> u64 {
    3 * file.len() as u64
}

/// Combines a rendered page with its text and title. The text is not necessarily visible in the pixels.
pub(super) fn document_output(pixels: RgbImage, text: &str, title: &str) -> DecoderOutput {
    let mut output = DecoderOutput::from_pixels(pixels);
    // `traits` is a list of labels in the file's metadata, for properties that the pixels alone do not show.
    output.traits.push("document");
    let text = normalize_whitespace(text);
    let title = normalize_whitespace(title);
    if text.len() > MAX_TEXT_BYTES {
        let limit = MAX_TEXT_BYTES >> 10;
        output.warn(format!(
            "the end of the text is not searchable, because the page has more than {limit} KiB of text"
        ));
    }
    for (name, value, max_bytes) in [("page_text", text, MAX_TEXT_BYTES), ("title", title, MAX_TITLE_BYTES)] {
        if !value.is_empty() {
            let truncated = &value[..value.floor_char_boundary(max_bytes)];
            output.metadata.insert(name.to_owned(), truncated.into());
        }
    }
    output
}

/// Replaces each run of whitespace and control characters within a line with one space, and removes empty lines.
fn normalize_whitespace(text: &str) -> String {
    let mut lines = Vec::new();
    for line in text.lines() {
        let words: Vec<&str> = line
            .split(|c: char| c.is_whitespace() || c.is_control())
            .filter(|word| !word.is_empty())
            .collect();
        if !words.is_empty() {
            lines.push(words.join(" "));
        }
    }
    lines.join("\n")
}

#[cfg(test)]
mod tests;
