//! Renders a PDF page with hayro, which runs no scripts and opens no other files, and extracts the page's text.

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};

use hayro::hayro_interpret::font::{Glyph, GlyphRun};
use hayro::hayro_interpret::hayro_cmap::BfString;
use hayro::hayro_interpret::{
    BlendMode, ClipPath, Context, Device, DrawMode, DrawProps, Image, ImageDrawProps, InterpreterCache,
    InterpreterSettings, InterpreterWarning, SoftMask, TransformExt, interpret_page,
};
use hayro::hayro_syntax::page::Page;
use hayro::hayro_syntax::{LoadPdfError, Pdf};
use hayro::kurbo::{BezPath, Point, Rect, Vec2};
use hayro::vello_cpu::color::palette::css::WHITE;
use hayro::{PixmapSettings, RenderCache, RenderSettings};
use image::RgbImage;

use super::drawing::{MAX_TEXT_BYTES, document_output, estimate_parser_memory};
use crate::decode::{DecodeRequest, DecoderOutput};
use crate::error::{DecodeError, damaged, unsupported};
use crate::format::Format;
use crate::metadata;

/// The number of glyph space units per em.
const UNITS_PER_EM: f64 = 1000.0;
/// A horizontal gap of more than this many ems separates words.
const WORD_GAP: f64 = 0.15;
/// A vertical offset of more than this many ems starts a new line.
const LINE_GAP: f64 = 0.5;
/// Kerning moves a glyph back a little. Moving back by more than this many ems separates words.
const MAX_KERNING: f64 = 1.0;
/// The Unicode hyphen, which replaces the hyphen and line break in a word that is split across lines. For a word with
/// this character, keyword search finds both the parts and the whole word.
const HYPHEN: char = '\u{2010}';

fn open(file: &[u8]) -> Result<Pdf, DecodeError> {
    Pdf::new(file.to_vec()).map_err(|error| match error {
        LoadPdfError::Decryption(_) => unsupported("a PDF with a password"),
        LoadPdfError::Invalid => damaged("PDF", "its pages cannot be found"),
    })
}

/// Returns the number of pages, or `None` if the file is unreadable or has none.
pub(crate) fn page_count(file: &[u8]) -> Option<u32> {
    let pdf = open(file).ok()?;
    let count = u32::try_from(pdf.pages().len()).ok()?;
    (count > 0).then_some(count)
}

impl DecodeRequest<'_> {
    pub(crate) fn decode_pdf(&mut self, file: &[u8]) -> Result<DecoderOutput, DecodeError> {
        (self.reserve_memory)(estimate_parser_memory(file))?;
        let pdf = open(file)?;
        let page = pdf
            .pages()
            .get(self.page as usize)
            .ok_or_else(|| damaged("PDF", "a page is missing"))?;
        let (width, height) = page.render_dimensions();
        let (canvas_width, canvas_height) = self.reserve_canvas(Format::Pdf, file, (width, height))?;

        let has_failed_image = Arc::new(AtomicBool::new(false));
        let failure_flag = has_failed_image.clone();
        let on_warning = move |warning| {
            if matches!(warning, InterpreterWarning::ImageDecodeFailure) {
                failure_flag.store(true, Ordering::Relaxed);
            }
        };
        let settings = InterpreterSettings {
            warning_sink: Arc::new(on_warning),
            ..InterpreterSettings::default()
        };
        // hayro rounds the scaled size down, so a small margin is added.
        let canvas = PixmapSettings {
            x_scale: (canvas_width as f32 + 0.01) / width,
            y_scale: (canvas_height as f32 + 0.01) / height,
            bg_color: WHITE,
        };
        let pixmap = hayro::render(
            page,
            &RenderCache::new(),
            &settings,
            &RenderSettings::default(),
            &canvas,
        );

        let text = extract_text(page);
        if text.is_empty() && has_failed_image.load(Ordering::Relaxed) {
            return Err(damaged("PDF", "an image in it cannot be decoded"));
        }

        let rgb = pixmap
            .data()
            .iter()
            .flat_map(|pixel| [pixel.r, pixel.g, pixel.b])
            .collect();
        let pixels = RgbImage::from_raw(pixmap.width().into(), pixmap.height().into(), rgb)
            .ok_or_else(|| damaged("PDF", "its page has no size"))?;
        let title = decode_string(pdf.metadata().title.as_deref().unwrap_or_default());

        let mut output = document_output(pixels, &text, &title);
        output
            .metadata
            .extend(metadata::page_metadata(self.page, pdf.pages().len() as u32));
        Ok(output)
    }
}

/// Decodes a PDF text string. It is UTF-16 if it has a byte order mark. Otherwise, its encoding is close to Latin-1.
fn decode_string(bytes: &[u8]) -> String {
    let Some(utf16) = bytes.strip_prefix(b"\xFE\xFF") else {
        return metadata::decode_text(bytes);
    };
    let units: Vec<u16> = utf16
        .as_chunks()
        .0
        .iter()
        .map(|unit| u16::from_be_bytes(*unit))
        .collect();
    String::from_utf16_lossy(&units)
}

/// Returns the text of a page in drawing order, which is usually the reading order.
///
/// Invisible text is included, because scanners store their OCR results as invisible text over the scanned image.
fn extract_text(page: &Page<'_>) -> String {
    let (width, height) = page.render_dimensions();
    let invert_y = true;
    let transform = page.initial_transform(invert_y).to_kurbo();
    let bounds = Rect::new(0.0, 0.0, width.into(), height.into());

    let cache = InterpreterCache::new();
    let mut context = Context::new(transform, bounds, &cache, page.xref(), InterpreterSettings::default());
    let mut extractor = TextExtractor::default();
    interpret_page(page, &mut context, &mut extractor);
    extractor.text
}

/// A rendering device that draws nothing, and assembles the glyphs into words and lines.
#[derive(Default)]
struct TextExtractor {
    text: String,
    /// The position at which the next glyph of the same word is expected.
    expected_position: Point,
    /// The offset in `text` at which the current run of right-to-left letters begins, if there is one.
    rtl_run_start: Option<usize>,
}

impl TextExtractor {
    /// Adds the letters of one glyph. `gap` is the vector from this glyph to the end of the previous glyph, in ems. Its
    /// `x` is therefore negative if there is space between the glyphs, and positive if they overlap.
    fn add(&mut self, letters: &str, gap: Vec2) {
        if !self.text.is_empty() {
            self.add_separator(gap);
        }

        // PDFs usually draw Hebrew and Arabic glyphs from left to right, which is the reverse of their reading order.
        // Inserting each letter at the start of the current run restores that order.
        let is_rtl = letters.chars().all(is_rtl_letter);
        let is_adjacent = gap.x.abs() <= WORD_GAP && gap.y.abs() <= LINE_GAP;
        let offset = match self.rtl_run_start {
            Some(run_start) if is_rtl && is_adjacent => run_start,
            _ => self.text.len(),
        };
        self.text.insert_str(offset, letters);
        self.rtl_run_start = is_rtl.then_some(offset);
    }

    /// Appends the line break or space that `gap` stands for, if any.
    fn add_separator(&mut self, gap: Vec2) {
        let is_new_line = gap.y.abs() > LINE_GAP;
        let is_hyphenated = self
            .text
            .strip_suffix(['-', HYPHEN])
            .is_some_and(|word| word.ends_with(char::is_alphabetic));

        if is_new_line && is_hyphenated {
            self.text.pop();
            self.text.push(HYPHEN);
        } else if is_new_line {
            self.text.push('\n');
        } else if gap.x < -WORD_GAP || gap.x > MAX_KERNING {
            self.text.push(' ');
        }
    }
}

/// Whether `c` belongs to a right-to-left script such as Hebrew or Arabic. Digits are excluded, because even these
/// scripts write numbers from left to right.
fn is_rtl_letter(c: char) -> bool {
    matches!(c, '\u{590}'..='\u{7bf}' | '\u{fb1d}'..='\u{fdff}' | '\u{fe70}'..='\u{fefc}') && !c.is_numeric()
}

impl<'a> Device<'a> for TextExtractor {
    fn draw_glyph_run(&mut self, run: &GlyphRun<'_, 'a>, props: DrawProps<'a>, _: &DrawMode) {
        for glyph in run.glyphs() {
            if self.text.len() >= MAX_TEXT_BYTES {
                return;
            }
            let Some(unicode) = glyph.as_unicode() else {
                continue;
            };
            let transform = props.transform * glyph.transform();
            let gap = (transform.inverse() * self.expected_position).to_vec2() / UNITS_PER_EM;
            match unicode {
                BfString::Char(letter) => self.add(letter.encode_utf8(&mut [0; 4]), gap),
                BfString::String(letters) => self.add(&letters, gap),
            }
            let advance = match &**glyph {
                Glyph::Outline(inner) => inner.advance_width(),
                Glyph::Type3(inner) => inner.advance_width(),
            };
            self.expected_position = transform * Point::new(advance.map_or(UNITS_PER_EM, f64::from), 0.0);
        }
    }

    fn draw_path(&mut self, _: &BezPath, _: DrawProps<'a>, _: &DrawMode) {}
    fn draw_image(&mut self, _: Image<'a, '_>, _: ImageDrawProps<'a>) {}
    fn push_clip_path(&mut self, _: &ClipPath) {}
    fn pop_clip(&mut self) {}
    fn push_transparency_group(&mut self, _: f32, _: Option<SoftMask<'a>>, _: BlendMode, _: bool, _: bool) {}
    fn pop_transparency_group(&mut self) {}
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn glyphs_are_assembled_in_reading_order() {
        let mut extractor = TextExtractor::default();
        let mut gap = Vec2::ZERO;
        for letter in "photo-\nsynthesis 4-\n5 םולש 12".chars() {
            match letter {
                '\n' => gap = Vec2::new(9.0, 1.2),
                ' ' => gap = Vec2::new(-0.3, 0.0),
                _ => extractor.add(&letter.to_string(), std::mem::take(&mut gap)),
            }
        }
        assert_eq!(extractor.text, "photo\u{2010}synthesis 4-\n5 שלום 12");
    }
}
