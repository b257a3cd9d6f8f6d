//! Draws a page of a PDF with hayro, which runs no scripts and opens nothing, and collects the page's own text.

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

use super::drawing::{MAX_TEXT_BYTES, drawn, parsing_bytes};
use crate::decode::{Decode, Decoded};
use crate::error::{DecodeError, damaged, unsupported};
use crate::facts;
use crate::format::Format;

/// The units of a glyph in its size.
const EM: f64 = 1000.0;
/// A gap of more than this share of that separates words.
const SPACE: f64 = 0.15;
/// Joins the parts of a word on two lines. Searches find both the parts and the whole.
const HYPHEN: char = '\u{2010}';

fn open(file: &[u8]) -> Result<Pdf, DecodeError> {
    Pdf::new(file.to_vec()).map_err(|error| match error {
        LoadPdfError::Decryption(_) => unsupported("a PDF with a password"),
        LoadPdfError::Invalid => damaged("PDF", "its pages cannot be found"),
    })
}

/// `None` if the file cannot be read.
pub(crate) fn page_count(file: &[u8]) -> Option<u32> {
    open(file)
        .ok()?
        .pages()
        .len()
        .try_into()
        .ok()
        .filter(|count| *count > 0)
}

impl Decode<'_> {
    pub(crate) fn pdf(&mut self, file: &[u8]) -> Result<Decoded, DecodeError> {
        (self.reserve)(parsing_bytes(file))?;
        let pdf = open(file)?;
        let page = pdf
            .pages()
            .get(self.page as usize)
            .ok_or_else(|| damaged("PDF", "a page is missing"))?;
        let (width, height) = page.render_dimensions();
        let (across, down) = self.canvas(Format::Pdf, file, (width, height))?;
        let lacks_picture = Arc::new(AtomicBool::new(false));
        let noted = lacks_picture.clone();
        let note = move |warning| {
            _ = noted.fetch_or(
                matches!(warning, InterpreterWarning::ImageDecodeFailure),
                Ordering::Relaxed,
            )
        };
        let settings = InterpreterSettings {
            warning_sink: Arc::new(note),
            ..InterpreterSettings::default()
        };
        // It rounds the size down.
        let (x_scale, y_scale) = ((across as f32 + 0.01) / width, (down as f32 + 0.01) / height);
        let canvas = PixmapSettings {
            x_scale,
            y_scale,
            bg_color: WHITE,
        };
        let pixmap = hayro::render(
            page,
            &RenderCache::new(),
            &settings,
            &RenderSettings::default(),
            &canvas,
        );
        let text = text_of(page);
        if text.is_empty() && lacks_picture.load(Ordering::Relaxed) {
            return Err(damaged("PDF", "a picture in it cannot be decoded"));
        }
        let bytes = pixmap
            .data()
            .iter()
            .flat_map(|pixel| [pixel.r, pixel.g, pixel.b])
            .collect();
        let pixels = RgbImage::from_raw(pixmap.width().into(), pixmap.height().into(), bytes);
        let title = string(pdf.metadata().title.as_deref().unwrap_or_default());
        let mut decoded = drawn(
            pixels.ok_or_else(|| damaged("PDF", "its page has no size"))?,
            &text,
            &title,
        );
        decoded.facts.extend(facts::pages(self.page, pdf.pages().len() as u32));
        Ok(decoded)
    }
}

/// A string of the metadata: UTF-16 after its mark, or else nearly Latin-1.
fn string(bytes: &[u8]) -> String {
    match bytes.strip_prefix(b"\xFE\xFF") {
        Some(units) => String::from_utf16_lossy(&Vec::from_iter(
            units.as_chunks().0.iter().map(|unit| u16::from_be_bytes(*unit)),
        )),
        None => facts::decoded(bytes),
    }
}

/// In the order of drawing, which is mostly that of reading. Invisible text counts: scanners lay it over their pictures.
fn text_of(page: &Page<'_>) -> String {
    let ((width, height), cache, mut text) = (page.render_dimensions(), InterpreterCache::new(), Text::default());
    let (transform, bounds) = (
        page.initial_transform(true).to_kurbo(),
        Rect::new(0.0, 0.0, width.into(), height.into()),
    );
    interpret_page(
        page,
        &mut Context::new(transform, bounds, &cache, page.xref(), InterpreterSettings::default()),
        &mut text,
    );
    text.so_far
}

/// Draws nothing, and notes the glyphs.
#[derive(Default)]
struct Text {
    so_far: String,
    /// Where the next glyph of the same word would be.
    next: Point,
    /// Where the latest letters begin in `so_far`, if they are read from the right.
    reversed_from: Option<usize>,
}

impl Text {
    /// `gap`: from the glyph back to where the one before it has ended, in the size of its font.
    fn add(&mut self, letters: &str, gap: Vec2) {
        let is_hyphenated = self
            .so_far
            .strip_suffix(['-', HYPHEN])
            .is_some_and(|word| word.ends_with(char::is_alphabetic));
        match gap {
            _ if self.so_far.is_empty() => {}
            _ if gap.y.abs() > 0.5 && is_hyphenated => {
                self.so_far.pop();
                self.so_far.push(HYPHEN);
            }
            _ if gap.y.abs() > 0.5 => self.so_far.push('\n'),
            // Kerning goes back a little.
            _ if gap.x < -SPACE || gap.x > 1.0 => self.so_far.push(' '),
            _ => {}
        }
        // Hebrew and Arabic are mostly drawn from the left, too.
        let is_reversed = letters.chars().all(|c| {
            matches!(c, '\u{590}'..='\u{7bf}' | '\u{fb1d}'..='\u{fdff}' | '\u{fe70}'..='\u{fefc}') && !c.is_numeric()
        });
        let at = self
            .reversed_from
            .filter(|_| is_reversed && gap.x.abs() <= SPACE && gap.y.abs() <= 0.5)
            .unwrap_or(self.so_far.len());
        self.so_far.insert_str(at, letters);
        self.reversed_from = is_reversed.then_some(at);
    }
}

impl<'a> Device<'a> for Text {
    fn draw_glyph_run(&mut self, run: &GlyphRun<'_, 'a>, props: DrawProps<'a>, _: &DrawMode) {
        for glyph in run.glyphs() {
            let Some(meaning) = glyph.as_unicode().filter(|_| self.so_far.len() < MAX_TEXT_BYTES) else {
                continue;
            };
            let transform = props.transform * glyph.transform();
            let gap = (transform.inverse() * self.next).to_vec2() / EM;
            match meaning {
                BfString::Char(one) => self.add(one.encode_utf8(&mut [0; 4]), gap),
                BfString::String(several) => self.add(&several, gap),
            }
            let advance = match &**glyph {
                Glyph::Outline(own) => own.advance_width(),
                Glyph::Type3(own) => own.advance_width(),
            };
            self.next = transform * Point::new(advance.map_or(EM, f64::from), 0.0);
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
    fn words_are_put_together_as_they_are_read() {
        let (mut text, mut gap) = (Text::default(), Vec2::ZERO);
        for letter in "photo-\nsynthesis 4-\n5 םולש 12".chars() {
            match letter {
                '\n' => gap = Vec2::new(9.0, 1.2),
                ' ' => gap = Vec2::new(-0.3, 0.0),
                _ => text.add(&letter.to_string(), std::mem::take(&mut gap)),
            }
        }
        assert_eq!(text.so_far, "photo\u{2010}synthesis 4-\n5 שלום 12");
    }
}
